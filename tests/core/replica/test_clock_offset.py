"""With a clock offset, clients see what they would in a cell whose log time is their wall time."""

import pytest
from tests.kit import CORES
from tests.kit.moves import AWAITED, Owner
from tests.kit.scenario import start

from fastpaxos_live.codec.times import shifted_chunk
from fastpaxos_live.spec.cluster import PHASE_LOADING
from fastpaxos_live.spec.formats import SNAPSHOT_MORE
from fastpaxos_live.spec.levels import LEVEL_LAG, LEVEL_MAX
from fastpaxos_live.spec.limits import FAR_MS
from fastpaxos_live.testing import request

DAY_MS = 86_400_000
pytestmark = [pytest.mark.parametrize("core", CORES)]


def shift(cell, offset_ms):
    """Change the offset, and return the cell's time."""
    cell.replica.propose_offset(offset_ms)
    cell.run(10_000)
    return cell.state.time_ms + cell.replica.cell_clock().offset_ms


@pytest.mark.parametrize("offset_ms", [DAY_MS, -DAY_MS])
def test_each_absolute_time_is_converted(core, offset_ms):
    cell = Owner(core, None)
    cell.say("SET lock 1 EX 600", "MSET b 1 c 1", "HSET h f 1 g 1")
    now = shift(cell, offset_ms)
    at = now + 600_000
    cell.say(f"SET a 1 PXAT {at}", f"PEXPIREAT b {at}", f"GETEX c PXAT {at}", f"MSETEX 1 d 1 PXAT {at}",
             f"EVAL redis.call('SET','e',1,'PXAT','{at}') 0", f"HPEXPIREAT h {at} FIELDS 1 f")
    for key in "abcde":
        assert cell.say(f"TTL {key}", f"PEXPIRETIME {key}") == [600, at]
    dump = cell.say("DUMP h")[0].encode("latin-1")
    assert at.to_bytes(8, "little") in dump
    cell.replica.feed_client(5, request(b"RESTORE", b"copy", b"%d" % at, dump, b"ABSTTL"))
    assert cell.answers(1) == ["OK"]
    assert cell.say("HTTL copy FIELDS 1 f", "HPEXPIRETIME copy FIELDS 1 f", "TTL copy") == [[600], [at], 600]
    assert cell.say("TTL lock", f"PEXPIREAT a {now}", "PEXPIREAT b 5", "EXISTS a b") == [600, 1, 1, 0]
    assert cell.say(f"PEXPIREAT c {1 << 62}", "PEXPIRETIME c") == [1, 1 << 62]
    id, [seconds, _] = cell.say("XADD s * f 1", "EVAL return␣redis.call('TIME') 0")
    assert abs(int(id.partition("-")[0]) - now) < 1000 and abs(1000 * int(seconds) - now) < 2000
    assert cell.is_intact()


@pytest.mark.parametrize("offset_ms", [DAY_MS, -DAY_MS])
def test_a_pending_entry_keeps_its_idle_time(core, offset_ms):
    cell = Owner(core, None)
    cell.say("XADD s 1 f 1", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >")
    now = shift(cell, offset_ms)
    assert 0 < cell.say("XPENDING s g - + 1")[0][0][2] < 1000
    cell.say(f"XCLAIM s g c 0 1 TIME {now - 5000}")
    dump = cell.say("DUMP s")[0].encode("latin-1")
    assert (now - 5000).to_bytes(8, "little") in dump
    cell.replica.feed_client(5, request(b"RESTORE", b"copy", b"0", dump))
    cell.answers(1)
    assert 5000 <= cell.say("XPENDING copy g - + 1")[0][0][2] < 6000
    assert str(now - 5000) in str(cell.say("XINFO STREAM copy FULL"))
    assert 0 < cell.say("XINFO CONSUMERS copy g")[0][0][5] < 1000


def test_a_move_has_one_pair_of_offsets(core):
    source, target = Owner(core), Owner(core, AWAITED)
    at = shift(source, DAY_MS) + 600_000
    source.say(f"SET {{m}}k 1 PXAT {at}", f"HSETEX {{m}}h PXAT {at} FIELDS 1 f 1")
    shift(target, DAY_MS)
    assert target.replica.cell_clock().offset_ms == 0
    for step in source.export():
        assert target.take(step._replace(value=shifted_chunk(step.value, step.keys, DAY_MS))) == PHASE_LOADING
    target.set_map(1)
    assert target.say("PEXPIRETIME {m}k", "HPEXPIRETIME {m}h FIELDS 1 f") == [at, [at]] and target.is_intact()
    shift(source, 0)
    assert not source.state.is_exporting


def test_an_offset_has_bounds(core):
    cell = Owner(core, None)
    with pytest.raises(ValueError, match="no clock offset"):
        cell.replica.propose_offset(FAR_MS)


def test_a_master_that_only_inherits_the_new_offset_keeps_a_lock(core):
    """Its clock begins before it applies that entry."""
    cell = start(core, "3", "disks=1", "r2.election_us=1000", "r3.election_us=5000000")
    cell.request("a", 1, "SET lock 1 EX 600")
    for id in 2, 3:  # as their hosts do
        assert cell.replicas[id].copy_clock(cell.wall_ms(1), cell.now_us)
    for name in "r1", "r2", "r3":
        cell.do_clock(name, "+1d")
    cell.do_lose("ACK")
    cell.replicas[1].propose_offset(DAY_MS)
    cell.do_run("20ms")
    cell.do_stop("r1")
    assert cell.replicas[2].cell_clock().offset_ms == 0
    cell.do_deliver()
    cell.do_wait("r2")
    cell.request("b", 2, "EXISTS lock")
    assert cell.replicas[2].cell_clock().offset_ms == DAY_MS and cell.lines[-1] == "b: 1"


def test_a_successor_with_a_fast_clock_shortens_no_time_to_live(core):
    cell = start(core, "3", "disks=1")
    cell.request("a", 1, "SET lock 1 PX 60000")
    assert cell.replicas[2].copy_clock(cell.wall_ms(1), cell.now_us)
    cell.do_clock("r2", "+800ms")
    cell.do_hand_over("r1", "r2")
    cell.do_wait("r2")
    cell.request("b", 2, "PTTL lock")
    assert int(cell.lines[-1].removeprefix("b: ")) > 59_800


@pytest.mark.parametrize("slow", [1, 2])
def test_an_election_that_served_nobody_hides_no_lag(core, slow):
    cell = start(core, "3", "disks=1")
    for _ in range(2):  # so that all have stored the level as chosen
        cell.request("a", 1, "SET k v")
    cell.do_stop("r1", "r2", "r3")
    cell.ahead_ms[3 - slow] = DAY_MS  # the downtime, which the slow clock has missed
    cell.do_lose("ACCEPT", "HEARTBEAT")
    for name in "r1", "r2":
        cell.do_start(name)
    cell.until(lambda: cell.replicas[1].cell_clock().base_ms)
    first = cell.replicas[1].cell_clock()
    cell.until(lambda: cell.replicas[1].cell_clock() != first)
    cell.do_deliver()
    assert cell.replicas[cell.master(1, 2)].status()["clock_refused_ms"] == pytest.approx(DAY_MS, abs=10_000)


def restart_with_lag(core, level=LEVEL_MAX):
    """Return a cell that was down for a day, and its master. The clock of r2 has missed that day, and r3 stays down."""
    cell = start(core, "3", "disks=1", f"level_max={level}")
    for line in "SET old 1 EX 1000000", "XADD s 1 f 1", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >":
        cell.request("a", 1, line)
    cell.do_stop("r1", "r2", "r3")
    cell.ahead_ms[1] = cell.ahead_ms[3] = DAY_MS
    cell.more["level_max"] = LEVEL_MAX
    return cell, elect(cell, 1, 2)


def elect(cell, *ids):
    for id in ids:
        cell.do_start(f"r{id}")
    cell.until(lambda: any(cell.replicas[id].status()["serving"] for id in ids))
    return cell.master(*ids)


@pytest.mark.parametrize(("down_ms", "is_held"), [(0, True), (500_000, True), (700_000, False)])
def test_a_later_master_counts_only_the_downtime_beyond_the_lag(core, down_ms, is_held):
    cell, master = restart_with_lag(core)
    cell.request("b", master, "SET lock 1 EX 600")
    cell.do_stop("r1", "r2")
    cell.ahead_ms[1] = cell.ahead_ms[3] = DAY_MS + down_ms
    master = elect(cell, 1, 3)
    assert cell.replicas[master].status()["clock_relied_on"]
    cell.request("c", master, "EXISTS lock")
    assert cell.lines[-1] == f"c: {is_held:d}"


def test_a_master_with_a_copy_of_the_last_clock_loses_no_time(core):
    cell, master = restart_with_lag(core)
    cell.request("b", master, "SET lock 1 PX 3000")
    lag_ms, other = cell.replicas[master].status()["clock_lag_ms"], 3 - master
    clock = cell.replicas[master].cell_clock()
    cell.run(2_000_000)
    time_ms = clock.base_ms + (cell.now_us - clock.base_us) // 1000
    assert cell.replicas[other].copy_clock(time_ms, cell.now_us, cell.replicas[master].status()["sequence_number"])
    cell.do_hand_over(f"r{master}", f"r{other}")
    cell.do_wait(f"r{other}")
    cell.request("c", other, "PTTL lock")
    assert 0 < int(cell.lines[-1].removeprefix("c: ")) <= 1000
    assert cell.replicas[other].status()["clock_lag_ms"] == lag_ms


def test_an_epoch_that_began_below_the_level_logs_its_lag_before_the_next_write(core):
    cell, master = restart_with_lag(core, level=LEVEL_LAG - 1)  # its first epoch comes before the rise
    cell.do_start("r3")
    cell.request("b", master, "SET lock 1 EX 600")
    cell.do_stop("r1", "r2", "r3")
    cell.request("c", elect(cell, 1, 3), "EXISTS lock")
    assert cell.lines[-1] == "c: 1"


def test_a_snapshot_under_way_lacks_the_lag_of_a_later_epoch(core):
    cell = start(core, "3", "disks=1")
    other = cell.replicas[2]
    cell.replicas[1].propose_offset(1)
    cell.until(lambda: other.cell_clock().offset_ms)
    cell.until(other.begin_snapshot)
    cell.ahead_ms[3] = DAY_MS
    cell.do_stop("r1")
    cell.until(lambda: other.status()["clock_lag_ms"])
    while other.step_snapshot().state == SNAPSHOT_MORE:
        pass
    assert not other.fault()


def test_the_next_offset_ends_the_lag(core):
    cell, master = restart_with_lag(core)
    assert cell.replicas[master].status()["clock_lag_ms"] == pytest.approx(DAY_MS, abs=10_000)
    cell.replicas[master].propose_offset(DAY_MS)
    cell.request("b", master, "SET lock 1 EX 600")
    cell.request("b", master, "SET other 1")
    assert cell.replicas[master].status()["clock_lag_ms"] == 0
    cell.do_stop("r1", "r2")
    cell.ahead_ms[1] = cell.ahead_ms[3] = DAY_MS + 700_000
    master = elect(cell, 1, 3)
    cell.request("c", master, "EXISTS lock")
    assert cell.lines[-1] == "c: 0"


def test_the_time_goes_on_from_an_entry_that_a_lagging_master_takes_over(core):
    cell = start(core, "3", "disks=1")
    cell.request("a", 1, "SET k v")
    cell.run(2_000_000)
    cell.do_lose("ACK")
    cell.request("a", 1, "SET short 1 PX 500 &")
    cell.run(10_000)
    cell.do_stop("r1", "r2", "r3")
    cell.do_deliver()
    cell.ahead_ms[2] = -DAY_MS
    master = elect(cell, 1, 2)
    cell.request("b", master, "EXISTS short")
    cell.run(700_000)
    cell.request("b", master, "EXISTS short")
    assert [line for line in cell.lines if line.startswith("b: ")] == ["b: 1", "b: 0"]


@pytest.mark.parametrize(("line", "relies"), [
    *((line, True) for line in ("SET k 1", "TTL old", "XPENDING s g - + 1", "EVAL_RO return(redis.call('TIME')) 0")),
    *((line, False) for line in ("GET old", "TTL missing", "PEXPIRETIME old"))])
def test_a_write_or_a_reply_with_the_time_ends_the_right_to_catch_up(core, line, relies):
    cell, master = restart_with_lag(core)
    assert not cell.replicas[master].status()["clock_relied_on"]
    cell.request("b", master, line)
    assert cell.replicas[master].status()["clock_relied_on"] == relies


def test_only_a_master_advances_its_clock(core):
    cell = start(core, "3", "disks=1")
    cell.request("a", 1, "SET lock 1 EX 600")
    for id, found in (2, "a: 1"), (1, "a: 0"):
        assert cell.replicas[id].advance_clock(DAY_MS) == (id == 1)
        cell.request("a", 1, "EXISTS lock")
        assert cell.lines[-1] == found
    cell.do_hold("r1", "r2", "r3")
    cell.request("a", 1, "SET lock 1 EX 600 &")
    assert not cell.replicas[1].advance_clock(DAY_MS), "that lock would end at once"
    with pytest.raises(ValueError, match="no clock reaches"):
        cell.replicas[1].advance_clock(FAR_MS)


@pytest.mark.parametrize(("line", "counts"), [
    *((line, True) for line in (
        "SET k 1 EX 9", "PSETEX k 9000 1", "EXPIRE k 9", "GETEX k EX 9", "MSETEX 1 k 1 EX 9", "HEXPIRE h 9 FIELDS 1 f",
        "HSETEX h EX 9 FIELDS 1 f 1", "HGETEX h EX 9 FIELDS 1 f", "EVAL redis.call('SET','k',1,'EX',9) 0")),
    *((line, False) for line in ("SET k 1", f"EXPIREAT k {1 << 33}", f"HEXPIREAT h {1 << 33} FIELDS 1 f"))])
def test_each_time_to_live_is_noted(core, line, counts):
    cell = Owner(core, None)
    cell.say("SET k 1", "HSET h f 1", line)
    status = cell.replica.status()
    assert status["timed_epoch"] == (status["epoch"] if counts else 0)
