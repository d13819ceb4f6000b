"""`fastpaxos-live backup`: a copy of all keys of a running cell, in one file."""

import json
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPException
from pathlib import Path
from typing import Annotated

import typer

from ..disk.files import EXHAUSTED, UNFINISHED
from ..disk.snapshots import BadSnapshot, Handle, keys_in, snapshot_name
from ..disk.tools.backup import OtherCell, check_download
from ..login import Login, status_text
from ..server.files import OsDirectory
from ..text import STANDARD, Address, InputError, escape, parse_size
from .choices import number_or
from .errors import CommandFailed
from .files import file_name, placed, read, unwinding
from .query import ADDRESS_HELP, answering
from .replay import time_text
from .snapshot import NotTaken, Taken, take
from .terminal import progress

PART_BYTES = 1 << 20
TIMEOUT_S = 30.0


def megabytes(text: str) -> float:
    """Return the MB/s of `--limit`. Raises typer.BadParameter."""
    try:
        limit = number_or(lambda size: parse_size(size.removesuffix("/s"), "m") / 1e6, text)
    except InputError as error:
        raise typer.BadParameter(str(error)) from None
    if not limit >= 0.1:
        raise typer.BadParameter("the minimum is 0.1 megabytes a second")
    return limit


def backup(
    address: Annotated[str, typer.Argument(metavar="HOST:PORT", help=ADDRESS_HELP)],
    file: Annotated[
        Path, typer.Argument(
            metavar="FILE", parser=file_name, help="Where to write it; it must not exist. -: standard output.")
    ],
    limit: Annotated[
        float | None,
        typer.Option(parser=megabytes, metavar="SIZE", help="Download at most this much a second: 20 (MB), or 500KB."),
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """Copy all keys of a running cell to a file, as they were at one instant.

    The file has each write that was acknowledged before the command began. It is read back before the command ends.
    """
    is_piped = str(file) in (STANDARD, "/dev/stdout")
    if is_piped and sys.stdout.isatty():
        raise CommandFailed("a backup is binary: send standard output to a file or a pipe, or use `export`")
    replica = answering(address)
    if is_piped:
        with fetched(replica, limit) as (path, handle), path.open("rb") as copy:
            said = summary(file, path, handle)
            shutil.copyfileobj(copy, sys.stdout.buffer)
            sys.stdout.flush()
    else:
        with placed(file) as directory:
            handle = fetch(take_for_copy(replica), directory, limit)
        said = summary(file, file, handle)
    line = (f"{'standard output' if is_piped else escape(str(file))}: {said['keys']} keys, {said['bytes']} bytes, "
            f"everything up to instance {handle.instance}, at {said['time']}")
    print(json.dumps(said, indent=2) if as_json else line, file=sys.stderr if is_piped else sys.stdout)


def summary(name: Path, path: Path, handle: Handle) -> dict[str, object]:
    """Read the backup at `path` back, and return the JSON of the command. Raises CommandFailed."""
    with read(path) as copy:
        return {
            "file": str(name), "bytes": copy.size, "keys": keys_in(copy, handle), "instance": handle.instance,
            "time": time_text(handle.time_ms),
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
    connection = Login.of_environment().admin(taken.admin, TIMEOUT_S)
    try:
        with progress(size=True) as bar:
            try:
                response = connection.get("/snapshot")
            except OSError as error:
                raise CommandFailed(
                    f"the admin address {taken.admin} of {taken.replica}: {error.strerror or error}") from None
            if response.status != 200:
                raise CommandFailed(f"{taken.replica}: {status_text(response)}")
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
