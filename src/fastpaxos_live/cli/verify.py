"""`fastpaxos-live verify`: checks the files of a stopped replica, or a backup."""

import json
import sys
from pathlib import Path
from typing import Annotated

import typer

from ..disk.names import META
from ..disk.tools.verify import Verified
from ..ops.backup.cell_files import is_of_cluster
from ..ops.backup.verify import of_backup, of_cluster, of_replica
from ..ops.errors import CommandFailed
from ..ops.files import file_name
from ..text import STANDARD, escape


def verify(
    directory: Annotated[Path, typer.Argument(
        metavar="DIR|FILE", parser=file_name,
        help="The data directory of one replica, or a backup, also that of a cluster; - reads standard input.")],
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """Check every byte of a stopped replica or of a backup, and change nothing.

    The exit code is 1 if anything is damaged or missing.
    """
    is_replicas = str(directory) != STANDARD and directory.is_dir() and not any(directory.glob("*.manifest"))
    is_clusters = is_replicas and is_of_cluster(directory) and not (directory / META).exists()
    found = (of_cluster if is_clusters else of_replica if is_replicas else of_backup)(directory)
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


def described(directory: Path, found: Verified) -> dict[str, object]:
    """Return the result for machines."""
    return {
        "directory": str(directory), "files": found.files, "bytes": found.size, "instances": found.instances,
        "cut_short": found.cut_short, "damages": [each._asdict() for each in found.damages],
        "complete": found.is_complete,
    }  # fmt: skip
