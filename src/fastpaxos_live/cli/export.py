"""`fastpaxos-live export`: all keys as text, or as a dump of Redis."""

import os
import sys
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from ..server._rdb_file import Unportable, rdb_of
from ..text import STANDARD, InputError, escape
from .backup import fetched
from .entries import Format, lines_of
from .errors import CommandFailed
from .files import file_name, read
from .libraries import LEFT_OUT, keys_in
from .query import answering


class _Output(StrEnum):
    """The formats of text, and a dump."""

    JSON = "json"
    RESP = "resp"
    RDB = "rdb"


def export(
    source: Annotated[
        str, typer.Argument(
            metavar="HOST:PORT|FILE",
            help="A replica's client address, or several with commas; or a backup (- for standard input).")
    ],
    format: Annotated[
        _Output, typer.Option(
            help="json: an object a line; resp: requests that `redis-cli --pipe` takes; rdb: a dump.rdb for Redis or "
            "Valkey, with the function libraries.")
    ] = _Output.JSON,
    as_json: Annotated[bool, typer.Option("--json", help="The same as --format json.")] = False,
) -> None:
    """Print all keys with their values and expiry times, as they were at one instant."""
    if as_json and format != _Output.JSON:
        raise typer.BadParameter(f"choose one of --json and --format {format}")
    if format == _Output.RDB and sys.stdout.isatty():
        raise CommandFailed("a dump is binary: send standard output to a file or a pipe")
    if source == STANDARD or os.path.exists(source):
        write(file_name(source), format)
        return
    try:
        address = answering(source)
    except InputError as error:
        raise CommandFailed(f"there is no file {source}, and {error}") from None
    with fetched(address) as (path, _):
        write(path, format)


def write(path: Path, format: Format | _Output) -> None:
    """Print the keys of a snapshot. Raises CommandFailed."""
    is_shown = sys.stdout.isatty()
    with read(path) as file:
        if format == _Output.RDB:
            try:
                sys.stdout.buffer.writelines(rdb_of(file))
            except Unportable as error:
                raise CommandFailed(str(error)) from None
            return
        for line in lines_of(keys_in(file, lambda: print(LEFT_OUT, file=sys.stderr)), Format(format)):
            sys.stdout.buffer.write(escape(line.replace(b"\r\n", b"\n"), keep="\n").encode() if is_shown else line)
