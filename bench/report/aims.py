"""A sweep's answers to its user's aim: a p99, and perhaps a rate."""

from collections.abc import Iterator, Sequence
from typing import Any

from .choice import load_text
from .intervals import has_samples
from .latencies import p99_text
from .results import Row

SHORTFALL = 0.9  # a share of the offered rate below which a miss is also one of the rate


def about_aim(result: dict[str, Any]) -> Iterator[str]:
    """Yield whether the advised settings meet the aim, and whether other policies do."""
    advice = result["advice"]
    rows = sorted(advice.get("aim", ()), key=lambda row: row["fsync"] != advice["fsync"])
    for row in rows:
        aim = f"{row['rate']:,.0f} requests/s with a p99 of {result['settings']['p99_ms']:,g} ms"
        what = f"{aim}, at {load_text(row)}" if row is rows[0] else "that aim"
        answer, verb = {True: ("Yes", "keeps"), False: ("No", "misses"), None: ("Unknown", "may keep")}[row["is_kept"]]
        head = f"{answer}: " * (row is rows[0])
        yield f'{head}"{row["fsync"]}" {verb} {what}: {_evidence(row, result["settings"]["p99_ms"])}.'


def _evidence(row: Row, p99_ms: float) -> str:
    if row["is_kept"] is None:
        return "there are too few samples for a p99, so use more --rounds or --seconds"
    found = row.get("long_window", row)
    if found.get("repeats"):
        return "the master changed while it was measured"
    text = f"it answered {found['rps']:,.0f} a second with a p99 of {p99_text(found)}"
    text += f" in a window of {found['seconds']:.3g} s" if found is not row else ""
    text += ", so it misses both" * (found["rps"] < SHORTFALL * row["rate"] and found["p99_ms"] > p99_ms)
    if found is row and "samples" in row and not has_samples(99, row["samples"]):  # the table shows no p99 then
        text += f", but that is from only {row['samples']:,.0f} requests, so use more --rounds or --seconds"
    return text


def about_rates(result: dict[str, Any]) -> Iterator[str]:
    """Yield the highest offered rate that each policy has kept."""
    if highest := result["advice"].get("highest_rates"):
        p99_ms, rows = result["settings"]["p99_ms"], result.get("rate_rows", ())
        rates = (
            _highest_text([row for row in rows if row["fsync"] == policy], policy, rate, p99_ms)
            for policy, rate in highest.items()
        )
        yield f"The highest offered rate that kept a p99 of {p99_ms:,g} ms: {', '.join(rates)}."


def _highest_text(rows: Sequence[Row], policy: str, rate: float, p99_ms: float) -> str:
    if not rate:
        is_open = any(row.get("is_kept", False) is None for row in rows)
        return f'none under "{policy}"' + " (but some have too few samples to tell)" * is_open
    # A reader takes all lower rates for safe, so name one that was not.
    missed = [row["rate"] for row in rows if has_samples(99, row["samples"]) and row["p99_ms"] > p99_ms]
    lower = f" (but {min(missed):,.0f}/s missed it)" if missed and min(missed) < rate else ""
    return f'{rate:,.0f}/s under "{policy}"{lower}'
