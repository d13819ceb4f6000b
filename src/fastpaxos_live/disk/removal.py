"""The two ways in which a file of a data directory goes out of use: it is set aside, or it is removed.

No other code removes files. A file may go for one of three reasons: a newer durable snapshot replaces it, no reply has
ever depended on it, or the operator has replaced the directory with a backup.

Every other file is set aside: it keeps its content under another name until a newer snapshot replaces it. A log is set
aside with its snapshots and its meta.json, as a *set* with one prefix: `lost.`, then `lost.2.`, and so on. meta.json
moves last, and moves back first. So a set without one is half moved, and belongs to the files in use. A single unusable
file also gets a number after its name, so that no tool takes it for a part of a log.
"""

from collections.abc import Callable
from errno import ENOENT
from itertools import chain, count

from .files import Directory
from .names import (
    ASIDE,
    JOINED,
    LOCK,
    MEMBERS,
    META,
    RESERVE,
    arriving_instance,
    is_aside,
    is_data,
    is_leftover,
    is_own,
    snapshot_instance,
    snapshots,
    split_name,
    undo_name,
)
from .segments import file_number

Remove = Callable[[str], None]
"""Frees the space of a file, perhaps later and in small steps."""


def log_sets(directory: Directory) -> dict[str, list[str]]:
    """Return the names of the files of each set by its prefix. The files in use come first, under ""."""
    names = sorted(directory.names())
    sets: dict[str, list[str]] = {"": []}
    for name in names:
        prefix, former = split_name(name)
        if is_data(former):
            sets.setdefault(prefix if prefix + META in names else "", []).append(name)
    return sets


def set_aside(directory: Directory) -> None:
    """Set aside the log, the snapshots and meta.json, durably. The undo files would not lead to the next log."""
    remove_undo_files(directory)
    prefix = _open_prefix(directory)
    names = sorted(name for name in directory.names() if is_data(name) and name != META)
    for name in names:
        move(directory, name, prefix + name)
        if name == names[0] and file_number(name) is not None:
            directory.sync()  # without its first file the log is never taken for whole again
    directory.sync()
    if directory.has(META):
        directory.rename(META, prefix + META)
    else:
        directory.create(prefix + META).close()
    directory.sync()


def begin_aside(directory: Directory, name: str) -> None:
    """Set aside the first file of the log, durably. The next start misses it, and sets aside the others."""
    move(directory, name, _open_prefix(directory) + name)
    directory.sync()


def _open_prefix(directory: Directory) -> str:
    # Returns the prefix of the set that is half moved, or else the first one that is free.
    sets = log_sets(directory)
    begun = (split_name(name)[0] for name in sets[""])
    prefixes = chain(begun, [ASIDE], (f"{ASIDE}{number}." for number in count(2)))
    return next(prefix for prefix in prefixes if prefix not in sets)


def single_name(directory: Directory, name: str) -> str:
    """Return a free name for a single file that is set aside."""
    names = directory.names()
    return next(free for number in count(1) if (free := f"{ASIDE}{split_name(name)[1]}.{number}") not in names)


def set_single_aside(directory: Directory, name: str) -> None:
    """Set aside a file that is of no use to its log."""
    directory.rename(name, single_name(directory, name))


def move(directory: Directory, old: str, new: str) -> None:
    """Rename a file. One that has the new name is set aside, not replaced."""
    if directory.has(new):
        set_single_aside(directory, new)
        directory.sync()
    directory.rename(old, new)


def discard(directory: Directory) -> None:
    """Remove the files of a locked directory that were set aside. Call this only when a newer snapshot is durable."""
    names = sorted(filter(is_aside, directory.names()))
    metas = [name for name in names if split_name(name)[1] == META]
    for part in ([name for name in names if name not in metas], metas):  # no set may seem half moved
        for name in part:
            remove_replaced(directory, name)
        if part:
            directory.sync()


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


def remove_undo_files(directory: Directory) -> bool:
    """Unlink all undo files, which snapshots have replaced; return whether there were any. Raises OSError."""
    names = sorted(filter(undo_name, directory.names()))
    for name in names:
        directory.unlink(name)
    return bool(names)


def remove_unused(directory: Directory, name: str) -> None:
    """Unlink a file that holds no complete write group: it lies after the log's end, or the log is empty."""
    directory.unlink(name)


def remove_members(directory: Directory) -> None:
    """Unlink what a directory knows of its cell's members, once the configuration counts again."""
    for name in sorted({MEMBERS, JOINED}.intersection(directory.names())):
        directory.unlink(name)


def remove_restored(directory: Directory) -> None:
    """Unlink a replica's files in a locked directory that `restore` has replaced. The caller has checked its owner."""
    names = [name for name in directory.names() if is_own(name)]
    # What names the owner goes last, so that an interrupted removal can be completed.
    for name in sorted(names, key=lambda name: (name == LOCK, name == META, split_name(name)[1] == META)):
        directory.unlink(name)
