"""`python -m bench failover`: how long writes pause when the master fails, and whether any are lost."""

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from typing import Any

import msgspec
import numpy as np
from rich.console import Console

from fastpaxos_live.config.cell import Lease
from fastpaxos_live.config.rows import OLD_KEYS
from fastpaxos_live.testing import Cell, Closed, Connection, wait_until

from ..load import generator
from ..load.errors import LoadError
from ..load.generator import Load
from ..load.measuring import Steps
from ..load.redis_benchmark import Shape
from ..report import kinds, results
from ..report.tables import Parts, Printer, Table
from ..systems.faults import TEXTS, Fault, Faulty, faulty_cell

INTERVAL_S = 0.002  # between a reply and the writer's next request
TIMEOUT_S = 1.0  # a writer that has no reply for so long tries the next replica
SETTLE_S = 0.5  # of undisturbed writing before the next fault
RETURN_S = 300  # a replica with much data takes long to load it
MGET_KEYS = 1000
PRESSURE = Load(Shape(16, 16))  # of the full load, at each replica
PRESSURE_S = 1.0  # after so long, clients whose connections were lost come back


@dataclass(frozen=True)
class Acknowledged:
    """A write that was answered with OK; `at` is the time of the reply, by time.monotonic."""

    key: str
    value: str
    at: float


class Writer:
    """A client that writes a new key every INTERVAL_S.

    It does not repeat a write without OK (refused, unknown, connection lost), but goes on with a new key. If a replica
    can't be reached or does not answer, it goes to the next one. `port` is that of the present one; to move the writer,
    set it.
    """

    def __init__(self, name: str, ports: Sequence[int]) -> None:
        self.acknowledged: list[Acknowledged] = []
        self.failed = 0
        self.home = self.port = ports[0]
        self._name, self._ports = name, ports
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)

    def _run(self) -> None:
        n = 0
        while not self._stop.is_set():
            port = self.port
            try:
                with Connection(port, TIMEOUT_S) as connection:
                    while not self._stop.wait(INTERVAL_S) and self.port == port:
                        n += 1
                        self._write(connection, f"{self._name}:{n}", str(n))
            except Closed:
                self.failed += 1
            except OSError:
                self.failed += 1
                self.port = self._ports[(self._ports.index(port) + 1) % len(self._ports)]
            self._stop.wait(INTERVAL_S)

    def _write(self, connection: Connection, key: str, value: str) -> None:
        reply = connection.ask(b"SET", key.encode(), value.encode())
        if reply == b"+OK":
            self.acknowledged.append(Acknowledged(key, value, time.monotonic()))
        else:
            self.failed += 1

    def __enter__(self) -> Writer:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join(TIMEOUT_S)


class Writers:
    """One writer for each replica, so that others go on writing whichever replica fails."""

    def __init__(self, cell: Cell) -> None:
        ports = [cell.ports[i] for i in cell.ids]
        self.all = [Writer(f"w{i}", ports[i:] + ports[:i]) for i in range(len(ports))]

    def failed(self) -> int:
        """Return the number of writes without OK so far."""
        return sum(writer.failed for writer in self.all)

    def __enter__(self) -> Writers:
        for writer in self.all:
            writer.__enter__()
        return self

    def __exit__(self, *_: object) -> None:
        for writer in self.all:
            writer.__exit__()


def all_write_since(writers: Sequence[Writer], moment: float) -> bool:
    """Return whether each writer got an OK after that moment."""
    return all(writer.acknowledged and writer.acknowledged[-1].at > moment for writer in writers)


def acknowledged_by(writers: Sequence[Writer]) -> list[Acknowledged]:
    """Return the acknowledged writes of these writers so far, in order of time."""
    return sorted((one for writer in writers for one in tuple(writer.acknowledged)), key=lambda one: one.at)


@contextmanager
def pressure(cell: Cell) -> Iterator[None]:
    """Load each replica with as many writes as it answers."""
    stop = threading.Event()

    def press(port: int) -> None:
        while not stop.is_set():
            try:
                generator.measure(port, PRESSURE, PRESSURE_S)
            except LoadError:  # the replica is the one that failed
                stop.wait(INTERVAL_S)

    threads = [threading.Thread(target=press, args=(port,), daemon=True) for port in cell.ports.values()]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def run(fault: Fault, times: int, replicas: int, loaded: bool, console: Console, fill_mib: int = 0) -> dict[str, Any]:
    """Make the master fail `times` times. `summary` has the distribution, and the keys of lost writes."""
    rows = []
    with results.workspace() as (directory, facts):
        with faulty_cell(fault, directory, replicas) as faulty:
            cell = faulty.cell
            _fill(cell, fill_mib, console)
            with Writers(cell) as writers, Steps(times, console) as step:
                with pressure(cell) if loaded else nullcontext():
                    for n in range(times):
                        step(f"{fault} {n + 1}")
                        row = _fail_master(faulty, writers)
                        rows.append({"fault": n + 1, **row, "kill": n + 1, "killed": row["victim"]})  # old keys
            cell.wait_equal()
            acknowledged = acknowledged_by(writers.all)
            missing = lost(acknowledged, lambda keys: _values(cell, keys))
    settings = {
        "fault": fault.value,
        "load": "full" if loaded else "idle",
        "replicas": replicas,
        "fsync": "always",
        "lease": {OLD_KEYS.get(key, key): ms for key, ms in msgspec.structs.asdict(Lease()).items()},  # as saved
        "writers": replicas,
        "interval_ms": INTERVAL_S * 1000,
        "times": times,
        "fill_mib": fill_mib,
    }
    summary = {
        **distribution([row["gap_ms"] for row in rows]),
        "survivors": distribution([row["survivors_gap_ms"] for row in rows]),
        "victims": distribution([row["victims_gap_ms"] for row in rows]),
        "acknowledged": len(acknowledged),
        "lost": missing,
    }
    return results.result("failover", facts, settings, rows, summary=summary)


def _fill(cell: Cell, mib: int, console: Console) -> None:
    if not mib:
        return
    with cell.client(cell.master()) as client, console.status(f"storing {mib:,} MiB"):
        for n in range(mib):
            client.mset({f"fill:{n}:{i}": bytes(1000) for i in range(1024)})
    cell.wait_equal()


def _fail_master(faulty: Faulty, writers: Writers) -> dict[str, Any]:
    """Make the master fail, and measure the gaps; return once the cell is healthy again."""
    cell = faulty.cell
    for writer in writers.all:
        writer.port = writer.home
    settled = time.monotonic() + SETTLE_S
    wait_until(lambda: all_write_since(writers.all, settled), "writes by all writers")
    victim, failed_before = cell.master(), writers.failed()
    rounds = _rounds(cell, victim)
    groups = {
        "": writers.all,
        "survivors_": [writer for writer in writers.all if writer.home != cell.ports[victim]],
        "victims_": [writer for writer in writers.all if writer.home == cell.ports[victim]],
    }
    survivors_before = sum(writer.failed for writer in groups["survivors_"])
    struck = time.monotonic()
    faulty.strike(victim)
    master = wait_until(lambda: _successor(cell, victim), "another master")
    served = time.monotonic()
    wait_until(lambda: all_write_since(writers.all, served), "writes by all writers after the fault")
    row = {f"{name}gap_ms": 1000 * gap(acknowledged_by(group), struck) for name, group in groups.items()}
    row |= {"failed_elections": _rounds(cell, master) - rounds - 1, "victim": victim, "master": master}
    row["not_acknowledged"] = writers.failed() - failed_before
    row["survivors_not_acknowledged"] = sum(writer.failed for writer in groups["survivors_"]) - survivors_before
    faulty.mend(victim)
    wait_until(
        lambda: cell.info(cell.master())["failures_tolerated"] == (len(cell.ids) - 1) // 2,
        "the replica that failed to be back", RETURN_S,
    )
    return row


def _successor(cell: Cell, victim: int) -> int:
    for i in cell.ids:
        if i != victim and cell.info(i)["serving"]:
            return i
    return 0


def _rounds(cell: Cell, i: int) -> int:
    """Return the round of the number at which this replica leads: each attempt at an election has a higher one."""
    return int(cell.info(i)["sequence_number"]) >> 24


def gap(acknowledged: Sequence[Acknowledged], killed: float) -> float:
    """Return the seconds without an OK: the longest pause that ended after the kill.

    The last OK of the old master may arrive a moment after the kill, so the first OK after it may not end the pause.
    """
    times = np.array([one.at for one in acknowledged])
    first = max(1, int(np.searchsorted(times, killed)))
    return float(np.max(times[first:] - times[first - 1 : -1]))


def lost(acknowledged: Sequence[Acknowledged], values: Callable[[list[str]], list[str | None]]) -> list[str]:
    """Return the keys of acknowledged writes that are missing or have another value."""
    missing = []
    for at in range(0, len(acknowledged), MGET_KEYS):
        chunk = acknowledged[at : at + MGET_KEYS]
        found = values([one.key for one in chunk])
        missing += [one.key for one, value in zip(chunk, found, strict=True) if value != one.value]
    return missing


def _values(cell: Cell, keys: list[str]) -> list[str | None]:
    with cell.client(cell.master(), decode_responses=True) as client:
        return client.mget(keys)


def distribution(gaps_ms: Sequence[float]) -> dict[str, float]:
    """Return the minimum, median, 90th percentile and maximum."""
    values = np.percentile(gaps_ms, (0, 50, 90, 100))
    return dict(zip(("min_ms", "median_ms", "p90_ms", "max_ms"), (float(value) for value in values), strict=True))


def tables(result: dict[str, Any]) -> Parts:
    """Yield the distributions, and how many acknowledged writes are lost."""
    summary, settings = result["summary"], result["settings"]
    load = "under full load" if settings["load"] == "full" else "without other load"
    title = f"pause of writes, ms: {TEXTS[settings['fault']]}, {settings['times']} times, {load}"
    table = Table.headed(title, "clients", "min", "median", "p90", "max", name="pauses")
    rows = {"all": summary, "of other replicas": summary["survivors"], "of the master": summary["victims"]}
    for name, figures in rows.items():
        table.add_row(name, *(f"{figures[f'{column}_ms']:,.1f}" for column in ("min", "median", "p90", "max")))
    yield table
    lease = settings["lease"]
    yield (
        f"{settings['replicas']} replicas; lease {lease['replica_ms']} ms, election timeout {lease['patience_ms']} ms "
        f"plus up to {lease['election_ms']} ms, heartbeat every {lease['beat_ms']} ms"
    )
    yield f"{settings['writers']} writers, one write every {settings['interval_ms']:g} ms each"
    yield (
        f"writes without OK: {sum(row['not_acknowledged'] for row in result['rows'])}; "
        f"of clients of other replicas: {sum(row.get('survivors_not_acknowledged', 0) for row in result['rows'])}"
    )
    yield f"elections that failed: {sum(row['failed_elections'] for row in result['rows'])}"
    yield f"acknowledged writes: {summary['acknowledged']:,}; lost: {len(summary['lost'])}"
    yield from kinds.plain_tables(result, "each fault", folded=True)
    yield from beside_tables(result)


def beside_tables(result: dict[str, Any]) -> Parts:
    """Yield the comparison of a run with `--beside`."""
    columns = "clients", "median pause, ms", "longest", "writes without OK", "acknowledged and lost"
    table = Table.headed(f"kill -9 of the master, {result['settings']['times']} times", *columns, name="sentinels")
    for name, of in kinds.failover_lines(result).items() if "beside" in result else ():
        table.add_row(name, *(f"{n:,.0f}" for n in (of["median_ms"], of["max_ms"], of["errors"], len(of["lost"]))))
    yield table
    yield from (f"{name}: {of['settings']}" for name, of in result.get("beside", {}).items())


show = Printer(tables)
