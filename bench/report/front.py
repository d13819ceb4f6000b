"""The figures that a reader sees first: the README's rates, and the paper's table in the paper's form."""

import re
from collections.abc import Mapping, Sequence
from statistics import fmean, stdev
from typing import Any

from . import paper
from .intervals import deviation_text
from .kinds import Result, peer_title, rounded_text
from .latencies import latency_text, shown
from .results import Row
from .tables import Table

# Pages leave out a figure whose rounds have a larger standard deviation, in percent of their mean.
README_SPREAD_MAX, MANUAL_SPREAD_MAX = 25, 50
NOISY = "noisy"
_SPREAD = re.compile(r"[\d,.]+ +\N{PLUS-MINUS SIGN}(\d+)%")
_LOADS = {
    "SET 1 x 1, 5 B": "1 client",
    "SET 50 x 1, 100 B": "50 clients",
    "SET 50 x 16, 100 B": "50 clients with pipelines of 16",
}
_SYSTEMS = {
    "compiled": "{}",
    "etcd": "{}, 3 members",
    "valkey WAITAOF": "{} for 1 of 2 replicas",
    "redis alone": "one {}",
}


def steady(text: str, spread_max: int = MANUAL_SPREAD_MAX) -> str:
    """Return the text without the figures whose spread is too large."""
    return _SPREAD.sub(lambda found: NOISY if int(found[1]) > spread_max else found[0], text)


def _figure(figures: Mapping[str, Any], key: str) -> str:
    rounds = figures.get(f"{key}_of_rounds", ())
    is_noisy = len(rounds) > 1 and 100 * stdev(rounds) > README_SPREAD_MAX * fmean(rounds)
    return NOISY if is_noisy else rounded_text(figures[key])


def _rate_and_p99(figures: Mapping[str, Any]) -> str:
    if "rps" not in figures:
        return ""
    has_p99 = shown(dict(figures), "p99_ms") is not None and "p99_ms" not in figures.get("bounds", ())
    if (rate := _figure(figures, "rps")) == NOISY or not has_p99:
        return rate
    if (p99 := _figure(figures, "p99_ms")) == NOISY:
        p99 = " to ".join(rounded_text(end(figures["p99_ms_of_rounds"])) for end in (min, max))
    return f"{rate} ({p99} ms)"


def rates(peers: Result) -> Table:
    """Return the rates of SETs beside those of other systems, from a result of `peers`."""
    names = [name for name in _SYSTEMS if name in peers["settings"]["guarantees"]]
    titles = (_SYSTEMS[name].format(peer_title(peers, name)) for name in names)
    table = Table.headed("", "SETs a second (p99)", *titles)
    for row in peers["rows"]:
        if row["load"] in _LOADS:
            table.add_row(_LOADS[row["load"]], *(_rate_and_p99(row["results"].get(name, {})) for name in names))
    return table


def paper_tables(table1: Result) -> list[Table]:
    """Return the paper's table with our figures beside it, for each size of cell; the largest first."""
    rows: Sequence[Row] = table1["rows"]
    tables = []
    for size in sorted({row["replicas"] for row in rows}, reverse=True):
        columns = "workers", "file size", "Paxos", "3DB", "compiled", "reference", "compiled / Paxos"
        table = Table.headed(f"{size} replicas", "test", *columns, "compiled, ms", "reference, ms")
        for ours, python in zip(rows[::2], rows[1::2], strict=True):
            if ours["replicas"] == size:
                table.add_row(*_paper_row(ours, python))
        tables.append(table)
    return tables


def _paper_row(ours: Row, python: Row) -> list[str]:
    low, high = ours["paper_figure_with_snapshots"], f"{ours['paper_figure']:g}"
    return [
        ours["unit"],
        *paper.label(ours["workers"], ours["value_bytes"]).split(" x "),
        high if low is None else f"{low:g}-{high}",
        f"{ours['paper_figure_3db']:g}",
        *(f"{rounded_text(of['figure'])} {deviation_text(of['rps_of_rounds'])}".rstrip() for of in (ours, python)),
        f"{rounded_text(ours['to_paper'])}x",
        *("/".join(latency_text(of, key, ".2f") for key in ("p50_ms", "p99_ms")) for of in (ours, python)),
    ]
