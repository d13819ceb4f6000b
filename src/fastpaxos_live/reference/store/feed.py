"""The feed: the latest changes of keys, in the order of the log (docs/internals/feed.md).

The store reports to it while `is_on`: while the cell keeps a history, or somebody listens or waits at this replica.
For the first two the changes are kept in chunks, and the oldest chunks make room for new ones.

The operation that is being applied only gives an event its name; one without a name of its own is a `set`. A chunk has
64 KiB. While the feed is off, a write pays one assignment and one test of a flag.
"""

from bisect import bisect_right
from collections.abc import Callable
from dataclasses import dataclass, field

from ...codec.ops import Operation
from ...interfaces import Change
from ...spec import events
from ...spec.limits import CHANGE_HEAD_BYTES, DATABASES_MAX, FEED_BYTES, FEED_CHUNK_BYTES
from ...spec.operations import FLAG_ABSOLUTE, FLAG_RELATIVE, NAMES, OP_COPY, OP_RENAME, OP_SET

HISTORY_KEY = b"history"  # beside the table of users; it exists while the cell keeps a history

Position = tuple[int, int]
"""In the log: an instance, and the number of its changes that come before."""


@dataclass(slots=True)
class Reader:
    """Where in memory the next change is."""

    chunk: int = 0  # counted from the first one ever
    at: int = 0


@dataclass(slots=True)
class _Chunk:
    room: int  # bytes
    used: int = 0
    changes: list[Change] = field(default_factory=list)


def _position(change: Change) -> Position:
    return change.instance, change.number


class Feed:
    """The changes that one replica has applied."""

    def __init__(self) -> None:
        self.is_on = False
        self.is_heard = False  # somebody listens at this replica
        self.tell: Callable[[int, int, bytes], None] | None = None  # gets event, database and key, for waiting clients
        self.history = 0  # the log time at which the cell began to keep its changes; 0: it keeps none
        self.floor: Position = 0, 0  # the chunks have every change of that history from here on
        self.instance = 0  # being applied, or applied last
        self.number = 0  # of its last change
        self.write: tuple[Operation, int] | None = None  # being applied, and its database
        self.bytes_max = FEED_BYTES
        self.memory = 0  # bytes of the chunks
        self._chunks: list[_Chunk] = []
        self._dropped = 0  # chunks before these
        self.is_silent: Callable[[bytes], bool] = lambda key: False
        self._listener = Reader()
        self._has_lost = False  # changes were dropped before the listener took them

    # --- switches
    def listen(self, is_heard: bool) -> None:
        """Begin or end to keep changes for `next_unheard`."""
        if is_heard and not self.is_heard:
            self._listener, self._has_lost = self._last(), False
        self.is_heard = is_heard
        self._switch()

    def keep(self, history: int) -> None:
        """Begin a history at the present position, or end it with 0."""
        self.history = history
        self.number += 1  # so no cursor of an earlier one reaches the floor
        self.floor = self.instance, self.number
        self._switch()

    def resume(self, history: int) -> None:
        """Go on with the history of a snapshot, which has no changes."""
        self.history, self.floor = history, self.end()
        self._switch()

    def await_changes(self, tell: Callable[[int, int, bytes], None] | None) -> None:
        """Begin to tell each change at once, or end that with None."""
        self.tell = tell
        self._switch()

    def _switch(self) -> None:
        keeps = self.is_heard or self.history > 0
        self.is_on = keeps or self.tell is not None
        while self._chunks and not keeps:
            self._drop()

    def begin_entry(self, instance: int) -> None:
        self.instance, self.number, self.write = instance, 0, None

    def end(self) -> Position:
        """Return the position after all that is applied. Call this only between log entries."""
        return self.instance + 1, 0

    # --- reports of the store
    def written(self, database: int, key: bytes, version: int, *, is_new: bool) -> None:
        """Report that the present write has given a key a value."""
        if self.write is None or database >= DATABASES_MAX:  # a snapshot is being loaded, or a session keeps its reply
            return
        op, home = self.write
        name = NAMES[op.opcode]
        if is_new or op.opcode in (OP_COPY, OP_RENAME):  # Redis first deletes what these replace
            self.add(events.EVENT_NEW, database, key, version)
        if name in events.TAKEN:
            self.add(events.TAKEN[name], home, op.items[0][0])
        self.add(events.WRITTEN.get(name, events.EVENT_SET), database, key, version)
        if op.opcode == OP_SET and op.flags & (FLAG_RELATIVE | FLAG_ABSOLUTE):
            self.add(events.EVENT_EXPIRE, database, key, version)

    def deleted(self, database: int, key: bytes) -> None:
        """Report that the present write has deleted a key, unless `written` has."""
        if self.write is not None and NAMES[self.write[0].opcode] not in events.TAKEN:
            self.add(events.EVENT_DEL, database, key)

    def add(self, event: int, database: int, key: bytes = b"", version: int = 0) -> None:
        """Report an event. Sessions, users and the keys of other cells have none."""
        if database >= DATABASES_MAX or event not in events.WITHOUT_KEY and self.is_silent(key):
            return
        if self.tell is not None:
            self.tell(event, database, key)
        if not self.is_heard and not self.history:
            return
        size = CHANGE_HEAD_BYTES + (len(key) + 7 & ~7)
        if not self._chunks or self._chunks[-1].used + size > self._chunks[-1].room:
            self._grow(size)
        self.number += self.history > 0  # without one, replicas differ in what they report
        self._chunks[-1].changes.append(Change(self.instance, self.number, event, database, key, version))
        self._chunks[-1].used += size

    def _grow(self, size: int) -> None:
        room = max(size, min(FEED_CHUNK_BYTES, self.bytes_max // 4))
        while self._chunks and self.memory + room > self.bytes_max:
            self._drop()
        self._chunks.append(_Chunk(room))
        self.memory += room

    def _drop(self) -> None:
        chunk = self._chunks.pop(0)
        self.floor = max(self.floor, _position(chunk.changes[-1]))
        if self._listener.chunk == self._dropped:
            self._has_lost |= self._listener.at < len(chunk.changes)
            self._listener = Reader(self._dropped + 1)
        self._dropped += 1
        self.memory -= chunk.room

    # --- reading
    def _last(self) -> Reader:
        if not self._chunks:
            return Reader(self._dropped)
        return Reader(self._dropped + len(self._chunks) - 1, len(self._chunks[-1].changes))

    def seek(self, position: Position) -> Reader:
        """Return a reader of the changes from a position on, which must not be below the floor."""
        at = bisect_right(self._chunks, position, key=lambda chunk: _position(chunk.changes[-1]))
        if at == len(self._chunks):
            return self._last()
        return Reader(self._dropped + at, bisect_right(self._chunks[at].changes, position, key=_position))

    def next(self, reader: Reader) -> Change | None:
        """Return the reader's next change, or None at the end. It skips what was dropped: check the floor first."""
        if reader.chunk < self._dropped:
            reader.chunk, reader.at = self._dropped, 0
        chunks, at = self._chunks, reader.chunk - self._dropped
        if at + 1 < len(chunks) and reader.at == len(chunks[at].changes):
            reader.chunk, reader.at, at = reader.chunk + 1, 0, at + 1
        if at == len(chunks) or reader.at == len(chunks[at].changes):
            return None
        reader.at += 1
        return chunks[at].changes[reader.at - 1]

    def next_unheard(self) -> Change | None:
        """Return the next change for those who listen at this replica, or None."""
        if not self.is_heard:
            return None
        if self._has_lost:
            self._has_lost = False
            return Change(*self.floor, events.EVENT_LOST, 0, b"", 0)
        return self.next(self._listener)
