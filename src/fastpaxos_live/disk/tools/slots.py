"""Which keys of a snapshot are its cell's own.

During a move of slots, a cell of a cluster also stores keys that it has given away, or has not been given yet. These
may be stale or half-loaded. The map in the same snapshot tells them apart.
"""

from typing import NamedTuple

from ...codec.chunks import entries_of
from ...codec.slots import key_slot
from ...spec.cluster import OWNER_SELF, PHASE_IDLE, SLOTS_OF_CLUSTER, ClusterRecord
from ...spec.formats import SECTION_ENTRIES, packing
from ...spec.limits import DATABASES_MAX
from ..files import Readable
from ..snapshots import OF_DATABASES, BadSnapshot, Handle, beside_users, cell_of, keys_in, read_chunks

MAP_KEY, RECORD_KEY = b"map", b"cluster"  # beside the table of users
_RECORD = packing(ClusterRecord)


class Share(NamedTuple):
    """What a cell has of its cluster. A single cell has all slots, and no map."""

    map: bytes = b""  # see spec/cluster.py
    phase: int = PHASE_IDLE
    is_suspended: bool = False

    @property
    def slot_count(self) -> int:
        """The number of its slots."""
        return self.map.count(OWNER_SELF, 0, SLOTS_OF_CLUSTER) if self.map else SLOTS_OF_CLUSTER

    def has(self, database: int, key: bytes) -> bool:
        """Return whether an entry is its own. Sessions, users and scripts are."""
        return not self.map or database >= DATABASES_MAX or self.map[key_slot(key)] == OWNER_SELF


def share_of(file: Readable) -> Share:
    """Return that of a snapshot, without reading its keys. Raises BadSnapshot, OSError."""
    try:
        found = dict(beside_users(file))
    except ValueError as error:
        raise BadSnapshot(str(error)) from None
    map, record = found.get(MAP_KEY, b""), found.get(RECORD_KEY, b"")
    if len(map) < SLOTS_OF_CLUSTER or len(record) != _RECORD.size:
        return Share()
    *_, phase, is_suspended = _RECORD.unpack(record)
    return Share(map, phase, bool(is_suspended))


def own_keys(file: Readable, handle: Handle) -> int:
    """Return how many keys of its own slots a snapshot has. Raises BadSnapshot, OSError."""
    if (share := share_of(file)).phase == PHASE_IDLE:
        return keys_in(file, handle)
    try:
        return sum(
            not entry.is_piece and not 0 < entry.deadline <= handle.time_ms and share.has(chunk.database, entry.key)
            for chunk in read_chunks(file, cell_of(file), handle, OF_DATABASES)
            if chunk.section == SECTION_ENTRIES and chunk.database < DATABASES_MAX
            for entry in entries_of(chunk.payload, chunk.records, chunk.version)
        )
    except ValueError as error:
        raise BadSnapshot(str(error)) from None
