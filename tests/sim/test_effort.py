"""The simulator's bound on the work of a turn."""

import pytest

from fastpaxos_live.mutants.core_mutant import load_mutant
from fastpaxos_live.sim.cell.effort import Effort
from fastpaxos_live.sim.checks.invariants import Violation
from fastpaxos_live.sim.runs.case import Case

MOST = 100_000


def test_feeds_may_not_use_the_budgets_of_the_queues():
    effort = Effort(1, MOST)
    effort.feed(10)
    effort._end_feeds(MOST, 0)
    with pytest.raises(Violation, match="the feeds of a turn of replica 1"):
        effort._end_feeds(2 * MOST, 0)
    assert effort.end_turn(2 * MOST, 0)


@pytest.mark.parametrize(("has_scripts", "budgets"), [(False, 3), (True, 5)])
def test_a_turn_has_one_budget_for_each_source_of_work(has_scripts, budgets):
    assert Effort(1, MOST, has_scripts).end_turn(budgets * MOST, 0)
    with pytest.raises(Violation, match="a turn of replica 1"):
        Effort(1, MOST, has_scripts).end_turn((budgets + 1) * MOST, 0)


@pytest.mark.long
def test_a_blocking_request_may_begin_at_the_end_of_the_budget():
    case = Case(910477, seconds=10.0)
    assert case.world().run().violation is None
    with load_mutant("2 * heaviest", "heaviest", "sim/cell/effort").around():
        assert case.world().run().violation, "this seed has drifted"
