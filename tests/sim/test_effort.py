"""The simulator's bound on the work of a turn."""

import pytest
from tests.kit import CORES
from tests.kit.solo import Solo

from fastpaxos_live.sim.cell.effort import Effort
from fastpaxos_live.sim.checks.invariants import Violation
from fastpaxos_live.spec.limits import WORK_TAP, WORK_TRY
from fastpaxos_live.testing import request

MOST = 100_000


def test_feeds_may_not_use_the_budgets_of_the_queues():
    effort = Effort(1, MOST)
    effort.feed(10)
    effort.end_feeds(MOST, 0)
    with pytest.raises(Violation, match="the feeds of a turn of replica 1"):
        effort.end_feeds(2 * MOST, 0)
    assert effort.end_turn(2 * MOST, 0)


@pytest.mark.parametrize(("has_scripts", "budgets"), [(False, 3), (True, 5)])
def test_a_turn_has_one_budget_for_each_source_of_work(has_scripts, budgets):
    assert Effort(1, MOST, has_scripts).end_turn(budgets * MOST, 0)
    with pytest.raises(Violation, match="a turn of replica 1"):
        Effort(1, MOST, has_scripts).end_turn((budgets + 1) * MOST, 0)


@pytest.mark.parametrize("core", CORES)
def test_a_blocking_request_may_begin_at_the_end_of_the_budget(core):
    """Its operation counts twice, which the bound must allow."""
    replica = Solo(core).replica
    before = replica.effort().total
    replica.feed_client(1, data := request(b"BLPOP", *(b"key%d" % n for n in range(200)), b"0"))
    total, heaviest = replica.effort()
    assert total - before > len(data) + WORK_TRY + WORK_TAP + heaviest
    effort = Effort(1, 0)
    effort.feed(len(data))
    effort.end_feeds(total - before, heaviest)
