"""A sweep's advice follows the curves, and not their seeded noise."""

import io
import re
import tomllib
from collections import Counter
from dataclasses import replace
from html import escape

import numpy as np
import pytest
from bench.__main__ import app
from bench.cli.settings import draw_pictures
from bench.load.redis_benchmark import Shape
from bench.report import advice, kinds, report, results
from bench.runs import sweep, turns
from bench.runs.grid import SET_BYTES, Load, Setting, parse_row, row_name
from rich.console import Console

from fastpaxos_live.codec.ops import op_encode
from fastpaxos_live.config.cell import ConfigError
from fastpaxos_live.spec.operations import OP_SET

K, M = 1 << 10, 1 << 20
BYTES = replace(sweep.QUICK, shapes=sweep.QUICK.shapes[:3], window=(0,), ladders=0)  # with the limits in bytes
BULK = replace(BYTES, value_bytes=(4 * K,))


def curve(sync_us, bonus=None):
    """Return the rate of a cell whose batch costs a round trip, perhaps a sync, and time for each byte."""

    def rate(setting, load):
        size = min(setting.batch_bytes, load.bytes_under_way)
        factor = (bonus or {}).get(size, 1)
        return factor * size / (250 + sync_us * (setting.fsync == "always") + size / 70)

    return rate


def points(rate, seed, grid=BYTES, rounds=7, noise=0.1):
    """Return measured points. The machine drifts, and one window in twenty has a stall."""
    random, found = np.random.default_rng(seed), []
    drift = np.cumsum(random.normal(0, 0.2, rounds))
    for load in grid.loads():
        for setting in grid.settings(load):
            stalls = random.exponential(0.2, rounds) * (random.random(rounds) < 0.05)
            rates = rate(setting, load) * np.exp(drift + random.normal(0, noise, rounds) - stalls)
            times = random.lognormal(0, 4 * noise, rounds) / rates
            runs = [
                {"rps": rps, **dict.fromkeys(("mean_ms", "p50_ms", "p99_ms", "p999_ms"), ms)}
                for rps, ms in zip(rates, times, strict=True)
            ]
            found.append(sweep.Point(setting, load, runs))
    return found


def advised(*arguments, **options):
    return advice.advise([point.row() for point in points(*arguments, **options)], (M, 0))


CASES = {
    "a usual disk": (curve(300), BYTES, (M, "interval:100")),
    "syncs cost nearly nothing": (curve(5), BYTES, (M, None)),
    "a small gain": (curve(300, {64 * K: 1.25}), BYTES, (M, "interval:100")),
    "two limits gain alike": (curve(300, {64 * K: 2.2, 16 * K: 4.8}), BYTES, (64 * K, "interval:100")),
    "bulk on a slow disk": (curve(50_000), BULK, (4 * M, "interval:100")),
}


@pytest.mark.parametrize("case", CASES)
@pytest.mark.parametrize("seeds", [3, pytest.param(100, marks=pytest.mark.long)])
def test_the_same_curves_get_the_same_advice(case, seeds):
    rate, grid, expected = CASES[case]
    found = Counter((one["batch_bytes"], one["faster_fsync"]) for one in (advised(rate, n, grid) for n in range(seeds)))
    assert found[expected] >= 0.98 * seeds, found


def test_the_advice_has_gains_risks_and_valid_lines():
    found = advised(curve(300), 0, replace(BYTES, fsync=("never", "everysec", "always")))
    limits, gains, risks = found["sentences"]
    assert "Keep the default" in limits and "112 KiB under way" in limits
    assert 'times the rate of "always"' in gains and "the last 1000 ms" in risks
    assert tomllib.loads(found["toml"]) == {"cell": {"fsync": "always"}, "limits": {"batch_bytes": M}}


def test_a_limit_that_no_load_reaches_never_wins():
    grid = replace(BYTES, batch_bytes=(256 * K, M, 4 * M))
    assert advised(lambda setting, _: 1 if setting.batch_bytes == M else 3, 0, grid)["batch_bytes"] == M


def test_the_advice_quotes_the_row_that_it_names():
    grid = replace(BYTES, batch_bytes=(M, 4 * M), shapes=(Shape(50, 16),), fsync=("always",))
    found = advised(lambda setting, _: 1000 if setting.batch_bytes == M else 9000, 0, grid, rounds=1, noise=0)
    rate = int(re.search(r"With these settings, .* reaches ([\d,]+) requests", found["result"])[1].replace(",", ""))
    assert found["batch_bytes"] == M and rate < 2000


@pytest.mark.parametrize(
    ("row", "said"),
    [
        ({"is_kept": True, "long_window": {"rps": 900, "p99_ms": 4, "seconds": 4}}, "Yes: .* 4 ms in a window of 4 s"),
        ({"is_kept": False, "rps": 500, "p99_ms": 300}, "No: .* 500 a second with a p99 of 300 ms, so it misses both"),
        ({"is_kept": False, "rps": 900, "p99_ms": 30, "samples": 53}, "No: .* 30 ms, but that is from only 53 req"),
        ({"is_kept": None}, "Unknown: .* too few samples"),
    ],
)
def test_an_aim_gets_its_answer_first(row, said):
    aim = [row | {"fsync": "always", "rate": 900, "load": "mine"}]
    result = {"advice": advised(curve(300), 0) | {"aim": aim}, "settings": {"p99_ms": 5}}
    first = kinds.advice_sentences(result)[0]
    assert re.match(said, first) and "900 requests/s with a p99 of 5 ms" in first


def test_a_gain_that_costs_another_load_is_not_advised():
    def rate(setting, load):
        return 1 if setting.batch_bytes > 4 * K else 3 if load.shape.depth == 1 else 0.3

    assert advised(rate, 0)["batch_bytes"] == M


def test_what_is_advised_has_a_gain_of_its_own():
    def rate(setting, _):  # the best ones beat the defaults, but not the ones between
        limit = {64 * K: 1.1, 16 * K: 1.3}.get(setting.batch_bytes, 1)
        return limit * {"always": 1, "interval:100": 1.1, "never": 1.3}[setting.fsync]

    found = advised(rate, 0, replace(BYTES, shapes=(Shape(50, 16),)), rounds=40, noise=0.01)
    assert (found["batch_bytes"], found["faster_fsync"]) == (16 * K, "never")


def test_a_sweep_without_the_safe_policy_warns():
    found = advised(curve(300), 0, replace(BYTES, fsync=("never",)))
    assert '"always", was not measured' in found["sentences"][-1] and '"never"  # may lose' in found["toml"]


def test_the_report_has_the_lines_to_copy():
    result = {"advice": advised(curve(50_000), 0, BULK), "rows": []}
    table = kinds.advice_table(result)
    assert f"{escape(result['advice']['changes'])}</pre>" in "".join(report._table(table))


def test_a_better_window_is_advised():
    found = advised(lambda setting, _: 1 + setting.window, 0, replace(BYTES, window=(0, 2), fsync=("always",)))
    assert tomllib.loads(found["toml"])["limits"] == {"batch_bytes": M, "window": 2}


@pytest.mark.parametrize("rounds", [1, 2])
def test_a_noisy_run_keeps_the_defaults_and_says_so(rounds):
    found = advised(curve(300), 0, rounds=rounds, noise=0.5)
    assert (found["batch_bytes"], found["fsync"]) == (M, "always") and "could miss" in found["sentences"][-1]
    assert "may be noise" in found["sentences"][0] and "times the rate" not in found["sentences"][0]


@pytest.mark.parametrize("windows", [1, 2, 5, 14, 29, 45])
def test_a_sweep_can_end_after_any_window(windows):
    whole, random = points(curve(300), 0, rounds=1), np.random.default_rng(windows)
    tables = [[replace(one, runs=[]) for one in whole if one.load == load] for load in BYTES.loads()]
    for point in [table[at] for table in tables * 2 for at in random.permutation(len(table))][:windows]:
        point.runs.append(whole[0].runs[0])
    kept = [point for table in tables for point in turns.Table(table, (M, 0, 0, 1), has_control=False).finished()]
    result = sweep._result(results.Facts(Counter(), "", ""), kept, 0.3, 0)
    sweep.show(result, Console(file=io.StringIO()))
    assert len(result["rows"]) == min(windows, len(whole))


def test_each_load_gets_the_limits_that_matter_to_it():
    assert len(op_encode(OP_SET, 0, 0, [(b"key:%012d" % 0, b"")])) == SET_BYTES
    assert [load.limits() for load in BYTES.loads()] == [[M], [M, 16 * K, 4 * K], [M >> 2 * n for n in range(5)]]
    assert Load(8 * M, Shape(1, 1)).limits() == [M] and max(Load(M, Shape(50, 1)).limits()) == 16 * M


def test_rows_have_names():
    for load in sweep.FULL.loads():
        setting = Setting(5000, 2, "interval:100", "reference", batch_requests=10, io_threads=3)
        assert parse_row(row_name(setting, load)) == (setting, load)
    assert row_name(*parse_row("50x1 of 4096 B, Never, 1024 KiB")) == "never,1M,50x1:4K"
    for wrong in ("", "sometimes", "1", "interval:0", "0x1", "always,never", "4K,50x16,8K"):
        with pytest.raises(ConfigError):
            parse_row(wrong)


def test_a_policy_with_a_much_longer_tail_is_not_offered():
    grid = replace(BYTES, fsync=("always", "interval:100"))
    rows = [point.row() for point in points(curve(300), 0, grid, noise=0.01)]
    assert advice.advise(rows, (M, 0))["faster_fsync"] == "interval:100"
    for row in rows:
        if row["fsync"] != "always" and row["depth"] == 16:
            row["p99_ms_of_rounds"] = [6 * ms for ms in row["p99_ms_of_rounds"]]
    found = advice.advise(rows, (M, 0))
    assert found["faster_fsync"] is None and "times the p99" in found["sentences"][1]


def test_the_advice_says_that_a_span_leaves_out_ratios():
    grid = replace(BYTES, fsync=("always", "never"))
    rows = [one.row() for one in points(lambda setting, _: 1 if setting.fsync == "always" else 2, 0, grid, noise=0.001)]
    for row in rows:
        if row["fsync"] == "never" and row["depth"] == 16:
            row["p99_ms_of_rounds"] = [ms * (0.2, 20)[at % 2] for at, ms in enumerate(row["p99_ms_of_rounds"])]
    said = advice.advise(rows, (M, 0))["sentences"][1]
    assert said.endswith("times the p99. These spans leave out each ratio that may be noise, or lacks samples.")


def test_a_far_lower_p99_is_not_rounded_to_none():
    grid = replace(BYTES, fsync=("always", "never"))
    found = advised(lambda setting, _: 1 if setting.fsync == "always" else 25, 0, grid, noise=0.001)
    assert "at 0.04 times the p99" in found["sentences"][1]


def test_a_noisy_run_at_a_rate_doubts_the_p99_that_decides():
    rows = [point.row() | {"rate": 100} for point in points(curve(300), 0, rounds=2, noise=0.5)]
    assert "could miss even half the latency" in advice.advise(rows, (M, 0))["sentences"][-1]


@pytest.mark.parametrize("policies", [("always+mark", "always", "never"), ("always+mark", "never")])
def test_the_synced_mark_gets_its_price_and_is_no_value_of_fsync(policies):
    def rate(setting, _):
        return 1 if setting.fsync == "always+mark" else 2

    grid = replace(BYTES, fsync=policies)
    found = advice.advise([point.row() for point in points(rate, 0, grid, noise=0.01)], (M, 0))
    assert 'fsync = "always"\n' in found["toml"] and "mark" not in found["toml"] + found["command"]
    price = re.search(r'"always.mark" has 0.(49|5)[\d. to]+times the rate', " ".join(found["sentences"]))
    assert bool(price) == ("always" in policies)


def test_the_advice_ends_with_a_command_for_what_changes_and_nothing_else():
    def rate(setting, _):
        return 2 if setting.batch_requests == 100 else 1

    rows = [point.row() for point in points(rate, 0, sweep.QUICK, noise=0.01)]
    found = advice.advise(rows, (M, 0), "db1:7001")
    assert found["changes"] == "fastpaxos-live config set db1:7001 batch_requests=100"
    assert found["command"] == "fastpaxos-live config set db1:7001 fsync=always batch_bytes=1MiB batch_requests=100"
    kept = advised(curve(300), 0)
    assert (kept["changes"], kept["command"]) == ("", "fastpaxos-live config set fsync=always batch_bytes=1MiB")
    assert advice.advise(rows, (M, 0, 100), fsync="never")["changes"] == "fastpaxos-live config set fsync=always"
    assert "a p99 of" in found["result"]


def test_only_the_heaviest_load_of_a_quick_sweep_gets_limits_in_requests():
    limits = [{one.batch_requests for one in sweep.QUICK.settings(load)} for load in sweep.QUICK.loads()]
    assert limits == [{0}, {0}, {0}, {0, 1, 10, 100, 1000}]


@pytest.mark.parametrize("rate", [0, 100])
def test_neither_advice_nor_curves_have_a_p99_without_its_samples(rate):
    rows = [point.row() | {"samples": 499, "rate": rate} for point in points(curve(300), 0, noise=0.02)]
    said = " ".join(advice.advise(rows, (M, 0))["sentences"])
    assert f"times the {'median latency' if rate else 'rate'}" in said and "times the p99" not in said
    assert not kinds.sweep_curves(rows)


@pytest.mark.long
@pytest.mark.parametrize(("loads", "said"), [(1, "no picture: too few samples"), (2, "sweep.png")])
def test_a_sweep_without_any_p99_ends_well(tmp_path, capsys, loads, said):
    grid = replace(BYTES, shapes=BYTES.shapes[:loads], batch_bytes=(M,))
    result = sweep._result(results.facts(tmp_path), points(curve(300), 0, grid), 0.1, 0.0)
    draw_pictures(result | {"rows": [row | {"samples": 10} for row in result["rows"]]}, tmp_path)
    assert said in capsys.readouterr().err


@pytest.mark.long
def test_the_report_finds_a_sweep_by_its_out_and_begins_with_the_advice(tmp_path):
    grid = replace(BYTES, shapes=BYTES.shapes[:1])
    results.save(result := sweep._result(results.facts(tmp_path), points(curve(300), 0, grid), 0.1, 0.0), tmp_path)
    assert not app(["report", "--out", str(tmp_path)], standalone_mode=False)
    page = (tmp_path / "report.html").read_text()
    assert page.index(escape(result["advice"]["sentences"][0])) < page.index(">Sweep</h2>")
