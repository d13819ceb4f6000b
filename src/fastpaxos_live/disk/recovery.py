"""Replay of the log at a start, and the classification of its tail.

After the last valid group there may be
  * only zeros: the log ends there;
  * a group without some of its sectors: torn. The write was cut short by a crash, so no message or reply that depends
    on the group was sent. The tail is cut;
  * other bytes: lost state. The group is damaged, and may have held a promise that was given. Nothing is cut;
  * any of these, and later a group that says "this was durable": corruption. Nothing is cut;
  * a whole group with impossible content: corruption, too;
  * the end of the last file, or a group that continues after it: a file is lost, since `Storage` creates the next file
    before it writes that far. Nothing is cut.
The part that is cut must be zeroed and synced before anything is appended.
"""

from typing import Literal, NamedTuple, Protocol

from ..spec.formats import GROUP_MAGIC, HEADER_BYTES
from ..spec.limits import GROUP_ALIGN, SECTOR_BYTES
from .files import LostState
from .groups import CHUNK_BYTES, Group, Progress, Read, group_header, is_whole

_MAGIC_BYTES = GROUP_MAGIC.to_bytes(4, "little")
_MAGIC_AT = 8

STRAY_BYTES = 4  # a sector in which no more than this are set was not written to: a group header has more


class LogCorrupt(LostState):
    """Durable data can't be read back."""


class Replays(Protocol):
    """The part of a replica that recovery drives."""

    def feed_log(self, data: bytes) -> int: ...


class Recovery(NamedTuple):
    """The end of the log: the next group goes to `position`, once everything up to `dirty` is zeroed."""

    position: int
    dirty: int  # equal to `position` when the tail is clean
    tail: Literal["clean", "torn"]
    last: int  # where the last group begins; no later group says whether it was durable


def recover(
    replica: Replays, read: Read, end: int, cell_id: int, replica_id: int,
    progress: Progress | None = None, begins: int = 0,
) -> Recovery:
    """Feed the log at positions `begins`..`end` to `replica`, and classify the bytes after its last group.

    Raises LogCorrupt.
    """
    position, last = replay(replica, read, end, cell_id, progress, begins)
    return Recovery(position, *judge(read, position, end, cell_id, replica_id), last)


def judge(read: Read, position: int, end: int, cell_id: int, replica_id: int) -> tuple[int, Literal["clean", "torn"]]:
    """Classify the bytes after the last group that can be replayed; return `dirty` and `tail` of `Recovery`.

    Raises LogCorrupt.
    """
    if end and _reaches(read, position, end, cell_id):
        raise LogCorrupt(f"lost state: replica {replica_id} has the log up to position {end}, the next file is missing")
    if is_whole(read, position, end, cell_id, replica_id):
        raise LogCorrupt(
            f"log corrupt at position {position} of replica {replica_id}: a whole group there can't be replayed, "
            "which no replica of this version writes"
        )
    dirty, later = _scan(read, position, end, cell_id, replica_id)
    if later is not None:
        raise LogCorrupt(
            f"log corrupt at position {position} of replica {replica_id}: no valid group there; "
            f"a later group at {later.position} says it was durable up to {later.durable}"
        )
    if dirty == position:
        return dirty, "clean"
    if _lacks_sectors(read, position, end, cell_id):
        return dirty, "torn"
    raise LogCorrupt(f"lost state: the last group of replica {replica_id}, at position {position}, is damaged")


def replay(
    replica: Replays, read: Read, end: int, cell_id: int, progress: Progress | None, begins: int = 0
) -> tuple[int, int]:
    """Feed the log from `begins` on to `replica`, up to the first byte that belongs to no valid group.

    Return the position of that byte, and where the last group begins.
    """
    position, size = begins, CHUNK_BYTES
    fed, size_fed, start = b"", 0, begins  # the chunk consumed last, how much of it, and its position
    while position < end:
        data = read(position, min(size, end - position))
        consumed = replica.feed_log(data)
        if consumed:
            fed, size_fed, start = data, consumed, position
        position += consumed
        if progress is not None:
            progress(position, end)
        if consumed:
            size = CHUNK_BYTES
            continue
        group = group_header(data, 0, cell_id)
        if group is None or group.length <= len(data):
            break
        if position + group.length > end:
            break
        size = group.length  # a group larger than a chunk: read again, with all of it
    return position, start + _last_group(fed[:size_fed], cell_id)


def _last_group(data: bytes, cell_id: int) -> int:
    # Returns where the last group begins; `data` holds whole groups.
    at = last = 0
    while (group := group_header(data, at, cell_id)) is not None:
        at, last = at + group.length, at
    return last


def _reaches(read: Read, position: int, end: int, cell_id: int) -> bool:
    # Does the log, or a group that begins at its end, reach the end of the files?
    group = group_header(read(position, min(HEADER_BYTES, end - position)), 0, cell_id)
    return position + (group.length if group is not None and group.position == position else 0) >= end


def _scan(
    read: Read, position: int, end: int, cell_id: int, replica_id: int
) -> tuple[int, Group | None]:
    # Returns the end of the last byte from `position` on that is not zero, and the first later group that claims that
    # something at or after `position` was durable.
    dirty = start = position
    while start < end:
        data = read(start, min(CHUNK_BYTES, end - start))
        if data != bytes(len(data)):  # usually all zeros
            dirty = start + len(data.rstrip(b"\0"))
            at = data.find(_MAGIC_BYTES)
            while at >= 0:
                header = at - _MAGIC_AT
                if header >= 0 and (start + header) % GROUP_ALIGN == 0:
                    group = group_header(data, header, cell_id)
                    if (
                        group is not None and group.replica == replica_id
                        and group.position == start + header and group.durable > position
                    ):
                        return dirty, group
                at = data.find(_MAGIC_BYTES, at + 1)
        start += len(data)
    return dirty, None


def stray_bytes(read: Read, found: Recovery) -> list[int]:
    """Return the positions of the bytes after the log's end if they are too few for a part of a write."""
    places: list[int] = []
    for start in range(found.position, found.dirty, CHUNK_BYTES):
        data = read(start, min(CHUNK_BYTES, found.dirty - start))
        if len(places) + len(data) - data.count(0) > STRAY_BYTES:
            return []
        if any(data):
            places += [start + at for at, byte in enumerate(data) if byte]
    return places


def _lacks_sectors(read: Read, position: int, end: int, cell_id: int) -> bool:
    # When a process or a machine crashes, each sector of the group that it was writing is there or not. Is one missing
    # here? A missing one is zero, as all of a file is before it is written to. What follows the group was never used.
    first = read(position, min(SECTOR_BYTES - position % SECTOR_BYTES, end - position))
    if sum(map(bool, first)) <= STRAY_BYTES:
        return True
    group = group_header(first, 0, cell_id)
    if group is None or group.position != position:
        return False
    rest = read(position + len(first), max(0, min(group.length, end - position) - len(first)))
    zeros = sum(not any(rest[at : at + SECTOR_BYTES]) for at in range(0, len(rest), SECTOR_BYTES))
    return zeros > group.zeros + group.sparse
