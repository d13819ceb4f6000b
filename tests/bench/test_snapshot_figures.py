"""The figures and ratios of bench's commands about snapshots."""

import numpy as np
import pytest
from bench.load.generator import Load, Measured, joined
from bench.load.redis_benchmark import Shape
from bench.runs import scale, snapshot
from bench.systems.snapshots import ENDED, Snapshot, Snapshots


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
