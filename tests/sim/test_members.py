"""Changes of members in the simulator: the checks count the right majorities, and whole runs reach each kind."""

import json
from random import Random

import pytest

from fastpaxos_live.cli.application import run
from fastpaxos_live.codec.frames import Member, frame_encode, members_encode
from fastpaxos_live.cores import load_core
from fastpaxos_live.reference.log.disk import LogDisk
from fastpaxos_live.sim.cell.machine import Machine, seat_at
from fastpaxos_live.sim.checks.invariants import CellCheck, Chosen, Violation
from fastpaxos_live.sim.runs.case import Case, run_case
from fastpaxos_live.sim.runs.plans import changes_plan
from fastpaxos_live.sim.runs.simulation import Simulation
from fastpaxos_live.spec.formats import ACCEPT, LEARNER, VOTER

NUMBER = 7


def entry(*voters: int) -> bytes:
    """Return a members entry of five records, in which replica i has the disk 10 i."""
    members = [Member(id, VOTER if id in voters else LEARNER, 1, 10 * id, b"") for id in range(1, 6)]
    return members_encode(1, 0, members, 2, managed=True)


def accept(chosen: Chosen, replicas: tuple[int, ...], instance: int, members: bytes = b"") -> None:
    for replica in replicas:
        chosen.accepted(replica, NUMBER, instance, 100 + instance, 10 * replica, members)


def test_the_old_voters_choose_a_change_and_the_new_ones_what_follows() -> None:
    chosen = Chosen(3)
    accept(chosen, (3, 4, 5), 1, entry(3, 4, 5))
    assert (chosen.mark, chosen.proposed()) == (0, [{3: 30, 4: 40, 5: 50}])
    accept(chosen, (1, 2, 3), 2)
    accept(chosen, (1,), 1, entry(3, 4, 5))
    assert (chosen.mark, chosen.proposed()) == (1, [])
    accept(chosen, (4,), 2)
    assert chosen.mark == 2
    assert [[*chosen.voters_at(instance)] for instance in (1, 2, 3)] == [[1, 2, 3], [3, 4, 5], [3, 4, 5]]


def test_only_the_disk_that_the_log_names_votes() -> None:
    chosen = Chosen(3)
    accept(chosen, (1, 2), 1, entry(1, 2, 3))
    accept(chosen, (1,), 2)
    chosen.accepted(2, NUMBER, 2, 102, disk_id=21)
    assert chosen.mark == 1


@pytest.mark.parametrize("enlisted", [(), (2,)])
def test_a_change_needs_the_promises_of_the_new_voters(enlisted: tuple[int, ...]) -> None:
    check, disk = CellCheck(1), LogDisk(1, 1, 1)
    check.kept |= dict.fromkeys(enlisted, NUMBER)
    disk.append(frame_encode(1, ACCEPT, 1, 1, NUMBER, 1, payload=entry(1, 2, 3)))
    group = disk.drain(NUMBER, 0)[1]
    if enlisted:
        check.durable(1, group)
        assert [*check.chosen.voters] == [1, 2, 3]
    else:
        with pytest.raises(Violation, match=r"only \[1\] have promised"):
            check.durable(1, group)


def test_a_machine_that_loses_its_id_keeps_its_identity_and_its_disk() -> None:
    world = Simulation(0, load_core("cython"), draw=lambda _: changes_plan(Random(0)))
    old, view = world.nodes[1], world.check.views[1]
    new = world.replace(1, Machine(seat_at(1, "n", 20), has_joined=True))
    assert (new.id, new.name, old.id, old.replica_id, old.name) == (1, "n", 10, 1, "r1")
    assert world.nodes[10] is old and world.check.views[10] is view and new.disk is not old.disk


def test_both_cores_change_the_members_alike() -> None:
    cases = (Case(1, core, "changes", 1.5, settings=(("snapshot_us", 0),)) for core in ("cython", "python"))
    cython, python = map(run_case, cases)
    assert (cython.violation, python.violation) == (None, None)
    assert cython.trace_hash == python.trace_hash and cython.changes["promote"]


def test_a_campaign_counts_the_changes(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["sim", "--plan", "changes", "--seeds", "0:2", "--seconds", "2", "--json"]) == 0
    assert {"add", "promote", "remove"} <= json.loads(capsys.readouterr().out)["changes"].keys()


@pytest.mark.long
@pytest.mark.parametrize("plan", ["changes", "members"])
def test_runs_reach_each_kind_of_change(plan: str) -> None:
    missing = {
        "add", "add_again", "add_with_used_id", "promote", "replace", "move", "remove", "remove_learner",
        "1_to_3", "3_to_5", "5_to_3", "3_to_1", "3_to_4", "remove_master", "removed_returns", "id_has_two_machines",
        "change_disturbed", "overslept"}
    for seed in range(150):
        outcome = run_case(Case(seed, plan=plan, seconds=5.0))
        assert outcome.violation is None, seed
        missing -= (outcome.changes + outcome.faults).keys()
        if not missing and seed >= 39:
            break
    assert not missing
