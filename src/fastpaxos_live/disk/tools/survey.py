"""Finds the logs in a data directory and ranks them, also if meta.json or the headers of some files are damaged."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec

from ...codec.frames import group_encode, members_decode
from ...codec.stamps import EPOCHS
from ...interfaces import Config, LogInterface, Replica
from ...peers.lineage import Lineage
from ...spec.formats import VOTER
from ...spec.limits import GROUP_ALIGN, SEGMENT_BYTES, USERS_AT
from ..compaction import Beginning
from ..datadir import FORMAT, DataDirError, Identity, Meta, UnknownOwner, check_owner, format_of, log_headers, read_meta
from ..files import Directory, LostState
from ..groups import BLOCK_BYTES, is_whole, reader_of
from ..names import META, RESERVE, snapshot_name
from ..progress import read_moment
from ..reconstruct import Damage, LogFiles, Reconstruction, foreign_log, log_files, reconstruct, replay_config
from ..removal import log_sets
from ..segments import SEGMENT_HEADER_BYTES
from ..snapshots import load_snapshot
from .embedded import ValueReader, is_embedded
from .slots import MAP_KEY

MakeReplica = Callable[[Config], Replica]


class FoundLog(NamedTuple):
    """A log as far as it can be read. Of two logs, the one with the larger `rank` is newer."""

    meta: Meta
    names: dict[int, str]  # of its files, by number
    position: int  # the end of what could be replayed
    last: int  # where the last group begins
    newest: int  # number at which the last entry was proposed
    instances: int  # chosen or not
    time_ms: int  # of the last entry applied (since 1970)
    promised: int
    epoch: int
    incarnation: int  # that voted last, or 0
    snapshot: str = ""  # the name of the one with the entries before; "": the log has all entries
    damage: str = ""  # why there may have been more after `position`
    prefix: str = ""  # of its set (`removal.py`); "": it is the log in use
    harmless: tuple[Damage, ...] = ()  # damages that cost no entry
    is_abandoned: bool = False  # it was set aside, and its replica went on in another generation
    last_write: tuple[int, int] = (0, 0)  # its epoch and instance, or those of a later entry that is chosen
    members: bytes = b""  # the members entry in force once all its entries are chosen
    has_map: bool = False  # its cell is in a cluster
    offset_ms: int = 0  # turns `time_ms` into a wall time
    extra: int = 0  # turns `instances` of an embedded log into the number that its program sees
    bare: int = 0  # the number up to which only the files of its program have the values

    @property
    def rank(self) -> tuple[int, int, int]:
        # Only the recoveries in the log itself matter: a rebuild adopts `meta.generation` before it has any entry.
        return -1 if self.is_abandoned else self.epoch // EPOCHS, *self.last_write


def survey(directory: Directory, make: MakeReplica, identity: Identity | None = None) -> FoundLog | None:
    """Return the newest log in a locked directory, or None if it has no log.

    Raises DataDirError, and LostState if each log needs a snapshot that is gone.
    """
    logs, lost = survey_all(directory, make, identity)
    if lost and not logs:
        raise lost[0][1]
    return logs[0] if logs else None


def survey_all(
    directory: Directory, make: MakeReplica, identity: Identity | None = None
) -> tuple[list[FoundLog], list[tuple[str, Exception]]]:
    """Return the logs in a locked directory, the newest first, and the prefix and the error of each that is of no use.

    `identity` says whose directory it is if no meta.json does. Raises DataDirError.
    """
    metas = known_metas(directory, identity)
    found, lost = [], list[tuple[str, Exception]]()
    for prefix, names in log_sets(directory).items():
        try:
            for files in logs_by_disk(directory, prefix, metas) if names else ():
                found.append(_read_log(directory, files, make))
        except (LostState, DataDirError) as error:
            lost.append((prefix, error))
    found = [log for log in found if log.instances]
    ranked = [log._replace(is_abandoned=any(_has_replaced(other, log) for other in found)) for log in found]
    return sorted(ranked, key=lambda log: log.rank, reverse=True), lost


def _has_replaced(other: FoundLog, log: FoundLog) -> bool:
    # A restore or a recovery that the cell has refused would otherwise outrank the log that the cell went on with.
    is_later = other.time_ms > log.time_ms or not (other.prefix or other.damage)
    old, new = (Lineage(each.meta.generation, 0, 0, each.meta.origin) for each in (log, other))
    is_other = new.generation != old.generation or new.has_other_backup(old)
    # After a rebuild, the log names the new disk as a voter a moment before meta.json learns that.
    voters = [member.disk_id for member in members_decode(other.members) if member.standing == VOTER]
    has_voted = other.meta.incarnation or other.meta.disk_id in voters
    return bool(log.prefix and has_voted) and is_other and is_later


def _read_log(directory: Directory, files: LogFiles, make: MakeReplica) -> FoundLog:
    # Raises LostState if the log's first part was in snapshots that are gone, and DataDirError.
    meta, known = files.meta, files.snapshots
    if is_embedded(meta):
        return _read_embedded_log(directory, files)

    def load(replica: Replica, instance: int) -> Callable[[], bool]:
        return load_snapshot(replica, directory, meta.cell_id, instance, known[instance])

    best = reconstruct(directory, files, lambda: make(replay_config(meta)), load)
    _check_usable(directory, files, best)
    replica = best.replica
    newest, incarnation = replica.newest(), replica.incarnation()
    # A recovery commits all entries, and the last one may make the epoch jump, as that of a restore does.
    last_write = _commit_all(replica, meta, best.found.position)
    progress = replica.glance()
    return _found(files, best, replica, newest, incarnation)._replace(
        time_ms=replica.status()["time_ms"], promised=max(progress.promised, newest), epoch=progress.epoch,
        last_write=last_write, has_map=bool(replica.get(MAP_KEY, USERS_AT)), offset_ms=replica.cell_clock().offset_ms)


def _read_embedded_log(directory: Directory, files: LogFiles) -> FoundLog:
    def load(reader: ValueReader, instance: int) -> Callable[[], bool]:
        return reader.begin_after(read_moment(directory, files.meta.cell_id, instance, files.snapshots[instance]))

    best = reconstruct(directory, files, lambda: ValueReader(files.meta), load)
    _check_usable(directory, files, best)
    reader, progress, snapshot = best.replica, best.replica.progress, best.replica.snapshot
    newest, incarnation = reader.member.newest() or progress.opened, reader.member.incarnation()
    last_write = reader.commit_all(best.found.position)
    return _found(files, best, reader.member, newest, incarnation)._replace(
        time_ms=progress.written_ms, promised=max(reader.promised, newest), epoch=progress.recovery_epoch,
        last_write=last_write, extra=progress.extra, bare=snapshot.number if snapshot and snapshot.is_bare else 0)


def _check_usable(directory: Directory, files: LogFiles, best: Reconstruction[Any]) -> None:
    meta, position = files.meta, best.found.position
    if best.begins == meta.begins and position < best.found.dirty and not best.unreadable:
        read = reader_of(directory, files.names, meta.segment_bytes)
        if is_whole(read, position, best.found.dirty, meta.cell_id, meta.replica_id):
            raise foreign_log(directory, position)
    if best.missing and not best.replica.highest():
        raise LostState(best.missing)


def _found(files: LogFiles, best: Reconstruction[Any], log: LogInterface, newest: int, incarnation: int) -> FoundLog:
    # Returns what does not depend on the layer above a log. The two numbers are from before all was committed.
    meta, snapshot = files.meta, best.snapshot
    # A copy of meta.json may be from before the level was raised.
    version = max(meta.format, format_of(level)) if (level := log.levels().needed) > 1 else meta.format
    return FoundLog(
        msgspec.structs.replace(meta, begins=best.begins, format=version), files.names, best.found.position,
        best.found.last, newest, log.highest(), time_ms=0, promised=newest, epoch=0,
        incarnation=max(incarnation, log.incarnation()),
        snapshot=files.snapshots[snapshot] + snapshot_name(snapshot) if snapshot else "", damage=best.missing,
        prefix=files.prefix, harmless=() if best.missing else tuple(best.damages), members=log.members())


def _commit_all(replica: Replica, meta: Meta, position: int) -> tuple[int, int]:
    # Returns `FoundLog.last_write`. A master writes only after its epoch is chosen, and a log has no gaps, so the log
    # with the last write has all acknowledged ones that any log has. Sequence numbers would not tell: a new master may
    # have proposed only the first of several entries again.
    last = replica.glance().epoch, replica.delivered()
    for instance in range(replica.delivered() + 1, replica.highest() + 1):
        before = replica.status()["operations"]
        position += replica.feed_log(
            group_encode(meta.cell_id, meta.replica_id, 1, position, GROUP_ALIGN, 0, instance, b""))
        if replica.status()["operations"] > before:
            last = replica.glance().epoch, instance
    return last


def known_metas(directory: Directory, identity: Identity | None = None) -> list[Meta]:
    """Return each version of meta.json that can be read, the one in use first. Raises DataDirError without any.

    The last one is made up from `identity`, if that is given. Only meta.json itself can excuse a torn group with a
    crash, so the others say that the replica stopped cleanly.
    """
    metas = []
    for prefix in log_sets(directory):
        with suppress(LostState):
            metas.append(read_meta(directory, prefix + META))
    with suppress(LostState):  # the version before the last change
        metas.append(msgspec.structs.replace(read_meta(directory, RESERVE), clean=True))
    if identity is not None:
        with suppress(UnknownOwner):  # each group of the log names its replica, under a checksum of the cell's id
            check_owner(directory, identity)
        sizes = [directory.size(name) - SEGMENT_HEADER_BYTES for name in directory.names() if "log." in name]
        size = max((size for size in sizes if size > 0 and not size % BLOCK_BYTES), default=SEGMENT_BYTES)
        metas.append(Meta(
            format=FORMAT, **identity._asdict(), disk_id=1, incarnation=0, segment_bytes=size, fsync="always",
            boots=1, boot_id="", clean=True))
    if not metas:
        raise DataDirError(
            f"{directory.path}: no file says which replica this is: put back a copy of {META}, or give `recover` "
            "--config and --name")
    return metas


def logs_by_disk(directory: Directory, prefix: str, metas: list[Meta]) -> Iterator[LogFiles]:
    """Yield the files of a set (`removal.py`) for each disk that some of them were written for. Raises DataDirError.

    A file without a sound header may belong to any: its groups have their own checksums.
    """
    names = log_sets(directory)[prefix]
    with suppress(LostState):
        metas = [read_meta(directory, prefix + META), *metas]
    owner = metas[0]
    headers = {name: header for name, header in log_headers(directory) if name in names}
    own = {
        name: header for name, header in headers.items()
        if (header.cell_id, header.replica) == (owner.cell_id, owner.replica_id)}
    if headers and not own:
        raise DataDirError(
            f"{directory.path}: {min(headers)} and {META} belong to different replicas: move the foreign files away")
    sizes = {header.disk_id: header.segment_bytes for header in own.values()}
    for disk_id, size in (sizes or {owner.disk_id: owner.segment_bytes}).items():
        unknown = msgspec.structs.replace(
            owner, disk_id=disk_id, segment_bytes=size, begins=Beginning(), lives=(), end=0, clean=True, boots=1)
        meta = next((each for each in metas if (each.disk_id, each.segment_bytes) == (disk_id, size)), unknown)
        mine = [name for name, header in own.items() if header.disk_id == disk_id]
        yield log_files(meta, [*(name for name in names if name not in headers), *mine], prefix)
