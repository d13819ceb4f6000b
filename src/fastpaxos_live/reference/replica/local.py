"""TIME, WAIT and WAITAOF in their usual forms.

The driver could answer them only after all earlier requests, which would end the batch of a pipeline. A WAIT for at
most a majority has nothing to wait for: its reply follows those of the writes. The same holds for WAITAOF at a master
while the cell surely syncs each write. A follower may not know of a change of the policy yet.

TIME is read when the requests ahead of it have run. So it is no echo, and after MULTI it is a note of the driver.
"""

from collections.abc import Callable

from ...codec.frames import value_header
from ...codec.integer import parse_integer
from ...codec.ops import op_has, op_places, op_size
from ...codec.reply import array, bulk, integer
from ...spec.formats import OPERATIONS, VALUE_BYTES
from ...spec.limits import WAITED_MAX
from ...spec.operations import SETS_TABLE
from ..log.paxos import PaxosLog
from . import connection as machine
from .client import Client


def time_reply(us: int) -> bytes:
    return array([bulk(b"%d" % part) for part in divmod(us, 1_000_000)])


def _has_numbers(args: list[bytes], *limits: int) -> bool:
    pairs = zip(map(parse_integer, args[1:]), limits, strict=True)
    return len(args) == 1 + len(limits) and all(number is not None and 0 <= number <= most for number, most in pairs)


def _has_table(value: bytes) -> bool:
    places = op_places(value, VALUE_BYTES) if value_header(value).kind == OPERATIONS else ()
    return any(op_has(value[at : at + op_size(value, at)], SETS_TABLE) for at in places)


class Local:
    """What the driver has told a replica for these commands."""

    def __init__(self) -> None:
        self.clock: Callable[[], int] | None = None  # None: the driver answers all of them
        self.syncs = False  # a majority syncs before it acknowledges, until the next table of users
        self.log: PaxosLog | None = None
        self.searched = 0  # the entries in flight up to this instance have no table of users

    def answer(self, client: Client, quorum: int) -> None:
        """Replace the call that was just encoded by its reply, if it is one of these."""
        if self.clock is None or client.peer:
            return
        command, args = client.command, client.parser.args
        if command == "time" and len(args) == 1 and client.transaction == machine.TRANSACTION_OUTSIDE:
            client.answer(time_reply(self.clock() // 1000))
        elif command == "wait" and _has_numbers(args, quorum - 1, WAITED_MAX):
            client.answer(integer(quorum - 1))
        elif command == "waitaof" and _has_numbers(args, 1, quorum - 1, WAITED_MAX):
            if client.transaction == machine.TRANSACTION_OUTSIDE and self._is_strict():
                client.answer(array([integer(1), integer(quorum - 1)]))

    def _is_strict(self) -> bool:
        # Whether a majority syncs each write that was admitted so far. A table in the open batch can't affect those.
        log = self.log
        if not self.syncs or log is None or not log.serving():
            return False
        self.searched = max(self.searched, log.applied())
        while self.searched < log.proposed() and not _has_table(log.value(self.searched + 1)):
            self.searched += 1
        return self.searched >= log.proposed()

    def renewed(self, command: str, reply: bytes) -> bytes:
        """Return a reply that has waited, as for the writes before it. TIME is read again."""
        return time_reply(self.clock() // 1000) if self.clock and command == "time" and reply[:1] == b"*" else reply
