"""The cell's rate as a multiple of that of others, on average and where it does worst."""

from collections.abc import Iterator, Sequence
from statistics import geometric_mean
from typing import NamedTuple

from . import paper
from .kinds import Result

CLOUD_SYNC_MS, CLOUD_DELAY_MS = 1, 1  # the emulation that stands for network disks in three zones
COLUMNS = ("beside", "loads", "mean", "worst", "the worst load")
# How the systems of `peers` run, by their names. Of several, the faster one counts under each load.
PEERS = {
    ("etcd",): "three members",
    ("valkey WAITAOF",): "two replicas and WAITAOF",
    ("redis alone", "valkey alone"): "without replicas",
}


class Ratio(NamedTuple):
    """The cell's rate as a multiple of another one, and the lowest and highest such ratio of a round."""

    load: str
    value: float
    low: float
    high: float


class Comparison(NamedTuple):
    """All loads that the cell and another system were measured with."""

    beside: str
    ratios: Sequence[Ratio]

    @property
    def mean(self) -> Ratio:
        """The geometric mean of the loads, between that of their lowest and that of their highest rounds."""
        _, *figures = zip(*self.ratios, strict=True)
        return Ratio(f"mean of {len(self.ratios)} loads", *map(geometric_mean, figures))

    @property
    def worst(self) -> Ratio:
        """The load with the lowest ratio."""
        return min(self.ratios, key=lambda ratio: ratio.value)


def comparisons(table1: Result, peers: Result, saturation: Result, cloud: Result | None = None) -> list[Comparison]:
    """Return the rows for the results of these three commands. `cloud` is one of `peers` on emulated hardware."""
    emulated = of_peers(cloud, "emulated cloud: ") if cloud else ()
    return [*of_peers(peers), *emulated, _of_threads(saturation), *of_paper(table1)]


def _ratio(load: str, value: float, of_rounds: Sequence[float]) -> Ratio:
    return Ratio(load, value, min(of_rounds), max(of_rounds))


def of_paper(run: Result) -> Iterator[Comparison]:
    rows = [row for row in run["rows"] if row["replicas"] == 5]
    to_python, to_paper = [], []
    for ours, python in zip(rows[::2], rows[1::2], strict=True):
        load, rates = f"SET {paper.label(ours['workers'], ours['value_bytes'])}", ours["rps_of_rounds"]
        each = [rate / other for rate, other in zip(rates, python["rps_of_rounds"], strict=False)]
        to_python.append(_ratio(load, ours["rps"] / python["rps"], each))
        to_paper.append(_ratio(load, ours["rps"] / ours["paper_rps"], [rate / ours["paper_rps"] for rate in rates]))
    yield Comparison("its Python reference, five replicas", to_python)
    yield Comparison("the paper's published figures, five replicas", to_paper)


def of_peers(run: Result, prefix: str = "") -> Iterator[Comparison]:
    versions = run["settings"]["versions"]
    for names, how in PEERS.items():
        ratios, titles = [], {}
        for row in run["rows"]:
            if measured := [name for name in names if name in row["ranges"]]:
                faster = min(measured, key=row["ratios"].get)
                ratios.append(Ratio(row["load"], row["ratios"][faster], *row["ranges"][faster]))
                titles |= {name: versions[name.removesuffix(" WAITAOF")] for name in measured}
        if ratios:
            yield Comparison(f"{prefix}{' or '.join(titles.values())}, {how}", ratios)


def _of_threads(run: Result) -> Comparison:
    ratios = [_ratio(row["name"], 1 / row["ratio"], [1 / one for one in row["ratio_of_rounds"]]) for row in run["rows"]]
    return Comparison(f"derived: {run['settings']['redis']}, both with I/O threads", ratios)
