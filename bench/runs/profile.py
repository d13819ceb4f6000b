"""`bench profile`: the stages and the flame graph of the master, for one row of a sweep."""

import re
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from math import ceil
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.text import Text

from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.profile import sampling, viewer
from fastpaxos_live.ops.profile.counters import Delayed
from fastpaxos_live.ops.profile.flame import Node
from fastpaxos_live.ops.profile.measure import is_master, measure, summary
from fastpaxos_live.ops.profile.sampling import Sampled, Sampler

from ..load import generator
from ..load.measuring import MOVED, Steps
from ..load.redis_benchmark import LoadError
from ..report import machine, results
from ..report.results import Row
from ..report.tables import new_table, print_notes
from ..systems import distance, patient
from . import stages, sweep
from .grid import Load, Setting, row_name

FOLDER = "profiles"  # `report` takes each JSON file next to it for a result
WINDOW_S = 2.0  # of the load, which can stop only between two
FUNCTIONS_MAX = 12


@dataclass(frozen=True)
class Plan:
    """How to profile: first the stages are counted, and then the stacks are sampled."""

    seconds: float
    sample_seconds: float
    sampler: Sampler | None
    delay_ms: float


def run(setting: Setting, load: Load, plan: Plan, out: Path, console: Console) -> dict[str, Any]:
    """Profile a fresh cell, and write the flame graph below `out`. Raises LoadError."""
    name = row_name(setting, load)
    generator.check(load.generated())
    (out / FOLDER).mkdir(parents=True, exist_ok=True)
    stem = re.sub(r"\W", "-", f"{name} {time.strftime('%Y%m%d %H%M%S')}")
    page, stacks = (out.resolve() / FOLDER / f"{stem}{suffix}" for suffix in (".html", ".speedscope.json"))
    try:
        viewer.check_installed(page)
        with results.workspace() as (directory, facts):
            master, found = _measure(directory, setting, load, plan, console)
        notes = [summary(master) if master else "The reference core has no counters of stages.", *found.notes]
        result = results.result(
            "profile", facts, {"row": name, **vars(plan), "sampler": found.sampler},
            stages.rows(master) if master else [], notes=notes, samples=found.root.samples,
            functions=_functions(found.root), flame=str(page), speedscope=str(stacks),
        )  # fmt: skip
        remarks = filter(None, (machine.emulation(result), machine._busy_remark(result)))
        notes = [*notes, *(f"{remark.capitalize()}." for remark in remarks)]
        for file in (page, stacks):
            viewer.write(file, found.root, f"The master under SET {load}: {setting}", notes)
    except CommandFailed as error:
        raise LoadError(str(error)) from None
    return result


def _measure(
    directory: Path, setting: Setting, load: Load, plan: Plan, console: Console
) -> tuple[dict[str, Any], Sampled]:
    is_compiled = setting.core == "compiled"
    sampler = plan.sampler or (None if is_compiled else Sampler.py_spy)
    with ExitStack() as stack, Steps(3 + int(plan.sample_seconds / sampling.PART_S), console) as step:
        step("starting a cell")
        cell = sweep.new_cell(stack, directory, setting, plan.delay_ms)
        cell._launch = sampling.launch_traceable  # type: ignore[method-assign]
        cell.start()
        distance.wait_started(cell)
        for _ in range(patient.ATTEMPTS):  # on a busy machine, the master hands over
            master = cell.master()
            still_leads = partial(is_master, cell.addresses(), cell.pid(master))
            step("counting the stages")
            step.expect(ceil(plan.sample_seconds / sampling.PART_S))
            with _loaded(cell.ports[master], load.generated()):
                try:
                    counted = measure(cell.addresses(), plan.seconds, None)["replicas"][0] if is_compiled else {}
                except Delayed:
                    continue
                if still_leads():
                    return counted, sampling.sample(cell.pid(master), plan.sample_seconds, sampler, still_leads, step)
        raise LoadError(f"the master changed or did not answer in each of {patient.ATTEMPTS} measurements")


@contextmanager
def _loaded(port: int, load: generator.Load) -> Iterator[None]:
    """Warm a server up, and keep it under load. Raises LoadError."""
    stop, requests = threading.Event(), load.requests()

    def window() -> None:
        # New connections, since replies may be outstanding at the end. A busy machine may answer nothing in time.
        with suppress(generator._Unanswered), generator.connected(port, load.shape.clients) as sockets:
            try:
                generator.drive(sockets, requests, load, WINDOW_S).flawless("the load")
            except LoadError as error:
                if not any(code in str(error) for code in MOVED):  # the sampling notices another master by itself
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


def _functions(root: Node) -> list[Row]:
    own: Counter[tuple[str, str]] = Counter()
    for stack, samples in viewer.stacks(root):
        own[stack[-1]] += samples
    return [
        {"function": name, "part": kind, "share": samples / root.samples}
        for (name, kind), samples in own.most_common(FUNCTIONS_MAX)
    ]


def show(result: dict[str, Any], console: Console) -> None:
    """Print the stages, the functions with the most samples, and where the flame graph is."""
    if result["rows"]:
        console.print(stages.table(f"the master's loop: {result['settings']['row']}", result["rows"]))
    table = new_table("the most samples", "function", "part", "own share")
    for row in result["functions"]:
        table.add_row(Text(row["function"]), row["part"], f"{row['share']:.1%}")
    console.print(table)
    print_notes(
        console, *result["notes"], *machine.lines(result), f"flame graph: {result['flame']}",
        f"for speedscope: {result['speedscope']}",
    )  # fmt: skip
