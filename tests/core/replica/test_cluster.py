"""A cell with the map of a cluster: which requests it serves, and the conditions of steps. `test_moves.py` has keys."""

from itertools import pairwise
from random import Random

import pytest
from redis.crc import key_slot as slot_in_redis
from tests.core.store.probes import KINDS
from tests.kit.moves import AWAITED, MOVING, OTHER, OWN, THEIRS, WANTED, Owner, error, map_with

from fastpaxos_live.codec.ops import op_encode
from fastpaxos_live.codec.stamps import EPOCHS, epoch_at
from fastpaxos_live.host.cluster.reign import Step, steps_encode
from fastpaxos_live.reference.commands import scan
from fastpaxos_live.spec import errors, events, pushes
from fastpaxos_live.spec.cluster import (
    PHASE_IDLE,
    PHASE_LOADING,
    PHASE_READY,
    PHASE_SWEEPING,
    STEP_MAP,
    STEP_SWEEP,
)
from fastpaxos_live.spec.limits import KEYS_SLOTS_MAX, STAMPS_AHEAD, STAMPS_LOST, WORK_MAX
from fastpaxos_live.spec.operations import OP_DEL, PUBLISH_RELAYED

MOVED, GONE = f"-MOVED {MOVING} {OTHER}", f"-GONE {MOVING} {OTHER}"
CROSSSLOT, UNSERVED, SUSPENDED = map(error, (errors.ERR_CROSSSLOT, errors.ERR_UNSERVED, errors.ERR_SUSPENDED))
ANY = "EVAL return␣redis.pcall(unpack(ARGV))"


def test_both_cores_find_the_slots_of_redis():
    random = Random(1)
    keys = [random.randbytes(size) for size in range(300)]
    keys += [bytes(random.choices(b"{}{}ab\0\xff", k=size)) for size in range(12) for _ in range(100)]
    keys += [b"x" * at + b"{%b}}" % random.randbytes(size) for at in range(9) for size in range(35)]
    for make in KINDS.values():
        probe = make(1, 1000, 2)
        assert [probe.slot(op_encode(OP_DEL, 0, 0, [(key, b"")])) for key in keys] == [*map(slot_in_redis, keys)]


# --- requests
def test_a_request_needs_all_its_keys_in_one_own_slot(core, where):
    cell = Owner(core, THEIRS, 3)
    expected = {
        "SET a 1": "OK", "MSET {a}1 1 {a}2 2": "OK", "DBSIZE": 3, "SET {m} 1": MOVED, "GET {m}": MOVED,
        "MGET {m}1 {m}2": MOVED, "BLPOP {m} 0": MOVED, "XREAD BLOCK 0 STREAMS {m} $": MOVED, "WATCH {m}": MOVED,
        "SPUBLISH {m} x": MOVED, "PUBLISH {m} x": 0, "SET {u} 1": UNSERVED, "GET {u}": UNSERVED, "WATCH {u}": UNSERVED,
        "MSET a 2 b 2": CROSSSLOT, "MGET a {m}": CROSSSLOT, "RENAME a {m}": CROSSSLOT, "WATCH a b": CROSSSLOT,
        "BLPOP {a}3 b 0": CROSSSLOT, "ZUNIONSTORE {a}3 1 b": CROSSSLOT, "SORT {a}3 STORE b": CROSSSLOT,
        "SORT {a}3 BY nosort": [], "SORT {a}3 BY w*": error(errors.ERR_CLUSTER_SORT),
        "SWAPDB 0 1": error(errors.ERR_CLUSTER_SWAPDB), "FPL.MULTIOP IF ABSENT {m} THEN 2 INCR a": CROSSSLOT,
        "FPL.MULTIOP THEN 2 INCR a ELSE 2 INCR b": CROSSSLOT, "FPL.MULTIOP IF ABSENT {m} THEN 2 INCR {m}": MOVED,
        "GET a": "1"}  # fmt: skip
    assert dict(zip(expected, cell.say(*expected, at=cell.place(where)), strict=True)) == expected
    cell.settle()
    assert len({(one.status()["keys"], one.status()["state_sum"]) for one in cell.replicas.values()}) == 1


def test_exec_is_refused_as_a_whole(core):
    cell = Owner(core, THEIRS)
    for lines, reply in [
        (["SET {m} 1", "GET {m}"], MOVED), (["SET a 1", "SET {m} 1"], CROSSSLOT), (["SET a 1", "GET b"], CROSSSLOT),
        (["SET a 1", f"{ANY} 1 b GET b"], CROSSSLOT), ([f"{ANY} 1 {{m}} PING"], MOVED), (["DBSIZE"], [0]),
    ]:  # fmt: skip
        assert cell.say("MULTI", *lines, "EXEC") == ["OK", *["QUEUED"] * len(lines), reply]
    assert cell.say("WATCH a", "MULTI", "SET b 1", "EXEC")[-1] == CROSSSLOT


def test_a_watch_does_not_outlast_its_slot(core):
    cell = Owner(core)
    cell.say("WATCH {m}")
    cell.give()
    assert cell.say("MULTI", "SET {m} 1", "EXEC")[-1] == MOVED
    cell.serve()
    cell.say("WATCH {m}")
    cell.give()
    cell.serve()  # the key may have come and gone meanwhile
    assert cell.say("MULTI", "SET {m} 1", "EXEC")[-1] is None
    assert cell.say("WATCH {m}", "MULTI", "SET {m} 1", "EXEC")[-1] == ["OK"]


def test_a_script_goes_by_its_declared_keys(core):
    cell, barred = Owner(core, THEIRS), error(errors.ERR_SCRIPT_SLOT)
    expected = {
        "1 a INCR a": 1, "1 {m} INCR a": MOVED, "1 {u} INCR a": UNSERVED, "2 a b INCR a": CROSSSLOT,
        "1 a INCR {m}": barred, "0 GET {m}": barred, "0 SPUBLISH {m} x": barred, "0 MSET a 5 b 5": CROSSSLOT,
        "0 SWAPDB 0 1": error(errors.ERR_CLUSTER_SWAPDB), "0 INCR a": 2}  # fmt: skip
    assert cell.say(*(f"{ANY} {rest}" for rest in expected)) == [*expected.values()]
    assert cell.keys() == 1


@pytest.mark.parametrize("write", ["INCR {m}", f"{ANY} 1 {{m}} INCR {{m}}"], ids=["command", "script"])
def test_a_session_keeps_its_one_outcome_wherever_the_slot_is(core, write):
    cell = Owner(core)
    [session] = cell.say("FPL.SESSION OPEN")
    first, second, third = (f"FPL.SESSION {session} {number} {write}" for number in (1, 2, 3))
    assert cell.say(first) == [1]
    cell.give()
    assert cell.say(first, second) == [1, GONE]
    cell.serve()
    assert cell.say(second, third, f"FPL.SESSION {session} 4 DEL a {{m}}") == [GONE, 2, CROSSSLOT]


def test_blocked_clients_follow_their_slot(core, where):
    cell = Owner(core, OWN, 3)
    at = cell.place(where)
    cell.say("XGROUP CREATE {m}s g $ MKSTREAM")
    lines = ["BLPOP {m}l 0", "BLPOP {m}l 0", "BZPOPMIN {m}z 0", "XREAD BLOCK 0 STREAMS {m}s $"]
    lines += ["XREADGROUP GROUP g c BLOCK 0 STREAMS {m}s >", "BLPOP stays 0"]
    for conn, line in enumerate(lines, 10):
        cell.replicas[at].open_client(conn)
        cell.post(line, conn=conn, at=at)
    cell.run(20_000)
    cell.give()
    assert [cell.answers(1, conn, at) for conn in range(10, 15)] == [[MOVED]] * 5
    cell.say("RPUSH stays x")
    assert cell.answers(1, 15, at) == [["stays", "x"]]


def test_a_cell_that_needs_a_map_serves_no_keys_without_one(core):
    cell = Owner(core, None, needs_map=True)
    assert cell.say("SET a 1", "GET a", "WATCH a", "DBSIZE") == [UNSERVED] * 3 + [0]
    assert cell.say(f"{ANY} 0 SET a 1") == [error(errors.ERR_SCRIPT_SLOT)]
    cell.serve()
    assert cell.say("SET a 1") == ["OK"]


def test_a_cell_without_its_map_is_a_single_one_again(core):
    cell = Owner(core, THEIRS)
    cell.take(Step(STEP_MAP))
    cell.restart(cell.snapshot())
    assert cell.say("MSET {m} 1 {u} 2") == ["OK"]


def test_requests_for_slots_that_are_about_to_arrive_wait(core):
    cell = Owner(core, AWAITED)
    assert cell.say("GET {m}", "FLUSHALL") == [MOVED, error(errors.ERR_CLUSTER_FLUSH)]
    cell.set_map(AWAITED, PHASE_READY)
    cell.replica.open_client(9)
    cell.post("INCR {m}", conn=9)
    assert cell.say("INCR a", "FLUSHDB") == [1, error(errors.ERR_CLUSTER_FLUSH)]
    cell.serve()
    assert cell.answers(1, 9) == [1]


def test_held_writes_wait_and_reads_go_on(core):
    cell = Owner(core)
    cell.replica.hold_writes(True)
    cell.replica.open_client(9)
    cell.post("INCR {m}", f"{ANY} 0 INCR a", conn=9)
    cell.run(10_000)
    assert cell.say("GET {m}") == [None]
    assert cell.give(stamp=cell.state.stamp) == PHASE_SWEEPING
    cell.replica.hold_writes(False)
    assert cell.answers(2, 9) == [MOVED, 1]


@pytest.mark.parametrize(("read", "reply"), [("GET a", None), ("HGET h f", None), ("WATCH h", "OK")])
def test_a_field_that_expires_while_writes_are_held_does_not_void_the_gift(core, read, reply):
    cell = Owner(core)
    cell.say("HSET h f v g v", "HPEXPIRE h 20 FIELDS 1 f")
    cell.replica.hold_writes(True)
    stamp = cell.state.stamp
    cell.run(30_000)
    cell.post(read)
    cell.run(30_000)
    assert cell.give(stamp=stamp) == PHASE_SWEEPING
    assert cell.answers(1) == [reply]


def test_only_plain_messages_of_own_clients_are_relayed(core):
    cell = Owner(core)
    cell.replica.set_audience(lambda channel, flags: (1, 0), True)
    cell.say("PUBLISH news 1", "SPUBLISH shard 2")
    cell.replica.publish(b"far", b"3")
    cell.step()
    notices = cell.replica.drain_notices()
    assert [(one.key, one.data) for one in notices if one.kind == pushes.NOTICE_RELAY] == [(b"news", b"1")]
    messages = {one.key: one.detail for one in notices if one.kind == pushes.NOTICE_MESSAGE}
    assert [*messages] == [b"news", b"shard", b"far"] and messages[b"far"] == PUBLISH_RELAYED


# --- keys that a move has left
@pytest.mark.parametrize("read", ["KEYS {m}*", "DBSIZE"])
def test_a_slot_that_comes_between_the_steps_of_a_listing_counts_as_a_whole(core, read, monkeypatch):
    for name, value in ("KEYS_SLOTS_MAX", 0), ("SCAN_KEYS_MAX", 8), ("LOOKUP_BYTES", WORK_MAX // 8):
        monkeypatch.setattr(scan, name, value)  # the reference core would take long for a large table
    cell, others = Owner(core), KEYS_SLOTS_MAX if core == "cython" else 200
    cell.say(*(f"SET {{m}}{at} v" for at in range(100)))
    for first in range(0, others, 8192):
        cell.say("MSET " + " ".join(f"{{a}}{at} v" for at in range(first, min(first + 8192, others))))
    cell.give()
    cell.post(read)
    cell.run(5000)
    cell.serve()
    [reply] = cell.answers(1)
    assert reply == others + 100 if read == "DBSIZE" else len(reply) == 100


def test_foreign_keys_are_not_listed(core):
    cell = Owner(core)
    cell.say("MSET " + " ".join(f"{{m}}{at} v" for at in range(200)))
    cell.give()
    assert cell.say("KEYS *", "SCAN 0 COUNT 1000", "DBSIZE") == [[], ["0", []], 0]
    cell.say("SET a 1")
    assert cell.say("KEYS *", "SCAN 0 COUNT 1000", "DBSIZE") == [["a"], ["0", ["a"]], 1]
    assert {*cell.say(*["RANDOMKEY"] * 20)} - {error(errors.ERR_RANDOM)} == {"a"}  # as among many expired keys


def test_a_sweep_reports_no_keys(core):
    cell = Owner(core)
    cell.say("SET {m}1 v", "SET {m}2 v PX 100")
    cell.replica.listen_to_changes(True)
    cell.give()
    cell.wait_ms(200)
    cell.sweep()
    noticed = [one.detail for one in cell.replica.drain_notices() if one.kind == pushes.NOTICE_CHANGE]
    assert noticed + cell.changes(cell.me) == [events.EVENT_SLOTS]
    assert cell.stored() == 0


def test_a_sweep_also_takes_expired_keys_that_are_not_removed_yet(core):
    cell = Owner(core)
    deadline = cell.state.clock_ms + 200
    # More than the next log entries remove, and than one look lists.
    cell.say(*(f"SET {{m}}{at} v PXAT {deadline}" for at in range(6000)))
    cell.say("SET a 1", "SELECT 15", "SET {m} v")
    cell.give()
    cell.until(lambda: cell.state.time_ms >= deadline)
    assert cell.keys() == 2 and cell.stored() > 4000
    cell.sweep()
    assert cell.stored() == 1


def test_a_sweep_takes_only_foreign_keys_and_only_in_its_phase(core):
    cell = Owner(core)
    cell.say("SET {m} 1", "SET a 1")
    names = Step(STEP_SWEEP, b"\3\0\0\0\0\0\0\0{m}" b"\1\0\0\0\0\0\0\0a" b"\xff\xff\xff\xff\0\0\0\0cut")
    for moving, phase in (OWN, PHASE_IDLE), (AWAITED, PHASE_LOADING), (AWAITED, PHASE_READY), (OWN, PHASE_SWEEPING):
        cell.set_map(moving, phase)
        cell.take(names)
        assert cell.keys() == 2
    cell.give()
    cell.take(names)
    assert (cell.keys(), cell.say("GET a")) == (1, ["1"])


# --- steps
def test_a_step_counts_only_in_its_place(core):
    cell = Owner(core)
    before, gift = cell.state, Step(STEP_MAP, map_with(THEIRS))
    cell.take(Step())
    for steps in before.steps, before.steps + 2:
        cell.replica.propose_steps(steps_encode(before._replace(steps=steps), [gift]))
        cell.run(5_000)
        assert (cell.state.steps, cell.say("GET {m}")) == (before.steps + 1, [None])
    cell.replica.propose_steps(steps_encode(cell.state._replace(phase=PHASE_READY), [gift]))
    cell.run(5_000)
    assert (cell.state.steps, cell.say("GET {m}")) == (before.steps + 2, [None])


def test_a_write_after_the_stamp_voids_a_gift(core):
    cell = Owner(core)
    stamp = cell.state.stamp
    cell.post("SET {m} 1")  # in the batch that the step ends
    assert cell.give(stamp=stamp) == PHASE_IDLE
    assert cell.answers(1) + cell.say("GET {m}") == ["OK", "1"]
    assert cell.give(stamp=cell.state.stamp) == PHASE_SWEEPING


def test_steps_and_the_hold_end_with_the_mastership(core):
    cell = Owner(core, OWN, 3)
    old = cell.replica
    old.hold_writes(True)
    cell.isolate(cell.me)
    for _ in range(8):  # more than the window takes
        old.propose_steps(steps_encode(cell.state, [Step(STEP_MAP, map_with(THEIRS))]))
        cell.step()
    cell.master(*cell.others(cell.me))
    cell.cut.clear()
    cell.settle()
    assert cell.say("INCR {m}") == [1]
    assert {one.cluster_map() for one in cell.replicas.values()} == {map_with(OWN)}


def test_malformed_steps_are_not_proposed(core):
    cell = Owner(core)
    good = steps_encode(cell.state, [Step()])
    wrong = [Step(STEP_SWEEP + 1), Step(STEP_MAP, b"\1" * 100), Step(after=(4, False)), Step(database=16)]
    others = [good[:-1], good + b"\0", op_encode(OP_DEL, 0, 0, [(b"a", b"")])]
    for steps in *(steps_encode(cell.state, [Step(), step]) for step in wrong), *others:
        with pytest.raises(ValueError, match="no steps"):
            cell.replica.propose_steps(steps)
    with pytest.raises(ValueError, match="each slot"):
        cell.replica.begin_export(WANTED[1:], 1000)
    cell.run(5_000)
    assert cell.state.steps == 1


# --- restores
def test_a_restored_cell_serves_no_keys_until_a_step_says_so(core):
    cell = Owner(core, THEIRS)
    [_, session] = cell.say("SET a 1", "FPL.SESSION OPEN")
    cell.restore(1 << 40)
    for _ in range(2):
        assert cell.say("GET a", "SET a 2", "GET {m}", "WATCH a", f"FPL.SESSION {session} 1 INCR a") == [SUSPENDED] * 5
        assert cell.say(f"{ANY} 0 GET a", "DBSIZE") == [error(errors.ERR_SCRIPT_SLOT), 1]
        assert cell.state[:3] == (2, PHASE_SWEEPING, True)
        cell.restart(cell.snapshot())
    cell.sweep()
    assert cell.say("GET a", "GET {m}") == ["1", MOVED]


def test_a_restore_does_not_repeat_the_leap_that_a_move_has_brought(core):
    cell = Owner(core)
    cell.take(Step(least_stamp=(1 << 50) + 2 * STAMPS_AHEAD, epoch=1 << 50))
    before = cell.state.stamp
    cell.restore((1 << 50) + 1000)
    assert cell.state.stamp == before + 1000


def test_versions_rise_when_a_cell_returns_to_a_backup_from_before_several_restores(core):
    stamps = []
    for times in [1_800_000_000, 1_800_000_010, 1_800_000_020], [1_800_000_030]:
        cell = Owner(core, None)
        for now_s in times:
            cell.restore(cell.state.epoch + EPOCHS)
            cell.restore(epoch_at(now_s, cell.state.epoch) + EPOCHS)
            stamps.append(cell.state.stamp)
    assert [later - earlier for earlier, later in pairwise(stamps)] == [10 * EPOCHS] * 3
    cell.restore(epoch_at(1_700_000_000, cell.state.epoch) + EPOCHS)  # with a clock that is years behind
    assert cell.state.stamp > stamps[-1] + STAMPS_LOST
