"""`python -m bench large`: how long a huge collection blocks a replica at once, and how its time and memory grow.

Times are processor time of the thread, so that other load on a busy machine does not count.
"""

from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from random import Random
from resource import getpagesize
from time import thread_time_ns
from typing import Any, TypeVar

from rich.console import Console

from fastpaxos_live._core import Probe
from fastpaxos_live.server.memory import give_back
from fastpaxos_live.spec.formats import SNAPSHOT_LAST, SNAPSHOT_MORE
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.limits import VALUE_BYTES_MAX
from fastpaxos_live.testing import request

from ..load.errors import LoadError
from ..load.measuring import Steps
from ..report import results
from ..report.results import Row
from ..report.tables import Parts, Printer, Table
from .stalls import FEW, SEED, TIME_MS

KEY, DIGITS = b"collection", b"#" * 12
MEMBER = b"m:" + DIGITS
ADDS = {
    "hash": (b"HSET", KEY, MEMBER, b"value"), "set": (b"SADD", KEY, MEMBER), "list": (b"RPUSH", KEY, MEMBER),
    "sorted set": (b"ZADD", KEY, DIGITS, MEMBER), "stream": (b"XADD", KEY, b"*", b"field", MEMBER),
}  # fmt: skip
PHASES = ("fill", "change", "COPY", "snapshot", "scrub", "DEL")
MOST_MS = 5.0  # the target
CHANGES = 1000

T = TypeVar("T")


class Trial:
    """A store with one collection, and the longest step of each phase."""

    def __init__(self, kind: str) -> None:
        self.probe = Probe(SEED, VALUE_BYTES_MAX, 2)
        self.probe.set_level(LEVEL_MAX)
        self.random = Random(SEED)
        self.one = request(*ADDS[kind]).replace(DIGITS, b"%012d")
        self.longest_ns = dict.fromkeys(PHASES, 0)
        self.total_ns = 0

    def step(self, phase: str, work: Callable[..., T], *arguments: Any) -> T:
        """Return the result of one step of the loop."""
        start = thread_time_ns()
        result = work(*arguments)
        took = thread_time_ns() - start
        self.longest_ns[phase] = max(self.longest_ns[phase], took)
        self.total_ns += took
        return result

    def send(self, phase: str, requests: bytes) -> None:
        """Execute requests in one step. Raises LoadError."""
        replies = self.step(phase, self.probe.feed, requests, TIME_MS)
        if replies.startswith(b"-") or b"\n-" in replies:
            raise LoadError(f"{phase}: {replies[:200]!r}")

    def add(self, phase: str, count: int) -> None:
        """Add random members in one step, each by a request."""
        numbers = tuple(self.random.getrandbits(39) for _ in range(count * self.one.count(b"%")))
        self.send(phase, self.one * count % numbers)

    def snapshot(self) -> None:
        """Take a snapshot, with writes between its steps."""
        self.step("snapshot", self.probe.begin_snapshot)
        while (state := self.step("snapshot", self.probe.step_snapshot)[0]) == SNAPSHOT_MORE:
            self.add("snapshot", FEW)
        if state != SNAPSHOT_LAST:
            raise LoadError("the snapshot was given up")
        self.step("snapshot", self.probe.end_snapshot)
        self.tidy("snapshot")

    def tidy(self, phase: str) -> None:
        """Free what a phase has left behind."""
        while self.step(phase, self.probe.tidy):
            pass


def run(members: int, console: Console) -> dict[str, Any]:
    """Measure each type with that many members, and with a tenth, in a process whose allocator has no history."""
    results.DATA.mkdir(exist_ok=True)
    facts, rows = results.facts(results.DATA), []
    with Steps(len(ADDS), console) as step, ProcessPoolExecutor(1, max_tasks_per_child=1) as fresh:
        for kind in ADDS:
            step(kind)
            rows.append(fresh.submit(_measure, kind, members).result())
    return results.result("large", facts, {"members": members, "aim_ms": MOST_MS}, rows)


def _resident() -> int:
    return int(Path("/proc/self/statm").read_text().split()[1]) * getpagesize()


def _measure(kind: str, members: int) -> Row:
    give_back()  # as a replica does
    trial, empty, count, sizes = Trial(kind), _resident(), 0, []
    for size in members // 10, members:
        while count < size:
            trial.add("fill", FEW)
            count += FEW
        sizes.append({
            "members": count, "ns": trial.total_ns / count, "bytes": (_resident() - empty) / count,
            "counted_bytes": trial.probe.weighed()[0] / count,
        })  # fmt: skip
    for _ in range(CHANGES):
        trial.add("change", 1)
    trial.send("COPY", request(b"COPY", KEY, b"copy"))
    for _ in range(CHANGES):
        trial.add("COPY", 1)
    trial.send("DEL", request(b"DEL", b"copy"))
    trial.snapshot()
    while trial.step("scrub", trial.probe.scrub)[1] < 1:
        pass
    trial.send("DEL", request(b"DEL", KEY))
    trial.tidy("DEL")
    longest = {phase: ns / 1e6 for phase, ns in trial.longest_ns.items()}
    return {"type": kind, "sizes": sizes, "longest_ms": longest, "left_bytes": _resident() - empty}


def tables(result: dict[str, Any]) -> Parts:
    """Yield the longest steps, then the growth."""
    members = result["settings"]["members"]
    table = Table.headed(f"the longest step with {members:,} members, ms", "type", *PHASES)
    for row in result["rows"]:
        table.add_row(row["type"], *(f"{ms:.2f}" for ms in row["longest_ms"].values()))
    yield table
    table = Table.headed("for each member", "type", "members", "ns to add", "resident bytes", "counted bytes")
    for row in result["rows"]:
        for size in row["sizes"]:
            figures = (f"{size[name]:,.0f}" for name in ("members", "ns", "bytes", "counted_bytes"))
            table.add_row(row["type"], *figures)
    yield table
    yield (
        f"Random members of 14 bytes. A step of the fill has {FEW} requests, and so many follow each step of the "
        "snapshot. COPY includes later changes, and DEL all steps that free memory"
    )
    yield "Times are processor time. The values of a hash have 5 bytes, and counted bytes are the store's own count"


show = Printer(tables)
