"""Begins a cell with a snapshot (PML 7).

Each replica gets a copy, and a log whose first value names the new disks as the members. So all of them count from the
start. That value and the ids of the disks follow from the snapshot and the generation, so each replica can be restored
on its own machine.

The epoch must differ from that of each earlier cell, so it follows from the clock. The machines' clocks differ, so each
log has it in a second value that is only accepted, at a number of its replica. The first master gets one chosen.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import closing, suppress

from xxhash import xxh64_intdigest

from ...codec.frames import members_decode
from ...spec.limits import SEGMENT_BYTES
from ..compaction import Beginning
from ..datadir import FORMAT, DataDirError, Identity, Meta, lock, write_meta
from ..files import UNFINISHED, Directory, File
from ..groups import learned_group, members_value
from ..removal import log_sets, remove_unfinished, set_aside
from ..segments import SegmentHeader
from ..snapshots import Handle, check_snapshot, snapshot_name
from ..storage import Storage


def restored_disks(handle: Handle, generation: int, replicas: Iterable[int]) -> dict[int, int]:
    """Return the id of each replica's disk in that generation of the cell that begins with this snapshot."""
    return {replica: xxh64_intdigest(b"%d %d" % (generation, replica), handle.history) or 1 for replica in replicas}


def restore_replica(
    directory: Directory, identity: Identity, disks: Mapping[int, int], handle: Handle, copy: Callable[[File], None],
    generation: int, epoch: int, fsync: str, segment_bytes: int = SEGMENT_BYTES, own_epoch: int = 0,
) -> None:
    """Fill a directory for a replica of the new cell; see `fill`. Raises DataDirError, too, unless it is empty."""
    try:
        directory.enter(make=True)
        lock(directory)
        if any(log_sets(directory).values()):
            raise DataDirError(f"data directory {directory.path} is not empty, so it can't be formatted")
        fill(directory, identity, disks, handle, copy, generation, epoch, fsync, segment_bytes, own_epoch)
    finally:
        directory.close()


def fill(
    directory: Directory, identity: Identity, disks: Mapping[int, int], handle: Handle, copy: Callable[[File], None],
    generation: int, epoch: int, fsync: str, segment_bytes: int = SEGMENT_BYTES, own_epoch: int = 0,
) -> None:
    """Fill a locked directory of that replica for the new cell. Its old files are set aside once the copy is checked.

    `disks` has the id of each member's disk, and `copy` writes the snapshot with this handle to a file. The epoch is at
    least `epoch` from now on, which is the same for all replicas, and at least the `own_epoch` of one of them. Raises
    OSError, and BadSnapshot if the copy is damaged.
    """
    name = snapshot_name(handle.instance)
    directory.claim()
    with closing(directory.create(name + UNFINISHED)) as file:
        try:
            copy(file)
            file.sync()
            check_snapshot(file, identity.cell_id)
        except BaseException:
            with suppress(OSError):
                remove_unfinished(directory, name + UNFINISHED)
            raise
    if log_sets(directory)[""]:
        set_aside(directory)
    directory.rename(name + UNFINISHED, name)
    meta = Meta(
        format=FORMAT, **identity._asdict(), disk_id=disks[identity.replica_id], incarnation=1,
        segment_bytes=segment_bytes, fsync=fsync, boots=1, boot_id="", clean=True, generation=generation,
        begins=Beginning(0, handle.instance, handle.history, handle.members.hex()))
    incarnation = 1 + max(member.incarnation for member in members_decode(handle.members))
    number = (handle.opened >> 24) + 1 << 24 | meta.replica_id << 16 | incarnation
    chosen = [(handle.instance + 1, members_value(meta.cell_id, epoch, incarnation, disks))]
    accepted = members_value(meta.cell_id, own_epoch, incarnation, disks) if own_epoch else b""
    header = SegmentHeader(meta.cell_id, meta.replica_id, meta.disk_id, 0, segment_bytes)
    with closing(Storage(directory, header, fresh=True)) as storage:
        storage.write(0, learned_group(meta, incarnation, 0, number, chosen, accepted))
        storage.sync()
    write_meta(directory, meta)  # last: without it no start takes the directory for a member's
