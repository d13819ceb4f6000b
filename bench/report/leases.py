"""What a sweep says about `reads = "lease"`: its gain, and what it assumes."""

from collections.abc import Iterator
from typing import Any

from .choice import load_text, setting_text
from .intervals import MARGIN, Interval, ratio_text
from .latencies import latency_text, shown
from .tables import Table

CLOCK_ERROR = "2.5 %"  # by which a lease lets the rate of a clock be wrong
FIGURES = {"rps": "rate", "p50_ms": "median latency", "reading": "median read latency"}
ASSUMPTION = (
    f"Leases assume that no clock runs more than {CLOCK_ERROR} too fast or too slow: a virtual machine that was frozen "
    "can answer with old data."
)


def _ratio(found: dict[str, Any]) -> Interval | None:
    # Returns None if the table withholds a figure of the ratio.
    rows, key = found["rows"], found["figure"]
    figures = (shown(row["reading"], "p50_ms") if key == "reading" else shown(row, key) for row in rows)
    return None if None in figures else Interval(**found["ratio"])


def tables(result: dict[str, Any]) -> Iterator[Table | str]:
    """Yield the rows of both cells, if the sweep has compared them."""
    if not (found := result.get("leases")):
        return
    first, ratio = found["rows"][0], _ratio(found)
    has_reading = found["figure"] == "reading"
    columns = "requests/s", "p50 ms", "p99 ms", *["p50 ms\nof reads"] * has_reading
    title = f"Leases: {load_text(first)}, {setting_text(first)}"
    compared = "rate" if found["figure"] == "rps" else "p50 of reads" if has_reading else "p50"
    table = Table.headed(title, "reads", *columns, f"{compared}\nratio", name="leases")
    for row in found["rows"]:
        times = [latency_text(row, key, ",.2f") for key in ("p50_ms", "p99_ms")]
        times += [latency_text(row["reading"], "p50_ms", ",.2f")] if has_reading else []
        versus = f"{ratio_text(ratio.value)}x{' ?' * (not ratio.is_known)}" if ratio else "-"
        table.add_row(row["reads"], f"{row['rps']:,.0f}", *times, versus * (row is not first))
    yield table
    yield f"leases: two cells take turns; a clock may drift by {CLOCK_ERROR}"


def sentences(result: dict[str, Any]) -> Iterator[str]:
    """Yield the price of leases, for a load with reads. Speed never decides for them."""
    if (found := result.get("leases")) and (ratio := _ratio(found)):
        is_gain = ratio.is_known and (ratio.value if found["figure"] == "rps" else 1 / ratio.value) >= MARGIN
        gain = f'has {ratio_text(ratio.value)} times the {FIGURES[found["figure"]]} of "quorum"'
        text = f'`reads = "lease"` {gain if is_gain else "shows no clear gain"}'
        text += "" if result["settings"].get("delay_ms") else ", with no network between the replicas (see --delay)"
        advice = 'Keep "quorum" unless you can rule that out.' if is_gain else 'Keep "quorum".'
        yield f"{text}. {ASSUMPTION} {advice}"
    elif found:
        yield 'There are too few samples to price `reads = "lease"`: use more --seconds. Keep "quorum".'
    elif result.get("has_reads") and result["settings"].get("reads") == "quorum":
        yield (
            'A running cell can\'t try `reads = "lease"`, which saves each read a round trip between replicas. To '
            "price it, sweep without an address, and with that round trip as --delay."
        )
