"""State divergence in a cell with one voter, which is a majority, but no proof of which state is right."""

import pytest
from tests.core.log.test_member_changes import Changing
from tests.core.store.test_bit_flips import found
from tests.kit.hand import LEASE_US

from fastpaxos_live.spec.formats import VOTER


@pytest.mark.parametrize("odd", [1, 2])
def test_a_sole_voter_outvotes_no_learner(core: str, odd: int) -> None:
    """Both report the difference, and the wrong one exits once the learners vote."""
    cell = Changing(core, 1)
    cell.add_learners(2, 3)
    cell.run(LEASE_US // 2)
    cell.replicas[odd].flip_sum(0, 3)
    cell.run(2 * LEASE_US)
    assert not found(cell)
    assert cell.replicas[1].checks()["doubted"] and cell.replicas[2].checks()["doubted"]
    cell.change({2: VOTER, 3: VOTER})
    cell.until(lambda: found(cell))
    assert [*found(cell)] == [odd]
