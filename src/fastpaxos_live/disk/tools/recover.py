"""Restarts a cell from the log of one replica, when a majority has lost its data (PML 5.1).

Every entry that its files lead to (`reconstruct.py`) is committed, also one that was never chosen. Then the log gets
one more entry: it names this replica as the only member, and makes the epoch jump, so that no epoch that a client may
know is used again. The other replicas rebuild from it. A new *generation* of the cell keeps out their old logs.

Nothing is removed: other logs, and each file with bytes that are given up, are set aside.
"""

from collections.abc import Sequence
from contextlib import closing

import msgspec

from ...codec.frames import members_decode, members_encode, members_founding, members_managed
from ...codec.stamps import EPOCHS, epoch_at
from ...peers.lineage import RANDOM_BITS, founding_of
from ...peers.seats import Membership, Seat, membership_lines, seat_of
from ...spec.formats import RETURNING, VOTER
from ...spec.levels import LEVEL_STAMPS
from ..datadir import Meta, read_fields, read_meta, write_members, write_meta
from ..files import UNFINISHED, Directory
from ..groups import learned_group, members_value, read_file
from ..names import MEMBERS, META, snapshot_instance, split_name
from ..recovery import Recovery
from ..removal import log_sets, move, remove_members, set_aside, set_single_aside, single_name
from ..segments import SEGMENT_HEADER_BYTES, encode_header, file_name, pieces
from ..storage import Storage
from .survey import FoundLog

DAY_S = 86_400


def next_generation(after: int, now_s: float, random_bits: int) -> int:
    """Return the generation of a recovery at that Unix time. If two replicas are recovered, the later one wins."""
    # The time of a restored generation is the end of its day.
    begins = max(int(now_s * 1000), (after >> RANDOM_BITS) + 1 + int(now_s) % DAY_S)
    return begins << RANDOM_BITS | 1 + random_bits % ((1 << RANDOM_BITS) - 1)


def recover_cell(
    directory: Directory, chosen: FoundLog, others: Sequence[FoundLog], now_s: float, random_bits: int, boot_id: str
) -> None:
    """Begin the next generation of the cell with the chosen log of a locked directory. Raises OSError, LostState."""
    logs = chosen, *others  # the other replicas may have the generation and the epoch of any of them
    # If this clock is behind the cell's, the writes of these very logs would seem to have come after the recovery.
    now_s = max(now_s, *((log.time_ms + log.offset_ms + 1) / 1000 for log in logs))
    generation = next_generation(max(log.meta.generation for log in logs), now_s, random_bits)
    meta = msgspec.structs.replace(chosen.meta, generation=generation, origin=int(now_s * 1000))
    epoch = max(log.epoch for log in logs)
    if meta.level >= LEVEL_STAMPS:
        epoch = epoch_at(now_s, epoch)
    salvage(directory, chosen._replace(meta=meta, epoch=epoch), generation, boot_id)


def salvage(directory: Directory, log: FoundLog, generation: int, boot_id: str, moved: Sequence[Seat] = ()) -> None:
    """Begin that generation of the cell with this log. The caller holds the lock. Raises OSError, LostState.

    Wherever this is interrupted, the files of this log remain, and it can be repeated. Members that were changed
    through the log stay, with the addresses of those seats in `moved` that have their names.
    """
    origin = log.meta.origin if generation == log.meta.generation else 0
    # The generation changes before the log does, so that a truncated log never votes in the old one.
    meta = msgspec.structs.replace(log.meta, generation=generation, origin=origin, lives=(), end=0)
    _put_in_use(directory, log, meta)
    _repair(directory, log)
    storage = Storage(directory, meta.segment_header(), fresh=True, begins=meta.begins.position)
    storage.settle(Recovery(log.position, storage.end, "torn", log.last), log.last)
    named = members_decode(log.members)[meta.replica_id - 1 :][:1]  # a learner has none now, and may have had one
    incarnation = 1 + max([log.incarnation, *(each.incarnation for each in named if not each.is_voter)])
    if not (value := _managed_value(log, incarnation, moved)):
        remove_members(directory)
        disks = {meta.replica_id: meta.disk_id}
        founding = members_founding(log.members)
        value = members_value(meta.cell_id, log.epoch + EPOCHS, incarnation, disks, meta.level, founding)
    storage.write(log.position, learned_group(
        meta, incarnation, log.position, log.promised, [(log.instances + 1, value)]))
    storage.sync()
    storage.close()
    if members_managed(value):
        _record(directory, meta, log.instances + 1, value)
    write_meta(directory, msgspec.structs.replace(
        meta, incarnation=1, boots=meta.boots + 1, clean=True, boot_id=boot_id))


def _record(directory: Directory, meta: Meta, instance: int, value: bytes) -> None:
    # A start chooses its addresses before it opens the log, and the record may have members that this log lacks.
    if (fields := read_fields(directory, MEMBERS)) is not None and isinstance(founders := fields.get("founders"), int):
        seats = tuple(map(seat_of, members_decode(value)))
        known = Membership(meta.generation, instance, seats, founders, founding_of(value))
        former = [each for each in fields.get("former", []) if all(each != seat.peer for seat in seats)]
        write_members(directory, meta, founders, membership_lines(known), former, fields.get("configured", ""))


def _managed_value(log: FoundLog, incarnation: int, moved: Sequence[Seat]) -> bytes:
    # Returns the entry after which only this disk votes, if the log has managed members and this replica among them.
    meta = log.meta
    members = members_decode(log.members) if log.members and members_managed(log.members) else []
    if (meta.replica_id, meta.replica) not in (seat_of(member)[:2] for member in members):
        return b""
    places = {seat.name: seat for seat in moved}
    for at, member in enumerate(members):
        if (seat := seat_of(member)).name in places:
            members[at] = member._replace(text=places[seat.name]._replace(added=seat.added).record_text())
        if member.replica == meta.replica_id:
            members[at] = members[at]._replace(out=VOTER, incarnation=incarnation, disk_id=meta.disk_id)
        elif member.standing == VOTER:
            members[at] = members[at]._replace(out=RETURNING, disk_id=0)
    return members_encode(meta.cell_id, log.epoch + EPOCHS, members, meta.level, True, members_founding(log.members))


def _put_in_use(directory: Directory, log: FoundLog, meta: Meta) -> None:
    # Gives the files of this log their own names, and sets all others aside.
    if log.prefix:
        if log_sets(directory)[""]:
            set_aside(directory)
        directory.rename(log.prefix + META, META)
        directory.sync()
    loaded = snapshot_instance(split_name(log.snapshot)[1]) or 0
    wanted = []
    for name in log_sets(directory)[""]:
        former = split_name(name)[1]
        if name in log.names.values() or 0 < (snapshot_instance(former) or 0) <= loaded:
            wanted.append((name, former))
        elif former != META:
            set_single_aside(directory, name)
    directory.sync()
    write_meta(directory, meta)  # it says where the log begins
    for name, former in sorted(wanted, key=lambda names: names[1], reverse=True):  # the first file of the log last
        if name != former:
            move(directory, name, former)
    directory.sync()


def _repair(directory: Directory, log: FoundLog) -> None:
    # Rewrites damaged segment files so that a start accepts them, and keeps a copy of each that loses bytes.
    size = log.meta.segment_bytes
    first, last = log.meta.begins.position // size, log.position // size
    for number in sorted(log.names, reverse=True):
        name = file_name(number)
        if number < first:
            continue  # the snapshot replaces it
        if number > last and log.damage:
            set_single_aside(directory, name)
            directory.sync()
            continue
        data, is_read = read_file(directory, name)
        if not is_read:  # errors come and go, and none may put zeros into the part that was replayed
            data = _with_replayed(directory, log, number, data)
        head = encode_header(log.meta.segment_header(number))
        is_sound = is_read and data.startswith(head) and len(data) == SEGMENT_HEADER_BYTES + size
        if not is_sound or number == last and log.damage:
            _write(directory, name, data.rstrip(b"\0"), single_name(directory, name))
        if not is_sound:
            _write(directory, name, head + data[SEGMENT_HEADER_BYTES:][:size].ljust(size, b"\0"), name)


def _with_replayed(directory: Directory, log: FoundLog, number: int, data: bytes) -> bytes:
    # Returns the content of a file with its part of the chosen log read once more. Raises OSError.
    begins, whole = log.meta.begins.position, bytearray(data)
    for piece in pieces(begins, log.position - begins, log.meta.segment_bytes):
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


def excuse_crash(directory: Directory, generation: int, boot_id: str = "") -> None:
    """Let the replica of a locked directory keep its vote after a crash of its machine, in a new generation.

    This is right only if no log of the cell has any entries: promises are synced under each policy. With the kernel's
    `boot_id` the crash stays on record, and excuses a torn group.
    """
    write_meta(directory, msgspec.structs.replace(
        read_meta(directory), generation=generation, origin=0, clean=not boot_id, boot_id=boot_id, lives=()))
