"""Of the two cells of a move, exactly one reports each expiry."""

import pytest
from tests.kit.moves import AWAITED, OWN, Owner

from fastpaxos_live.host.cluster.gifts import last_gift_ms
from fastpaxos_live.host.cluster.reign import Step
from fastpaxos_live.spec.cluster import PHASE_LOADING, PHASE_READY, READY_HOLD_MS
from fastpaxos_live.spec.events import EVENT_EXPIRED, EVENT_HEXPIRED
from fastpaxos_live.spec.limits import REMOVED_KEYS
from fastpaxos_live.spec.pushes import NOTICE_CHANGE

pytestmark = pytest.mark.parametrize("core", ["cython", "python"])


def listening(core):
    cells = Owner(core), Owner(core, AWAITED)
    for cell in cells:
        cell.replica.listen_to_changes(True)
    return cells


def reported(cell):
    events = [(each.event, each.key) for each in cell.changes(cell.me)]
    while notices := cell.replica.drain_notices():
        events += [(each.detail, each.key) for each in notices if each.kind == NOTICE_CHANGE]
    return [key.decode() for event, key in events if event in (EVENT_EXPIRED, EVENT_HEXPIRED)]


def pass_time(cell, until_ms):
    cell.wait_ms(max(0, until_ms - cell.state.clock_ms))


def copy(source, target):
    target.load(*source.export())
    source.replica.end_export()
    target.set_map(AWAITED, PHASE_READY)


def take(source, target):
    pass_time(target, last_gift_ms(source.replica))
    target.set_map(OWN, shown_ms=last_gift_ms(source.replica))


def test_an_expiry_is_reported_by_the_cell_that_had_the_slot_at_the_deadline(core):
    source, target = listening(core)
    now = source.state.clock_ms
    for name, ms in ("early", 100), ("between", 200), ("late", 600):
        source.say(f"SET {{m}}{name} v PXAT {now + ms}")
        source.say(f"HSET {{m}}h-{name} f v stays v", f"HPEXPIREAT {{m}}h-{name} {now + ms} FIELDS 1 f")
    target.say(f"SET own v PXAT {now + 100}")
    copy(source, target)
    pass_time(source, now + 150)
    source.give()
    for cell in source, target:
        pass_time(cell, now + 250)
    source.sweep()
    take(source, target)
    pass_time(target, now + 650)
    assert sorted(reported(source)) == ["{m}early", "{m}h-early"]
    heard = sorted(reported(target))
    assert heard == ["own", "{m}between", "{m}h-between", "{m}h-late", "{m}late"]
    target.set_map(OWN)
    assert target.stored() == 3 and target.is_intact()


@pytest.mark.long
def test_keys_that_wait_for_their_removal_are_reported_once_also_if_their_slot_returns(core):
    source, target = listening(core)
    deadline, keys = source.state.clock_ms + 1000, [f"{{m}}{number}" for number in range(12 * REMOVED_KEYS)]
    source.say(*(f"SET {key} v PXAT {deadline}" for key in keys))
    copy(source, target)
    pass_time(source, deadline)
    source.give()
    before = reported(source)
    assert len(before) < len(keys)
    source.sweep()
    take(source, target)
    source.set_map(AWAITED, PHASE_LOADING)
    copy(target, source)
    target.give()
    target.sweep()
    take(target, source)
    assert sorted(before + reported(source)) == sorted(keys) and reported(target) == []
    source.restart(iter([*source.snapshot()]))
    source.replica.listen_to_changes(True)
    assert source.stored() > 1
    source.wait_ms(100)
    assert reported(source) == [] and source.stored() == 1  # the arrivals


def test_a_target_that_gets_no_answer_frees_its_expired_keys(core):
    source, target = listening(core)
    target.say("SET own v PX 50")
    copy(source, target)
    for _ in range(READY_HOLD_MS // 20 + 5):
        target.step(20_000)
    assert target.take(Step()) == PHASE_READY and reported(target) == ["own"]
