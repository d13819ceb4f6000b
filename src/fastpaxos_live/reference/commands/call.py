"""An operation while it runs, and the helpers that the command groups share for that.

`run_x` executes `OP_X` and returns the reply. spec/operations.py lists the other functions that an operation can have.
"""

import struct
from collections.abc import Callable, Iterable
from typing import NamedTuple

from xxhash import xxh64_intdigest

from ...codec.check import Checks
from ...codec.collection import Collection
from ...codec.integer import INTEGER_MAX, parse_integer
from ...codec.ops import DEADLINE_MAX, Operation
from ...codec.reply import bulk, null
from ...codec.times import shifted
from ...codec.words import unpack_words
from ...spec.errors import (
    ADVICE_PAGES,
    ADVICE_PENDING,
    ERR_CHANGED,
    ERR_COMBINED,
    ERR_DATA,
    ERR_DUMP,
    ERR_INTEGER,
    ERR_LONG_READ,
    ERR_REPLY,
    ERR_REPLY_HEAD,
    ERR_REPLY_TAIL,
    ERR_SKIPPED,
    ERR_SYNTAX,
    ERR_TIME,
    ERR_TOO_LONG,
    ERR_TTL,
    ERR_VISITED,
)
from ...spec.levels import LEVEL_ADVICE, LEVEL_UNIONS
from ...spec.operations import (
    AFFORDED_LEAST,
    CHANGED_MAX,
    COST_CHANGE,
    COST_REPLIED_BYTE,
    COST_VISIT,
    FLAG_RELATIVE,
    HANDLED_CHANGE,
    HANDLED_VISIT,
    MISTAKE_DATA,
    MISTAKE_DUMP,
    MISTAKE_INTEGER,
    MISTAKE_LENGTH,
    MISTAKE_TIME,
    MISTAKE_TTL,
    READS,
    REPLY_BYTES_MAX,
    SLOW_VISITS,
    VISIT_BYTES,
    VISITED_MAX,
    WORDS,
)
from ...spec.types.sorted_sets import OP_ZREMRANGE
from ...spec.types.streams import OP_XGROUP_DELCONSUMER
from ..store.databases import Databases
from ..store.entry import Entry
from ..store.store import Store
from .request import RANGE, Refused, option_of

_MISTAKES = {
    MISTAKE_INTEGER: ERR_INTEGER, MISTAKE_TIME: ERR_TIME, MISTAKE_TTL: ERR_TTL, MISTAKE_DUMP: ERR_DUMP,
    MISTAKE_DATA: ERR_DATA, MISTAKE_LENGTH: ERR_TOO_LONG,
}  # fmt: skip


def mistake(arg: int) -> bytes:
    """Return the deferred error (MISTAKE_INTEGER and so on) in the `arg` of an operation."""
    return _MISTAKES.get(arg, ERR_SYNTAX)


class Handled(NamedTuple):
    """Upper bounds for the bytes of stored values that an operation handles."""

    returned: int  # that it returns, or copies to other keys
    read: int = 0  # that it only reads


class Engine(NamedTuple):
    """What a MultiOp, a session or a step of a cluster needs to run the operations in it."""

    execute: Callable[[Databases, bytes, int, int, int, bool], bytes]
    handled_bytes: Callable[[Databases, Iterable[bytes]], int]
    checks: Checks | None = None  # for operations that were not validated with their log entry


def _cost_of_members(opcode: int, visited: int, changed: int) -> int:
    # The visits of slow commands are weighted already, but ZREMRANGE gives only that number for what it removes.
    each = COST_CHANGE if opcode in SLOW_VISITS else COST_VISIT
    visited, changed = min(visited, VISITED_MAX), min(changed, VISITED_MAX)
    return max((each if opcode == OP_ZREMRANGE else COST_VISIT) * visited, each * changed)


class Call:
    """One operation during its execution."""

    def __init__(
        self, engine: Engine, all: Databases, database: int, op: Operation, time_ms: int, resp: int, asked: bool
    ) -> None:
        """Prepare an operation; `resp` is the version of its reply (2 or 3), `asked`: a client waits for it."""
        self.engine = engine
        self.all = all
        self.store = all.of(database)
        self.opcode, self.flags, self.arg, self.items = op
        self.words = unpack_words(self.items[0][1]) if self.opcode in WORDS else []
        self.keys = [key for key, _ in self.items]
        self.opened: dict[bytes, Collection] = {}  # by key (collections.py)
        self.has_looked = False  # whether the command has looked up a collection's key
        self._randoms = 0
        self._afforded = 0  # the most members that it has asked `afford` for
        self._cost = 0  # the highest cost of such a request
        self._skipped = 0  # hidden fields that it has visited
        self.time_ms = min(time_ms, DEADLINE_MAX)
        self.resp = resp
        self.null = null(resp)
        self.asked = asked

    def nested(self, operation: bytes, resp: int, asked: bool) -> bytes:
        """Execute an operation that this one contains, and return its reply."""
        return self.engine.execute(self.all, operation, 0, self.time_ms, resp, asked)

    def target(self) -> Store:
        """Return the database that `arg` names, to which the operation adds a key."""
        store = self.all.of(self.arg)
        if store is not self.store:
            store.step()
        return store

    def find(self, first: int = 0, end: int | None = None) -> list[Entry | None]:
        """Return the entries of the operation's keys, or of some; count hits and misses if a client asked."""
        entries = [self.store.find(key) for key in self.keys[first:end]]
        if self.asked:
            misses = entries.count(None)
            self.all.shared.misses += misses
            self.all.shared.hits += len(entries) - misses
        return entries

    def read(self, first: int = 0, end: int | None = None) -> list[bytes | None]:
        """Do the same, but return their strings. Raises WrongType."""
        return [self.store.string_of(*pair) for pair in zip(self.keys[first:end], self.find(first, end), strict=True)]

    def changed(self, changes: int = 1) -> None:
        """Count changes of the data."""
        self.all.shared.changes += changes

    def word_is(self, at: int, option: bytes) -> bool:
        """Return whether a word is this option, in any case. A missing word is none."""
        return at < len(self.words) and option_of(self.words[at]) == option

    def integer(self, at: int, error: bytes = ERR_INTEGER) -> int:
        """Return a word as an integer. Raises Refused."""
        number = parse_integer(self.words[at])
        if number is None:
            raise Refused(error)
        return number

    def random(self) -> int:
        """Return 64 random bits. For a write they follow from the log alone, so all replicas draw the same."""
        shared = self.all.shared
        if self.opcode in READS:
            shared.choices += 1
            return xxh64_intdigest(struct.pack("<3Q", 0, shared.choices, self.wall_ms))
        self._randoms += 1
        return xxh64_intdigest(struct.pack("<3Q", shared.cluster.replayed or shared.stamp, self._randoms, self.wall_ms))

    def afford(self, visited: int, changed: int, size: int) -> None:
        """Raise Refused unless a command may visit, and add or remove, that many members, and handle `size` bytes."""
        members = min(max(visited, changed), VISITED_MAX)
        if members > max(self._afforded, AFFORDED_LEAST):
            self.all.afforded[self.opcode in READS] += members - self._afforded
            self._afforded = members
        cost = _cost_of_members(self.opcode, visited, changed) if members > AFFORDED_LEAST else 0
        if cost > self._cost:
            self.all.cost += cost - self._cost
            self._cost = cost
            if 0 < self.all.cost_max < cost:
                raise Refused(ERR_VISITED)  # nobody sees it: the request has exceeded its budget
        if changed > CHANGED_MAX and self.opcode in READS and self.all.level >= LEVEL_UNIONS:
            raise Refused(ERR_COMBINED)
        if changed > CHANGED_MAX:
            is_indivisible = self.opcode == OP_XGROUP_DELCONSUMER
            raise Refused(self.advised(ERR_CHANGED, ADVICE_PENDING) if is_indivisible else ERR_CHANGED)
        if visited > VISITED_MAX or size > REPLY_BYTES_MAX:
            raise Refused(ERR_VISITED if visited > VISITED_MAX else self.advised(ERR_REPLY, ADVICE_PAGES))
        if self.opcode not in READS:
            self.all.handled += HANDLED_VISIT * visited + HANDLED_CHANGE * changed + size

    def afford_read(self, visited: int, size: int) -> None:
        """Do the same for a read that knows all of its work beforehand, not for one that stops counting at a limit."""
        if (visited > VISITED_MAX or self._skipped > CHANGED_MAX or size > REPLY_BYTES_MAX) and self.all.is_lone_read:
            self._afford_large_read(visited, size + VISIT_BYTES * visited)
        else:
            self.afford(visited, 0, size)

    def afford_skipping(self, hidden: int) -> None:
        """Do the same for the hidden fields of a hash that is then read."""
        self._skipped = hidden
        if hidden > CHANGED_MAX and self.all.is_lone_read:
            self._afford_large_read(0, 0)
        else:
            self.afford(hidden, hidden, 0)

    def exceeds_reply(self, size: int) -> bool:
        """Return whether values of so many bytes are too much for the reply of a read."""
        return size > self._reply_max()

    def reply_refusal(self, advice: bytes) -> bytes:
        """Return the error for too large a reply. It names the limit in force."""
        return self.advised(b"%b%d%b" % (ERR_REPLY_HEAD, self._reply_max(), ERR_REPLY_TAIL), advice)

    def _reply_max(self) -> int:
        return max(REPLY_BYTES_MAX, self.all.lone_reply_max) if self.all.is_lone_read else REPLY_BYTES_MAX

    def _afford_large_read(self, visited: int, replied: int) -> None:
        # The limits of `afford` stand for a time, but are counts, on which all replicas agree. Here the time decides.
        if self.exceeds_reply(replied):
            raise Refused(self.reply_refusal(ADVICE_PAGES))
        if COST_VISIT * visited + COST_CHANGE * self._skipped + COST_REPLIED_BYTE * replied > self.all.lone_cost_max:
            raise Refused(ERR_SKIPPED if self._skipped > CHANGED_MAX else ERR_LONG_READ)

    def advised(self, error: bytes, advice: bytes) -> bytes:
        """Return the error of a limit with the way around it, if the level has that."""
        return error[:-2] + advice if self.all.level >= LEVEL_ADVICE else error

    def mistake(self) -> bytes:
        """Return the deferred error in `arg`."""
        return mistake(self.arg)

    def value(self, key: bytes) -> bytes:
        """Return the value of a key as a reply, after a check of all of it."""
        value = self.store.whole(key)
        return self.null if value is None else bulk(value)

    def change(self, key: bytes, value: bytes, form: int) -> None:
        """Set a value of that form, and keep the deadline."""
        self.store.put(key, value, self.store.deadline(key), form)
        self.changed()

    def deadline(self) -> int:
        """Return the deadline (ms) that the flags and `arg` ask for; it may have passed already."""
        if self.flags & FLAG_RELATIVE:
            self.all.shared.timed_epoch = self.all.shared.epoch
            return min(self.time_ms + self.arg, DEADLINE_MAX)
        return self.to_log(self.arg)

    def to_log(self, wall_ms: int) -> int:
        """Return the log time for a time that a client has named."""
        return shifted(wall_ms, -self.all.shared.offset_ms)

    def to_wall(self, log_ms: int) -> int:
        """Return a log time as clients see it."""
        return shifted(log_ms, self.all.shared.offset_ms)

    @property
    def wall_ms(self) -> int:
        """The time of the operation as clients see it."""
        return self.to_wall(self.time_ms)

    def move_deadline(self, key: bytes, deadline: int) -> None:
        """Change the deadline of an existing key; delete the key if the deadline has passed."""
        self.changed()
        if deadline <= self.time_ms:
            self.store.delete(key)
        else:
            self.store.set_deadline(key, deadline)


def visits_one(call: Call) -> int:
    return 1


def visits_words(call: Call) -> int:
    return len(call.words)


def visits_all(call: Call) -> int:
    return INTEGER_MAX


def span_bound(record: bytes, size: int) -> int:
    """Return an upper bound for the length of a range in a value of at most that size."""
    first, last = RANGE.unpack(record.ljust(RANGE.size, b"\0"))
    return min(max(last - first + 1, 0), size) if (first < 0) == (last < 0) else size


def span(record: bytes, size: int) -> tuple[int, int]:
    """Return the first index of a range and the one after its last; they are equal if nothing is in it.

    `size` is that of the value, in the range's unit.
    """
    first, last = (max(at + size if at < 0 else at, 0) for at in RANGE.unpack(record.ljust(RANGE.size, b"\0")))
    end = min(last + 1, size)
    return (first, end) if first < end else (0, 0)
