"""The commands of `fastpaxos-live bench` and `python -m bench`."""

import io
import json
import re
import shutil
import signal
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from enum import StrEnum
from importlib.util import find_spec
from math import inf
from pathlib import Path
from typing import Annotated, Any, NoReturn

import typer
from redis import RedisError
from rich.console import Console

from fastpaxos_live import _busy
from fastpaxos_live.config.cell import ConfigError
from fastpaxos_live.spec.cluster import CELLS_MAX
from fastpaxos_live.testing import HOST, Cell

from .load.generator import Load
from .load.redis_benchmark import KEYS, VALUE_BYTES, LoadError, Shape, _SetupError
from .places import CHECKOUT, PROGRAM
from .report import machine, markdown, paper
from .report import report as report_run
from .report.results import OUT, save
from .runs import against as against_run
from .runs import catchup as catchup_run
from .runs import cells as cells_run
from .runs import churn as churn_run
from .runs import collections as collections_run
from .runs import commands as commands_run
from .runs import cost as cost_run
from .runs import docs as docs_run
from .runs import duels as duels_run
from .runs import failover as failover_run
from .runs import failover_beside, recovery, sweep, table1, workloads
from .runs import hotpath as hotpath_run
from .runs import latency as latency_run
from .runs import load as load_run
from .runs import move as move_run
from .runs import peers as peers_run
from .runs import quick as quick_run
from .runs import reads as reads_run
from .runs import scale as scale_run
from .runs import scripts as scripts_run
from .runs import snapshot as snapshot_run
from .runs import stages as stages_run
from .runs import tls as tls_run
from .runs.cost_core import OnMembers
from .runs.hotpath import HotpathError
from .systems import builds, programs
from .systems.commits import CommitError
from .systems.faults import Fault

AGAIN_S = 0.05
INTERRUPTED = 128 + signal.SIGINT  # typer's exit code
DELAY_MAX_MS = 100  # the default lease is too short for much more
FILE_WIDTH = 132  # columns of the output when it goes to a file
_COST_LOADS = ", ".join(cost_run.LOADS)

app = typer.Typer(
    help="Benchmarks of fastpaxos_live, on this machine.", add_completion=False, pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)


class Client(StrEnum):
    """The load generator for servers that speak RESP, as an option."""

    loadgen = peers_run.LOADGEN
    redis_benchmark = peers_run.REDIS_BENCHMARK


class Beside(StrEnum):
    """The systems that `peers` can compare with, as an option."""

    cell_alone = peers_run.ONE
    redis_alone = "redis alone"
    valkey_alone = "valkey alone"
    redis = "redis"
    valkey = "valkey"
    floor = "floor"
    etcd = "etcd"
    pysyncobj = "pysyncobj"
    zookeeper = "zookeeper"


class Core(StrEnum):
    """The cores, as an option."""

    compiled = "compiled"
    reference = "reference"
    both = "both"


def _milliseconds(text: str) -> float:
    try:
        number = float(str(text).lower().removesuffix("ms"))
    except ValueError:
        number = inf
    if not 0 <= number <= DELAY_MAX_MS:
        raise typer.BadParameter(f"{text!r}: expected milliseconds from 0 to {DELAY_MAX_MS}, such as 1 or 10")
    return number


def _size(text: str) -> int:
    # K is 1024, as in the loads of `peers` and `cost`.
    found = re.fullmatch(r"\+?(\d{1,18}(?:_\d{1,18})*)\s*(?:([km])(?:i?b)?|b?)", str(text).strip().lower())
    if found is None:
        raise typer.BadParameter(f"{text!r}: expected a size such as 100, 4K or 1MiB")
    return int(found[1]) << {None: 0, "k": 10, "m": 20}[found[2]]


class Replicas(StrEnum):
    """Sizes of cells, as an option."""

    three = "3"
    five = "5"
    both = "both"


class Part(StrEnum):
    """The two sources of the counts of `cost`, as an option."""

    core = cost_run.CORE
    cell = cost_run.CELL


class Role(StrEnum):
    """The role of a replica, as an option."""

    master = "master"
    follower = "follower"


@app.callback()
def commands() -> None:
    """Benchmarks of fastpaxos_live."""


AsJson = Annotated[bool, typer.Option("--json", help="Print the result as JSON.")]
Out = Annotated[Path, typer.Option(help="Directory for the result, COMMAND.json.")]
Rounds = Annotated[int | None, typer.Option(min=1, help="Number of rounds; the median is reported.")]
Seconds = Annotated[float | None, typer.Option(min=0.05, help="Length of one measurement, in seconds.")]
Delay = Annotated[
    float, typer.Option(parser=_milliseconds, metavar="MS", help="Round trip between replicas, in ms, such as 1 or 10.")
]
_AllowBusy = Annotated[bool, typer.Option("--allow-busy", help="Write figures of a busy machine, with a remark.")]
_AllowPartial = Annotated[bool, typer.Option("--allow-partial", help="Write tables that lose rows or columns.")]
REDIS = ("redis-benchmark", "redis-server")
# AssertionError: a server did not start.
ERRORS = (CommitError, LoadError, HotpathError, AssertionError, OSError, RedisError)
_DELAYS = (LoadError, AssertionError, TimeoutError, ConnectionError, RedisError)  # a busy machine may cause these


def _run(
    measure: Callable[[Console], dict[str, Any]],
    show: Callable[[dict[str, Any], Console], None],
    as_json: bool,
    out: Path,
    tools: Sequence[str] = REDIS,
    width: int = FILE_WIDTH,
) -> dict[str, Any]:
    """Measure, save, print and return the result; report an error in one line."""
    for tool in tools:
        if shutil.which(tool) is None:
            _fail(f"{tool} is not installed (Debian: apt install redis)", 1)
    logs = Cell._log_output = io.StringIO()
    try:
        builds.require_optimised()
        result = measure(Console(stderr=True))
        save(result, out)
    except ConfigError as error:
        _fail(str(error), 2)
    except ERRORS as error:
        _fail("; ".join([str(error), *_circumstances(error, logs.getvalue(), out)]), 1)
    finally:
        Cell._log_output = None
    if as_json:
        print(json.dumps(result))
    else:
        show(result, Console(width=None if sys.stdout.isatty() else width))
        if busy := machine._busy_remark(result):
            print(f"{busy}, so rates and times are unsteady")
    return result


def _circumstances(error: Exception, logs: str, out: Path) -> Iterator[str]:
    if not logs:  # no cell was running
        return
    if isinstance(error, _DELAYS) and not isinstance(error, _SetupError) and (busy := _busy.remark(_busy.share())):
        yield busy
    with suppress(OSError):
        out.mkdir(parents=True, exist_ok=True)
        (out / "failure.log").write_text(logs, encoding="utf-8")
        yield f"the replicas' last lines are in {out / 'failure.log'}"


def _fail(text: str, code: int) -> NoReturn:
    print(f"bench: {text}", file=sys.stderr)
    raise typer.Exit(code)


def _need_checkout(what: str, built: bool = False) -> None:
    """Fail outside of a checkout; with `built`, also without the packages that `make run` leaves out."""
    if CHECKOUT is None:
        _fail(f"{what} needs a checkout of the source, built with `make build`", 1)
    if built and not find_spec("pytest_benchmark"):
        _fail(f"{what} needs the whole build: run `make build`", 1)


def _integers(text: str) -> list[int]:
    try:
        numbers = [int(word) for word in text.split(",")]
    except ValueError:
        numbers = []
    if not numbers or min(numbers) < 0:
        _fail(f"{text!r}: expected integers separated by commas", 2)
    return numbers


def _sizes(text: str) -> list[int]:
    try:
        return [_size(word) for word in text.split(",")]
    except typer.BadParameter as error:
        _fail(error.message, 2)


def _shapes(text: str) -> list[Shape]:
    found = [re.fullmatch(r"([1-9]\d*)x([1-9]\d*)", word) for word in text.split(",")]
    shapes = [Shape(int(match[1]), int(match[2])) for match in found if match]
    if len(shapes) < len(found):
        _fail(f"{text!r}: expected loads such as 50x16 (clients x depth), separated by commas", 2)
    return shapes


@app.command()
def quick(as_json: AsJson = False, out: Out = OUT, rounds: Rounds = None, seconds: Seconds = None) -> None:
    """Compare both cores and redis-server alone: SET and GET at 1x1, 20x1, 50x16; every write on disk."""
    _run(lambda console: quick_run.run(rounds or 3, seconds or 2.0, console), quick_run.show, as_json, out)


@app.command()
def reads(as_json: AsJson = False, out: Out = OUT, rounds: Rounds = None, seconds: Seconds = None) -> None:
    """Compare GET at a follower and at the master, and SET with and without reads at every replica."""
    _run(lambda console: reads_run.run(rounds or 3, seconds or 0.7, console), reads_run.show, as_json, out, REDIS[:1])


@app.command("commands")
def every_command(
    words: Annotated[list[str] | None, typer.Argument(help="Only rows with such a word: HSET, script.")] = None,
    as_json: AsJson = False,
    out: Out = OUT,
    rounds: Rounds = None,
    redis: Annotated[str, typer.Option(help="Path of redis-server; by default the newest in PATH.")] = "",
) -> None:
    """Compare the processor time of a cell and of Redis for each command, and for what applications send."""
    try:
        wanted = commands_run.chosen(words or [])
    except ValueError as error:
        _fail(str(error), 2)
    _run(
        lambda console: commands_run.run(wanted, rounds or 3, redis, out, console), commands_run.show, as_json, out, ())


@app.command()
def scripts(as_json: AsJson = False, out: Out = OUT, rounds: Rounds = None, seconds: Seconds = None) -> None:
    """Compare a cell and Redis with a Lua script of two calls on one key."""
    _run(lambda console: scripts_run.run(rounds or 3, seconds or 1.0, console), scripts_run.show, as_json, out)


@app.command()
def collections(
    as_json: AsJson = False,
    out: Out = OUT,
    rounds: Rounds = None,
    seconds: Seconds = None,
    members: Annotated[int, typer.Option(min=1000, max=10**8, help="Different members in a load.")] = KEYS,
    count: Annotated[int, typer.Option(min=1000, help="Hashes, and members of a sorted set, for memory.")] = 1_000_000,
    redis: Annotated[str, typer.Option(help="Path of redis-server; by default the newest in PATH.")] = "",
) -> None:
    """Compare a cell and Redis with hashes, lists, sets, sorted sets and streams: speed at 50x16, and memory."""
    _run(
        lambda console: collections_run.run(rounds or 3, seconds or 1.0, members, count, redis, console),
        collections_run.show, as_json, out, REDIS[:1],
    )  # fmt: skip


@app.command()
def tls(as_json: AsJson = False, out: Out = OUT, rounds: Rounds = None, seconds: Seconds = None) -> None:
    """Compare a cell and Redis, both with TLS on all connections."""
    _run(lambda console: tls_run.run(rounds or 3, seconds or 1.0, console), tls_run.show, as_json, out)


@app.command()
def peers(
    as_json: AsJson = False,
    out: Out = OUT,
    quick: Annotated[bool, typer.Option("--quick", help="3 rounds of 0.5 s instead of 5 of up to 2 s.")] = False,
    rounds: Rounds = None,
    seconds: Seconds = None,
    client: Annotated[Client, typer.Option(help="Load generator for the systems that speak RESP.")] = Client.loadgen,
    replicas: Annotated[int, typer.Option(min=1, max=9, help="Size of the compiled cell; others have 3.")] = 3,
    beside: Annotated[list[Beside] | None, typer.Option(help="Compare only with this system; repeatable.")] = None,
    alone: Annotated[bool, typer.Option("--alone", help="Only the cells, and Redis and Valkey each alone.")] = False,
    load: Annotated[str | None, typer.Option(help=f"Separated by commas: {workloads.EXAMPLES}.")] = None,
    delay: Delay = 0.0,
    redis: Annotated[str, typer.Option(help="Path of redis-server; by default the newest in PATH.")] = "",
    valkey: Annotated[str, typer.Option(help="Path of valkey-server; by default the newest in PATH.")] = "",
    etcd: Annotated[str, typer.Option(help="Path of etcd; by default the newest in PATH or from PyPI.")] = "",
    io_threads: Annotated[int, typer.Option(min=1, max=128, help="Of Redis and Valkey alone, for spare cores.")] = 1,
) -> None:
    """Compare a cell with replicated systems (Valkey, Redis, etcd, ZooKeeper, PySyncObj), and with lone servers."""
    rounds = rounds or (3 if quick else 5)
    seconds = seconds or (0.5 if quick else None)
    named = [*(one.value for one in beside or ()), *((peers_run.ONE, *peers_run.ALONE) if alone else ())]
    try:
        loads = workloads.parse(load) if load else []
    except ValueError as error:
        _fail(str(error), 2)
    setup = peers_run.Setup(delay, {"redis": redis, "valkey": valkey, "etcd": etcd}, io_threads)
    _run(
        lambda console: peers_run.run(rounds, seconds, client.value, replicas, named, console, loads, setup),
        peers_run.show, as_json, out, REDIS[:1] if client is Client.redis_benchmark else (),
    )  # fmt: skip


@app.command()
def against(
    commit: Annotated[str, typer.Argument(help="A commit of this repository; it is built next to the checkout.")],
    as_json: AsJson = False,
    out: Out = OUT,
    pairs: Annotated[int, typer.Option(min=1, help="Pairs of fresh cells.")] = 15,
    shapes: Annotated[
        str, typer.Option(help="Loads, separated by commas, such as SET:50x16 or GET:50x1:follower.")
    ] = ",".join(against_run.SHAPES),
    seconds: Seconds = None,
    require: Annotated[
        float | None, typer.Option(min=0, help="Fail if an interval lies wholly below this ratio.")
    ] = None,
) -> None:
    """Compare this checkout, as built now, with another commit: the ratio of rates and its 95 % interval."""
    _need_checkout("`against`")
    try:
        loads = [against_run.asked(word) for word in dict.fromkeys(shapes.split(","))]
    except ValueError as error:
        _fail(str(error), 2)
    result = _run(
        lambda console: against_run.run(commit, pairs, seconds or 0.7, loads, console),
        against_run.show, as_json, out, (),
    )  # fmt: skip
    if require is not None and (slow := against_run.slower(result, require)):
        _fail(f"below {require:g} of {commit}: {', '.join(slow)}", 1)


@app.command()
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
        float, typer.Option(min=0.05, help="Length of a load on a cell; a fifth of it for GETs alone.")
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
        _fail(str(error), 2)
    if only is Part.cell and (in_core := [one for one in asked if isinstance(one, OnMembers)]):
        if loads != _COST_LOADS:
            names = ", ".join(map(cost_run.name_of, in_core))
            _fail(f"{names}: HSET and ZADD are counted only in the core, which --only cell leaves out", 2)
        asked = [one for one in asked if one not in in_core]
    if require is not None and (not against and cells == 1 or only is Part.cell):
        _fail("--require compares the instructions of two cores: give --against or --cells, and not --only cell", 2)
    if against and not cost_run.is_checkout(against):
        _need_checkout("--against with a commit")
    settings = cost_run.Settings(
        asked, [one.value for one in Part if only in (None, one)], [one.value for one in Role if at in (None, one)],
        seconds, against, cells,
    )  # fmt: skip
    result = _run(lambda console: cost_run.run(settings, console), cost_run.show, as_json, out, ())
    if require is not None:
        if why := result["settings"]["skipped"].get("instructions"):
            _fail(f"--require needs instructions: {why}", 1)
        if dear := cost_run.dearer(result, require):
            _fail(f"instructions above {require:g} of {against or 'a single cell'}: {', '.join(dear)}", 1)


class _Beside(StrEnum):
    valkey = "valkey"


@app.command()
def failover(
    as_json: AsJson = False,
    out: Out = OUT,
    times: Annotated[int, typer.Option(min=1, help="How often the master fails.")] = 20,
    fault: Annotated[
        Fault, typer.Option(help="SIGKILL, SIGSTOP, a partition, a hung disk, FAILOVER, or SIGTERM.")
    ] = Fault.kill,
    replicas: Annotated[int, typer.Option(min=3, max=9, help="Size of the cell.")] = 3,
    loaded: Annotated[bool, typer.Option("--loaded", help="Under full write load.")] = False,
    beside: Annotated[_Beside | None, typer.Option(help="Then compare clients in Sentinel mode.")] = None,
    valkey: Annotated[str, typer.Option(help="Path of valkey-server; by default the newest in PATH.")] = "",
    fill: Annotated[int, typer.Option(min=0, metavar="MIB", help="First store that much, as strings of 1 KB.")] = 0,
) -> None:
    """Measure how long writes pause when the master fails. Fail if an acknowledged write is lost."""
    if beside and (fault is not Fault.kill or replicas != 3 or loaded or fill):
        _fail("--beside compares idle, empty cells of three whose master is killed: leave out the other options", 2)

    def measure(console: Console) -> dict[str, Any]:
        program = programs.find("Valkey", "valkey-server", valkey) if beside else None
        if beside and program is None:
            raise LoadError("valkey-server is not installed (conda-forge: valkey-server); --valkey names its path")
        found = failover_run.run(fault, times, replicas, loaded, console, fill)
        return found | {"beside": failover_beside.run(program, times, console)} if program else found

    def show(result: dict[str, Any], console: Console) -> None:
        failover_run.show(result, console)
        if beside:
            failover_beside.show(result, console)

    result = _run(measure, show, as_json, out, ())
    if lost := result["summary"]["lost"] or beside and result["beside"][failover_beside.CELL]["lost"]:
        _fail(f"acknowledged writes are lost: {', '.join(lost[:5])}", 1)


@app.command()
def duels(
    as_json: AsJson = False,
    out: Out = OUT,
    times: Annotated[int, typer.Option(min=1, help="Elections for each cell size.")] = 100,
) -> None:
    """Simulate dueling candidates: how many leases an election takes if all followers time out at once."""
    _run(lambda console: duels_run.run(times, console), duels_run.show, as_json, out, ())


@app.command()
def churn(
    as_json: AsJson = False,
    out: Out = OUT,
    hours: Annotated[float, typer.Option(min=0.01, help="Hours of simulated time.")] = 24.0,
    minutes: Annotated[float, typer.Option(min=0.1, help="Minutes of real time at full load.")] = 10.0,
) -> None:
    """Check for master churn, in a simulated day and at full load. Fail if the master changes without cause."""
    result = _run(lambda console: churn_run.run(hours, minutes, console), churn_run.show, as_json, out, ())
    if wrong := result["wrong"]:
        _fail("; ".join(wrong), 1)


@app.command()
def stalls(
    as_json: AsJson = False,
    out: Out = OUT,
    keys: Annotated[int, typer.Option(min=1000, help="Keys of the largest store; about 100 bytes each.")] = 10_000_000,
) -> None:
    """Measure the longest time to apply one batch while the store grows, expires and is cleared."""
    _need_checkout("`stalls`")
    from .runs import stalls as stalls_run  # imports the probe

    _run(lambda console: stalls_run.run(keys, console), stalls_run.show, as_json, out, ())


@app.command()
def large(
    as_json: AsJson = False,
    out: Out = OUT,
    members: Annotated[int, typer.Option(min=1000, help="Of each collection; up to 60 bytes each.")] = 10_000_000,
) -> None:
    """Measure the longest step of a change, COPY, a snapshot and DEL of a huge collection, and how its cost grows."""
    _need_checkout("`large`")
    from .runs import large as large_run  # imports the probe

    _run(lambda console: large_run.run(members, console), large_run.show, as_json, out, ())


@app.command()
def latency(
    as_json: AsJson = False, out: Out = OUT, rounds: Rounds = None, seconds: Seconds = None, delay: Delay = 0.0
) -> None:
    """Compare one worker's SET with disk and loopback, and p99 with p50 at half of the peak."""
    _run(
        lambda console: latency_run.run(rounds or 5, seconds or 2.0, console, delay),
        latency_run.show, as_json, out, () if delay else REDIS,
    )  # fmt: skip


@app.command()
def load(
    as_json: AsJson = False,
    out: Out = OUT,
    port: Annotated[int | None, typer.Option(min=1, max=65535, help="Port of the server to load.")] = None,
    host: Annotated[str, typer.Option(help="Host of the server to load.")] = HOST,
    rate: Annotated[float, typer.Option(min=0, help="Requests/s to offer; 0: closed loop.")] = 0.0,
    clients: Annotated[int, typer.Option(min=1, max=10_000, help="Connections.")] = 50,
    depth: Annotated[int, typer.Option(min=1, max=10_000, help="Requests that a connection sends at once.")] = 1,
    reads: Annotated[float, typer.Option(min=0, max=1, help="Share of GETs among the requests.")] = 0.0,
    keys: Annotated[int, typer.Option(min=1, max=10**12, help="Number of keys, drawn at random.")] = KEYS,
    value_bytes: Annotated[int, typer.Option(parser=_size, metavar="SIZE", help="Such as 100 or 4K.")] = VALUE_BYTES,
    wait: Annotated[int, typer.Option(min=0, help="End each burst with a WAIT for this number of replicas.")] = 0,
    seconds: Seconds = None,
    compare: Annotated[bool, typer.Option("--compare", help="Compare the generator with redis-benchmark.")] = False,
    rounds: Annotated[int, typer.Option(min=1, help="Rounds of --compare.")] = 3,
) -> None:
    """Load a server, in a closed loop or at a fixed rate, and record a histogram of latencies.

    It overwrites the keys from key:000000000000 on, and leaves them there. It has no password and no TLS.
    """
    if (port is None) != compare:
        _fail("give either --port or --compare", 2)
    length = seconds or 2.0
    if port is None:
        _run(lambda console: load_run.compare(rounds, length, console), load_run.show_compared, as_json, out)
        return
    asked = Load(Shape(clients, depth), reads, value_bytes, keys, rate, wait)
    _run(lambda console: load_run.run(host, port, asked, length, console), load_run.show, as_json, out, ())


@app.command("table1")
def table1_(
    as_json: AsJson = False,
    out: Out = OUT,
    quick: Annotated[bool, typer.Option("--quick", help="3 rounds of 1 s instead of 5 of 5 s.")] = False,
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
) -> None:
    """Measure the paper's table 1 on both cores and compare with its figures of 2006."""
    settings = table1.Settings(
        [3, 5] if replicas is Replicas.both else [int(replicas.value)],
        rounds or (3 if quick else 5),
        seconds or (1.0 if quick else 5.0),
        database_mb << 20,
        [line for line in paper.TABLE_1 if line.snapshot_ratio is not None or not only_snapshots],
        not no_snapshots,
        1 if quick else table1.SNAPSHOTS,
    )
    _run(lambda console: table1.run(settings, console), table1.show, as_json, out, REDIS[:1])


@app.command("sweep")
def sweep_(
    as_json: AsJson = False,
    out: Out = OUT,
    quick: Annotated[bool, typer.Option("--quick", help="A small grid, in at most 3 minutes.")] = False,
    rounds: Annotated[int | None, typer.Option(min=1, help="Fresh cells for each setting.")] = None,
    seconds: Seconds = None,
    batch_bytes: Annotated[str | None, typer.Option(help="Batch limits, such as 4K,1M.")] = None,
    window: Annotated[str | None, typer.Option(help="Batches in flight, separated by commas; 0 adapts.")] = None,
    fsync: Annotated[str | None, typer.Option(help="Fsync policies, separated by commas.")] = None,
    value_bytes: Annotated[str | None, typer.Option(help="Value sizes, such as 100,4K.")] = None,
    load: Annotated[str | None, typer.Option(help="Loads, such as 1x1,50x16: clients x depth.")] = None,
    core: Annotated[Core | None, typer.Option(help="The cells' core; by default both, with --quick compiled.")] = None,
    twice: Annotated[bool, typer.Option("--twice", help="A control: measure the first setting as two.")] = False,
    delay: Delay = 0.0,
) -> None:
    """Compare batch limits, windows and fsync policies: throughput and p99 with intervals, and what to choose."""
    grid = sweep.QUICK if quick else sweep.FULL
    grid = sweep.Grid(
        _sizes(batch_bytes) if batch_bytes else grid.batch_bytes,
        _integers(window) if window else grid.window,
        [word.strip() for word in fsync.split(",")] if fsync else grid.fsync,
        _sizes(value_bytes) if value_bytes else grid.value_bytes,
        _shapes(load) if load else grid.shapes,
        grid.cores if core is None else list(sweep.CORES) if core is Core.both else [core.value],
        twice,
    )
    seconds = seconds or (0.3 if quick else 0.5)
    limit_s = sweep.QUICK_S if quick and not rounds else inf
    count = rounds or (10 if quick else 6)
    result = _run(
        lambda console: sweep.run(grid, count, seconds, console, delay, limit_s), sweep.show, as_json, out, ()
    )
    try:
        drawn = report_run.pictures(result, out)
    except report_run.ReportError as error:
        print(f"no pictures: {error}", file=sys.stderr)
    else:
        print(*(f"picture: {path}" for path in drawn), sep="\n", file=sys.stderr)


@app.command("recovery")
def recovery_(
    as_json: AsJson = False,
    out: Out = OUT,
    keys: Annotated[
        int, typer.Option(min=1, help="Number of keys; the reference core gets a tenth, at most 100,000.")
    ] = 1_000_000,
    rounds: Rounds = None,
) -> None:
    """Measure start-up time and memory with many keys, and compare with redis-server."""
    _run(lambda console: recovery.run(keys, rounds or 3, console), recovery.show, as_json, out)


@app.command()
def snapshot(
    as_json: AsJson = False,
    out: Out = OUT,
    megabytes: Annotated[str, typer.Option(help="Sizes of the store in MB, separated by commas.")] = "100,1000",
    pairs: Annotated[int, typer.Option(min=1, help="Pairs of windows, with snapshots and without.")] = 9,
    load: Annotated[str, typer.Option(help="Loads, such as 50x1,50x16: clients x depth.")] = "50x1",
    seconds: Seconds = None,
) -> None:
    """Compare the p99 of writes while replicas take snapshots with the p99 at other times."""
    sizes = _integers(megabytes)
    _run(
        lambda console: snapshot_run.run(sizes, _shapes(load), pairs, seconds or 10.0, console),
        snapshot_run.show, as_json, out, (),
    )  # fmt: skip


@app.command()
def scale(
    as_json: AsJson = False,
    out: Out = OUT,
    quick: Annotated[bool, typer.Option("--quick", help="Fewer and smaller points, 1 round of 1 s each.")] = False,
    rounds: Rounds = None,
    seconds: Seconds = None,
    cells: Annotated[
        str | None, typer.Option(help="Instead count work and traffic in clusters, such as 1,2,8,32, for cells.json.")
    ] = None,
) -> None:
    """Measure speed, memory, starts and snapshots while keys, values, connections or replicas grow, each alone.

    With --cells, count a master's work and the traffic between cells; --quick then leaves out instructions.
    """
    if cells is not None:
        sizes = sorted({*_integers(cells)})
        if not 1 <= sizes[0] <= sizes[-1] <= CELLS_MAX:
            _fail(f"{cells!r}: a cluster has from 1 to {CELLS_MAX} cells", 2)
        if rounds:
            _fail("--cells counts once: leave out --rounds", 2)
        length = seconds or (1.0 if quick else 2.0)
        _run(lambda console: cells_run.run(sizes, length, not quick, console), cells_run.show, as_json, out, ())
        return
    axes, centre = scale_run.QUICK if quick else scale_run.FULL, scale_run.Point()
    rounds = rounds or (1 if quick else 3)
    seconds = seconds or (1.0 if quick else 3.0)
    _run(lambda console: scale_run.run(axes, centre, rounds, seconds, console), scale_run.show, as_json, out, ())


@app.command()
def move(
    as_json: AsJson = False,
    out: Out = OUT,
    times: Annotated[int, typer.Option(min=1, help="Moves, to and fro, for each kind of data.")] = 11,
    data: Annotated[str, typer.Option(help="Kinds of data, separated by commas.")] = ",".join(move_run.CASES),
    members: Annotated[int, typer.Option(min=1, max=10**8, help="Members of the list.")] = 1_000_000,
    mib: Annotated[int, typer.Option(min=1, max=4096, help="MiB of large values that are overwritten.")] = 64,
    snapshots: Annotated[
        bool, typer.Option("--snapshots", help="Keep automatic snapshots also while large values are overwritten.")
    ] = False,
) -> None:
    """Measure how long writes pause when slots move to another cell, and the source's extra memory."""
    try:
        chosen = move_run.cases([word.strip() for word in data.split(",")], members, mib, snapshots)
    except ValueError as error:
        _fail(str(error), 2)
    _run(lambda console: move_run.run(chosen, times, console), move_run.show, as_json, out, ())


@app.command()
def catchup(
    as_json: AsJson = False,
    out: Out = OUT,
    writes: Annotated[int, typer.Option(min=1, help="Writes of 100 bytes that the replica misses.")] = 1_000_000,
    rounds: Rounds = None,
    seconds: Seconds = None,
) -> None:
    """Measure how long a replica takes to catch up under load, and the p99 of clients meanwhile."""
    _run(
        lambda console: catchup_run.run(writes, rounds or 3, seconds or 10.0, console),
        catchup_run.show, as_json, out, (),
    )  # fmt: skip


@app.command()
def hotpath(
    as_json: AsJson = False,
    out: Out = OUT,
    seconds: Annotated[float, typer.Option(min=0.001, help="Length of one benchmark.")] = 0.5,
    select: Annotated[str, typer.Option("--select", "-k", help="Only these benchmarks, as pytest's -k.")] = "",
) -> None:
    """Measure single parts of the hot path on both cores: ns per operation and bytes/s."""
    _need_checkout("`hotpath`", built=True)
    _run(
        lambda console: hotpath_run.run(seconds, select, console), hotpath_run.show, as_json, out, (), hotpath_run.WIDTH
    )


@app.command()
def stages(as_json: AsJson = False, out: Out = OUT, seconds: Seconds = None) -> None:
    """Measure where the master's loop spends its time under SET 50x16."""
    _run(lambda console: stages_run.run(seconds or 5.0, console), stages_run.show, as_json, out, REDIS[:1])


@app.command()
def report(
    files: Annotated[list[Path] | None, typer.Argument(help="Results, or directories of them.")] = None,
    out: Annotated[Path, typer.Option(help="Directory for report.html and the PNGs.")] = OUT,
) -> None:
    """Make one page (it opens without a network) and PNGs from result files; compare runs of the same kind."""
    try:
        written = report_run.make(files or [OUT], out)
    except report_run.ReportError as error:
        _fail(str(error), 1)
    print(f"{written[0]}, with its figures in {out / report_run.FIGURES}")


@app.command()
def tables(
    files: Annotated[list[Path] | None, typer.Argument(help="Results, or directories of them.")] = None,
    out: Annotated[Path, typer.Option(help="Directory for throughput.png and sweep.png.")] = OUT,
    into: Annotated[list[Path] | None, typer.Option(help="Replace the marked tables of this page; repeatable.")] = None,
    allow_busy: _AllowBusy = False,
    allow_partial: _AllowPartial = False,
) -> None:
    """Make the Markdown tables and the pictures of the documentation from the newest results."""

    def check(made: dict[str, str]) -> None:
        if objections := list(markdown._objections(into or (), out, made, allow_busy, allow_partial)):
            _fail("\n  ".join(["no page or picture was changed:", *objections]), 1)

    try:
        made = markdown.make(files or [OUT], out, docs_run.SHOWS, check)
        for page in into or ():
            stale = markdown.put(page, made)
            if len(stale) == len(markdown.PLACE.findall(markdown._text_of(page))):
                print(f"{page}: unchanged, for lack of a result: {', '.join(stale)}")
            else:
                print(f"{page}: updated" + (f", except for lack of a result: {', '.join(stale)}" if stale else ""))
    except report_run.ReportError as error:
        _fail(str(error), 1)
    if not into:
        print(*(f"<!-- bench: {name} -->\n{table}\n<!-- end -->" for name, table in made.items()), sep="\n\n")


@app.command()
def docs(
    only: Annotated[list[str] | None, typer.Option(help="Run only these commands, such as peers,stages.")] = None,
    out: Annotated[Path, typer.Option(help="Directory for the results.")] = OUT / "docs",
    pages: Annotated[Path | None, typer.Option(help="Another directory with README.md and docs/.")] = None,
    allow_busy: _AllowBusy = False,
    allow_partial: _AllowPartial = False,
) -> None:
    """Measure all that the documentation shows, and write its tables and pictures."""
    _need_checkout("`docs`")
    root = pages or CHECKOUT or Path()
    try:
        lines = docs_run.chosen(only or ())
    except ValueError as error:
        _fail(str(error), 2)
    marked = [page for page in (root / "README.md", *sorted(root.glob("docs/*.md"))) if markdown._has_places(page)]
    if not marked:
        _fail(f"{root} has no page with a place for a table", 2)
    if not allow_busy and (busy := _busy.remark(machine._busy_share())):  # rather than after all measurements
        _fail(f"{busy}, so nothing was measured or changed (--allow-busy goes on, and marks the tables)", 1)
    places = [out / "-".join(word.lstrip("-") for word in line if "," not in word) for line in lines]

    def execute(line: list[str]) -> bool:
        if (code := app([*line, "--out", str(places[lines.index(line)])], standalone_mode=False)) == INTERRUPTED:
            raise typer.Exit(code)
        return not code

    failed = docs_run.run(lines, execute, Console(stderr=True))
    lacking = {line.split()[0] for line in failed}  # several commands may share a table
    files = (at / f"{'cells' if '--cells' in line else line[0]}.json" for at, line in zip(places, lines, strict=True))
    if found := [file for file, line in zip(files, lines, strict=True) if line[0] not in lacking]:
        try:
            tables(found, root / "docs", marked, allow_busy, allow_partial)
        except typer.Exit:
            print(f"bench: `tables {out}/* --out {root / 'docs'} --into PAGE` uses these results", file=sys.stderr)
            if not failed:
                raise
    if failed:
        _fail(f"these failed, and their tables are as before: {'; '.join(failed)}", 1)


def _interrupted_again(unraisable: Any) -> None:
    """Repeat an interrupt that Python dropped because it hit a finalizer (redis-py has some)."""
    if issubclass(unraisable.exc_type, KeyboardInterrupt | SystemExit):
        # Not a timer thread: starting one waits for it, and an interrupt that arrives within this hook is lost, too.
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        signal.setitimer(signal.ITIMER_REAL, AGAIN_S)
    else:
        sys.__unraisablehook__(unraisable)


def main(arguments: Sequence[str] | None = None, program: str = PROGRAM) -> None:
    """Run the command line. SIGTERM ends it as Ctrl-C does, with all children."""
    handler = signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    hook, sys.unraisablehook = sys.unraisablehook, _interrupted_again
    try:
        app(arguments, prog_name=program)
    finally:
        signal.signal(signal.SIGTERM, handler)
        sys.unraisablehook = hook


if __name__ == "__main__":
    main()
