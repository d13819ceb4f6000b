"""`fastpaxos-live up`: a local cell with a process for each replica."""

import math
import select
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.console import Group
from rich.live import Live
from rich.text import Text

from ..client.login import Login, Trust
from ..config.cell import CellConfig, parse_fsync
from ..config.environment import ignored_by_up, local_environment
from ..config.password import read_password
from ..host.tolerance import NOTE, PROBLEM
from ..ops.cluster.overview import overview
from ..ops.cluster.survey import Reading
from ..ops.errors import CommandFailed
from ..ops.files import sync
from ..ops.health.report import report
from ..ops.health.summary import AWAY, cell_verdict, cluster_verdict, finding_of, findings_of
from ..ops.health.verdict import HINT
from ..ops.local.cell import CLUSTER, CLUSTER_DRAFT, CONFIG, cell_id_text, lock_directory, open_cell
from ..ops.local.child import REFUSED_S, Child, message_of
from ..ops.local.cluster import open_cells
from ..ops.local.signals import Signals
from ..ops.remote.query import Asker, Info, Member
from ..server.members import on_this_machine
from ..spec.cluster import CELLS_MAX
from ..spec.levels import LEVEL_MAX
from ..text import escape
from .choices import Core
from .output.changes import ENDED, Changes, Finding
from .output.status import cell_view, cluster_table
from .output.style import Lines
from .output.terminal import output
from .serve import choose_core

POLL_S = 0.1  # until the cell is ready
READY_S = 5.0  # after this, problems are printed, and a cell with a master is ready even if a replica is silent
HEAD_START_S = 0.5  # of the first replica, so that it is usually the master: clients then need no other address
REFRESH_S = 1.0  # between two polls of a cell that is ready
STOP_S = 10.0  # a replica that has not stopped by then is killed
ASK_TIMEOUT_S = 1.0
_ADD_LOG = "cluster.log"  # of the last `cluster add`


def up(
    replicas: Annotated[
        int | None, typer.Option(min=1, max=9, help="Number of replicas. Default for a new cell: 3.")
    ] = None,
    port: Annotated[
        int | None,
        typer.Option(
            min=1, max=63_000,
            help="Client port of the first replica; the others follow. Peer ports are 1000 higher and admin ports "
            "2000, all on 127.0.0.1. Default for a new cell: 7001.",
        ),
    ] = None,
    data: Annotated[
        Path, typer.Option(help="The cell's directory; created if it is missing.")
    ] = Path("fastpaxos-data"),
    fsync: Annotated[
        str | None, typer.Option(help="always, interval:MS or never. Default for a new cell: always.")
    ] = None,
    core: Annotated[Core | None, typer.Option(help="The core that the replicas run.")] = None,
    plain: Annotated[bool, typer.Option("--plain", help="Print only what changes, without the live table.")] = False,
    no_restart: Annotated[
        bool, typer.Option("--no-restart", help="Don't restart a replica that dies.")
    ] = False,
    cells: Annotated[
        int | None, typer.Option(min=1, max=CELLS_MAX, help="Run a cluster of this many cells, in DATA/cell-N.")
    ] = None,
) -> None:
    """Run a local cell until Ctrl-C. The next start on the same directory continues with its data.

    The first start writes DATA/cell.toml and DATA/secret. If --replicas, --port, --fsync or --cells are given later,
    they must match. DATA/rN.log has the output of replica N. A replica that dies is restarted, with a back-off of up to
    5 s if it keeps dying. After a change of members, `up` runs those of the file that are left, and shows all.
    """
    policy = parse_fsync(fsync) if fsync is not None else None
    lock_directory(data)
    live = sys.stdout.isatty() and not plain
    if cells is not None or any((data / name).exists() for name in (CLUSTER, CLUSTER_DRAFT)):
        configs = open_cells(data, cells, replicas, port, policy)
        _check_environment(core, configs[0])
        with closing(_ClusterSupervisor(data, configs, core, restart=not no_restart, live=live)) as cluster:
            return cluster.run()
    is_new = not (data / CONFIG).exists()
    cell = open_cell(data, replicas, port, policy)
    _check_environment(core, cell)
    supervisor = Supervisor(cell, data, core, restart=not no_restart, signals=Signals(), live=live, is_new=is_new)
    try:
        supervisor.run()
    finally:
        supervisor.close()


def _check_environment(core: Core | None, cell: CellConfig) -> None:
    # The replicas will use it.
    choose_core(core, cell)
    for warning in ignored_by_up():
        print(f"fastpaxos-live: {escape(warning)}", file=sys.stderr)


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
        is_new: bool = False,
    ) -> None:
        self._configured = cell
        self.restart = restart
        self.signals = signals
        self.console = output()
        self.live = live
        self.is_new = is_new  # then it is ready only with the highest level, which its first master proposes
        password = read_password(cell)
        login = Login(password=password) if password or is_new else Login.of_environment()
        trust = Trust.of_replica(cell.tls_dir, cell.replicas[0].name) if cell.tls_dir else None
        self.asker = Asker(ASK_TIMEOUT_S, replace(login, trust=trust))
        self.children = [Child(cell.path, replica.name, directory, core) for replica in cell.replicas]
        self.follow()
        self.ready = False
        self.printed: set[str] = set()  # the findings printed so far that still hold
        self._changes = Changes()
        self.rates = Rates()
        self._infos: list[Info | None] = []  # of the members, at the last poll

    def follow(self) -> None:
        """Take the members that the replicas have recorded. A removed one is not started again."""
        self.cell = on_this_machine(self._configured)
        self.members = [
            Member(replica.name, replica.client, str(replica.peer), str(replica.admin),
                   "voter" if replica in self.cell.voters else "learner")
            for replica in self.cell.replicas
        ]  # fmt: skip
        names = {replica.name for replica in self.cell.replicas}
        self.children = [child for child in self.children if child.name in names or child.is_running()]

    def run(self) -> None:
        """Run until a stop is requested. Raises CommandFailed if the cell can't start."""
        if not self.children:
            clients = ",".join(str(replica.client) for replica in self.cell.replicas)
            raise CommandFailed(f"all replicas of {self.cell.path} were removed from the cell, which is at {clients}")
        scheme = "https" if self.cell.tls_dir else "http"
        for replica in self.cell.replicas:
            self.print_line(f"{replica.name}: peers {replica.peer}, admin {scheme}://{replica.admin}/status")
        first, *others = self.children
        first.start()
        if others and self.signals.wait(HEAD_START_S):
            return
        for child in others:
            child.start()
        quiet_until = time.monotonic() + READY_S
        others_run = {member.name for member in self.members} - {child.name for child in self.children}
        give_up_at = math.inf  # silent replicas are waited for until then
        while True:
            if self.signals.wait(self.pause(POLL_S)):
                return
            result = self.poll()
            now = time.monotonic()
            answering = {child.name for child in self.children if child.answered}
            if result["master"] in answering | others_run:
                give_up_at = min(give_up_at, now + READY_S)
                is_founded = not self.is_new or _is_founded(result)
                if now >= give_up_at or is_founded and len(answering) == len(self.children):
                    break
            if now > quiet_until and takes_output():
                self.print_changes(result)
        self.ready = True
        clients = ",".join(str(replica.client) for replica in self.cell.replicas)
        shown = next((each for each in self.cell.replicas if each.name == result["master"]), self.cell.replicas[0])
        self.print_line(f"page: {scheme}://{shown.admin}/")
        self.print_line(f"sentinels: {clients}, for the master {self.cell.sentinel_name}")
        self.print_line(f"ready: {clients}")
        with self.screen() as screen:
            while not self.signals.wait(self.pause(REFRESH_S)):
                result = self.poll()
                if not takes_output():
                    continue
                self.print_changes(result)
                if screen:
                    view = cell_view(result, self._findings(result), self.rates.of(result))
                    screen.update(Group("", view), refresh=True)

    @contextmanager
    def screen(self) -> Iterator[Live | None]:
        """Yield a live table on a terminal, else None."""
        if not self.live:
            yield None
            return
        with Live(console=self.console, auto_refresh=False) as screen:
            yield screen

    def pause(self, most: float) -> float:
        """Return the seconds until the next restart, or `most` if that is sooner."""
        delays = [child.restart_at - time.monotonic() for child in self.children if self.restart]
        return max(0.0, min([most, *delays]))

    def poll(self) -> dict[str, Any]:
        """Query all replicas, and return the report. Restart those that died, also while another one hangs."""
        self.supervise()
        self.follow()
        asked = self.asker.begin(self.members)
        asked.add_done_callback(lambda _: self.signals.wake())
        while not asked.done() and not self.signals.wait(self.pause(ASK_TIMEOUT_S)):
            self.supervise()
        infos = self._infos = asked.result()
        by_name = {member.name: info for member, info in zip(self.members, infos, strict=True)}
        for child in self.children:
            if (info := by_name.get(child.name)) is not None and info["process_id"] == child.pid:
                child.answers()
        result = report(self.cell.name, self.members, infos)
        # The master counts on a replica for a lease after its end, and a line that is printed then would stay wrong.
        down = sum(member.is_voter and info is None for member, info in zip(self.members, infos, strict=True))
        result["failures_tolerated"] = min(result["failures_tolerated"], max(0, result["failures_configured"] - down))
        result["problems"] += [child.problem for child in self.children if child.problem and child.name in by_name]
        result["problems"] += self.asker.refusals()
        return result

    def supervise(self) -> None:
        """Check which children have ended, and restart those whose back-off is over. Raises CommandFailed."""
        for child in self.children:
            if child.has_ended():
                if child.refused() and not self.ready:
                    raise CommandFailed(child.problem)
                if not self.restart and not any(other.is_running() for other in self.children):
                    raise CommandFailed("no replica is left running")
            if self.restart and child.should_restart():
                child.restart()

    def print_line(self, line: str) -> None:
        print(escape(line), flush=True)

    def print_changes(self, result: dict[str, Any]) -> None:
        """Print what is new: the end of a process, the master, the verdict, hints, and findings that last."""
        masters = {result["cell"]: name} if (name := _followed(result)) else {}
        self._tell(result["health"], cell_verdict(result), masters, self._findings(result))

    def _tell(self, health: str, verdict: str, masters: dict[str, str], findings: Sequence[Finding]) -> None:
        self._changes.has_table = self.live and self.ready
        lines = self._changes.lines(time.monotonic(), health, verdict, masters, findings)
        self.printed = {finding["text"] for finding in self._changes.told.values()}
        if not self.live:
            # In one write: `takes_output` promises no room for a second one.
            print("".join(f"{line.plain}\n" for line in lines), end="", flush=True)
        elif lines:
            when = Text(time.strftime("%H:%M:%S  "), "dim") if self._changes.has_table else Text()
            self.console.print(Lines(*(Text.assemble(when, line) for line in lines)))

    def _findings(self, result: dict[str, Any]) -> list[Finding]:
        """Return those of `status`, with how a process has ended in place of the problems that follow from it."""
        ended = {child.problem: child.name for child in self.children if child.problem in result["problems"]}
        found = [finding_of(ENDED, PROBLEM, problem, [name]) for problem, name in ended.items()]
        for one in findings_of(result):
            is_trouble = one["severity"] == PROBLEM or one["kind"] in AWAY
            is_explained = is_trouble and {*one["replicas"]} & {*ended.values()}
            is_early = one["kind"] == HINT and not self.ready  # a new cell may still have its first level
            if not (one["text"] in ended or is_explained or is_early):
                found.append(one)
        return found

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


class _ClusterSupervisor:
    """Starts, joins, watches, shows and stops the cells."""

    def __init__(
        self, directory: Path, cells: Sequence[CellConfig], core: str | None, *, restart: bool, live: bool
    ) -> None:
        self._directory, self._signals = directory, Signals()
        self._is_joined = (directory / CLUSTER).exists()
        self._cells = [
            Supervisor(
                cell, directory / f"cell-{number}", core, restart=restart, signals=self._signals, live=live,
                is_new=not self._is_joined)
            for number, cell in enumerate(cells, 1)]
        self._first = self._cells[0]  # it prints for all
        self._adding: subprocess.Popen[bytes] | None = None
        self._add_at = 0.0  # monotonic

    def run(self) -> None:
        """Run until a stop is requested. Raises CommandFailed if a cell can't start."""
        for cell in self._cells:
            self._first.print_line(f"{cell.cell.name}: clients {_clients(cell)}, page {_page(cell)}")
        for child in (child for cell in self._cells for child in cell.children[:1]):
            child.start()
        if any(cell.children[1:] for cell in self._cells) and self._signals.wait(HEAD_START_S):
            return
        for child in (child for cell in self._cells for child in cell.children[1:]):
            child.start()
        if not self._get_ready():
            return
        for cell in self._cells:
            cell.ready = True
        self._first.print_line(f"ready: {','.join(map(_clients, self._cells))}")
        with self._first.screen() as screen:
            while (reports := self._poll(REFRESH_S)) is not None:
                if takes_output():
                    self._show(reports, screen)

    def _get_ready(self) -> bool:
        # Returns False if a stop is requested.
        quiet_until, give_up_at = time.monotonic() + READY_S, math.inf
        while (reports := self._poll(POLL_S)) is not None:
            now = time.monotonic()
            if all(map(_has_master, self._cells, reports)):
                give_up_at = min(give_up_at, now + READY_S)
                is_whole = all(child.answered for cell in self._cells for child in cell.children)
                is_founded = self._is_joined or all(map(_is_founded, reports))
                if (now >= give_up_at or is_whole and is_founded) and self._join():
                    return True
            if now > quiet_until and takes_output():
                self._first._tell("", "", {}, self._findings(reports))
        return False

    def _poll(self, pause_s: float) -> list[dict[str, Any]] | None:
        # Returns the report of each cell after a pause, or None if a stop is requested.
        reports: list[dict[str, Any]] = []
        pause_s = min(cell.pause(pause_s) for cell in self._cells)
        for cell in self._cells:
            if self._signals.wait(0 if reports else pause_s):
                return None
            try:
                reports.append(cell.poll())
            except CommandFailed as error:
                # With --no-restart, the others go on without a cell that has ended.
                if not cell.ready or not any(child.is_running() for one in self._cells for child in one.children):
                    raise CommandFailed(f"{cell.cell.name}: {error}") from None
                reports.append(cell.poll())
        return reports

    def _join(self) -> bool:
        # Returns whether the cells are joined. That takes a process, so that replicas are restarted meanwhile.
        log = self._directory / _ADD_LOG
        try:
            if self._is_joined or time.monotonic() < self._add_at:
                pass
            elif self._adding is None:
                with log.open("wb") as file:
                    self._adding = subprocess.Popen(
                        [sys.executable, "-m", "fastpaxos_live", "cluster", "add", *map(_clients, self._cells)],
                        stdin=subprocess.DEVNULL, stdout=file, stderr=file, env=local_environment(),
                        start_new_session=True)
            elif self._adding.poll() == 0:
                (self._directory / CLUSTER_DRAFT).rename(self._directory / CLUSTER)
                sync(self._directory)
                self._is_joined = True
            elif self._adding.returncode is not None:  # the remedy may need the cells, so they go on
                *_, last = "no output", *log.read_text(errors="replace").splitlines()
                self._first.print_line(f"`cluster add` has failed, and will be repeated: {message_of(last)}")
                self._adding, self._add_at = None, time.monotonic() + REFUSED_S
        except OSError as error:
            raise CommandFailed(f"{error.filename or log}: {error.strerror}") from None
        return self._is_joined

    def _findings(self, reports: Sequence[dict[str, Any]]) -> list[Finding]:
        return [
            finding | {"text": f"cell {one['cell']}: {finding['text']}",
                       "replicas": [f"{name} of {one['cell']}" for name in finding["replicas"]]}
            for cell, one in zip(self._cells, reports, strict=True)
            for finding in cell._findings(one) if finding["severity"] != NOTE]

    def _show(self, reports: Sequence[dict[str, Any]], screen: Live | None) -> None:
        readings = [Reading(cell_id_text(one.cell.id), one.cell.name, one.members, one._infos) for one in self._cells]
        cluster = overview(readings, self._first.asker._login, report, has_details=False)
        findings = self._findings(reports) + [
            cause for cause in cluster["causes"]
            if cause["kind"] not in ("cell_no_master", "cell_unreachable")]  # the cells' own findings tell that
        masters = {one["cell"]: f"{name} of {one['cell']}" for one in reports if (name := _followed(one))}
        self._first._tell(*cluster_verdict(cluster), masters, findings)
        if screen:
            screen.update(Group("", cluster_table(cluster, findings)), refresh=True)

    def close(self) -> None:
        """Stop all cells at once."""
        if self._adding is not None:
            self._adding.kill()
            self._adding.wait()
        for child in (child for cell in self._cells for child in cell.children):
            child.terminate()
        deadline = time.monotonic() + STOP_S
        for cell in self._cells:
            for child in cell.children:
                child.wait(deadline)
            cell.asker.close()


def _followed(result: dict[str, Any]) -> str | None:
    # A master that answers again after a long step is no new one.
    return result["master"] or result.get("master_not_answering")


def _is_founded(result: dict[str, Any]) -> bool:
    # A replica that starts after the first election rebuilds, and until it votes the cell survives no failure.
    return result["level"] == LEVEL_MAX and all(row["voting"] for row in result["replicas"])


def _has_master(cell: Supervisor, result: dict[str, Any]) -> bool:
    # Another process may have the port of a replica that is about to fail for that reason.
    return bool(result["master"]) and all(child.answered for child in cell.children if child.name == result["master"])


def _clients(cell: Supervisor) -> str:
    return ",".join(str(replica.client) for replica in cell.cell.replicas)


def _page(cell: Supervisor) -> str:
    return f"{'https' if cell.cell.tls_dir else 'http'}://{cell.cell.replicas[0].admin}/"
