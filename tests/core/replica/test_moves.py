"""Keys on their way from one cell to another: the export, its parts at the target, and what may happen meanwhile."""

from functools import cache
from itertools import product
from random import Random

import pytest
from tests.kit.hand import WALL_MS
from tests.kit.moves import AWAITED, OWN, THEIRS, WANTED, Owner

from fastpaxos_live.codec.chunks import entries_of, entry_encode, piece_encode
from fastpaxos_live.codec.ops import op_encode
from fastpaxos_live.host.cluster.reign import Step, steps_encode
from fastpaxos_live.spec.cluster import (
    PHASE_LOADING,
    PHASE_SWEEPING,
    STEP_KEYS,
    STEP_MAP,
    STEP_WRITES,
    WRITE_BYTES,
)
from fastpaxos_live.spec.collections import TYPE_LIST, TYPE_SET
from fastpaxos_live.spec.eviction import POLICIES
from fastpaxos_live.spec.formats import FORM_COLLECTION, SNAPSHOT_LAST, SNAPSHOT_MORE
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.operations import OP_DEL, OP_FLUSH

CORES = "cython", "python"
LATER = WALL_MS + 10**8
VALUE = "v" * 1000


def _filled(tag, count, size):
    # Returns the requests for a key of each type with that many members.
    members = [f"{at:0{size}}" + "x" for at in range(count)]
    words, pairs = " ".join(members), " ".join(f"{at} {member}" for at, member in enumerate(members))
    return [
        f"RPUSH {tag}list {words}", f"SADD {tag}set {words}", f"ZADD {tag}zset {pairs}", f"HSET {tag}hash {pairs}",
        f"HSET {tag}timed {pairs}", f"HPEXPIREAT {tag}timed {LATER} FIELDS 2 0 1", f"PEXPIREAT {tag}timed {LATER + 5}",
        f"PEXPIREAT {tag}list {LATER}", *(f"XADD {tag}stream 1-{at} f {one}" for at, one in enumerate(members)),
        f"XGROUP CREATE {tag}stream g 0", f"XREADGROUP GROUP g c COUNT 2 STREAMS {tag}stream >"]  # fmt: skip


def _reads(tag):
    return [
        f"LRANGE {tag}list 0 -1", f"SORT {tag}set ALPHA", f"ZRANGE {tag}zset 0 -1 WITHSCORES", f"HGETALL {tag}hash",
        f"HGETALL {tag}timed", f"HPEXPIRETIME {tag}timed FIELDS 3 0 1 2", f"PEXPIRETIME {tag}timed",
        f"PEXPIRETIME {tag}list", f"XINFO STREAM {tag}stream FULL COUNT 0"]  # fmt: skip


def _writes(tag):
    return [
        f"LMOVE {tag}list {tag}list LEFT RIGHT", f"SPOP {tag}set", f"ZPOPMIN {tag}zset", f"HINCRBY {tag}hash n 1",
        f"HPEXPIRE {tag}timed 900000 FIELDS 1 2", f"XADD {tag}stream * f v", f"BLPOP {tag}list 0",
        f"XREADGROUP GROUP g d COUNT 1 STREAMS {tag}stream >"]  # fmt: skip


def _succeed(cell, *lines):
    assert [reply for reply in cell.say(*lines) if str(reply).startswith("-E")] == []


def _pair(core, **more):
    return Owner(core, **more), Owner(core, AWAITED)


# --- a whole copy
@cache
def _copied(source_core, target_core, **more):
    source, target = Owner(source_core, **more), Owner(target_core, AWAITED, **more)
    _succeed(
        source, *_filled("{m}S", 8, 3), *_filled("{m}L", 140, 1100), "SET {m}n 5", f"SETRANGE {{m}}long 200000 {VALUE}",
        "PFADD {m}hll a b", "XGROUP CREATE {m}empty g $ MKSTREAM", "SET stays 1", "SELECT 15", "SET {m}n far EX 999",
        "SELECT 0")  # fmt: skip
    [session] = source.say("FPL.SESSION OPEN")
    pieces = 0
    for number, part in enumerate(source.export(), 1):
        target.load(part)
        pieces += sum(entry.is_piece for entry in entries_of(part.value, part.keys))
        if number % 2:
            _succeed(
                source, *_writes("{m}S"), *_writes("{m}L"), "INCR stays", f"FPL.SESSION {session} {number} INCR {{m}}n",
                "MULTI", "APPEND {m}long x", "SPOP {m}Lset 2", "EXEC", "PFADD {m}hll c", "COPY {m}n {m}n DB 3 REPLACE",
                "EVAL redis.call('SPOP','{m}Lset')␣redis.call('INCR','stays')␣redis.call('INCR','{m}n') 0")  # fmt: skip
    assert pieces > 10
    while (part := source.writes(20_000)).value:
        target.load(part)
    reads = [*_reads("{m}S"), *_reads("{m}L"), "MGET {m}n {m}long {m}hll", "XINFO GROUPS {m}empty"]
    reads += ["OBJECT ENCODING {m}n", "SELECT 3", "GET {m}n", "SELECT 15", "GET {m}n", "PEXPIRETIME {m}n", "SELECT 0"]
    reads += ["FPL.VERSION {m}empty", "FPL.VERSION {m}n"]
    target.serve()
    (*there, one, other), (*here, new_one, new_other) = source.say(*reads), target.say(*reads)
    assert here == there
    assert new_one > one and new_other > other
    assert target.keys() == source.keys() - 1 and target.is_intact() and source.is_intact()
    source.give()
    source.sweep()
    assert source.keys() == 1
    return target.replica.status()["state_sum"], target.replica.memory()["store"], new_one, new_other


@pytest.mark.parametrize(("source", "target"), [*product(CORES, CORES)])
def test_all_types_arrive_with_the_writes_during_their_copy(source, target):
    assert _copied(source, target) == _copied("cython", "cython")


def test_the_effect_of_the_steps_stays():
    # The steps are in the log, so replicas of all releases with level 3 must agree on this.
    state_sum, _, *versions = _copied("cython", "cython", level_max=5, level_stored=5)  # level 6 has other digests
    assert (state_sum, versions) == (16607860542066485829, [263, 438])


def test_the_target_restarts_in_the_middle_of_each_collection(core):
    source, target, steady = Owner("cython"), Owner(core, AWAITED), Owner(core, AWAITED)
    _succeed(source, *_filled("{m}", 130, 1100))
    for part in source.export():
        steady.load(part)
        snapshot = target.snapshot()
        target.load(part)  # into a collection that the snapshot has yet to write
        target.restart(snapshot)
    for cell in target, steady:
        cell.serve()
        assert cell.say(*_reads("{m}")) == source.say(*_reads("{m}")) and cell.is_intact()
    assert target.replica.memory()["entries"] == steady.replica.memory()["entries"]


def test_followers_of_the_target_have_the_same_keys(core):
    source, target = Owner(core), Owner(core, AWAITED, 3)
    _succeed(source, *_filled("{m}", 130, 3))
    target.load(*source.export())
    _succeed(source, *_writes("{m}"))
    target.load(source.writes())
    target.settle()
    assert len({(one.status()["keys"], one.status()["state_sum"]) for one in target.replicas.values()}) == 1


@pytest.mark.long
def test_steady_writes_at_the_target_do_not_keep_out_a_large_value(core):
    size = 40 << 20
    source, target = Owner("cython", value_bytes_max=size), Owner(core, AWAITED, 3)
    source.say(f"SETRANGE {{m}} {size - 1} x")
    [part], before = source.export(), target.state
    target.post("INCR own")
    target.replica.propose_steps(steps_encode(before, [part]))
    for _ in range(20):
        target.step()
        target.post("INCR own")
    assert target.state.steps == before.steps + 1
    target.serve()
    assert target.answers(21) + target.say("STRLEN {m}") == [*range(1, 22), size]


# --- expiry
def test_a_write_that_is_yet_to_come_renews_what_has_expired_at_the_target(core):
    source, target = _pair(core)
    source.say("SET {m}k v PX 100", "SET {m}ends v PX 100", "HSET {m}h f v g v", "HPEXPIRE {m}h 100 FIELDS 1 f")
    target.say("SET own v PX 100")
    target.load(*source.export())
    source.say("PERSIST {m}k", "HPERSIST {m}h FIELDS 1 f")
    target.wait_ms(500)
    assert (target.stored(), target.say("GET own")) == (4, [None])
    target.load(source.writes(1), source.writes(1))
    source.wait_ms(200)
    source.say("SET {m}late v")
    target.load(source.writes(), source.writes())
    assert target.stored() == 3  # the source has passed those deadlines
    target.serve()
    assert target.say("GET {m}k", "HGET {m}h f", "GET {m}ends") == ["v", "v", None]


def test_a_write_sees_what_had_expired_at_the_source(core):
    source, target = _pair(core)
    source.say("SET {m}n 5 PX 100", "HSET {m}h f 5 g 5", "HPEXPIRE {m}h 100 FIELDS 1 f")
    target.load(*source.export())
    source.wait_ms(200)
    source.say("INCR {m}n", "HINCRBY {m}h f 1")
    target.load(source.writes())
    target.serve()
    assert target.say("GET {m}n", "TTL {m}n", "HGET {m}h f") == ["1", -1, "1"]


def test_the_target_removes_expired_keys_once_it_has_stopped_loading(core):
    cell = Owner(core, AWAITED)
    cell.say("SET own v PX 100")
    cell.wait_ms(200)
    assert cell.say("DBSIZE", "KEYS *", "WATCH own") == [0, [], "OK"] and cell.stored() == 1
    cell.give()
    cell.until(lambda: not cell.stored(), 100_000)


def _with_expired_fields(core):
    source, target = _pair(core)
    for cell, names in (source, [f"{{m}}{at}" for at in range(600)]), (target, ["own", "other", "whole"]):
        cell.say(*(f"HSET {name} f v g v" for name in names))
        cell.say(*(f"HPEXPIREAT {name} {WALL_MS + 1300 + 50 * (cell is target)} FIELDS 1 f" for name in names))
    target.say(f"HPEXPIREAT whole {WALL_MS + 1350} FIELDS 1 g")
    target.load(*source.export())
    assert target.say("HLEN own") == [2]
    target.wait_ms(400)
    return target


def test_a_hash_of_the_target_with_an_expired_field_can_be_watched():
    cells = [_with_expired_fields(core) for core in CORES]
    for cell in cells:
        assert cell.say("WATCH own", "MULTI", "HLEN own", "EXEC")[-1] == [1]
        [version] = cell.say("FPL.VERSION other")
        cell.say(f"FPL.MULTIOP IF VERSION other = {version} THEN 2 DEL other")
        assert cell.keys() == 601 and cell.is_intact()
    assert len({(cell.replica.status()["state_sum"], cell.state.stamp) for cell in cells}) == 1


# --- memory
def test_evictions_at_the_source_reach_the_target(core):
    source, target = _pair(core, memory_bytes_max=100_000, eviction=POLICIES["allkeys-random"])
    names = [f"{{m}}{at}" for at in range(60)]
    source.say(*(f"SET {name} {VALUE}" for name in names))
    parts = source.export()
    for at in range(100):
        source.say(f"SET stays{at} {VALUE}")
    target.load(*parts, source.writes())
    target.serve()
    left = source.say("MGET " + " ".join(names))
    assert target.say("MGET " + " ".join(names)) == left and {*left[0]} == {None, VALUE}


def test_the_source_evicts_nothing_while_it_holds_writes(core):
    cell = Owner(core, eviction=POLICIES["allkeys-random"])
    cell.say(*(f"SET {{m}}{at} {VALUE}" for at in range(60)))
    cell.replica.hold_writes(True)
    cell.replica.limit_memory(50_000)
    cell.take(Step())
    assert cell.keys() == 60
    cell.replica.hold_writes(False)
    cell.until(lambda: cell.keys() < 50, 500_000)


@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-random", "volatile-ttl", "noeviction"])
def test_a_full_target_keeps_the_foreign_keys(core, policy):
    source, target = Owner(core), Owner(core, AWAITED, memory_bytes_max=50_000, eviction=POLICIES[policy])
    source.say(*(f"SET {{m}}{at} {VALUE} EX 99" for at in range(60)))
    target.say(*(f"SET own{at} {VALUE} EX 999" for at in range(20)))
    target.load(*source.export())
    own = 20 if policy == "noeviction" else 0
    target.until(lambda: target.keys() == 60 + own)
    refused, moved, *_, in_exec = target.say("SET own v", "SET {m}0 v", "MULTI", "SET {m}0 v", "EXEC")
    assert refused.startswith("-OOM") and moved.startswith("-MOVED") and in_exec == moved
    assert target.keys() == 60 + own


# --- the end of an export
def test_an_export_ends_with_too_many_writes(core):
    cell = Owner(core)
    cell.export(5000)
    for _ in range(3):  # neither those that were taken count, nor those of other slots
        cell.say(*[f"SET {{m}} {VALUE}", f"SET stays {VALUE}"] * 4)
        assert cell.state.is_exporting and cell.state.queued_bytes == len(cell.writes().value) > 4000
    cell.say(*[f"SET {{m}} {VALUE}"] * 6)
    assert (cell.state.is_exporting, cell.state.queued_bytes, cell.writes().value) == (False, 0, b"")


def test_a_long_queue_returns_the_same_writes_in_both_cores():
    def taken(core):
        cell = Owner(core)
        cell.export()
        for size in (40_000, 40_000, 10, 1_500_000, 10, 300_000):
            cell.say(f"SET {{m}} {'v' * size}")
        parts = [cell.writes(bytes_max).value for bytes_max in (1, 100_000, 1 << 30, 1 << 30)]
        assert [bool(part) for part in parts] == [True, True, True, False] and not cell.state.queued_bytes
        return parts

    assert taken("cython") == taken("python")


ENDS = {
    "gift": Owner.give, "flush": lambda cell: cell.say("FLUSHALL"), "no map": lambda cell: cell.take(Step(STEP_MAP)),
    "flush in a script": lambda cell: cell.say("EVAL redis.call('FLUSHDB') 0")}  # fmt: skip


@pytest.mark.parametrize("end", ENDS)
def test_an_export_ends_with_a_change_that_its_writes_do_not_show(core, end):
    cell = Owner(core)
    cell.take(Step(STEP_MAP, bytes([OWN]) * len(WANTED)))
    cell.say("SET {m} 1")
    parts = cell.export()
    cell.take(Step(STEP_MAP, bytes([OWN]) * len(WANTED) + b"a hint\n"))
    assert cell.state.is_exporting
    ENDS[end](cell)
    assert not cell.state.is_exporting
    assert len([*parts]) == 1 and cell.is_intact()


def test_an_export_and_a_snapshot_exclude_each_other(core):
    cell = Owner(core)
    cell.say("SET {m} 1")
    snapshot = cell.snapshot()
    assert not cell.replica.begin_export(WANTED, 1000)
    assert len([*snapshot]) > 2
    parts = cell.export()
    assert cell.replica.begin_snapshot() is None
    cell.replica.end_snapshot()  # which is not the export's
    assert [part.keys for part in parts] == [1]
    snapshot = cell.snapshot()
    cell.replica.end_export()  # nor the reverse
    cell.restart(snapshot)
    assert cell.say("GET {m}") == ["1"]


# --- invalid parts
def _keys(chunk, count):
    return Step(STEP_KEYS, chunk, 0, count, level=LEVEL_MAX)


def _write(operation, time_ms=0):
    return Step(STEP_WRITES, time_ms.to_bytes(WRITE_BYTES, "little") + operation, level=LEVEL_MAX)


def _piece(kind, *members):
    return piece_encode(kind, ((0, member, b"") for member in members), 1000, b"{m}")


_STRING, _DELETE = entry_encode(b"{m}", b"v", 0, 0, 1), op_encode(OP_DEL, 0, 0, [(b"{m}", b"")])
_MEMBERS = next(entries_of(_piece(TYPE_SET, b"a"), 0)).value
INVALID = {
    "another level": _keys(_STRING, 1)._replace(level=2),
    "a key that is not awaited": _keys(entry_encode(b"own", b"x", 0, 0, 1), 1),
    "too many keys": _keys(_STRING, 0),
    "too few keys": _keys(_STRING, 2),
    "a cut key": _keys(_STRING[:-1], 1),
    "an empty collection": _keys(entry_encode(b"{m}", b"", 0, FORM_COLLECTION, 1), 1),
    "a piece without records": _keys(entry_encode(b"{m}", _MEMBERS[:2], 0, FORM_COLLECTION, 0), 0),
    "a piece of no type": _keys(_piece(99, b"a"), 0),
    "a piece with a deadline": _keys(entry_encode(b"{m}", _MEMBERS, LATER, FORM_COLLECTION, 0), 0),
    "a piece with a version": _keys(entry_encode(b"{m}", _MEMBERS, 0, FORM_COLLECTION, 1), 0),
    "a piece of a string": _keys(_STRING + _piece(TYPE_SET, b"a"), 1),
    "a piece of another type": _keys(_piece(TYPE_LIST, b"a") + _piece(TYPE_SET, b"a"), 0),
    "a member twice": _keys(_piece(TYPE_SET, b"a") + _piece(TYPE_SET, b"b", b"a"), 0),
    "a deadline beyond the last": _keys(entry_encode(b"{m}", b"v", 1 << 63, 0, 1), 1),
    "a write to an own key": _write(op_encode(OP_DEL, 0, 0, [(b"own", b"")])),
    "a write to two slots": _write(op_encode(OP_DEL, 0, 0, [(b"{m}", b""), (b"own", b"")])),
    "a write beyond the last time": _write(_DELETE, 1 << 63),
    "a flush": _write(op_encode(OP_FLUSH, 0, 0, [])),
    "a cut write": _write(_DELETE[:-1]),
    "a record without its write": _write(b""),
}


def _left_by(cell, *parts):
    # Returns what the parts have made of the state, and removes that again.
    cell.set_map(AWAITED, PHASE_LOADING)
    phase = cell.take(*parts)
    left = phase, cell.keys(), cell.replica.status()["state_sum"], cell.replica.memory()["entries"], cell.state.stamp
    assert cell.is_intact()
    cell.give()
    cell.sweep()
    assert (cell.keys(), cell.replica.get(b"own")) == (1, b"v")
    return left


def _targets():
    cells = [Owner(core, THEIRS) for core in CORES]
    assert [cell.say("SET own v") for cell in cells] == [["OK"]] * 2
    return cells


@pytest.mark.parametrize("name", INVALID)
def test_an_invalid_part_ends_the_move(name):
    valid = _keys(_STRING, 1), _write(_DELETE)
    compiled, reference = (_left_by(cell, *valid, INVALID[name], *valid) for cell in _targets())
    assert compiled == reference and compiled[0] == PHASE_SWEEPING


def test_a_write_with_another_effect_ends_the_move(core):
    source, target = _pair(core)
    source.say("RPUSH {m} a")
    source.export()  # whose keys get lost
    source.say("RPUSH {m} b")
    assert target.take(source.writes()) == PHASE_SWEEPING


def test_no_key_is_loaded_outside_of_a_move(core):
    cell = Owner(core)
    cell.say("SET {m} own")
    for part in _keys(_STRING, 1), _write(_DELETE):
        cell.serve()
        cell.take(part)
        assert cell.say("GET {m}") == ["own"]


def _damaged(random, part):
    value, at = bytearray(part.value), random.randrange(len(part.value))
    if random.random() < 0.1:
        del value[at : at + random.choice([1, 8, len(value)])]
    else:
        value[at] = random.choice([0, 1, 255, value[at] ^ 1 << random.randrange(8)])
    return part._replace(value=bytes(value))


@pytest.mark.parametrize("rounds", [150, pytest.param(1500, marks=pytest.mark.long)])
def test_damaged_parts_harm_nothing_and_have_one_effect_in_both_cores(rounds):
    source, cells, random = Owner("cython"), _targets(), Random(rounds)
    _succeed(source, *_filled("{m}", 3, 1), f"RPUSH {{m}}large {'x' * 4100} y", "SET {m}n 1 EX 9999")
    _succeed(source, "LSET {m}large 0 x", f"ZADD {{m}}zset 9 {'x' * 4100}", "ZPOPMAX {m}zset")
    [keys] = source.export()
    _succeed(source, *_writes("{m}"), "INCR {m}n")
    writes, phases = source.writes(), set()
    for _ in range(rounds):
        parts = (_damaged(random, keys), writes) if random.random() < 0.6 else (keys, _damaged(random, writes))
        compiled, reference = (_left_by(cell, *parts) for cell in cells)
        assert compiled == reference
        phases.add(compiled[0])
    assert phases == {PHASE_LOADING, PHASE_SWEEPING}


def test_an_export_takes_a_step_for_each_database_with_keys_and_the_next_one_needs_no_turn(core):
    source = Owner(core)
    _succeed(source, "SET staying 1", "SELECT 3", "SET {m}moving 1", "SELECT 5", "SET staying 1")
    for _ in range(2):
        assert source.replica.begin_export(WANTED, 1 << 20)
        steps = [source.replica.step_export() for _ in range(3)]
        assert [(state, database, keys) for state, _, database, keys, _ in steps] == [
            (SNAPSHOT_MORE, 0, 0), (SNAPSHOT_MORE, 3, 1), (SNAPSHOT_LAST, 5, 0)]
        source.replica.end_export()
