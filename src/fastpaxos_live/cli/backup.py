"""`fastpaxos-live backup`: a copy of all keys of a running cell, in one file; for a cluster, one for each cell."""

import json
import shutil
import sys
from pathlib import Path
from typing import Annotated, Any

import typer

from ..disk.snapshots import snapshot_name
from ..ops.backup.fetch import check_single, fetch, fetched, save_cluster, summary, take_for_copy
from ..ops.cluster.layout import info_at, is_in_cluster
from ..ops.errors import CommandFailed
from ..ops.files import file_name, placed
from ..ops.remote.query import ADDRESS_HELP, answering
from ..text import STANDARD, InputError, escape, parse_size
from .choices import number_or
from .output.privacy import make_output_private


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
            metavar="FILE", parser=file_name,
            help="Where to write it; it must not exist. For a cluster it becomes a directory. -: standard output.")
    ],
    limit: Annotated[
        float | None,
        typer.Option(parser=megabytes, metavar="SIZE", help="Download at most this much a second: 20 (MB), or 500KB."),
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    one_cell: Annotated[
        bool, typer.Option("--one-cell", help="Copy only this cell of a cluster, to one file.")
    ] = False,
) -> None:
    """Copy all keys of a running cell to a file, as they were at one instant.

    The file has each write that was acknowledged before the command began. It is read back before the command ends.
    A cluster gets a directory with a file for each cell, and each slot is of one instant.
    """
    is_piped = str(file) in (STANDARD, "/dev/stdout")
    if is_piped and sys.stdout.isatty():
        raise CommandFailed("a backup is binary: send standard output to a file or a pipe, or use `export`")
    replica = answering(address)
    if is_in_cluster(info := info_at(replica)) and not one_cell:
        if is_piped:
            raise CommandFailed("the backup of a cluster is a directory: name one, or copy one cell with --one-cell")
        return _print_cluster(file, save_cluster(replica, info, file, limit), as_json)
    if is_piped:
        make_output_private()
        with fetched(replica, limit) as (path, handle), path.open("rb") as copy:
            check_single(path, one_cell)
            said = summary(file, path, handle)
            shutil.copyfileobj(copy, sys.stdout.buffer)
            sys.stdout.flush()
    else:
        with placed(file) as directory:
            handle = fetch(take_for_copy(replica), directory, limit)
            check_single(Path(directory.path) / snapshot_name(handle.instance), one_cell)
        said = summary(file, file, handle)
    name = "standard output" if is_piped else escape(str(file))
    print(json.dumps(said, indent=2) if as_json else _line(name, said), file=sys.stderr if is_piped else sys.stdout)


def _line(name: str, said: dict[str, Any]) -> str:
    return (f"{name}: {said['keys']} keys, {said['bytes']} bytes, everything up to instance {said['instance']}, "
            f"at {said['time']}")


def _print_cluster(directory: Path, cells: list[dict[str, Any]], as_json: bool) -> None:
    keys, size = (sum(said[name] for said in cells) for name in ("keys", "bytes"))
    if as_json:
        print(json.dumps({"directory": str(directory), "bytes": size, "keys": keys, "cells": cells}, indent=2))
        return
    print(*(_line(escape(said["file"]), said) for said in cells), sep="\n")
    print(f"{escape(str(directory))}: {keys} keys, in all {len(cells)} cells of the cluster")
