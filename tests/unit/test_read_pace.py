"""Catch-up from the log rests while clients write, unless it would then hardly gain on the log."""

import pytest

from fastpaxos_live.server.read_pace import FASTER, ReadPace
from fastpaxos_live.spec.limits import FETCH_BYTES

REST_S = 0.025
READ_S = 0.005  # from one read to the next, without the rest
PACED = FETCH_BYTES / (REST_S + READ_S)
FULL = FETCH_BYTES / READ_S


@pytest.mark.parametrize(("growth", "rate"), [
    (0, FULL),  # no client writes, or no write succeeds without the replica that lags
    (10_000, PACED),
    (0.9 * FETCH_BYTES / REST_S / FASTER, PACED),
    (1.1 * FETCH_BYTES / REST_S / FASTER, FULL),
])  # fmt: skip
def test_the_rate_depends_on_the_growth_of_the_log(growth: float, rate: float) -> None:
    """Both are in bytes per second."""
    pace, now, reads = ReadPace(REST_S), 0.0, 1000
    for _ in range(reads):
        now = pace.begins_at(now, FETCH_BYTES, int(now * growth)) + READ_S
    assert reads * FETCH_BYTES / now == pytest.approx(rate, rel=0.01)


def test_the_last_entries_come_at_once() -> None:
    pace = ReadPace(REST_S)
    assert pace.begins_at(1.0, FETCH_BYTES, 100) == 1.0 + REST_S
    assert pace.begins_at(2.0, FETCH_BYTES - 1, 200) == 2.0
