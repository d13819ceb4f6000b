"""When `backup` trusts a snapshot. The simulator runs it against real replicas."""

from itertools import count
from types import SimpleNamespace

import pytest

from fastpaxos_live.disk.tools.backup import ATTEMPTS, Master, Saving, SnapshotFailed, Unavailable, take_snapshot


def attempts(master, *statuses):
    """Return how many snapshots are requested of a replica whose status changes with each request."""
    asked = []
    source = SimpleNamespace(
        name="r2", master=lambda: master, status=lambda: statuses[min(len(asked), len(statuses) - 1)],
        schedule_snapshot=lambda: asked.append(1))
    list(take_snapshot(source, count().__next__))
    return len(asked)


def test_a_replica_that_restarts_with_an_older_snapshot_is_asked_again():
    old, new = Saving(9, False, True, 3), Saving(9, False, True, 9)
    assert attempts(Master("r1", 9, True), old, old, new) == 2
    with pytest.raises(SnapshotFailed):
        attempts(Master("r1", 9, True), old, *[old] * ATTEMPTS, new)


@pytest.mark.parametrize(("master", "text"), [(Master("r1", 9, False), "no replica"), (Master("r1", 10, True), "lags")])
def test_no_snapshot_that_may_lack_acknowledged_writes(master, text):
    with pytest.raises(Unavailable, match=text):
        attempts(master, Saving(9, False, True, 9))
