"""Checks the files of a stopped replica, or a backup."""

from pathlib import Path

from ...cores import load_core
from ...disk.reconstruct import Damage
from ...disk.snapshots import BadSnapshot, cell_of, check_snapshot
from ...disk.tools.verify import Verified
from ...disk.tools.verify import verify as verify_directory
from .. import feedback
from ..files import read
from .cell_files import backups_in, copies_in, flaw_of, map_in
from .directories import opened


def of_replica(directory: Path) -> Verified:
    """Check a data directory. Raises CommandFailed."""
    with opened(directory) as files, feedback.progress() as bar:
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


def of_cluster(directory: Path, one_cell: bool = False) -> Verified:
    # Checks each file, and then unless `one_cell` that they have each slot once. Raises CommandFailed.
    found = {path: of_backup(path) for path in sorted(copies_in(directory))}
    damages = [damage._replace(file=path.name) for path, one in found.items() for damage in one.damages]
    if not damages and not one_cell and (flaw := flaw_of({path: map_in(path) for path in backups_in(directory)})):
        damages.append(Damage("", 0, f"it is not the backup of a whole cluster: {flaw}"))
    size, instances = sum(one.size for one in found.values()), sum(one.instances for one in found.values())
    return Verified(None, len(found), size, instances, False, damages, not damages)
