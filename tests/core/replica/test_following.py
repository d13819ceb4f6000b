"""FPL.FOLLOW: a position that only its owner moves, and the log time that stands still meanwhile."""

import pytest
from tests.core.store.probes import KINDS, T
from tests.core.store.test_snapshot import load, snapshot
from tests.core.store.test_typed import new
from tests.kit.feed import Watched

from fastpaxos_live.spec.errors import ERR_POSITION, ERR_REPLICA
from fastpaxos_live.spec.limits import POSITION_BYTES_MAX
from fastpaxos_live.testing import request

CORES = pytest.mark.parametrize("core", ["cython", "python"])
NONE = b"$0\r\n\r\n"


def do(cell, line):
    return cell.do(cell.master(), *(word.replace('""', "").encode() for word in line.split()))


@CORES
def test_the_position_moves_only_from_the_expected_one(core):
    cell = Watched(core, 1).ready()
    lines = 'FPL.FOLLOW x y', 'FPL.FOLLOW "" a', "FLUSHALL", "SWAPDB 0 1", 'FPL.FOLLOW "" b', 'FPL.FOLLOW a ""'
    assert [do(cell, line) for line in lines] == [NONE, NONE, b"+OK\r\n", b"+OK\r\n", b"$1\r\na\r\n", b"$1\r\na\r\n"]
    assert do(cell, f'FPL.FOLLOW "" {"x" * (POSITION_BYTES_MAX + 1)}') == ERR_POSITION
    assert do(cell, 'FPL.FOLLOW "" ""') == NONE


@CORES
def test_a_script_moves_it_together_with_its_writes_or_not_at_all(core):
    cell = Watched(core, 1).ready()
    script = b"""
        if redis.call('FPL.FOLLOW', ARGV[1], ARGV[2]) ~= ARGV[1] then return 0 end
        if ARGV[2] == 'bad' then return redis.error_reply('ERR nothing was done') end
        return redis.call('INCR', 'n')"""
    steps = [(b"", b"1"), (b"", b"1"), (b"1", b"bad"), (b"1", b"2")]
    replies = [cell.do(1, b"EVAL", script, b"0", *step)[:2] for step in steps]
    assert replies == [b":1", b":0", b"-E", b":2"]


@CORES
def test_nothing_expires_while_there_is_a_position_even_at_another_master(core):
    cell = Watched(core).ready()
    do(cell, 'FPL.FOLLOW "" a')
    do(cell, "SET k v PX 10")
    do(cell, "HSETEX h PX 10 FIELDS 1 a 1")
    cell.run(300_000)
    do(cell, f"SET late v PXAT {cell.wall_ms(1) - 100}")
    cell.stop(cell.master())
    cell.run(20_000)
    assert do(cell, "EVAL return(redis.call('EXISTS','k','h','late')) 0") == do(cell, "EXISTS k h late") == b":3\r\n"
    do(cell, "PERSIST k")
    do(cell, 'FPL.FOLLOW a ""')
    assert do(cell, "EXISTS k h late") == b":1\r\n"


@pytest.mark.parametrize("kind", KINDS)
def test_a_snapshot_has_the_position(kind):
    probe, loaded = new(kind), new(kind)
    probe.feed(request(b"FPL.FOLLOW", b"", b"a"), T)
    assert all(load(loaded, chunk) for chunk in snapshot(probe))
    assert loaded.feed(request(b"FPL.FOLLOW", b"", b""), T) == b"$1\r\na\r\n"


def replicate(cell, line):
    script = b"redis.call('FPL.FOLLOW', '', 'replica:') return redis.call(unpack(ARGV))"
    return cell.do(cell.master(), b"EVAL", script, b"0", *line.encode().split())


@CORES
def test_a_replica_hides_what_has_expired_but_keeps_it_for_its_source(core):
    cell = Watched(core).ready()
    for line in "SET k v PX 10", "SET later v PX 2000", "HSET h b 2", "HSETEX h PX 10 FIELDS 1 a 1":
        replicate(cell, line)
    cell.run(1_000_000)
    seen = {
        "EXISTS k": b":0", "DBSIZE": b":2", "KEYS k": b"*0", "HEXISTS h a": b":0", "TTL later": b":1",
        "EVAL return(redis.call('EXISTS','k')+redis.call('DBSIZE')) 0": b":2"}
    for id in 1, 2, 3:
        assert {line: cell.do(id, *line.encode().split()).strip() for line in seen} == seen
    assert replicate(cell, "PERSIST k") == do(cell, "EXISTS k") == b":1\r\n"


@CORES
def test_a_replica_takes_writes_only_from_its_source(core):
    cell = Watched(core, 1).ready()
    replicate(cell, "RPUSH k v")
    for line in "SET a 1", "FLUSHALL", "SWAPDB 0 1", "BLPOP k 0", "EVAL return(redis.pcall('DEL','k')) 0":
        assert do(cell, line) == ERR_REPLICA, line
    assert do(cell, "PUBLISH news 1") == b":0\r\n"
    do(cell, 'FPL.FOLLOW replica: ""')
    assert do(cell, "DEL a k") == b":1\r\n"


@CORES
def test_a_replica_keeps_the_time_of_a_delivery(core):
    cell = Watched(core, 1).ready()
    replicate(cell, "XADD jobs 1-1 n 1")
    replicate(cell, "XGROUP CREATE jobs g 0")
    cell.run(2_000_000)
    replicate(cell, f"XCLAIM jobs g a 0 1-1 TIME {cell.wall_ms(1)} FORCE JUSTID")
    do(cell, 'FPL.FOLLOW replica: ""')
    assert do(cell, "XCLAIM jobs g b 1000 1-1") == b"*0\r\n"
