"""FPL.FOLLOW: a position that only its owner moves, and the log time that stands still meanwhile."""

import pytest
from tests.core.store.probes import KINDS, T
from tests.core.store.test_snapshot import load, snapshot
from tests.core.store.test_typed import new
from tests.kit.feed import Watched

from fastpaxos_live.spec.errors import ERR_POSITION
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
