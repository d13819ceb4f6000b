"""The figures that the benchmarks compute, and the conclusions that they draw."""

import numpy as np
import pytest
from bench.load import build
from bench.load.errors import LoadError
from bench.load.generator import Load, Measured, joined
from bench.load.measuring import steady
from bench.load.redis_benchmark import Shape
from bench.report import paper
from bench.runs import floor, scale, snapshot
from bench.systems.snapshots import ENDED, Snapshot, Snapshots

DURING_NS = 1_000_000
FOR_EVER_NS = 1 << 62


def test_units_of_the_paper() -> None:
    line = paper.Line(4, 8192, "KB/s", 800, 200)
    assert line.operations(800) == 100
    assert line.figure(100) == 800
    assert line.mean_ms == 40
    assert paper.TABLE_1[0].operations(91) == 91
    assert [line.snapshot_ratio is None for line in paper.TABLE_1] == [True] * 4 + [False] * 2
    assert paper.TABLE_1[4].snapshot_ratio == pytest.approx(777 / 949)


def test_a_measurement_is_repeated_when_the_master_changes() -> None:
    ports = iter([1, 2, 2, 2, 2])
    asked = []

    def measure(port: int) -> int:
        asked.append(port)
        if len(asked) == 2:
            raise LoadError("redis-benchmark: Error from server: TRYAGAIN the master changed")
        return port

    # The master changes from 1 to 2; then a request to 2 fails because the master changed; then 2 stays.
    assert steady("cell", lambda: next(ports), measure) == 2
    assert asked == [1, 2, 2]


def test_other_errors_end_a_measurement() -> None:
    def measure(port: int) -> int:
        raise LoadError("not done after 60 s")

    with pytest.raises(LoadError, match="not done"):
        steady("cell", lambda: 1, measure)


def test_a_master_that_never_stays_is_an_error() -> None:
    ports = iter(range(100))
    with pytest.raises(LoadError, match="cell: the master changed in each"):
        steady("cell", lambda: next(ports), lambda port: port)


def test_lines_of_a_replica() -> None:
    line = "level='info' event='snapshot taken' instance=406 size=264 seconds=2.5 longest_step_ms=0.125\n"
    found = ENDED.search(f"event='serving'\n{line}")
    assert found and found.groups() == ("264", "2.5", "0.125")
    found = ENDED.search("level='warning' event='no snapshot was taken' reason='it was abandoned'\n")
    assert found and found[1] is None


def test_ratios_of_pairs() -> None:
    windows = {
        "with": [{"p99_ms": p99} for p99 in (3.0, 2.4, 9.0)],
        "without": [{"p99_ms": p99} for p99 in (2.0, 2.0, 2.0)],
    }
    taken = Snapshots([Snapshot(10, 1.0, 0.5), Snapshot(10, 2.0, 2.5), Snapshot(10, 3.0, 1.0)], 1, 8.0)
    for megabytes, target in ((100, 1.25), (1000, 1.4), (7, None)):
        row = snapshot.row(Load(Shape(1, 1)), megabytes, 100.0, windows, taken)
        assert (row["ratio"], row["low"], row["high"]) == pytest.approx((1.5, 1.2, 4.5))
        assert (row["target"], row["met"]) == (target, None if target is None else False)
        assert (row["snapshots"], row["snapshots_given_up"], row["snapshot_share"]) == (3, 1, 0.75)
        assert (row["snapshot_seconds"], row["longest_step_ms"], row["median_longest_step_ms"]) == (2.0, 2.5, 1.0)


def test_windows_are_joined() -> None:
    lowest = np.arange(4) * 1_000_000
    first = Measured(lowest, np.array([[0, 9, 0, 0], [0, 0, 0, 0]]), [1_000_000, 0], 1.0, 0.2, 0, "", 0, 0, 0)
    second = Measured(lowest, np.array([[0, 0, 0, 1], [0, 0, 0, 0]]), [3_000_000, 0], 3.0, 0.6, 2, "no", 1, 0, 0)
    both = joined([first, second])
    assert (both.answered, both.rps, both.errors, both.first_error, both.misses) == (10, 2.5, 2, "no", 1)
    assert both.cpu_share == pytest.approx(0.5)
    assert (both.percentile_ms(50), both.percentile_ms(99)) == (pytest.approx(1.5), 3.0)


def test_each_axis_is_varied_alone() -> None:
    centre = scale.Point()
    found = scale.points({"keys": (10, 100_000), "value_bytes": (100, 1 << 20)}, centre)
    assert found == [
        ("centre", centre), ("keys", scale.Point(keys=10)), ("value_bytes", scale.Point(512, 1 << 20)),
    ]  # fmt: skip


@pytest.mark.long
def test_time_is_all_gaps_or_none() -> None:
    stalled_ns = build.module("clocked").stalled_ns
    # Any two readings of the clock have a gap between them, however small.
    assert stalled_ns(DURING_NS, 1) >= DURING_NS
    assert stalled_ns(DURING_NS, FOR_EVER_NS) == 0


@pytest.mark.long
def test_the_share_is_of_both_threads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(floor, "STALL_US", FOR_EVER_NS // 1000)
    assert floor.stalled_share(0.001) == 0
    monkeypatch.setattr(floor, "STALL_US", 1e-3)
    # Each thread ends with its first reading after the end.
    assert floor.stalled_share(0.001) >= 1
