"""Each figure of a sweep's advice is in a table of the same report, and no table calls it noise."""

import io
import re
from collections import Counter
from dataclasses import replace

import numpy as np
import pytest
from bench.load import measuring
from bench.load.generator import Measured
from bench.load.real import Counts
from bench.load.redis_benchmark import Shape
from bench.load.workload import plain
from bench.report import aims, kinds, results, sweep_text
from bench.report.tables import Table
from bench.runs import rates, sweep
from bench.runs.grid import BASE, Load
from bench.runs.turns import Point
from rich.console import Console
from tests.bench.test_advice import BYTES, curve, points
from tests.bench.test_commands import result_of

NUMBER = re.compile(r"(?<![\w.])\d+(?:,\d{3})*(?:\.\d+)?")
LOWEST_NS = (1000 * 1.01 ** np.arange(1500)).astype(np.uint64)


def unfounded(result):
    """Return the numbers of the advice that nothing else in the report has, as they are or with more digits."""
    texts = []
    for part in sweep_text.tables(result):
        if isinstance(part, str):
            texts.append(part)
        elif not part.prose:
            texts += [part.title, *(cell for line in part.lines() for cell in line)]
    shown = {float(one.replace(",", "")) for one in NUMBER.findall(" ".join(texts))}
    shown |= {float(f"{one:.3g}") for one in shown}
    said = NUMBER.findall(" ".join(kinds.advice_sentences(result)))
    assert said
    return [one for one in said if float(one.replace(",", "")) not in shown]


class Model:
    """Stands for the windows of a cell whose syncs take 7 ms, and which can't answer more than 90,000 a second."""

    pauses = {}

    def __init__(self, seed, read_ms=0.4, noise=0.1, best_requests=None, **more):
        """Batches with the limit `best_requests` are twice as fast. `more` are figures of each window."""
        self._best_requests, self._more = best_requests, more
        self._random, self._read_ms, self._noise = np.random.default_rng(seed), read_ms, noise

    def take(self, point, seconds):
        load, noise = point.load, self._random.lognormal(0, self._noise)
        write_ms = (7 if point.setting.fsync == "always" else 0.7) * noise
        under_way = min(load.requests_under_way, point.setting.batch_requests or 1e9)
        boost = 2 if point.setting.batch_requests == self._best_requests else 1
        rps = min(boost * 90_000 * noise, 1000 * under_way / write_ms, load.rate or 1e9)
        requests = load.as_workload().requests
        counts = np.zeros((len(requests), len(LOWEST_NS)), np.uint64)
        for row, request in zip(counts, requests, strict=True):
            size = max(1, round(rps * seconds * request.weight))
            times_ms = (write_ms if request.may_write else self._read_ms * noise) * self._random.lognormal(0, 0.1, size)
            times_ms *= 1 + (load.rate > rps) * 50 + (seconds > 2 and load.rate > 40_000) * 20  # a stall in a long one
            np.add.at(row, np.searchsorted(LOWEST_NS, 1e6 * times_ms).clip(0, len(LOWEST_NS) - 1), 1)
        served = counts.sum(axis=0) if load.rate else None
        found = Measured(LOWEST_NS, counts, [10**12] * len(requests), seconds, 0.1, 0, "", 0, 0, 0, served=served)
        more = {"mean_ms": found.mean_ms, "batch_operations": min(under_way, 1 + rps * write_ms / 1000)}
        more |= {"reads": int(counts[1:].sum()), "slow_requests": 47, "paused_requests": 3}
        return found.figures() | more | self._more, found


def swept(grid, seed=0, p99_ms=10, rounds=6, noise=0.1, **more):
    run = sweep._Sweep(grid, rounds, 0.25, sweep.Offers((), p99_ms), {"delay_ms": 0.0})
    with measuring.Steps(0, Console(file=io.StringIO())) as step:
        cell = Model(seed, noise=noise, **more)
        run.measure(cell, "compiled", float("inf"), step, lambda: Model(seed + 1, 0.1, noise))
    return run.result(results.Facts(Counter(), "", ""))


def at_rate(rate, clients=50, **more):
    workload = replace(plain(0.5), name="site", rate=rate, **more)
    return replace(sweep.QUICK, shapes=[Shape(clients, 1)], workload=workload)


@pytest.mark.parametrize(
    "grid",
    [replace(sweep.QUICK, shapes=sweep.QUICK.shapes[2:]), at_rate(30), at_rate(3000), at_rate(3000, 3),
     at_rate(9000, 3, overlap=True)],
    ids=["peak", "quiet", "kept", "few clients", "overlap"],
)  # fmt: skip
def test_each_figure_of_the_advice_is_in_a_table(grid):
    assert unfounded(swept(grid)) == []


def test_the_check_misses_the_figures_of_a_table_that_is_left_out(monkeypatch):
    result = swept(at_rate(3000))
    monkeypatch.setattr(sweep_text.grounds, "tables", lambda _: ())
    assert unfounded(result)


def test_the_plot_of_offered_rates_has_the_long_windows_and_the_aim():
    result = swept(replace(sweep.QUICK, shapes=[Shape(64, 32)], ladders=0, fsync=["never"]))
    figure = kinds.sweep_panels(result)[-1][1]
    short, long = figure.series
    kept = [rate for rate, ms in zip(long.x, long.y, strict=True) if ms <= figure.aim]
    assert figure.aim == 10
    promised = max(rate for rate, ms in zip(short.x, short.y, strict=True) if ms <= figure.aim)
    assert max(kept) == result["advice"]["highest_rates"]["never"] < promised


@pytest.mark.parametrize("seed", range(3))
def test_the_advice_quotes_no_ratio_that_a_table_calls_noise(seed):
    result = sweep._result(results.Facts(Counter(), "", ""), points(curve(100), seed, BYTES, noise=0.12), 0.1, 0.0)
    said = " ".join(result["advice"]["sentences"])
    cells = [line[-1] for part in sweep_text.tables(result) if isinstance(part, Table) for line in part.lines()]
    noisy = {cell.partition("x")[0] for cell in cells if "too noisy" in cell or "may be noise" in cell}
    clear = {cell.partition("x")[0] for cell in cells if "nois" not in cell}
    quoted = {one for span in re.findall(r"has ([\d. to]+) times the rate", said) for one in span.split(" to ")}
    assert noisy and not quoted & (noisy - clear)


def test_the_default_is_defended_against_its_nearest_rival():
    said = " ".join(swept(replace(sweep.QUICK, shapes=[Shape(64, 32)]))["advice"]["sentences"])
    assert "its nearest rival, 1 MiB and 1000 requests" in said


def test_a_quiet_load_gets_medians_for_reads_and_writes_and_the_price_of_leases():
    result = swept(at_rate(30))
    said = " ".join(kinds.advice_sentences(result))
    assert re.search(r'under "always", 0\.[34]\d* ms if it only reads and [67]\.?\d* ms if it may write', said)
    assert re.search(r'"interval:100" has 0\.\d+ times the median write latency', said)
    assert "no gain is clear" not in said
    assert re.search(r'`reads = "lease"` has 0\.2\d times .* no clock runs more than 2.5 %', said)
    assert "leases" not in swept(replace(sweep.QUICK, shapes=[Shape(50, 1)])), "a load without reads gains nothing"


@pytest.mark.parametrize(("round_trips", "answer"), [(None, "Unknown"), (100, "No")])
def test_clients_that_cannot_reach_the_rate_are_named_in_place_of_the_cell(round_trips, answer):
    workload = replace(plain(), real=Counts(1, 100, round_trips=round_trips))
    point = Point(BASE, Load(100, Shape(6, 1), workload, rate=1800))
    waiting = {"rps": 840.0, "p99_ms": 900.0, "served_p99_ms": 8.0, "samples": 900, "slow_requests": 800}
    point.row = lambda: waiting | {"fsync": "always", "rate": 1800, "clients": 6, "load": "site"}
    result = {"advice": {"fsync": "always", "aim": [rates.Confirmations(10).judged(point)]}, "settings": {"p99_ms": 10}}
    said = " ".join([*aims.about_aim(result), *aims.about_tail(result)])
    assert aims.answer(result).startswith(answer) and "to blame" not in said and "more --clients" in said
    assert ("6 clients that wait for their replies reach only 840 a second" in said) == (answer == "No")


def test_a_line_of_progress_has_the_time_left_however_the_steps_are_corrected(monkeypatch):
    now_s = [0.0]
    monkeypatch.setattr(measuring.time, "monotonic", lambda: now_s[0])
    with measuring.Steps(303, console := Console(file=io.StringIO())) as step:
        for number in range(1, 24):
            step("a window")
            now_s[0] += 6
            if number == 8:
                step.expect(15)
    lines = console.file.getvalue().strip().splitlines()
    assert (lines[0], lines[-1]) == ("step 3: a window; about 30 min left", "step 23: a window; about 10 s left")
    assert "step 17: a window; about 40 s left" in lines


@pytest.mark.long
def test_a_real_sweep_with_reads_prices_leases_by_figures_of_its_tables(tmp_path):
    load = "--reads", "0.5", "--keys", "100", "--load", "50x1", "--rate", "200", "--delay", "40ms", "--p99", "1000"
    grid = "--fsync", "always", "--batch-requests", "0", "--rounds", "4"
    result = result_of(tmp_path, "sweep", "--quick", *load, *grid)
    quorum, lease = (row["reading"]["p50_ms"] for row in result["leases"]["rows"])
    assert lease < 40 <= quorum and unfounded(result) == []
    assert '`reads = "lease"` has 0.' in " ".join(kinds.advice_sentences(result))
