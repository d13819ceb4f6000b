"""Reads a dump.rdb with compiled code, and leaves to `Rdb` each record at which that stops."""

from collections.abc import Iterator
from io import BufferedIOBase

from ....codec.rdb_items import Item, Run
from ....disk.tools.dumps._dumps import expand_lzf, from_dump, items_from_dump
from .. import compound
from ..batch import Batch
from .rdb import Rdb
from .tally import Found

AHEAD_BYTES = 1 << 20


class Dump(Rdb):
    """A reader of a dump or a payload. It reads ahead, so only its own `read` finds what follows their end."""

    _expand = staticmethod(expand_lzf)

    def __init__(self, file: BufferedIOBase, label: str) -> None:
        super().__init__(file, label)
        self._window, self._at, self._has_all = b"", 0, False

    def batches(self) -> Iterator[Batch | Found]:
        """Yield all keys. Raises as `keys`."""
        with self._naming_damage():
            yield from self._keys()

    def read(self, size: int) -> bytes:
        """See `Rdb`."""
        data = self._window[self._at : self._at + size]
        self._at += len(data)
        return data if len(data) == size else data + self._file.read(size - len(data))

    read1 = read  # for a `Stream` of what follows

    def _look_ahead(self) -> None:
        if len(self._window) - self._at < AHEAD_BYTES // 4 and not self._has_all:
            more = self._file.read(AHEAD_BYTES)
            self._window, self._at, self._has_all = self._window[self._at :] + more, 0, not more

    def _short_keys(self, database: int) -> Iterator[Batch]:
        while True:
            self._look_ahead()
            batch, end = from_dump(self._window, self._at, database, compound.PIECE_BYTES)
            if not batch.count:
                return
            self.take(end - self._at)
            yield batch

    def _parts(self, kind: int, count: int) -> Iterator[Item]:
        while count:
            self._look_ahead()
            items, end, left = items_from_dump(self._window, self._at, kind, count, Run, compound.PIECE_BYTES)
            self.take(end - self._at)
            yield from items if left < count else super()._parts(kind, 1)
            count = min(left, count - 1)
