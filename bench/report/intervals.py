"""Intervals for figures that were measured in rounds, and for their ratios.

A round is one measurement of each setting. Noise multiplies, so all of this works on logarithms.
With enough rounds, the extreme ratios are trimmed, or one stall could hide a real difference.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

import numpy as np

RISK = 0.01  # that a run calls any two equal settings different, however many comparisons it makes
DECIDING = 10  # about so many of those can change a sweep's advice, which shares RISK among only them
MARGIN = 1.05  # a smaller ratio is no difference, even if it is certain
UNSURE = 1.25  # an interval that reaches so far from 1 does not show that two settings are alike
TRIMMED_ROUNDS_MIN = 8
TRIMMED_SHARE = 6  # from that many rounds on, one in so many is trimmed at each end
BEYOND_MIN = 5  # samples beyond a percentile, without which it says little


@dataclass(frozen=True)
class Interval:
    """An estimate with its bounds, which are None after a single round."""

    value: float
    low: float | None
    high: float | None
    of_rounds: Sequence[float] = ()  # for a ratio: the lowest and the highest one within a round

    @property
    def sign(self) -> int:
        """For a ratio: 1 if it is measurably above 1, -1 if it is measurably below, else 0."""
        if self.low is None or self.high is None:
            return 0
        return int(self.low > 1 and self.value >= MARGIN) - int(self.high < 1 and self.value <= 1 / MARGIN)

    @property
    def is_sure(self) -> bool:
        """For a ratio: whether it is measurably different from 1, or measurably near it."""
        return bool(self.sign) or (self.low or 0) > 1 / UNSURE and (self.high or math.inf) < UNSURE

    @property
    def is_in_each_round(self) -> bool:
        """For a ratio: whether each of several rounds has it far from 1. Too few of them give no sign even then."""
        return bool(self.of_rounds) and (self.of_rounds[0] > UNSURE or self.of_rounds[1] < 1 / UNSURE)

    @property
    def is_known(self) -> bool:
        """For a ratio: whether it is more than noise, so that a sentence may quote it."""
        return self.is_sure or self.is_in_each_round

    def at(self, value: float) -> Interval:
        """Return the interval with another estimate, and widened to hold it."""
        if self.low is None or self.high is None:
            return replace(self, value=value)
        return replace(self, value=value, low=min(self.low, value), high=max(self.high, value))


def has_samples(percent: float, samples: float) -> bool:
    """Return whether that many samples are enough for a percentile: 500 for the p99, 5,000 for the p99.9."""
    return samples * (100 - percent) >= 100 * BEYOND_MIN - 1e-6


def mean(rounds: Sequence[float]) -> Interval:
    """Return the geometric mean with its 95 % interval, which includes the drift of the machine between rounds."""
    logs = np.log(rounds)
    if len(logs) < 2:
        return Interval(rounds[0], None, None)
    return _around(logs.mean(), student(0.05, len(logs) - 1) * logs.std(ddof=1) / math.sqrt(len(logs)))


def ratio(table: Sequence[Sequence[float]], this: int, that: int, comparisons: int) -> Interval:
    """Return the ratio of two rows of a table of settings by rounds.

    The intervals of that many comparisons hold together, except with the probability RISK (Bonferroni). Ratios are
    taken within a round, so drift cancels. A few rounds say little about noise, and some settings have more than
    others, so the highest of three estimates counts: from the ratios, from the two rows, and from all rows. With
    many rounds, the highest and the lowest ratios are trimmed.
    """
    each = [one / other for one, other in zip(table[this], table[that], strict=False)]
    found = _ratio(table, this, that, comparisons)
    return replace(found, of_rounds=[min(each), max(each)]) if len(each) > 1 else found


def _ratio(table: Sequence[Sequence[float]], this: int, that: int, comparisons: int) -> Interval:
    rounds = min(len(table[this]), len(table[that]))  # a row that was clearly worse has only the first ones
    whole = [at for at, row in enumerate(table) if len(row) >= rounds]
    logs, this, that = np.log([table[at][:rounds] for at in whole]), whole.index(this), whole.index(that)
    settings = len(whole)
    differences = logs[this] - logs[that]
    if rounds < 2:
        return Interval(math.exp(differences[0]), None, None)
    if rounds >= TRIMMED_ROUNDS_MIN:
        return _trimmed(np.delete(logs - logs[that], that, axis=0), this - (this > that), comparisons)
    residuals = logs - logs.mean(axis=0) - logs.mean(axis=1, keepdims=True) + logs.mean()
    variance, freedom = differences.var(ddof=1), rounds - 1
    if settings > 2:
        squares = (residuals**2).sum(axis=1) / (rounds - 1)
        pooled = squares.sum() / (settings - 1)
        own = np.maximum(0, settings * squares - pooled) / (settings - 2)  # of each row (Grubbs's estimator)
        variance, freedom = max(variance, 2 * pooled, own[this] + own[that]), 2 * (rounds - 1)
    return _around(differences.mean(), student(RISK / comparisons, freedom) * math.sqrt(variance / rounds))


def ratio_of_rows(rows: Sequence[Mapping[str, Any]], key: str, this: int, that: int, comparisons: int) -> Interval:
    """Return `ratio` for a figure of two rows. A percentile has that of all requests, so no stall escapes it."""
    found = ratio([row[f"{key}_of_rounds"] for row in rows], this, that, comparisons)
    is_merged = key.endswith(("p50_ms", "p99_ms")) and "samples" in rows[this]
    return found.at(rows[this][key] / rows[that][key]) if is_merged else found


def _trimmed(differences: np.ndarray, this: int, comparisons: int) -> Interval:
    # Tukey and McLaughlin's interval for a trimmed mean. One stall of the machine would otherwise widen all intervals.
    rows, rounds = differences.shape
    cut = rounds // TRIMMED_SHARE
    ordered = np.sort(differences, axis=1)
    variances = np.clip(ordered, ordered[:, [cut]], ordered[:, [-1 - cut]]).var(axis=1, ddof=1)
    kept = rounds - 2 * cut
    error = math.sqrt(max(variances[this], np.median(variances)) * rounds) / kept
    freedom = (kept - 1) * min(2, rows)
    return _around(ordered[this, cut : rounds - cut].mean(), student(RISK / comparisons, freedom) * error)


def ratio_text(value: float) -> str:
    """Return a ratio, with the same digits in a table and in a sentence."""
    return f"{value:,.0f}" if value >= 10 else f"{value:.2f}" if value >= 0.01 else f"{value:.3f}"


def deviation_text(rounds: Sequence[float]) -> str:
    """Return the standard deviation in percent of the mean. Unlike an interval, it means something after few rounds."""
    return f"\N{PLUS-MINUS SIGN}{np.std(rounds, ddof=1) / np.mean(rounds):.0%}" if len(rounds) > 1 else ""


def _around(centre: float, width: float) -> Interval:
    width = min(width, 20.0)  # two rounds can give more than a float holds
    return Interval(math.exp(centre), math.exp(centre - width), math.exp(centre + width))


@cache
def student(risk: float, freedom: int) -> float:
    """Return the t that Student's distribution exceeds, on either side, with this probability."""
    # With t = sqrt(freedom) / tan(angle), the density is proportional to sin(angle) ** (freedom - 1).
    angles = np.linspace(0, math.pi / 2, 20_001)
    density = np.sin(angles) ** (freedom - 1)
    tail = np.concatenate([[0], np.cumsum(density[1:] + density[:-1])])
    return math.sqrt(freedom) / math.tan(np.interp(risk, tail / tail[-1], angles))
