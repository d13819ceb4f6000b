"""The end of a replica whose memory is wrong, and the verdict of the next process (PML 6.2)."""

import asyncio
from collections.abc import Callable

import structlog

from .._api import Replica
from ..disk.datadir import DataDir
from ..disk.evidence import Fault, blame_memory, is_open, keep_evidence, text_of
from .again import AGAIN, STAY_DOWN
from .edge.interface import EdgeFailed, wall_ms

CHECK_S = 0.5
KEEP_S = 1.0  # the disk may hang, and the others need a new master

log = structlog.get_logger()


class WrongMemory(EdgeFailed):
    """The memory has changed by itself. The next process makes the state again from the disk."""

    exit_code = AGAIN


class WrongStart(EdgeFailed):
    """The disk leads to another state than a majority has. One of them is wrong, and an operator decides which one."""

    exit_code = STAY_DOWN

    def __init__(self, text: str, directory: str) -> None:
        super().__init__(
            f"{text}, for the second time in a row: its disk is wrong, or the others are. Copy {directory}, which "
            "stays as it is; docs/operations.md says how to go on")


class Faults:
    """Ends one replica at a fault of its memory. After the next start, says whether the memory was at fault."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, replica: Replica, data_dir: DataDir, fail: Callable[[EdgeFailed], None]
    ) -> None:
        self._loop = loop
        self._replica = replica
        self._data_dir = data_dir
        self._fail = fail
        self.known = len(data_dir.faults())  # found by earlier processes, as far as they are kept
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        if is_open(self._data_dir):
            self._task = self._loop.create_task(self._judge())

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def found(self, fault: tuple[int, int, bytes, bytes, int]) -> None:
        """Keep the evidence, and end the process. The edge sends nothing any more."""
        self.stop()
        self._task = self._loop.create_task(self._end(Fault._make(fault)))

    async def _end(self, fault: Fault) -> None:
        instance, again = self._replica.glance()[0], True
        try:
            async with asyncio.timeout(KEEP_S):
                again = await self._loop.run_in_executor(
                    None, keep_evidence, self._data_dir, fault, instance, wall_ms())
        except (OSError, RuntimeError) as error:  # RuntimeError: no thread could be started
            log.warning("the evidence of a memory fault can't be written", reason=str(error) or "the disk hangs")
        text = text_of(fault, instance)
        self._fail(WrongMemory(text) if again else WrongStart(text, self._data_dir.directory.path))

    def _is_alone(self) -> bool:
        return self._replica.status()["quorum"] == 1  # also after a recovery, until another replica counts

    def _is_right(self) -> bool:
        checks = self._replica.checks()
        return checks["same_us"] > 0 and not checks["doubted"]

    async def _judge(self) -> None:
        while not self._is_alone() and not self._is_right():
            await asyncio.sleep(CHECK_S)
        if self._is_alone():
            log.warning("the state was made again from the disk after a memory fault; no other replica can compare it")
        else:
            log.warning("the disk led to the same state as the others have: the memory was at fault, not the disk")
        try:
            await self._loop.run_in_executor(None, blame_memory, self._data_dir)
        except OSError as error:
            log.warning("the verdict about a memory fault can't be written", reason=error.strerror)
