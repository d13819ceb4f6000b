"""What a sweep advises: a few sentences, and the lines for cell.toml.

The fastest row changes from run to run, so one rule decides instead: take the most cautious setting that no other one
clearly beats. The cautious limits are those nearest to the default, and the cautious policy risks least.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from math import inf, log2
from statistics import median
from typing import Any, NamedTuple

from fastpaxos_live.config.cell import parse_fsync

from . import intervals
from .choice import load_text
from .intervals import Interval
from .kinds import bytes_text
from .results import Row

WORTH = 1.25  # a smaller gain is no reason to change a setting, even if it is certain
P99_WORSE = 2.0  # a p99 that is surely so many times as high outweighs a gain
COMPARISONS = 10  # about so many can change the advice, and they share intervals.RISK
BLIND = 2.0  # a run that could miss such a gain says so


class Candidate(NamedTuple):
    """A setting that may be advised."""

    fsync: str
    batch_bytes: int
    window: int


def _candidate(row: Row) -> Candidate:
    return Candidate(row["fsync"], row["batch_bytes"], row["window"])


@dataclass(frozen=True)
class Evidence:
    """The rows of one core, by load."""

    loads: dict[str, list[Row]]

    def ratios(self, this: Candidate, that: Candidate, key: str = "rps") -> dict[str, Interval]:
        """Return this / that under each load for which they can differ."""
        found = {}
        for load, rows in self.loads.items():
            over, under = _place(rows, this), _place(rows, that)
            if over is not None and under is not None and over != under:
                found[load] = intervals.ratio([row[f"{key}_of_rounds"] for row in rows], over, under, COMPARISONS)
        return found

    def is_faster(self, this: Candidate, that: Candidate) -> bool:
        """Return whether it is clearly so under some load."""
        return any(one.sign > 0 and one.value >= WORTH for one in self.ratios(this, that).values())

    def beats(self, this: Candidate, that: Candidate) -> bool:
        """Return whether it is clearly faster under some load, and clearly worse under none."""
        if not self.is_faster(this, that) or self.is_faster(that, this):
            return False
        return all((one.low or 0) < P99_WORSE for one in self.ratios(this, that, "p99_ms").values())

    def first_unbeaten(self, candidates: Sequence[Candidate]) -> Candidate:
        """Return the very first, unless some beat it: then the first of those that none of them beats."""
        better = [one for one in candidates if self.beats(one, candidates[0])]
        return next((one for one in better if not any(self.beats(other, one) for other in better)), candidates[0])


def _place(rows: Sequence[Row], candidate: Candidate) -> int | None:
    """Return the index of its row. The largest limit stands for all that hold the whole load: only noise parts them."""

    def effective(one: Candidate) -> Candidate:
        return one._replace(batch_bytes=min(one.batch_bytes, rows[0]["load_bytes"]))

    alike = (at for at, row in enumerate(rows) if effective(_candidate(row)) == effective(candidate))
    return max(alike, key=lambda at: rows[at]["batch_bytes"], default=None)


def advise(rows: Sequence[Row], default: tuple[int, int]) -> dict[str, Any]:
    """Return `advice` of a result, for the core of the first row. `default` is (batch_bytes, window).

    Speed never decides for a policy that may lose more: `faster_fsync` only offers one.
    """
    rows = [row for row in rows if row["core"] == rows[0]["core"] and not row["copy"]]
    evidence = Evidence({name: [row for row in rows if load_text(row) == name] for name in map(load_text, rows)})
    policies = sorted(dict.fromkeys(row["fsync"] for row in rows), key=_unsynced_ms)
    limits = sorted(
        {_candidate(row) for row in rows if row["fsync"] == policies[0]},
        key=lambda one: (one.window != default[1], abs(log2(one.batch_bytes / default[0])), one),
    )
    chosen = evidence.first_unbeaten(limits)
    weaker = [chosen._replace(fsync=policy) for policy in policies[1:]]
    is_offered = any(evidence.is_faster(one, chosen) for one in weaker)
    gaining = [one for one in weaker if any(gain.value >= WORTH for gain in evidence.ratios(one, chosen).values())]
    faster = evidence.first_unbeaten(gaining).fsync if is_offered else None
    sentences = [
        _about_limits(evidence, chosen, limits, default), _about_gains(evidence, chosen, weaker),
        _about_risks(chosen, weaker, faster), _about_noise(evidence, chosen, [*limits, *weaker]),
    ]  # fmt: skip
    warning = f"  # may lose {_loss(chosen.fsync)}" * (chosen.fsync != "always")
    lines = ["[cell]", f'fsync = "{chosen.fsync}"{warning}']
    lines += [f'# fsync = "{faster}"  # faster, and may lose {_loss(faster)}'] if faster else []
    lines += ["", "[limits]", f"batch_bytes = {chosen.batch_bytes}"]
    lines += [f"window = {chosen.window}"] * (chosen.window != default[1])
    return {
        "core": rows[0]["core"], **chosen._asdict(), "faster_fsync": faster,
        "sentences": list(filter(None, sentences)), "toml": "\n".join(lines),
    }  # fmt: skip


def _unsynced_ms(policy: str) -> float:
    return inf if policy == "never" else parse_fsync(policy).interval_ms


def _loss(policy: str) -> str:
    if policy == "never":
        return "whatever the kernel had not written"
    return "nothing" if policy == "always" else f"the writes of the last {_unsynced_ms(policy):g} ms"


def _limit_text(one: Candidate) -> str:
    return bytes_text(one.batch_bytes) + (f" with window {one.window}" if one.window else "")


def _about_limits(evidence: Evidence, chosen: Candidate, limits: Sequence[Candidate], default: tuple[int, int]) -> str:
    text = f"{'Keep the default' if chosen[1:] == default else 'Use a'} batch limit of {_limit_text(chosen)}"
    if chosen != limits[0] and (gains := evidence.ratios(chosen, limits[0])):
        load = max(gains, key=lambda load: gains[load].value)
        return f"{text}: at {load} it has {gains[load].value:.1f} times the rate of {_limit_text(limits[0])}."
    if chosen[1:] != default:
        text += " (the default was not measured)"
    load = max(evidence.loads, key=lambda load: evidence.loads[load][0]["load_bytes"])
    smallest, size = min(limits), bytes_text(evidence.loads[load][0]["load_bytes"])
    if len(limits) == 1:
        return f"{text}, the only one measured: no batch of these loads can be larger than {size}."
    text += f", since none is clearly better: at {load}, a limit matters only below the {size} under way"
    if share := evidence.ratios(smallest, chosen).get(load):
        text += f", and {_limit_text(smallest)} has {share.value:.0%} of the rate"
        text += "" if share.sign else ", which may be noise"
    return f"{text}."


def _about_gains(evidence: Evidence, chosen: Candidate, weaker: Sequence[Candidate]) -> str:
    parts = []
    for one in weaker:
        if gains := sorted(gain.value for gain in evidence.ratios(one, chosen).values()):
            ends = " to ".join(dict.fromkeys(f"{gain:.1f}" for gain in (gains[0], gains[-1])))
            parts.append(f'"{one.fsync}" has {ends} times' + ("" if parts else f' the rate of "{chosen.fsync}"'))
    return f"{'Depending on the load' if len(evidence.loads) > 1 else 'Here'}, {', and '.join(parts)}." if parts else ""


def _about_risks(chosen: Candidate, weaker: Sequence[Candidate], faster: str | None) -> str:
    why = " unless you can afford a loss" if faster else ", since no gain is clear" if weaker else ""
    if chosen.fsync != "always":
        why = ' only if you can afford a loss (the default, "always", was not measured)'
    losses = ", ".join(f'"{one.fsync}" loses {_loss(one.fsync)}' for one in (chosen, *weaker))
    stop = "; after such a loss the cell waits for `recover`" * (bool(weaker) or chosen.fsync != "always")
    return f'Use "{chosen.fsync}"{why}: if a majority of the machines crash together, {losses}{stop}.'


def _about_noise(evidence: Evidence, chosen: Candidate, others: Sequence[Candidate]) -> str:
    ratios = (ratio for one in others for ratio in evidence.ratios(one, chosen).values())
    widths = [(one.high or inf) / one.value for one in ratios]
    if widths and median(widths) > BLIND:
        return "This run could miss even twice the rate: for firmer advice use more --rounds, or an idle machine."
    return ""
