"""Reads: a TTL follows the master's clock and never exceeds an earlier reply."""

from random import Random

import pytest
from tests.kit.hand import CLIENT, Cell

from fastpaxos_live.mutants.core_mutant import load_mutant
from fastpaxos_live.spec.formats import ACCEPT, LEARN
from fastpaxos_live.spec.limits import SHOWN_AHEAD_MS

TTL_MS = 100_000


def left(cell: Cell, me: int, key: bytes = b"key") -> int:
    reply = cell.ask(me, b"PTTL " + key)
    assert reply.startswith(b":"), reply
    return int(reply[1:])


def elected(core: str, **more: int) -> Cell:
    """Return a cell with master 1, which has a key with a TTL."""
    cell = Cell(core, **more)
    for me in cell.ids:
        cell.own[me] = {"election_us": 1 if me == 1 else 3_000_000}
    cell.start()
    assert cell.master() == 1
    cell.settle()
    assert cell.ask(1, b"SET key value PX %d" % TTL_MS) == b"+OK\r\n"
    return cell


def values(cell: Cell) -> int:
    return cell.replicas[1].status()["instance_applied"]


def test_time_goes_on_while_nobody_writes(core: str) -> None:
    cell = elected(core)
    since = cell.now_us
    cell.run(3_200_000)
    assert left(cell, 1) == pytest.approx(TTL_MS - (cell.now_us - since) / 1000, abs=5)
    assert cell.ask(1, b"TTL key") == b":97\r\n"
    assert cell.ask(1, b"PTTL none") == b":-2\r\n"


def test_only_a_time_that_is_far_from_the_logs_needs_a_log_entry(core: str) -> None:
    cell = elected(core)
    before = values(cell)
    for _ in range(4):
        cell.run(20_000)
        left(cell, 1)
    assert values(cell) == before
    cell.ask(1, b"SET plain value")
    cell.run(1_000_000)
    before = values(cell)
    assert cell.ask(1, b"PTTL plain") == b":-1\r\n"
    assert cell.ask(1, b"PEXPIRETIME key").startswith(b":17")
    assert values(cell) == before
    left(cell, 1)
    left(cell, 1)
    assert values(cell) == before + 1


def ask_at_once(cell: Cell, request: bytes) -> bytes:
    """Return the reply to a request while no time passes."""
    cell.replies[1] = b""
    cell.feed_client(1, request)
    while not cell.replies[1]:
        cell.step(0)
    return cell.replies[1]


def test_not_more_is_left_than_to_a_deadline_by_the_same_clock(core: str) -> None:
    for part in range(0, 1000, 130):
        cell = Cell(core, 1)
        cell.now_us += part
        cell.start()
        cell.master()
        cell.ask(1, b"SET key value")
        for step_us in (970, 1000, 1030, 1300, 700):
            cell.step(step_us)
            ask_at_once(cell, b"GETEX key PXAT %d" % (cell.wall_ms(1) + 10_000))
            assert 9_998 <= int(ask_at_once(cell, b"PTTL key")[1:]) <= 10_000


def told_by_two_masters(cell: Cell, random: Random) -> list[int]:
    """Return the TTLs that two masters report, one after the other.

    The clock of the second lags, and the first reported times that are in no log entry.
    """
    for me in cell.ids:
        cell.own[me] = {"election_us": 1 if me == 1 else random.choice([200_000, 400_000])}
    cell.ahead_ms |= {2: -5000, 3: -5000}
    cell.start()
    assert cell.master() == 1
    cell.ask(1, b"SET key value PX %d" % TTL_MS)
    cell.run(random.randrange(3_000_000))
    told = [left(cell, 1)]
    for _ in range(3):
        cell.run(SHOWN_AHEAD_MS * 1000 * 3 // 10)
        told.append(left(cell, 1))
    cell.stop(1)
    then = cell.master(2, 3)
    for _ in range(5):
        told.append(left(cell, then))
        cell.replies[then] = b""
        cell.feed_client(then, b"SET other value", b"PTTL key")
        cell.until(lambda: cell.replies[then].count(b"\r\n") == 2)
        told.append(int(cell.replies[then].partition(b":")[2]))
        reply = cell.ask(then, b"FPL.MULTIOP THEN 3 SET other value THEN 2 PTTL key")
        told.append(int(reply.partition(b"+OK\r\n:")[2]))
        cell.run(random.randrange(60_000))
    return told


@pytest.mark.long(but=2)
@pytest.mark.parametrize("seed", range(4))
def test_a_new_master_goes_on_where_the_one_before_was(core: str, seed: int) -> None:
    told = told_by_two_masters(Cell(core), Random(seed))
    assert told == sorted(told, reverse=True)
    assert told[-1] > 0


PLANTED = {
    "begin where the log is": (
        "dbs.shared.least_ms = clock.time_ms + SHOWN_AHEAD_MS\n",
        "dbs.shared.least_ms = clock.time_ms\n", "reference/replica/batch"),
    "count by the log alone behind writes": (
        "max(call.time_ms, call.all.shared.least_ms)", "call.time_ms", "reference/commands/keys"),
}  # fmt: skip


@pytest.mark.long(but=1)
@pytest.mark.parametrize("name", PLANTED)
def test_a_planted_bug_is_found(name: str) -> None:
    for seed in range(4):
        cell = Cell("python")
        cell.make = load_mutant(*PLANTED[name]).Replica
        told = told_by_two_masters(cell, Random(seed))
        if told != sorted(told, reverse=True):
            return
    pytest.fail("no seed finds it")


def test_reads_behind_writes_under_way(core: str) -> None:
    """Such reads use the time of a batch that was sealed after they arrived."""
    cell = elected(core)
    since = cell.now_us
    cell.run(1_000_000)
    cell.replies[1] = b""
    cell.held = set(cell.ids)
    expected = []
    for number in range(2):
        cell.feed_client(1, b"SET other %d" % number)
        cell.run(30_000)
        cell.feed_client(1, b"PTTL key", b"GET other")
        expected.append(TTL_MS - (cell.now_us - since) / 1000)
        cell.run(150_000)
    cell.held = set()
    cell.until(lambda: cell.replies[1].count(b"$1\r\n") == 2)
    lines = cell.replies[1].split(b"\r\n")
    assert [int(line[1:]) for line in lines if line.startswith(b":")] == pytest.approx(expected, abs=5)
    assert lines[0] == lines[4] == b"+OK"


@pytest.mark.parametrize("learns_by", ["late acknowledgements", "the next master"])
def test_a_read_behind_a_write_in_flight_is_not_answered_without_a_lease(core: str, learns_by: str) -> None:
    cell = Cell(core).ready()
    old = cell.master()
    cell.slow = {(other, old): 0 for other in cell.others(old)}
    cell.feed_client(old, b"SET key old")
    cell.run(10_000)
    paused, acknowledgements = cell.replicas.pop(old), cell.under_way
    assert cell.ask(cell.master(), b"SET key new GET") == b"$3\r\nold\r\n"
    cell.replicas[old], cell.slow = paused, {}
    cell.feed_client(old, b"GET key")
    if learns_by == "late acknowledgements":
        for (sender, _, channel), data in acknowledgements.items():
            cell.feed(old, sender, channel, bytes(data))
    cell.until(lambda: cell.get(old, b"key") == b"new")
    cell.run(10_000)
    assert b"old" not in cell.replies[old]
    assert cell.replies[old].startswith(b"+OK\r\n-TRYAGAIN") or paused.is_closing(CLIENT)


def test_a_deposed_master_forwards_no_request_while_a_batch_owes_the_reply_before_it(core: str) -> None:
    cell = Cell(core).ready()
    cell.isolate(old := cell.master())
    cell.feed_client(old, b"SET first 1")
    new = cell.master(*cell.others(old))
    cell.lose = {ACCEPT, LEARN}  # so it hears of its successor, but not of what was chosen in place of its batch
    cell.cut.clear()
    cell.until(lambda: cell.replicas[old].status()["master"] == new)
    cell.feed_client(old, b"GET second")
    cell.run(50_000)
    assert cell.replies[old] == b""
