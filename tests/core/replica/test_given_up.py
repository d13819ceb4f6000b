"""A write whose client has hung up in an outage or a stall is not begun: that client may have been served elsewhere."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from tests.core.replica.test_deadlines import run, started
from tests.kit.hand import CLIENT, Cell

from fastpaxos_live.spec.formats import STREAM_DATA
from fastpaxos_live.spec.limits import PAUSE_ALL, PAUSE_NONE
from fastpaxos_live.spec.types.blocking import UNBLOCK_HUNG_UP

OK = b"+OK\r\n"
GIVEN_UP = b"-TRYAGAIN the client hung up during an outage, nothing was done\r\n"
WRITES = {
    "plain": [b"SET k old"],
    "pipeline": [b"SET k old", b"GET k", b"APPEND k old"],
    "script": [b"EVAL \"return redis.call('SET', 'k', 'old')\" 0"],
    "transaction": [b"MULTI", b"SET k old", b"EXEC"],
    "watched": [b"WATCH other", b"MULTI", b"SET k old", b"EXEC"],
    "selecting": [b"MULTI", b"SET k old", b"SELECT 1", b"EXEC"],
    "pop": [b"BLPOP list 0"],
}


@contextmanager
def stall(cell: Cell, me: int, us: int = 2_000_000) -> Iterator[None]:
    """Let a replica take no turn for that time, and then run the body, still without it. It gets no frames."""
    replica = cell.replicas.pop(me)
    run(cell, us)
    yield
    cell.replicas[me] = replica
    replica.clock(cell.now_us, cell.wall_ms(me))


def hang_up(cell: Cell, me: int, *unread: bytes) -> None:
    """Do what an edge does for a FIN behind these requests."""
    cell.replicas[me].unblock_client(CLIENT, UNBLOCK_HUNG_UP)
    cell.feed_client(me, *unread)
    cell.replicas[me].end_client(CLIENT)


def serve_elsewhere(cell: Cell, me: int) -> None:
    master = cell.master(*cell.others(me))
    assert cell.ask(master, b"SET k new") == OK and cell.ask(master, b"RPUSH list a") == b":1\r\n"


def ended(cell: Cell, me: int) -> bytes:
    """Return the replies of the connection that has hung up, once the cell has applied all that it may."""
    cell.until(lambda: cell.replicas[me].is_closing(CLIENT))
    run(cell, 1_000_000)
    cell.settle()
    return cell.replies[me]


def is_untouched(cell: Cell, me: int) -> bool:
    other = cell.others(me)[0]
    return cell.ask(other, b"GET k") == b"$3\r\nnew\r\n" and cell.ask(other, b"LLEN list") == b":1\r\n"


@pytest.mark.parametrize("name", WRITES)
def test_a_write_that_arrives_in_a_stall(core: str, where: str, name: str) -> None:
    cell = started(core)
    me = cell.place(where)
    with stall(cell, me):
        serve_elsewhere(cell, me)
    cell.step()  # a master learns that it is none
    hang_up(cell, me, *WRITES[name])
    replies = ended(cell, me)
    assert is_untouched(cell, me) and b"-TRYAGAIN" in replies


def test_a_stalled_master_reads_the_write_before_it_hears_of_its_successor(core: str) -> None:
    cell = started(core, patience_us=1_500_000)  # so it does not resign by itself
    me = cell.master()
    with stall(cell, me):
        serve_elsewhere(cell, me)
    hang_up(cell, me, *WRITES["plain"], *WRITES["script"])
    ended(cell, me)
    assert is_untouched(cell, me)


@pytest.mark.parametrize("name", WRITES)
@pytest.mark.parametrize("hangs_up_us", [0, 2_400_000])
def test_a_write_that_waits_for_a_master_in_an_outage(core: str, name: str, hangs_up_us: int) -> None:
    cell = started(core)
    me = cell.place("follower")
    cell.isolate(me)
    cell.until(lambda: not cell.replicas[me].status()["master"])
    cell.feed_client(me, *WRITES[name])
    run(cell, hangs_up_us)
    hang_up(cell, me)
    run(cell, 2_500_000 - hangs_up_us)
    serve_elsewhere(cell, me)
    cell.cut = set()
    replies = ended(cell, me)
    assert is_untouched(cell, me) and GIVEN_UP in replies


@pytest.mark.parametrize("name", ["plain", "script", "transaction", "pop"])
@pytest.mark.parametrize("hangs_up_first", [False, True])
def test_a_write_that_the_last_master_has_not_done_is_not_sent_again(
    core: str, name: str, hangs_up_first: bool
) -> None:
    cell = started(core, replicas=5)
    old, me = cell.master(), cell.place("follower")
    cell.lose = {STREAM_DATA}
    cell.feed_client(me, *WRITES[name])
    cell.run(5000)
    cell.lose = set()
    cell.stop(old)
    if hangs_up_first:
        hang_up(cell, me)
    with stall(cell, me):
        serve_elsewhere(cell, me)
    if not hangs_up_first:
        hang_up(cell, me)
    assert ended(cell, me).endswith(GIVEN_UP)
    assert cell.get(me, b"k") == b"new" and cell.ask(cell.master(), b"LLEN list") == b":1\r\n"


def test_a_message_is_not_published_late(core: str) -> None:
    cell = started(core)
    me = cell.place("follower")
    with stall(cell, me):
        pass
    hang_up(cell, me, b"PUBLISH news old")
    assert ended(cell, me) == GIVEN_UP


def test_a_write_stays_given_up_through_a_pause_of_clients(core: str) -> None:
    cell = started(core)
    me = cell.place("follower")
    cell.replicas[me].pause_clients(PAUSE_ALL)
    with stall(cell, me):
        serve_elsewhere(cell, me)
    hang_up(cell, me, b"SET k old")
    run(cell, 3_000_000)
    cell.replicas[me].pause_clients(PAUSE_NONE)
    assert ended(cell, me) == GIVEN_UP


# --- whom it leaves alone
def test_reads_of_such_a_client_are_answered(core: str, where: str) -> None:
    cell = started(core)
    me = cell.place(where)
    with stall(cell, me):
        serve_elsewhere(cell, me)
    cell.step()
    hang_up(cell, me, b"GET k", b"PING")
    assert ended(cell, me) == b"$3\r\nnew\r\n+PONG\r\n"


def test_an_open_connection_outlasts_a_stall(core: str, where: str) -> None:
    cell = started(core)
    me = cell.place(where)
    with stall(cell, me):
        pass
    cell.step()
    assert cell.ask(me, b"SET k v") == OK


def test_a_client_that_hangs_up_later_is_served(core: str, where: str) -> None:
    cell = started(core)
    me = cell.place(where)
    with stall(cell, me):
        pass
    run(cell, 700_000)
    hang_up(cell, me, b"SET k v")
    assert ended(cell, me) == OK


def test_a_short_stall_does_not_count(core: str, where: str) -> None:
    cell = started(core)
    me = cell.place(where)
    with stall(cell, me, 400_000):
        pass
    hang_up(cell, me, b"SET k v")
    assert ended(cell, me) == OK


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_master_that_remains_the_master_does_the_write(core: str, replicas: int) -> None:
    cell = started(core, replicas=replicas)
    me = cell.master()
    cell.now_us += 900_000 if replicas > 1 else 5_000_000  # the whole cell stalls
    cell.replicas[me].clock(cell.now_us, cell.wall_ms(me))
    cell.replicas = {me: cell.replicas[me]} | cell.replicas
    hang_up(cell, me, b"SET k v", *WRITES["script"])
    assert ended(cell, me) == 2 * OK


@pytest.mark.parametrize("has_replies", [True, False])
@pytest.mark.parametrize("failure", ["none", "death", "hang", "hand-over"])
@pytest.mark.parametrize("after_us", [0, 300_000, 620_000])
def test_a_writer_hangs_up_at_a_sound_replica(core: str, failure: str, has_replies: bool, after_us: int) -> None:
    cell = started(core)
    old, me = cell.master(), cell.place("follower")
    run(cell, 200_000)  # the first election is not a part of the failover
    if not has_replies:
        cell.replicas[me].mute_client(CLIENT, 2)  # CLIENT REPLY OFF
    if failure == "death":
        cell.stop(old)
    elif failure == "hang":
        del cell.replicas[old]
    elif failure == "hand-over":
        cell.replicas[old].hand_over(me)
    cell.run(after_us)
    hang_up(cell, me, b"INCR n", b"INCR n")
    assert ended(cell, me) == b":1\r\n:2\r\n" * has_replies
    assert cell.get(me, b"n") == b"2"


def test_a_follower_that_hears_nothing_does_not_take_its_sleep_for_a_stall(core: str) -> None:
    cell = started(core, patience_us=1_000_000)
    old, me = cell.master(), cell.place("follower")
    del cell.replicas[old]
    while not cell.serving():
        cell.step(max(1000, min(replica.wakeup() for replica in cell.replicas.values()) - cell.now_us))
    hang_up(cell, me, b"SET k v")
    assert ended(cell, me) == OK


@pytest.mark.parametrize("hangs_up", [True, False])
def test_a_long_pipeline_waits_after_a_stall_for_the_fin_that_may_be_behind_it(core, where, hangs_up):
    cell = started(core)
    me, filling = cell.place(where), [b"SET other " + b"x" * 1000] * 100
    with stall(cell, me):
        serve_elsewhere(cell, me)
    cell.step()
    cell.feed_client(me, b"SET k old", *filling)
    run(cell, 200_000)
    assert cell.replies[me] == b"" and cell.replicas[me].wants_client(CLIENT)
    if hangs_up:
        hang_up(cell, me, *filling)
        assert ended(cell, me) == GIVEN_UP * 201 and is_untouched(cell, me)
    else:
        cell.until(lambda: cell.replies[me] == OK * 101, 1_000_000)
        hang_up(cell, me, b"SET k last")
        assert ended(cell, me) == OK * 102


def test_a_replica_without_a_master_sleeps_while_such_a_pipeline_waits(core):
    cell = started(core, wait_master_us=10_000)
    me = cell.place("follower")
    for other in cell.others(me):
        cell.stop(other)
    run(cell, 1_500_000)
    with stall(cell, me):
        pass
    cell.step()
    cell.feed_client(me, *[b"SET other " + b"x" * 1000] * 100)
    run(cell, 20_000)
    assert cell.replies[me] == b"" and cell.replicas[me].wakeup() > cell.now_us


@pytest.mark.parametrize("is_appointed_first", [False, True])
def test_a_connection_that_writes_for_a_client_is_given_up_with_it(core: str, where: str, is_appointed_first) -> None:
    cell = started(core)
    me, principal = cell.place(where), CLIENT + 1
    cell.replicas[me].open_client(principal)
    if is_appointed_first:
        cell.replicas[me].appoint(CLIENT, principal)
    with stall(cell, me):
        serve_elsewhere(cell, me)
    cell.replicas[me].unblock_client(principal, UNBLOCK_HUNG_UP)
    cell.until(lambda: not cell.replicas[me].status()["serving"] and cell.replicas[me].status()["master"])
    if not is_appointed_first:
        cell.replicas[me].appoint(CLIENT, principal)
    assert cell.ask(me, b"SET k old") == GIVEN_UP and is_untouched(cell, me)
