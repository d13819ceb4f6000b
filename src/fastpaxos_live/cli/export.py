"""`fastpaxos-live export`: all keys as text, or as a dump of Redis."""

import os
import sys
from enum import StrEnum
from itertools import chain
from pathlib import Path
from typing import Annotated

import typer

from ..disk.tools._walk import time_of
from ..server._rdb_file import _MAGIC_TIMED, Unportable, rdb_of
from ..text import STANDARD, InputError, escape
from .backup import fetched
from .entries import Format, found_of, lines_of
from .errors import CommandFailed
from .files import file_name, read
from .libraries import LEFT_OUT, keys_in
from .query import answering


class _Output(StrEnum):
    """The formats of text, and a dump."""

    JSON = "json"
    RESP = "resp"
    RDB = "rdb"
    RDB_VALKEY = "rdb-valkey"


_DUMPS = _Output.RDB, _Output.RDB_VALKEY
_ONLY_REDIS = "some hashes have fields that expire, so this dump needs Redis 7.4; for Valkey use --format rdb-valkey"


def export(
    source: Annotated[
        str, typer.Argument(
            metavar="HOST:PORT|FILE",
            help="A replica's client address, or several with commas; or a backup (- for standard input).")
    ],
    format: Annotated[
        _Output, typer.Option(
            help="json: an object a line; resp: requests that `redis-cli --pipe` takes; rdb: a dump.rdb for Redis or "
            "Valkey, with the function libraries; rdb-valkey: the same, but fields that expire are in the form of "
            "Valkey 9, not of Redis 7.4.")
    ] = _Output.JSON,
    as_json: Annotated[bool, typer.Option("--json", help="The same as --format json.")] = False,
) -> None:
    """Print all keys with their values and expiry times, as they were at one instant."""
    if as_json and format != _Output.JSON:
        raise typer.BadParameter(f"choose one of --json and --format {format}")
    if format in _DUMPS and sys.stdout.isatty():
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
        if format in _DUMPS:
            try:
                parts = rdb_of(file, for_valkey=format == _Output.RDB_VALKEY)
                if (first := next(parts)).startswith(_MAGIC_TIMED):
                    print(_ONLY_REDIS, file=sys.stderr)
                sys.stdout.buffer.writelines(chain([first], parts))
            except Unportable as error:
                raise CommandFailed(str(error)) from None
            return
        keys, time_ms = keys_in(file, lambda: print(LEFT_OUT, file=sys.stderr)), time_of(file)
        for line in lines_of((found_of(entry, time_ms) for entry in keys), Format(format)):
            sys.stdout.buffer.write(escape(line.replace(b"\r\n", b"\n"), keep="\n").encode() if is_shown else line)
