"""What `inspect` says of a log file that its replica goes on writing."""

from types import SimpleNamespace
from typing import Any

from fastpaxos_live.codec.frames import value_encode
from fastpaxos_live.codec.ops import op_encode, op_multiop
from fastpaxos_live.disk.groups import learned_group
from fastpaxos_live.disk.segments import SEGMENT_HEADER_BYTES, SegmentHeader, encode_header
from fastpaxos_live.disk.tools.inspect import log_groups
from fastpaxos_live.reference.log.disk import LogDisk
from fastpaxos_live.spec.formats import OPERATIONS
from fastpaxos_live.spec.operations import OP_DEL, OP_GET, OP_MOVE, OP_TEST

HEADER = SegmentHeader(cell_id=7, replica=1, disk_id=99, number=0, segment_bytes=8192)


class Growing:
    """A file that gets one more group after the groups in it were read."""

    def __init__(self) -> None:
        disk = LogDisk(HEADER.cell_id, HEADER.replica, 1)
        self.groups = []
        for _ in range(2):
            disk.append(bytes(64))
            group = disk.drain(0, 0)
            assert group is not None
            disk.durable(group[0] + len(group[1]))
            self.groups.append(group[1])
        self.reads = 0

    def pread(self, size: int, offset: int) -> bytes:
        self.reads += size > 1  # single bytes only show where the file ends
        data = encode_header(HEADER) + b"".join(self.groups[: 1 if self.reads <= 2 else 2])
        return data.ljust(SEGMENT_HEADER_BYTES + HEADER.segment_bytes, b"\0")[offset : offset + size]

    def close(self) -> None:
        pass


def test_a_group_that_is_written_meanwhile_is_no_damage() -> None:
    parts = list(log_groups(Growing()))
    assert [part.get("what") for part in parts] == [None, None, "written meanwhile"]


def parts_of(data: bytes) -> list[dict[str, Any]]:
    file: Any = SimpleNamespace(pread=lambda size, offset: data[offset : offset + size])
    return list(log_groups(file))[1:]


def test_a_file_that_is_cut_short_does_not_look_unused() -> None:
    first, second = Growing().groups
    for kept in (first, first + second[:-10], first + bytes(1000)):
        parts = parts_of(encode_header(HEADER) + kept)
        assert parts[-1] == {"position": len(kept), "bytes": HEADER.segment_bytes - len(kept), "what": "missing"}
        assert "next file" not in str(parts)


def test_no_group_began_before_the_first_file() -> None:
    groups = b"??" + b"".join(Growing().groups)[2:]
    assert parts_of(encode_header(HEADER) + groups.ljust(HEADER.segment_bytes, b"\0"))[0]["what"] == "damaged"


def shown(body: bytes, count: int) -> list[str]:
    value = value_encode(HEADER.cell_id, 5, 1, count, OPERATIONS, body)
    meta: Any = SimpleNamespace(cell_id=HEADER.cell_id, replica_id=HEADER.replica)
    file = Growing()
    file.groups = [learned_group(meta, 1, 0, 1, [(1, value)])]
    [record] = [record for part in log_groups(file) for record in part.get("records", [])]
    return record["first"]


def test_the_parts_of_a_multiop_are_shown() -> None:
    key = [(b"k", b"")]
    multiop = op_multiop(
        [op_encode(OP_TEST, 0, 0, key)], [op_encode(OP_MOVE, 0, 3, key, 1)], [op_encode(OP_GET, 0, 0, key)])
    assert shown(op_encode(OP_DEL, 0, 0, key) + multiop, 2) == [
        "DEL k", "MULTIOP (TEST k, MOVE k to database 3 in database 1, GET k)"]


def test_values_of_other_programs_are_not_taken_for_operations() -> None:
    """An opcode may be a letter."""
    for opcode in range(256):
        assert shown(b"user 1234 orders" + bytes([opcode]) + b" loaves of bread for his friends", 1) == []
