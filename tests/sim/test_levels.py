"""The checks of levels alone, and whole runs that reach the situations of an upgrade and of a cell's beginning."""

import json
from collections import Counter

import pytest
from tests.sim.test_faults import Aimed, calm_cell, wipe

from fastpaxos_live.codec import ops
from fastpaxos_live.codec.frames import Member, frame_encode, members_encode, value_encode
from fastpaxos_live.disk.names import META, snapshot_name
from fastpaxos_live.reference.commands.groups import LACKED
from fastpaxos_live.sim.cell.disk import Disk
from fastpaxos_live.sim.cell.node import Node
from fastpaxos_live.sim.checks.excuses import Excuse
from fastpaxos_live.sim.checks.invariants import Violation
from fastpaxos_live.sim.checks.levels import OPCODE_LEVELS, LevelCheck, check_files, level_of_frames, level_of_value
from fastpaxos_live.sim.faults.upgrade import ask_to_finish
from fastpaxos_live.sim.runs import simulation
from fastpaxos_live.sim.runs.case import Case, run_case
from fastpaxos_live.spec import operations
from fastpaxos_live.spec.formats import ACCEPT, OPERATIONS, STREAM_DATA
from fastpaxos_live.spec.levels import LEVEL_MAX

SET = ops.op_encode(operations.OP_SET, 0, 0, [(b"k", b"v")])
DELIFEQ = ops.op_encode(operations.OP_DELIFEQ, 0, 0, [(b"k", b"v")])


def members(level: int) -> bytes:
    return members_encode(1, 0, [Member(1, 0, 1, 7, b"")], level)


def batch(*some: bytes) -> bytes:
    return value_encode(1, 0, 0, len(some), OPERATIONS, b"".join(some))


def test_the_checks_know_each_operation_of_a_later_level() -> None:
    simulated = {opcode: level for opcode, level in operations.LEVELS.items() if opcode not in LACKED}
    assert simulated == {opcode: OPCODE_LEVELS.get(opcode, 1) for opcode in simulated}


def test_a_value_has_the_level_of_its_highest_part() -> None:
    multiop = ops.op_multiop([], [SET], [DELIFEQ])
    in_session = ops.op_encode(operations.OP_SESSION, 0, 1, [(b"1-1", multiop)])
    values = members(1), batch(SET, SET), members(2), batch(SET, DELIFEQ), batch(multiop), batch(in_session)
    assert [level_of_value(value) for value in values] == [1, 1, 2, 2, 2, 2]


def test_frames_have_the_level_of_their_values() -> None:
    other = frame_encode(1, STREAM_DATA, 1, 1, instance=1, payload=b"PING\r\n")
    assert level_of_frames(other + frame_encode(1, ACCEPT, 1, 1, payload=members(1))) == 1
    assert level_of_frames(other + frame_encode(1, ACCEPT, 1, 1, payload=members(2))) == 2


def test_a_format_counts_only_when_it_is_durable() -> None:
    disk = Disk("disk")
    disk.put(META, json.dumps({"format": 4}).encode())
    disk.put("next", json.dumps({"format": 5, "end": 0}).encode())
    disk.rename("next", META)
    check_files(disk.path, disk.files, disk.durable_files)
    disk.create(snapshot_name(9)).pwrite(bytes(12) + (3).to_bytes(4, "little"), 0)  # a put would sync the rename
    with pytest.raises(Violation, match=r"format of level 1, and snapshot\S+ of level 2"):
        check_files(disk.path, disk.files, disk.durable_files)
    disk.sync()
    check_files(disk.path, disk.files, disk.durable_files)


@pytest.mark.parametrize("instance, level", [(4, 2), (9, 1)])
def test_the_level_is_a_function_of_the_instance(instance: int, level: int) -> None:
    check = LevelCheck(2)
    check.applied(1, 4, 1)
    check.applied(1, 6, 2)
    with pytest.raises(Violation, match=f"replica 2 has level {level} after instance {instance}"):
        check.applied(2, instance, level)


@pytest.mark.parametrize("values, problem", [
    ([batch(DELIFEQ), members(2)], "instance 1 has an entry of level 2, and the cell had level 1"),
    ([members(2), members(1)], "instance 2 has an entry of level 1, and the cell had level 2"),
    ([batch(SET), members(1)], "had level 2 after instance 2, and the log states 1"),
], ids=["early", "falls", "unstated"])  # fmt: skip
def test_the_log_must_state_the_level(values: list[bytes], problem: str) -> None:
    check = LevelCheck(2)
    check.applied(1, 2, 2)
    with pytest.raises(Violation, match=problem):
        check.check_log(values)


def test_a_master_that_is_deposed_in_its_first_turn_may_found_the_cell(monkeypatch: pytest.MonkeyPatch) -> None:
    world, end = Case(0, plan="compaction", seconds=2, only=(), settings=(("clients", 1),)).world(), Node.end_turn
    stalled: list[Node] = []
    after: list[tuple[bool, int]] = []

    def end_late(node: Node) -> None:
        end(node, node.boot_us(), node.wall_ms())
        after.append((node.serving, node.program.needed))

    def stall_the_first_master(node: Node, boot: int, wall: int) -> None:
        if stalled or not node.replica.rows()["reign.serve"]:
            end(node, boot, wall)
        else:
            stalled.append(node)
            for other in world.nodes[1:]:
                other.pause(5 * world.plan.lease_us)  # or the next master would found the cell first
            world.after(4 * world.plan.lease_us, end_late, node)

    monkeypatch.setattr(Node, "end_turn", stall_the_first_master)
    assert world.run().violation is None
    assert after == [(False, LEVEL_MAX)]


@pytest.mark.parametrize("is_hopeless", [False, True])
def test_a_lost_finish_is_repeated_unless_a_member_refuses_to_start(is_hopeless: bool) -> None:
    world = calm_cell(program_level=LEVEL_MAX - 1)

    def upgrade() -> None:
        for node in world.nodes[1:]:
            node.crash()
            node.program.install(LEVEL_MAX)
            node.start()

    def lose_a_finish() -> None:
        master = next(node for node in world.nodes[1:] if node.serving)
        assert ask_to_finish(world, master) == []
        master.crash()
        wipe(Aimed(world, "wipe#0"), world.nodes[2])
        if is_hopeless:
            world.nodes[2].disk.put(META, b"no file names its owner")

    world.at(world.heal_at // 2, upgrade)
    world.at(world.heal_at, lose_a_finish)
    outcome = world.run()
    assert outcome.violation is None and outcome.faults["finish_repeated"]
    assert (world.nodes[2].refused, world.levels.is_in_force(LEVEL_MAX)) == (is_hopeless, not is_hopeless)
    assert (Excuse.FINISH_LACKS_VOTER in outcome.excuses) == is_hopeless


@pytest.mark.parametrize("against, is_excused", [([2], True), ([3], False), ([2, 3], False)])
def test_only_voters_that_refuse_to_start_excuse_a_lost_finish(
    against: list[int], is_excused: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    world = calm_cell()
    assert world.run().violation is None
    master = next(node for node in world.nodes[1:] if node.serving)
    world.finished_in, world.broken, world.nodes[2].refused = -1, {}, True
    master.program.level = LEVEL_MAX - 1
    monkeypatch.setattr(simulation, "ask_to_finish", lambda world, master: against)
    assert world._unfinished(master) == (None if is_excused else f"the upgrade is not finished at replica {master.id}")


@pytest.mark.long
@pytest.mark.parametrize("plan, seeds, wanted", [
    ("upgrade", 80, {"finish_accepted", "finish_repeated", "outdated_directory", "outdated_cell", "drained"}),
    ("bootstrap", 20, {"first_start", "renewed_wipe_majority", "renewed_emptied_dir", "second_phase"}),
], ids=["upgrade", "bootstrap"])  # fmt: skip
def test_a_plan_reaches_its_situations(plan: str, seeds: int, wanted: set[str]) -> None:
    reached: Counter[str] = Counter()
    for seed in range(10 * seeds):
        if seed >= seeds and wanted <= reached.keys():
            break
        outcome = run_case(Case(seed, plan=plan, seconds=6))
        assert outcome.violation is None, seed
        reached += outcome.faults
    assert wanted <= reached.keys()


def test_only_a_blank_or_stale_disk_may_take_the_level_of_an_abandoned_log_for_that_of_the_cell() -> None:
    check = LevelCheck(3, stale={2, 4})
    check.applied(1, 9, 2)
    assert not check.may_seem_in_force(3, 3, True)
    check.applied(2, 20, 3)
    assert check.may_seem_in_force(3, 3, True) and check.may_seem_in_force(3, 4, False)
    assert not check.may_seem_in_force(3, 3, False)
