"""Fields that expire, in a cell: reads at their deadline, events, WATCH, scripts and levels."""

import pytest
from tests.core.replica.test_events import listening, told
from tests.core.store.test_typed import ask, new
from tests.kit.feed import Watched

from fastpaxos_live.reference.commands.cost import cost
from fastpaxos_live.spec import events
from fastpaxos_live.spec.errors import ERR_LEVEL
from fastpaxos_live.spec.levels import LEVEL_FIELDS
from fastpaxos_live.testing import request

pytestmark = pytest.mark.parametrize("core", ["cython", "python"])


def do(cell, line):
    return cell.do(1, *line.encode().split())


def with_deadlines(core):
    cell = listening(core)
    assert told(cell, "HSETEX h PX 1000 FIELDS 1 a 1") == ["new h", "hset h", "hexpire h"]
    assert told(cell, "HSETEX h PX 2000 FIELDS 1 b 1") == ["hset h", "hexpire h"]
    return cell


def test_an_idle_master_removes_fields_and_at_last_the_key(core):
    cell, seen = with_deadlines(core), []
    assert cell.replicas[1].status()["timed_hashes"] == {0: 1}
    for count in 1, 3:
        cell.until(lambda count=count: seen.extend(cell.changes(1)) or len(seen) == count)
    assert [events.NAMES[one.event] for one in seen] == ["hexpired", "hexpired", "del"]
    assert (do(cell, "DBSIZE"), cell.replicas[1].counts()["expired_fields"]) == (b":0\r\n", 2)


def reach_deadline(cell):
    deadline = int(do(cell, "HPEXPIRETIME h FIELDS 1 a").split(b":")[1])
    do(cell, f"SET other 1 PXAT {deadline - 5}")  # an idle master logs the time only once in a heartbeat
    cell.until(lambda: cell.wall_ms(1) >= deadline)
    assert [one.key for one in cell.changes(1) if one.event == events.EVENT_HEXPIRED] == []


def test_no_read_shows_a_field_after_its_deadline(core):
    cell = with_deadlines(core)
    reach_deadline(cell)
    assert do(cell, "HLEN h") == b":1\r\n"


def test_fields_are_removed_after_the_operations_of_their_log_entry(core):
    """The removal takes versions, and the master may have run those operations on its copies already."""
    cell = with_deadlines(core)
    reach_deadline(cell)
    assert told(cell, "SET other 2")[-2:] == ["set other", "hexpired h"]


def test_a_field_that_expires_fails_a_transaction(core):
    cell = with_deadlines(core)
    assert [do(cell, line)[:1] for line in ("WATCH h", "MULTI", "SET k 1")] == [b"+"] * 3
    cell.until(lambda: cell.changes(1))
    assert do(cell, "EXEC") == b"*-1\r\n"


def test_a_script_sees_fields_expire_in_its_own_time(core):
    cell = with_deadlines(core)
    script = b"redis.call('HSET', 'h', 'c', 1) return redis.call('HSETNX', 'h', 'a', 2)"
    assert cell.do(1, b"EVAL", script, b"0") == b":0\r\n"
    reach_deadline(cell)
    assert cell.do(1, b"EVAL", script, b"0") == b":1\r\n"
    assert do(cell, "HMGET h a") + do(cell, "HTTL h FIELDS 1 a") == b"*1\r\n$1\r\n2\r\n*1\r\n:-1\r\n"


def test_a_lower_level_refuses_the_commands_also_in_a_script(core):
    """These stand for the commands of a future level: none is above the lowest level that serves."""
    cell = Watched(core, 1, level_stored=LEVEL_FIELDS - 1, level_max=LEVEL_FIELDS - 1)
    cell.start().master()
    cell.until(lambda: cell.replicas[1].levels().current == LEVEL_FIELDS - 1)
    assert do(cell, "HSETEX h FIELDS 1 a 1") == ERR_LEVEL
    script = b"redis.call('HSET', 'h', 'a', 1) redis.call('HEXPIRE', 'h', 1, 'FIELDS', 1, 'a')"
    assert cell.do(1, b"EVAL", script, b"0").startswith(ERR_LEVEL[:-2])
    assert do(cell, "EXISTS h") == b":0\r\n"


def test_estimates_count_the_fields_with_deadlines(core):
    probe, names = new({"cython": "compiled", "python": "reference"}[core]), [f"f{number}" for number in range(500)]
    ask(probe, f"HSET h {' v '.join(names)} v")
    delete, draw = (probe.encode(request(*line.encode().split()))[1] for line in (
        f"HDEL h {' '.join(names)}", "HRANDFIELD h"))
    bound, price = probe.bound(draw), core == "python" and cost(probe._dbs, delete)
    ask(probe, f"HEXPIRE h 100 FIELDS 500 {' '.join(names)}")
    assert probe.bound(draw) > 10 * bound
    assert core != "python" or cost(probe._dbs, delete) > 3 * price  # the compiled probe shows no cost
