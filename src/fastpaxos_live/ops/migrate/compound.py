"""A key whose value is a collection, on its way between a source and a cell or a file."""

import pickle
import tempfile
import weakref
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import IO, NamedTuple

from ...codec.rdb_items import LIST, STREAM, Item, Message, Run
from ...disk.tools.dumps._dumps import messages_in
from ...spec.limits import REQUEST_SLACK
from ..files import lack_of_room

PIECE_BYTES = REQUEST_SLACK // 4  # in a line or a request, before its last item
STEP_ITEMS = 32
TEXT_BYTES = 16  # counted for each text or number besides its bytes


def texts_of(item: Item) -> list[bytes]:
    """Return the parts of an item that are not numbers."""
    return item.fields if isinstance(item, Message) else [part for part in item if isinstance(part, bytes)]


def unpacked(items: Iterable[Item]) -> Iterator[Item]:
    """Yield the items, with the messages of each run in its place."""
    for item in items:
        if isinstance(item, Run):
            yield from messages_in(item.data, Message)
        else:
            yield item


class Items:
    """The items of a collection (`codec.rdb_items`), in pieces. All pieces but the last are in a temporary file.

    They can be read again and again, by one reader at a time. Each method raises CommandFailed if the file fails.
    A run of messages stays packed, but only `packed_pieces` shows it.
    """

    def __init__(self, items: Iterable[Item] = ()) -> None:
        self.count = 0
        self.longest = 0  # the least `value_bytes_max` with which a cell takes each of them
        self.timed = 0  # fields with a deadline
        self._latest = 0  # of those deadlines
        self._has_runs = False
        self._last: list[Item] = []
        self._last_bytes = 0
        self._file: IO[bytes] | None = None
        self._spilled = 0  # pieces
        self.extend(items)

    @property
    def is_short(self) -> bool:
        """Whether they are one piece."""
        return not self._spilled and self._last_bytes <= PIECE_BYTES

    def extend(self, items: Iterable[Item]) -> None:
        """Add items."""
        rest = iter(items)
        while some := [*islice(rest, self._step())]:
            if not self._add_plain(some):
                self._add_each(some)

    def _step(self) -> int:
        # Returns how many items to take at once. Long ones must not pile up in memory.
        return max(1, min(STEP_ITEMS, self.count, PIECE_BYTES // (self.longest + 1)))

    def _add_plain(self, items: list[Item]) -> bool:
        # Does what `_add_each` does, in a fifth of the time, if they fit into the last piece, and have no times.
        if max(map(len, items)) > 2 or type(items[0]) is not tuple:
            return False
        sizes = [len(part) for item in items for part in item if type(part) is bytes]
        size = self._last_bytes + sum(sizes) + TEXT_BYTES * (len(sizes) + len(items))
        if size > PIECE_BYTES:
            return False
        self._last += items
        self._last_bytes, self.longest, self.count = size, max(self.longest, *sizes), self.count + len(items)
        return True

    def _add_each(self, items: list[Item]) -> None:
        for item in items:
            if self._last_bytes > PIECE_BYTES:
                self._spill()
            self._last.append(item)
            if isinstance(item, Run):
                self._last_bytes, self.count = self._last_bytes + item.size, self.count + item.length
                self.longest, self._has_runs = max(self.longest, item.longest), True
                continue
            sizes = [*map(len, texts_of(item))]
            size = sum(sizes) + TEXT_BYTES * (len(sizes) + 1)
            if size > self.longest:
                self.longest = max(self.longest, size - PIECE_BYTES, *sizes)
            self._last_bytes += size
            self.count += 1
            if len(item) == 3 and type(item) is tuple:  # the items of a stream have classes
                self.timed, self._latest = self.timed + 1, max(self._latest, item[2])

    def _spill(self) -> None:
        try:
            if self._file is None:
                self._file = tempfile.TemporaryFile(prefix="fastpaxos-", buffering=0)
                weakref.finalize(self, self._file.close)
            self._file.seek(0, 2)
            data = memoryview(pickle.dumps(self._last))
            while data:
                data = data[self._file.write(data) :]
        except OSError as error:
            raise lack_of_room(error) from None
        self._last, self._last_bytes, self._spilled = [], 0, self._spilled + 1

    def pieces(self) -> Iterator[list[Item]]:
        """Yield the items in lists of about PIECE_BYTES. Only the sole list may be empty."""
        return ([*unpacked(piece)] if self._has_runs else piece for piece in self.packed_pieces())

    def packed_pieces(self) -> Iterator[list[Item]]:
        """Do the same, but leave runs as they are."""
        if self._file is not None:
            try:
                with open(self._file.fileno(), "rb", closefd=False) as file:
                    file.seek(0)
                    for _ in range(self._spilled):
                        yield pickle.load(file)
            except OSError as error:
                raise lack_of_room(error) from None
        yield self._last

    def __iter__(self) -> Iterator[Item]:
        for piece in self.pieces():
            yield from piece

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Items) and list(self) == list(other)


class Compound(NamedTuple):
    """A key with a collection. A hash, a set or a sorted set may name a member again: the last one counts."""

    key: bytes
    type: str  # as TYPE names it
    items: Items
    deadline: int = 0  # ms since 1970, 0: none
    database: int = 0


def end_of(found: Compound) -> int:
    """Return when a key expires, by its own deadline or with its last field; 0: never."""
    last = found.items._latest if found.items.timed == found.items.count else 0
    return min(found.deadline, last) if found.deadline and last else found.deadline or last


def distinct(type: str, items: Iterable[Item]) -> Iterable[Item]:
    """Return the items without those whose member comes again."""
    return items if type in (LIST, STREAM) else {item[0]: item for item in items}.values()
