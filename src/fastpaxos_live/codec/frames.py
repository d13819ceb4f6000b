"""Frames, log entries and write groups, each with a checksum. spec/formats.py has the layouts.

A chained frame (docs/internals/protocol.md, "Checksums") has one check of 64 bits instead of two. And XXH3 multiplies
halves of words, so a few patterns, such as opposite flips of one bit in two words of the same KiB, pass once in about
2^32 cases.
"""

from collections.abc import Iterable
from typing import NamedTuple

from xxhash import xxh3_64_intdigest, xxh64_intdigest

from ..spec.formats import (
    FOUNDING_BYTES,
    FRAME_MAGIC,
    GROUP_MAGIC,
    HASH_XXH3,
    HASH_XXH64,
    HEADER_BYTES,
    MEMBER_BYTES,
    MEMBERS,
    MEMBERS_MANAGED,
    OPERATIONS,
    REMOVED,
    RETURNING,
    VALUE_BYTES,
    VERSION,
    VERSION_CHAINED,
    VOTER,
    WITH_VALUE,
    GroupHead,
    Head,
    MemberRecord,
    ValueHead,
    packing,
)
from ..spec.levels import LEVEL_FOUNDING, LEVEL_MAX, LEVEL_MEMBERS, LEVEL_XXH3
from ..spec.limits import (
    FRAME_BYTES_MAX,
    GROUP_ALIGN,
    GROUP_ALIGN_MAX,
    GROUP_BYTES_MAX,
    MEMBER_TEXT_BYTES_MAX,
    REPLICAS_MAX,
    SECTOR_BYTES,
)

_FRAME = packing(Head)
_GROUP = packing(GroupHead)
_VALUE = packing(ValueHead)
_MEMBER = packing(MemberRecord)
_HASHES = {HASH_XXH64: xxh64_intdigest, HASH_XXH3: xxh3_64_intdigest}


class Frame(NamedTuple):
    """One frame: the fields of its header, and its payload."""

    type: int
    sender: int
    flags: int
    incarnation: int
    number: int
    instance: int
    commit: int
    sent: int
    extra: int
    payload: bytes


class Value(NamedTuple):
    """The header of the value of a log entry; `checksum` identifies the whole value."""

    checksum: int
    time_ms: int
    epoch: int
    operations: int  # how many operations the entry has
    kind: int


class Member(NamedTuple):
    """What a members entry says of one replica."""

    replica: int  # the replica's id
    out: int  # the replica's standing: VOTER, which is 0, RETURNING, LEARNER or REMOVED
    incarnation: int  # starts at 1, and rises whenever the replica begins to vote anew
    disk_id: int  # identifies the data directory with which the replica votes; 0: any
    text: bytes  # the replica's name and addresses, separated by spaces; empty: unknown

    @property
    def standing(self) -> int:
        """The replica's standing; an alias of `out`."""
        return self.out

    @property
    def is_voter(self) -> bool:
        """Whether the replica votes, or will again once it has caught up."""
        return self.out in (VOTER, RETURNING)


class WriteGroup(NamedTuple):
    """The frames that one write added to a log, and the fields of their header."""

    length: int  # bytes, including header and padding
    incarnation: int  # the writing replica's incarnation; 0: it was non-voting
    promised: int  # the highest sequence number promised
    chosen: int  # the commit index
    frames: list[Frame]


class BadFrame(Exception):
    """The bytes are not a frame, so their connection can't be trusted any more."""


def frame_encode(
    seed: int, type: int, sender: int, incarnation: int, number: int = 0, instance: int = 0, commit: int = 0,
    sent: int = 0, extra: int = 0, flags: int = 0, payload: bytes = b"",
) -> bytes:
    """Return a whole frame with its checksum."""
    length = HEADER_BYTES + len(payload)
    assert length <= FRAME_BYTES_MAX
    version = VERSION_CHAINED if _may_chain(type, payload) else VERSION
    header = _FRAME.pack(
        0, FRAME_MAGIC, version, type, sender, flags, length, incarnation, 0, number, instance, commit, sent, extra,
    )[8:]
    body = header[:14] + _header_check(seed, header).to_bytes(2, "little") + header[16:] + payload
    covered = body[: HEADER_BYTES + VALUE_BYTES - 8] if version == VERSION_CHAINED else body
    return xxh64_intdigest(covered, seed).to_bytes(8, "little") + body


def _may_chain(type: int, payload: bytes) -> bool:
    # Whether the frame's checksum may stop at the value's header, whose own checksum covers the rest. Only values with
    # XXH3 are chained like this, so a frame never needs a higher level than its value.
    return type in WITH_VALUE and len(payload) >= VALUE_BYTES and value_hash(payload) == HASH_XXH3


def _header_check(seed: int, header: bytes) -> int:
    # This check finds a damaged length before the reader waits for that many bytes. `header` is bytes 8..64 of the
    # frame, with the field `check` set to 0.
    return xxh64_intdigest(header, seed) & 0xFFFF


def frame_length(seed: int, data: bytes | bytearray | memoryview, at: int) -> int:
    """Return the length of the frame that starts at `at`, or 0 if its header is incomplete.

    Raises BadFrame if the header is damaged.
    """
    if len(data) - at < HEADER_BYTES:
        return 0
    header = bytes(data[at + 8 : at + HEADER_BYTES])
    if _header_check(seed, header[:14] + b"\0\0" + header[16:]) != int.from_bytes(header[14:16], "little"):
        raise BadFrame
    _, magic, version, _, _, _, length = _FRAME.unpack_from(data, at)[:7]
    if magic != FRAME_MAGIC or version not in (VERSION, VERSION_CHAINED):
        raise BadFrame
    if not HEADER_BYTES <= length <= FRAME_BYTES_MAX:
        raise BadFrame
    return length


def frame_decode(seed: int, data: bytes | bytearray | memoryview, at: int, length: int) -> Frame:
    """Return the frame of `length` bytes at `at`.

    Raises BadFrame if its checksum is wrong.
    """
    fields = _FRAME.unpack_from(data, at)
    payload = bytes(data[at + HEADER_BYTES : at + length])
    if fields[2] == VERSION_CHAINED:
        if not (_may_chain(fields[3], payload) and value_is_intact(seed, payload)):
            raise BadFrame
        length = HEADER_BYTES + VALUE_BYTES
    if xxh64_intdigest(data[at + 8 : at + length], seed) != fields[0]:
        raise BadFrame
    return Frame(
        fields[3], fields[4], fields[5], fields[7], fields[9], fields[10], fields[11], fields[12], fields[13],
        payload,
    )


def value_encode(seed: int, time_ms: int, epoch: int, count: int, kind: int, body: bytes, level: int = 1) -> bytes:
    """Return a whole value, with the kind of checksum that a log at `level` uses."""
    hash = HASH_XXH3 if kind == OPERATIONS and level >= LEVEL_XXH3 else HASH_XXH64
    rest = _VALUE.pack(0, time_ms, epoch, count, kind, hash)[8:] + body
    return _HASHES[hash](rest, seed).to_bytes(8, "little") + rest


def value_is_intact(seed: int, value: bytes) -> bool:
    """Return whether a value has a header, a kind of checksum that its kind of entry allows, and the right checksum."""
    if len(value) < VALUE_BYTES:
        return False
    checksum, _, _, _, kind, hash = _VALUE.unpack_from(value)
    is_known = hash == HASH_XXH64 or (hash == HASH_XXH3 and kind == OPERATIONS)
    return is_known and _HASHES[hash](memoryview(value)[8:], seed) == checksum


def value_hash(value: bytes) -> int:
    """Return the kind of a value's checksum, such as HASH_XXH3."""
    return _VALUE.unpack_from(value)[-1]


def value_header(value: bytes) -> Value:
    """Return the header of a value of at least VALUE_BYTES.

    The checksum of the value's frame was verified when the frame arrived.
    """
    return Value(*_VALUE.unpack_from(value)[:-1])


def extend_log_hash(log_hash: int, checksum: int) -> int:
    """Return the log hash after one more entry with this checksum."""
    # The factor is odd, so the step is a bijection: two logs that have diverged keep different hashes while they append
    # equal entries.
    log_hash = (log_hash ^ checksum) * 0x9E3779B185EBCA87 & 0xFFFFFFFFFFFFFFFF
    return log_hash ^ log_hash >> 32


def value_level(value: bytes) -> int:
    """Return the level that a value needs: the one that a members entry states, or else the one its checksum needs."""
    header = value_header(value)
    if header.kind == MEMBERS:
        return max(1, header.operations & ~MEMBERS_MANAGED)
    return LEVEL_XXH3 if value_hash(value) == HASH_XXH3 else 1


def members_encode(
    seed: int, epoch: int, members: Iterable[Member], level: int = 1, managed: bool = False, founding: int = 0
) -> bytes:
    """Return a members entry. Applying it raises the cell's epoch and level to at least `epoch` and `level`."""
    body = b"".join(
        _MEMBER.pack(member.replica, member.out, member.incarnation, len(member.text), member.disk_id) + member.text
        for member in members)
    if level >= LEVEL_FOUNDING:
        body += founding.to_bytes(FOUNDING_BYTES, "little")
    return value_encode(seed, 0, epoch, (level if level > 1 else 0) | MEMBERS_MANAGED * managed, MEMBERS, body)


def members_managed(value: bytes) -> bool:
    """Return whether a members entry says that the log alone decides the members, and no configuration file."""
    return bool(value_header(value).operations & MEMBERS_MANAGED)


def _records_end(value: bytes) -> int:
    has_founding = len(value) > VALUE_BYTES and value_level(value) >= LEVEL_FOUNDING
    return len(value) - FOUNDING_BYTES * has_founding


def members_founding(value: bytes) -> int:
    """Return the founding (the log's id) that a members entry states, or 0."""
    return int.from_bytes(value[_records_end(value) :], "little")


def members_decode(value: bytes) -> list[Member]:
    """Return the records of a members entry. Raises ValueError if one is truncated."""
    members = []
    at, end = VALUE_BYTES, _records_end(value)
    while at < end:
        start = at + MEMBER_BYTES
        if start > end:
            raise ValueError("a members entry has a truncated record")
        replica, out, incarnation, size, disk_id = _MEMBER.unpack_from(value, at)
        at = start + size
        if at > end:
            raise ValueError("a members entry has a truncated text")
        members.append(Member(replica, out, incarnation, disk_id, value[start:at]))
    return members


def members_are_sound(value: bytes) -> bool:
    """Return whether a members entry has a known level, and one valid record for each replica, in order."""
    try:
        members = members_decode(value)
    except ValueError:
        return False
    if not 0 < len(members) <= REPLICAS_MAX:
        return False
    least, last = (LEVEL_MEMBERS, REMOVED) if members_managed(value) else (1, RETURNING)
    return least <= value_level(value) <= LEVEL_MAX and all(
        replica == number and out <= last and incarnation and len(text) <= MEMBER_TEXT_BYTES_MAX
        for number, (replica, out, incarnation, _, text) in enumerate(members, 1)
    )  # fmt: skip


def zero_sectors(position: int, body: bytes) -> tuple[int, bool]:
    """Return how many sectors of the group at `position` are all zero, and whether any has just one bit set.

    After a crash, a zero sector beyond that count shows a torn write. But corruption could turn a sector with one bit
    to zero as well.
    """
    first = SECTOR_BYTES - position % SECTOR_BYTES - HEADER_BYTES  # skip the header's sector: it has many bits
    parts = (body[at : at + SECTOR_BYTES] for at in range(first, len(body), SECTOR_BYTES))
    bits = [int.from_bytes(part, "little").bit_count() for part in parts]
    return bits.count(0), 1 in bits


def is_padding(data: bytes | memoryview) -> bool:
    """Return whether these bytes are a group's padding: all 0xFF, or all zero as in older logs."""
    return set(data) <= {0xFF} or not any(data)


def group_encode(
    seed: int, replica: int, incarnation: int, position: int, align: int, promised: int, chosen: int, frames: bytes,
) -> bytes:
    """Return the write group for a log that is durable up to `position`; it ends at a multiple of `align`."""
    # The padding has all bits set, so that a short group leaves no sector nearly empty.
    body = frames + b"\xff" * (-(position + HEADER_BYTES + len(frames)) % align)
    length = HEADER_BYTES + len(body)
    assert length <= GROUP_BYTES_MAX
    zeros, sparse = zero_sectors(position, body)
    header = _GROUP.pack(
        0, GROUP_MAGIC, VERSION, zeros >> 16, replica, sparse, length, incarnation, zeros & 0xFFFF, position,
        len(frames), promised, position, chosen,
    )[8:]
    return xxh64_intdigest(header, seed).to_bytes(8, "little") + header + body


def group_decode(seed: int, replica: int, position: int, data: bytes | memoryview, at: int) -> WriteGroup | None:
    """Return the write group at `data[at:]` if it is whole, valid, and the one at `position` of that replica's log."""
    if len(data) - at < HEADER_BYTES:
        return None
    checksum, magic, version, _, owner, _, length, incarnation, _, start, size, promised, _, chosen = (
        _GROUP.unpack_from(data, at))
    cursor, end = at + HEADER_BYTES, at + HEADER_BYTES + size
    if (
        (magic, version, owner, start) != (GROUP_MAGIC, VERSION, replica, position)
        or length > GROUP_BYTES_MAX or length % GROUP_ALIGN or len(data) - at < length
        or not HEADER_BYTES + size <= length < HEADER_BYTES + size + GROUP_ALIGN_MAX
        or xxh64_intdigest(data[at + 8 : cursor], seed) != checksum or not is_padding(data[end : at + length])
    ):
        return None
    frames = []
    try:
        while cursor < end:
            n = frame_length(seed, data, cursor)
            if not n or cursor + n > end:
                return None
            frames.append(frame_decode(seed, data, cursor, n))
            cursor += n
    except BadFrame:
        return None
    return WriteGroup(length, incarnation, promised, chosen, frames)
