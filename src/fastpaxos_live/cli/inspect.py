"""`fastpaxos-live inspect`: the contents of one file of a replica."""

import json
from collections.abc import Iterator
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any

import msgspec
import typer

from ..disk.datadir import DataDirError, read_meta
from ..disk.files import LostState
from ..disk.segments import BadSegment
from ..disk.snapshots import cell_of, check_snapshot
from ..disk.tools.inspect import Fields, log_groups, snapshot_fields
from ..disk.tools.slots import own_keys, share_of
from ..host.cluster.slots import slots_text
from ..host.cluster.state import PHASES
from ..ops.backup.cell_files import map_of, slots_in
from ..ops.errors import CommandFailed
from ..ops.files import ReadFile, read
from ..ops.words import number_text, time_text
from ..server.files import ReadOnlyDirectory
from ..text import escape
from .places import backup_in, file_or_url


class Kind(StrEnum):
    """Kinds of files in a data directory."""

    LOG = "log"
    SNAPSHOT = "snapshot"
    META = "meta"


def inspect(
    kind: Annotated[Kind, typer.Argument(help="What the file is.")],
    file: Annotated[Path, typer.Argument(
        metavar="FILE", parser=file_or_url, help="log.*; snapshot.*, a backup or an archive; or meta.json.")],
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON; for a log, an object a line.")] = False,
) -> None:
    """Show what one file of a replica contains; the replica may run."""
    if kind == Kind.LOG:
        for fields in of_log(file):
            print(json.dumps(fields) if as_json else line_of(fields))
        return
    if kind == Kind.SNAPSHOT:
        with backup_in(file) as path, read(path) as opened:
            found = snapshot_fields(opened)
            found |= _of_cluster(opened, found["keys"])
    else:
        found = of_meta(file)
    lines = [escape(f"{name}: {said(name, value)}") for name, value in found.items()]
    print(json.dumps(found, indent=2) if as_json else "\n".join(lines))


def _of_cluster(file: ReadFile, stored: int) -> Fields:
    share = share_of(file)
    if (map := map_of(share)) is None:
        return {}
    keys = own_keys(file, check_snapshot(file, cell_of(file)))
    return {
        "keys": keys, "cluster": map.cluster, "slots": slots_text(slots_in(map)), "phase": PHASES.get(share.phase),
        "suspended": share.is_suspended, "foreign_keys": stored - keys,
    }  # fmt: skip


def of_meta(file: Path) -> Fields:
    """Return the fields of a meta.json. Raises CommandFailed."""
    directory = ReadOnlyDirectory(file.parent)
    try:
        directory.enter(make=False)
        return dict(msgspec.to_builtins(read_meta(directory, file.name)))
    except (DataDirError, LostState) as error:
        raise CommandFailed(str(error)) from None
    except OSError as error:
        raise CommandFailed(f"{file}: {error.strerror}") from None
    finally:
        directory.close()


def of_log(file: Path) -> Iterator[Fields]:
    """Yield the header and the write groups of a log file. Raises CommandFailed."""
    with read(file) as opened:
        try:
            yield from log_groups(opened)
        except BadSegment as error:
            raise CommandFailed(f"{file}: {error}") from None


def line_of(fields: Fields) -> str:
    """Return a place of a log as text, with a line for each record."""
    what = dict(fields)
    records = what.pop("records", [])
    lines = [what, *records]
    return "\n    ".join(
        escape(" ".join(f"{name}={said(name, value)}" for name, value in line.items())) for line in lines)


def said(name: str, value: Any) -> str:
    """Return a value for people."""
    if name in ("number", "promised", "opened"):
        return number_text(value)
    if name == "time_ms" and value:
        return time_text(value)
    return str(value)
