"""The clumsy operator of the simulator; tests/mutants has the bugs that it must find."""

from copy import copy

import pytest

from fastpaxos_live.disk.tools.restore import Refused
from fastpaxos_live.host.exits import Outnumbered
from fastpaxos_live.host.member_changes import Request
from fastpaxos_live.peers.lineage import RANDOM_BITS
from fastpaxos_live.sim.cell.disk import Disk
from fastpaxos_live.sim.faults.slips import ATTEMPTS_APART_US, READER, STEP_US, Operator
from fastpaxos_live.sim.runs.case import Case, run_case

ACTS = {
    "resize", "reuse_name", "add_restored_learners", "restore_minority", "wipe_minority", "drill", "move_all",
    "boot_retired", "recover_cell", "restore_cell", "mix_backups", "abandon_recovery", "restore_copy",
    "restore_twice"}


def slips(seed, **more):
    return run_case(Case(seed, plan="slips", seconds=0.5, **more))


def test_no_slip_costs_a_write_on_either_core(fresh_seed):
    compiled, reference = (slips(fresh_seed, core=core, settings=(("slips", 3),)) for core in ("cython", "python"))
    assert (compiled.violation, reference.violation) == (None, None)
    assert compiled.trace_hash == reference.trace_hash


@pytest.mark.parametrize(("answer", "problem"), [(b":-1\r\n", "writes are lost"), (b"-TRYAGAIN\r\n", "a read gets")])
def test_a_wrong_answer_to_the_last_read_is_noticed(monkeypatch, answer, problem):
    on_reply = Operator._on_reply
    monkeypatch.setattr(Operator, "_on_reply", lambda self, server, client, reply: on_reply(
        self, server, client, answer if client == READER else reply))
    assert problem in slips(1).violation


def act_out(monkeypatch, script):
    monkeypatch.setattr(Operator, "run", lambda operator, count: script(operator))
    assert slips(1).violation is None


def begin(operator, replicas, acts):
    operator._begin(replicas)
    operator._newest = operator._cell["r1"].wall_ms() + 3_600_000  # a restore takes the end of the day
    for act in acts.split():
        operator._keep_copies()
        getattr(operator, f"_{act}")()
        operator._check()
    return operator._cell["r1"]


def stop_all(operator):
    for server in operator._cell.values():
        server.stop()


@pytest.mark.long(but=2)
@pytest.mark.parametrize("others_are_down", [False, True])
@pytest.mark.parametrize("acts", ["restore_cell resize", "restore_cell resize recover_cell"])
def test_a_wiped_founder_gives_way_to_a_generation_that_is_ahead_of_the_clock(monkeypatch, acts, others_are_down):
    def script(operator):
        founder = begin(operator, 1, acts)
        if others_are_down:
            stop_all(operator)
        operator._empty(founder)
        founder.start()
        for _ in range(40):
            operator._site.advance(STEP_US)
            assert others_are_down or not founder.is_serving or founder.lineage() == operator._lineage
        operator._start(operator._cell.values())
        operator._check()

    act_out(monkeypatch, script)


def test_a_wiped_founder_with_its_old_file_gives_way_to_a_cell_that_has_its_members_from_a_file(monkeypatch):
    def script(operator):
        founder = begin(operator, 1, "")
        old = founder.file
        for act in (operator._resize, operator._keep_copies, operator._restore_cell, operator._check):
            act()
        assert len(founder.file) > 2 and not operator._is_managed()
        new, founder.file = founder.file, old
        operator._empty(founder)
        founder.start()
        for _ in range(40):
            operator._site.advance(STEP_US)
            assert not founder.is_serving
        assert "lost state" in str(founder.verdict)
        founder.file, founder.has_joined = new, False
        operator._start(operator._cell.values())
        operator._check()

    act_out(monkeypatch, script)


def test_a_recovery_of_a_wiped_founder_with_its_old_file_does_not_end_the_cell(monkeypatch):
    def script(operator):
        founder = begin(operator, 1, "")
        old, operator._newest = founder.file, 0
        for act in (operator._resize, operator._keep_copies, operator._restore_cell, operator._check):
            act()
        others = [server for server in operator._cell.values() if server is not founder]
        stop_all(operator)
        founder.file = old
        operator._empty(founder)
        founder.start()
        operator._pause(20)
        founder.stop()
        operator._recover(founder)
        operator._start(operator._cell.values())
        operator._pause(20)
        assert {server.lineage() for server in others} == {operator._lineage}

    act_out(monkeypatch, script)


def test_a_replica_of_a_cell_that_was_restored_with_other_members_does_not_give_way_to_the_former_ones(monkeypatch):
    def script(operator):
        kept = begin(operator, 3, "")
        operator._keep_copies()
        former = [server for server in operator._cell.values() if server is not kept]
        stop_all(operator)
        servers, generation = [kept, operator._newcomer(), operator._newcomer()], operator._generation()
        file = operator._file(servers)
        for server in servers:
            operator._restore(server, file, operator._backups[-1], generation, is_sure=True)
        operator._cell, operator._keys, operator._lineage = {server.name: server for server in servers}, [], (0, 0)
        operator._start(servers)
        operator._check()
        operator._start(former)
        operator._pause(20)
        operator._check()

    act_out(monkeypatch, script)


def test_a_restored_cell_does_not_give_way_to_a_second_founding_that_lists_its_members(monkeypatch):
    def script(operator):
        founder = begin(operator, 1, "restore_cell resize")
        stop_all(operator)
        operator._empty(founder)
        founder.start()
        operator._pause(20)
        others = tuple(server.seat.text().decode() for server in operator._cell.values() if server is not founder)
        operator._change(Request(add=others))
        operator._start(operator._cell.values())
        operator._check()

    act_out(monkeypatch, script)


def restore_again(operator, servers, generation):
    for server in servers:
        server.stop()
    operator._site.advance(ATTEMPTS_APART_US)
    for server in servers:
        server.disk = Disk("data")
        operator._restore(server, server.file, operator._backups[-1], generation)
    operator._touched = {*operator._cell.values()} - {*servers}


@pytest.mark.parametrize("comes", ["first", "last", "first, before any election", "last, before any election"])
def test_a_machine_of_an_earlier_restore_gives_way_to_the_majority_of_the_second(monkeypatch, comes):
    def script(operator):
        begin(operator, 3, "")
        operator._keep_copies()
        *again, forgotten = operator._cell.values()
        generation = operator._restore_all(operator._backups[-1], {})
        if "election" in comes:  # they meet, and stop within their start-up wait
            for server in operator._cell.values():
                server.start()
            forgotten.host.data_dir.keep_notes(generation << RANDOM_BITS, await_notes(operator, forgotten))
        else:
            operator._start(operator._cell.values())
            operator._pause(25)
        stop_all(operator)
        restore_again(operator, again, generation)
        operator._start([forgotten] * ("first" in comes))
        operator._start(again)
        operator._await(lambda: not operator._master())
        operator._lineage, wanted = again[0].lineage(), len(operator._keys) + 4
        operator._await(lambda: len(operator._keys) < wanted)
        operator._start([forgotten])
        operator._check()

    act_out(monkeypatch, script)


def await_notes(operator, server):
    while len(notes := server.host.notes.known()) < 2:
        operator._site.advance(STEP_US // 10)
    assert not server.host.roster.restored_epoch()
    return notes


def test_a_disk_that_has_met_both_restores_leaves_the_one_that_it_did_not_choose(monkeypatch):
    def script(operator):
        first = begin(operator, 3, "")
        operator._keep_copies()
        _, late, forgotten = operator._cell.values()
        generation = operator._restore_all(operator._backups[-1], {})
        operator._start([first, forgotten])  # so nobody has a note of the late one
        operator._pause(25)
        stop_all(operator)
        restore_again(operator, [first, late], generation)
        forgotten.start()
        monkeypatch.setattr(forgotten, "_turn", lambda *_: None)  # it hangs, and only makes handshakes
        late.start()
        operator._await(lambda: not late.links)
        operator._go_on_with([first, late])
        operator._await(lambda: "lost state" not in str(forgotten.verdict) and not forgotten.host.data_dir.lost)

    act_out(monkeypatch, script)


def test_one_disk_that_is_restored_again_gives_way_to_the_cell(monkeypatch):
    def script(operator):
        odd = begin(operator, 3, "restore_cell")
        operator._pause(25)
        restore_again(operator, [odd], operator._newest)
        operator._touched = {odd}
        odd.start()
        operator._check()

    act_out(monkeypatch, script)


def test_a_restore_refuses_a_file_that_lacks_voters(monkeypatch):
    def script(operator):
        founder = begin(operator, 1, "")
        old = founder.file
        operator._resize()
        operator._keep_copies()
        founder.stop()
        with pytest.raises(Refused, match="which the configuration lacks"):
            operator._restore(founder, old, operator._backups[-1], operator._generation())

    act_out(monkeypatch, script)


def test_new_disks_do_not_outvote_a_restored_one(monkeypatch):
    def script(operator):
        begin(operator, 3, "restore_cell")
        *wiped, intact = operator._cell.values()
        stop_all(operator)
        spare = copy(intact)  # all three must be there for a founding
        for server in (*wiped, spare):
            operator._empty(server)
            server.start()
        operator._pause(20)
        assert any(server.is_serving for server in (*wiped, spare))
        spare.stop()
        intact.start()
        operator._pause(20)
        assert intact.lineage() == operator._lineage

    act_out(monkeypatch, script)


def test_a_drill_with_an_abandoned_cell_does_not_end_the_one_that_was_begun_anew(monkeypatch):
    def script(operator):
        operator._begin(1)
        operator._resize()
        live, *abandoned = operator._cell.values()
        stop_all(operator)
        operator._empty(live)
        operator._cell, operator._keys, operator._lineage = {live.name: live}, [], (0, 0)
        live.start()
        operator._check()
        live.stop()
        operator._recover(abandoned[0])
        operator._start(abandoned)
        operator._pause(20)
        assert any(server.is_serving for server in abandoned)
        live.start()
        operator._pause(20)
        operator._check()

    act_out(monkeypatch, script)


@pytest.mark.long(but=1)
@pytest.mark.parametrize("acts", [
    "mix_backups abandon_recovery", "abandon_recovery", "resize recover_cell abandon_recovery mix_backups",
    "restore_cell resize abandon_recovery abandon_recovery", "restore_copy", "restore_cell restore_copy restore_copy"])
def test_mixed_backups_copies_and_abandoned_recoveries_cost_no_write(monkeypatch, acts):
    act_out(monkeypatch, lambda operator: begin(operator, 3, acts))


@pytest.mark.long
def test_a_recovery_replaces_a_majority_that_has_only_elected_a_master_since(monkeypatch):
    def script(operator):
        recovered = begin(operator, 3, "")
        operator._is_idle = True
        operator._pause(30)
        stop_all(operator)
        operator._recover(recovered)
        operator._touched = {*operator._cell.values()} - {recovered}
        operator._start(server for server in operator._cell.values() if server is not recovered)
        operator._await(lambda: not operator._master())
        recovered.start()
        operator._lineage = recovered.lineage()
        operator._check()

    act_out(monkeypatch, script)


@pytest.mark.long
def test_the_earlier_of_two_recoveries_keeps_its_later_writes_and_does_not_serve(monkeypatch):
    def script(operator):
        begin(operator, 3, "")
        stop_all(operator)
        first, second, third = operator._cell.values()
        for server in first, second:
            operator._pause(1)
            operator._recover(server)
        operator._lineage, operator._touched, first.on_end = (0, 0), {third}, lambda *_: None
        first.start()
        operator._pause(10)
        first.stop()
        operator._start([second, third])
        operator._pause(20)
        first.start()
        operator._pause(10)
        assert isinstance(first.verdict, Outnumbered) and second.is_serving
        assert not any(name.startswith("lost.") for name in first.disk.files)

    act_out(monkeypatch, script)


@pytest.mark.long
def test_a_replica_follows_a_majority_that_was_restored_at_addresses_that_it_does_not_know(monkeypatch):
    def script(operator):
        begin(operator, 3, "")
        operator._keep_copies()
        stop_all(operator)
        *moved, left = servers = [*operator._cell.values()]
        for server in moved:
            server.seat = operator._site.new_seat(server.name)
        for server in moved:
            operator._restore(server, operator._file(servers), operator._backups[-1], operator._newest)
        operator._touched, operator._keys, operator._lineage = {left}, [], (0, 0)
        operator._start(servers)
        operator._check()

    act_out(monkeypatch, script)


@pytest.mark.long
def test_many_seeds_reach_each_act(fresh_seed):
    outcomes = [slips(fresh_seed + number) for number in range(100)]
    assert [(outcome.seed, outcome.violation) for outcome in outcomes if outcome.violation] == []
    assert {kind for outcome in outcomes for kind in outcome.faults} >= {f"slip_{act}" for act in ACTS}
