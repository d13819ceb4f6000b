"""The check of FPL.CHANGES: each reply has exactly the changes that the applied log made between its two cursors.

A watcher goes on from the cursor that it got, so this means no gap, no duplicate and the log's order. The events are
derived from the states of the model before and after each write, as docs/develop/watch.md names them.

Readers move between replicas, fall behind, and keep their cursors through `restore` and `recover`.
"""

from bisect import bisect_right
from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import NamedTuple

from xxhash import xxh64_intdigest

from ...codec import ops
from ...codec.frames import Value, value_header
from ...spec import events, operations
from ...spec.formats import MEMBERS
from .collections import Entry, key_deadline
from .model import Model, is_typed
from .requests import FOREVER, database_of, place_of
from .scripts import run_entry

ALL = -1  # in place of a database
NAMES = {
    operations.OP_APPEND: "append", operations.OP_SETRANGE: "setrange", operations.OP_INCRBY: "incrby",
    operations.OP_INCRBYFLOAT: "incrbyfloat", operations.OP_EXPIRE: "expire", operations.OP_GETEX: "expire",
    operations.OP_PERSIST: "persist",
}  # fmt: skip
_WITHOUT_EVENTS = {*operations.CONTAINERS, *operations.SESSIONS, *operations.READS}  # apart from those of their parts


class Cursor(NamedTuple):
    history: int
    instance: int
    number: int

    @classmethod
    def parse(cls, text: bytes) -> Cursor:
        return cls(*map(int, text.split(b"-")))

    def text(self) -> bytes:
        return b"%d-%d-%d" % self


class Taken(NamedTuple):
    """A reply of FPL.CURSOR, and the times (us) of the call."""

    cursor: Cursor
    asked: int
    answered: int


class Followed(NamedTuple):
    """A call of FPL.CHANGES."""

    replica: int
    answered: int  # us
    cursor: Cursor
    database: int
    pattern: bytes
    reply: list | None  # None: NOHISTORY


class Event(NamedTuple):
    after: Cursor
    database: int
    name: str
    key: bytes | None
    version: int


class Span(NamedTuple):
    """A history, and the instances in which it began and ended."""

    history: int
    began: int
    ended: int = FOREVER


class Events(Model):
    """The model, and the events of its histories."""

    def __init__(self, values: Iterable[bytes], hash_seed: int, resp: int = 2) -> None:
        super().__init__(resp)
        self.events: list[Event] = []
        self.taken: set[Cursor] = set()  # replies of FPL.CURSOR
        self.spans: list[Span] = []  # two histories that begin in one millisecond have the same name
        self._seed = hash_seed
        self._history = self._instance = self._number = 0
        for value in values:
            header = value_header(value)
            self.begin(header)
            self.note_lag(header, value)
            for _ in run_entry(self, self.operations(header, value)):
                pass
            self.end_entry()

    def end_entry(self) -> list[bytes]:
        places = super().end_entry()
        for place in places:
            self._add("hexpired", place)
        return places

    def begin(self, header: Value) -> list[bytes]:
        self._instance, self._number = self._instance + 1, 0
        before, epoch = dict(self.entries) if self.next_deadline <= header.time_ms else {}, self.epoch
        stamp, expired = self.stamp, super().begin(header)
        for place in sorted(expired, key=lambda place: (database_of(place), before[place][1], self._order(place))):
            if key_deadline(before[place]) == before[place][1]:
                self._add("expired", place)
            else:  # it goes with its last field
                self._note(database_of(place), "hexpired", place.rpartition(b"/")[2], stamp)
                self._add("del", place)
        if header.kind == MEMBERS and self.epoch > epoch:
            self._end()
        return expired

    def _order(self, place: bytes) -> int:
        return xxh64_intdigest(place.rpartition(b"/")[2], self._seed)

    def run(self, operation: bytes) -> tuple[object, list[bytes]]:
        opcode = ops.op_code(operation, 0)
        if opcode in _WITHOUT_EVENTS or opcode == operations.OP_CLOCK:
            return super().run(operation)
        if opcode == operations.OP_EVICT:
            reply, places = super().run(operation)
            for place in places:
                self._add("evicted", place)
            return reply, places
        database = ops.op_database(operation, 0)
        if is_typed(opcode):
            result = super().run(operation)
            for change in self.reported:
                self._note(database, events.NAMES[change.event], change.key, change.version)
            return result
        _, flags, arg, items = ops.op_decode(operation, 0)
        before = {place: self.entries.get(place) for place in (place_of(database, key) for key, _ in items)}
        result = super().run(operation)
        if opcode == operations.OP_CURSOR:
            self._take()
        elif opcode == operations.OP_STOPCHANGES:
            self._end()
        elif opcode == operations.OP_FLUSH:
            self._whole(*(("flushall", ALL) if flags & operations.FLUSH_ALL else ("flushdb", database)))
        elif opcode == operations.OP_SWAPDB:
            for number in (flags, arg) if flags != arg else ():
                self._whole("swapdb", number)
        for place, old in before.items():
            if self.entries.get(place) != old:
                self._changed(opcode, flags, arg, place, old)
        return result

    def _changed(self, opcode: int, flags: int, arg: int, place: bytes, old: Entry | None) -> None:
        if opcode == operations.OP_MOVE:
            target = place_of(arg, place.rpartition(b"/")[2])
            for name, where in (("new", target), ("move_from", place), ("move_to", target)):
                self._add(name, where)
        elif place not in self.entries:
            self._add("del", place)
        else:
            has_time = opcode == operations.OP_SET and flags & operations.FLAG_RELATIVE > 0
            for name in ["new"] * (old is None) + [NAMES.get(opcode, "set")] + ["expire"] * has_time:
                self._add(name, place)

    def _take(self) -> None:
        if not self._history:
            self._history, self._number = self.time_ms, self._number + 1
            self.spans.append(Span(self._history, self._instance))
        self.taken.add(Cursor(self._history, self._instance, self._number))

    def _end(self) -> None:
        if self._history:
            self.spans[-1] = self.spans[-1]._replace(ended=self._instance)
            self._history, self._number = 0, self._number + 1

    def _add(self, name: str, place: bytes) -> None:
        self._note(database_of(place), name, place.rpartition(b"/")[2], self._version(place))

    def _whole(self, name: str, database: int) -> None:
        self._note(database, name, None, 0)

    def _note(self, database: int, name: str, key: bytes | None, version: int) -> None:
        if self._history:
            self._number += 1
            self.events.append(Event(Cursor(self._history, self._instance, self._number), database, name, key, version))

    def between(self, first: Cursor, last: Cursor) -> list[Event]:
        """Return the events from one cursor to the other, of whichever history."""
        low, high = (bisect_right(self.events, one[1:], key=lambda event: event.after[1:]) for one in (first, last))
        return self.events[low:high]


def check_feed(log: Events, applied_at: list[int], taken: list[Taken], followed: list[Followed]) -> str | None:
    """Return the first problem, or None. `applied_at` has by instance the time (us) when it was first applied."""
    for cursor, asked, answered in taken:
        if cursor not in log.taken or not asked <= applied_at[cursor.instance] <= answered:
            return f"FPL.CURSOR, asked {asked / 1e6:.6f}, returned {cursor}, which is no moment of that call"
    for call in followed:
        if problem := _problem(log, applied_at, call):
            return f"FPL.CHANGES at replica {call.replica}, answered {call.answered / 1e6:.6f}, {problem}"
    return None


def _problem(log: Events, applied_at: list[int], call: Followed) -> str | None:
    first = call.cursor
    spans = [span for span in log.spans if span.history == first.history and span.began <= first.instance]
    if call.reply is None:
        is_right = not spans or spans[0].ended < FOREVER and applied_at[spans[0].ended] <= call.answered
        return None if is_right else f"does not know the history of {first}"
    last = Cursor.parse(call.reply[0])
    if last.history != first.history or last < first:
        return f"leads from {first} back to {last}"
    if not any(last.instance <= span.ended for span in spans):
        return f"leads from {first} to {last}, which is of another history"
    applied = last.instance - (last.number == 0)
    if applied >= len(applied_at) or applied_at[applied] > call.answered:
        return f"leads to {last}, which was not applied"
    wanted = [
        [event.name, event.key, event.version, event.after.text()] for event in log.between(first, last)
        if event.name != "new" and event.database in (ALL, call.database)
        and (event.key is None or fnmatchcase(event.key, call.pattern))
    ]  # fmt: skip
    if call.reply[1] != wanted:
        at = next(at for at in range(len(wanted) + 1) if call.reply[1][at : at + 1] != wanted[at : at + 1])
        return f"has {call.reply[1][at : at + 1]} after {first}, where the log has {wanted[at : at + 1]}"
    return None
