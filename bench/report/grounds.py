"""The tables with the figures that a sweep's advice quotes, as far as the tables of its loads lack them."""

from collections.abc import Iterator, Sequence
from typing import Any

from . import aims, leases
from .intervals import Interval, ratio_text
from .latencies import latency_text
from .results import Row
from .tables import GAP, Parts, Table

RATIOS = {"rps": "rate", "p50_ms": "p50", "write_p50_ms": "p50 of writes", "p99_ms": "p99"}
WINDOWS = {"long_window": "long window", "overlapping_window": "overlapping"}
KEPT = {  # the words of `kept_text` besides yes and no
    "? (connections)": "requests waited for a free connection, so the cell may keep that rate with more clients",
    "? (generator)": "requests waited for the load generator, so the cell may keep that rate",
    "? (few samples)": "too few requests for a p99",
    "not tried": "in time in the rounds, but no long window has confirmed it",
}
CAUSES = {
    "pauses": "pauses of the machine",
    "longest_pause_ms": "the longest one, ms",
    "periodic_stalls": "stalls on a grid",
    "period_ms": "its period, ms",
    "stolen_ms": "taken by the hypervisor, ms",
    "throttled_ms": "held back by the quota, ms",
}


def tables(result: dict[str, Any]) -> Parts:
    """Yield those that the result has figures for."""
    if "advice" in result:
        for part in _aim, _round_trips, _causes, _comparisons, leases.tables:
            yield from part(result)
        yield from kept_notes([*result.get("rate_rows", ()), *result["advice"].get("aim", ())])


def kept_notes(rows: Sequence[Row]) -> list[str]:
    """Return what the verdicts of these rows mean."""
    return [f"{word}: {meaning}" for word, meaning in KEPT.items() if word in map(kept_text, rows)]


def ratio_cell(ratio: dict[str, Any]) -> str:
    """Return a ratio, with a question mark if it may be noise."""
    return f"{ratio_text(ratio['value'])}x{'' if Interval(**ratio).is_known else ' ?'}"


def kept_text(row: Row) -> str:
    """Return whether a row has kept its rate and the p99."""
    if row.get("is_kept") is not None:
        return "yes" if row["is_kept"] else "no"
    if "limited_by" in row:
        return f"? ({row['limited_by']})"
    return "? (few samples)" if "long_window" in row else "not tried"


def _aim(result: dict[str, Any]) -> Iterator[Table]:
    if not (rows := result["advice"].get("aim")):
        return
    # A window shows its p99 however few its samples are, since they are beside it and the answer may rest on it.
    title = f"The aim: {rows[0]['rate']:,.0f} requests/s with a p99 of {result['settings']['p99_ms']:,g} ms"
    needs = ["connections\nif they wait"] * bool(result["settings"].get("overlap"))
    columns = "requests", "answered/s", "p99 ms", "from the\nsending on", "kept", *needs
    table = Table.headed(title, "fsync", "measured in", *columns, name="aim")
    for row in rows:
        windows = {f"{name}, {row[key]['seconds']:.3g} s": row[key] for key, name in WINDOWS.items() if key in row}
        for name, window in {"the rounds": row, **windows}.items():
            p99 = ">" * ("p99_ms" in window.get("bounds", ())) + f"{window['p99_ms']:,.2f}"
            served = f"{window['served_p99_ms']:,.2f}" if "served_p99_ms" in window else GAP
            needed = aims.connections_needed(row)
            verdict = (kept_text(row), *[f"{needed:,.0f}"] * bool(needs and needed)) if window is row else ()
            counts = f"{window['samples']:,.0f}", f"{window['rps']:,.0f}"
            table.add_row(row["fsync"], name, *counts, p99, served, *verdict)
    yield table


def _round_trips(result: dict[str, Any]) -> Iterator[Table]:
    rows = aims.keeping_pace(result)
    if kinds := {kind: text for kind, text in aims.ROUND_TRIPS.items() if any(kind in row for row in rows)}:
        pairs = [(kind, key) for kind in kinds for key in ("p50_ms", "p99_ms")]
        columns = (f"{kinds[kind]}:\n{RATIOS[key]}" for kind, key in pairs)
        table = Table.headed("What the cell adds to a round trip, ms", "fsync", *columns, name="round trips")
        for row in rows:
            table.add_row(row["fsync"], *(latency_text(row[kind], key, ",.2f") for kind, key in pairs))
        yield table


def _causes(result: dict[str, Any]) -> Iterator[Table]:
    if (row := aims.first_miss(result)) is None or not any(aims.about_tail(result)):
        return
    window = aims.last_window(row)
    table = Table.headed(f'The miss at {row["rate"]:,.0f}/s under "{row["fsync"]}"', "", "", name="miss")
    table.add_row("slow requests", f"{window.get('slow_requests', 0):,.0f}")
    table.add_row("of these, next to a pause", f"{aims.machine_share(window):.0%}")
    for key, name in CAUSES.items():
        if window.get(key, 0) >= 1:
            table.add_row(name, f"{window[key]:,.0f}")
    if window.get("crowded_ms") and window.get("watched_ms"):
        table.add_row("time without a free processor", f"{window['crowded_ms'] / window['watched_ms']:.0%}")
    yield table


def _comparisons(result: dict[str, Any]) -> Iterator[Table]:
    if rows := result["advice"].get("comparisons"):
        keys = [key for key in RATIOS if any(key in row for row in rows)]
        title = "The ratios in the advice (?: may be noise)"
        table = Table.headed(title, "setting", "against", "load", *map(RATIOS.__getitem__, keys), name="ratios")
        for row in rows:
            ratios = (ratio_cell(row[key]) if key in row else "-" for key in keys)
            table.add_row(row["this"], row["that"], row["load"], *ratios)
        yield table
