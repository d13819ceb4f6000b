"""The only code that removes files from a data directory. All other code renames them (`aside.py`).

A file may go for one of three reasons: a newer durable snapshot replaces it, no reply has ever depended on it, or the
operator has replaced the directory with a backup. `server/removals.py` carries out the first one in small steps.
"""

from collections.abc import Callable
from errno import ENOENT

from .files import Directory
from .names import (
    LOCK,
    META,
    RESERVE,
    arriving_instance,
    is_leftover,
    is_own,
    snapshot_instance,
    snapshots,
    split_name,
)

Remove = Callable[[str], None]
"""Frees the room of a file, perhaps later."""


def remove_replaced(directory: Directory, name: str, remove: Remove | None = None) -> None:
    """Unlink, or `remove`, an older snapshot, a file before the log's beginning, or one that was set aside before.

    Raises OSError, also if there is no newer snapshot. A snapshot has its name only when it is durable.
    """
    if max(snapshots(directory), default=0) <= (snapshot_instance(name) or 0):
        raise OSError(ENOENT, f"no snapshot replaces {name}")
    (remove or directory.unlink)(name)


def remove_unfinished(directory: Directory, name: str, remove: Remove | None = None) -> None:
    """Unlink, or `remove`, a file whose name says that no start reads it. Raises OSError."""
    assert name == RESERVE or is_leftover(name) or arriving_instance(name) is not None, name
    (remove or directory.unlink)(name)


def remove_unused(directory: Directory, name: str) -> None:
    """Unlink a file that holds no complete write group: it lies after the log's end, or the log is empty."""
    directory.unlink(name)


def remove_restored(directory: Directory) -> None:
    """Unlink a replica's files in a locked directory that `restore` has replaced. The caller has checked its owner."""
    names = [name for name in directory.names() if is_own(name)]
    # What names the owner goes last, so that an interrupted removal can be completed.
    for name in sorted(names, key=lambda name: (name == LOCK, name == META, split_name(name)[1] == META)):
        directory.unlink(name)
