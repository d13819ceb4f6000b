"""Log divergence: disks were rolled back unnoticed, and a majority chose another entry where one was chosen."""

import pytest
from tests.kit.hand import BEAT_US, CELL_ID, LEASE_US, Cell

from fastpaxos_live.codec.frames import frame_encode
from fastpaxos_live.spec.formats import HEARTBEAT, HashRecord, packing
from fastpaxos_live.spec.limits import SLOTS

RECORD = packing(HashRecord)
NONE = 0, 0


@pytest.fixture
def cell(core: str) -> Cell:
    return Cell(core).start()


def write(cell: Cell, master: int, value: bytes, times: int = 1) -> None:
    for _ in range(times):
        assert cell.ask(master, b"SET key " + value) == b"+OK\r\n"


def fork(cell: Cell, known: int, others_know: int) -> int:
    """Let two replicas forget acknowledged writes, and go on with others; return the third, which is down."""
    odd = cell.master()
    write(cell, odd, b"before")
    cell.settle()
    earlier = {me: list(cell.groups[me]) for me in cell.others(odd)}
    write(cell, odd, b"acknowledged", known)
    cell.settle()
    for me in cell.ids:
        cell.stop(me)
    cell.groups.update(earlier)
    for me in earlier:
        cell.boot(me)
    write(cell, cell.master(*earlier), b"other", others_know)
    return odd


@pytest.mark.parametrize(("known", "others_know"), [(3, 3), (SLOTS + 10, 1), (3, SLOTS + 10)])
def test_a_replica_with_a_diverged_log_finds_out(cell: Cell, known: int, others_know: int) -> None:
    """Also if it has much more than the master, or much less; then it learns none of the others' old entries."""
    odd = fork(cell, known, others_know)
    cell.boot(odd)
    had = cell.replicas[odd].status()["instance_applied"]
    cell.until(lambda: cell.replicas[odd].log_divergence() != NONE, 2 * LEASE_US)
    master, instance = cell.replicas[odd].log_divergence()
    assert cell.serving() == [master]
    applied = cell.replicas[odd].status()["instance_applied"]
    assert 0 < instance <= applied and (applied == had or others_know < SLOTS)
    assert [cell.replicas[me].log_divergence() for me in cell.others(odd)] == [NONE, NONE]


def test_equal_logs_stay_equal(cell: Cell) -> None:
    """Through writes, restarts, other masters and catch-up."""
    for _ in range(3):
        master = cell.master()
        write(cell, master, b"value", 5)
        cell.stop(master)
        write(cell, cell.master(*cell.others(master)), b"meanwhile", SLOTS)
        cell.boot(master)
        cell.settle()
        cell.run(LEASE_US)
        last, _, _ = RECORD.unpack(cell.sent(HEARTBEAT)[-1].frame.payload)
        assert last == cell.replicas[master].status()["instance_applied"]
        assert [cell.replicas[me].log_divergence() for me in cell.ids] == [NONE] * 3


def test_logs_are_compared_under_constant_load(cell: Cell) -> None:
    master = cell.master()
    cell.settle()
    for _ in range(20 * BEAT_US // 1000):
        cell.feed_client(master, b"SET key value")
        cell.step()
    instances = {RECORD.unpack(sent.frame.payload)[0] for sent in cell.sent(HEARTBEAT)}
    assert len(instances) >= 19


def test_which_heartbeats_are_compared(cell: Cell) -> None:
    """Not those of a master that was replaced, and knows it soon; nor what lies ahead; nor those of older versions."""
    master = cell.master()
    write(cell, master, b"value", 3)
    cell.settle()
    me, other = cell.others(master)
    replica = cell.replicas[me]
    status = replica.status()
    applied, newer = status["instance_applied"], (status["promised"] >> 24) + 1 << 24 | other << 16 | 1

    def compared(number: int, payload: bytes) -> bool:
        assert replica.feed_peer(other, 0, frame_encode(CELL_ID, HEARTBEAT, other, 1, number, payload=payload))
        return bool(replica.log_divergence() != NONE)

    wrong = RECORD.pack(applied, 1, 0)
    assert not compared(other << 16 | 1, wrong)
    assert not compared(newer, b"")
    assert not compared(newer, RECORD.pack(applied + 1, 1, 0))
    assert not compared(newer, RECORD.pack(0, 1, 0))
    assert compared(newer, wrong)
    assert replica.log_divergence() == (other, applied)
