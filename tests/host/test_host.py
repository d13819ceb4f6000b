"""The life cycle of a host, in virtual time."""

from dataclasses import replace
from itertools import count
from types import SimpleNamespace

import pytest
from tests.host.bed import Bed

from fastpaxos_live.cores import load_core
from fastpaxos_live.disk.datadir import read_meta
from fastpaxos_live.disk.files import UNFINISHED
from fastpaxos_live.host.rebuild import keep_notes
from fastpaxos_live.peers.notes import Past
from fastpaxos_live.sim.cell.disk import Disk
from fastpaxos_live.sim.runs.plans import PLANS
from fastpaxos_live.sim.runs.simulation import Simulation


@pytest.mark.long(but=1)
@pytest.mark.parametrize("seed", range(10))
def test_a_stop_during_a_snapshot_is_clean_and_leaves_no_file(seed):
    def draw(random):
        return replace(PLANS["snapshots"](random), faults={}, snapshot_us=50_000)

    def stop_during_a_snapshot():
        if node.replica is not None and unfinished():
            node.stop(stopped)
        elif world.faulty:
            world.after(world.random.randrange(5000), stop_during_a_snapshot)

    def unfinished():
        return [name for name in node.disk.names() if name.startswith("snapshot") and name.endswith(UNFINISHED)]

    def stopped():
        stops.append((read_meta(node.disk).clean, unfinished()))
        node.start()
        stop_during_a_snapshot()

    world, stops = Simulation(seed, load_core("cython"), 3.0, draw=draw), []
    node = world.nodes[1]
    world.at(0, stop_during_a_snapshot)
    assert world.run().violation is None
    assert stops and stops == [(True, [])] * len(stops)


def test_notes_that_cannot_be_written_are_logged_once_for_each_outage() -> None:
    def write(generation, _):
        if generation not in (3, 4):
            raise OSError("full")

    data_dir = SimpleNamespace(directory=Disk("disk", 512), keep_notes=write)
    bed, pasts = Bed(None, data_dir, notes_s=1.0), (Past(generation, (), 1, ()) for generation in count())
    bed.context.spawn(keep_notes, bed.context, SimpleNamespace(past=pasts.__next__))
    bed.advance(9.5)
    assert bed.logged == ["the notes about the peers' disks can't be written"] * 2
