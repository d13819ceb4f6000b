"""A replica that knows of no majority answers before a client with default settings sends its request again."""

from dataclasses import replace

import pytest
from tests.kit.hand import CLIENT, Cell
from tests.kit.solo import cell_of

from fastpaxos_live.config.cell import Limits, replica_config
from fastpaxos_live.spec.formats import STREAM_DATA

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
    for client, request in enumerate([b"INCR n", b"INCR n", b"GET n", *REQUESTS["script"]], 10):
        cell.replicas[me].open_client(client)
        cell.replicas[me].feed_client(client, request + b"\r\n")
        cell.step()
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


def test_slow_disks_are_awaited_while_a_majority_is_heard(core, where):
    cell = started(core)
    me = cell.place(where)
    cell.held = {*cell.others(cell.master())}
    cell.feed_client(me, b"INCR n")
    run(cell, 6_000_000)
    cell.held = set()
    cell.until(lambda: cell.replies[me])
    assert cell.replies[me] == b":1\r\n"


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
