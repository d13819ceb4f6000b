"""`fastpaxos-live verify`: checks the files of a stopped replica, or a backup."""

import json
import sys
from pathlib import Path
from typing import Annotated

import typer

from .._select import load_core
from ..disk.names import META
from ..disk.reconstruct import Damage
from ..disk.snapshots import BadSnapshot, cell_of, check_snapshot
from ..disk.tools.verify import Verified
from ..disk.tools.verify import verify as verify_directory
from ..text import STANDARD, escape
from .cell_files import _copies_in, backups_in, flaw_of, is_of_cluster, map_in
from .errors import CommandFailed
from .files import file_name, read
from .recover import opened
from .terminal import progress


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
    found = (_of_cluster if is_clusters else of_replica if is_replicas else of_backup)(directory)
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


def of_replica(directory: Path) -> Verified:
    """Check a data directory. Raises CommandFailed."""
    with opened(directory) as files, progress() as bar:
        task = bar.add_task("the log", total=None)
        return verify_directory(
            files, load_core("cython").LogMember, lambda done, end: bar.update(task, completed=done, total=end))


def of_backup(path: Path) -> Verified:
    """Check a backup; a damage names no file. Raises CommandFailed."""
    with read(path) as file:
        try:
            handle = check_snapshot(file, cell_of(file), alone=True)
        except BadSnapshot as error:
            return Verified(None, 1, file.size, 0, False, [Damage("", error.byte, str(error))])
        return Verified(None, 1, file.size, handle.instance, False, [], True)


def _of_cluster(directory: Path) -> Verified:
    # Checks each file, and then that they have each slot once. Raises CommandFailed.
    found = {path: of_backup(path) for path in sorted(_copies_in(directory))}
    damages = [damage._replace(file=path.name) for path, one in found.items() for damage in one.damages]
    if not damages and (flaw := flaw_of({path: map_in(path) for path in backups_in(directory)})):
        damages.append(Damage("", 0, f"it is not the backup of a whole cluster: {flaw}"))
    size, instances = sum(one.size for one in found.values()), sum(one.instances for one in found.values())
    return Verified(None, len(found), size, instances, False, damages, not damages)


def described(directory: Path, found: Verified) -> dict[str, object]:
    """Return the result for machines."""
    return {
        "directory": str(directory), "files": found.files, "bytes": found.size, "instances": found.instances,
        "cut_short": found.cut_short, "damages": [each._asdict() for each in found.damages],
        "complete": found.is_complete,
    }  # fmt: skip
