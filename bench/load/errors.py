"""How a load fails, and which failures are over once the cell has a master again."""

import re
import time
from collections.abc import Callable

from fastpaxos_live.codec.refusals import reply_means
from fastpaxos_live.spec.outcomes import Outcome

REPEATS_MAX = 20
PAUSE_S = 0.1  # between two attempts


class LoadError(Exception):
    """A measurement failed; the text says why."""


def is_of_failover(error: Exception) -> bool:
    """Return whether a change of the master explains the error, which may quote a reply anywhere."""
    return any(reply_means(f"-{code} ".encode(), Outcome.TRANSIENT) for code in re.findall("[A-Z]+", str(error)))


def through_failovers(write: Callable[[], object]) -> None:
    """Call `write` until no change of the master interrupts it, so it must be idempotent. Raises LoadError."""
    for _ in range(REPEATS_MAX):
        try:
            write()
            return
        except LoadError as error:
            if not is_of_failover(error):
                raise
        time.sleep(PAUSE_S)
    write()
