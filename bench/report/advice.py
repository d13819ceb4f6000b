"""What a sweep advises: a few sentences, and the command that applies them.

The fastest row changes from run to run, so one rule decides instead: take the most cautious setting that no other one
clearly beats. The cautious limits are those nearest to the default, and the cautious policy risks least.
"""

from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from math import inf, log2
from statistics import median
from typing import Any, NamedTuple

from ..load.sizes import short_size
from ..systems.policies import MARKED, fsync_of
from . import intervals
from .choice import Limits, all_limits, comparisons_in, load_text, median_key, more_text, setting_text
from .intervals import Interval
from .kinds import bytes_text
from .latencies import ms_text, p99_text, shown
from .results import Row

WORTH = 1.25  # a smaller gain is no reason to change a setting, even if it is certain
P99_WORSE = 2.0  # a p99 that is surely so many times as high outweighs a gain
BLIND = 2.0  # a run that could miss such a gain says so
FIGURES = {"rps": "rate", "p50_ms": "median latency", "write_p50_ms": "median write latency", "p99_ms": "p99"}


class Candidate(NamedTuple):
    """A setting that may be advised."""

    fsync: str
    batch_bytes: int
    window: int
    batch_requests: int = 0
    io_threads: int = 1


def _candidate(row: Row) -> Candidate:
    return Candidate(row["fsync"], row["batch_bytes"], row["window"], row.get("batch_requests", 0),
                     row.get("io_threads", 1))  # fmt: skip


@dataclass(frozen=True)
class Evidence:
    """The rows of one core, by load."""

    loads: dict[str, list[Row]]
    comparisons: int  # that share intervals.RISK
    quoted: list[Row] = field(default_factory=list)  # the ratios that the sentences rest on

    def ratios(self, this: Candidate, that: Candidate, key: str = "rps") -> dict[str, Interval]:
        """Return this / that under each load for which they can differ, and have the samples for that figure."""
        found = {}
        for load, rows in self.loads.items():
            over, under = _place(rows, this), _place(rows, that)
            if over is None or under is None or _effective(rows, this) == _effective(rows, that):
                continue
            if all(shown(rows[at], key) is not None for at in (over, under)):
                found[load] = intervals.ratio_of_rows(rows, key, over, under, self.comparisons)
        return found

    def quote(self, this: Candidate, that: Candidate, only: str = "") -> list[Row]:
        """Return this / that under each load, or `only` one, and keep these ratios for the advice's table."""
        ratios = {key: self.ratios(this, that, key) for key in (self.median if self.is_offered else "rps", "p99_ms")}
        found = [
            {"load": load, "this": setting_text(this._asdict()), "that": setting_text(that._asdict()), **own}
            for load in ([only] if only else self.loads)
            if (own := {key: asdict(of[load]) for key, of in ratios.items() if load in of})
        ]
        self.quoted.extend(found)
        return found

    def is_faster(self, this: Candidate, that: Candidate) -> bool:
        """Return whether it is clearly so under some load."""
        return any(one.sign > 0 and one.value >= WORTH for one in self.gains(this, that).values())

    def gains(self, this: Candidate, that: Candidate) -> dict[str, Interval]:
        """Return how many times as fast it is under each load.

        At an offered rate, that is a matter of the p99, or of the median where the p99 shows no difference.
        """
        if not self.is_offered:
            return self.ratios(this, that)
        tails = self.ratios(that, this, "p99_ms")
        return tails | self.ratios(that, this, self.median) | {load: one for load, one in tails.items() if one.sign}

    @property
    def median(self) -> str:
        """The key of the median that counts."""
        return median_key(next(iter(self.loads.values()))[0])

    @property
    def is_offered(self) -> bool:
        """Whether the loads have fixed rates."""
        return all(rows[0].get("rate") for rows in self.loads.values())

    def beats(self, this: Candidate, that: Candidate) -> bool:
        """Return whether it is clearly faster under some load, and clearly worse under none."""
        if not self.is_faster(this, that) or self.is_faster(that, this):
            return False
        return not self.has_longer_tail(this, that)

    def has_longer_tail(self, this: Candidate, that: Candidate) -> bool:
        """Return whether its p99 is clearly much higher under some load."""
        return any((one.low or 0) >= P99_WORSE for one in self.ratios(this, that, "p99_ms").values())

    def first_unbeaten(self, candidates: Sequence[Candidate]) -> Candidate:
        """Return the very first, unless some beat it: then the first of those that none of them beats."""
        better = [one for one in candidates if self.beats(one, candidates[0])]
        return next((one for one in better if not any(self.beats(other, one) for other in better)), candidates[0])


def _effective(rows: Sequence[Row], one: Candidate) -> Candidate:
    # All limits that hold the whole load are the same: only noise parts their rows.
    return one._replace(batch_bytes=min(one.batch_bytes, rows[0]["load_bytes"]))


def _place(rows: Sequence[Row], candidate: Candidate) -> int | None:
    """Return the index of its row, or else of the one with the largest limit that has the same effect."""
    alike = [at for at, row in enumerate(rows) if _effective(rows, _candidate(row)) == _effective(rows, candidate)]
    return max(alike, key=lambda at: (_candidate(rows[at]) == candidate, rows[at]["batch_bytes"]), default=None)


def advise(rows: Sequence[Row], default: Limits, where: str = "", fsync: str = "always") -> dict[str, Any]:
    """Return `advice` of a result, for the core of the first row.

    The cell has the limits `default` and the policy `fsync`. `where` has the arguments that name it, if it is running.
    Speed never decides for a policy that may lose more: `faster_fsync` only offers one.
    """
    default, comparisons = all_limits(default), min(intervals.DECIDING, comparisons_in(rows))
    rows = [row for row in rows if row["core"] == rows[0]["core"] and not row["copy"]]
    if all(row["fsync"] != "always" for row in rows):  # the advice is about `fsync`, and leaves the mark as it is
        rows = [{**row, "fsync": "always"} if row["fsync"] == MARKED else row for row in rows]
    loads = {name: [row for row in rows if load_text(row) == name] for name in map(load_text, rows)}
    evidence = Evidence(loads, comparisons)
    policies = sorted(dict.fromkeys(row["fsync"] for row in rows if row["fsync"] != MARKED), key=unsynced_ms)
    limits = sorted(
        {_candidate(row) for row in rows if row["fsync"] == policies[0]},
        key=lambda one: (one[2:] != default[1:], abs(log2(one.batch_bytes / default[0])), one.io_threads, one),
    )
    chosen = evidence.first_unbeaten(limits)
    weaker = [chosen._replace(fsync=policy) for policy in policies[1:]]
    is_offered = any(evidence.beats(one, chosen) for one in weaker)
    gaining = [one for one in weaker if any(gain.value >= WORTH for gain in evidence.gains(one, chosen).values())]
    gaining = [one for one in gaining if not evidence.has_longer_tail(one, chosen)]
    faster = evidence.first_unbeaten(gaining).fsync if is_offered else None
    gains = (gain for one in gaining for gain in evidence.gains(one, chosen).values())
    has_gain = any(gain.is_known and gain.value >= WORTH for gain in gains)  # which the sentence before names
    sentences = [
        _about_limits(evidence, chosen, limits, default), _about_gains(evidence, chosen, weaker),
        _about_mark(evidence, chosen), _about_risks(chosen, weaker, bool(faster) or has_gain),
        _about_noise(evidence, chosen, [*limits, *weaker]),
        f"Threads are a setting of each replica: put io_threads = {chosen.io_threads} into "
        "[limits] of the cell's file." * (chosen.io_threads != default[3]),
    ]  # fmt: skip
    warning = f"  # may lose {_loss(chosen.fsync)}" * (chosen.fsync != "always")
    lines = ["[cell]", f'fsync = "{chosen.fsync}"{warning}']
    lines += [f'# fsync = "{faster}"  # faster, and may lose {_loss(faster)}'] if faster else []
    lines += ["", "[limits]", f"batch_bytes = {chosen.batch_bytes}"]
    lines += [f"window = {chosen.window}"] * (chosen.window != default[1])
    lines += [f"batch_requests = {chosen.batch_requests}"] * (chosen.batch_requests != default[2])
    lines += [f"io_threads = {chosen.io_threads}"] * (chosen.io_threads != default[3])
    return {
        "core": rows[0]["core"], **chosen._asdict(), "faster_fsync": faster,
        "result": _about_result(evidence, chosen), "command": _command(chosen, limits, where),
        "changes": _changes(chosen, Candidate(fsync, *default), where),
        "sentences": list(filter(None, sentences)), "toml": "\n".join(lines), "comparisons": evidence.quoted,
    }  # fmt: skip


def _command(chosen: Candidate, limits: Sequence[Candidate], where: str) -> str:
    # It has all advised settings, so a program can always run it.
    compared = [name for name in ("window", "batch_requests") if any(getattr(one, name) for one in limits)]
    return _config_set(chosen, ["fsync", "batch_bytes", *compared], where)


def _changes(chosen: Candidate, present: Candidate, where: str) -> str:
    # People get only what changes, since a setting that is set once outranks the cell's file from then on.
    names = ["fsync"] * (fsync_of(chosen.fsync) != fsync_of(present.fsync))
    for name in "batch_bytes", "window", "batch_requests":
        names += [name] * (getattr(chosen, name) != getattr(present, name))
    return _config_set(chosen, names, where) if names else ""


def _config_set(chosen: Candidate, names: Sequence[str], where: str) -> str:
    size = short_size(chosen.batch_bytes).replace("K", "KiB").replace("M", "MiB")
    values = chosen._asdict() | {"batch_bytes": size}
    return " ".join(filter(None, ["fastpaxos-live config set", where, *(f"{name}={values[name]}" for name in names)]))


def _about_result(evidence: Evidence, chosen: Candidate) -> str:
    found = [(load, rows[at]) for load, rows in evidence.loads.items() if (at := _place(rows, chosen)) is not None]
    if not found:
        return ""
    load, row = max(found, key=lambda pair: pair[1]["rps"])
    tail = "too few samples for a p99"
    if shown(row, "p99_ms") is not None:
        tail = f"a p99 of {p99_text(row)}"
    elif row.get("rate") and shown(row, "p50_ms") is not None:
        tail = f"a median latency of {ms_text(row['p50_ms'])}"
    misses = f", but {row['misses']:,} of its replies were nil or empty" if row.get("misses") else ""
    rate = float(f"{round(row['rps']):.3g}")
    return f"With these settings, the load {load} reaches {rate:,.0f} requests/s and {tail}{misses}."


def unsynced_ms(policy: str) -> float:
    """Return how old the writes may be that a policy loses."""
    return inf if policy == "never" else fsync_of(policy).interval_ms


def _loss(policy: str) -> str:
    if policy == "never":
        return "whatever the kernel had not written"
    return "nothing" if policy == "always" else f"the writes of the last {unsynced_ms(policy):g} ms"


def _limit_text(one: Candidate) -> str:
    window = f" with window {one.window}" if one.window else ""
    return bytes_text(one.batch_bytes) + window + more_text(one._asdict()).replace(",", " and")


def _about_limits(evidence: Evidence, chosen: Candidate, limits: Sequence[Candidate], default: Limits) -> str:
    usual = "default" if default == all_limits((1 << 20, 0)) else "cell's"
    text = f"{f'Keep the {usual}' if chosen[1:] == default else 'Use a'} batch limit of {_limit_text(chosen)}"
    if chosen != limits[0] and (gains := evidence.gains(chosen, limits[0])):
        load = max(gains, key=lambda load: (gains[load].sign, gains[load].value))
        return f"{text}: at {load} it has {_spans(evidence.quote(chosen, limits[0], load), _limit_text(limits[0]))}."
    if chosen[1:] != default:
        text += f" (the {usual} one was not measured)"
    if len(limits) == 1:
        return f"{text}, the only one measured."
    text += ", since no other setting is clearly better"
    load = max(evidence.loads, key=lambda load: evidence.loads[load][0]["load_bytes"])
    if not any(one.batch_requests for one in limits) and any(one.batch_bytes < chosen.batch_bytes for one in limits):
        text += f"; a limit matters only below the {bytes_text(evidence.loads[load][0]['load_bytes'])} under way"
    if not (rivals := {one: gain.value for one in limits if (gain := evidence.gains(one, chosen).get(load))}):
        return f"{text}."
    nearest = max(rivals, key=rivals.__getitem__)
    spans = _spans(evidence.quote(nearest, chosen, load))
    verdict = f"has {spans}" if spans else "differs by what may be noise"
    return f"{text}: at {load}, its nearest rival, {_limit_text(nearest)}, {verdict}."


def _spans(comparisons: Sequence[Row], other: str = "") -> str:
    """Return the ratios that are more than noise, as in "2 to 3 times the rate of `other` at 0.5 times the p99"."""
    parts: list[str] = []
    for key, name in FIGURES.items():
        values = sorted(one[key]["value"] for one in comparisons if key in one and Interval(**one[key]).is_known)
        if span := " to ".join(dict.fromkeys(map(intervals.ratio_text, values[:1] + values[-1:]))):
            parts.append(f"{span} times the {name}" + f" of {other}" * bool(other and not parts))
    return " at ".join(parts)


def _about_gains(evidence: Evidence, chosen: Candidate, weaker: Sequence[Candidate]) -> str:
    parts: list[str] = []
    is_partial = False  # a span does not hold for all loads
    for one in weaker:
        if quoted := evidence.quote(one, chosen):
            other = "" if parts else f'"{chosen.fsync}"'
            spans = _spans(quoted, other)
            verdict = f"has {spans}" if spans else f"differs{f' from {other}' * bool(other)} by what may be noise"
            parts.append(f'"{one.fsync}" {verdict}')
            known = ({key in row and Interval(**row[key]).is_known for row in quoted} for key in FIGURES)
            is_partial |= {True, False} in known
    text = f"{'Depending on the load' if len(evidence.loads) > 1 else 'Here'}, {'; '.join(parts)}." if parts else ""
    return text + " These spans leave out each ratio that may be noise, or lacks samples." * is_partial


def _about_mark(evidence: Evidence, chosen: Candidate) -> str:
    price = _about_gains(evidence, chosen, [chosen._replace(fsync=MARKED)])
    return price and f"{price} To pay that for a synced mark, put sync_mark = true into [limits] of the cell's file."


def _about_risks(chosen: Candidate, weaker: Sequence[Candidate], has_gain: bool) -> str:
    why = " unless you can afford a loss" if has_gain else ", since no gain is clear" if weaker else ""
    if chosen.fsync != "always":
        why = ' only if you can afford a loss (the default, "always", was not measured)'
    losses = ", ".join(f'"{one.fsync}" loses {_loss(one.fsync)}' for one in (chosen, *weaker))
    stop = "; after such a loss the cell waits for `recover`" * (bool(weaker) or chosen.fsync != "always")
    return f'Use "{chosen.fsync}"{why}: if a majority of the machines crash together, {losses}{stop}.'


def _about_noise(evidence: Evidence, chosen: Candidate, others: Sequence[Candidate]) -> str:
    if evidence.is_offered and any(evidence.ratios(one, chosen) and not evidence.gains(one, chosen) for one in others):
        return "Some settings have too few samples for the latency that decides: use more --rounds or --seconds."
    ratios = (ratio for one in others for ratio in evidence.gains(one, chosen).values())
    widths = [(one.high or inf) / one.value for one in ratios if not one.sign]
    if widths and median(widths) > BLIND:
        gain = "half the latency" if evidence.is_offered else "twice the rate"
        return f"This run could miss even {gain}: for firmer advice use more --rounds, or an idle machine."
    return ""
