"""`bench move`: how long a client's writes pause when their slots move, and the memory that the source needs."""

import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from itertools import cycle
from pathlib import Path
from random import Random
from typing import Any

from rich.console import Console

from fastpaxos_live.host.limits import HostLimits
from fastpaxos_live.spec.cluster import SLOTS_OF_CLUSTER
from fastpaxos_live.testing import Cell, Connection, request, wait_until

from ..load import generator, writes
from ..load.errors import LoadError
from ..load.measuring import Steps
from ..load.redis_benchmark import KEYS, VALUE_BYTES
from ..report import kinds, results
from ..report.results import Row
from ..report.tables import Parts, Printer, Table
from ..systems import clusters
from ..systems.contestants import REPLICAS, SHIPPED
from ..systems.snapshots import ONLY_ASKED, taken

PARTS = 4  # the first of these moves, which is half of what the first cell has
SLOTS = f"0-{SLOTS_OF_CLUSTER // PARTS - 1}"
LIST = generator.KEY % generator.own_keys(1, PARTS)[0]
MEMBER = b"m" * 14
FILL_MEMBERS = 1000  # in a request
LARGE_BYTES = 64 << 10
WARM_S = 0.5
CONTROL_S_MAX = 5.0  # without snapshots, the log of large values would fill a disk
REDIRECTIONS_MAX = 3  # as many as the least patient clients follow
CASES = ("strings", "list", "overwritten")


@dataclass(frozen=True)
class Case:
    """Strings, or one list with that many members; the client sends `depth` writes at once."""

    count: int
    value_bytes: int = 0  # 0: it is the list
    depth: int = 1
    has_snapshots: bool = True

    def __str__(self) -> str:
        return f"{self.count:,} keys of {self.value_bytes:,} B" if self.value_bytes else f"a list of {self.count:,}"

    def fill(self, port: int) -> None:
        """Write the data. Raises LoadError."""
        if self.value_bytes:
            return writes.fill(port, self.count, self.value_bytes, cells=PARTS)
        with Connection(port) as connection:
            for first in range(0, self.count, FILL_MEMBERS):
                reply = connection.ask(b"RPUSH", LIST, *[MEMBER] * min(FILL_MEMBERS, self.count - first))
                if not reply.startswith(b":"):
                    raise LoadError(f"filling was answered {reply.decode(errors='replace')}")

    def writes(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield requests without end, each with its reply. That of LPUSH shows if a write was lost or doubled."""
        if not self.value_bytes:
            pushed, popped = request(b"LPUSH", LIST, MEMBER), request(b"RPOP", LIST)
            yield from cycle([(pushed, b":%d" % (self.count + 1)), (popped, MEMBER)])
        random, numbers, value = Random(0), generator.own_keys(self.count, PARTS), b"y" * self.value_bytes
        while True:
            yield request(b"SET", generator.KEY % random.choice(numbers), value), b"+OK"


def cases(names: Sequence[str], members: int, mib: int, snapshots: bool = False) -> dict[str, Case]:
    """Return those with these names. Raises ValueError.

    The large values have no automatic `snapshots` by default: their memory would count as that of the move.
    """
    if unknown := [name for name in names if name not in CASES]:
        raise ValueError(f"{unknown[0]!r}: expected one of {', '.join(CASES)}")
    known = Case(KEYS, VALUE_BYTES), Case(members), Case((mib << 20) // LARGE_BYTES, LARGE_BYTES, 16, snapshots)
    return {name: known[CASES.index(name)] for name in names}


class Writer:
    """A client that sends its next writes as soon as it has the replies, and follows redirections."""

    def __init__(self, connections: Mapping[int, Connection], port: int, case: Case) -> None:
        self._connections, self._port, self._depth, self._writes = connections, port, case.depth, case.writes()

    def run(self, is_done: Callable[[], bool]) -> dict[str, float]:
        """Return the longest and the median wait for replies, and the longest with a redirection. Raises LoadError."""
        waits_ms, redirected_ms = [], 0.0
        while not waits_ms or not is_done():
            burst = [next(self._writes) for _ in range(self._depth)]
            begin = time.perf_counter()
            redirections = self._send(burst)
            waits_ms.append(1000 * (time.perf_counter() - begin))
            if redirections:
                redirected_ms = max(redirected_ms, waits_ms[-1])
        return {"redirected_ms": redirected_ms, "longest_ms": max(waits_ms), "p50_ms": statistics.median(waits_ms)}

    def _send(self, burst: list[tuple[bytes, bytes]]) -> int:
        for redirections in range(REDIRECTIONS_MAX + 1):
            connection, moved = self._connections[self._port], []
            connection.send(b"".join(text for text, _ in burst))
            for text, wanted in burst:
                if (reply := connection.reply()).startswith(b"-MOVED "):
                    self._port = int(reply.rpartition(b":")[2])
                    moved.append((text, wanted))
                elif reply != wanted:
                    raise LoadError(f"a write was answered {reply.decode(errors='replace')}, not {wanted.decode()}")
            if not (burst := moved):
                return redirections
        raise LoadError(f"a write was redirected more than {REDIRECTIONS_MAX} times")


def run(chosen: Mapping[str, Case], times: int, console: Console) -> dict[str, Any]:
    """Measure each case in a fresh cluster of two cells, with progress on `console`. Raises LoadError."""
    rows = []
    with results.workspace() as (data, facts), Steps(len(chosen) * (1 + times), console) as step:
        for name, case in chosen.items():
            with tempfile.TemporaryDirectory(dir=data) as place:
                rows.append({"case": name, "data": str(case), **asdict(case), **_moves(Path(place), case, times, step)})
    return results.result("move", facts, {"replicas": REPLICAS, "fsync": "always", "times": times}, rows)


def _moves(directory: Path, case: Case, times: int, step: Callable[[str], None]) -> Row:
    step(f"{case}: start")
    with ExitStack() as stack:
        limits = SHIPPED if case.has_snapshots else SHIPPED | ONLY_ASKED
        first = stack.enter_context(clusters.new_cell(directory, 1, REPLICAS, limits))
        source, target = cells = stack.enter_context(clusters.joined(first, directory, 2, REPLICAS, limits))
        case.fill(source.ports[source.master()])
        masters = [cell.master() for cell in cells]
        port = source.ports[masters[0]]
        connections = {one: stack.enter_context(Connection(one)) for cell in cells for one in cell.ports.values()}
        writer, moves = Writer(connections, port, case), []
        writer.run(_after(WARM_S))
        for number in range(1, times + 1):
            step(f"{case}: move {number}")
            moves.append(_move(writer, source, target))
            for i in () if case.has_snapshots else source.ids:  # of an empty store, which frees the disk of its log
                taken(source, i)
            source, target = target, source
        if [cell.master() for cell in cells] != masters:
            raise LoadError("a master changed during the measurement")
        limit = first.info(masters[0])["maxmemory"]
    most = HostLimits().move_bytes
    return {
        "moves": moves, "budget_bytes": min(most, max(limit // 8, most // 16)) if limit else most,
        "median": {key: statistics.median(move[key] for move in moves) for key in moves[0]},
        "max": {key: max(move[key] for move in moves) for key in moves[0]},
    }  # fmt: skip


def _move(writer: Writer, source: Cell, target: Cell) -> dict[str, float]:
    """Move the slots under load. Then, as a control, go on writing for as long, up to CONTROL_S_MAX."""
    extra, master = _growth(source), source.master()
    begin = time.monotonic()
    with clusters.tool("move", target.addresses(), SLOTS) as tool:
        during = writer.run(lambda: tool.poll() is not None)
    seconds, extra_bytes = time.monotonic() - begin, extra()
    if not during["redirected_ms"]:
        raise LoadError("the move redirected no write")
    with source.client(master) as client:
        wait_until(lambda: not client.dbsize(), "the source to delete its copies")
    extra = _growth(target)
    control = writer.run(_after(min(seconds, CONTROL_S_MAX)))
    return {
        "pause_ms": during["redirected_ms"], "longest_ms": during["longest_ms"], "seconds": seconds,
        "extra_bytes": extra_bytes, "control_longest_ms": control["longest_ms"], "control_p50_ms": control["p50_ms"],
        "control_extra_bytes": extra(),
    }  # fmt: skip


def _after(seconds: float) -> Callable[[], bool]:
    end = time.monotonic() + seconds
    return lambda: time.monotonic() >= end


def _growth(cell: Cell) -> Callable[[], int]:
    """Return a function for how far the master's resident memory has been above what it is now."""
    process = Path(f"/proc/{cell.pid(cell.master())}")

    def peak() -> int:
        return int((process / "status").read_text().partition("VmHWM:")[2].split()[0]) << 10

    (process / "clear_refs").write_text("5")  # resets the peak
    before = peak()
    return lambda: max(peak() - before, 0)


def tables(result: dict[str, Any]) -> Parts:
    """Yield a line for each case."""
    table = Table.headed(
        f"median (and most) of {result['settings']['times']} moves", "data", "writes\nat once", "pause\nms",
        "longest\nwait, ms", "without\na move", "usual\nwait, ms", "move\ns", "extra\nMiB", "without\na move",
        "budget\nMiB",
    )  # fmt: skip
    for row in result["rows"]:
        waits = (_both(row, key, 1) for key in ("pause_ms", "longest_ms", "control_longest_ms"))
        memory = (_both(row, key, 1 << 20) for key in ("extra_bytes", "control_extra_bytes"))
        usual = f"{row['median']['control_p50_ms']:.2f}", _both(row, "seconds", 1)
        table.add_row(row["data"], str(row["depth"]), *waits, *usual, *memory, str(row["budget_bytes"] >> 20))
    yield table
    moves = [{"data": row["data"], **move} for row in result["rows"] for move in row["moves"]]
    yield from kinds.plain_tables({"rows": moves}, "each move", folded=True)
    yield (
        f"1/{PARTS} of the slots move to and fro between two cells of three replicas, while one client writes to them "
        "without a break and follows -MOVED"
    )
    yield (
        "strings: it overwrites one key at a time; list: it sends LPUSH and RPOP in turns; overwritten: it overwrites "
        "several large values at a time, to fill the source's budget"
    )
    yield "pause: from sending the write that is redirected until the new owner has answered it"
    yield "longest wait: of any write while `cluster move` runs"
    yield f"without a move: in as long a time afterwards, but at most {CONTROL_S_MAX:g} s"
    yield "extra: the peak of the resident memory of the source's master, above that before the move"
    yield from (
        f"{row['data']}: without automatic snapshots, whose memory would count too"
        for row in result["rows"]
        if not row["has_snapshots"]
    )


def _both(row: Row, key: str, unit: int) -> str:
    return f"{row['median'][key] / unit:,.1f} ({row['max'][key] / unit:,.1f})"


show = Printer(tables)
