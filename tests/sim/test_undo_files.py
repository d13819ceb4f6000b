"""Under faults, undo files harm no replica, and lead to the same state as the files in use."""

from contextlib import suppress

import pytest

from fastpaxos_live.cores import load_core
from fastpaxos_live.disk.datadir import read_meta
from fastpaxos_live.disk.names import undo_name
from fastpaxos_live.disk.tools.past import Gap, Past, Replay
from fastpaxos_live.disk.tools.replay import Moment
from fastpaxos_live.disk.undo import Manifest, take_inventory
from fastpaxos_live.sim.runs.case import Case


def compared(disk) -> int:
    """Replay from each undo base to the newest snapshot, and return how many got there."""
    core, meta, count = load_core("cython"), read_meta(disk), 0
    files = take_inventory(disk, meta)
    end = (max(files.logs) + 1) * meta.segment_bytes
    past = Past(Manifest(meta, files, end), disk.open, core.Replica, core.LogMember)
    for base in (base for base in files.bases if undo_name(base.name)):
        with suppress(Gap):
            state, newest = Replay(past, base), Replay(past, files.bases[-1])
            assert state.advance(Moment(newest.instance).has)
            assert state.replica.status()["state_sum"] == newest.replica.status()["state_sum"]
            fast = Replay(past, base)
            assert fast.advance_to(Moment(newest.instance))
            assert fast.replica.begin_snapshot() == newest.replica.begin_snapshot()
            count += 1
    return count


@pytest.mark.long
def test_undo_files_under_faults() -> None:
    count = 0
    for seed in range(10):
        limits = {**Case(seed, plan="snapshots").world().plan.limits, "undo_s": 2}
        world = Case(seed, plan="snapshots", settings=(("limits", limits),)).world()
        assert world.run().violation is None, seed
        count += sum(compared(node.disk) for node in world.nodes[1:] if any(map(undo_name, node.disk.names())))
    assert count >= 5
