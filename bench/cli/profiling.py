"""The commands that show where the time goes."""

import re
from dataclasses import replace
from enum import StrEnum
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from fastpaxos_live.cli.choices import Core, seconds_option
from fastpaxos_live.cli.output.work import read_earlier
from fastpaxos_live.config.cell import ConfigError
from fastpaxos_live.ops.profile.sampling import Sampler
from fastpaxos_live.spec.cluster import CELLS_MAX

from ..load.workload import Workload
from ..report.results import OUT
from ..runs import cost as cost_run
from ..runs import hotpath as hotpath_run
from ..runs import profile as profile_run
from ..runs import stages as stages_run
from ..runs.cost_core import OnMembers
from ..runs.grid import BASE, Load, Setting, parse_row
from ..runs.windows import Deployment
from ..systems import builds
from . import targets
from .options import AsJson, Clients, Delay, Depth, Out, Proxy, Seconds, Sync, Witness, load_of, parse_size
from .running import REDIS, fail, need_checkout, run

_ADDRESS = re.compile(r".*@.*|(?!.*(?:interval|\d ?x ?\d+|set):)(?:.*://.*|.*:\d+)")  # others are parts of a row
_COST_LOADS = ", ".join(cost_run.LOADS)


class Part(StrEnum):
    """The two sources of the counts of `cost`, as an option."""

    core = cost_run.CORE
    cell = cost_run.CELL


class Role(StrEnum):
    """The role of a replica, as an option."""

    master = "master"
    follower = "follower"


def profile(
    row: Annotated[list[str] | None, typer.Argument(help="A row of a sweep, such as always,4KiB,50x16.")] = None,
    as_json: AsJson = False,
    out: Out = OUT,
    quick: Annotated[bool, typer.Option("--quick", help="Sample for 20 s instead of 60.")] = False,
    sample_seconds: Annotated[float | None, seconds_option("How long to sample.", 0.1, 3600)] = None,
    sampler: Annotated[Sampler | None, typer.Option(help="By default perf, if it works here.")] = None,
    seconds: Annotated[float, seconds_option("How long to count the stages, before.", 0.05, 3600)] = 3.0,
    batch_bytes: Annotated[str, typer.Option(help="The batch limit, such as 4KiB.")] = "",
    window: Annotated[int | None, typer.Option(min=0, help="Batches in flight; 0 adapts.")] = None,
    fsync: Annotated[str, typer.Option(help="The fsync policy.")] = "",
    value_bytes: Annotated[int | None, typer.Option(parser=parse_size, metavar="SIZE", help="Such as 4KiB.")] = None,
    load: Annotated[str, typer.Option(help="The load, such as 50x16: clients x pipeline.")] = "",
    core: Annotated[Core | None, typer.Option(help="The cell's core.")] = None,
    delay: Delay = 0.0,
    sync: Sync = 0.0,
    follower: Annotated[bool, typer.Option("--follower", help="Draw the flame graph of a follower.")] = False,
    against: Annotated[Path | None, typer.Option(metavar="FILE", help="Compare with an earlier profile.json.")] = None,
    workload: targets.WorkloadName = "",
    command: targets.Commands = None,
    reads: targets.Reads = None,
    keys: targets.Keys = None,
    zipf: targets.Zipf = None,
    rate: targets.Rate = None,
    threads: targets.Threads = None,
    config: targets.Config = None,
    password_file: targets.PasswordFile = None,
    tls_dir: targets.TlsDir = None,
    allow_unconfined: targets.AllowUnconfined = False,
    clients: Clients = None,
    depth: Depth = None,
    overlap: targets.Overlap = None,
    proxy: Proxy = False,
    witness: Witness = False,
) -> None:
    """Profile one row of a sweep: the work of master and follower, and a flame graph with zoom and search.

    Options replace parts of the row. With an address or --config it loads a running cell, and reads its counters.
    """
    if several := [text for text in (batch_bytes, fsync, load) if "," in text]:
        fail(f"{several[0]!r}: a profile is of one row, so give one value", 2)
    words = [word.strip(", ") for word in row or ()]
    address = next((word for word in words if _ADDRESS.fullmatch(word.lower())), "")
    words = [word for word in words if word and word != address]
    visit = targets.visit_of(address, config, password_file, tls_dir, False, False, allow_unconfined)
    given = {"keys": keys, "zipf": zipf, "rate": rate, "threads": threads}
    requests = targets.workload_of(workload, command, reads, **given, overlap=overlap, clients=clients)
    with targets.refusing():
        show = partial(profile_run.show, earlier=read_earlier(against) if against else None)
    try:
        setting, asked = _row(",".join(words), requests if workload or command else None, bool(workload))
        changes: dict[str, Any] = {"batch_bytes": parse_size(batch_bytes) if batch_bytes else None, "window": window}
        changes |= {"fsync": fsync.lower() or None, "core": core.value if core else None}
        setting = replace(setting, **{name: value for name, value in changes.items() if value is not None})
        setting.check()
        asked = _with_load(asked, load_of(load, clients, depth, asked.shape))
        asked = asked if value_bytes is None else replace(asked, value_bytes=value_bytes)
    except ConfigError as error:
        fail(str(error), 2)
    asked = replace(asked, workload=requests, rate=requests.rate if requests else 0.0)
    deployed = Deployment(delay, proxy, witness)
    plan = profile_run.Plan(seconds, sample_seconds or (20.0 if quick else 60.0), sampler, deployed, follower)
    if visit is None:
        run(partial(profile_run.run, setting, asked, plan, out), show, as_json, out, (), sync_ms=sync)
    elif setting != BASE or deployed != Deployment() or sync or follower or sampler or sample_seconds:
        fail("a running cell keeps its settings, and is not sampled: give only a load, or try `config set --trial`", 2)
    else:
        run(partial(profile_run.visit_cell, visit, asked, plan), show, as_json, out, ())


def _row(text: str, requests: Workload | None, has_sizes: bool) -> tuple[Setting, Load]:
    """Return the row of that name, with the shape and the sizes of the requests where it names none."""
    setting, asked = parse_row(text or "always")
    if requests and not re.search(r"\d ?x ?\d", text.lower()):
        asked = Load(requests.value_bytes, requests.shape)
    elif requests and has_sizes and not re.search(r"x ?\d+(:| of )", text.lower()):
        asked = replace(asked, value_bytes=requests.value_bytes)
    return setting, asked


def _with_load(asked: Load, load: str) -> Load:
    if load and "x" not in load.lower():
        fail(f"{load!r}: expected a load such as 50x16 (clients x pipeline)", 2)
    if load:
        given = parse_row(load)[1]
        asked = given if re.search(r"\d(:| of )", load) else replace(asked, shape=given.shape)
    return asked


def stages(as_json: AsJson = False, out: Out = OUT, seconds: Seconds = None) -> None:
    """Measure where the master's loop spends its time under SET 50x16."""
    run(lambda console: stages_run.run(seconds or 5.0, console), stages_run.show, as_json, out, REDIS[:1])


def hotpath(
    as_json: AsJson = False,
    out: Out = OUT,
    seconds: Annotated[float, seconds_option("Length of one benchmark.", 0.001)] = 0.5,
    select: Annotated[str, typer.Option("--select", "-k", help="Only these benchmarks, as pytest's -k.")] = "",
) -> None:
    """Measure single parts of the hot path on both cores: ns per operation and bytes/s."""
    need_checkout("`hotpath`", built=True)
    run(
        lambda console: hotpath_run.run(seconds, select, console), hotpath_run.show, as_json, out, (), hotpath_run.WIDTH
    )


def cost(
    as_json: AsJson = False,
    out: Out = OUT,
    loads: Annotated[
        str, typer.Option(help="Loads, separated by commas, such as SET:50x16, SET:16x1:64K, GET95:50x16 (95 % GETs).")
    ] = _COST_LOADS,
    keys: Annotated[
        int | None, typer.Option(min=1, max=10**7, help="Number of keys; by default 100,000, or 10 MB of values.")
    ] = None,
    only: Annotated[Part | None, typer.Option(help="Count only in the core, or only in a real cell.")] = None,
    at: Annotated[Role | None, typer.Option(help="Show and check only this role.")] = None,
    seconds: Annotated[
        float, seconds_option("Length of a load on a cell; a fifth of it for GETs alone.", 0.05)
    ] = cost_run.SECONDS,
    against: Annotated[str, typer.Option(help="Compare with this commit, or this directory of a built checkout.")] = "",
    require: Annotated[
        float | None, typer.Option(min=0, help="Fail if instructions are above this ratio, such as 1.02.")
    ] = None,
    cells: Annotated[
        int, typer.Option(min=1, max=CELLS_MAX, help="Count one of so many cells of a cluster, against a single cell.")
    ] = 1,
) -> None:
    """Count what an operation costs: instructions, system calls, page faults, bytes copied, hashed and written."""
    try:
        asked = list(dict.fromkeys(cost_run.asked(word, keys) for word in loads.split(",")))
    except ValueError as error:
        fail(str(error), 2)
    if only is Part.cell and (in_core := [one for one in asked if isinstance(one, OnMembers)]):
        if loads != _COST_LOADS:
            names = ", ".join(map(cost_run.name_of, in_core))
            fail(f"{names}: HSET and ZADD are counted only in the core, which --only cell leaves out", 2)
        asked = [one for one in asked if one not in in_core]
    if require is not None and (not against and cells == 1 or only is Part.cell):
        fail("--require compares the instructions of two cores: give --against or --cells, and not --only cell", 2)
    if against and not builds.is_checkout(against):
        need_checkout("--against with a commit")
    settings = cost_run.Settings(
        asked, [one.value for one in Part if only in (None, one)], [one.value for one in Role if at in (None, one)],
        seconds, against, cells,
    )  # fmt: skip
    result = run(lambda console: cost_run.run(settings, console), cost_run.show, as_json, out, ())
    if require is not None:
        if why := result["settings"]["skipped"].get("instructions"):
            fail(f"--require needs instructions: {why}", 1)
        if dear := cost_run.dearer(result, require):
            fail(f"instructions above {require:g} of {against or 'a single cell'}: {', '.join(dear)}", 1)
