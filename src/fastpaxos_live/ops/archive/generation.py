"""The objects of one generation of one cell, which are one history. It is a source for replays (disk/tools/past.py)."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from contextlib import closing, suppress
from itertools import count, islice
from typing import Any, NamedTuple

import msgspec

from ... import _core
from ...disk.datadir import FORMAT, Meta
from ...disk.groups import Progress
from ...disk.snapshots import BadSnapshot, Handle, handle_in
from ...disk.tools.past import Span
from ...disk.undo import Base
from ...spec.limits import SEGMENT_BYTES
from . import objects
from .objects import BASES, ENTRIES_MAX, HEAD_BYTES, ID, NUMBER, About, Damaged, Head, Missing, name_of, roots_among
from .store import Store
from .threads import Pool

READ_AHEAD = 4  # objects that are fetched while one is applied
MANY_AHEAD, SMALL_BYTES = 64, 128 << 10  # the same for objects up to that size: a quiet cell has one each second
BLOCK_BYTES, HANDLE_BYTES = 8 << 20, 4 << 10  # of a base, in one request: to read all of it, or its header
OVERLAPS_MAX = 4  # two archivers that have gone separate ways for a while leave objects that overlap


class Note(NamedTuple):
    """A complete base."""

    head: Head
    about: About

    @property
    def base(self) -> Base:
        return Base(self.head.last, self.head.time_ms, 0, f"{BASES}/{name_of(self.head.last)}", self.about.size)


def fetched[T, R](fetch: Callable[[T], R], items: Iterable[T], ahead: int = READ_AHEAD) -> Iterator[Future[R]]:
    """Yield the result for each item, in order, while threads fetch the next ones."""
    pool, waiting = Pool(ahead), deque[Future[R]]()
    try:
        for item in items:
            waiting.append(pool.submit(fetch, item))
            if len(waiting) > ahead:
                yield waiting.popleft()
        while waiting:
            yield waiting.popleft()
    finally:
        pool.close()


def numbers_in(store: Store, cell_id: int) -> dict[int, int]:
    """Return the folders of a cell's histories, the oldest generation first, each with the cell's own number for it."""
    return roots_among({int(name, 16) for name in filter(ID.fullmatch, store.folders(f"{cell_id:016x}"))})


class Generation:
    """Reads and creates these objects. Its methods raise StoreFailed, and those that read raise Damaged."""

    is_wall = True
    make = _core.Replica

    def __init__(self, store: Store, cell_id: int, generation: int) -> None:
        self.store, self.cell_id, self.generation = store, cell_id, generation
        self.folder = f"{cell_id:016x}/{generation:016x}"
        self.url = f"{store.url}/{self.folder}"
        self.meta = Meta(FORMAT, cell_id, "", 1, "", 1, 1, SEGMENT_BYTES, "always", 0, "", True, generation)

    def path(self, name: str) -> str:
        """Return the name of an object within the store."""
        return f"{self.folder}/{name}"

    def names(self, folder: str, after: str = "") -> list[str]:
        return self.store.names(self.path(folder), after)

    def firsts(self, near: int) -> list[int]:
        """Return the first instance of each object of the log that may have that entry, or later ones."""
        names = self.names("log", name_of(max(0, near - ENTRIES_MAX)))
        return [int(name) for name in names if NUMBER.fullmatch(name)]

    def create(self, head: Head, payload: bytes = b"") -> bool:
        """Add an object; return False if there is one of that name."""
        return self.store.create(self.path(head.name), objects.encode(head, payload))

    def read(self, name: str, *, only_head: bool = False) -> tuple[Head, bytes]:
        """Return the header and the payload of an object."""
        return self._decoded(name, self._bytes(name, HEAD_BYTES if only_head else None), only_head)

    def _bytes(self, name: str, size: int | None) -> bytes:
        try:
            return self.store.read(self.path(name), 0, size)
        except FileNotFoundError:
            raise Missing(f"{name} is missing") from None

    def _decoded(self, name: str, data: bytes, only_head: bool = False) -> tuple[Head, bytes]:
        try:
            head = objects.head_of(data)
            if (head.cell_id, head.generation, head.name) != (self.cell_id, self.generation, name):
                raise ValueError(f"is foreign: it belongs at {head.cell_id:016x}/{head.generation:016x}/{head.name}")
            return head, b"" if only_head else objects.payload_of(data)
        except ValueError as error:
            raise Damaged(f"{name} {error}") from None

    def handle(self, name: str) -> Handle:
        """Return the header of a base."""
        try:
            with closing(_BaseFile(self.store, self.path(name), HANDLE_BYTES)) as file:
                return handle_in(file, self.cell_id)
        except FileNotFoundError:
            raise Missing(f"{name} is missing") from None
        except BadSnapshot as error:
            raise Damaged(f"{name} is damaged: {error}") from None

    def note(self, name: str) -> Note:
        head, payload = self.read(f"note/{name}")
        try:
            return Note(head, msgspec.json.decode(payload, type=About))
        except msgspec.DecodeError:
            raise Damaged(f"note/{name} is malformed") from None

    def notes(self) -> tuple[list[Note], list[Damaged]]:
        """Return the bases, the oldest first, and the errors of those whose notes can't be read."""
        found, damages = [], []
        for result in fetched(self.note, filter(NUMBER.fullmatch, self.names("note")), 4 * READ_AHEAD):
            try:
                found.append(result.result())
            except Damaged as error:
                damages.append(error)
        return found, damages

    def head(self, first: int) -> Head:
        """Return the header of an object of the log."""
        return self.read(f"log/{name_of(first)}", only_head=True)[0]

    def span(self, first: int) -> tuple[Head, Span]:
        """Return an object of the log."""
        return self._span(first, self._bytes(f"log/{name_of(first)}", None))

    def _span(self, first: int, data: bytes) -> tuple[Head, Span]:
        head, payload = self._decoded(f"log/{name_of(first)}", data)
        span = Span.of(first, head.before, payload)
        if (span.last, span.after, len(span.data)) != (head.last, head.after, len(payload)):
            raise Damaged(f"{head.name} has other entries than its header says")
        return head, span

    def fetch_spans(self, firsts: Iterable[int]) -> Iterator[Future[tuple[Head, Span]]]:
        """Yield these objects of the log, in that order, in bounded memory.

        A name does not tell the size. So many threads read only a beginning, and a few read the large objects again.
        The look ahead grows with what was used, since a search often ends at its first object.
        """
        small, large = Pool(MANY_AHEAD), Pool(READ_AHEAD)
        left, begun, ready = iter(firsts), deque[tuple[int, Future[Any]]](), deque[Future[tuple[Head, Span]]]()
        try:
            for ahead in count(1):
                for first in islice(left, min(2 * ahead, MANY_AHEAD) - len(begun)):
                    begun.append((first, small.submit(self._small_span, first)))
                if not begun:
                    break
                first, result = begun.popleft()
                is_large = result.exception() is None and result.result() is None
                ready.append(large.submit(self.span, first) if is_large else result)
                while ready and (len(ready) > READ_AHEAD or ready[0].done()):
                    yield ready.popleft()
            yield from ready
        finally:
            for pool in small, large:
                pool.close()

    def _small_span(self, first: int) -> tuple[Head, Span] | None:
        data = self._bytes(f"log/{name_of(first)}", SMALL_BYTES)
        return self._span(first, data) if len(data) < SMALL_BYTES else None

    # --- as a source
    def open_base(self, base: Base) -> _BaseFile:
        return _BaseFile(self.store, self.path(base.name))

    def spans(self, base: Base, handle: Handle | None, progress: Progress) -> Iterator[Span]:
        instance, hash, done = base.instance, handle.history if handle else 0, base.size
        firsts = self.firsts_from(instance + 1)
        for number, (first, result) in enumerate(zip(firsts, self.fetch_spans(firsts), strict=True), 1):
            if first > instance + 1:
                raise Missing(f"log/{name_of(instance + 1)} is missing, with the instances up to {first - 1}")
            head, span = result.result()
            done += len(span.data)
            progress(done, base.size + (done - base.size) * len(firsts) // number)
            if span.last > instance:
                span = span.split(instance)[1]
                if span.before != hash:
                    raise Damaged(f"{head.name} is foreign: it continues another history")
                instance, hash = span.last, span.after
                yield span

    def firsts_from(self, instance: int) -> list[int]:
        """Return the objects of the log from the one with that entry on."""
        firsts = self.firsts(instance)
        later = [first for first in firsts if first > instance]
        earlier = firsts[: len(firsts) - len(later)]
        for at in range(len(earlier) - 1, max(-1, len(earlier) - 1 - OVERLAPS_MAX), -1):
            if earlier[at] == instance or self._may_have(earlier[at], instance):
                return firsts[at:]
        return later

    def _may_have(self, first: int, instance: int) -> bool:
        with suppress(Damaged):
            return self.head(first).last >= instance
        return True  # so the replay names its damage


class _BaseFile:
    """A `Readable` that is fast for one pass from the beginning."""

    def __init__(self, store: Store, name: str, block_bytes: int = BLOCK_BYTES) -> None:
        self._store, self._name, self._block_bytes = store, name, block_bytes
        self._at, self._block = 0, b""

    def pread(self, size: int, offset: int) -> bytes:
        if not self._at <= offset <= offset + size <= self._at + len(self._block):
            self._at, self._block = offset, self._store.read(self._name, offset, max(size, self._block_bytes))
        return self._block[offset - self._at : offset - self._at + size]

    def close(self) -> None:
        self._block = b""
