"""The README's table: the cell's rate as a multiple of that of others, also where it loses."""

from collections.abc import Iterator
from statistics import geometric_mean

from .kinds import Result

COLUMNS = ("beside", "load", "ratio", "range of the rounds")
# By the names of systems in `peers`, of which the faster counts: how they run, and the loads that are shown.
PEERS = {
    ("etcd",): ("three members", ("SET 50 x 1, 100 B", "GET 50 x 1, 100 B")),
    ("redis alone", "valkey alone"): (
        "without replicas",
        ("SET 1 x 1, 5 B", "SET 50 x 1, 100 B", "SET 50 x 16, 100 B", "GET 50 x 1, 100 B", "BullMQ jobs 50 x 1"),
    ),
}

Line = tuple[str, str, float, float, float]  # the first two columns, the ratio, and its lowest and highest value


def lines(table1: Result, peers: Result, saturation: Result) -> list[Line]:
    """Return the rows for the results of these three commands."""
    return [*_of_paper(table1), *_of_peers(peers), *_of_threads(saturation)]


def _of_paper(run: Result) -> Iterator[Line]:
    rows = [row for row in run["rows"] if row["replicas"] == 5]
    ours, python = max(zip(rows[::2], rows[1::2], strict=True), key=lambda pair: pair[0]["workers"])
    load = f"{ours['workers']} writers, five replicas"
    rates = ours["rps_of_rounds"]
    each = [rate / other for rate, other in zip(rates, python["rps_of_rounds"], strict=False)]
    yield "its Python reference", load, ours["figure"] / python["figure"], min(each), max(each)
    paper = ours["paper_figure"]
    yield "the paper's machines of 2006", load, ours["figure"] / paper, min(rates) / paper, max(rates) / paper


def _of_peers(run: Result) -> Iterator[Line]:
    for names, (how, loads) in PEERS.items():
        for row in run["rows"]:
            if row["load"] in loads and (measured := [name for name in names if name in row["ranges"]]):
                faster = min(measured, key=row["ratios"].get)
                low, high = row["ranges"][faster]
                title = " or ".join(run["settings"]["versions"][name] for name in measured)
                yield f"{title}, {how}", row["load"].partition(",")[0], row["ratios"][faster], low, high


def _of_threads(run: Result) -> Iterator[Line]:
    rows, title = run["rows"], f"{run['settings']['redis']}, both with I/O threads (derived)"
    worst = max(rows, key=lambda row: row["ratio"])
    for name, some in (f"mean of {len(rows)} loads", rows), (f"worst of {len(rows)}: {worst['name']}", [worst]):
        each = [1 / geometric_mean(of) for of in zip(*(row["ratio_of_rounds"] for row in some), strict=True)]
        yield title, name, 1 / geometric_mean(row["ratio"] for row in some), min(each), max(each)
