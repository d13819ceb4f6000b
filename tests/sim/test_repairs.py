"""The clumsy operator of a cluster; tests/mutants has the bugs that it must find."""

import pytest

from fastpaxos_live.sim.cluster.slips import ClumsyOperator
from fastpaxos_live.sim.runs.case import Case, run_case


def repairs(seed, **more):
    return run_case(Case(seed, plan="repairs", seconds=0.2, **more))


@pytest.mark.long
def test_both_cores_repair_alike(fresh_seed):
    compiled, reference = (repairs(fresh_seed, core=core, settings=(("repairs", 4),)) for core in ("cython", "python"))
    assert (compiled.violation, reference.violation) == (None, None)
    assert compiled.trace_hash == reference.trace_hash


def test_each_act_once(monkeypatch, fresh_seed):
    monkeypatch.setattr(ClumsyOperator, "_draw", lambda operator, count: operator._acts())
    assert repairs(fresh_seed).violation is None


@pytest.mark.long
def test_many_slips(fresh_seed):
    outcomes = [repairs(fresh_seed + number) for number in range(40)]
    assert [(one.seed, one.violation) for one in outcomes if one.violation] == []


@pytest.mark.long
def test_no_drill_disturbs_the_cluster(monkeypatch):
    """So many that each kind occurs: with a copy that is shown to the others, and with an original that is silent."""
    monkeypatch.setattr(ClumsyOperator, "_draw", lambda operator, count: [operator._drill] * count)
    for seed in range(5):
        assert repairs(seed).violation is None
