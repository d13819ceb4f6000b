"""The steps of a bound connection: their marks, their cuts, and the outcomes that each full replica keeps."""

import pytest
from tests.kit.hand import CLIENT, Cell

from fastpaxos_live.interfaces import Outcome
from fastpaxos_live.spec.errors import ERR_REPLY_LOST
from fastpaxos_live.spec.types.blocking import UNBLOCK_HUNG_UP

ID = b"0123456789abcdef"
OK, QUEUED, CUT = b"+OK\r\n", b"+QUEUED\r\n", b">1\r\n+cut\r\n"
LONG = b"v" * 20_000


def bound(core: str, is_watched: bool = False, **settings) -> tuple[Cell, int]:
    cell = Cell(core, **settings).ready()
    master = cell.master()
    cell.until(lambda: cell.replicas[master].levels().current >= 9)
    cell.replicas[master].bind_client(CLIENT, ID, is_watched)
    return cell, master


def step(cell: Cell, me: int, number: int, *requests: bytes, count: int = 0) -> bytes:
    """Send a step whose last request writes, and return its replies once all replicas have applied it."""
    cell.replies[me] = b""
    cell.feed_client(me, b"FPL.PROXY STEP %d %d" % (number, count or len(requests)), *requests)
    cell.run(50_000)
    cell.settle()
    return cell.replies[me]


def outcomes(cell: Cell) -> set[Outcome | None]:
    return {replica.outcome(ID) for replica in cell.replicas.values()}


@pytest.mark.parametrize(
    "requests",
    [
        [b"INCR n"] * 3,
        [b"GET n", b"RPUSH l a b", b"LRANGE l 0 -1", b"TTL l", b"DEL l"],
        [b"SET a", b"LPOP none", b"PING", b"SELECT 1", b"INCR n", b"NOTHING", b"INCR n"],
        [b"MULTI", b"INCR n", b"GET n", b"EXEC", b"MULTI", b"GET n", b"EXEC", b"INCR n"],
        [b"WATCH n", b"INCR n", b"MULTI", b"INCR n", b"EXEC"],
        [b"EVAL \"return redis.call('INCR', 'n')\" 0", b"GET n", b'EVAL "return 7" 0', b"INCR n"],
        [b"PUBLISH c m", b"INCR n", b"PUBLISH c m", b"MULTI", b"PUBLISH c m", b"EXEC"],
    ],
    ids=lambda requests: requests[1].decode(),
)
def test_each_replica_keeps_the_replies_of_a_direct_connection(core: str, requests: list[bytes]) -> None:
    direct = Cell(core).ready()
    direct.feed_client(direct.master(), *requests)
    direct.run(50_000)
    cell, master = bound(core)
    assert step(cell, master, 1, *requests) == (expected := direct.replies[direct.master()])
    assert outcomes(cell) == {Outcome(1, 0, len(requests), expected)}
    assert [cell.replicas[me].counts()["hits"] for me in cell.others(master)] == [0, 0]
    ours, theirs = cell.replicas[master].counts(), direct.replicas[direct.master()].counts()
    assert all(ours[name] == theirs[name] for name in ("calls", "rejected", "failed", "errors", "hits", "misses"))


def test_a_mixed_pipeline_takes_one_entry(core: str) -> None:
    cell, master = bound(core)
    before = cell.replicas[master].settling().applied
    assert step(cell, master, 1, *[b"GET n", b"INCR n"] * 200).endswith(b":200\r\n")
    assert cell.replicas[master].settling().applied == before + 1


def test_a_later_step_replaces_the_outcome_and_a_replay_makes_it_again(core: str) -> None:
    cell, master = bound(core)
    step(cell, master, 1, b"INCR n")
    assert step(cell, master, 2, b"INCR n", b"GET n", count=1) == b":2\r\n$1\r\n2\r\n"
    cell.stop(follower := cell.others(master)[0])
    cell.boot(follower)
    cell.settle()
    assert outcomes(cell) == {Outcome(2, 0, 1, b":2\r\n")}


@pytest.mark.parametrize("write", [[b"DEL k"], [b"MULTI", b"DEL k", b"EXEC"], [b"PUBLISH c m"]])
def test_a_write_behind_a_long_read_begins_only_in_the_next_step(core: str, write: list[bytes]) -> None:
    cell, master = bound(core)
    step(cell, master, 1, b"SET k " + LONG)
    replies = step(cell, master, 2, b"GET k", *write, b"GET k", count=1 + len(write))
    assert replies == b"$20000\r\n%b\r\n" % LONG + (OK + QUEUED) * (len(write) > 1) + CUT
    assert cell.get(master, b"k") == LONG and outcomes(cell) == {Outcome(1, 0, 1, OK)}
    assert step(cell, master, 3, write[-1]).endswith(b":0\r\n" if b"PUBLISH" in write[0] else b":1\r\n")


def test_a_write_that_no_step_has_announced_is_cut(core: str) -> None:
    cell, master = bound(core)
    assert cell.ask(master, b"SET k v") == CUT
    assert step(cell, master, 1, b"INCR n", b"INCR n", count=1) == b":1\r\n" + CUT


def test_a_long_reply_of_a_script_is_not_logged(core: str) -> None:
    cell, master = bound(core)
    script = b"EVAL \"redis.call('INCR', 'n') return string.rep('x', 70000)\" 0"
    assert len(step(cell, master, 1, script, b"INCR n")) > 70_000
    assert outcomes(cell) == {Outcome(1, 0, 2, ERR_REPLY_LOST + b":2\r\n")}


def test_a_watch_from_before_the_connection_is_broken(core: str) -> None:
    cell, master = bound(core, is_watched=True)
    replies = step(cell, master, 1, *[b"MULTI", b"INCR n", b"EXEC"] * 2)
    assert replies == OK + QUEUED + b"*-1\r\n" + OK + QUEUED + b"*1\r\n:1\r\n"


def test_a_wait_tells_its_instance_and_its_ids(core: str) -> None:
    cell, master = bound(core)
    other = cell.others(master)[0]
    cell.ask(other, b"XADD s 5-1 f v")

    def waits(ids: bytes) -> bytes:
        return b">3\r\n+waits\r\n:%d\r\n$%d\r\n%b\r\n" % (cell.replicas[master].settling().applied, len(ids), ids)

    assert cell.ask(master, b"XREAD BLOCK 0 STREAMS s $") == waits(b"5-1")
    cell.ask(other, b"SET k v")
    cell.run(1_100_000)
    assert cell.replies[master].count(b"+waits") == 2 and cell.replies[master].endswith(waits(b"5-1"))
    cell.replicas[master].unblock_client(CLIENT, UNBLOCK_HUNG_UP)
    cell.until(lambda: cell.replicas[master].is_closing(CLIENT))
    cell.step()
    assert cell.replies[master].endswith(CUT)


def test_a_try_that_finds_nothing_is_not_done(core: str) -> None:
    cell, master = bound(core, logs_futile=True)
    assert b"+waits" in step(cell, master, 1, b"BLPOP l 0")
    assert outcomes(cell) == {Outcome(1, 0, 0, b"")}
    cell.ask_other(master, b"RPUSH l a")
    cell.run(50_000)
    cell.settle()
    assert outcomes(cell) == {Outcome(1, 0, 1, b"*2\r\n$1\r\nl\r\n$1\r\na\r\n")}


@pytest.mark.parametrize("requests", [[b"INCR n", b"GET n", b"INCR n"], [b"GET n"], [b"BLPOP l 0"]])
def test_it_ends_in_silence_with_its_mastership(core: str, requests: list[bytes]) -> None:
    cell, master = bound(core, quorum_reads=True)
    cell.isolate(master)
    cell.feed_client(master, b"FPL.PROXY STEP 1 %d" % len(requests), *requests)
    cell.master(*cell.others(master))
    cell.cut.clear()
    cell.until(lambda: cell.replicas[master].is_closing(CLIENT))
    cell.settle()
    assert cell.replies[master] == b"" and outcomes(cell) == {None} and cell.get(master, b"n") is None


def test_replies_above_their_bound_go_and_their_positions_stay(core: str) -> None:
    cell, master = bound(core, outcomes_bytes_max=10)
    step(cell, master, 1, b"INCR n", b"INCR n", b"INCR n")
    assert outcomes(cell) == {Outcome(1, 3, 3, b"")}


def test_the_oldest_outcome_goes_and_moves_the_horizon(core: str) -> None:
    cell, master = bound(core, outcomes_max=1)
    step(cell, master, 1, b"INCR n")
    replica = cell.replicas[master]
    marked_at = replica.settling().applied
    replica.close_client(CLIENT)
    replica.open_client(CLIENT)
    replica.bind_client(CLIENT, bytes(16), False)
    step(cell, master, 1, b"INCR n")
    assert outcomes(cell) == {None} and {one.settling().horizon for one in cell.replicas.values()} == {marked_at}
