"""Snapshots of a program's state (PML 5.5).

The program asks for one at a moment between two values, takes it while the log goes on, and reports it. Only then does
the log write it to its directory. So the program can abandon a snapshot by forgetting it.
"""

from collections.abc import Callable, Generator, Iterator
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from io import BufferedReader, RawIOBase
from itertools import chain
from math import inf
from pathlib import Path
from threading import RLock
from typing import BinaryIO

from ..disk.files import Directory
from ..disk.names import snapshot_name
from ..disk.progress import Moment
from ..disk.removal import set_single_aside
from ..disk.scrub import Damaged
from ..disk.snapshots import KEPT, SnapshotWriter, data_in, newest_sound, snapshots
from ..host.context import Context
from ..host.exits import reason_of
from ..host.runtime import Event
from ..host.snapshot_files import SnapshotFiles
from ..spec.limits import SNAPSHOT_CHUNK_BYTES

_END = bytearray()

type Data = bytes | Path | Iterator[bytes]


def begun(data: object, *, may_be_file: bool = True) -> Data:
    """Return a program's data to write. A generator runs to its first `yield` now, before the state moves on."""
    if isinstance(data, Generator):
        return chain([next(data, b"")], data)
    if isinstance(data, bytes) or may_be_file and isinstance(data, Path):
        return data
    forms = "bytes, a generator of bytes, or the Path of a file" if may_be_file else "bytes or a generator of bytes"
    raise TypeError(f"a snapshot is {forms}, not {type(data).__name__}")


@dataclass(frozen=True, eq=False, slots=True)
class Report:
    """A snapshot that the program has taken."""

    moment: Moment
    data: Data
    done: list[Future[None]]  # also those of older ones, which this one replaces


class Reports:
    """The snapshots that were reported, and are not written yet. Any thread may add one.

    A program may report them faster than the disk takes them, above all while a start replays a long log. So only few
    of them wait.
    """

    def __init__(self) -> None:
        self._lock = RLock()  # a signal handler may add one, too
        self._reports: list[Report] = []

    def add(self, report: Report) -> None:
        """Add one. If too many wait, the oldest one ends with the next one after it."""
        with self._lock:
            self._reports.append(report)
            waiting = sorted(self._reports[1:], key=lambda each: each.moment.number)
            if len(waiting) > KEPT:
                waiting[1].done.extend(waiting[0].done)
                self._reports.remove(waiting[0])

    def first(self) -> Report | None:
        """Return the one to write now, which stays until `end`."""
        with self._lock:
            return self._reports[0] if self._reports else None

    def end(self) -> list[Future[None]]:
        """Remove the first one, and return the futures that end with it."""
        with self._lock:
            return self._reports.pop(0).done


class Snapshot:
    """A snapshot that the program is about to take. There may be several, and one that is forgotten has no effect."""

    def __init__(self, moment: Moment, report: Callable[[Report], None]) -> None:
        self._moment = moment
        self._report = report

    @property
    def instance(self) -> int:
        """The instance of the last value in it."""
        return self._moment.number

    def taken(self, data: bytes | Generator[bytes] | Path) -> Future[None]:
        """Report the snapshot: the state after `instance`, as bytes, in parts, or as a file. Any thread may call this.

        The future ends when the log has a durable copy, or another snapshot that replaces as many entries; until then
        the file must not change. Its exception is the reason for a failure: then the log is as before. Raises TypeError
        for other data.
        """
        done: Future[None] = Future()
        self._report(Report(self._moment, begun(data), [done]))
        return done


class _Data(RawIOBase):
    """A program's data, as a file."""

    def __init__(self, parts: Iterator[bytes]) -> None:
        self._parts = parts
        self._rest = memoryview(b"")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: memoryview) -> int:  # type: ignore[override]
        while not self._rest:
            if (part := next(self._parts, _END)) is _END:
                return 0
            self._rest = memoryview(part).cast("B")
        size = min(len(buffer), len(self._rest))
        buffer[:size] = self._rest[:size]
        self._rest = self._rest[size:]
        return size

    def close(self) -> None:
        self._parts = iter(())  # which ends a generator, and closes its files
        super().close()


def open_data(directory: Directory, cell_id: int, moment: Moment) -> BinaryIO:
    """Return what the program has reported, as a file to read."""
    parts = data_in(directory, cell_id, moment.handle)
    next(parts)
    return BufferedReader(_Data(parts), SNAPSHOT_CHUNK_BYTES)


class Saver:
    """The host's application for a program: it writes the snapshots that were reported, and compacts the log."""

    def __init__(
        self, context: Context, files: SnapshotFiles, reports: Reports, post: Callable[[Callable[[], object]], None]
    ) -> None:
        """Write the snapshots in `reports`, and `post` the ends of their futures. After adding one, call `wake`."""
        self._post = post
        self._context = context
        self._files = files
        self._reports = reports
        self._woken = Event()
        self._pause_s = inf  # between two rounds of `_work`, unless it is woken
        self._turn: tuple[Event, Event] | None = None  # of a cure that waits for the files: it begins, and has ended

    def start(self) -> None:
        self._task = self._context.spawn(self._run)
        self.wake()

    def wake(self) -> None:
        """Look at the reports soon."""
        self._woken.set()

    def on_disk_full(self, is_full: bool) -> None:
        """On a full disk, keep only the newest snapshot; a newer one may still free space."""
        self._files.is_disk_full = is_full
        if is_full:
            self.wake()

    async def stop(self) -> None:
        await self._files.stop(self._task)

    async def replace(self, damage: Damaged) -> bool:
        """Give up the files that depend on a damaged place, if a start can do without them; return whether it can."""
        begins, ended = self._turn = Event(), Event()
        self.wake()
        try:
            await begins.wait()
            return await self._drop(damage)
        finally:
            ended.set()

    async def _drop(self, damage: Damaged) -> bool:
        directory, meta = self._context.data_dir.directory, self._context.data_dir.meta
        if 0 < damage.snapshot < meta.begins.instance or 0 <= damage.position < meta.begins.position:
            return True  # a compaction has removed it meanwhile
        if damage.snapshot > meta.begins.instance:  # the log leads there, too
            with suppress(FileNotFoundError):
                await self._files.run(set_single_aside, directory, snapshot_name(damage.snapshot))
            return True
        newest = max(await self._files.run(snapshots, directory), default=0)
        is_sound = newest > damage.snapshot and newest == await self._files.run(newest_sound, directory, meta.cell_id)
        return is_sound and await self._files.drop_damaged(damage)

    async def _let_cure(self) -> None:
        if self._turn is not None:
            (begins, ended), self._turn = self._turn, None
            begins.set()
            await ended.wait()

    async def _run(self) -> None:
        while True:
            await self._woken.wait(self._pause_s)
            self._woken.clear()
            await self._let_cure()
            if self._files.is_disk_full:
                await self._files.free_space(lambda: self._files.is_disk_full)
            await self._work()

    async def _work(self) -> None:
        while (report := self._reports.first()) is not None:
            error = await self._save(report)
            for done in self._reports.end():
                if done.set_running_or_notify_cancel():
                    self._post(partial(done.set_result, None) if error is None else partial(done.set_exception, error))
            if error is None:
                await self._files.compact()
                if self._files.is_disk_full:
                    self.wake()
            await self._let_cure()

    async def _save(self, report: Report) -> Exception | None:
        # Returns why there is no snapshot.
        log, instance, began = self._context.log, report.moment.handle.instance, self._context.now()
        try:
            if not await self._files.run(self._is_wanted, instance):
                return None
            await self._files.save(report.moment.handle, partial(self._copy, report.moment, report.data))
        except Exception as error:  # the file may be missing, or no file at all; the program decides what to do
            log.warning("no snapshot was taken", reason=reason_of(error))
            return error
        seconds = int(self._context.now() - began)
        log.info("snapshot taken", instance=report.moment.number, size=self._files.size, seconds=seconds)
        return None

    def _is_wanted(self, instance: int) -> bool:
        # Newer snapshots are worth more, whichever was reported first. Those within one bundle are worth the same.
        data_dir = self._context.data_dir
        known = snapshots(data_dir.directory)
        return instance not in known and instance > max(data_dir.meta.begins.instance, *known[KEPT - 1 : KEPT], 0)

    async def _copy(self, moment: Moment, data: Data, writer: SnapshotWriter) -> None:
        await self._files.run(writer.add_data, moment.encode())
        source: BinaryIO
        if isinstance(data, Path):
            source = await self._files.run(open, data, "rb")
        else:
            source = BufferedReader(_Data(iter([data]) if isinstance(data, bytes) else data))

        def step() -> bool:
            for _ in range(writer.sync_bytes // SNAPSHOT_CHUNK_BYTES):
                if not (part := source.read(SNAPSHOT_CHUNK_BYTES)):
                    return False
                writer.add_data(part)
            return True

        with source:
            while await self._files.step(step):
                pass
