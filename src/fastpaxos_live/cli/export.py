"""`fastpaxos-live export`: all keys as text."""

import os
import sys
from pathlib import Path
from typing import Annotated

import typer

from ..text import STANDARD, InputError, escape
from .backup import fetched
from .entries import Format, lines_of
from .errors import CommandFailed
from .files import file_name, read
from .libraries import LEFT_OUT, keys_in
from .query import answering


def export(
    source: Annotated[
        str, typer.Argument(
            metavar="HOST:PORT|FILE",
            help="A replica's client address, or several with commas; or a backup (- for standard input).")
    ],
    format: Annotated[
        Format, typer.Option(help="json: an object a line; resp: requests that `redis-cli --pipe` takes.")
    ] = Format.JSON,
    as_json: Annotated[bool, typer.Option("--json", help="The same as --format json.")] = False,
) -> None:
    """Print all keys with their values and expiry times, as they were at one instant."""
    if as_json and format != Format.JSON:
        raise typer.BadParameter(f"choose one of --json and --format {format}")
    if source == STANDARD or os.path.exists(source):
        write(file_name(source), format)
        return
    try:
        address = answering(source)
    except InputError as error:
        raise CommandFailed(f"there is no file {source}, and {error}") from None
    with fetched(address) as (path, _):
        write(path, format)


def write(path: Path, format: Format) -> None:
    """Print the keys of a snapshot. Raises CommandFailed."""
    is_shown = sys.stdout.isatty()
    with read(path) as file:
        for line in lines_of(keys_in(file, lambda: print(LEFT_OUT, file=sys.stderr)), format):
            sys.stdout.buffer.write(escape(line.replace(b"\r\n", b"\n"), keep="\n").encode() if is_shown else line)
