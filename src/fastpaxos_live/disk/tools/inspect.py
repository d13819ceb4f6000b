"""Describes single files of a replica, for people who look for a fault (PML 7)."""

from bisect import bisect_left
from collections.abc import Iterator
from itertools import islice
from typing import Any

from ...codec.check import operations_are_sound
from ...codec.frames import BadFrame, frame_decode, frame_length, members_decode, value_header
from ...codec.ops import op_database, op_decode, op_parts, op_places
from ...codec.times import shifted
from ...spec import operations
from ...spec.formats import EPOCH, FRAMES, HEADER_BYTES, LEARNER, MEMBERS, NOOP, OPERATIONS, VALUE_BYTES, VOTER
from ...spec.limits import GROUP_ALIGN
from ...spec.operations import CONTAINERS, TO_DATABASE
from ..files import Readable
from ..groups import CHUNK_BYTES, group_header
from ..segments import SEGMENT_HEADER_BYTES, SegmentHeader, read_header
from ..snapshots import cell_of, check_snapshot, keys_in, offset_in

Fields = dict[str, Any]

KINDS = {OPERATIONS: "operations", EPOCH: "epoch", NOOP: "no-op", MEMBERS: "members"}
OPERATION_NAMES = {code: name[3:] for name, code in vars(operations).items() if name.startswith("OP_")}
KEYS_SHOWN = 8  # of a log entry


def snapshot_fields(file: Readable) -> Fields:
    """Check all of a snapshot, and return its handle. Raises BadSnapshot, OSError."""
    cell_id = cell_of(file)
    handle = check_snapshot(file, cell_id)
    keys = keys_in(file, handle)
    fields = {"cell_id": f"{cell_id:#018x}", **handle._asdict(), "keys": keys, "sessions": handle.keys - keys}
    fields["time_ms"] = shifted(handle.time_ms, offset_in(file))
    return {**fields, "history": f"{handle.history:#018x}", "members": _members(handle.members)}


def log_groups(file: Readable) -> Iterator[Fields]:
    """Yield a log file's header, then each write group with its records, and each part that is damaged or missing.

    A group may begin in the file before, or end in the next one. Raises BadSegment, OSError.
    """
    header = read_header(file.pread(SEGMENT_HEADER_BYTES, 0))
    yield {
        "file": header.number, "replica": header.replica, "cell_id": f"{header.cell_id:#018x}",
        "disk_id": f"{header.disk_id:#018x}", "segment_bytes": header.segment_bytes,
    }
    first, size = header.number * header.segment_bytes, _size(file, header)
    at, bad = 0, 0  # `bad`: where a part without groups began
    while at < size:
        chunk = file.pread(min(CHUNK_BYTES, size - at), SEGMENT_HEADER_BYTES + at)
        if not chunk:
            break
        inside = 0
        while inside < len(chunk):
            group = group_header(chunk, inside, header.cell_id)
            if group is None or group.position != first + at + inside:
                inside += GROUP_ALIGN
                continue
            if bad < at + inside:
                yield _between(file, header, bad, at + inside)
                bad = at + inside
            if inside + group.length > len(chunk):
                break
            yield _group(chunk[inside : inside + group.length], header)
            inside += group.length
            bad = at + inside
        if inside == 0 and group is not None:  # larger than a chunk, or it ends in the next file
            data = file.pread(min(group.length, size - at), SEGMENT_HEADER_BYTES + at)
            yield _group(data, header)
            inside = group.length
            bad = at + inside
        at += inside
    if bad < size:
        yield _between(file, header, bad, size)
    if size < header.segment_bytes:
        yield {"position": first + size, "bytes": header.segment_bytes - size, "what": "missing"}


def _size(file: Readable, header: SegmentHeader) -> int:
    # Returns how many bytes of the log the file has.
    return bisect_left(range(header.segment_bytes), True, key=lambda at: not file.pread(1, SEGMENT_HEADER_BYTES + at))


def _between(file: Readable, header: SegmentHeader, start: int, end: int) -> Fields:
    # Describes a part in which no group was found.
    parts = (file.pread(min(CHUNK_BYTES, end - at), SEGMENT_HEADER_BYTES + at) for at in range(start, end, CHUNK_BYTES))
    position = header.number * header.segment_bytes + start
    if not any(map(any, parts)):
        what = "unused"
    elif not start and header.number:
        what = "the end of a group that began in the file before"
    else:  # the replica may run
        group = group_header(file.pread(HEADER_BYTES, SEGMENT_HEADER_BYTES + start), 0, header.cell_id)
        what = "written meanwhile" if group is not None and group.position == position else "damaged"
    return {"position": position, "bytes": end - start, "what": what}


def _group(data: bytes, header: SegmentHeader) -> Fields:
    cell_id = header.cell_id
    group = group_header(data, 0, cell_id)
    assert group is not None
    records: list[Fields] = []
    at = HEADER_BYTES
    try:
        while at < HEADER_BYTES + group.frames:
            length = frame_length(cell_id, data, at)
            if not length or at + length > len(data):
                is_cut = (group.position + len(data)) % header.segment_bytes
                records.append({"what": "the rest is missing" if is_cut else "the rest is in the next file"})
                break
            records.append(_record(data, at, length, cell_id))
            at += length
    except BadFrame:
        records.append({"what": "damaged", "position": group.position + at})
    return {"position": group.position, "bytes": group.length, "chosen": group.chosen, "records": records}


def _record(data: bytes, at: int, length: int, cell_id: int) -> Fields:
    frame = frame_decode(cell_id, data, at, length)
    fields: Fields = {"what": FRAMES[frame.type].lower(), "number": frame.number}
    if frame.instance:
        fields["instance"] = frame.instance
    if len(frame.payload) < VALUE_BYTES:
        return fields
    value = value_header(frame.payload)
    fields |= {"bytes": len(frame.payload), "kind": KINDS.get(value.kind, value.kind), "time_ms": value.time_ms}
    if value.kind == MEMBERS:
        fields["members"] = _members(frame.payload)
    elif value.kind == OPERATIONS and value.operations:
        fields |= {"epoch": value.epoch, "operations": value.operations, "first": _operations(frame.payload)}
    return fields


def _operations(value: bytes) -> list[str]:
    if not operations_are_sound(value, value_header(value).operations):
        return []  # an entry of another program than the store
    return [_operation(value, at) for at in islice(op_places(value, VALUE_BYTES), KEYS_SHOWN)]


def _operation(data: bytes, at: int) -> str:
    opcode, _, arg, items = op_decode(data, at)
    if opcode in CONTAINERS:
        parts = ", ".join(_operation(part, 0) for part, _ in zip(op_parts(data, at), range(KEYS_SHOWN), strict=False))
        return f"{OPERATION_NAMES[opcode]} ({parts})"
    words = [key.decode(errors="backslashreplace") for key, _ in items[:KEYS_SHOWN]]
    if opcode in TO_DATABASE:
        words.append(f"to database {arg}")
    if database := op_database(data, at):
        words.append(f"in database {database}")
    return " ".join((OPERATION_NAMES[opcode], *words))


def _members(value: bytes) -> list[Fields]:
    members = []
    for member in members_decode(value):
        if member.standing in (VOTER, LEARNER):
            name, _, addresses = member.text.decode(errors="backslashreplace").partition(" ")
            members.append({
                "replica": member.replica, "name": name, "addresses": addresses, "incarnation": member.incarnation,
                "disk_id": f"{member.disk_id:#018x}", **({"learner": True} if member.standing != VOTER else {}),
            })  # fmt: skip
    return members
