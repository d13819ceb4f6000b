"""What a sweep concludes from figures with seeded noise: no false alarms, and real differences are found."""

import re
from itertools import product
from typing import Any

import numpy as np
import pytest
from bench.load.redis_benchmark import Shape
from bench.report import choice, intervals, sweep_text
from bench.runs import sweep

DEFAULT = (1 << 20, 0)
ROUNDS = 6


def row(batch: int, rps: Any, p99: Any = None, clients: int = 1, fsync: str = "always", **more: Any) -> dict[str, Any]:
    p99 = np.ones(len(rps)) if p99 is None else p99
    return {
        "batch_bytes": batch, "window": 0, "fsync": fsync, "value_bytes": 5, "clients": clients, "depth": 1,
        "rps": float(np.median(rps)), "p99_ms": float(np.median(p99)), "rps_of_rounds": list(rps),
        "p99_ms_of_rounds": list(p99), **more,
    }  # fmt: skip


def noisy_sweep(seed: int, noise: str, rounds: int = ROUNDS, small_batches: float = 1.0) -> list[dict[str, Any]]:
    """Return rows like those of one core in a quick sweep. All settings are equal, but for the given factor."""
    random = np.random.default_rng(seed)
    settings = list(product(("always", "interval:100", "never"), (1 << 20, 4096)))
    shape = (len(settings), rounds)
    drift = np.cumsum(random.normal(0, 0.3, rounds))
    placement = random.normal(0, 0.04, shape)  # of a cell, the same under all loads
    rows = []
    for clients in (1, 10, 50):
        stalled = random.random(shape) < 0.1
        own = {
            "normal": random.normal(0, 0.04, (2, *shape)),
            "stalls": random.normal(0, 0.02, (2, *shape)) - random.exponential(0.5, shape) * stalled,
            "uneven": random.normal(0, 1, (2, *shape)) * np.array([0.3, 0.3, 0.01, 0.01, 0.01, 0.01])[:, None],
        }[noise]
        for at, (fsync, batch) in enumerate(settings):
            rps = 1000 * np.exp(drift + placement[at] + own[0, at]) * (small_batches if batch == 4096 else 1)
            rows.append(row(batch, rps, np.exp(-drift - placement[at] - 4 * own[1, at]), clients, fsync))
    return rows


@pytest.mark.parametrize(
    ("risk", "freedom", "t"), [(0.05, 1, 12.706), (0.05, 5, 2.571), (0.001, 2, 31.599), (0.001, 25, 3.725)]
)
def test_students_distribution_is_that_of_the_tables(risk: float, freedom: int, t: float) -> None:
    assert intervals.student(risk, freedom) == pytest.approx(t, rel=1e-3)


def test_an_interval_holds_the_truth_95_times_in_100() -> None:
    found = [intervals.mean(list(one)) for one in np.random.default_rng(1).lognormal(0, 0.3, (1000, 4))]
    assert sum(one.low < 1 < one.high for one in found) == pytest.approx(950, abs=20)


@pytest.mark.parametrize("noise", ["normal", "stalls", "uneven"])
@pytest.mark.parametrize(
    ("runs", "rounds"), [(10, ROUNDS), (10, 15), *(pytest.param(300, n, marks=pytest.mark.long) for n in (3, 6, 15))]
)
def test_equal_settings_are_called_equal(noise: str, runs: int, rounds: int) -> None:
    sweeps = (choice.compare(noisy_sweep(seed, noise, rounds), DEFAULT) for seed in range(runs))
    alarms = sum(any(one.gains for one in compared) for compared in sweeps)
    assert alarms <= 2 * intervals.RISK * runs  # a count scatters around its expectation


def test_a_real_difference_is_found_in_spite_of_drift() -> None:
    compared = [one for seed in range(10) for one in choice.compare(noisy_sweep(seed, "normal", ROUNDS, 0.7), DEFAULT)]
    small = [one for one in compared if one.row["batch_bytes"] == 4096]
    assert sum(one.verdict == "slower" for one in small) >= 0.9 * len(small)
    assert all(one.rps.low < 0.7 < one.rps.high for one in small)
    assert {one.verdict for one in compared if one not in small} == {choice.EQUAL}


def test_a_certain_but_tiny_difference_is_none() -> None:
    (found,) = choice.choose([row(1 << 20, [100] * 3), row(4096, [103] * 3)], DEFAULT)
    assert found.keep_default and "No measurable difference; about 1.05 times" in found.why


def test_noise_that_hides_everything_is_named() -> None:
    (found,) = choice.choose([row(1 << 20, [100, 900]), row(4096, [300, 200])], DEFAULT)
    assert found.keep_default and "Too noisy" in found.why


def test_a_single_round_shows_no_difference() -> None:
    (found,) = choice.choose([row(1 << 20, [751]), row(4096, [1764])], DEFAULT)
    assert found.keep_default and "unknown after a single round" in found.why


def test_the_table_does_not_call_settings_equal_after_a_single_round() -> None:
    (compared,) = choice.compare([row(DEFAULT[0], [100.0]), row(4096, [10.0])], DEFAULT)
    assert sweep_text.versus_text({"versus": compared.entry()}) == "0.10x, which may be noise"


def test_what_each_round_shows_is_not_called_noise() -> None:
    (compared,) = choice.compare([row(DEFAULT[0], [100, 110]), row(4096, [43, 41])], DEFAULT)
    assert sweep_text.versus_text({"versus": compared.entry()}) == "0.40x, and 0.37 to 0.43 in its rounds"


@pytest.mark.parametrize("rounds", [1, 2, 3, ROUNDS])
def test_each_row_has_a_ratio_and_no_absurd_number(rounds):
    for one in choice.compare(noisy_sweep(1, "stalls", rounds, 0.5), DEFAULT):
        shown = sweep_text.versus_text({"versus": one.entry()})
        assert shown.startswith(f"{one.rps.value:.2f}x") and ("slower" in shown) == (one.rps.sign < 0)
        assert re.fullmatch(r"[\d,]+ +(±\d{1,3}%)?", sweep_text.figure(one.row, "rps", ",.0f"))


def test_only_a_setting_that_is_nowhere_worse_replaces_the_default() -> None:
    rates = {1 << 20: (10, 100), 4096: (5, 900), 8192: (10, 150)}
    rows = [row(batch, [of[at]] * 3, clients=n) for batch, of in rates.items() for at, n in enumerate((1, 50))]
    (found,) = choice.choose(rows, DEFAULT)
    assert (found.chosen.batch_bytes, found.keep_default) == (8192, False)
    assert "batch_bytes = 4096, window = 0: slower at 1x1 of 5 B; faster at 50x1 of 5 B." in found.why
    assert (found.chosen.worst, found.chosen.worst_load) == (150 / 900, "50x1 of 5 B")


def test_each_core_and_policy_has_a_choice_of_its_own() -> None:
    rows = [
        row(batch, [100] * 3, [p99] * 3, fsync=fsync, core=core)
        for core in ("compiled", "reference")
        for fsync, batch, p99 in (("always", 1, 1), ("always", 2, 2), ("never", 1, 2), ("never", 2, 1))
    ]
    found = choice.choose(rows, DEFAULT)
    assert [(each.fsync, each.chosen.batch_bytes) for each in found] == [("always", 1), ("never", 2)] * 2
    assert "was not measured" in found[0].why


def test_each_setting_differs_from_its_baseline_in_one_respect() -> None:
    grid = sweep.Grid((4096, 1 << 20), (0,), ("always", "never"), (5,), (Shape(1, 1),), twice=True)
    rows = [row(one.batch_bytes, [1, 1], fsync=one.fsync, copy=one.copy) for one in grid.settings()]
    assert {choice.setting_text(one.row): one.entry()["baseline"] for one in choice.compare(rows, DEFAULT)} == {
        "always, 4 KiB": "always, 1 MiB",
        "always, 4 KiB (again)": "always, 4 KiB",
        "never, 4 KiB": "never, 1 MiB",
        "never, 1 MiB": "always, 1 MiB",
    }


def test_a_few_stalls_hide_no_difference():
    rates = np.random.default_rng(1).lognormal(0, 0.05, (3, 12)) * [[1], [0.75], [1]]
    rates[0, 3] /= 20
    rates[2, 7] /= 20
    slower, equal = (intervals.ratio(rates.tolist(), this, 0, 50) for this in (1, 2))
    assert (slower.sign, equal.sign, equal.is_sure) == (-1, 0, True)


def test_a_wide_interval_is_not_called_alike():
    rows = [row(DEFAULT[0], [100, 110, 90, 100, 95, 105]), row(4096, [70, 90, 85, 75, 90, 78])]
    (noisy,) = choice.compare(rows, DEFAULT)
    assert sweep_text.versus_text({"versus": noisy.entry()}).endswith("too noisy to tell")
