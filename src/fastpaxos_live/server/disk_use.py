"""Reads the free space and the reach of `undo` for INFO and the metrics, which must not wait for a disk."""

import asyncio
import shutil
from contextlib import suppress
from pathlib import Path

from ..disk.undo import take_inventory
from ..host.host import Host
from ..service.system import DiskUse
from .workers import Workers

POLL_S = 10.0


class DiskGauge:
    """Keeps the last reading of one replica's directory."""

    def __init__(self, host: Host, path: Path) -> None:
        self.reading = DiskUse()
        self._host = host
        self._path = path
        self._thread = Workers("disk-use")
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._task = asyncio.create_task(self._poll())

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def _poll(self) -> None:
        while True:
            with suppress(OSError):  # the last reading stays
                self.reading = await asyncio.get_running_loop().run_in_executor(self._thread, self._read)
            await asyncio.sleep(POLL_S)

    def _read(self) -> DiskUse:
        data_dir = self._host.data_dir
        bases = take_inventory(data_dir.directory, data_dir.meta).bases
        space = shutil.disk_usage(self._path)
        return DiskUse(space.free, space.total, bases[0].time_ms if bases else None)
