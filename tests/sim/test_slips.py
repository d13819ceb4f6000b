"""The clumsy operator of the simulator; tests/mutants has the bugs that it must find."""

import pytest

from fastpaxos_live.sim.faults._slips import READER, STEP_US, Operator
from fastpaxos_live.sim.runs.case import Case, run_case

ACTS = {
    "resize", "reuse_name", "add_restored_learners", "restore_minority", "wipe_minority", "drill", "move_all",
    "boot_retired", "recover_cell", "restore_cell"}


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


@pytest.mark.sample(2)
@pytest.mark.parametrize("others_are_down", [False, True])
@pytest.mark.parametrize("acts", ["restore_cell resize", "restore_cell resize recover_cell"])
def test_a_wiped_founder_gives_way_to_a_generation_that_is_ahead_of_the_clock(monkeypatch, acts, others_are_down):
    def run(operator, count):
        operator._begin(1)
        founder = operator._cell["r1"]
        operator._newest = founder.wall_ms() + 3_600_000  # a restore takes the end of the day
        for act in acts.split():
            operator._keep_copies()
            getattr(operator, f"_{act}")()
            operator._check()
        for server in operator._cell.values() if others_are_down else ():
            server.stop()
        operator._empty(founder)
        founder.start()
        for _ in range(40):
            operator._site.advance(STEP_US)
            assert others_are_down or not founder.is_serving or founder.lineage() == operator._lineage
        operator._start(operator._cell.values())
        operator._check()

    monkeypatch.setattr(Operator, "run", run)
    assert slips(1).violation is None


@pytest.mark.long
def test_many_seeds_reach_each_act(fresh_seed):
    outcomes = [slips(fresh_seed + number) for number in range(100)]
    assert [(outcome.seed, outcome.violation) for outcome in outcomes if outcome.violation] == []
    assert {kind for outcome in outcomes for kind in outcome.faults} >= {f"slip_{act}" for act in ACTS}
