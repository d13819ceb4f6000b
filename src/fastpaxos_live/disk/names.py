"""The names of the files in a data directory; `segments.py` has those of the log."""

import re
from typing import NamedTuple

from .files import ARRIVING, OBSOLETE, UNFINISHED, Directory
from .segments import file_number

META = "meta.json"
NOTES = "peers.json"  # about the disks of the other replicas; it may be missing
FAULTS = "faults.json"  # of the memory, see `memory_faults.py`; it may be missing
MEMBERS = "members.json"  # the newest members that the replica knows; only after a change through the log
JOINED = "cell.json"  # the settings of the cell, if the replica got them by `serve --join`
LOCK = "lock"  # it also holds the mark of how far the log was synced (`log_mark.py`)
RESERVE = "reserve"  # reserves space for meta.json on a full disk; it holds the previous one
ASIDE = "lost."  # prefix of files that were set aside (`removal.py`)

_SNAPSHOT = "snapshot."
_UNDO = re.compile(r"undo\.([0-9a-f]{16})\.(0|[1-9a-f][0-9a-f]{0,15})\.((?:log|snapshot)\.[0-9a-f]+)")
_SET = re.compile(r"(?:lost\.(?:[0-9]+\.)?)?")
# File systems, file servers and orchestrators put these into a volume, and hidden files such as .snapshot or .nfs0001.
_OF_VOLUME = frozenset({
    "lost+found", "aquota.user", "aquota.group", "aquota.project", "quota.user", "quota.group", "@eaDir", "#recycle",
    "#snapshot", "~snapshot", "$RECYCLE.BIN", "System Volume Information",
})  # fmt: skip


class UndoName(NamedTuple):
    """The parts of the name of an undo file (`undo.py`)."""

    disk_id: int  # of its log
    position: int  # for a snapshot: the log has all later entries from there on
    former: str  # the name that the file had while it was in use

    def __str__(self) -> str:
        return f"undo.{self.disk_id:016x}.{self.position:x}.{self.former}"


def undo_name(name: str) -> UndoName | None:
    """Return the parts of an undo file's name; None for any other name."""
    found = _UNDO.fullmatch(name)
    return UndoName(int(found[1], 16), int(found[2], 16), found[3]) if found and is_data(found[3]) else None


def snapshot_name(instance: int) -> str:
    """Return the name of the snapshot that ends with this instance."""
    return f"{_SNAPSHOT}{instance:016x}"


def snapshot_instance(name: str) -> int | None:
    """Return the instance in a snapshot's name; None for any other name."""
    try:
        instance = int(name.removeprefix(_SNAPSHOT), 16)
    except ValueError:
        return None
    return instance if name == snapshot_name(instance) else None


def arriving_instance(name: str) -> int | None:
    """Return the instance in the name of a partly received snapshot; None for any other name."""
    return snapshot_instance(name.removesuffix(ARRIVING)) if name.endswith(ARRIVING) else None


def snapshots(directory: Directory, prefix: str = "") -> list[int]:
    """Return the instances of all complete snapshots whose names begin with `prefix`, the newest first."""
    names = [name for name in directory.names() if name.startswith(prefix)]
    found = [snapshot_instance(name.removeprefix(prefix)) for name in names]
    return sorted((instance for instance in found if instance is not None), reverse=True)


def split_name(name: str) -> tuple[str, str]:
    """Return the prefix that a file got when it was set aside, or "", and the name that it had before."""
    found = _SET.match(name)
    assert found is not None
    return found[0], name[found.end() :]


def is_data(name: str) -> bool:
    """Return whether this is the name of meta.json, of a file of the log, or of a snapshot."""
    return name == META or file_number(name) is not None or snapshot_instance(name) is not None


def is_leftover(name: str) -> bool:
    """Return whether this is the name of a file that was being written or removed."""
    stem = name.removesuffix(OBSOLETE).removesuffix(UNFINISHED)
    return stem != name and (stem in (NOTES, FAULTS, MEMBERS, JOINED) or is_data(stem) or undo_name(stem) is not None)


def is_own(name: str) -> bool:
    """Return whether a replica writes files with this name."""
    return (
        name in (NOTES, FAULTS, MEMBERS, JOINED, LOCK, RESERVE) or is_data(name) or is_leftover(name)
        or is_aside(name) or arriving_instance(name) is not None or undo_name(name) is not None)


def is_aside(name: str) -> bool:
    """Return whether a replica has set this file aside: with its log, or alone, with a number after its name."""
    prefix, former = split_name(name)
    stem, _, number = former.rpartition(".")
    return bool(prefix) and (is_data(former) or is_data(stem) and number.isdecimal())


def is_of_volume(name: str) -> bool:
    """Return whether this name belongs to the volume, not to a program. A directory with only such names is empty."""
    return name.startswith(".") or name in _OF_VOLUME


def unknown_files(directory: Directory) -> list[str]:
    """Return the names of the files that no replica writes. No command changes a directory with any of them."""
    return sorted(
        name for name in directory.names() if not (is_own(name) or is_of_volume(name) or name.startswith(ASIDE)))
