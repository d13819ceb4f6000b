"""Restores a replica's state from the files in its locked directory: the newest usable snapshot, and the log."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import NamedTuple, Protocol

from ..codec.frames import members_decode, members_managed
from ..spec.formats import REMOVED
from .datadir import DataDir, DataDirError, check_boot
from .files import Directory, LostState
from .groups import Progress
from .growth import Grows, grow
from .reconstruct import files_in_use, reconstruct
from .recovery import Recovery
from .snapshots import drop_unused, freeing_space
from .storage import Storage

REFUSALS = (DataDirError, LostState)  # the replica must not start, and trying again does not help
SMALLER = "`backup` and `restore` make a smaller cell"


class Restarts(Grows, Protocol):
    """The part of a replica that a start drives."""

    def beyond(self) -> int: ...


type Load[R: Restarts] = Callable[[R, Directory, int, int], Callable[[], bool]]
"""Loads a snapshot into a new replica: `snapshots.load_snapshot`."""


class Started[R: Restarts](NamedTuple):
    """A replica that has replayed its log, and the files to which it will append."""

    storage: Storage
    replica: R
    found: Recovery
    snapshot: int  # the last instance of the snapshot that was loaded, 0: none
    unused: list[str]  # why newer ones were not


def start_up[R: Restarts](
    data_dir: DataDir, boot_id: str, make_replica: Callable[[int], R],
    preparing: AbstractContextManager[object] | None = None, progress: Progress | None = None,
    load: Load[R] | None = None, smaller: str = SMALLER,
) -> Started[R]:
    """Check the files, replay the log, and repair its tail. If the disk has lost something, begin a rebuild (PML 5.1).

    `make_replica` gets the incarnation. Without `load` no snapshot is used. The caller must call `data_dir.begin`
    before the replica serves. Raises LostState if the replica can't be rebuilt, OSError, and DataDirError with the
    advice `smaller` if members were taken out, or too many were added.
    """
    def start() -> Started[R]:
        meta = data_dir.meta
        check_boot(data_dir, boot_id)
        directory, begins = data_dir.directory, meta.begins
        storage = Storage(
            directory, data_dir.segment_header(), fresh=meta.boots == 0, preparing=preparing, begins=begins.position)

        def load_one(replica: R, instance: int) -> Callable[[], bool]:
            assert load is not None
            return load(replica, directory, meta.cell_id, instance)

        files = files_in_use(directory, meta)
        try:
            proof = reconstruct(
                directory, files if load else files._replace(snapshots={}), lambda: make_replica(meta.incarnation),
                load_one, progress=progress, strict=storage.read)
            is_managed = members_managed(members := proof.replica.members())
            if not is_managed:
                check_members(proof.replica, data_dir, smaller)
            elif data_dir.alone and sum(member.standing != REMOVED for member in members_decode(members)) > 1:
                data_dir.alone = False  # the cell has grown, and only the log says so
                check_boot(data_dir, boot_id)
            if load:
                drop_unused(directory, begins.instance, proof.snapshot)
            storage.drop_before(begins.position)  # that may have been interrupted
            storage.settle(proof.found, _unsynced_from(data_dir, proof.found))
            found = proof.found if is_managed else grow(proof.replica, data_dir, storage, proof.found, boot_id)
        except BaseException:  # also the error of a program that got an entry
            storage.close()
            raise
        return Started(storage, proof.replica, found, proof.snapshot, proof.unused)

    with freeing_space(data_dir.directory):
        try:
            return start()
        except LostState as lost:
            data_dir.begin_rebuild(lost)
        return start()


def check_members(replica: Restarts, data_dir: DataDir, advice: str) -> None:
    """Raise DataDirError if the cell had more members. Some log entries may be only in the logs of these.

    A non-voting replica can lose nothing. Its members may be those of a backup: the log entry that replaces them
    comes after the snapshot that it got. But without peers it would never get that entry.
    """
    if (replica.incarnation() or data_dir.alone) and (lacking := replica.beyond()):
        raise DataDirError(
            f"data directory {data_dir.directory.path}: the cell has {lacking} more member{'s' if lacking > 1 else ''} "
            f"than the configuration, and may lose writes without them: {advice}")


def _unsynced_from(data_dir: DataDir, found: Recovery) -> int:
    # Returns the position from which on a sync of the last process may have failed.
    meta = data_dir.meta
    if meta.clean:
        return found.position
    if meta.fsync == "always":
        return found.last
    before = found.position // meta.segment_bytes - 1
    return min(found.last, max(meta.begins.position, before * meta.segment_bytes))
