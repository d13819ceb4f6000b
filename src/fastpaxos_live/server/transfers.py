"""Transfers of snapshots (PML 5.5): to replicas that lack values which no log has any more, and to this one.

A snapshot from another replica takes effect at the next start. So the process ends when it is complete, and is started
again like one that has lost its disk.
"""

import asyncio
import time
from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

import structlog

from .._api import Face
from ..disk.beginning import beginning_after, log_end
from ..disk.datadir import DataDir, InstallFailed
from ..disk.snapshots import BadSnapshot, Handle
from ..disk.transfer import PARTS_MAX, Part, Receiver, Window, read_part
from ..spec.formats import SNAPSHOT_FETCH, SNAPSHOT_PART
from .again import AGAIN
from .edge.interface import EdgeFailed
from .pins import Pins

CHECK_S = 0.5
ANSWER_S = 2.0  # after this time another replica is asked
FULL_S = 10.0  # the next attempt after an error of the disk; if the log lacks room, unneeded parts stay for so long
PROGRESS_S = 10.0  # between two lines about the progress
STOP_S = 3.0  # how long the file operation under way may take at a stop

T = TypeVar("T")

log = structlog.get_logger()


class Installed(EdgeFailed):
    """A snapshot of another replica is here, and the next start uses it."""

    exit_code = AGAIN
    expected = True


class Transfers:
    """Both sides of one replica's transfers."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, face: Face, data_dir: DataDir, others: Collection[int],
        sent: Callable[[], None], installed: Callable[[EdgeFailed], None],
    ) -> None:
        """`others` are all other replicas of the cell.

        Call `sent` after something was given to the log to send, and `installed` when the process must end.
        """
        self._loop = loop
        self._face = face
        self._data_dir = data_dir
        self._sent = sent
        self._installed = installed
        self._receiver = Receiver(data_dir.directory, data_dir.meta.cell_id, others)
        self._window = Window()
        self._thread = ThreadPoolExecutor(1, "transfer")
        self._asked = self._told = -ANSWER_S  # when another replica was asked, and the progress was logged, last
        self._taking = asyncio.Lock()  # parts are taken one at a time, in the order of their arrival
        self._busy = 0  # parts that came, and are not taken yet
        self._full = False  # the log lacks room
        self._pins = Pins()
        self._reads_ahead = 0  # of the log, when the pins were last looked at
        self._tasks: set[asyncio.Task[None]] = set()

    def start(self) -> None:
        self._spawn(self._look())

    async def stop(self, within_s: float | None = STOP_S) -> None:
        """Stop; the next start goes on with the parts of a snapshot that have come.

        None: wait for the file operation under way, however long it takes.
        """
        self._receiver.abandoned = True
        for task in self._tasks:
            task.cancel()
        last = self._loop.run_in_executor(self._thread, lambda: None)
        _, left = await asyncio.wait([last, *self._tasks], timeout=within_s)
        if not left:
            self._receiver.close()
        self._thread.shutdown(wait=False, cancel_futures=True)

    def limit(self, full: bool) -> None:
        """Note whether the log lacks room. If so, parts of a snapshot that it does not need go soon."""
        self._full = full

    def pinned(self) -> Collection[int]:
        """Return the snapshots that others are getting."""
        return self._pins.held(self._loop.time(), log_end(self._face))

    def hear(self, parts: list[tuple[int, int, int, int, int, bytes]]) -> None:
        """Take what `_api.Face.drain_parts` returned."""
        for peer, type, *fields in parts:
            if type == SNAPSHOT_FETCH:
                self._spawn(self._give(peer, Part._make(fields)))
            elif type == SNAPSHOT_PART and self._busy < 2 * PARTS_MAX:  # more answer only repeated requests
                self._busy += 1
                self._spawn(self._take(peer, Part._make(fields)))

    def _spawn(self, work: Any) -> None:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _run(self, work: Callable[..., T], *args: object) -> T:
        return await self._loop.run_in_executor(self._thread, lambda: work(*args))

    async def _give(self, peer: int, wanted: Part) -> None:
        try:
            part = await self._run(read_part, self._data_dir.directory, wanted)
        except (OSError, RuntimeError):
            return  # it asks again
        if part.instance:
            self._pins.renew(self._loop.time(), log_end(self._face), part.instance, part.size)
        self._face.send_part(peer, SNAPSHOT_PART, *part)
        self._sent()

    async def _look(self) -> None:
        try:
            await self._run(self._receiver.resume)
        except OSError as error:
            log.warning("a part of a snapshot can't be read, and comes again", reason=error.strerror)
        if self._receiver.offset:  # it may take a while until the log shows that the snapshot is still needed
            self._asked = self._loop.time()
        while True:
            await asyncio.sleep(CHECK_S)
            self._keep_pins()
            if self._busy or self._loop.time() < self._asked + ANSWER_S:
                continue
            self._ask()
            if self._receiver.offset and self._is_useless():
                await self._run(self._receiver.discard)

    def _keep_pins(self) -> None:
        if self._pins and (reads := self._face.reads_ahead()) != self._reads_ahead:
            self._reads_ahead = reads
            self._pins.extend(self._loop.time())

    def _is_useless(self) -> bool:
        # Did the log go on after all? If no other replica answers, as after a loss of power, it has not.
        if self._face.delivered() >= self._receiver.instance:
            return True
        return self._full and self._loop.time() > self._asked + FULL_S

    def _ask(self, *, answered: bool = False) -> None:
        if lacking := self._face.lacks():
            receiver, window = self._receiver, self._window
            self._asked = self._loop.time()
            wanted = receiver.ask(lacking)
            if answered:
                requests = window.go_on(receiver.source, wanted, receiver.size, time.monotonic())
            else:
                requests = window.begin(receiver.source, wanted, time.monotonic())
            for request in requests:
                self._face.send_part(receiver.source, SNAPSHOT_FETCH, *request)
            self._sent()

    async def _take(self, peer: int, part: Part) -> None:
        try:
            async with self._taking:
                await self._write(peer, part)
        finally:
            self._busy -= 1

    async def _write(self, peer: int, part: Part) -> None:
        began = time.monotonic()
        try:
            taken = await self._run(self._receiver.take, peer, part)
            if isinstance(taken, Handle):
                await self._install(peer, taken)
            elif taken:
                self._tell(peer)
                await asyncio.sleep(time.monotonic() - began)  # at most half of the disk's time is for this
                self._ask(answered=True)
        except (OSError, RuntimeError, BadSnapshot) as error:
            log.warning("a snapshot did not arrive", source=peer, reason=getattr(error, "strerror", None) or str(error))
            if isinstance(error, OSError):  # the disk can't take it, and each attempt costs all replicas
                self._asked = self._loop.time() + FULL_S
            await self._run(self._receiver.discard)

    def _tell(self, peer: int) -> None:
        if self._loop.time() >= self._told + PROGRESS_S:
            self._told = self._loop.time()
            receiver = self._receiver
            log.info("getting a snapshot", source=peer, instance=receiver.instance, size=receiver.size,
                     percent=100 * receiver.offset // max(1, receiver.size))

    async def _install(self, peer: int, handle: Handle) -> None:
        face, data_dir = self._face, self._data_dir
        if handle.instance <= face.delivered():
            await self._run(self._receiver.discard)  # the log went on after all
            return
        begins, counts = beginning_after(face, handle), face.life() > 0
        try:
            await self._run(lambda: data_dir.install(begins, counts=counts))
        except InstallFailed as error:
            self._installed(EdgeFailed(str(error)))
            return
        self._installed(Installed(f"got a snapshot with all up to instance {handle.instance} from replica {peer}"))
