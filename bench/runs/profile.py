"""`bench profile`: the work of master and follower, and a flame graph, for one row of a sweep."""

import re
import threading
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from math import ceil
from pathlib import Path
from typing import Any

from rich.console import Console

from fastpaxos_live.cli.output.work import Profile, by_role, work_tables
from fastpaxos_live.cli.profile import functions_table
from fastpaxos_live.client.login import Login
from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.profile import sampling, viewer
from fastpaxos_live.ops.profile.counters import Delayed
from fastpaxos_live.ops.profile.measure import is_master, measure, summary, work_summary
from fastpaxos_live.ops.profile.sampling import Sampled, Sampler
from fastpaxos_live.server.admin.work import script_row

from ..load import driver, generator
from ..load.errors import LoadError, is_of_failover
from ..load.measuring import Steps
from ..load.workload import Workload
from ..report import machine, results
from ..report.tables import Parts, from_rich, print_parts
from ..systems import patient
from ..systems.guest import RunningCell, Visit
from ..systems.swept import SweptCell
from . import stages
from .grid import Load, Setting, row_name
from .windows import Deployment, setting_of, started_cell

FOLDER = "profiles"  # `report` takes each JSON file next to it for a result
WINDOW_S = 2.0  # of the load, which can stop only between two
NO_COUNTS: dict[str, Any] = {"master": None, "replicas": []}  # of the reference core


@dataclass(frozen=True)
class Plan:
    """How to profile: first the stages are counted, and then the stacks are sampled."""

    seconds: float
    sample_seconds: float
    sampler: Sampler | None
    deployed: Deployment
    of_follower: bool = False  # the stacks are those of a follower


def run(setting: Setting, load: Load, plan: Plan, out: Path, console: Console) -> dict[str, Any]:
    """Profile a fresh cell, and write the flame graph below `out`. Raises LoadError."""
    name = row_name(setting, load)
    driver.check(load.as_workload())
    (out / FOLDER).mkdir(parents=True, exist_ok=True)
    stem = re.sub(r"\W", "-", f"{name} {time.strftime('%Y%m%d %H%M%S')}")
    page, stacks = (out.resolve() / FOLDER / f"{stem}{suffix}" for suffix in (".html", ".speedscope.json"))
    try:
        viewer.check_installed(page)
        with results.workspace() as (directory, facts):
            counted, sampled, found = _measure(directory, setting, load, plan, console)
        notes = [summary(sampled) if sampled else "The reference core has no counters of stages.", *found.notes]
        result = _result(facts, name, load, plan, counted) | {
            "notes": notes, "samples": found.root.samples, "functions": viewer.functions(found.root),
            "nameless_share": viewer.nameless_share(found.root), "flame": str(page), "speedscope": str(stacks),
        }  # fmt: skip
        result["settings"]["sampler"] = found.sampler
        remarks = filter(None, (machine.emulation(result), machine.busy_remark(result)))
        notes = [*notes, *work_summary(sampled), *(f"{remark.capitalize()}." for remark in remarks)]
        title = f"{'A follower' if plan.of_follower else 'The master'} under {'SET ' * (not load.workload)}{load}"
        for file in (page, stacks):
            viewer.write(file, found.root, f"{title}: {setting}", notes)
    except CommandFailed as error:
        raise LoadError(str(error)) from None
    return result


def visit_cell(visit: Visit, load: Load, plan: Plan, console: Console) -> dict[str, Any]:
    """Load a running cell below a fresh prefix, and read its counters. Raises LoadError."""
    driver.check(load.as_workload())
    with results.workspace() as (_, facts), ExitStack() as stack:
        cell = RunningCell(stack, visit, lambda line: console.print(line, markup=False, soft_wrap=True))
        cell.begin(False, (), load.as_workload().unconfined(), load.as_workload().inflating())
        workload = load.as_workload().below(cell.prefix)
        with Steps(1, console) as step:
            cell.prepare(workload, step.rename)
            step.rename("counting the stages")
            with _loaded(cell, workload):
                try:
                    counted = measure(str(cell.address), plan.seconds, None, visit.login)
                except CommandFailed as error:
                    raise LoadError(str(error)) from None
    notes = [
        f"The counters of cell {counted['cell']} include its other clients. The machine below is that of the load.",
        "For a flame graph, run `fastpaxos-live profile --flame FILE.html` on a replica's machine.",
    ]
    name = row_name(setting_of(cell.settings), load)
    return _result(facts, name, load, plan, counted) | {"notes": notes, "samples": 0, "functions": []}


def _result(facts: results.Facts, name: str, load: Load, plan: Plan, counted: dict[str, Any]) -> dict[str, Any]:
    settings = {"row": name, **vars(plan), "workload": load.workload.name if load.workload else ""}
    settings |= vars(settings.pop("deployed"))
    rows = stages.rows(counted["replicas"][0]) if counted["replicas"] else []
    named = (one for one in load.as_workload().requests if one.script and one.name != "script")
    scripts = {script_row(one.commands[0][1]): one.name for one in named}
    found = {"master": counted["master"], "replicas": counted["replicas"], "scripts": scripts}
    return results.result("profile", facts, settings, rows, **found)


def _measure(
    directory: Path, setting: Setting, load: Load, plan: Plan, console: Console
) -> tuple[dict[str, Any], dict[str, Any], Sampled]:
    # Returns the counts of all replicas, those of the one that was sampled, and its samples.
    is_compiled = setting.core == "compiled"
    sampler = plan.sampler or (None if is_compiled else Sampler.py_spy)
    with ExitStack() as stack, Steps(3 + int(plan.sample_seconds / sampling.PART_S), console) as step:
        step("starting a cell")
        cell, swept = started_cell(stack, directory, setting, plan.deployed, is_sampled=True)
        swept.prepare(load.as_workload(), step.rename)
        for _ in range(patient.ATTEMPTS):  # on a busy machine, the master hands over
            swept.find_master()
            master = next(id for id, port in cell.ports.items() if port == swept.address.port)
            chosen = next(id for id in cell.ids if (id != master) == plan.of_follower)
            still_leads = partial(is_master, cell.addresses(), cell.pid(master))
            step("counting the stages")
            step.expect(ceil(plan.sample_seconds / sampling.PART_S))
            with _loaded(swept, load.as_workload()):
                try:
                    counted = measure(cell.addresses(), plan.seconds, None, Login()) if is_compiled else NO_COUNTS
                except Delayed:
                    continue
                if still_leads():
                    own = next((one for one in counted["replicas"] if one["replica"] == f"r{chosen}"), {})
                    samples = sampling.sample(cell.pid(chosen), plan.sample_seconds, sampler, still_leads, step)
                    return counted, own, samples
        raise LoadError(f"the master changed or did not answer in each of {patient.ATTEMPTS} measurements")


@contextmanager
def _loaded(cell: SweptCell, workload: Workload) -> Iterator[None]:
    """Warm a cell up, and keep it under load. Raises LoadError."""
    stop = threading.Event()

    def window() -> None:
        try:
            cell.load(workload, WINDOW_S, "the load")
        except generator.Unanswered:  # a busy machine may answer nothing in time
            pass
        except LoadError as error:
            cell.close_load()
            if not is_of_failover(error):  # the sampling notices another master by itself
                raise

    def keep_loading() -> None:
        while not stop.is_set():
            window()

    with ThreadPoolExecutor(1) as pool:
        window()
        try:
            loading = pool.submit(keep_loading)
            yield
        finally:
            stop.set()
        loading.result()


def tables(result: dict[str, Any], earlier: Mapping[str, Profile] | None = None) -> Parts:
    """Yield the kinds of work, the commands, the stages, and the functions with the most samples."""
    for work in work_tables(by_role(result), earlier) if "replicas" in result else ():
        table, names = from_rich(work, f"the loop's time by {work.columns[0].header}"), result.get("scripts", {})
        yield replace(table, rows=[(names.get(name, name), *cells) for name, *cells in table.rows])
    yield from _details(result)


def _details(result: dict[str, Any]) -> Parts:
    yield stages.stages_table(f"the master's loop: {result['settings']['row']}", result["rows"])
    yield from (from_rich(functions_table(result["functions"]), "the most samples"), *result["notes"])


def show(result: dict[str, Any], console: Console, earlier: Mapping[str, Profile] | None = None) -> None:
    """Print those tables, and last the files."""
    files = [f"flame graph: {result['flame']}", f"for speedscope: {result['speedscope']}"] if "flame" in result else []
    print_parts([*tables(result, earlier), *machine.lines(result), *files], console)
