"""The commands that compare settings and cores: `sweep`, `table1`, `quick` and `latency`."""

import re
import shlex
import shutil
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from enum import StrEnum
from functools import partial
from math import inf
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.console import Console

from fastpaxos_live.cli import choices
from fastpaxos_live.text import quoted

from ..load.redis_benchmark import Shape
from ..load.workload import Workload
from ..report import kinds, overviews, paper, screen
from ..report import report as report_run
from ..report.results import OUT
from ..runs import commits as commits_run
from ..runs import latency as latency_run
from ..runs import quick as quick_run
from ..runs import sweep, table1
from ..runs.windows import Deployment
from ..systems.contestants import CORES
from ..systems.guest import Visit
from . import targets
from .options import (
    AsJson,
    Clients,
    Delay,
    Depth,
    Out,
    Proxy,
    Rounds,
    Seconds,
    Sync,
    Witness,
    load_of,
    parse_integers,
    parse_latency,
    parse_shapes,
    parse_sizes,
)
from .running import REDIS, fail, run

QUICK_ROUNDS = 6  # a quick sweep of a large grid shortens its windows, to have time for about so many
QUICK_ROUNDS_MAX = 30

BatchRequests = Annotated[
    str | None, typer.Option(help="Batch limits in requests; 0 is none. By default 1,10,100,1000.")
]
Rates = Annotated[
    str | None, typer.Option(help="Requests/s to offer afterwards; 0 is none. By default parts of the peak.")
]
P99 = Annotated[
    float, typer.Option(parser=parse_latency, metavar="MS", help="The aim for --rate, or for the offered rates.")
]
Explain = Annotated[bool, typer.Option("--explain", help="Print all tables, and how they were measured.")]
Program = Annotated[
    str, typer.Option("--run", metavar="PROGRAM", help="Your own load: a command line with {host} and {port}.")
]


class Core(StrEnum):
    """The cores, as an option."""

    compiled = "compiled"
    reference = "reference"
    cython = "cython"
    python = "python"
    both = "both"


class Replicas(StrEnum):
    """Sizes of cells, as an option."""

    three = "3"
    five = "5"
    both = "both"


def sweep_(
    as_json: AsJson = False,
    out: Out = OUT,
    quick: Annotated[bool, typer.Option("--quick", help="A small grid, within 3 minutes.")] = False,
    rounds: Annotated[int | None, typer.Option(min=1, help="Measurements of each setting.")] = None,
    seconds: Seconds = None,
    batch_bytes: Annotated[str | None, typer.Option(help="Batch limits in bytes, such as 4KiB,1MiB.")] = None,
    window: Annotated[str | None, typer.Option(help="Batches in flight, separated by commas; 0 adapts.")] = None,
    fsync: Annotated[str | None, typer.Option(help="Fsync policies or always+mark, separated by commas.")] = None,
    value_bytes: Annotated[str | None, typer.Option(help="Value sizes, such as 100,4KiB.")] = None,
    load: Annotated[str | None, typer.Option(help="Loads, such as 1x1,50x16: clients x pipeline.")] = None,
    core: Annotated[Core | None, typer.Option(help="The cells' core; by default both, with --quick compiled.")] = None,
    twice: Annotated[bool, typer.Option("--twice", help="A control: measure the first setting as two.")] = False,
    delay: Delay = 0.0,
    sync: Sync = 0.0,
    address: targets.AddressArgument = "",
    batch_requests: BatchRequests = None,
    io_threads: Annotated[str | None, typer.Option(help="Numbers of I/O threads, such as 1,2,4.")] = None,
    rates: Rates = None,
    p99: P99 = sweep.P99_MS,
    workload: targets.WorkloadName = "",
    command: targets.Commands = None,
    reads: targets.Reads = None,
    keys: targets.Keys = None,
    zipf: targets.Zipf = None,
    rate: targets.Rate = None,
    threads: targets.Threads = None,
    program: Program = "",
    config: targets.Config = None,
    password_file: targets.PasswordFile = None,
    tls_dir: targets.TlsDir = None,
    allow_settings: targets.AllowSettings = False,
    allow_relaxed_fsync: targets.AllowRelaxed = False,
    allow_unconfined: targets.AllowUnconfined = False,
    clients: Clients = None,
    depth: Depth = None,
    overlap: targets.Overlap = None,
    explain: Explain = False,
    proxy: Proxy = False,
    witness: Witness = False,
) -> None:
    """Compare batch limits and fsync policies: curves of throughput and p99, and advice.

    It starts its own cell. With an address or --config it measures a running one, whose settings return by themselves.
    """
    allowed, deployed = (allow_settings, allow_relaxed_fsync, allow_unconfined), Deployment(delay, proxy, witness)
    visit = _checked(targets.visit_of(address, config, password_file, tls_dir, *allowed), deployed, bool(core or sync))
    given = {"keys": keys, "zipf": zipf, "rate": rate, "threads": threads}
    asked = targets.workload_of(workload, command, reads, **given, overlap=overlap, clients=clients)
    load = _loads(load, clients, depth, asked)
    _check_program(program, bool(program and (asked or load or value_bytes or rates and _offers(rates, p99))), core)
    usual = _usual(sweep.QUICK if quick or visit else sweep.FULL, asked, bool(workload or command))
    grid = sweep.Grid(
        parse_sizes(batch_bytes) if batch_bytes else (),
        parse_integers(window) if window else (),
        [word.strip() for word in fsync.lower().split(",")] if fsync else () if visit else usual.fsync,
        parse_sizes(value_bytes) if value_bytes else usual.value_bytes,
        parse_shapes(load) if load else usual.shapes,
        _cores(core, sweep.QUICK.cores if program else usual.cores), twice,
        batch_requests=parse_integers(batch_requests) if batch_requests else (),
        io_threads=parse_integers(io_threads) if io_threads else (),
        ladders=0 if batch_bytes or batch_requests or io_threads else usual.ladders,
        workload=asked, program=program,
    )  # fmt: skip
    seconds = seconds or (_quick_seconds(replace(grid, fsync=grid.fsync or usual.fsync)) if quick else 0.5)
    count, limit_s = rounds or (QUICK_ROUNDS_MAX if quick else 6), sweep.QUICK_S if quick and not rounds else inf
    offers = None if program else sweep.Offers((), p99) if asked and asked.rate else _offers(rates, p99)
    options = _words(command, overlap, workload=workload or None, reads=reads, **given)
    measure = partial(_sweep, visit, grid, count, seconds, deployed, limit_s, offers, workload, options)
    draw_pictures(run(measure, _shown(quick, explain), as_json, out, (), sync_ms=sync), out)


def _checked(visit: Visit | None, deployed: Deployment, has_own_options: bool) -> Visit | None:
    if visit and (has_own_options or deployed != Deployment()):
        fail("--core, --delay, --sync, --proxy and --witness are for the sweep's own cell, not for a running one", 2)
    return visit


def _loads(load: str | None, clients: int | None, depth: int | None, asked: Workload | None) -> str:
    if load and re.search(r"x\d+:", load):
        fail(f"{load!r}: give the size of values apart, as in --load 50x16 --value-bytes 4KiB", 2)
    return load_of(load, clients, depth, asked.shape if asked else Shape(50, 1))


def _shown(quick: bool, explain: bool) -> Callable[[dict[str, Any], Console], None]:
    return screen.show if quick and not explain else partial(sweep.show, explains=explain)


def _words(commands: Sequence[str] | None, overlap: bool | None = None, **options: str | float | None) -> list[str]:
    """Return the options of a workload as they are typed."""
    pairs = [*(("command", one) for one in commands or ()), *options.items()]
    texts = ((name, f"{value:.12g}" if isinstance(value, float) else value) for name, value in pairs)
    words = [word for name, text in texts if text is not None for word in (f"--{name}", str(text))]
    return words if overlap is None else [*words, "--overlap" if overlap else "--no-overlap"]


def _usual(grid: sweep.Grid, asked: Workload | None, has_own_shape: bool) -> sweep.Grid:
    """Return what a sweep of that workload tries where no option says otherwise."""
    if asked and has_own_shape:
        grid = replace(grid, shapes=[asked.shape], value_bytes=[asked.value_bytes], cores=sweep.QUICK.cores)
    if asked and not asked.may_write:  # no policy and no limit can make a difference
        grid = replace(grid, fsync=grid.fsync[:1], ladders=0)
    return grid


def _quick_seconds(grid: sweep.Grid) -> float:
    points = sum(len(grid.settings(load)) for load in grid.loads())
    return round(min(0.25, max(0.05, sweep.QUICK_S / QUICK_ROUNDS / points)), 2)


def _offers(rates: str | None, p99: float) -> sweep.Offers | None:
    offered = [rate for rate in parse_integers(rates) if rate] if rates else ()
    return None if rates and not offered else sweep.Offers(offered, p99)


def _sweep(
    visit: Visit | None,
    grid: sweep.Grid,
    rounds: int,
    seconds: float,
    deployed: Deployment,
    limit_s: float,
    offers: sweep.Offers | None,
    workload: str,
    options: Sequence[str],
    console: Console,
) -> dict[str, Any]:
    if visit:
        return sweep.visit_cell(visit, grid, rounds, seconds, console, limit_s, offers)
    result = sweep.run(grid, rounds, seconds, console, deployed, limit_s, offers)
    result["settings"] |= {"workload_file": workload} if workload else {}
    result["settings"] |= {"workload_options": shlex.join(options)} if options else {}
    return result


def _cores(core: Core | None, usual: Sequence[str]) -> Sequence[str]:
    return usual if core is None else list(CORES) if core is Core.both else [choices.Core(core).role]


def _check_program(line: str, has_other_load: bool, core: Core | None) -> None:
    if not line:
        return
    if has_other_load or core not in (None, Core.compiled, Core.cython):
        fail("--run brings its own load, and needs the compiled core: leave out the options for loads and cores", 2)
    try:
        words = shlex.split(line)
    except ValueError:
        fail("--run has a quote that is not closed", 2)
    if not words or shutil.which(words[0]) is None:
        fail(f"--run: there is no program {quoted(words[0] if words else '')}; for a pipe or the like, use sh -c", 2)


def draw_pictures(result: dict[str, Any], out: Path) -> None:
    """Write the pictures of a result, and name those that sum it up."""
    sys.stdout.flush()
    try:
        report_run.pictures(result, out)
        drawn = overviews.draw(_drawable(result), out / report_run.FIGURES)
    except (report_run.ReportError, OSError) as error:
        print(f"no pictures: {error}; `bench report` can draw them later", file=sys.stderr)
    else:
        lines = [f"picture: {path}" for path in drawn] or ["no picture: too few samples; use more --seconds"]
        print(*lines, sep="\n", file=sys.stderr)


def _drawable(result: dict[str, Any]) -> dict[str, Any]:
    """Return the result without the cores of a sweep that have too few samples for any curve."""

    def has_curves(core: str) -> bool:
        rows = [row for row in result["rows"] if row["core"] == core]
        return bool(kinds.sweep_panels(result, core) or kinds.sweep_curves(rows))

    if result["kind"] != "sweep":
        return result
    cores = [*filter(has_curves, {row["core"] for row in result["rows"]})]
    return result | {"rows": [row for row in result["rows"] if row["core"] in cores]}


def table1_(
    as_json: AsJson = False,
    out: Out = OUT,
    quick: Annotated[bool, typer.Option("--quick", help="Up to 3 rounds of up to 1 s, in about 90 s.")] = False,
    replicas: Annotated[Replicas, typer.Option(help="Size of the cells.")] = Replicas.both,
    rounds: Rounds = None,
    seconds: Seconds = None,
    database_mb: Annotated[int, typer.Option(min=1, help="Size of the database, as in the paper.")] = 100,
    only_snapshots: Annotated[
        bool, typer.Option("--only-snapshots", help="Only the rows that the paper measures with a snapshot.")
    ] = False,
    no_snapshots: Annotated[
        bool, typer.Option("--no-snapshots", help="Skip the measurements with snapshots, which take longest.")
    ] = False,
    delay: Delay = 0.0,
    sync: Sync = 0.0,
) -> None:
    """Measure the paper's table 1 and its latencies on both cores, beside the figures of 2006."""
    settings = table1.Settings(
        [3, 5] if replicas is Replicas.both else [int(replicas.value)],
        rounds or (3 if quick else 5),
        seconds or (1.0 if quick else 5.0),
        database_mb << 20,
        [line for line in paper.TABLE_1 if line.snapshot_ratio is not None or not only_snapshots],
        not no_snapshots,
        1 if quick else table1.SNAPSHOTS,
        whole=not quick or only_snapshots,
        limit_s=table1.QUICK_S if quick and not (rounds or seconds or only_snapshots) else inf,
        file_bytes=table1.QUICK_FILE_BYTES if quick else table1.FILE_BYTES,
        delay_ms=delay,
    )
    draw_pictures(run(lambda console: table1.run(settings, console), table1.show, as_json, out, (), sync_ms=sync), out)


def quick(as_json: AsJson = False, out: Out = OUT, rounds: Rounds = None, seconds: Seconds = None) -> None:
    """Compare both cores and redis-server alone: SET and GET at 1x1, 20x1, 50x16; every write on disk."""
    run(lambda console: quick_run.run(rounds or 3, seconds or 2.0, console), quick_run.show, as_json, out)


def latency(
    as_json: AsJson = False,
    out: Out = OUT,
    rounds: Rounds = None,
    seconds: Seconds = None,
    delay: Delay = 0.0,
    sync: Sync = 0.0,
    commits: Annotated[
        bool, typer.Option("--commits", help="Instead, count the commits that commands, scripts and jobs wait for.")
    ] = False,
) -> None:
    """Measure the latency of a lone SET, of GETs beside writers, and at half of the peak; Redis's, too."""
    if commits:
        if not delay and not sync:
            delay, sync = commits_run.DELAY_MS, commits_run.SYNC_MS
        if not sync:
            fail("--commits needs emulated disks: add --sync, or leave out --delay", 2)
        measure = partial(commits_run.run, rounds or commits_run.SAMPLES, delay)
        run(measure, commits_run.show, as_json, out, (), sync_ms=sync)
        return
    run(
        lambda console: latency_run.run(rounds or 5, seconds or 2.0, console, delay),
        latency_run.show, as_json, out, () if delay or sync else REDIS, sync_ms=sync,
    )  # fmt: skip
