"""Outcomes: the replies of the last marked step of each connection that a proxy has bound (docs/internals/proxy.md).

Each full replica makes them as it applies the marks. They are outside the state, its snapshots and `maxmemory`, and a
replay of the log makes them again. They have their own bounds: above one the oldest replies go, and their positions
stay; above the other the oldest outcomes go, and the *horizon* says up to which instance one may be missing.
"""

from collections import OrderedDict, deque
from dataclasses import dataclass, field
from typing import NamedTuple

from ...codec.ops import op_code, op_decode, op_places, op_size
from ...spec.formats import (
    MARKED_READ,
    MARKED_WRITES,
    PROXY_RECORD_BYTES,
    STEPS_TAG,
    VALUE_BYTES,
    ProxyRecord,
    packing,
)
from ...spec.limits import OUTCOME_BYTES, OUTCOME_LEAP_MS, OUTCOME_MS, OUTCOMES_BYTES_MAX, OUTCOMES_MAX
from ...spec.operations import CONTAINERS, OP_MARKS
from ...spec.types.blocking import FRUITLESS
from ..commands.apply import run
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from .messages import Messages

RECORD = packing(ProxyRecord)
ID_BYTES = 16
TAG = STEPS_TAG.to_bytes(8, "little")
_POSITIONS = 1 << 32


class StepMark(NamedTuple):
    """See ProxyRecord."""

    id: int
    id_rest: int
    step: int
    position: int
    at: int
    requests: int
    kind: int
    resp: int


@dataclass(slots=True, eq=False)
class Outcome:
    """The first `end` requests of a step are done. `replies` has those from `first` on."""

    step: int
    first: int
    end: int
    replies: bytearray = field(default_factory=bytearray)
    instance: int = 0  # of its last mark
    served_ms: int = 0  # by then


def marks_in(value: bytes) -> list[tuple[bytes, bytes]]:
    """Return the marks of a log entry."""
    found = (op_decode(value, at).items for at in op_places(value, VALUE_BYTES) if op_code(value, at) == OP_MARKS)
    return list(next(found, ()))


class Outcomes:
    """Those of one replica."""

    def __init__(self, config: dict, log: PaxosLog, dbs: Databases, messages: Messages) -> None:
        self._log, self._dbs, self._messages = log, dbs, messages
        self._count_max = config.get("outcomes_max", OUTCOMES_MAX)
        self._bytes_max = config.get("outcomes_bytes_max", OUTCOMES_BYTES_MAX)
        self.by_id: OrderedDict[bytes, Outcome] = OrderedDict()  # the oldest first
        self._replied: OrderedDict[Outcome, None] = OrderedDict()  # likewise, those that may have replies
        self._bytes = 0  # of the replies
        self.horizon = 0  # the instance of the newest outcome that was dropped
        self._served_ms = self._time_ms = 0  # the log time without its leaps, and with them
        # The entry that is being applied.
        self._marks: deque[tuple[bytes, bytes]] = deque()  # that follow the present one, at the master
        self._outcome = Outcome(0, 0, 0)  # of the present mark
        self._left = 0  # its requests that have not run
        self._read = b""  # its operation, if it is a read
        self._resp = 2

    def memory(self) -> int:
        return self._bytes + OUTCOME_BYTES * len(self.by_id)

    def take(self, record: bytes, value: bytes) -> int:
        """Begin with a mark, and return its place in the entry. Its requests must run next, unless it has replies."""
        mark = StepMark(*RECORD.unpack(record))
        outcome = self._outcome = self.by_id.setdefault(record[:ID_BYTES], Outcome(0, 0, 0))
        if (outcome.step, outcome.end) != (mark.step, mark.position):
            outcome.step, outcome.end = mark.step, mark.position
            self._drop_replies(outcome)
        outcome.instance, outcome.served_ms, self._replied[outcome] = self._log.applied(), self._served_ms, None
        self.by_id.move_to_end(record[:ID_BYTES])
        self._replied.move_to_end(outcome)
        self._resp, self._read = mark.resp, value if mark.kind == MARKED_READ else b""
        self._left = mark.requests if mark.kind == MARKED_WRITES else int(mark.kind == MARKED_READ)
        if mark.kind not in (MARKED_WRITES, MARKED_READ):
            self._add(value, mark.requests)
        return mark.at

    def _add(self, replies: bytes, count: int) -> None:
        self._outcome.replies += replies
        self._outcome.end = (self._outcome.end + count) % _POSITIONS
        self._bytes += len(replies)

    def _drop_replies(self, outcome: Outcome) -> None:
        self._bytes -= len(outcome.replies)
        outcome.first, outcome.replies = outcome.end, bytearray()

    def run(self, operation: bytes, time_ms: int) -> bytes:
        """Execute the next request of the present mark, keep its reply, and return that."""
        self._dbs.is_lone_read = bool(self._read) and op_code(operation, 0) not in CONTAINERS
        run(self._dbs, operation, 0, time_ms, self._resp, reply := bytearray())
        self._dbs.is_lone_read, self._left = False, self._left - 1
        if reply[0] != FRUITLESS:
            self._add(bytes(reply), 1)
        return bytes(reply)

    def run_unasked(self, value: bytes, at: int, time_ms: int) -> int:
        """Execute all requests of the present mark, which another replica counts. Return where the writes go on."""
        shared = self._dbs.shared
        counted, self._messages.is_asked = (shared.hits, shared.misses), True
        if self._read:
            self.run(self._read, time_ms)
        while self._left and at < len(value):
            self.run(value[at : at + op_size(value, at)], time_ms)
            at += op_size(value, at)
        (shared.hits, shared.misses), self._messages.is_asked, self._left = counted, False, 0
        shared.failures.clear()
        return at

    def begin(self, value: bytes) -> None:
        """Take the marks of an entry that this master has proposed."""
        self._marks = deque(mark for mark in marks_in(value) if len(mark[0]) == PROXY_RECORD_BYTES)

    def seek(self) -> None:
        """Go on to the first of these that has a request to run, or to their end."""
        while self._marks and not self._left:
            self.take(*self._marks.popleft())

    def end_entry(self, time_ms: int) -> None:
        """Keep the bounds."""
        if not self.by_id:
            return
        self._served_ms, self._time_ms = self._served_ms + min(time_ms - self._time_ms, OUTCOME_LEAP_MS), time_ms
        while self._bytes > self._bytes_max:
            self._drop_replies(self._replied.popitem(last=False)[0])
        while self.by_id:
            oldest = next(iter(self.by_id.values()))
            if len(self.by_id) <= self._count_max and self._served_ms <= oldest.served_ms + OUTCOME_MS:
                return
            self.horizon = self.by_id.popitem(last=False)[1].instance
            self._replied.pop(oldest, None)
            self._drop_replies(oldest)
