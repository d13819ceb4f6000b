"""The simulator knows which faults cost a replica its data, and starts only replicas that an operator could start."""

from errno import EIO
from itertools import count
from random import Random
from typing import Any

import pytest

from fastpaxos_live.codec.frames import Member, members_encode
from fastpaxos_live.disk import datadir
from fastpaxos_live.disk.datadir import DataDirError
from fastpaxos_live.disk.log_mark import read_mark
from fastpaxos_live.disk.names import META
from fastpaxos_live.disk.snapshots import snapshots
from fastpaxos_live.peers.seats import Membership
from fastpaxos_live.sim.cell.machine import Machine, founder_seat, seat_at
from fastpaxos_live.sim.cell.node import Node
from fastpaxos_live.sim.faults.context import FaultContext
from fastpaxos_live.sim.faults.disk import fails_once, power, rot_snapshot, wipe
from fastpaxos_live.sim.runs.case import Case
from fastpaxos_live.sim.runs.plans import PLANS
from fastpaxos_live.sim.runs.simulation import Simulation
from fastpaxos_live.spec.formats import LEARNER

FOUNDERS = tuple(map(founder_seat, (1, 2, 3)))
NEWCOMER = seat_at(4, "n", 10)._replace(standing=LEARNER)


class Aimed(FaultContext):
    """A fault that hits replica 2."""

    def target(self) -> Node:
        return self.world.nodes[2]


def calm_cell(**settings: Any) -> Simulation:
    seed = next(seed for seed in count() if PLANS["snapshots"](Random(seed)).replicas == len(FOUNDERS))
    return Case(seed, plan="snapshots", seconds=1.0, only=(), settings=tuple(settings.items())).world()


@pytest.mark.parametrize("is_stopped", [True, False])
def test_a_power_cut_without_fsync_costs_nothing_after_a_clean_stop(is_stopped: bool) -> None:
    world = calm_cell(fsync="never")
    node = world.nodes[2]

    def cut() -> None:
        assert power(Aimed(world, "power#0"))

    world.at(world.heal_at * 3 // 4, (lambda: node.stop(cut)) if is_stopped else cut)
    outcome = world.run()
    assert (outcome.violation, node.kernel) == (None, 1)
    assert outcome.faults["renewed_power"] == (not is_stopped)


@pytest.mark.parametrize("is_hopeless", [False, True])
def test_a_replica_refuses_to_start_for_its_damage_but_not_for_a_passing_error(is_hopeless: bool) -> None:
    world = calm_cell()
    node = world.nodes[2]

    def damage() -> None:
        wipe(Aimed(world, "wipe#0"), node)
        if is_hopeless:
            node.disk.put(META, b"no file names its owner")
            node.disk.files[META].unreadable = 0
        fails_once(node, ["read", "sync"], OSError(EIO, "Input/output error"), 0)
        node.start()

    world.at(world.heal_at // 2, damage)
    outcome = world.run()
    assert (outcome.violation, outcome.faults["start_fails"]) == (None, 1)
    assert (node.refused, outcome.faults["renewed_wipe"]) == (is_hopeless, not is_hopeless)


def refusing(
    kept: tuple[str, ...], monkeypatch: pytest.MonkeyPatch, told: Membership | None = None, size: int | None = None
) -> str:
    """Return the violation if replica 2 keeps the files whose names begin so, and its program refuses them."""
    world = calm_cell(snapshot_us=200_000)
    node = world.nodes[2]

    def refuse(*_: object) -> None:
        node.place.told = told
        raise DataDirError("a planted refusal")

    def damage() -> None:
        files = {name: bytes(file.data[:size]) for name, file in node.disk.files.items() if name.startswith(kept)}
        assert bool(files) == bool(kept)
        wipe(Aimed(world, "wipe#0"), node)
        node.roll_back(files)
        with monkeypatch.context() as patch:
            patch.setattr(datadir, "_resume", refuse)
            node.start()

    world.at(world.heal_at, damage)
    violation = world.run().violation
    assert violation or node.refused
    return violation or ""


@pytest.mark.parametrize("kept", [(), (META,), ("log.",), ("snapshot.",)], ids=["empty", "meta", "log", "snapshots"])
def test_a_refusal_where_the_replica_could_rebuild_is_noticed(kept: tuple, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "replica 2 refuses to start, though it could rebuild" in refusing(kept, monkeypatch)


@pytest.mark.parametrize("kept", [META, "log.", "snapshot."])
def test_a_replica_may_refuse_files_that_name_no_owner(kept: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert refusing((kept,), monkeypatch, size=3) == ""


def test_a_replica_that_knows_of_no_other_member_may_refuse(monkeypatch: pytest.MonkeyPatch) -> None:
    assert refusing((), monkeypatch, Membership(1, 1, FOUNDERS[1:2], 3)) == ""


def test_a_slow_write_of_meta_json_ends_with_the_faults(monkeypatch: pytest.MonkeyPatch) -> None:
    world, written = calm_cell(), []
    node = world.nodes[2]

    def record(duration_us: int) -> None:
        written.append(world.now)

    def write_slowly() -> None:
        node.disk_slow_until = world.now + 1
        with monkeypatch.context() as patch:
            patch.setattr(type(node.writer), "_disk_takes", lambda writer: 300_000)
            node.writer._write_meta(record, "lease_duration_stored", node.lease_us)

    world.at(world.heal_at - 1000, write_slowly)
    world.end = max(world.end, world.heal_at + 400_000)
    assert world.run().violation is None
    assert written == [world.heal_at + node.slow * world.plan.disk_us[1]]


def test_snapshots_that_rot_just_before_the_first_compaction_count_as_damage() -> None:
    world = calm_cell(snapshot_us=200_000, snapshots_kept=2)
    node, hits = world.nodes[2], []

    def rot() -> None:
        if len(snapshots(node.disk)) < 2:
            world.after(10, rot)
            return
        assert not node.data_dir.meta.begins.instance
        hits.extend(filter(None, (rot_snapshot(Aimed(world, f"rot_snapshot#{number}")) for number in range(8))))
        assert node.damage

    world.at(200_000, rot)
    assert (world.run().violation, len(hits)) == (None, 1)


def test_a_machine_is_installed_only_when_some_replica_knows_its_member() -> None:
    world, seats = calm_cell(), (*FOUNDERS, NEWCOMER)
    members = [Member(seat.id, seat.standing, 1, 0, seat.text()) for seat in seats]
    world.members.choose(members_encode(1, 0, members, 2, managed=True))
    world.members.set_up()
    assert not world.place(4).is_installed
    world.members.hear(Membership(1, 1, seats, 3))
    world.members.set_up()
    assert world.place(4).is_installed


def test_a_blank_machine_does_not_start_while_the_cell_has_no_seat_for_it() -> None:
    world = calm_cell()
    world.members.hear(Membership(1, 1, FOUNDERS, 3))
    node = world.replace(4, Machine(NEWCOMER, has_joined=True, must_join=True))
    node.start()
    assert node.replica is None
    world.members.hear(Membership(1, 2, (*FOUNDERS, NEWCOMER), 3))
    node.start()
    assert node.replica is not None


def test_a_run_begins_with_the_mark_of_the_log_that_it_has_found() -> None:
    """It may end before it writes a group."""
    world = calm_cell()
    node = world.nodes[2]

    def restart() -> None:
        node.crash()
        node.start()
        assert read_mark(node.disk, node.data_dir.meta) == node.writer.durable > 0

    world.at(world.heal_at * 3 // 4, restart)
    assert world.run().violation is None


def test_a_replica_whose_start_with_join_has_failed_gets_that_option_again() -> None:
    world = calm_cell()
    world.members.hear(Membership(1, 1, FOUNDERS, 3))
    node = world.nodes[2]
    node.machine.must_join = True
    world.members.repair()
    assert node.replica is None and node.machine.must_join


@pytest.mark.parametrize("fsync", ["always", "never"])
def test_only_syncs_lower_the_estimate_of_a_slow_disk(fsync: str) -> None:
    """As in the product, whose patience the checks must allow for."""
    world, slow_us = calm_cell(fsync=fsync, segment_bytes=4 << 20, snapshot_us=0), 1_000_000
    writer = world.nodes[2].writer

    def make_slow() -> None:
        if any(node.serving for node in world.nodes[1:]) and not writer.writing:
            writer.slow_us, before = slow_us, writer.writes
            watch(before)
        else:
            world.after(1000, make_slow)

    def watch(before: int) -> None:
        if writer.writes > before + 1:
            estimates.append(writer.slow_us)
        else:
            world.after(100, watch, before)

    estimates: list[int] = []
    world.at(0, make_slow)
    assert world.run().violation is None
    assert [estimate < slow_us for estimate in estimates] == [fsync == "always"]
