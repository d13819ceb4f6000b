"""Snapshots and catch-up sleep while clients write, unless they would then never end."""

import pytest

from fastpaxos_live.host.limits import HostLimits
from fastpaxos_live.host.throttle import (
    CREDIT_S_MAX,
    EASY,
    FULL,
    GROWTH,
    READ_SLEEP_S_MAX,
    READS_APART,
    READS_FASTER,
    URGENT,
    CatchUpThrottle,
    StepSize,
    Throttle,
    block_s,
    log_pressure,
)
from fastpaxos_live.spec.limits import FETCH_BYTES

LIMITS = HostLimits()
APART_S = READS_APART * READ_SLEEP_S_MAX
GROWTH_MAX = FETCH_BYTES / APART_S / READS_FASTER  # bytes per second


@pytest.mark.parametrize(("values_per_s", "step_s", "pressure", "share"), [
    (0, 0.001, 0, 1.0),
    (10, 0.001, 0, 0.92),
    (1000, 0.001, EASY, 1 / 80),
    (1000, 0.001, (EASY + URGENT) / 2, 1 / 40.5),
    (1000, 0.001, URGENT, 1.0),
    (100, 0.02, 0, 0.2),  # on a slow disk it must end, too
])  # fmt: skip
def test_the_share_of_the_disk_depends_on_the_log(values_per_s, step_s, pressure, share):
    throttle, now, steps = Throttle(LIMITS), 0.0, 5000
    for _ in range(steps):
        now += step_s
        now += throttle.sleep_s(step_s, int(now * values_per_s), pressure)
    assert steps * step_s / now == pytest.approx(share, rel=0.02)


@pytest.mark.parametrize(("sync_s", "bytes_per_s", "kib"), [
    (0.001, 500e6, 256), (0.04, 500e6, 1024), (0.28, 500e6, 4096), (0.001, 1e6, 512),
])  # fmt: skip
def test_steps_grow_only_if_syncs_are_slow_whatever_they_write(sync_s: float, bytes_per_s: float, kib: int) -> None:
    size = StepSize(LIMITS)
    for _ in range(20):
        size.note(sync_s + size.bytes / bytes_per_s)
    assert size.bytes == kib << 10


def test_sleeps_end_soon_after_the_writes() -> None:
    throttle = Throttle(LIMITS)
    assert sum(throttle.sleep_s(0.001, 1_000_000) for _ in range(1000)) == pytest.approx(CREDIT_S_MAX)


def test_the_budget_for_the_log_grows_with_the_snapshot() -> None:
    budget = LIMITS.snapshot_growth_bytes
    assert log_pressure(LIMITS, budget, 0) == log_pressure(LIMITS, budget + GROWTH * 1000, 1000) == 1


def test_a_throttle_comes_last_and_leaves_the_lease_alone() -> None:
    most = LIMITS.block_s_max
    assert [block_s(LIMITS, pressure, 1.0) for pressure in (0, URGENT, FULL, 9)] == [0, 0, most, most]
    assert 3 * block_s(LIMITS, 9, 0.03) < 0.03 / 2


@pytest.mark.parametrize(("growth", "beat_s", "read_s", "each_s"), [
    (0, 0.025, 0.015, 0.015),  # no client writes
    (10_000, 0.025, 0.015, APART_S),
    (0.9 * GROWTH_MAX, 0.025, 0.015, APART_S),
    (2 * GROWTH_MAX, 0.025, 0.015, APART_S / 2),
    (3 * GROWTH_MAX, 0.025, 0.015, 0.015),
    (10_000, 0.025, 0.045, 0.045),  # a slow disk: with a sleep, the other replica would give up each request
    (10_000, 0.005, 0.001, 0.006),
    (10_000, 3.0, 0.015, APART_S),
])  # fmt: skip
def test_the_time_from_one_read_to_the_next(growth: float, beat_s: float, read_s: float, each_s: float) -> None:
    throttle, now, reads = CatchUpThrottle(LIMITS, beat_s), 0.0, 1000
    for _ in range(reads):
        now = throttle.begins_at(now, FETCH_BYTES, int(now * growth)) + read_s
    assert now / reads == pytest.approx(each_s, rel=0.01)


def test_writes_in_bursts_count_in_full() -> None:
    """Between most reads the log grows only a little. In all it grows faster than reads with sleeps could follow."""
    throttle, now, position, reads = CatchUpThrottle(LIMITS, READ_SLEEP_S_MAX), 0.0, 0, 1000
    for read in range(reads):
        position += 100 if read % 10 else 8 * FETCH_BYTES
        now = throttle.begins_at(now, FETCH_BYTES, position) + 0.001
    assert now == pytest.approx(reads * 0.001, abs=10 * APART_S)


def test_the_last_entries_come_at_once() -> None:
    throttle = CatchUpThrottle(LIMITS, READ_SLEEP_S_MAX)
    assert throttle.begins_at(1.0, FETCH_BYTES, 100) == 1.0
    assert throttle.begins_at(1.001, FETCH_BYTES - 1, 200) == 1.001
    assert throttle.begins_at(1.002, FETCH_BYTES, 300) == 1.002 + READ_SLEEP_S_MAX
