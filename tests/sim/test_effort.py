"""The simulator's bound on the work of a turn."""

import pytest

from fastpaxos_live.sim.cell.effort import Effort
from fastpaxos_live.sim.checks.invariants import Violation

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
