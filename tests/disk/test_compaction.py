"""The snapshots and the log that are kept lead to each moment of the retention period, and to little more."""

from random import Random

import pytest

from fastpaxos_live.disk.compaction import RecoveryPoint, Retention, retained, retention_start
from fastpaxos_live.disk.snapshots import KEPT

HOUR_MS = 3_600_000


@pytest.mark.parametrize("seed", range(20))
def test_the_retention_period_is_covered(seed: int) -> None:
    """Snapshots at random times; the log begins after the oldest one as soon as that is old enough."""
    random = Random(seed)
    retention = Retention(random.randrange(0, 48) * HOUR_MS, 1 << 40)
    kept: list[tuple[int, int]] = []  # instance and time, the oldest first
    now = begins = 0
    for instance in range(1, 400):
        now += random.randrange(HOUR_MS // 60, 3 * HOUR_MS)
        kept.append((instance, now))
        points = [RecoveryPoint(*each, 0) for each in kept]
        since = retention_start(points, now, retention)
        wanted = retained(points, since, retention) | {each for each, _ in kept[-KEPT:]}
        kept = [each for each in kept if each[0] in wanted]
        assert len(kept) <= KEPT + 4
        if len(kept) >= KEPT and kept[0][1] <= since:
            begins = kept[0][1]
        assert begins <= max(0, since) or not retention.time_ms
        assert now - begins <= 2 * retention.time_ms + 2 * 3 * HOUR_MS


def test_a_log_that_reaches_its_limit_keeps_nearly_half_of_it() -> None:
    """A snapshot each second, with one byte of log; the retention period would be far longer."""
    retention, kept = Retention(72 * HOUR_MS, 100), list[int]()
    for instance in range(1, 400):
        kept.append(instance)
        points = [RecoveryPoint(each, 1000 * each, instance - each) for each in kept]
        since = retention_start(points, 1000 * instance, retention)
        kept = sorted(retained(points, since, retention) | {*kept[-KEPT:]})
        assert len(kept) <= KEPT + 4
        assert min(instance - 1, retention.log_bytes // 2) <= instance - kept[0] <= retention.log_bytes


def test_a_long_log_shortens_the_retention() -> None:
    points = [RecoveryPoint(at, 10 * at, size) for at, size in enumerate((500, 300, 200, 100), 1)]
    assert retention_start(points, 50, Retention(45, 500)) == 5
    assert retention_start(points, 50, Retention(45, 300)) == 20
    assert retention_start(points, 50, Retention(45, 50)) == 50
    assert retained(points, 20, Retention(45, 300)) == {2}
