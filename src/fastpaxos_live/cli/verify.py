"""`fastpaxos-live verify`: checks the files of a stopped replica, or a backup."""

import json
import sys
from pathlib import Path
from typing import Annotated

import typer

from ..disk.names import META
from ..disk.tools.verify import Verified
from ..ops import feedback
from ..ops.archive.reading import with_cure
from ..ops.archive.verifying import of_archive
from ..ops.backup.cell_files import is_of_cluster
from ..ops.backup.verify import of_backup, of_cluster, of_replica
from ..ops.errors import CommandFailed
from ..ops.words import counted, time_text
from ..text import STANDARD, escape
from .places import archive_in, file_or_url


def verify(
    directory: Annotated[Path, typer.Argument(
        metavar="DIR|FILE|URL", parser=file_or_url,
        help="The data directory of one replica, a backup, or an archive; - reads standard input.")],
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    one_cell: Annotated[
        bool, typer.Option("--one-cell", help="Check only the cells that are there, not that a cluster is whole.")
    ] = False,
) -> None:
    """Check every byte of a stopped replica, of a backup or of an archive, and change nothing.

    The exit code is 1 if anything is damaged or missing. An archive is replayed, which needs the memory of a replica.
    """
    if (url := archive_in(directory)) is not None:
        return _verify_archive(url, as_json, one_cell)
    is_replicas = str(directory) != STANDARD and directory.is_dir() and not any(directory.glob("*.manifest"))
    is_clusters = is_replicas and is_of_cluster(directory) and not (directory / META).exists()
    found = of_cluster(directory, one_cell) if is_clusters else (of_replica if is_replicas else of_backup)(directory)
    if as_json:
        print(json.dumps(described(directory, found), indent=2))
    elif not found.damages:
        note = "; the last write was cut short by a crash, and the next start removes it" if found.cut_short else ""
        files = f"{found.files} files" if found.meta or is_clusters else "a backup"
        print(escape(
            f"{directory}: {files}, {found.size} bytes, {found.instances} instances: no damage found{note}"))
    if found.damages:
        sys.stdout.flush()
        first = found.damages[0]
        more = "\n".join(escape(f"{each.file}, byte {each.byte}: {each.what}") for each in found.damages[1:])
        place = directory if is_clusters and not first.file else f"{directory / first.file}, byte {first.byte}"
        raise CommandFailed(f"{place}: {first.what}", more)


def _verify_archive(url: str, as_json: bool, one_cell: bool) -> None:
    found = of_archive(url, one_cell)
    if as_json:
        summary = Verified(None, found.files, found.size, found.instances, False, found.damages, not found.damages)
        histories = [
            {"cell": one.name, "url": one.url, "earliest": time_text(one.earliest_ms) if one.earliest_ms else None,
             "latest": time_text(one.latest_ms), "instance": one.committed, "bases": len(one.notes)}
            for one in found.histories]
        more = {"directory": url, "histories": histories, "remarks": found.remarks, "warnings": found.warnings}
        print(json.dumps(described(Path(), summary) | more, indent=2))
    else:
        for one in found.histories:
            print(escape(f"cell {one.name}: {counted(len(one.notes), 'base')}, {one.reach_text}: {one.url}"))
        for remark in found.remarks:
            print(escape(remark))
        if not found.damages:
            print(escape(f"{url}: {found.files} objects, {found.size} bytes: no damage found"))
    for warning in found.warnings:
        feedback.warn(f"warning: {warning}")
    if found.damages:
        sys.stdout.flush()
        first, *others = with_cure([f"{each.file}: {each.what}" for each in found.damages])
        raise CommandFailed(first, "\n".join(others))


def described(directory: Path, found: Verified) -> dict[str, object]:
    """Return the result for machines."""
    return {
        "directory": str(directory), "files": found.files, "bytes": found.size, "instances": found.instances,
        "cut_short": found.cut_short, "damages": [each._asdict() for each in found.damages],
        "complete": found.is_complete,
    }  # fmt: skip
