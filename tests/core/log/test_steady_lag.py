"""A distant follower that stays in catch-up compares its state all the same: its snapshots wait for that."""

import pytest
from tests.kit.distant import FAR, DistantCell

ROUND_TRIP_US = 100_000


@pytest.mark.parametrize("core", ["cython", pytest.param("python", marks=pytest.mark.long)])
def test_a_follower_that_never_reaches_the_master_is_compared(core: str) -> None:
    cell = DistantCell(core, ROUND_TRIP_US, 200_000_000, step_us=1000).start()
    cell.stop(FAR)
    cell.step_us = 100
    cell.write(ROUND_TRIP_US, 10, 300)
    cell.boot(FAR)
    cell.write(3 * ROUND_TRIP_US, 10, 300)
    began_us = cell.now_us
    cell.write(3 * ROUND_TRIP_US, 10, 300)
    assert cell.received[0] < cell.received[1], "it gets its values by catch-up"
    checks = cell.replicas[FAR].checks()
    assert checks["same_us"] > began_us and not checks["doubted"]
