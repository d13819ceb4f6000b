"""What the rows of a sweep show: which settings differ measurably, and which one to choose."""

import statistics
from collections.abc import Callable, Hashable, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from fastpaxos_live.ops.words import size_text

from . import intervals
from .intervals import Interval
from .latencies import shown
from .results import Row

EQUAL = "no measurable difference"

Limits = tuple[int, ...]  # batch_bytes and window, and perhaps batch_requests and io_threads


@dataclass(frozen=True)
class Comparison:
    """A row as a multiple of its baseline: the same load and core, with a setting that differs in one respect."""

    row: Row
    baseline: Row
    rps: Interval
    p99: Interval
    p50: Interval | None = None  # only at a fixed rate, where the rates are equal and the latencies decide
    likely: Interval | None = None  # the ratio that decides, with the narrower interval that the advice has for it

    @property
    def gains(self) -> set[int]:
        """For throughput and p99: 1 if it is measurably better, -1 if it is measurably worse."""
        return {self.rps.sign, -self.p99.sign} - {0}

    @property
    def verdict(self) -> str:
        """The measurable differences, as text."""
        words = ["", "faster", "slower"][self.rps.sign], ["", "higher p99", "lower p99"][self.p99.sign]
        median = ["", "higher p50", "lower p50"][self.p50.sign] if self.p50 else ""
        has_p99 = all(shown(row, "p99_ms") is not None for row in (self.row, self.baseline))
        return ", ".join(filter(None, (words[0], median, words[1] * has_p99))) or EQUAL

    def entry(self) -> dict[str, Any]:
        """Return the comparison as a part of its row."""
        ratios: dict[str, Any] = {"rps": asdict(self.rps), "p99": asdict(self.p99)}
        ratios |= {"p50": asdict(self.p50)} if self.p50 else {}
        if self.likely and self.likely.is_sure:
            words = ("alike", "higher", "lower") if self.p50 else ("alike", "faster", "slower")
            ratios["likely"] = words[self.likely.sign]
        return {"baseline": setting_text(self.baseline), **ratios, "verdict": self.verdict, "is_sure": self.rps.is_sure}


def compare(rows: Sequence[Row], default: Limits) -> list[Comparison]:
    """Compare each row with its baseline.

    Within an fsync policy the baseline has the default limits, or else the first ones. Its own baseline is that of the
    first policy. A repeated setting is compared with its first occurrence.
    """
    pairs, count = [], comparisons_in(rows)
    for table in _groups(rows, lambda row: (_core(row), load_text(row))).values():
        policies = _groups(table, lambda row: row["fsync"])
        first = _baseline(policies[table[0]["fsync"]], default)
        for row in table:
            baseline = _baseline(policies[row["fsync"]], _limits(row) if row.get("copy") else default)
            if row is not first:
                pairs.append((table, row, first if row is baseline else baseline))

    def compared(table: list[Row], row: Row, baseline: Row) -> Comparison:
        def ratio(key: str, comparisons: int = count) -> Interval:
            return intervals.ratio_of_rows(table, key, table.index(row), table.index(baseline), comparisons)

        p50 = ratio(median_key(row)) if row.get("rate") else None
        likely = ratio(median_key(row) if p50 else "rps", min(count, intervals.DECIDING))
        return Comparison(row, baseline, ratio("rps"), ratio("p99_ms"), p50, likely)

    return [compared(*pair) for pair in pairs]


def median_key(row: Row) -> str:
    """Return the key of the median by which settings are compared at a rate: that of the writes, beside reads."""
    return "write_p50_ms" if "write_p50_ms" in row else "p50_ms"


def comparisons_in(rows: Sequence[Row]) -> int:
    """Return how many intervals share the risk: two for each row that has a baseline."""
    return 2 * max(1, len(rows) - len({(_core(row), load_text(row)) for row in rows}))


@dataclass(frozen=True)
class Score:
    """The scores of a setting over all loads. 1 is the score of the best setting under each load."""

    batch_bytes: int
    window: int
    throughput: float  # geometric mean of its shares of the best throughput
    worst: float  # the smallest of these shares,
    worst_load: str  # and the load that had it
    p99: float  # geometric mean of its p99, as multiples of the lowest

    def __str__(self) -> str:
        return f"batch_bytes = {self.batch_bytes}, window = {self.window}"


@dataclass(frozen=True)
class Choice:
    """The setting to choose for one core and fsync policy. Speed does not decide the policy itself."""

    fsync: str
    chosen: Score
    near: int  # settings that don't differ measurably from the baseline, with the baseline
    settings: int
    default: Score | None  # None: not measured
    noise: tuple[float, float] | None  # typical least ratios that count, less 1: throughput, p99; None: a single round
    core: str = "compiled"
    findings: Sequence[str] = ()  # the measurable differences

    @property
    def keep_default(self) -> bool:
        """True if the default was measured, and no setting is measurably better without being worse elsewhere."""
        return self.default == self.chosen

    @property
    def why(self) -> str:
        """The reasons for the choice, as text."""
        text = f"{self.core} core, fsync {self.fsync}: "
        text += f"keep the default ({self.chosen})." if self.keep_default else f"{self.chosen}."
        if self.default is None:
            text += " The default setting was not measured."
        if self.settings == 1:
            return f"{text} No other limits were measured."
        if self.noise is None:
            return f"{text} Noise is unknown after a single round, so nothing counts as a difference."
        if self.findings:
            return f"{text} {' '.join(self.findings)}"
        if self.noise[0] > 1:
            return f"{text} Too noisy to see even twice the throughput: use more --rounds, or a quieter machine."
        return f"{text} {EQUAL.capitalize()}; about {1 + self.noise[0]:.2f} times the throughput would have been one."

    def entry(self) -> dict[str, Any]:
        """Return the choice as an entry of the result file."""
        choice = {"core": self.core, "fsync": self.fsync, **asdict(self.chosen)}
        return {**choice, "keep_default": self.keep_default, "why": self.why}


def choose(rows: Sequence[Row], default: Limits) -> list[Choice]:
    """Choose for each core and fsync policy.

    The baseline stays, unless a setting is measurably better under some load and measurably worse under none. Of
    several, the one with the most throughput wins; all loads have the same weight, however fast they are.
    """
    compared = compare(rows, default)
    originals = [row for row in rows if not row.get("copy")]
    choices = []
    for (core, fsync), mine in _groups(originals, lambda row: (_core(row), row["fsync"])).items():
        scores = _scores(mine)
        within = [one for one in compared if one.row in mine and one.baseline in mine]
        others = _groups(within, lambda one: _limits(one.row))
        gains = {limits: set().union(*(one.gains for one in of)) for limits, of in others.items()}
        better = [scores[limits] for limits in others if gains[limits] == {1}]
        chosen = max(better, key=lambda score: score.throughput, default=scores[_limits(_baseline(mine, default))])
        findings = [
            f"{scores[limits]}: {'; '.join(f'{one.verdict} at {load_text(one.row)}' for one in of if one.gains)}."
            for limits, of in others.items()
            if gains[limits]
        ]
        near, usual = len(scores) - len(findings), scores.get(all_limits(default))
        choices.append(Choice(fsync, chosen, near, len(scores), usual, _noise(within), core, findings))
    return choices


def setting_text(row: Row) -> str:
    """Return the setting of a row, without its core."""
    window = f", window {row['window']}" if row["window"] else ""
    return f"{row['fsync']}, {size_text(row['batch_bytes'])}{window}{more_text(row)}{' (again)' * row.get('copy', 0)}"


def more_text(row: Row) -> str:
    """Return the limit in requests and the I/O threads of a row, each after a comma, unless they are the defaults."""
    requests, threads = row.get("batch_requests", 0), row.get("io_threads", 1)
    text = f", {requests} request{'s' * (requests != 1)}" if requests else ""
    return text if threads == 1 else f"{text}, {threads} I/O threads"


def all_limits(limits: Limits) -> Limits:
    """Return all four limits; those that are left out have their defaults."""
    return (*limits, *(0, 0, 0, 1)[len(limits) :])


def all_rows(result: dict[str, Any]) -> list[Row]:
    """Return the rows of a sweep with those that have another limit in requests, but not those of offered rates."""
    return [*result["rows"], *result.get("batch_rows", ())]


def _noise(compared: Sequence[Comparison]) -> tuple[float, float] | None:
    def least(ratios: list[Interval]) -> float:
        return max(statistics.median(one.high / one.value for one in ratios if one.high), intervals.MARGIN) - 1

    if not compared or compared[0].rps.high is None:
        return None
    return least([one.rps for one in compared]), least([one.p99 for one in compared])


def _scores(rows: Sequence[Row]) -> dict[Limits, Score]:
    loads = _groups(rows, load_text)
    scores = {}
    for limits, mine in _groups(rows, _limits).items():
        shares = {load_text(row): row["rps"] / max(each["rps"] for each in loads[load_text(row)]) for row in mine}
        times = [row["p99_ms"] / min(each["p99_ms"] for each in loads[load_text(row)]) for row in mine]
        worst_load = min(shares, key=shares.__getitem__)
        throughput, p99 = statistics.geometric_mean(shares.values()), statistics.geometric_mean(times)
        scores[limits] = Score(limits[0], limits[1], throughput, shares[worst_load], worst_load, p99)
    return scores


def _groups[K: Hashable](things: Sequence[Any], key: Callable[[Any], K]) -> dict[K, list[Any]]:
    groups: dict[K, list[Any]] = {}
    for thing in things:
        groups.setdefault(key(thing), []).append(thing)
    return groups


def _baseline(rows: Sequence[Row], limits: Limits) -> Row:
    return next((row for row in rows if _limits(row) == all_limits(limits)), rows[0])


def _limits(row: Row) -> Limits:
    return row["batch_bytes"], row["window"], row.get("batch_requests", 0), row.get("io_threads", 1)


def _core(row: Row) -> str:
    return str(row.get("core", "compiled"))


def load_text(row: Row) -> str:
    """Return the load of a row."""
    return row.get("load") or f"{row['clients']}x{row['depth']} of {row['value_bytes']} B"
