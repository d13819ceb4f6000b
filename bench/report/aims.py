"""A sweep's answers to its user's aim: a p99, and perhaps a rate."""

from collections.abc import Iterator, Sequence
from math import inf
from typing import Any

from .choice import load_text
from .intervals import has_samples
from .latencies import p99_text
from .likeness import is_unlike
from .machine import busy_remark
from .results import Row

SHORTFALL = 0.9  # a share of the offered rate below which a miss is also one of the rate
ANSWERS = {True: ("Yes", "keeps"), False: ("No", "misses"), None: ("Unknown", "may keep")}
MACHINE_SHARE = 0.5  # of the slow requests, from which on the machine is named
CROWDED_SHARE = 0.05  # of a window. If a sleeper has waited that long for a processor, so may the cell have.


def about_aim(result: dict[str, Any]) -> Iterator[str]:
    """Yield whether the advised settings meet the aim, and whether other policies do."""
    advice = result["advice"]
    rows = sorted(advice.get("aim", ()), key=lambda row: row["fsync"] != advice["fsync"])
    for row in rows:
        aim = f"{row['rate']:,.0f} requests/s with a p99 of {result['settings']['p99_ms']:,g} ms"
        what = f"{aim}, at {load_text(row)}" if row is rows[0] else "that aim"
        answer, verb = ANSWERS[row["is_kept"]]
        head = f"{answer}: " * (row is rows[0])
        yield f'{head}"{row["fsync"]}" {verb} {what}: {_evidence(row, result["settings"]["p99_ms"])}.'
        if row is rows[0] and _cure(row):
            yield _cure(row)
        if row is rows[0] and row["is_kept"] and result["settings"].get("overlap"):
            otherwise = "If clients wait for each reply, use --no-overlap."
            if needed := _connections_needed(row):
                otherwise = (
                    f"Clients that wait for each reply, as in Python, PHP or Ruby, would miss the aim: they need about "
                    f"{needed:,.0f} connections, and have {row['clients']:,}. Try --no-overlap with more --clients."
                )
            yield f"That holds if requests overlap on a connection. {otherwise}"


def _connections_needed(row: Row) -> float:
    """Return how many connections the rate needs without overlap (Little's law); 0 if the load may have enough."""
    needed = row["rate"] * row.get("p50_ms", 0) / 1000 / row.get("depth", 1)
    # A client that waits is in step with the syncs, so its requests may take half as long.
    return float(needed) if needed > 2 * row.get("clients", 0) else 0.0


def answer(result: dict[str, Any]) -> str:
    """Return the answer to the aim in one line; "" without an aim."""
    advice = result.get("advice", {})
    if (row := next((row for row in advice.get("aim", ()) if row["fsync"] == advice["fsync"]), None)) is None:
        return ""
    word, verb = ANSWERS[row["is_kept"]]
    aim = f"{row['rate']:,.0f} requests/s with a p99 of {result['settings']['p99_ms']:,g} ms"
    doubts = ["the replay is unlike its traffic"] * is_unlike(result)
    if not row["is_kept"] and _machine_share(window := _last_window(row)) >= MACHINE_SHARE:
        doubts.append("the machine's processors were all busy" if is_crowded(window) else "the machine has paused")
    elif not row["is_kept"] and _contention(result, window):
        doubts.append("the machine was busy")
    if row["is_kept"] and result["settings"].get("overlap"):
        aim += ", if requests overlap on a connection"
        aim += "; No if each waits for a reply" * bool(_connections_needed(row))
    return f'{word}: "{row["fsync"]}" {verb} {aim}' + f" (uncertain: {', and '.join(doubts)})" * bool(doubts)


def _cure(row: Row) -> str:
    if row.get("limited_by") == "connections":
        return (
            "If your clients share connections among requests, as in Node, use --overlap. If they wait for each reply, "
            "they need more connections: try more --clients."
        )
    return "Give the generator an idle processor, or more --threads." * (row.get("limited_by") == "generator")


def _last_window(row: Row) -> Row:
    return dict(row.get("overlapping_window") or row.get("long_window") or row)


def _machine_share(window: Row) -> float:
    return float(window.get("paused_requests", 0) / max(1, window.get("slow_requests", 0)))


def is_crowded(window: Row) -> bool:
    """Return whether the machine's pauses were mostly waits for a processor that other processes had."""
    # Such a wait is also what a process sees of a quota.
    return bool(window.get("crowded_ms", 0) - window.get("throttled_ms", 0) > window.get("paused_ms", 0) / 2)


def _contention(result: dict[str, Any], window: Row) -> str:
    """Return why the cell may have lacked processors, or "". Its backlog would then outlast the machine's pauses."""
    share = window.get("crowded_ms", 0) / max(1, window.get("watched_ms", inf))
    if share >= CROWDED_SHARE:
        return f"the machine had no free processor for {share:.0%} of the time"
    return busy_remark(result) if "machine" in result else ""


def about_tail(result: dict[str, Any]) -> Iterator[str]:
    """Yield whose fault the miss of the advised policy is: that of its aim, or of the next rate above its highest."""
    advice = result["advice"]
    kept = advice.get("highest_rates", {}).get(policy := advice.get("fsync"), 0)
    rows = [*advice.get("aim", ()), *result.get("rate_rows", ())]
    missed = [row for row in rows if row["fsync"] == policy and not row.get("is_kept") and row["rate"] > kept]
    if not missed:
        return
    row = min(missed, key=lambda row: row["rate"])
    window, where = _last_window(row), f'At {row["rate"]:,.0f}/s under "{row["fsync"]}"'
    share = _machine_share(window)
    is_of_machine = share >= MACHINE_SHARE and 100 * window["slow_requests"] > window["samples"]
    if is_of_machine and is_crowded(window):
        yield (
            f"{where}, {share:.0%} of the slow requests came while all processors were busy: with the cell, the load "
            "or other programs. Measure on an idle machine, or with more processors."
        )
    elif is_of_machine:
        rest = window["slow_requests"] - window["paused_requests"]
        names = {"stolen_ms": "the hypervisor took", "throttled_ms": "the cgroup's quota held back"}
        causes = "".join(f"; {name} {window[key]:,.0f} ms" for key, name in names.items() if window.get(key, 0) >= 1)
        yield (
            f"{where}, this machine is to blame for {share:.0%} of the slow requests: it also stopped a process that "
            f"only sleeps, {window['pauses']:,.0f} times and for up to {window['longest_pause_ms']:,.0f} ms{causes}."
            + " The others alone would miss the aim, too."
            * (100 * rest > window["samples"])
        )
    elif row.get("is_kept") is False and (why := _contention(result, window)):
        yield f"{where}, the cause is unclear, since {why}. Measure on an idle machine, or with more processors."
    elif row.get("is_kept") is False and window.get("slow_requests"):
        yield f"{where}, the cell is to blame: this machine's own pauses explain {share:.0%} of the slow requests."
    elif "limited_by" in row and not advice.get("aim"):
        yield f"{where}, the requests waited in the generator, so the cell may keep more. {_cure(row)}"


def _evidence(row: Row, p99_ms: float) -> str:
    if "limited_by" in row:
        own = row.get("long_window", row)
        waited = "for a free connection" if row["limited_by"] == "connections" else "for the generator itself"
        text = f"its p99 was {p99_text(own)}, but the requests waited {waited}"
        if row["limited_by"] == "connections" and "overlapping_window" in row:
            text += f", and when they overlapped it was {p99_text(row['overlapping_window'])}"
        return text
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
        is_open = any(row.get("is_kept", False) is None and "limited_by" not in row for row in rows)
        return f'none under "{policy}"' + " (but some have too few samples to tell)" * is_open
    # A reader takes all lower rates for safe, so name one that was not.
    missed = [row["rate"] for row in rows if has_samples(99, row["samples"]) and row["p99_ms"] > p99_ms]
    lower = f" (but {min(missed):,.0f}/s missed it)" if missed and min(missed) < rate else ""
    return f'{rate:,.0f}/s under "{policy}"{lower}'
