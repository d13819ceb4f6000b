"""A snapshot that goes from memory to a client: the backup of a replica whose disk has no room for one."""

import asyncio
from collections.abc import AsyncGenerator
from typing import Self, cast

from ...disk.files import Directory
from ...disk.snapshots import Handle, SnapshotWriter
from ...host.saving import Saving
from ...interfaces import ReplicaDriver
from ...spec.formats import SNAPSHOT_GIVEN_UP, SNAPSHOT_MORE

POLL_S = 0.05


class _Pipe(bytearray):
    """As much of a directory and a file as a `SnapshotWriter` needs to write from the first byte to the last."""

    def create(self, name: str) -> Self:
        return self

    def pwrite(self, data: bytes, offset: int) -> None:
        self.extend(data)

    def sync(self) -> None:
        pass


async def live_snapshot(replica: ReplicaDriver, saving: Saving, cell_id: int) -> AsyncGenerator[bytes]:
    """Yield the parts of a new snapshot. If it can't be completed, it lacks its end, which each reader notices."""
    while saving.busy or (begun := replica.begin_snapshot()) is None:  # a replica has one at a time
        await asyncio.sleep(POLL_S)
    try:
        pipe, state = _Pipe(), SNAPSHOT_MORE
        writer = SnapshotWriter(cast(Directory, pipe), cell_id, Handle._make((*begun, replica.members())))
        writer.begin()
        while state == SNAPSHOT_MORE:
            state, section, database, count, payload = replica.step_snapshot()
            if state == SNAPSHOT_GIVEN_UP or replica.status()["snapshot_kept_percent"] > 100:
                return
            if payload:
                writer.add(section, database, count, payload)
            if state != SNAPSHOT_MORE and not replica.checks()["doubted"]:
                writer.add_end()
            yield bytes(pipe)
            pipe.clear()
            await asyncio.sleep(0)
    finally:
        replica.end_snapshot()
