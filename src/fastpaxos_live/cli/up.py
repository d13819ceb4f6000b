"""`fastpaxos-live up`: a local cell with a process for each replica."""

import os
import select
import shlex
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.console import Group
from rich.live import Live
from rich.text import Text

from ..config.cell import CellConfig, ConfigError
from ..config.environment import ignored_by_up
from ..config.fsync import parse_fsync
from ..config.layout import LOCAL_DATA, PORT
from ..host.tolerance import NOTE, PROBLEM
from ..ops.cluster.overview import overview
from ..ops.cluster.survey import Reading
from ..ops.errors import CommandFailed
from ..ops.health.findings import ENDED, Finding, finding_of
from ..ops.health.report import report
from ..ops.health.summary import cell_verdict, cluster_verdict
from ..ops.local import background, supervisor
from ..ops.local.cell import CLUSTER, CLUSTER_DRAFT, CONFIG, HOST, cell_id_text, is_empty, lock_directory, open_cell
from ..ops.local.cluster import open_cells
from ..ops.local.joining import Joining
from ..ops.local.ports import check_free, check_port
from ..ops.local.proxy import LocalProxy, proxy_port
from ..ops.local.replicas import Replicas
from ..ops.local.signals import Signals
from ..spec.cluster import CELLS_MAX
from ..text import escape
from .choices import NOT_BOTH, STANDALONE, Core
from .output.changes import Changes
from .output.status import cell_view, cluster_table
from .output.style import Lines
from .output.terminal import output
from .serve import choose_core


def up(
    replicas: Annotated[
        int | None, typer.Option(min=1, max=9, help="Number of replicas. Default for a new cell: 3.")] = None,
    port: Annotated[
        int | None,
        typer.Option(
            min=1, max=63_000,
            help="Client port of the first replica; the others follow. Peer ports are 1000 higher and admin ports "
            "2000, all on 127.0.0.1. Default for a new cell: 7001.",
        ),
    ] = None,
    data: Annotated[Path, typer.Option(help="The cell's directory; created if it is missing.")] = LOCAL_DATA,
    fsync: Annotated[
        str | None, typer.Option(help="always, interval:MS or never. Default for a new cell: always.")
    ] = None,
    core: Annotated[Core | None, typer.Option(help="The core that the replicas run.")] = None,
    plain: Annotated[bool, typer.Option("--plain", help="Print only what changes, without the live table.")] = False,
    no_restart: Annotated[bool, typer.Option("--no-restart", help="Don't restart a replica that dies.")] = False,
    cells: Annotated[
        int | None, typer.Option(min=1, max=CELLS_MAX, help="Run a cluster of this many cells, in DATA/cell-N.")
    ] = None,
    standalone: Annotated[bool, STANDALONE] = False,
    proxy: Annotated[bool, typer.Option(
        "--proxy", help="Also run a proxy, which hides failovers, on the port below the first replica's.")] = False,
    witness: Annotated[bool, typer.Option(
        "--witness", help="Make the last replica of a new cell a witness: it votes, but loads no keys.")] = False,
    detach: Annotated[bool, typer.Option(
        "--detach", "-d", help="Return when the cell is ready, and go on in the background, printing to DATA/up.log.",
    )] = False,
) -> None:
    """Run a local cell until Ctrl-C or `down`. The next start on the same directory continues with its data.

    The first start writes DATA/cell.toml and DATA/secret. If --replicas, --port, --fsync or --cells are given later,
    they must match. DATA/rN.log has the output of replica N. A replica that dies is restarted, with a back-off of up to
    5 s if it keeps dying. After a change of members, `up` runs those of the file that are left, and shows all.
    """
    policy = parse_fsync(fsync) if fsync is not None else None
    is_cluster = cells is not None or any(os.path.exists(data / name) for name in (CLUSTER, CLUSTER_DRAFT))
    _check_options(replicas, is_cluster=is_cluster, standalone=standalone, proxy=proxy, witness=witness)
    if is_there := os.path.lexists(data):
        lock_directory(data)
    if not is_there or is_empty(data):
        check_free(port or PORT, (replicas or 3) * (cells or 1), has_proxy=proxy)
    if not is_there:
        lock_directory(data)
    is_new = not (data / CONFIG).exists()
    configs = open_cells(data, cells, replicas, port, policy, witness) if is_cluster else [
        open_cell(data, replicas, port, policy, standalone, witness)]
    _check_environment(core, configs[0])
    if proxy:
        check_port(proxy_port(configs[0]), "omit --proxy")
    on_ready = background.detach(data) if detach else lambda: None
    if on_ready is None:
        option = f" --data {shlex.quote(str(data))}" * (data != LOCAL_DATA)
        return print(escape(f"It runs in the background until `fastpaxos-live down{option}`."))
    shown = partial(
        Supervisor, core=core and core.language, restart=not no_restart, signals=Signals(),
        live=sys.stdout.isatty() and not plain)
    with background.registered(data):
        if not is_cluster:
            with closing(shown(configs[0], data, is_new=is_new, has_proxy=proxy)) as single:
                return single.run(on_ready)
        joining = Joining(data)
        running = [shown(config, data / f"cell-{n}", is_new=not joining.is_done) for n, config in enumerate(configs, 1)]
        try:
            _run_cluster(running, joining, on_ready)
        finally:
            joining.close()
            supervisor.stop(running)


def _check_options(replicas: int | None, *, is_cluster: bool, standalone: bool, proxy: bool, witness: bool) -> None:
    if is_cluster and standalone:
        raise ConfigError(NOT_BOTH)
    if is_cluster and proxy:
        raise ConfigError("a proxy serves only a single cell, so --proxy does not go with a cluster")
    if witness and replicas == 1:
        raise ConfigError("witnesses must be fewer than a majority, so --witness does not go with --replicas 1")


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


class Supervisor(Replicas):
    """A cell that is shown while it runs. The first one of a cluster prints for all."""

    def __init__(
        self, cell: CellConfig, directory: Path, core: str | None, *, restart: bool, signals: Signals, live: bool,
        is_new: bool = False, has_proxy: bool = False,
    ) -> None:
        super().__init__(cell, directory, core, restart=restart, signals=signals, is_new=is_new)
        self.proxy = LocalProxy(self, directory, proxy_port(cell)) if has_proxy else None
        self.console = output()
        self.live = live
        self.printed: set[str] = set()  # the findings printed so far that still hold
        self._changes = Changes()
        self.rates = Rates()

    def run(self, on_ready: Callable[[], None] = lambda: None) -> None:
        """Run until a stop is requested. Raises CommandFailed if the cell can't start."""
        if not self.children:
            raise CommandFailed(
                f"all replicas of {self.cell.path} were removed from the cell, which is at {self.clients}")
        for replica in self.cell.replicas:
            self.print_line(f"{replica.name}: peers {replica.peer}, admin {self.page(replica.name)}status")
        if not (reports := supervisor.start([self], lambda reports: self._show(reports[0], None))):
            return
        if self.proxy is not None:
            if not self.proxy.begin():
                return
            self.print_line(f"proxy: {HOST}:{self.proxy.port}")
        self.print_line(f"page: {self.page(reports[0]['master'])}")
        sentinels = ",".join(str(replica.client) for replica in self.cell.replicas)
        self.print_line(f"sentinels: {sentinels}, for the master {self.cell.sentinel_name}")
        self.print_line(f"ready: {self.clients}")
        on_ready()
        with self.screen() as screen:
            for [result] in supervisor.watch([self]):
                if self.proxy is not None:
                    self.proxy.supervise()
                self._show(result, screen)

    def _show(self, result: dict[str, Any], screen: Live | None) -> None:
        if takes_output():
            self.print_changes(result)
            if screen:
                screen.update(Group("", cell_view(result, self.findings(result), self.rates.of(result))), refresh=True)

    def findings(self, result: dict[str, Any]) -> list[Finding]:
        ended = [finding_of(ENDED, PROBLEM, self.proxy.problem)] if self.proxy and self.proxy.problem else []
        return ended + super().findings(result)

    def page(self, name: str = "") -> str:
        """Return the URL of a replica's page, by default of the first one."""
        replica = next((each for each in self.cell.replicas if each.name == name), self.cell.replicas[0])
        return f"{'https' if self.cell.tls_dir else 'http'}://{replica.admin}/"

    @contextmanager
    def screen(self) -> Iterator[Live | None]:
        """Yield a live table on a terminal, else None."""
        if not self.live:
            yield None
            return
        with Live(console=self.console, auto_refresh=False) as screen:
            yield screen

    def print_line(self, line: str) -> None:
        print(escape(line), flush=True)

    def print_changes(self, result: dict[str, Any]) -> None:
        """Print what is new: the end of a process, the master, the verdict, hints, and findings that last."""
        masters = {result["cell"]: name} if (name := _followed(result)) else {}
        is_forming = self.is_new and not self.ready  # nothing has failed if it lacks a master or a vote
        self.tell("" if is_forming else result["health"], cell_verdict(result), masters, self.findings(result))

    def tell(self, health: str, verdict: str, masters: dict[str, str], findings: Sequence[Finding]) -> None:
        self._changes.has_table = self.live and self.ready
        lines = self._changes.lines(time.monotonic(), health, verdict, masters, findings)
        self.printed = {finding["text"] for finding in self._changes.told.values()}
        if not self.live:
            # In one write: `takes_output` promises no room for a second one.
            print("".join(f"{line.plain}\n" for line in lines), end="", flush=True)
        elif lines:
            when = Text(time.strftime("%H:%M:%S  "), "dim") if self._changes.has_table else Text()
            self.console.print(Lines(*(Text.assemble(when, line) for line in lines)))

    def close(self) -> None:
        if self.proxy is not None:
            self.proxy.stop()
        supervisor.stop([self])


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


def _run_cluster(cells: Sequence[Supervisor], joining: Joining, on_ready: Callable[[], None]) -> None:
    def on_delay(reports: Sequence[dict[str, Any]]) -> None:
        if takes_output():
            first.tell("", "", {}, _findings_of_cells(cells, reports))

    first = cells[0]
    for cell in cells:
        first.print_line(f"{cell.cell.name}: clients {cell.clients}, page {cell.page()}")
    if not supervisor.start(cells, on_delay, lambda: joining.advance(cell.clients for cell in cells)):
        return
    first.print_line(f"ready: {','.join(cell.clients for cell in cells)}")
    on_ready()
    with first.screen() as screen:
        for reports in supervisor.watch(cells):
            if takes_output():
                _show_cluster(cells, reports, screen)


def _findings_of_cells(cells: Sequence[Supervisor], reports: Sequence[dict[str, Any]]) -> list[Finding]:
    return [
        finding | {"text": f"cell {one['cell']}: {finding['text']}",
                   "replicas": [f"{name} of {one['cell']}" for name in finding["replicas"]]}
        for cell, one in zip(cells, reports, strict=True)
        for finding in cell.findings(one) if finding["severity"] != NOTE]


def _show_cluster(cells: Sequence[Supervisor], reports: Sequence[dict[str, Any]], screen: Live | None) -> None:
    readings = [Reading(cell_id_text(one.cell.id), one.cell.name, one.members, one.infos) for one in cells]
    cluster = overview(readings, cells[0].asker.login, report, has_details=False)
    findings = _findings_of_cells(cells, reports) + [
        cause for cause in cluster["causes"]
        if cause["kind"] not in ("cell_no_master", "cell_unreachable")]  # the cells' own findings tell that
    masters = {one["cell"]: f"{name} of {one['cell']}" for one in reports if (name := _followed(one))}
    cells[0].tell(*cluster_verdict(cluster), masters, findings)
    if screen:
        screen.update(Group("", cluster_table(cluster, findings)), refresh=True)


def _followed(result: dict[str, Any]) -> str | None:
    # A master that answers again after a long step is no new one.
    return result["master"] or result.get("master_not_answering")
