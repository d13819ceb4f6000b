"""An idle replica rests between two sweeps of its memory, and one without peers also wakes less often."""

import pytest
from tests.kit.cells import Cell
from tests.kit.solo import Solo

from fastpaxos_live.spec.limits import SCRUB_BYTES, SCRUB_REST_US_MAX, SCRUB_SWEEP_US, SCRUB_US


def idle(solo: Solo, us: int) -> int:
    """Take only the turns that the replica asks for, and return their number. Its lease must never end."""
    end, turns = solo.now + us, 0
    while (at := solo.replica.wakeup()) < end:
        assert solo.replica.glance().lease_us_left > at - solo.now
        solo.now, turns = at, turns + 1
        solo.turn()
    solo.now = end
    return turns


def test_a_sole_replica_wakes_less_often_while_it_is_idle(core):
    solo = Solo(core)
    solo.ask("SET k v")
    assert idle(solo, 1_000_000) >= 39
    assert idle(solo, 10_000_000) < 110
    assert solo.ask("GET k") == b"$1\r\nv\r\n" and idle(solo, 1_000_000) >= 39
    assert solo.replica.status()["elections"] == 1


@pytest.mark.parametrize("ms", range(3000, 3120, 20))
def test_its_keys_expire_within_a_heartbeat(core, ms):
    solo = Solo(core)
    solo.ask(f"SET k v PX {ms}")
    idle(solo, 1000 * (ms + solo.cell.lease.heartbeat_ms + 1))
    assert solo.replica.counts()["expired"] == 1


def test_a_flipped_bit_is_found_after_the_longest_rest(core):
    solo = Solo(core)
    solo.ask("SET k v")
    idle(solo, 3 * SCRUB_REST_US_MAX)
    sweeps = solo.replica.checks()["sweeps"]
    assert sweeps < 60
    while solo.replica.checks()["sweeps"] == sweeps:
        idle(solo, 100_000)
    assert solo.replica.flip(0, 0, 0)
    idle(solo, SCRUB_REST_US_MAX + 200_000)
    assert solo.replica.fault() is not None


def test_long_values_are_checked_at_their_pace_however_few_the_turns(core):
    solo, steps = Solo(core), 64
    for key in "ab":
        solo.ask(f"SETRANGE {key} {steps // 2 * SCRUB_BYTES - 1} x")
    sweeps = solo.replica.checks()["sweeps"]
    for _ in range(steps // 8):
        solo.now += 10 * SCRUB_US
        solo.turn()
    assert solo.replica.checks()["sweeps"] == sweeps + 1


def test_a_busy_replica_checks_a_small_store_once_a_second(core):
    solo = Solo(core)
    solo.ask("MSET " + " ".join(f"{n} v" for n in range(6000)))
    sweeps = solo.replica.checks()["sweeps"]
    for _ in range(3 * SCRUB_SWEEP_US // SCRUB_US):
        solo.now += SCRUB_US
        solo.ask("GET k")
    assert solo.replica.checks()["sweeps"] - sweeps in (3, 4)


def test_a_master_with_peers_keeps_its_heartbeats(core):
    cell = Cell(core, beat_us=25_000)
    master = cell[cell.master()]
    for _ in range(300):
        cell.step(10_000)
    sweeps, waits = master.checks()["sweeps"], []
    for _ in range(50):
        cell.step(10_000)
        waits.append(master.wakeup() - cell.now)
    assert master.checks()["sweeps"] <= sweeps + 1 and max(waits) <= 25_000
