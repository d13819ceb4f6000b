"""Starts a replica whose configuration lists more replicas than the cell has members (PML 5.4).

A new replica joins like one that has lost its disk: a majority of the larger cell must decide that it votes. So the old
replicas must be such a majority. One replica never is. But it is a majority of its old cell, so all that it has
accepted is chosen, and it can choose one more entry alone: as in `recover`, one that makes it the only member.
"""

from typing import Protocol

from ..codec.frames import Member, members_decode, members_founding, value_header
from ..spec.formats import ACCEPT, HEADER_BYTES, LEARN, MEMBERS, VOTER
from .datadir import DataDir, DataDirError
from .groups import ReadAhead, group_header, learned_group, members_value, records
from .reconstruct import Reconstructs, foreign_log
from .recovery import Recovery
from .storage import Storage


class Grows(Reconstructs, Protocol):
    """The part of a replica that this module needs."""

    def incarnation(self) -> int: ...

    def newest(self) -> int: ...

    def members(self) -> bytes: ...


def grow(replica: Grows, data_dir: DataDir, storage: Storage, found: Recovery, boot_id: str) -> Recovery:
    """Make sure that the old members can take in new ones, after the replay; return the log's end.

    Raises DataDirError if too many replicas were added at once, and OSError.
    """
    if data_dir.alone or not replica.incarnation():
        return found
    meta, members = data_dir.meta, [member for member in members_decode(replica.members()) if member.standing == VOTER]
    old = [member for member in members if member.text or member.disk_id]
    entry = b""
    if not old:  # a cell of one that stops at once has no later group that commits its membership entry
        entry = _last_entry(data_dir, storage, found.last, found.position, b"")
        old = _sole(entry)
    elif not all(member.text for member in old):  # an entry with addresses has them for each replica of its cell
        if len(old) > 1 or len(members) == 1:
            return found
        first = bytes.fromhex(meta.begins.members)
        old = _sole(_last_entry(data_dir, storage, meta.begins.position, found.position, first))
    if not old or len(old) > len(members) // 2:
        return found
    if [(member.replica, member.disk_id) for member in old] != [(meta.replica_id, meta.disk_id)]:
        raise DataDirError(
            f"data directory {data_dir.directory.path}: the cell has {len(old)} members, which are no majority of "
            f"{len(members)}: list only the old ones again, add the others as learners, then list and promote them. "
            f"Or grow it to at most {2 * len(old) - 1} first, and add the others when all of these vote")
    disks, founding = {meta.replica_id: meta.disk_id}, members_founding(entry or replica.members())
    value = members_value(meta.cell_id, 0, replica.incarnation(), disks, meta.level, founding)
    group = learned_group(
        meta, replica.incarnation(), found.position, replica.newest(), [(replica.highest() + 1, value)])
    if replica.feed_log(group) != len(group):
        raise foreign_log(data_dir.directory, found.position)
    data_dir.mark_unclean(boot_id)
    storage.write(found.position, group)
    storage.sync()
    end = found.position + len(group)
    found = Recovery(end, end, found.tail, found.position)
    storage.settle(found, end)
    return found


def _last_entry(data_dir: DataDir, storage: Storage, position: int, end: int, named: bytes) -> bytes:
    # Returns the last membership entry in this part of the log, or else `named`.
    cell_id, read = data_dir.meta.cell_id, ReadAhead(storage.read, end, None)
    while position < end and (group := group_header(read(position, HEADER_BYTES), 0, cell_id)) is not None:
        for frame in records(read(position, group.length), cell_id):
            if frame.type in (ACCEPT, LEARN) and value_header(frame.payload).kind == MEMBERS:
                named = frame.payload
        position += group.length
    return named


def _sole(entry: bytes) -> list[Member]:
    members = members_decode(entry)
    return members if len(members) == 1 else []
