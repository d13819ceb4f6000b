"""Copies new snapshots from a running cell, or from each cell of a cluster."""

import re
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from errno import EFBIG
from http.client import HTTPException
from pathlib import Path
from typing import Any

from ...client.login import Login, status_text
from ...config.durable import sync
from ...disk.datadir import META
from ...disk.files import EXHAUSTED, UNFINISHED
from ...disk.snapshots import BadSnapshot, Handle, snapshot_name, time_of
from ...disk.tools.backup import OtherCell, check_download
from ...disk.tools.slots import own_keys, share_of
from ...host.cluster.plans import claims
from ...host.cluster.state import Map
from ...server.files import OsDirectory
from ...text import Address
from .. import feedback
from ..cluster.cells import Remote
from ..cluster.layout import only_one, owners_in, surveyed
from ..errors import CommandFailed
from ..files import lack_of_room, read, refuse_existing, unwinding
from ..readers import AGENT
from ..remote.query import Info
from ..words import time_text
from .cell_files import SUFFIX, flaw_of, map_in, map_of, slots_in
from .snapshot import Taken, take

PART_BYTES = 1 << 20
TIMEOUT_S = 30.0
_ROUNDS = 10  # in which the cells of a cluster are copied again, if slots have moved
_JOINED = "the cell has just joined a cluster: run the command again"


def check_single(path: Path, may_be_part: bool) -> None:
    # Only the file can tell: the replica may have lagged when it was asked.
    with read(path) as file:
        share = share_of(file)
    if share.map and not may_be_part:
        raise CommandFailed(_JOINED)
    if share.map:
        feedback.warn(only_one("the copy", share.slot_count))


def save_cluster(replica: Address, info: Info, directory: Path, limit: float | None) -> list[dict[str, Any]]:
    """Make a directory with a backup of each cell, and return their summaries. Raises CommandFailed."""
    refuse_existing(directory)
    if (directory.parent / META).exists():
        raise CommandFailed(f"{directory.parent} is a replica's directory, which must have no other files")
    try:
        with unwinding(), tempfile.TemporaryDirectory(prefix=f".{directory.name}.", dir=directory.parent) as name:
            (draft := Path(name) / "cells").mkdir()
            handles = _fetch_cells(replica, info, draft, limit)
            cells: list[dict[str, Any]] = [
                summary(directory / path.name, path, handle) for path, handle in handles.items()]
            sync(draft)
            refuse_existing(directory)
            draft.rename(directory)
        sync(directory.parent)
    except (OSError, BadSnapshot) as error:
        raise CommandFailed(f"{directory}: {getattr(error, 'strerror', None) or error}") from None
    return cells


def _fetch_cells(replica: Address, info: Info, folder: Path, limit: float | None = None) -> dict[Path, Handle]:
    """Fill an empty folder with a backup of the cluster of a replica. Raises CommandFailed, OSError.

    A file of any time has all earlier writes to the slots that its map gives it. So only those whose slots have changed
    are taken again.
    """
    cells = [Remote.around(info)]
    handles: dict[Path, Handle] = {}
    maps: dict[Path, Map] = {}
    for _ in range(_ROUNDS):
        with closing(surveyed(cells)) as cluster:
            cells = owners_in(cluster)
        paths = {folder / _file_of(cell, cells): cell for cell in cells}
        for path in [path for path in maps if path not in paths or slots_in(maps[path]) != claims(paths[path].view)]:
            path.unlink()
            del maps[path]
        for path, cell in paths.items():
            if path not in maps:
                handles[path] = _fetch_cell(cell, replica, path, limit)
                maps[path] = map_in(path)
        if not flaw_of(maps):
            return {path: handles[path] for path in paths}
        feedback.warn("slots have moved meanwhile: copying their cells again")
    raise CommandFailed("slots keep moving between the cells: run the command again when that has ended")


def _file_of(cell: Remote, cells: list[Remote]) -> str:
    def stem(one: Remote) -> str:
        return re.sub(r"[^\w-]", "_", one.name)

    is_unique = [stem(one).lower() for one in cells].count(stem(cell).lower()) == 1
    return f"{stem(cell)}{'' if is_unique else f'.{cell.id:016x}'}{SUFFIX}"


def _fetch_cell(cell: Remote, named: Address, path: Path, limit: float | None) -> Handle:
    # The replica that the user has named comes first, and the master last.
    master, *followers = cell.addresses
    failures = []
    for address in sorted([*followers, master], key=lambda address: address != named):
        try:
            if (taken := take_for_copy(address)).cell_id != cell.id:
                raise CommandFailed(f"another cell answers at {address}")
            with tempfile.TemporaryDirectory(dir=path.parent) as name, closing(OsDirectory(Path(name))) as directory:
                directory.enter(make=False)
                handle = fetch(taken, directory, limit)
                (Path(name) / snapshot_name(handle.instance)).rename(path)
                return handle
        except CommandFailed as error:
            failures.append(str(error))
        except (BadSnapshot, OSError) as error:
            if isinstance(error, OSError) and error.errno in (*EXHAUSTED, EFBIG):  # no other replica would help
                raise
            failures.append(f"{address}: {getattr(error, 'strerror', None) or error}")
    raise CommandFailed(f"no replica of {cell} gives a snapshot: {'; '.join(dict.fromkeys(failures))}")


@contextmanager
def fetched_cells(replica: Address, info: Info) -> Iterator[list[Path]]:
    """Yield temporary files with a new backup of the cluster of a replica. Raises CommandFailed."""
    with unwinding(), tempfile.TemporaryDirectory(prefix="fastpaxos-") as name:
        try:
            paths = [*_fetch_cells(replica, info, Path(name))]
        except OSError as error:
            raise lack_of_room(error) from None
        yield paths


def summary(name: Path, path: Path, handle: Handle) -> dict[str, object]:
    """Read the backup at `path` back, and return the JSON of the command. Raises CommandFailed."""
    with read(path) as copy:
        map = map_of(share_of(copy))
        return {
            "file": str(name), "bytes": copy.size, "keys": own_keys(copy, handle), "instance": handle.instance,
            "time": time_text(time_of(copy)), **({"cluster": map.cluster, "slots": slots_in(map)} if map else {}),
        }  # fmt: skip


@contextmanager
def fetched(address: Address, limit: float | None = None) -> Iterator[tuple[Path, Handle]]:
    """Yield a temporary file with a new, checked snapshot of the replica at that address. Raises CommandFailed."""
    with unwinding(), tempfile.TemporaryDirectory(prefix="fastpaxos-") as name:
        directory = OsDirectory(Path(name))
        directory.enter(make=False)
        try:
            handle = fetch(take_for_copy(address), directory, limit)
        except (BadSnapshot, OSError) as error:
            lacks = isinstance(error, OSError) and error.errno in EXHAUSTED
            place = f"{tempfile.gettempdir()} (TMPDIR can name another place)" if lacks else address
            raise CommandFailed(f"{place}: {getattr(error, 'strerror', None) or error}") from None
        finally:
            directory.close()
        yield Path(name) / snapshot_name(handle.instance), handle


def take_for_copy(address: Address) -> Taken:
    """Have a replica take a snapshot, if its disk has room. Raises CommandFailed."""
    return take(address, may_fail=True)


def fetch(taken: Taken, directory: OsDirectory, limit: float | None = None) -> Handle:
    """Copy a replica's newest snapshot to that directory, and check it; return its handle.

    `limit` is in MB/s. Raises CommandFailed, OSError, BadSnapshot.
    """
    name = "backup" + UNFINISHED
    copy = directory.create(name)
    connection = Login.of_environment().admin(taken.admin, TIMEOUT_S)
    try:
        with feedback.progress(size=True) as bar:
            try:
                response = connection.get("/snapshot/new" if taken.failure else "/snapshot", AGENT)
            except OSError as error:
                raise CommandFailed(
                    f"the admin address {taken.admin} of {taken.replica}: {error.strerror or error}") from None
            if taken.failure and response.status == 404:  # it sends no snapshot from memory
                raise CommandFailed(
                    f"{taken.failure}. Ask another replica, or stop this one: `fastpaxos-live replay DIR --until "
                    f"{taken.instance} --save FILE` writes a backup of its directory to another disk, and "
                    "`export FILE` prints that")
            if response.status != 200:
                raise CommandFailed(f"{taken.replica}: {status_text(response)}")
            if taken.failure:
                feedback.warn(f"{taken.failure}; copying its memory instead")
            task = bar.add_task(taken.replica, total=response.length)
            size, began = 0, time.monotonic()
            while part := response.read(PART_BYTES):
                copy.pwrite(part, size)
                size += len(part)
                bar.advance(task, len(part))
                if limit:
                    time.sleep(max(0.0, size / limit / 1e6 - (time.monotonic() - began)))
            if response.length:
                raise CommandFailed(f"{taken.replica} closed the connection before the end: try again")
        copy.sync()
        handle = check_download(copy, taken.cell_id, taken.instance)
    except OtherCell:
        raise CommandFailed(f"another cell answers at {taken.admin}, the admin address of {taken.replica}") from None
    except HTTPException as error:
        raise CommandFailed(f"{taken.admin}: {error!r}") from None
    except (ConnectionError, TimeoutError) as error:
        raise CommandFailed(f"{taken.replica} stopped sending: {error.strerror or error}") from None
    finally:
        connection.close()
        copy.close()
    directory.rename(name, snapshot_name(handle.instance))
    return handle
