"""`fastpaxos-live export`: all keys as text."""

import sys
import tempfile
from pathlib import Path
from typing import Annotated

import typer

from ..disk.files import LACKS
from ..disk.snapshots import BadSnapshot, cell_of, entries_in, snapshot_name
from ..server.config import ConfigError, parse_address
from ..server.files import OsDirectory
from .backup import fetch, take_for_copy
from .entries import Format, lines_of
from .failure import CommandFailed
from .files import read, unwinding


def export(
    source: Annotated[
        str, typer.Argument(metavar="HOST:PORT|FILE", help="A replica's client address, or a backup.")
    ],
    format: Annotated[
        Format, typer.Option(help="json: an object a line; resp: requests that `redis-cli --pipe` takes.")
    ] = Format.JSON,
    as_json: Annotated[bool, typer.Option("--json", help="The same as --format json.")] = False,
) -> None:
    """Print all keys with their values and deadlines, as they were at one instant."""
    if as_json and format != Format.JSON:
        raise typer.BadParameter(f"choose one of --json and --format {format}")
    if Path(source).exists():
        write(Path(source), format)
        return
    try:
        address = parse_address(source)
    except ConfigError:
        raise CommandFailed(f"there is no file {source}, and no address has this form: host:port") from None
    with unwinding(), tempfile.TemporaryDirectory(prefix="fastpaxos-") as name:
        directory = OsDirectory(Path(name))
        directory.enter(make=False)
        try:
            handle = fetch(take_for_copy(address), directory)
        except (BadSnapshot, OSError) as error:
            lacks = isinstance(error, OSError) and error.errno in LACKS
            place = f"{tempfile.gettempdir()} (TMPDIR can name another place)" if lacks else source
            raise CommandFailed(f"{place}: {getattr(error, 'strerror', None) or error}") from None
        finally:
            directory.close()
        write(Path(name) / snapshot_name(handle.instance), format)


def write(path: Path, format: Format) -> None:
    """Print the keys of a snapshot. Raises CommandFailed."""
    with read(path) as file:
        for line in lines_of(entries_in(file, cell_of(file)), format):
            sys.stdout.buffer.write(line)
