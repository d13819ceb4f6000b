"""No connection ends in silence if a library that sends its requests again would repeat a write."""

import pytest
from tests.kit.scenario import start

from fastpaxos_live.spec.limits import UNKNOWNS_MAX
from fastpaxos_live.spec.pushes import MARK_LISTENS
from fastpaxos_live.testing import request

CLOSED = "(error) UNKNOWN the replica has closed this connection, it is not known whether this was done"
PLACES = pytest.mark.parametrize("at", [1, 2], ids=["master", "follower"])


def heard(cell, name="a"):
    return [line.partition(": ")[2] for line in cell.lines if line.startswith(f"{name}: ")]


def with_open_requests(core, at, requests, *settings):
    """Return a cell whose disks hang, and the connection that has sent these requests."""
    cell = start(core, "3", "disks=1", *settings)
    cell.do_hold("r1", "r2", "r3")
    cell.request("a", at, f"{requests} &")
    cell.do_run("10ms")
    return cell, cell.clients["a"][1]


@PLACES
@pytest.mark.parametrize("how", ["killed", "stopped"])
def test_each_open_request_is_called_unknown(core, at, how):
    cell, conn = with_open_requests(core, at, "INCR n; INCR n; GET n")
    replica = cell.replicas[at]
    for _ in range(2):
        replica.cut_client(conn) if how == "killed" else replica.abandon_requests()
    cell.do_run("10ms")
    assert heard(cell) == [CLOSED, CLOSED, CLOSED, "disconnected"]


@pytest.mark.long(but=1)
def test_more_errors_than_a_buffer_holds_come_in_parts(core):
    cell, count = start(core, "1"), UNKNOWNS_MAX + 5
    cell.request("a", 1, "SET n 0")
    replica = cell.replicas[1]
    replica.open_client(99)
    replica.feed_client(99, request(b"INCR", b"n") * count + request(b"CLIENT", b"GETNAME"))
    while replica.counts()["calls"].get("incr", 0) < count:  # the disk is never drained
        replica.turn(cell.now_us, cell.wall_ms(1))
    replica.cut_client(99)
    parts = [part.splitlines() for part in iter(lambda: replica.drain_client(99), b"")]
    assert [len(part) for part in parts] == [UNKNOWNS_MAX, 6]
    assert [line.split()[0] for part in parts for line in part] == [b"-UNKNOWN"] * count + [b"-TRYAGAIN"]


@PLACES
def test_a_timeout_answers_the_whole_pipeline(core, at):
    cell, _ = with_open_requests(core, at, "INCR n; INCR n; INCR n", "write_timeout_us=100000")
    cell.do_run("300ms")
    assert [reply.split()[1] for reply in heard(cell)[:-1]] == 3 * ["UNKNOWN"]


def test_a_write_in_the_open_batch_has_the_same_timeout(core):
    cell, _ = with_open_requests(core, 1, "INCR n", "write_timeout_us=100000", "window=1")
    cell.request("b", 1, "INCR m &")
    cell.do_run("150ms")
    assert [reply.split()[1] for reply in heard(cell, "b")[:1]] == ["TRYAGAIN"]


@PLACES
@pytest.mark.parametrize("rest", ["BLPOP jobs 0", "CLIENT GETNAME; INCR n", ";".join(100 * ["GET n"])])
def test_the_rest_of_a_pipeline_with_writes_is_refused(core, at, rest):
    cell, _ = with_open_requests(core, at, f"INCR n; {rest}", "write_timeout_us=100000")
    cell.do_run("300ms")
    codes = [reply.split()[1] for reply in heard(cell)[:-1]]
    assert len(codes) == 2 + rest.count(";") and codes[0] == "UNKNOWN" and codes == sorted(codes, reverse=True)


@PLACES
@pytest.mark.parametrize("how", ["killed", "stopped"])
def test_a_waiter_behind_a_write_is_refused(core, at, how):
    cell = start(core, "3", "disks=1")
    cell.request("a", at, "INCR n; BLPOP jobs 0; PING &")
    cell.do_run("20ms")
    cell.replicas[at].cut_client(cell.clients["a"][1]) if how == "killed" else cell.replicas[at].refuse_requests()
    cell.do_run("20ms")
    refusal = "(error) TRYAGAIN the replica has closed this connection, nothing was done"
    assert heard(cell) == ["1", refusal, refusal, "disconnected"]


def test_errors_replace_the_replies_that_no_majority_confirms(core):
    cell = start(core, "3", "disks=1", "quorum_reads=1", "write_timeout_us=3000000")
    cell.do_cut("r1")
    cell.request("a", 1, "GET n; INCR n &")
    cell.until(lambda: "disconnected" in heard(cell))
    assert [reply.split()[1] for reply in heard(cell)[:-1]] == 2 * ["UNKNOWN"]


def test_a_read_waits_for_its_lease_check_no_longer_than_a_write_for_its_commit(core):
    cell = start(core, "3", "disks=1", "quorum_reads=1", "write_timeout_us=50000")
    cell.do_cut("r1")
    cell.request("a", 1, "GET n &")
    cell.do_run("100ms")
    assert "no majority answered" in heard(cell)[0] and cell.serving() == [1]


def test_no_error_is_written_into_a_reply(core):
    cell = start(core, "1")
    cell.request("a", 1, "SET k {x*1000}")
    replica = cell.replicas[1]
    replica.open_client(99)
    cell.do_hold("r1")
    replica.feed_client(99, request(b"GET", b"k") + request(b"INCR", b"n"))
    replica.turn(cell.now_us, cell.wall_ms(1))
    assert replica.drain_client(99, 10) == b"$1000\r\nxxx"
    replica.cut_client(99)
    assert replica.drain_client(99) == b"" and replica.is_closing(99)


@PLACES
def test_a_dismissed_client_gets_its_outcome_first(core, at):
    cell, _ = with_open_requests(core, at, "INCR n; INCR n")
    cell.replicas[at].dismiss_clients(True)
    cell.do_run("100ms")
    assert heard(cell) == []
    cell.do_release("r1", "r2", "r3")
    cell.do_run("20ms")
    assert heard(cell) == ["1", "2", "disconnected"]


def test_a_dismissal_ends_with_its_cause(core):
    cell, _ = with_open_requests(core, 1, "INCR n")
    cell.replicas[1].dismiss_clients(True)
    cell.replicas[1].dismiss_clients(False)
    cell.do_release("r1", "r2", "r3")
    cell.do_run("20ms")
    assert heard(cell) == ["1"]


def test_clients_that_have_begun_nothing_go_at_once(core):
    cell = start(core, "3", "disks=1")
    cell.request("idle", 2, "INCR n")
    cell.request("blocked", 2, "BLPOP jobs 0 &")
    cell.request("listening", 2, "PING")
    cell.replicas[2].mark_client(cell.clients["listening"][1], MARK_LISTENS)
    cell.do_run("10ms")
    cell.do_stop("r1", "r3")
    cell.do_run("1s")
    cell.request("waiting", 2, "MULTI; INCR n; EXEC &")
    cell.replicas[2].dismiss_clients(True, keeps_subscribers=True)
    cell.request("later", 2, "PING")
    cell.do_run("10ms")
    assert heard(cell, "waiting") == ["OK", "QUEUED", "disconnected"]
    assert sorted(cell.clients) == ["later", "listening"]
    cell.replicas[2].dismiss_clients(True)
    cell.do_run("10ms")
    assert not cell.clients


def test_a_write_that_never_left_gets_no_error_in_place_of_the_dismissal(core):
    cell = start(core, "3", "disks=1", "window=1", "write_timeout_us=10000000")
    cell.do_cut("r1")
    cell.request("sent", 1, "INCR n &")
    cell.request("a", 1, "INCR n &")
    cell.replicas[1].dismiss_clients(True)
    cell.until(lambda: 1 not in cell.serving())
    cell.do_run("10ms")
    assert heard(cell) == ["disconnected"] and "sent" in cell.clients


def test_a_pipeline_that_is_partly_done_is_answered_to_its_end(core):
    cell, _ = with_open_requests(core, 1, "INCR n; DBSIZE; CLIENT GETNAME; INCR n")
    cell.replicas[1].dismiss_clients(True)
    cell.do_release("r1", "r2", "r3")
    cell.do_run("20ms")
    assert heard(cell) == ["1", "1", "(nil)", "2", "disconnected"]


def test_a_long_pipeline_may_come_in_parts(core):
    reads = ";".join(300 * ["GET n"])
    cell, _ = with_open_requests(core, 1, f"INCR n; {reads}")
    cell.replicas[1].dismiss_clients(True)
    cell.do_release("r1", "r2", "r3")
    cell.do_run("20ms")
    cell.request("a", 1, reads)
    cell.request("a", 1, "INCR n")
    cell.do_run("10ms")
    assert heard(cell)[-3:] == ['"1"', "2", "disconnected"]


def test_a_long_pipeline_ends_with_a_pause(core):
    cell = start(core, "1")
    cell.request("a", 1, ";".join(300 * ["INCR n"]))
    cell.replicas[1].dismiss_clients(True)
    cell.until(lambda: not cell.clients)
    assert heard(cell)[-2:] == ["300", "disconnected"]
