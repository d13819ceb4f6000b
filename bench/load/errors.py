"""How a load fails, and which failures are over once the cell has a master again."""

import time
from collections.abc import Callable

MOVED = ("TRYAGAIN", "UNKNOWN", "CLUSTERDOWN", "MOVED")  # errors that clients of a former master get
REPEATS_MAX = 20
PAUSE_S = 0.1  # between two attempts


class LoadError(Exception):
    """A measurement failed; the text says why."""


def is_of_failover(error: Exception) -> bool:
    """Return whether a change of the master explains the error."""
    return any(code in str(error) for code in MOVED)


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
