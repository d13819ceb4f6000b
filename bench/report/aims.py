"""A sweep's answers to its user's aim: a p99, and perhaps a rate."""

from collections.abc import Iterator, Sequence
from math import inf
from typing import Any

from .choice import load_text
from .intervals import has_samples
from .latencies import ms_text, p99_text, shown
from .likeness import is_unlike, lacks_round_trips
from .machine import busy_remark
from .results import Row

SHORTFALL = 0.9  # a share of the offered rate below which a miss is also one of the rate
ANSWERS = {True: ("Yes", "keeps"), False: ("No", "misses"), None: ("Unknown", "may keep")}
ROUND_TRIPS = {"reading": "only reads", "writing": "may write"}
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
        yield f'{head}"{row["fsync"]}" {verb} {what}: {_evidence(row, result["settings"])}.'
        yield from hints(result) if row is rows[0] else ()


def _advised_aim(result: dict[str, Any]) -> Row | None:
    advice = result.get("advice", {})
    return next((row for row in advice.get("aim", ()) if row["fsync"] == advice["fsync"]), None)


def hints(result: dict[str, Any]) -> Iterator[str]:
    """Yield which options could change the answer to the aim."""
    if (row := _advised_aim(result)) is None:
        return
    if _cure(row):
        yield _cure(row)
    elif _has_too_few_clients(row, result["settings"]):
        yield "If your clients are more, or send longer pipelines, say so with --clients or --pipeline."
    if row["is_kept"] and result["settings"].get("overlap"):
        otherwise = "If clients wait for each reply, use --no-overlap."
        if needed := connections_needed(row):
            otherwise = (
                f"Clients that wait for each reply, as in Python, PHP or Ruby, would miss the aim: they need about "
                f"{needed:,.0f} connections, and have {row['clients']:,}. Try --no-overlap with more --clients."
            )
        yield f"That holds if requests overlap on a connection. {otherwise}"


def connections_needed(row: Row) -> float:
    """Return how many connections the rate needs without overlap (Little's law); 0 if the load may have enough."""
    needed = row["rate"] * row.get("p50_ms", 0) / 1000 / row.get("mean_depth", row.get("depth", 1))
    # A client that waits is in step with the syncs, so its requests may take half as long.
    return float(needed) if needed > 2 * row.get("clients", 0) else 0.0


def answer(result: dict[str, Any]) -> str:
    """Return the answer to the aim in one line; "" without an aim."""
    if (row := _advised_aim(result)) is None:
        return ""
    word, verb = ANSWERS[row["is_kept"]]
    aim = f"{row['rate']:,.0f} requests/s with a p99 of {result['settings']['p99_ms']:,g} ms"
    doubts = ["the replay is unlike its traffic"] * is_unlike(result)
    doubts += ["the capture knows no pipelines"] * lacks_round_trips(result)
    if row["is_kept"] is False and "limited_by" in row:
        aim += f", with only {row['clients']:,} clients that wait for their replies"
    if not row["is_kept"] and machine_share(window := last_window(row)) >= MACHINE_SHARE:
        doubts.append("the machine's processors were all busy" if is_crowded(window) else "the machine has paused")
    elif not row["is_kept"] and _contention(result, window):
        doubts.append("the machine was busy")
    if row["is_kept"] and result["settings"].get("overlap"):
        aim += ", if requests overlap on a connection"
        aim += "; No if each waits for a reply" * bool(connections_needed(row))
    return f'{word}: "{row["fsync"]}" {verb} {aim}' + f" (uncertain: {', and '.join(doubts)})" * bool(doubts)


def _has_too_few_clients(row: Row, settings: dict[str, Any]) -> bool:
    """Return whether each client had to wait all the time, so that the rate is theirs, and no limit of the cell."""
    found = row.get("long_window", row)
    is_short = row["is_kept"] is False and "served_p99_ms" in found and found["rps"] < SHORTFALL * row["rate"]
    return is_short and not settings.get("overlap") and ("limited_by" in row or "overlapping_window" not in row)


def _cure(row: Row) -> str:
    if row.get("limited_by") == "connections":
        return (
            "If your clients share connections among requests, as in Node, use --overlap. If they wait for each reply, "
            "they need more connections: try more --clients."
        )
    return "Give the generator an idle processor, or more --threads." * (row.get("limited_by") == "generator")


def last_window(row: Row) -> Row:
    """Return the window that has decided a row."""
    return dict(row.get("overlapping_window") or row.get("long_window") or row)


def machine_share(window: Row) -> float:
    """Return the share of the slow requests that were next to a pause of the machine."""
    return float(window.get("paused_requests", 0) / max(1, window.get("slow_requests", 0)))


def is_crowded(window: Row) -> bool:
    """Return whether the machine's pauses were mostly waits for a processor that other processes had."""
    if window.get("periodic_stalls"):  # a hypervisor steps in just when all processors are busy
        return False
    # Such a wait is also what a process sees of a quota.
    return bool(window.get("crowded_ms", 0) - window.get("throttled_ms", 0) > window.get("paused_ms", 0) / 2)


def _contention(result: dict[str, Any], window: Row) -> str:
    """Return why the cell may have lacked processors, or "". Its backlog would then outlast the machine's pauses."""
    share = window.get("crowded_ms", 0) / max(1, window.get("watched_ms", inf))
    if share >= CROWDED_SHARE:
        return f"the machine had no free processor for {share:.0%} of the time"
    return busy_remark(result) if "machine" in result else ""


def first_miss(result: dict[str, Any]) -> Row | None:
    """Return the miss of the advised policy: that of its aim, or of the next rate above its highest."""
    advice = result["advice"]
    kept = advice.get("highest_rates", {}).get(policy := advice.get("fsync"), 0)
    rows = [*advice.get("aim", ()), *result.get("rate_rows", ())]
    missed = [row for row in rows if row["fsync"] == policy and not row.get("is_kept") and row["rate"] > kept]
    return min(missed, key=lambda row: row["rate"], default=None)


def about_tail(result: dict[str, Any]) -> Iterator[str]:
    """Yield whose fault the first miss is."""
    if (row := first_miss(result)) is None:
        return
    window, where = last_window(row), f'At {row["rate"]:,.0f}/s under "{row["fsync"]}"'
    share = machine_share(window)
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
            f"{where}, this machine is to blame for {share:.0%} of the slow requests: {'; '.join(_signs(window))}"
            f"{causes}." + " The others alone would miss the aim, too." * (100 * rest > window["samples"])
        )
    elif "limited_by" in row:
        if not result["advice"].get("aim"):
            yield f"{where}, the requests waited in the generator, so the cell may keep more. {_cure(row)}"
    elif row.get("is_kept") is False and (why := _contention(result, window)):
        yield f"{where}, the cause is unclear, since {why}. Measure on an idle machine, or with more processors."
    elif row.get("is_kept") is False and window.get("slow_requests"):
        yield f"{where}, the cell is to blame: this machine's own pauses explain {share:.0%} of the slow requests."


def _signs(window: Row) -> Iterator[str]:
    if window.get("pauses"):
        times = f"{window['pauses']:,.0f} times and for up to {window['longest_pause_ms']:,.0f} ms"
        yield f"it also stopped a process that only sleeps, {times}"
    if window.get("periodic_stalls"):
        yield f"{window['periodic_stalls']:,.0f} stalls began on a grid of {window['period_ms']:,.0f} ms"


def _evidence(row: Row, settings: dict[str, Any]) -> str:
    found, p99_ms = row.get("long_window", row), settings["p99_ms"]
    if _has_too_few_clients(row, settings):
        return (
            f"{row['clients']:,} clients that wait for their replies reach only {found['rps']:,.0f} a second. From "
            f"their sending on, requests had a p99 of {ms_text(found['served_p99_ms'])}"
        )
    if "limited_by" in row:
        waited = "for a free connection" if row["limited_by"] == "connections" else "for the generator itself"
        text = f"its p99 was {p99_text(found)}, but the requests waited {waited}"
        if row["limited_by"] == "connections" and "overlapping_window" in row:
            text += f", and when they overlapped it was {p99_text(row['overlapping_window'])}"
        return text
    if row["is_kept"] is None:
        return "there are too few samples for a p99, so use more --rounds or --seconds"
    if found.get("repeats"):
        return "the master changed while it was measured"
    text = f"it answered {found['rps']:,.0f} a second with a p99 of {p99_text(found)}"
    text += f" in a window of {found['seconds']:.3g} s" if found is not row else ""
    text += ", so it misses both" * (found["rps"] < SHORTFALL * row["rate"] and found["p99_ms"] > p99_ms)
    if found is row and "samples" in row and not has_samples(99, row["samples"]):  # the table shows no p99 then
        text += f", but that is from only {row['samples']:,.0f} requests, so use more --rounds or --seconds"
    return text


def keeping_pace(result: dict[str, Any]) -> list[Row]:
    """Return the rows of the aim that have answered its rate. The latency of the others is that of their backlog."""
    return [row for row in result["advice"].get("aim", ()) if row.get("rps", 0) >= SHORTFALL * row["rate"]]


def about_round_trips(result: dict[str, Any]) -> Iterator[str]:
    """Yield how long the cell takes for a round trip at the workload's rate, under each policy."""
    parts = []
    for row in keeping_pace(result):
        medians = {kind: shown(row[kind], "p50_ms") for kind in ROUND_TRIPS if kind in row}
        if times := [f"{ms_text(ms)} if it {ROUND_TRIPS[kind]}" for kind, ms in medians.items() if ms is not None]:
            parts.append(f'under "{row["fsync"]}", {" and ".join(times)}')
    if parts:
        yield f"At the median, the cell adds this to a client's round trip: {'; '.join(parts)}."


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
    is_open = any(row["rate"] > rate and row.get("is_kept", False) is None and "limited_by" not in row for row in rows)
    return f'{rate:,.0f}/s under "{policy}"{lower}' + " (a higher one could not be confirmed)" * is_open
