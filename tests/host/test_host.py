"""The life cycle of a host, in a simulated cell."""

from dataclasses import replace

import pytest

from fastpaxos_live._select import load_core
from fastpaxos_live.disk.datadir import read_meta
from fastpaxos_live.disk.files import UNFINISHED
from fastpaxos_live.sim.runs.plans import PLANS
from fastpaxos_live.sim.runs.simulation import Simulation


@pytest.mark.sample(1)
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
