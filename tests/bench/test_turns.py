"""The turns of a sweep, with made-up measurements: the control, rows that end early, and the length of windows."""

import io
from collections import Counter
from dataclasses import replace
from math import inf

import numpy as np
from bench.load.generator import Measured
from bench.load.measuring import Steps
from bench.load.redis_benchmark import Shape
from bench.runs import turns
from bench.runs.grid import BASE, Load
from rich.console import Console

LOAD = Load(100, Shape(50, 16))


def swept(settings, rate, rounds=12, latencies_ms=lambda round: [1] * 1000):
    """Return the table after its turns, and the windows of each setting. `rate` gets a setting and the round."""
    table = turns.Table([turns.Point(setting, LOAD) for setting in settings], tuple(BASE.limits().values()))
    random, windows = np.random.default_rng(0), Counter()

    def measure(point, seconds):
        windows[point.setting, seconds] += 1
        times = latencies_ms(len(point.runs))
        counts = np.bincount(times, minlength=200)[np.newaxis]
        found = Measured(np.arange(200) * 10**6, counts, [max(times) * 10**6], seconds, 0, 0, "", 0, 0, 0)
        rps = rate(point.setting, len(point.runs)) * random.lognormal(0, 0.03)
        return found.figures() | {"rps": rps, "mean_ms": 1}, found

    with Steps(1, Console(file=io.StringIO())) as step:
        turns.take_turns(measure, [table], rounds, 0.25, inf, step)
    return table, windows


def test_a_row_that_is_clearly_slower_gets_no_more_time():
    slow, near = (replace(BASE, batch_requests=count) for count in (1, 100))
    table, _ = swept([BASE, slow, near], lambda setting, _: {1: 0.01, 100: 0.9}.get(setting.batch_requests, 1))
    rounds = [len(point.runs) for point in table.finished()]
    assert rounds[0] == rounds[2] == 12 and rounds[1] <= 3


def test_the_control_notices_a_slow_minute_which_counts_all_the_same():
    table, _ = swept([BASE, replace(BASE, fsync="never")], lambda _, round: 0.2 if round in (4, 5, 6) else 1)
    assert table.slow_rounds() == [4, 5, 6]
    assert all(0.77 < point.row()["rps"] < 0.83 for point in table.finished())
    control = table.control_entry(2)
    assert (control["slow_rounds"], control["rounds"], control["differs"]) == (3, 12, False)


def test_a_window_spans_the_syncs_of_its_policy():
    settings = [replace(BASE, fsync=policy) for policy in ("always", "interval:100", "interval:1000", "never")]
    _, windows = swept(settings, lambda *_: 1, rounds=1)
    assert sorted((setting.fsync, seconds) for setting, seconds in windows) == [
        ("always", 0.25),
        ("interval:100", 0.25),
        ("interval:1000", 2),
        ("never", 0.25),
    ]


def test_a_percentile_is_that_of_all_rounds():
    def latencies_ms(round):
        return [1] * 990 + [100 if round % 3 == 0 else 1] * 10

    [point] = swept([BASE], lambda *_: 1, latencies_ms=latencies_ms)[0].finished()
    row = point.row()
    assert (row["samples"], round(row["p999_ms"])) == (12_000, 100) and row["p99_ms"] < 2


def test_a_window_spans_many_latencies():
    table, lengths = turns.Table([turns.Point(BASE, LOAD)], ()), []
    table.least_s = 1.5

    def measure(point, seconds):
        lengths.append(seconds)
        return {"p50_ms": 60}, None

    with Steps(1, Console(file=io.StringIO())) as step:
        turns.take_turns(measure, [table], 2, 0.25, inf, step)
    assert lengths == [1.5, 0.6]
