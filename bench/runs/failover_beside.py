"""`python -m bench failover --beside valkey`: the same clients in Sentinel mode, while each master is killed."""

import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from rich.console import Console

from fastpaxos_live.testing import Cell, Connection, connect, wait_until

from ..load.measuring import Steps
from ..report import results
from ..report.tables import Printer
from ..systems import sentinels
from ..systems.contestants import REPLICAS, SHIPPED
from ..systems.programs import Program
from .failover import (
    INTERVAL_S,
    SETTLE_S,
    TIMEOUT_S,
    Writer,
    acknowledged_by,
    all_write_since,
    beside_tables,
    distribution,
    gap,
    lost,
)

CELL = "cell of 3"
PATIENCE_S = 60  # Sentinels that could not agree try again only after seconds


class SentinelWriter(Writer):
    """Writes at the master that a Sentinel names, and asks the next one after any error. `ports` are the Sentinels'."""

    def _run(self) -> None:
        n = asked = 0
        while not self._stop.wait(INTERVAL_S):
            asked += 1
            with suppress(OSError), Connection(_master(self._ports[asked % len(self._ports)]), TIMEOUT_S) as connection:
                failed = self.failed
                while self.failed == failed and not self._stop.wait(INTERVAL_S):
                    n += 1
                    self._write(connection, f"{self._name}:{n}", str(n))

    def _write(self, connection: Connection, key: str, value: str) -> None:
        try:
            super()._write(connection, key, value)
        except OSError:
            self.failed += 1


def _master(sentinel: int) -> int:
    with Connection(sentinel, TIMEOUT_S) as connection:
        return sentinels.named_master(connection)


def _measure(
    ports: Sequence[int], fail_over: Callable[[], Callable[[], int]], times: int, step: Callable[[], None]
) -> dict[str, Any]:
    # `fail_over` kills the master. What it returns makes the system whole again, and returns the master's port.
    gaps, master = [], 0
    with ExitStack() as stack:
        writers = [stack.enter_context(SentinelWriter(f"w{n}", ports)) for n in range(REPLICAS)]
        for _ in range(times):
            step()
            _await_writes(writers, SETTLE_S)
            struck, mend = time.monotonic(), fail_over()
            _await_writes(writers, 5 * INTERVAL_S)
            gaps.append(1000 * gap(acknowledged_by(writers), struck))
            master = mend()
    acknowledged = acknowledged_by(writers)
    missing = lost(acknowledged, lambda keys: [value and value.decode() for value in connect(master).mget(keys)])
    errors = sum(writer.failed for writer in writers)
    return {**distribution(gaps), "gaps_ms": gaps, "errors": errors, "acknowledged": len(acknowledged), "lost": missing}


def _await_writes(writers: Sequence[Writer], after_s: float) -> None:
    moment = time.monotonic() + after_s
    wait_until(lambda: all_write_since(writers, moment), "writes by all writers", PATIENCE_S)


def _of_cell(directory: Path, times: int, step: Callable[[], None]) -> dict[str, Any]:
    def fail_over() -> Callable[[], int]:
        victim = cell.master()
        cell.kill(victim)
        return lambda: mend(victim)

    def mend(victim: int) -> int:
        cell.start(victim)
        wait_until(lambda: cell.info(cell.master())["failures_tolerated"] == 1, "the replica that failed to be back")
        return cell.ports[cell.master()]

    with Cell(directory, limits=SHIPPED, with_parent=True) as cell:
        return _measure([*cell.ports.values()], fail_over, times, step)


def _of_valkey(directory: Path, program: str, times: int, step: Callable[[], None]) -> dict[str, Any]:
    def fail_over() -> Callable[[], int]:
        victim = system.master()
        system.kill(victim)
        return lambda: mend(victim)

    def mend(victim: int) -> int:
        system.rejoin(victim)
        wait_until(system.is_whole, "the server that failed to be back", PATIENCE_S)
        return wait_until(system.master, "a master that all Sentinels name")

    with sentinels.watched(directory, program) as system:
        return _measure(system.sentinels, fail_over, times, step)


def run(valkey: Program, times: int, console: Console) -> dict[str, dict[str, Any]]:
    """Return the pauses, errors and lost writes, by system."""
    with results.workspace() as (directory, _), Steps(2 * times, console) as step:
        ours = _of_cell(directory / "cell", times, lambda: step("the cell in Sentinel mode"))
        theirs = _of_valkey(directory / "valkey", valkey.path, times, lambda: step(str(valkey)))
    return {CELL: ours | {"settings": "the defaults"}, str(valkey): theirs | {"settings": sentinels.SETTINGS}}


show = Printer(beside_tables, names_machine=False)
