"""Situations in a simulated cluster that its random runs seldom reach."""

from dataclasses import replace
from functools import partial

import pytest

from fastpaxos_live.cores import load_core
from fastpaxos_live.host.cluster import calls
from fastpaxos_live.host.cluster.calls import Refusal
from fastpaxos_live.sim.cluster.cells import SLOTS, Cells
from fastpaxos_live.sim.faults.context import both_ways
from fastpaxos_live.sim.runs.plans import PLANS
from fastpaxos_live.sim.runs.simulation import Simulation

pytestmark = pytest.mark.long


def run_until(seen, replicas=1):
    """Run calm clusters until the situation is in `seen`."""

    def draw(random):
        same = (0,) * replicas
        return replace(PLANS["moves"](random), replicas=replicas, drift_ppm=same, wall_offset_ms=same, think_us=100_000)

    for seed in range(50):
        assert Simulation(seed, load_core("cython"), 2.0, draw=draw).run().violation is None
        if seen:
            return
    pytest.fail("no run has reached the situation")


def test_moved_slots_are_served_only_once_the_time_of_their_source_has_come(monkeypatch):
    """A key that has expired at the source would be back."""
    observe, given_ms, waited = Cells._observe, {}, []

    def compare_times(cells, node):
        cell = node.world.cell_id
        had = {slot for slot in SLOTS.values() if cells.owns(cell, slot)}
        observe(cells, node)
        has = {slot for slot in SLOTS.values() if cells.owns(cell, slot)}
        for slot in had - has:
            given_ms[cells, slot] = node.replica.status()["time_ms"], node.wall_ms() - cells.now // 1000
        for slot in has - had:
            time_ms, wall_ms = given_ms[cells, slot]
            assert node.replica.cluster_state().clock_ms >= time_ms
            if wall_ms - (node.wall_ms() - cells.now // 1000) > 300:
                waited.append(slot)

    monkeypatch.setattr(Cells, "_observe", compare_times)
    run_until(waited)


def test_a_target_that_restarts_while_it_loads_asks_for_no_second_stream(monkeypatch):
    send, crashed = Cells.send, []

    def crash_at_a_part(cells, caller, address, key, data, then):
        if isinstance(calls.request_of(data), calls.Next) and caller.world.faulty and not crashed:
            crashed.append(caller)
            caller.world.after(0, caller.crash)
            caller.world.after(5 * caller.lease_us, caller.start)  # when the source has dropped the first stream
            return send(cells, caller, address, key, data, lambda reply: None)
        return send(cells, caller, address, key, data, then)

    monkeypatch.setattr(Cells, "send", crash_at_a_part)
    run_until(crashed)


def test_a_move_whose_first_part_is_lost_loses_no_key(monkeypatch):
    send, streams, often = Cells.send, [], []

    def lose_each_second(cells, caller, address, key, data, then):
        request = calls.request_of(data)
        if isinstance(request, calls.Next) and not request.number and caller.world.faulty:
            streams.append(request.stream)
            often[:] = streams[12:]
            then = then if len(streams) % 2 == 0 else lambda reply: None
        return send(cells, caller, address, key, data, then)

    monkeypatch.setattr(Cells, "send", lose_each_second)
    run_until(often)


def test_a_master_without_a_lease_shows_a_tool_no_map(monkeypatch):
    attach, begun, answers = Cells.attach, set(), []

    async def cut_off_and_ask(cells):
        cell = cells.all[0]
        while not (master := next((node for node in cell.nodes[1:] if node.serving), None)):
            await cells.think(cells.random, 0.01)
        cell.network.block(both_ways(master, [node for node in cell.nodes[1:] if node is not master]))
        while master.replica.status()["lease_us_left"]:
            await cells.think(cells.random, 0.001)
        send, address = partial(cells.send, None), master.place.address.client
        try:
            answers.append(await calls.ask(send, address, "", calls.Look(cell.cell_id), calls.View, 1.0))
        except Refusal as refusal:
            answers.append(str(refusal))

    def begin(cells, node):
        attach(cells, node)
        if cells not in begun:
            begun.add(cells)
            cells._aim = 0  # no call is late or lost
            cells.spawn(partial(cut_off_and_ask, cells))

    monkeypatch.setattr(Cells, "attach", begin)
    run_until(answers, replicas=3)
    assert answers == [calls.NO_LEASE]
