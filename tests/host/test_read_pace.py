"""Catch-up from the log rests while clients write, unless it would then hardly gain on the log."""

import pytest

from fastpaxos_live.server.read_pace import APART, FASTER, REST_S_MAX, ReadPace
from fastpaxos_live.spec.limits import FETCH_BYTES

APART_S = APART * REST_S_MAX
GROWTH_MAX = FETCH_BYTES / APART_S / FASTER  # bytes per second


@pytest.mark.parametrize(("growth", "beat_s", "read_s", "each_s"), [
    (0, 0.025, 0.015, 0.015),  # no client writes
    (10_000, 0.025, 0.015, APART_S),
    (0.9 * GROWTH_MAX, 0.025, 0.015, APART_S),
    (2 * GROWTH_MAX, 0.025, 0.015, APART_S / 2),
    (3 * GROWTH_MAX, 0.025, 0.015, 0.015),
    (10_000, 0.025, 0.045, 0.045),  # a slow disk: with a rest, the other replica would give up each request
    (10_000, 0.005, 0.001, 0.006),
    (10_000, 3.0, 0.015, APART_S),
])  # fmt: skip
def test_the_time_from_one_read_to_the_next(growth: float, beat_s: float, read_s: float, each_s: float) -> None:
    pace, now, reads = ReadPace(beat_s), 0.0, 1000
    for _ in range(reads):
        now = pace.begins_at(now, FETCH_BYTES, int(now * growth)) + read_s
    assert now / reads == pytest.approx(each_s, rel=0.01)


def test_writes_in_bursts_count_in_full() -> None:
    """Between most reads the log grows only a little. In all it grows faster than reads with rests could follow."""
    pace, now, position, reads = ReadPace(REST_S_MAX), 0.0, 0, 1000
    for read in range(reads):
        position += 100 if read % 10 else 8 * FETCH_BYTES
        now = pace.begins_at(now, FETCH_BYTES, position) + 0.001
    assert now == pytest.approx(reads * 0.001, abs=10 * APART_S)


def test_the_last_entries_come_at_once() -> None:
    pace = ReadPace(REST_S_MAX)
    assert pace.begins_at(1.0, FETCH_BYTES, 100) == 1.0
    assert pace.begins_at(1.001, FETCH_BYTES - 1, 200) == 1.001
    assert pace.begins_at(1.002, FETCH_BYTES, 300) == 1.002 + REST_S_MAX
