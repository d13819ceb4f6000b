"""`fastpaxos-live up`: a local cell with a process for each replica."""

import math
import select
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.live import Live

from ..server.config import CellConfig, parse_fsync
from ..text import escape
from .asking import Asker, Member, report
from .child import Child
from .choices import Core
from .failure import CommandFailed
from .local import lock_directory, open_cell
from .serve import choose_core
from .signals import Signals
from .table import cell_table, output

POLL_S = 0.1  # until the cell is ready
PATIENCE_S = 5.0  # after that time problems are printed; with a master, silent replicas are waited for that long
HEAD_START_S = 0.5  # of the first replica, so that it is usually the master: clients then need no other address
REFRESH_S = 1.0  # between two looks at a cell that is ready
STOP_S = 10.0  # a replica that has not stopped by then is killed
ASK_TIMEOUT_S = 1.0


def up(
    replicas: Annotated[
        int | None, typer.Option(min=1, max=9, help="How many; 3 for a new cell.")
    ] = None,
    port: Annotated[
        int | None,
        typer.Option(min=1, max=63_000, help="Of the first replica; 7001 for a new cell."),
    ] = None,
    data: Annotated[
        Path, typer.Option(help="The cell's directory; made when it is not there.")
    ] = Path("fastpaxos-data"),
    fsync: Annotated[
        str | None, typer.Option(help="always, interval:MS or never; always for a new cell.")
    ] = None,
    core: Annotated[Core | None, typer.Option(help="Which core the replicas run on.")] = None,
    plain: Annotated[bool, typer.Option("--plain", help="Lines only, no live table.")] = False,
    no_restart: Annotated[
        bool, typer.Option("--no-restart", help="Leave a replica down that died.")
    ] = False,
) -> None:
    """Run a local cell until Ctrl-C. The next start on the same directory continues with its data."""
    policy = parse_fsync(fsync) if fsync is not None else None
    lock_directory(data)
    cell = open_cell(data, replicas, port, policy)
    choose_core(core, cell)  # checks the environment, which the replicas will use
    live = sys.stdout.isatty() and not plain
    supervisor = Supervisor(cell, data, core, restart=not no_restart, signals=Signals(), live=live)
    try:
        supervisor.run()
    finally:
        supervisor.close()


def takes_output() -> bool:
    """Return whether a few lines can be printed without waiting.

    A pipe that is not read, or a suspended terminal, must not keep `up` from restarting replicas. Changes are printed
    later instead.
    """
    return bool(select.select([], [sys.stdout], [], 0)[1])


class Supervisor:
    """Starts, watches, shows and stops the replicas."""

    def __init__(
        self,
        cell: CellConfig,
        directory: Path,
        core: str | None,
        *,
        restart: bool,
        signals: Signals,
        live: bool,
    ) -> None:
        self.cell = cell
        self.restart = restart
        self.signals = signals
        self.console = output()
        self.live = live
        self.asker = Asker(ASK_TIMEOUT_S)
        self.members = [
            Member(replica.name, replica.client, str(replica.peer), str(replica.admin))
            for replica in cell.replicas
        ]
        self.children = [
            Child(cell.path, replica.name, directory, core) for replica in cell.replicas
        ]
        self.ready = False
        self.said: set[str] = set()  # the facts printed so far that still hold
        self.rates = Rates()

    def run(self) -> None:
        """Run until a stop is requested. Raises CommandFailed if the cell can't start."""
        for replica in self.cell.replicas:
            self.say(f"{replica.name}: peers {replica.peer}, admin http://{replica.admin}/status")
        first, *others = self.children
        first.start()
        if others and self.signals.wait(HEAD_START_S):
            return
        for child in others:
            child.start()
        patient_until = time.monotonic() + PATIENCE_S
        enough_at = math.inf  # silent replicas are waited for until then
        while True:
            if self.signals.wait(self.pause(POLL_S)):
                return
            result = self.look()
            now = time.monotonic()
            answering = {child.name for child in self.children if child.answered}
            if result["master"] in answering:
                enough_at = min(enough_at, now + PATIENCE_S)
                if now >= enough_at or len(answering) == len(self.children):
                    break
            if now > patient_until and takes_output():
                self.say_changes(result)
        self.ready = True
        clients = ",".join(str(replica.client) for replica in self.cell.replicas)
        self.say(f"ready: {clients}")
        with self.screen() as screen:
            while not self.signals.wait(self.pause(REFRESH_S)):
                result = self.look()
                if not takes_output():
                    continue
                if screen:
                    screen.update(cell_table(result, self.rates.of(result)), refresh=True)
                else:
                    self.say_changes(result)

    @contextmanager
    def screen(self) -> Iterator[Live | None]:
        """Yield a live table on a terminal, else None."""
        if not self.live:
            yield None
            return
        with Live(console=self.console, auto_refresh=False) as screen:
            yield screen

    def pause(self, most: float) -> float:
        """Return the seconds until a replica is due to be restarted, or `most` if that is sooner."""
        dues = [child.due - time.monotonic() for child in self.children if self.restart]
        return max(0.0, min([most, *dues]))

    def look(self) -> dict[str, Any]:
        """Query all replicas, and return the report. Restart those that died, also while another one hangs."""
        self.mind()
        asked = self.asker.begin(self.members)
        asked.add_done_callback(lambda _: self.signals.wake())
        while not asked.done() and not self.signals.wait(self.pause(ASK_TIMEOUT_S)):
            self.mind()
        infos = asked.result()
        for child, info in zip(self.children, infos, strict=True):
            if info is not None and info["process_id"] == child.pid:
                child.answers()
        result = report(self.cell.name, self.members, infos)
        result["problems"] += [child.trouble for child in self.children if child.trouble]
        return result

    def mind(self) -> None:
        """Check which children have ended, and restart those that are due. Raises CommandFailed."""
        for child in self.children:
            if child.has_ended():
                if child.refused() and not self.ready:
                    raise CommandFailed(child.trouble)
                if not self.restart and not any(other.is_running() for other in self.children):
                    raise CommandFailed("no replica is left running")
            if self.restart and child.is_due():
                child.restart()

    def say(self, line: str) -> None:
        print(escape(line), flush=True)

    def say_changes(self, result: dict[str, Any]) -> None:
        """Print a line for each change: a new master, and problems that came or went."""
        facts = set(result["problems"])
        if result["master"]:
            facts.add(f"master: {result['master']}")
        for line in sorted(facts - self.said):
            self.say(line)
        for line in sorted(self.said - facts):
            if not line.startswith("master: "):
                self.say(f"no more: {line}")
        self.said = facts

    def close(self) -> None:
        """Send SIGTERM to all replicas, and SIGKILL to those that still run after STOP_S."""
        for child in self.children:
            child.terminate()
        deadline = time.monotonic() + STOP_S
        for child in self.children:
            child.wait(deadline)
        self.asker.close()


class Rates:
    """Operations per second between two reports."""

    def __init__(self) -> None:
        self._seen: dict[str, tuple[float, int, int]] = {}  # name -> (time, pid, operations)

    def of(self, result: dict[str, Any]) -> dict[str, float]:
        """Return the rates by name, for replicas that the previous report covered as well."""
        now = time.monotonic()
        rates = {}
        for row in result["replicas"]:
            before = self._seen.get(row["name"])
            if row["role"] == "down":
                self._seen.pop(row["name"], None)
                continue
            if before and before[1] == row["pid"]:
                rates[row["name"]] = max(0, row["operations"] - before[2]) / (now - before[0])
            self._seen[row["name"]] = (now, row["pid"], row["operations"])
        return rates
