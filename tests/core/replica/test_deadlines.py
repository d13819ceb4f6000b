"""In an outage, a replica answers before a client with default settings sends its request again."""

from dataclasses import replace

import pytest
from tests.kit.hand import CLIENT, Cell
from tests.kit.solo import cell_of

from fastpaxos_live.config.cell import Limits, replica_config
from fastpaxos_live.spec.formats import ACCEPT, BUSY, PROPOSE, STREAM_DATA
from fastpaxos_live.spec.limits import PAUSE_ALL, PAUSE_NONE
from fastpaxos_live.testing import request

PROMISED_US = 4_000_000
STEP_US = 20_000
REQUESTS = {
    "write": [b"INCR n"],
    "read": [b"GET n"],
    "script": [b"EVAL \"return redis.call('INCR', 'n')\" 0"],
    "transaction": [b"WATCH n", b"MULTI", b"INCR n", b"EXEC"],
    "pipeline": [b"INCR n", b"KEYS *", b"BLPOP list 0", b"INCR n"] * 3,
}


def started(core, limits=None, **more):
    """Return a cell with the time-outs that these limits give a real one."""
    real = replica_config(replace(cell_of(3), limits=limits or Limits()), "r1", seed=1)
    times = {name: us for name, us in real.items() if name.startswith(("wait_", "write_"))}
    return Cell(core, **times | {"quorum_reads": True, "redirect": 2} | more).ready()


def run(cell, us):
    for _ in range(us // STEP_US):
        cell.step(STEP_US)


def errors(cell, me):
    return [line.split()[0] for line in cell.replies[me].splitlines() if line.startswith(b"-")]


def is_answered(cell, me, requests):
    return cell.replies[me].count(b"\r\n") == len(requests) or cell.replicas[me].is_closing(CLIENT)


@pytest.mark.parametrize("name", REQUESTS)
@pytest.mark.parametrize("later_us", [0, 800_000])
def test_each_request_is_answered_in_time(core, where, name, later_us):
    cell = started(core)
    me = cell.place(where)
    cell.isolate(me)
    run(cell, later_us)
    cell.feed_client(me, *REQUESTS[name])
    run(cell, PROMISED_US)
    assert is_answered(cell, me, REQUESTS[name])
    assert {*errors(cell, me)} <= {b"-UNKNOWN", b"-TRYAGAIN", b"-CLUSTERDOWN"}
    assert errors(cell, me) or name == "read"


def test_a_master_that_has_not_resigned_yet_answers_in_time(core):
    cell = started(core, patience_us=10_000_000, window=1)
    me = cell.master()
    cell.isolate(me)
    for client, line in enumerate([b"INCR n", b"INCR n", b"GET n", *REQUESTS["script"]], 10):
        feed_other(cell, me, client, line)
    run(cell, PROMISED_US)
    assert sorted(errors(cell, me)) == [b"-TRYAGAIN"] * 3 + [b"-UNKNOWN"]


def test_the_time_in_a_pipeline_counts(core, where):
    cell = started(core)
    me = cell.place(where)
    cell.feed_client(me, b"BLPOP list 2", b"INCR n")
    run(cell, 1_960_000)
    cell.isolate(me)
    run(cell, PROMISED_US - 1_960_000)
    assert cell.replies[me].startswith(b"*-1\r\n-UNKNOWN this replica hears no majority")


def test_a_pipeline_waits_once_though_it_is_read_in_parts(core):
    cell = started(core)
    me = cell.place("follower")
    cell.isolate(me)
    cell.replicas[me].close_peer(cell.master(), 1)
    run(cell, 100_000)
    cell.feed_client(me, b"INCR n")
    run(cell, PROMISED_US)
    cell.feed_client(me, b"INCR n")
    cell.step()
    assert errors(cell, me) == [b"-CLUSTERDOWN"] * 2


# --- a log that commits nothing
WRITES = [name for name in REQUESTS if name != "read"]


def stalled(core, where, limits=None, **more):
    """Return a cell whose followers answer, but whose disks finish nothing, and the replica to ask."""
    cell = started(core, limits, **more)
    me = cell.place(where)
    cell.held = {*cell.others(cell.master())}
    return cell, me


def feed_other(cell, me, client, line):
    cell.replicas[me].open_client(client)
    cell.replicas[me].feed_client(client, line + b"\r\n")
    cell.step()


@pytest.mark.parametrize("name", WRITES)
def test_writes_are_answered_in_time_while_the_log_commits_nothing(core, where, name):
    cell, me = stalled(core, where)
    cell.feed_client(me, *REQUESTS[name])
    run(cell, PROMISED_US)
    assert is_answered(cell, me, REQUESTS[name])
    assert b"-UNKNOWN" in errors(cell, me) and {*errors(cell, me)} <= {b"-UNKNOWN", b"-TRYAGAIN"}


def test_writes_that_wait_for_a_stalled_log_are_not_done(core):
    cell, me = stalled(core, "master", window=1)
    for client, line in enumerate([b"INCR n", b"INCR n", *REQUESTS["script"]], 10):
        feed_other(cell, me, client, line)
    run(cell, PROMISED_US)
    assert cell.replies[me].count(b"-TRYAGAIN the log does not advance, ") == 2 and len(errors(cell, me)) == 3
    cell.held = set()
    assert cell.ask(me, b"INCR n") == b":2\r\n"


def test_writes_are_answered_in_time_while_stalled_disks_hold_up_a_boost(core, where):
    cell = started(core, boost_us=2_000_000)
    me = cell.place(where)
    cell.until(lambda: cell.sent(PROPOSE))
    cell.held = {*cell.others(cell.master())}
    cell.feed_client(me, b"INCR n")
    run(cell, PROMISED_US)
    assert errors(cell, me)


def test_a_write_is_answered_in_time_if_the_next_master_commits_nothing(core):
    cell = started(core)
    old, asked = cell.master(), cell.others(cell.master())
    cell.isolate(old)
    cell.lose = {ACCEPT}
    for me in asked:
        cell.feed_client(me, b"INCR n")
    run(cell, PROMISED_US)
    assert cell.sent(ACCEPT) and all(errors(cell, me) for me in asked)


def test_reads_go_on_while_the_log_commits_nothing(core):
    cell, me = stalled(core, "master", window=1)
    feed_other(cell, me, 10, b"INCR n")
    cell.feed_client(me, b"INCR n")
    run(cell, PROMISED_US)
    assert sorted(errors(cell, me)) == [b"-TRYAGAIN", b"-UNKNOWN"]
    assert cell.ask(me, b"GET n") == b"$-1\r\n"


def test_a_slow_log_that_advances_is_awaited(core, where):
    cell, me = stalled(core, where, window=1)
    cell.feed_client(me, *[b"INCR n", *REQUESTS["script"]] * 2)
    began_us = cell.now_us
    while cell.replies[me].count(b"\n") < 4:
        run(cell, 2_500_000)
        held, cell.held = cell.held, set()
        for follower in held:
            cell.finish_disk(follower)
        cell.held = held
    assert cell.now_us - began_us > PROMISED_US
    assert cell.replies[me] == b":1\r\n:2\r\n:3\r\n:4\r\n"


@pytest.mark.parametrize("has_window", [True, False])
def test_a_blocking_pop_outlasts_a_stalled_log(core, where, has_window):
    cell = started(core, window=4 if has_window else 1)
    me, master = cell.place(where), cell.master()
    cell.ask(me, b"RPUSH list a")
    cell.replies[me], cell.held = b"", {*cell.others(master)}
    feed_other(cell, master, 10, b"INCR n")
    cell.feed_client(me, b"BLPOP list 0")
    cell.run(5000)
    feed_other(cell, master, 11, b"INCR n")
    run(cell, PROMISED_US)
    assert errors(cell, master) == [b"-UNKNOWN"] * 2
    run(cell, 3_000_000)
    cell.held = set()
    cell.until(lambda: cell.replies[me].endswith(b"list\r\n$1\r\na\r\n"))


def test_client_pause_outlasts_a_stalled_log(core, where):
    cell, me = stalled(core, where)
    master = cell.master()
    feed_other(cell, master, 10, b"INCR n")
    cell.replicas[master].pause_clients(PAUSE_ALL)
    cell.feed_client(me, b"INCR n")
    run(cell, 6_000_000)
    cell.held = set()
    run(cell, 100_000)
    cell.replicas[master].pause_clients(PAUSE_NONE)
    cell.until(lambda: cell.replies[me].endswith(b":2\r\n"))


def test_a_long_entry_has_more_time(core):
    cell, me = stalled(core, "master", value_bytes_max=32 << 20)
    cell.replicas[me].feed_client(CLIENT, request(b"SET", b"k", bytes(12 << 20)))
    run(cell, 5_500_000)
    cell.held = set()
    cell.until(lambda: cell.replies[me])
    assert cell.replies[me] == b"+OK\r\n"


def test_an_announced_long_step_has_more_time(core):
    cell, me = stalled(core, "master", busy_us_max=2_500_000, step_cost_max=10_000)
    cell.feed_client(me, b"EVAL \"for i = 1, 20000 do end return redis.call('INCR', 'n')\" 0")
    run(cell, 6_000_000)
    assert cell.sent(BUSY)
    cell.held = set()
    cell.until(lambda: cell.replies[me])
    assert cell.replies[me] == b":1\r\n"


def test_a_longer_time_out_is_kept_for_a_stalled_log(core, where):
    cell, me = stalled(core, where, Limits(write_timeout_ms=20_000))
    cell.feed_client(me, b"INCR n")
    run(cell, 12_000_000)
    cell.held = set()
    cell.until(lambda: cell.replies[me])
    assert cell.replies[me] == b":1\r\n"


# --- what is no outage
def test_an_old_request_outlasts_a_usual_failover(core):
    cell = started(core, patience_us=1_000_000)
    old, me = cell.master(), cell.place("follower")
    cell.lose = {STREAM_DATA}
    cell.feed_client(me, b"INCR n")
    run(cell, 5_000_000)
    cell.lose = set()
    cell.isolate(old)
    cell.until(lambda: cell.replies[me])
    assert cell.replies[me] == b":1\r\n"


def test_a_replica_that_was_paused_first_looks_for_the_master(core):
    cell = started(core)
    me = cell.place("follower")
    paused = cell.replicas.pop(me)
    run(cell, 6_000_000)
    cell.replicas[me] = paused
    paused.turn(cell.now_us, cell.wall_ms(me))
    assert cell.ask(me, b"INCR n") == b":1\r\n"


@pytest.mark.parametrize("limits", [Limits(write_timeout_ms=20_000), Limits(wait_master_ms=20_000)])
def test_a_longer_time_out_is_kept(core, limits):
    cell = started(core, limits)
    me = cell.master()
    cell.isolate(me)
    cell.feed_client(me, b"INCR n")
    run(cell, 9_000_000)
    assert not cell.replies[me]
