"""What `undo` and `deletions` read at the admin port: /undo describes the files, and /undo/NAME/N is a block of one.

The tool replays them, so a look at the past takes none of the replica's memory.
"""

import asyncio
import re
import time
from collections.abc import AsyncGenerator
from contextlib import closing, suppress

import msgspec

from ...disk.datadir import Meta, meta_fields
from ...disk.files import Directory
from ...disk.names import snapshot_instance, undo_name
from ...disk.segments import file_number
from ...disk.undo import BLOCK_BYTES, Inventory, Manifest, take_inventory
from ...host.context import Context
from ...host.undo import log_time_ms, note_read

PATH = "/undo"
ATTEMPTS = 5
DURABLE_S, POLL_S = 2.0, 0.01  # for the applied entries to reach the disk

_BLOCK = re.compile(r"/undo/([a-z0-9.]+)/([0-9]{1,9})")


def _file_in(path: str) -> str:
    # An undo file counts by the name that it had.
    name = found[1] if (found := _BLOCK.fullmatch(path)) else ""
    return kept.former if (kept := undo_name(name)) else name


def body_of(context: Context, path: str) -> AsyncGenerator[bytes] | None:
    """Return the body for a path, or None if there is no such path. That of a file which has gone is empty."""
    if path == PATH:
        return _manifest(context)
    if (found := _BLOCK.fullmatch(path)) is None:
        return None
    name = _file_in(path)
    if file_number(name) is None and not 0 < (snapshot_instance(name) or 0) <= context.replica.delivered():
        return None
    note_read(context, name)
    return _block(context.data_dir.directory, context.data_dir.meta.disk_id, name, int(found[2]))


async def _manifest(context: Context) -> AsyncGenerator[bytes]:
    replica, data_dir = context.replica, context.data_dir
    applied, until = replica.delivered(), time.monotonic() + DURABLE_S
    while not replica.keeps(applied) and time.monotonic() < until:
        await asyncio.sleep(POLL_S)
    chosen, end, meta = applied if replica.keeps(applied) else 0, replica.durable_position(), data_dir.meta
    files = await asyncio.to_thread(_steady_inventory, data_dir.directory, meta)
    # A snapshot from a peer is ahead of the log, and of the users that have allowed this request.
    files = files._replace(bases=[base for base in files.bases if base.instance <= applied])
    now_ms = log_time_ms(replica, context.runtime.boot_us())
    manifest = Manifest(meta, files, end, chosen, now_ms, replica.cell_clock().offset_ms)
    yield msgspec.json.encode(msgspec.structs.asdict(manifest) | {"meta": meta_fields(meta)})


def _steady_inventory(directory: Directory, meta: Meta) -> Inventory:
    # A file that another thread renames meanwhile would be missed.
    for _ in range(ATTEMPTS):
        names, files = directory.names(), take_inventory(directory, meta)
        if directory.names() == names:
            break
    return files


async def _block(directory: Directory, disk_id: int, name: str, number: int) -> AsyncGenerator[bytes]:
    def read(name: str) -> bytes:
        with closing(directory.open(name)) as file:
            return file.pread(BLOCK_BYTES, number * BLOCK_BYTES)

    def read_by_any_name() -> bytes:
        with suppress(FileNotFoundError):
            return read(name)
        for kept in map(undo_name, directory.names()):
            if kept is not None and (kept.disk_id, kept.former) == (disk_id, name):
                return read(str(kept))
        return b""

    began = time.monotonic()
    block = await asyncio.to_thread(read_by_any_name)
    await asyncio.sleep(time.monotonic() - began)  # the log gets at least half of the disk's time
    yield block
