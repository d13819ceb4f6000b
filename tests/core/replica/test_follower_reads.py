"""Reads at a follower with a sub-lease: who answers, what writes wait for, and what goes to the master."""

import pytest
from tests.kit.hand import BEAT_US, CLIENT, LEASE_MASTER_US, LEASE_US, STEP_US, Cell

from fastpaxos_live.spec.formats import ACCEPT, HEARTBEAT, LEND, STREAM_DATA

MASTER, HOLDER, OTHER = 1, 2, 3
WAIT_US = LEASE_MASTER_US // 2
OK, OLD, NEW = b"+OK\r\n", b"$3\r\nold\r\n", b"$3\r\nnew\r\n"


def started(core: str, off: tuple[int, ...] = ()) -> Cell:
    cell = Cell(core)
    for me in cell.ids:
        cell.own[me] = {"election_us": 1 if me == MASTER else 3_000_000, "sub_leases": me not in off}
    cell.start()
    assert cell.master() == MASTER
    assert cell.ask(MASTER, b"SET key old") == OK
    cell.run(2 * BEAT_US)
    cell.settle()
    return cell


def holds(cell: Cell, me: int) -> bool:
    return bool(cell.replicas[me].status()["sub_lease_us_left"])


def answered(cell: Cell) -> int:
    return int(cell.replicas[HOLDER].status()["follower_reads"])


def write_us(cell: Cell, value: bytes = b"new") -> int:
    began = cell.now_us
    assert cell.ask(MASTER, b"SET key " + value) == OK
    return cell.now_us - began


def test_a_holder_answers_alone(core: str) -> None:
    cell = started(core)
    assert cell.replicas[MASTER].status()["holders"] == [HOLDER, OTHER]
    cell.isolate(HOLDER)
    assert cell.ask(HOLDER, b"GET key") == OLD
    assert cell.ask(HOLDER, b"DBSIZE") == b":1\r\n"
    assert cell.ask(HOLDER, b"TTL key") == b":-1\r\n"
    assert cell.ask(HOLDER, b"SCAN 0") == b"*2\r\n$1\r\n0\r\n*1\r\n$3\r\nkey\r\n"
    assert cell.ask(HOLDER, b"FPL.EPOCH") == cell.ask(MASTER, b"FPL.EPOCH")
    assert answered(cell) == 5


def test_a_write_is_seen_at_once_without_a_heartbeat(core: str) -> None:
    cell = started(core)
    cell.lose.add(HEARTBEAT)
    cell.held.add(HOLDER)  # its disk is not waited for
    assert write_us(cell) < 10 * STEP_US
    assert cell.ask(HOLDER, b"GET key") == NEW
    assert answered(cell) == 1


def test_a_read_waits_for_an_entry_whose_commit_it_missed(core: str) -> None:
    cell = started(core)
    cell.lose |= {LEND, HEARTBEAT}
    write_us(cell)
    assert cell.get(HOLDER, b"key") == b"old" and holds(cell, HOLDER)
    assert cell.ask(HOLDER, b"GET key") == NEW
    assert answered(cell) == 0


def test_a_silent_holder_stalls_writes_once_and_is_barred(core: str) -> None:
    cell = started(core)
    cell.isolate(HOLDER)
    assert WAIT_US - BEAT_US - 5 * STEP_US < write_us(cell) <= WAIT_US + 5 * STEP_US
    assert not holds(cell, HOLDER)
    assert write_us(cell) < 10 * STEP_US
    cell.cut.clear()
    cell.run(LEASE_US)
    assert not holds(cell, HOLDER) and cell.ask(HOLDER, b"GET key") == NEW
    cell.until(lambda: holds(cell, HOLDER), 2 * LEASE_US)


def test_a_slow_follower_gets_no_sub_lease(core: str) -> None:
    cell = started(core)
    cell.slow[HOLDER, MASTER] = 1  # a third of what it sends
    cell.until(lambda: cell.replicas[MASTER].status()["holders"] == [OTHER], LEASE_US)
    cell.run(3 * LEASE_US)
    assert cell.replicas[MASTER].status()["holders"] == [OTHER]
    assert write_us(cell) < 10 * STEP_US


def test_the_clock_is_read_after_the_request(core: str) -> None:
    cell = started(core)
    paused = cell.replicas.pop(HOLDER)
    write_us(cell)
    paused.feed_client(CLIENT, b"GET key\r\n")  # with the clock from before the pause
    assert paused.drain_client(CLIENT) == b""
    cell.replicas[HOLDER] = paused
    cell.until(lambda: cell.replies[HOLDER])
    assert cell.replies[HOLDER] == NEW


def test_a_pipeline_keeps_its_order(core: str) -> None:
    cell = started(core)
    cell.feed_client(HOLDER, b"GET key", b"SET key new", b"GET key", b"GET key")
    cell.until(lambda: len(cell.replies[HOLDER]) >= len(OLD + OK + 2 * NEW))
    assert cell.replies[HOLDER] == OLD + OK + 2 * NEW
    assert answered(cell) == 1 and len(cell.sent(STREAM_DATA)) == 1


def test_a_read_index_ends_with_a_forwarded_request(core: str) -> None:
    cell = started(core)
    cell.lose |= {LEND, HEARTBEAT}
    cell.feed_client(HOLDER, b"GET key", b"SET key new", b"SELECT 0", b"GET key")  # SELECT waits for the reply
    cell.until(lambda: len(cell.replies[HOLDER]) >= len(OLD + 2 * OK + NEW))
    assert cell.replies[HOLDER] == OLD + 2 * OK + NEW


def test_a_connection_that_never_rests_returns_from_the_master(core: str) -> None:
    cell = started(core)
    cell.feed_client(HOLDER, b"SET key new")
    for _ in range(40):
        cell.feed_client(HOLDER, b"GET key")
        cell.step()
    cell.until(lambda: cell.replies[HOLDER] == OK + 40 * NEW)
    assert answered(cell) > 30


def test_time_is_the_masters(core: str) -> None:
    cell = started(core)
    assert cell.ask(MASTER, b"SET key old PX 1000") == OK
    set_at = cell.now_us
    assert cell.ask(HOLDER, b"GET key") == OLD and answered(cell) == 1
    assert 980 < int(cell.ask(HOLDER, b"PTTL key")[1:]) <= 1000
    cell.run(set_at + 990_000 - cell.now_us)
    cell.lose |= {ACCEPT, HEARTBEAT}  # the holder does not learn of the expiry
    cell.run(15_000)
    assert holds(cell, HOLDER)
    cell.feed_client(HOLDER, b"GET key")
    cell.step()
    assert answered(cell) == 1


@pytest.mark.parametrize("readonly, reply", [(True, OLD), (False, b"-MOVED 12539 127.0.0.1:7001\r\n")])
def test_a_cluster_client_needs_readonly(core: str, readonly: bool, reply: bytes) -> None:
    cell = started(core)
    cell.replicas[HOLDER].set_client(CLIENT, 2, True, readonly)
    assert cell.ask(HOLDER, b"GET key") == reply
    assert answered(cell) == readonly


def test_a_replica_that_stops_gives_its_sub_lease_back(core: str) -> None:
    cell = started(core)
    cell.replicas[HOLDER].refuse_requests()
    cell.step()
    cell.stop(HOLDER)
    assert write_us(cell) < 10 * STEP_US


@pytest.mark.parametrize("off, holders", [((MASTER,), []), ((HOLDER,), [OTHER])])
def test_both_ends_need_the_setting(core: str, off: tuple[int, ...], holders: list[int]) -> None:
    cell = started(core, off)
    assert cell.replicas[MASTER].status()["holders"] == holders
    assert cell.ask(HOLDER, b"GET key") == OLD and answered(cell) == 0


@pytest.mark.parametrize("is_cut_off, most_us", [(False, 20 * STEP_US), (True, LEASE_US + BEAT_US)])
def test_a_hand_over_waits_until_no_sub_lease_lasts(core: str, is_cut_off: bool, most_us: int) -> None:
    cell = started(core)
    if is_cut_off:
        cell.isolate(HOLDER)
    cell.replicas[MASTER].hand_over(OTHER)
    cell.until(lambda: MASTER not in cell.serving(), most_us)
    assert not holds(cell, HOLDER)
    cell.until(lambda: cell.serving() == [OTHER], 20 * STEP_US)
    cell.until(lambda: holds(cell, MASTER), 2 * BEAT_US)
