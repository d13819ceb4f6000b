"""One measurement of a sweep: a setting and a load for a short time, in the sweep's own cell or in a running one."""

import os
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from fastpaxos_live.client.login import Login
from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.profile.sampling import launch_traceable
from fastpaxos_live.ops.remote.query import fetch
from fastpaxos_live.server.peers.watcher import memory_file
from fastpaxos_live.testing import HOST, Cell, wait_until
from fastpaxos_live.text import Address, parse_address

from ..load import build, pauses, real
from ..load.errors import LoadError
from ..load.generator import Measured
from ..load.program import Program, counted
from ..load.redis_benchmark import SetupError
from ..load.workload import Workload
from ..systems import distance, patient, routes
from ..systems.contestants import CORES, REPLICAS
from ..systems.policies import MARKED, fsync_of, policy_of
from ..systems.swept import PART_S, TIMEOUT_S, SweptCell
from .grid import BASE, Load, Setting, row_name
from .turns import Point

WARM_UP_S = 0.05
START_S = 30.0  # for a program to send its first write
COMPARED_RATES = 300.0, 5000.0  # between these a replay has enough requests, and leaves the cell at ease
PROXY = "--with-parent", "--wait", "60"  # it is as patient as the cell
STARTS_MAX = 5  # of a program, for one window

_Data = tuple[Workload | None, int]  # a workload, and the size of its values


@dataclass(frozen=True)
class Deployment:
    """How a benchmark's own cell is made up and reached."""

    delay_ms: float = 0.0
    proxy: bool = False  # the load goes through one
    witness: bool = False  # the last replica is one


def started_cell(
    stack: ExitStack, directory: Path, setting: Setting, deployed: Deployment, is_sampled: bool = False, **options: Any
) -> tuple[Cell, SweptCell]:
    """Start a cell as the sweep measures it. It ends with the stack."""
    options |= {"replicas": REPLICAS, "core": CORES[setting.core], "fsync": str(fsync_of(setting.fsync))}
    limits = setting.limits() | ({"sync_mark": True} if setting.fsync == MARKED else {})
    witnesses = [REPLICAS] * deployed.witness
    cell = patient.new_cell(stack, directory, deployed.delay_ms, limits, witnesses=witnesses, **options)
    if is_sampled:
        cell.launch = launch_traceable  # type: ignore[method-assign]
    cell.start()
    distance.wait_started(cell)
    port = stack.enter_context(routes.proxy(directory, None, [*cell.ports.values()], *PROXY)) if deployed.proxy else 0
    return cell, SweptCell(stack, cell.addresses(), Login(), Address(HOST, port) if port else None)


def values_of(setting: Setting) -> dict[str, str]:
    """Return a setting as FPL.CONFIG has it."""
    limits = {name.replace("io_threads", "io-threads"): str(value) for name, value in setting.limits().items()}
    return {"fsync": str(fsync_of(setting.fsync)), "sync-mark": "yes" if setting.fsync == MARKED else "no", **limits}


def setting_of(values: dict[str, str]) -> Setting:
    """Return the setting that a cell has, from the values of FPL.CONFIG."""
    limits: Any = {name: int(values[name.replace("io_threads", "io-threads")]) for name in BASE.limits()}
    return Setting(fsync=policy_of(values["fsync"], values.get("sync-mark", "no")), **limits)


class Windows:
    """Measures points in one cell. Its methods raise LoadError."""

    def __init__(self, stack: ExitStack, cell: SweptCell, own: Setting, prefix: str = "") -> None:
        """`own` is the setting that the cell has without a trial. The workloads' keys get the prefix."""
        self.cell = cell
        self.say: Callable[[str], None] = lambda text: None  # gets the progress of long preparations
        self.slow_ms = 0.0  # at a rate, a window counts the requests that take longer, and those that pauses explain
        self.pauses: dict[str, float] = {}  # of the machine, in all windows so far
        self._witness = stack.enter_context(closing(pauses.Witness()))
        self._stack = stack
        self._own = values_of(own)
        self._prefix = prefix
        self._last: Point | None = None
        self._program: Program | None = None
        self._workloads: dict[Load, Workload] = {}
        self._numbers: dict[_Data, int] = {}  # for their prefixes
        self._prepared: set[_Data] = set()  # what is in the cell

    def take(self, point: Point, seconds: float) -> tuple[dict[str, float], Measured]:
        """Return the figures of one window, and its latencies."""
        name, last = row_name(point.setting, point.load), self._last
        # This also syncs what a weaker policy has left.
        is_cold = not last or (last.load, last.setting.fsync) != (point.load, point.setting.fsync)
        self._prepare(point.load)
        self._last = point
        before = self.cell.repeats
        figures, found = self.cell.at_master(name, lambda: self._window(point, seconds, name, is_cold))
        return figures | {"repeats": self.cell.repeats - before}, found

    def likeness(self, load: Load) -> list[dict[str, Any]]:
        """Return the rows of `real.compared` for a load whose workload has real figures, at about their rate."""
        counts = load.workload.real if load.workload else None
        assert counts is not None
        rate = min(max(counts.requests / counts.seconds, COMPARED_RATES[0]), COMPARED_RATES[1])
        if self._prefix and load.rate:  # a running cell gets no more than was asked for
            rate = min(rate, load.rate)
        self._prepare(load := replace(load, rate=rate))
        cell, workload = self.cell, self._workloads[load]

        def replay() -> real.Counts:
            cell.load(workload, real.WARM_UP_S, "the comparison")
            before, measured = cell.info(), cell.load(workload, real.CHECK_S, "the comparison")
            return real.of_replay(before, cell.info(), measured, workload.round_trips())

        return real.compared(counts, cell.at_master("the comparison", replay))

    def _prepare(self, load: Load) -> None:
        if load.program:
            if self._program is None:
                self._program = Program(load.program)
                self._stack.callback(self._program.close)
            return
        data = load.workload, load.value_bytes
        if load not in self._workloads:  # a `setup` must not meet the data of another size
            number = self._numbers.setdefault(data, len(self._numbers) + 1)
            self._workloads[load] = load.as_workload().below(self._prefix and f"{self._prefix}{number}:")
        if data not in self._prepared:
            self._forget_data()
            self.cell.at_master("ending the trial", lambda: self.cell.try_settings({}))
            self.cell.prepare(self._workloads[load], self.say)
            self._prepared.add(data)

    def _forget_data(self) -> None:
        """Remove the data of the earlier loads, if that is cheap."""

    def _syncs(self) -> int | None:
        return None

    def _window(self, point: Point, seconds: float, name: str, is_cold: bool) -> tuple[dict[str, float], Measured]:
        cell, wanted = self.cell, values_of(point.setting)
        cell.try_settings({key: value for key, value in wanted.items() if value != self._own[key]})
        if is_cold:
            wait_until(lambda: cell.info()["fsync"] == wanted["fsync"], f"fsync {wanted['fsync']}", TIMEOUT_S)
        if is_cold and self._program is None:
            # With small batches, a whole load would take long to drain.
            light = self._workloads[point.load]
            if point.setting.batch_requests:
                singles = tuple(replace(one, pipeline=0) for one in light.requests)
                light = replace(light, requests=singles, shape=replace(light.shape, depth=1))
            cell.load(light, min(seconds, WARM_UP_S), name, self.slow_ms)
        self._witness.take()
        before, syncs, began = cell.info(), self._syncs(), time.monotonic()
        if self._program is None:
            found = cell.load(self._workloads[point.load], seconds, name, self.slow_ms)
            figures = found.figures()
        else:
            found, rate = self._watch(self._program, min(seconds, PART_S))
            figures = found.figures() | {"rps": rate}
        after, synced, elapsed_s = cell.info(), self._syncs(), time.monotonic() - began
        stops, taken = self._witness.take()
        window_ms = 1000 * began, 1000 * (began + elapsed_s)
        figures |= taken | pauses.figures(found, stops, *window_ms, self.slow_ms, taken.get("stolen_ms", 0))
        self.pauses = pauses.together([self.pauses, figures])
        operations, batches = (after[key] - before[key] for key in ("operations_applied", "instance_applied"))
        figures |= {"mean_ms": found.mean_ms, "batch_operations": operations / max(1, batches)}
        figures["reads"] = after["reads_answered"] - before["reads_answered"]
        if syncs is not None and synced is not None:
            figures["syncs_per_s"] = (synced - syncs) / elapsed_s
        return figures, found

    def _watch(self, program: Program, seconds: float) -> tuple[Measured, float]:
        # Returns the counts of a window in which the program ran throughout, and wrote.
        starts, deadline = 0, time.monotonic() + START_S
        is_sending = True
        while starts <= STARTS_MAX and time.monotonic() < deadline:
            if program.keep_running(self.cell.proxy or self.cell.address):
                starts, is_sending = starts + 1, False
            self.cell.allowed_bytes(self.cell.info(), 0)
            first = self._counters()
            time.sleep(seconds if is_sending else WARM_UP_S)
            found, rate = counted(first, self._counters())
            if program.is_running() and found.answered and is_sending:
                return found, rate
            is_sending = bool(found.answered)
        if starts > STARTS_MAX:
            raise SetupError(f"--run: the program ends too soon for a window of {seconds:g} s{program.last_words()}")
        raise SetupError(
            f"--run: the cell has got no write in {START_S:g} s; the program finds it by {{host}} and {{port}} in its "
            f"arguments, or by BENCH_HOST and BENCH_PORT{program.last_words()}"
        )

    def _counters(self) -> dict[str, Any]:
        try:
            counters = fetch(parse_address(self.cell.admin), "/profile", TIMEOUT_S, self.cell.login)
        except CommandFailed as error:
            raise LoadError(f"--run reads the counters of the master's admin port: {error}") from None
        if "histograms" not in counters:
            raise SetupError("--run needs the counters of the compiled core")
        return counters


class TunedCell(Windows):
    """The sweep's own cell, which takes the setting of each point that is measured. It ends with the stack."""

    def __init__(
        self, stack: ExitStack, directory: Path, setting: Setting, deployed: Deployment, reads: str = "quorum"
    ) -> None:
        # Each replica counts its syncs in memory, since a mapped file on the measured disk would wait for that disk.
        counters = {i: memory_file() for i in range(1, REPLICAS + 1)}
        env = {}
        for i, counter in counters.items():
            stack.callback(os.close, counter)
            os.ftruncate(counter, 8)
            env[i] = build.preloading("count_syncs") | {"FPL_SYNCS": f"/proc/{os.getpid()}/fd/{counter}"}
        own, swept = started_cell(stack, directory, setting, deployed, env=env, reads=reads)
        self._sync_counters = {own.ports[i]: counter for i, counter in counters.items()}
        super().__init__(stack, swept, setting)

    def _forget_data(self) -> None:
        self.cell.at_master("FLUSHALL", lambda: self.cell.master.flushall())  # or snapshots would have it
        self._prepared.clear()

    def _syncs(self) -> int:
        return int.from_bytes(os.pread(self._sync_counters[self.cell.address.port], 8, 0), sys.byteorder)
