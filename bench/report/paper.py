"""The figures of 2006 in "Paxos Made Live".

Chandra, Griesemer, Redstone: "Paxos Made Live - An Engineering Perspective", PODC 2007, section 8, table 1: five
servers; each worker creates a file, waits for the answer, and creates the next. Chubby's database held 100 MB on their
Paxos, and was small on 3DB, its predecessor.
"""

from dataclasses import dataclass
from typing import Any

KB = 1024
DATABASE_BYTES = 100 << 20
NO_LATENCY = (
    "the paper prints no latencies: its mean is what follows from workers that wait for each answer, "
    "workers / throughput"
)


def label(workers: int, value_bytes: int) -> str:
    """Return the name of a row, in the paper's units."""
    return f"{workers} x {value_bytes // KB} KB" if value_bytes >= KB else f"{workers} x {value_bytes} B"


def database_text(result: dict[str, Any]) -> str:
    """Return the sizes of the databases in a result of `table1`, and the paper's if it is another."""
    sizes = sorted({row.get("database_bytes", result["settings"]["database_bytes"]) for row in result["rows"]})
    text = f"a database of {' to '.join(f'{size / 2**20:.0f}' for size in sizes)} MB"
    return text + f" (the paper: {DATABASE_BYTES >> 20} MB)" * (sizes != [DATABASE_BYTES])


@dataclass(frozen=True)
class Line:
    """A row of the table; figures are in `unit`, "ops/s" or "KB/s"."""

    workers: int
    value_bytes: int
    unit: str
    paxos: float  # the upper end where the paper gives a range: no snapshot under way
    three_db: float
    paxos_with_snapshots: float | None = None  # the lower end of the range

    def __str__(self) -> str:
        return label(self.workers, self.value_bytes)

    def operations(self, figure: float) -> float:
        """Return a figure in the row's unit as operations per second."""
        return figure if self.unit == "ops/s" else figure * KB / self.value_bytes

    def figure(self, operations: float) -> float:
        """Return operations per second as a figure in the row's unit."""
        return operations if self.unit == "ops/s" else operations * self.value_bytes / KB

    @property
    def snapshot_ratio(self) -> float | None:
        """Throughput while a snapshot is taken / at other times; None where the paper has one figure for both."""
        return None if self.paxos_with_snapshots is None else self.paxos_with_snapshots / self.paxos

    @property
    def mean_ms(self) -> float:
        """Mean latency: each worker always has one request under way."""
        return self.workers / self.operations(self.paxos) * 1000


TABLE_1 = (
    Line(1, 5, "ops/s", 91, 75),
    Line(10, 5, "ops/s", 490, 134),
    Line(20, 5, "ops/s", 640, 178),
    Line(1, 8 * KB, "KB/s", 345, 172),
    Line(4, 8 * KB, "KB/s", 949, 217, 777),
    Line(1, 32 * KB, "KB/s", 822, 338, 672),
)
