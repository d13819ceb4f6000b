"""The backup of a cluster: a directory with a file for each cell, whose maps give each slot to exactly one of them."""

from collections import Counter
from collections.abc import Mapping
from pathlib import Path

import msgspec

from ...disk.snapshots import BadSnapshot, cell_of, check_snapshot
from ...disk.tools.slots import Share, share_of
from ...host.cluster.slots import ALL_SLOTS, Slots, count, each, owned, runs, slots_text
from ...host.cluster.state import Map, map_decode
from ..errors import CommandFailed
from ..files import read

SUFFIX = ".fpl"
_ENDINGS = tuple(SUFFIX + more for more in ("", ".gz", ".bz2", ".xz", ".zst"))


def map_of(share: Share) -> Map | None:
    """Return the map of a snapshot, if it has one. Raises BadSnapshot."""
    try:
        return map_decode(share.map) if share.map else None
    except (msgspec.DecodeError, UnicodeError):
        raise BadSnapshot("its map of slots is malformed") from None


def slots_in(map: Map) -> Slots:
    """Return the slots that a map gives its own cell."""
    return owned(map.ranges, map.own)


def map_in(path: Path) -> Map:
    """Return the map in the backup of a cluster's cell. Raises CommandFailed."""
    with read(path) as file:
        if (map := map_of(share_of(file))) is None:
            check_snapshot(file, cell_of(file))  # damage may hide the map
            raise CommandFailed(f"{path} is the backup of a single cell, not of a cell in a cluster")
    return map


def flaw_of(maps: Mapping[Path, Map]) -> str:
    """Return why these files are no backup of one whole cluster, or ""."""
    if len({map.cluster for map in maps.values()}) > 1:
        return "its files are of different clusters"
    owners = Counter(slot for map in maps.values() for slot in each(slots_in(map)))
    if twice := runs(slot for slot, files in owners.items() if files > 1):
        return f"{count(twice)} slots ({slots_text(twice, 4)}) are in several of its files"
    if missing := runs(slot for slot in each(ALL_SLOTS) if slot not in owners):
        return f"none of its files has {count(missing)} slots ({slots_text(missing, 4)})"
    return ""


def copies_in(directory: Path) -> dict[Path, str]:
    """Return each file with the name of the backup that it holds, plain files first."""
    return {
        path: path.name.removesuffix(ending) for ending in _ENDINGS for path in sorted(directory.glob(f"*{ending}"))}


def backups_in(directory: Path) -> list[Path]:
    """Return the backups in a directory, also those that were compressed since; of two copies the plain one."""
    return sorted({name: path for path, name in reversed(copies_in(directory).items())}.values())


def is_of_cluster(path: Path) -> bool:
    """Return whether this is a directory with backups."""
    return path.is_dir() and bool(backups_in(path)) and not any(path.glob("*.manifest"))


def files_in(directory: Path) -> list[Path]:
    """Return the files of a cluster's backup, in the order of their slots. Raises CommandFailed."""
    maps = {path: map_in(path) for path in backups_in(directory)}
    if flaw := flaw_of(maps):
        raise CommandFailed(f"{directory} is not the backup of a whole cluster: {flaw}. Each file can be read alone")
    return sorted(maps, key=lambda path: slots_in(maps[path]))
