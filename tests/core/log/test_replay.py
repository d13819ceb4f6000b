"""A group of the log with valid checksums and impossible contents.

Neither core takes any part of it, and a replica with such a log does not start.
"""

from struct import Struct

import pytest
from tests.kit.hand import CELL_ID, WALL_MS, Cell, config
from xxhash import xxh64_intdigest

from fastpaxos_live.codec.frames import frame_encode, value_encode
from fastpaxos_live.codec.ops import op_encode
from fastpaxos_live.cores import load_core
from fastpaxos_live.disk.recovery import LogCorrupt, recover
from fastpaxos_live.spec.formats import (
    ACCEPT,
    GROUP_MAGIC,
    HEADER_BYTES,
    HEARTBEAT,
    LEARN,
    OPERATIONS,
    PROMISE,
    PROMISED,
)
from fastpaxos_live.spec.limits import INSTANCE_MAX, SLOTS
from fastpaxos_live.spec.operations import OP_GET, OP_SET

ME = 1
NUMBER = 1 << 24 | ME << 16 | 1
GROUP = Struct("<QIBBBBIIQQQQQ")


def value(body: bytes = op_encode(OP_SET, 0, 0, [(b"key", b"value")])) -> bytes:
    return value_encode(CELL_ID, WALL_MS, 0, 1, OPERATIONS, body)


def record(kind: int, instance: int = 0, payload: bytes = b"") -> bytes:
    return frame_encode(CELL_ID, kind, ME, 1, NUMBER, instance, payload=payload)


def group(position: int, frames: bytes, commit: int) -> bytes:
    length = -(-(HEADER_BYTES + len(frames)) // 64) * 64
    header = GROUP.pack(0, GROUP_MAGIC, 1, 0, ME, 0, length, 1, position, len(frames), NUMBER, position, commit)[8:]
    return (xxh64_intdigest(header, CELL_ID).to_bytes(8, "little") + header + frames).ljust(length, b"\0")


GOOD = record(PROMISED) + b"".join(record(ACCEPT, at, value()) for at in (1, 2, 3))
FIRST = group(0, GOOD, 2)
BAD = {
    "a commit index beyond what is here": (record(ACCEPT, 4, value()), 5),
    "an entry that needs others before": (record(ACCEPT, 4 + SLOTS, value()), 2),
    "a learned entry in a gap": (record(LEARN, 5, value()), 2),
    "an entry of what is applied": (record(ACCEPT, 2, value()), 2),
    "instance 0": (record(ACCEPT, 0, value()), 2),
    "an instance beyond all": (record(ACCEPT, INSTANCE_MAX + 1, value()), 2),
    "a value that is none": (record(ACCEPT, 4, b"x" * 40), 2),
    "a value with a read in it": (record(ACCEPT, 4, value(op_encode(OP_GET, 0, 0, [(b"a", b"")]))), 2),
    "no value": (record(ACCEPT, 4), 2),
    "something else than a record": (record(HEARTBEAT, 4), 2),
}


@pytest.mark.parametrize("name", BAD)
def test_none_of_it_is_replayed(core: str, name: str) -> None:
    replica = load_core(core).Replica(config(ME))
    log = FIRST + group(len(FIRST), record(ACCEPT, 3, value()) + BAD[name][0], BAD[name][1])
    assert replica.feed_log(log) == len(FIRST)
    assert replica.status()["log_position"] == len(FIRST)
    replica.start(1_000_000, WALL_MS)
    assert replica.status()["instance_applied"] == 2


def test_a_valid_group_is_replayed(core: str) -> None:
    replica = load_core(core).Replica(config(ME))
    more = b"".join(record(ACCEPT, at, value()) for at in range(3, 4 + SLOTS - 1)) + record(LEARN, 4, value())
    log = FIRST + group(len(FIRST), more, 3 + SLOTS - 1)
    assert replica.feed_log(log) == len(log)
    replica.start(1_000_000, WALL_MS)
    assert replica.status()["instance_applied"] == 3 + SLOTS - 1


@pytest.mark.parametrize("name", BAD)
def test_a_replica_with_such_a_log_does_not_start(core: str, name: str) -> None:
    log = FIRST + group(len(FIRST), BAD[name][0], BAD[name][1]) + bytes(4096)
    with pytest.raises(LogCorrupt, match=f"at position {len(FIRST)} of replica 1: a whole group .* can't be replayed"):
        recover(
            load_core(core).Replica(config(ME)), lambda position, size: log[position : position + size], len(log),
            CELL_ID, ME)  # fmt: skip


def test_compaction_keeps_a_durable_group(core: str) -> None:
    """The header of that group has the promise, and the process may end before the next one is written."""
    cell = Cell(core, segment_bytes=1 << 14).start()
    master = cell.master()
    me, begins = cell.others(master)[0], set()
    for _ in range(20):
        cell.held.add(me)
        assert cell.ask(master, b"SET key " + b"x" * 3000) == b"+OK\r\n"
        cell.until(lambda: me in cell.unfinished)
        replica = cell.replicas[me]
        instance = replica.status()["instance_applied"]
        position = replica.needs_from(instance)
        assert position in {start for start, _ in cell.groups[me]}
        replica.forget_log(instance, position)
        begins.add(position)
        cell.held.clear()
        cell.settle()
    assert len(begins) > 2


@pytest.mark.parametrize("writes", [1, 60])
def test_a_log_keeps_the_record_with_which_it_acknowledged(core: str, writes: int) -> None:
    """A follower acknowledged an entry. While the next master's copy is on its way to the disk, the old one counts."""
    cell = Cell(core, segment_bytes=1 << 14).start()
    master = cell.master()
    for _ in range(writes):
        assert cell.ask(master, b"SET a " + b"x" * 300) == b"+OK\r\n"
    cell.settle()
    follower, other = cell.others(master)
    applied = cell.replicas[follower].glance()[0]
    cell.cut |= {(master, other), (other, master), (other, follower), (follower, other)}
    assert cell.ask(master, b"SET key " + b"x" * 20_000) == b"+OK\r\n"
    assert cell.replicas[follower].highest() == applied + 1
    cell.stop(master)
    cell.cut.clear()
    cell.wire.clear()
    cell.until(lambda: bool(cell.sent(PROMISE)), 20_000_000)
    cell.held |= {follower, other}
    replica = cell.replicas[follower]
    cell.until(lambda: b"x" * 20_000 in cell.unfinished.get(follower, (0, b""))[1])
    begins = replica.needs_from(applied)
    rest = b"".join(data for position, data in cell.groups[follower] if position >= begins)
    assert b"x" * 20_000 in rest
    assert (begins > 0) == (writes > 1)
