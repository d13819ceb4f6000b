"""`fastpaxos-live export`: all keys as text, or as a dump of Redis."""

import os
import sys
from contextlib import ExitStack
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from ..disk.snapshots import cell_of, check_snapshot
from ..disk.tools.slots import share_of
from ..ops import feedback
from ..ops.backup.cell_files import files_in, is_of_cluster
from ..ops.backup.fetch import check_single, fetched, fetched_cells
from ..ops.cluster.layout import info_at, is_in_cluster, only_one
from ..ops.errors import CommandFailed
from ..ops.files import ReadFile, file_name, read
from ..ops.migrate.entries import Format, lines_of
from ..ops.migrate.export import keys_of
from ..ops.remote.query import answering
from ..server.rdb.file import Unportable, rdb_of_all
from ..text import STANDARD, InputError, escape
from .output.privacy import make_output_private
from .places import Part, Until, as_backup


class _Output(StrEnum):
    """The formats of text, and a dump."""

    JSON = "json"
    RESP = "resp"
    RDB = "rdb"
    RDB_VALKEY = "rdb-valkey"


_DUMPS = _Output.RDB, _Output.RDB_VALKEY


def export(
    source: Annotated[
        str, typer.Argument(
            metavar="HOST:PORT|FILE",
            help="A replica's client address, or several with commas; or a backup (- for standard input), also "
            "the directory with that of a cluster, or an archive.")
    ],
    format: Annotated[
        _Output, typer.Option(
            help="json: an object a line; resp: requests that `redis-cli --pipe` takes; rdb: a dump.rdb for Redis or "
            "Valkey, with the function libraries; rdb-valkey: the same, but fields that expire are in the form of "
            "Valkey 9, not of Redis 7.4.")
    ] = _Output.JSON,
    as_json: Annotated[bool, typer.Option("--json", help="The same as --format json.")] = False,
    one_cell: Annotated[bool, typer.Option("--one-cell", help="Read only this cell of a cluster.")] = False,
    older_server: Annotated[
        bool, typer.Option(
            "--older-server", help="Write the dump for a release before Redis 8.8 or Valkey 9.1. This matters only for "
            "a few streams, and `export` says when.")
    ] = False,
    until: Until = None,
) -> None:
    """Print all keys with their values and expiry times, as they were at one instant; in a cluster, for each slot."""
    if as_json and format != _Output.JSON:
        raise typer.BadParameter(f"choose one of --json and --format {format}")
    if older_server and format not in _DUMPS:
        raise typer.BadParameter("--older-server belongs to --format rdb and rdb-valkey")
    if format in _DUMPS and sys.stdout.isatty():
        raise CommandFailed("a dump is binary: send standard output to a file or a pipe")
    make_output_private()
    with as_backup(source, until, Part("--one-cell", one_cell)) as name:
        _export(name, format, one_cell, older_server)


def _export(source: str, format: _Output, one_cell: bool, older_server: bool) -> None:
    if source != STANDARD and os.path.isdir(source) and is_of_cluster(Path(source)):
        return _write_all(files_in(Path(source)), format, older_server)
    if source == STANDARD or os.path.exists(source):
        write(file_name(source), format, older_server)
        return
    try:
        address = answering(source)
    except InputError as error:
        raise CommandFailed(f"there is no file {source}, and {error}") from None
    if is_in_cluster(info := info_at(address)) and not one_cell:
        with fetched_cells(address, info) as paths:
            return _write_all(paths, format, older_server)
    with fetched(address) as (path, _):
        check_single(path, one_cell)
        _write_all([path], format, older_server)


def write(path: Path, format: Format | _Output, for_older: bool = False) -> None:
    """Print the keys of a snapshot. Raises CommandFailed."""
    with read(path) as file:
        if (share := share_of(file)).map:
            print(only_one("the backup", share.slot_count), file=sys.stderr)
        _print([file], format, for_older)


def _write_all(paths: list[Path], format: _Output, for_older: bool) -> None:
    for path in paths if len(paths) > 1 else ():  # so that an error names the right one
        with read(path) as file:
            check_snapshot(file, cell_of(file))
    with ExitStack() as stack:
        _print([stack.enter_context(read(path)) for path in paths], format, for_older)


def _print(files: list[ReadFile], format: Format | _Output, for_older: bool) -> None:
    if format in _DUMPS:
        try:
            parts = rdb_of_all(files, for_valkey=format == _Output.RDB_VALKEY, for_older=for_older, warn=feedback.warn)
            sys.stdout.buffer.writelines(parts)
        except Unportable as error:
            raise CommandFailed(str(error)) from None
        return
    is_shown = sys.stdout.isatty()
    for line in lines_of(keys_of(files), Format(format)):
        sys.stdout.buffer.write(escape(line.replace(b"\r\n", b"\n"), keep="\n").encode() if is_shown else line)
