"""`fastpaxos-live backup`: a copy of all keys of a running cell, in one file."""

import json
import time
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Annotated

import typer

from ..disk.files import UNFINISHED
from ..disk.snapshots import BadSnapshot, Handle, cell_of, check_snapshot, keys_in, snapshot_name
from ..server.config import Address, parse_address
from ..server.files import OsDirectory
from .bar import progress
from .failure import CommandFailed
from .files import placed, read
from .replay import time_text
from .snapshot import NotTaken, Taken, take

PART_BYTES = 1 << 20
TIMEOUT_S = 30.0


def backup(
    address: Annotated[str, typer.Argument(metavar="HOST:PORT", help="A replica's client address.")],
    file: Annotated[Path, typer.Argument(metavar="FILE", help="Where to write it; there must be no such file.")],
    limit: Annotated[float | None, typer.Option(min=0.1, help="Most megabytes to read in a second.")] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """Copy all keys of a running cell to a file, as they were at one instant.

    The file has each write that was acknowledged before the command began. It is read back before the command ends.
    """
    with placed(file) as directory:
        handle = fetch(take_for_copy(parse_address(address)), directory, limit)
    with read(file) as copy:
        keys = keys_in(copy, handle)
    said = {
        "file": str(file), "bytes": file.stat().st_size, "keys": keys, "instance": handle.instance,
        "time": time_text(handle.time_ms),
    }  # fmt: skip
    if as_json:
        print(json.dumps(said, indent=2))
    else:
        print(f"{file}: {keys} keys, {said['bytes']} bytes, everything up to instance {handle.instance}, at "
              f"{said['time']}")


def take_for_copy(address: Address) -> Taken:
    """Have a replica take a snapshot. Raises CommandFailed, which names the way to a copy without one."""
    try:
        return take(address)
    except NotTaken as error:
        raise CommandFailed(
            f"{error}. Ask another replica, or stop this one: `fastpaxos-live replay DIR --until {error.instance} "
            "--save FILE` writes a backup of its directory to another disk, and `export FILE` prints that") from None


def fetch(taken: Taken, directory: OsDirectory, limit: float | None = None) -> Handle:
    """Copy a replica's newest snapshot to that directory, and check it; return its handle.

    `limit` is in MB/s. Raises CommandFailed, OSError, BadSnapshot.
    """
    name = "backup" + UNFINISHED
    copy = directory.create(name)
    connection = HTTPConnection(taken.admin.host, taken.admin.port, timeout=TIMEOUT_S)
    try:
        with progress(size=True) as bar:
            try:
                connection.request("GET", "/snapshot")
                response = connection.getresponse()
            except OSError as error:
                raise CommandFailed(
                    f"the admin address {taken.admin} of {taken.replica}: {error.strerror or error}") from None
            if response.status != 200:
                raise CommandFailed(f"{taken.replica}: {response.status} {response.reason}")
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
        if cell_of(copy) != taken.cell_id:
            raise CommandFailed(f"another cell answers here at {taken.admin}, the admin address of {taken.replica}")
        handle = check_snapshot(copy, taken.cell_id)
    except HTTPException as error:
        raise CommandFailed(f"{taken.admin}: {error!r}") from None
    except (ConnectionError, TimeoutError) as error:
        raise CommandFailed(f"{taken.replica} stopped sending: {error.strerror or error}") from None
    finally:
        connection.close()
        copy.close()
    if handle.instance < taken.instance:
        raise BadSnapshot("it is older than the one that was just taken")
    directory.rename(name, snapshot_name(handle.instance))
    return handle
