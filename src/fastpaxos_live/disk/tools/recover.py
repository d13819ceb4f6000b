"""Begins a cell anew with what one replica has left, when a majority has lost something (PML 5.1).

Everything that its files lead to (`proof.py`) becomes chosen, also values that may never have been. Then the
log gets one more value: it names this replica as the only member, and makes the epoch jump, so that no epoch that a
client may know is used again. The other replicas learn everything from it, one after the other. A new *generation* of
the cell keeps out those that return with their old logs.

Nothing is removed: other logs, and each file with bytes that are given up, are set aside.
"""

from collections.abc import Callable
from contextlib import closing
from typing import NamedTuple

import msgspec

from ..._api import Config, Replica
from ...codec.frames import value_encode
from ...spec.formats import NOOP
from ..aside import log_sets, move, set_aside, set_single_aside, single_name
from ..datadir import DataDirError, Identity, Meta, read_meta, write_meta
from ..files import UNFINISHED, Directory, LostState
from ..names import META, snapshot_instance, snapshot_name, split_name
from ..offline import foreign_log, learned_group, members_value, read_file, reader_of, replay_config
from ..proof import Damage, LogFiles, prove
from ..recovery import Recovery, is_whole
from ..segments import SEGMENT_HEADER_BYTES, SegmentHeader, encode_header, file_name, pieces
from ..snapshots import load_snapshot
from ..storage import Storage
from .piles import known_metas, piles

EPOCHS = 1 << 20  # by which the epoch jumps: more masterships than can have been lost

MakeReplica = Callable[[Config], Replica]


class Left(NamedTuple):
    """The rest of a log. Of two logs, the one with the larger `rank` is newer."""

    meta: Meta
    names: dict[int, str]  # of its files, by number
    position: int  # the end of what could be replayed
    last: int  # where the last group begins
    newest: int  # number at which the last entry was proposed: a later master had all that was chosen before
    instances: int  # chosen or not
    time_ms: int  # of the last value applied (since 1970)
    promised: int
    epoch: int
    incarnation: int  # that counted last, or 0
    snapshot: str = ""  # the name of the one with the values before; "": the log has all values
    damage: str = ""  # why there may have been more after `position`
    prefix: str = ""  # of its set (`aside.py`); "": it is the log in use
    harmless: tuple[Damage, ...] = ()  # damages that cost no value
    is_abandoned: bool = False  # it was set aside, and its replica went on in another generation

    @property
    def rank(self) -> tuple[int, int, int]:
        # Recoveries count as far as the log contains them: `meta.generation` is taken over before the first entry.
        return -1 if self.is_abandoned else self.epoch // EPOCHS, self.newest, self.instances


def survey(directory: Directory, make: MakeReplica, identity: Identity | None = None) -> Left | None:
    """Return the newest log in a locked directory, or None if it has no log.

    Raises DataDirError, and LostState if each log needs a snapshot that is gone.
    """
    logs, lost = survey_all(directory, make, identity)
    if lost and not logs:
        raise lost[0][1]
    return logs[0] if logs else None


def survey_all(
    directory: Directory, make: MakeReplica, identity: Identity | None = None
) -> tuple[list[Left], list[tuple[str, Exception]]]:
    """Return the logs in a locked directory, the newest first, and the prefix and the error of each that is of no use.

    `identity` says whose directory it is if no meta.json does. Raises DataDirError.
    """
    metas = known_metas(directory, identity)
    found, lost = [], list[tuple[str, Exception]]()
    for prefix, names in log_sets(directory).items():
        try:
            for files in piles(directory, prefix, metas) if names else ():
                found.append(_left(directory, files, make))
        except (LostState, DataDirError) as error:
            lost.append((prefix, error))
    found = [left for left in found if left.instances]
    ranked = [left._replace(is_abandoned=any(_has_replaced(other, left) for other in found)) for left in found]
    return sorted(ranked, key=lambda left: left.rank, reverse=True), lost


def _has_replaced(other: Left, left: Left) -> bool:
    # A restore or a recovery that the cell has refused would otherwise outrank the log that the cell went on with.
    is_later = other.time_ms > left.time_ms or not (other.prefix or other.damage)
    return bool(left.prefix and other.meta.incarnation) and other.meta.generation != left.meta.generation and is_later


def _left(directory: Directory, files: LogFiles, make: MakeReplica) -> Left:
    # Raises LostState if the log's first part was in snapshots that are gone, and DataDirError.
    meta, known = files.meta, files.snapshots

    def load(replica: Replica, instance: int) -> Callable[[], bool]:
        return load_snapshot(replica, directory, meta.cell_id, instance, known[instance])

    proof = prove(directory, files, lambda: make(replay_config(meta)), load)
    replica, position, snapshot = proof.replica, proof.found.position, proof.snapshot
    if proof.begins == meta.begins and position < proof.found.dirty and not proof.unreadable:
        read = reader_of(directory, files.names, meta.segment_bytes)
        if is_whole(read, position, proof.found.dirty, meta.cell_id, meta.replica_id):
            raise foreign_log(directory, position)
    if proof.missing and not replica.highest():
        raise LostState(proof.missing)
    newest, highest, life = replica.newest(), replica.highest(), replica.life()
    # A recovery makes all values chosen, and the last one may make the epoch jump, as that of a restore does.
    nothing = value_encode(meta.cell_id, 0, 0, 0, NOOP, b"")
    replica.feed_log(learned_group(meta, 1, position, 0, [(highest + 1, nothing)]))
    _, _, promised, epoch, *_ = replica.glance()
    return Left(
        msgspec.structs.replace(meta, begins=proof.begins), files.names, position, proof.found.last, newest, highest,
        replica.status()["time_ms"], max(promised, newest), epoch, max(life, replica.life()),
        known[snapshot] + snapshot_name(snapshot) if snapshot else "", proof.missing, files.prefix,
        () if proof.missing else tuple(proof.damages))


def salvage(directory: Directory, left: Left, generation: int, boot_id: str) -> None:
    """Begin that generation of the cell with this log. The caller holds the lock. Raises OSError, LostState.

    Wherever this is interrupted, the files of this log remain, and it can be repeated.
    """
    # The generation changes before the log does, so that a log without its end never counts in the old one.
    meta = msgspec.structs.replace(left.meta, generation=generation, lives=())
    _put_in_use(directory, left, meta)
    header = SegmentHeader(meta.cell_id, meta.replica_id, meta.disk_id, 0, meta.segment_bytes)
    _repair(directory, left, header)
    storage = Storage(directory, header, fresh=True, begins=meta.begins.position)
    storage.settle(Recovery(left.position, storage.end, "torn", left.last), left.last)
    incarnation = left.incarnation + 1
    value = members_value(meta.cell_id, left.epoch + EPOCHS, incarnation, {meta.replica_id: meta.disk_id})
    storage.write(left.position, learned_group(
        meta, incarnation, left.position, left.promised, [(left.instances + 1, value)]))
    storage.sync()
    storage.close()
    write_meta(directory, msgspec.structs.replace(
        meta, incarnation=1, boots=meta.boots + 1, clean=True, boot_id=boot_id))


def _put_in_use(directory: Directory, left: Left, meta: Meta) -> None:
    # Gives the files of this log their own names, and sets all others aside.
    if left.prefix:
        if log_sets(directory)[""]:
            set_aside(directory)
        directory.rename(left.prefix + META, META)
        directory.sync()
    loaded = snapshot_instance(split_name(left.snapshot)[1]) or 0
    wanted = []
    for name in log_sets(directory)[""]:
        former = split_name(name)[1]
        if name in left.names.values() or 0 < (snapshot_instance(former) or 0) <= loaded:
            wanted.append((name, former))
        elif former != META:
            set_single_aside(directory, name)
    directory.sync()
    write_meta(directory, meta)  # it says where the log begins
    for name, former in sorted(wanted, key=lambda names: names[1], reverse=True):  # the first file of the log last
        if name != former:
            move(directory, name, former)
    directory.sync()


def _repair(directory: Directory, left: Left, header: SegmentHeader) -> None:
    # Makes the files of the log such as a start wants them. Those with bytes that are given up are kept as well.
    size = header.segment_bytes
    first, last = left.meta.begins.position // size, left.position // size
    for number in sorted(left.names, reverse=True):
        name = file_name(number)
        if number < first:
            continue  # the snapshot replaces it
        if number > last and left.damage:
            set_single_aside(directory, name)
            directory.sync()
            continue
        data, is_read = read_file(directory, name)
        if not is_read:  # errors come and go, and none may put zeros into the part that was replayed
            data = _with_replayed(directory, left, number, data)
        head = encode_header(header._replace(number=number))
        is_sound = is_read and data.startswith(head) and len(data) == SEGMENT_HEADER_BYTES + size
        if not is_sound or number == last and left.damage:
            _write(directory, name, data.rstrip(b"\0"), single_name(directory, name))
        if not is_sound:
            _write(directory, name, head + data[SEGMENT_HEADER_BYTES:][:size].ljust(size, b"\0"), name)


def _with_replayed(directory: Directory, left: Left, number: int, data: bytes) -> bytes:
    # Returns the content of a file with its part of the chosen log read once more. Raises OSError.
    begins, whole = left.meta.begins.position, bytearray(data)
    for piece in pieces(begins, left.position - begins, left.meta.segment_bytes):
        if piece.number == number:
            with closing(directory.open(file_name(number))) as file:
                whole[piece.offset : piece.offset + piece.size] = file.pread(piece.size, piece.offset)
    return bytes(whole)


def _write(directory: Directory, name: str, data: bytes, target: str) -> None:
    with closing(directory.create(name + UNFINISHED)) as file:
        file.pwrite(data, 0)
        file.sync()
    directory.rename(name + UNFINISHED, target)
    directory.sync()


def forgive(directory: Directory, generation: int, boot_id: str = "") -> None:
    """Let the replica of a locked directory go on after a crash of its machine, in a new generation of the cell.

    This is right only if no log of the cell has any entries: promises are synced under each policy. With the kernel's
    `boot_id` the crash stays on record, and excuses a torn group.
    """
    write_meta(directory, msgspec.structs.replace(
        read_meta(directory), generation=generation, clean=not boot_id, boot_id=boot_id, lives=()))
