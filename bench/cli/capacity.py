"""The commands that measure a cell as it grows, restarts, takes snapshots and moves slots."""

from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from fastpaxos_live.cli.access import reach
from fastpaxos_live.cli.choices import seconds_option
from fastpaxos_live.spec.cluster import CELLS_MAX
from fastpaxos_live.testing import HOST
from fastpaxos_live.text import Address

from ..load.redis_benchmark import KEYS, VALUE_BYTES, Shape
from ..load.workload import filled
from ..report.results import OUT
from ..runs import catchup as catchup_run
from ..runs import cells as cells_run
from ..runs import load as load_run
from ..runs import move as move_run
from ..runs import past as past_run
from ..runs import reads as reads_run
from ..runs import recovery
from ..runs import scale as scale_run
from ..runs import snapshot as snapshot_run
from . import targets
from .options import (
    AsJson,
    Clients,
    Depth,
    OneLoad,
    Out,
    Rounds,
    Seconds,
    load_of,
    parse_integers,
    parse_shapes,
    parse_size,
    shape_of,
)
from .running import REDIS, fail, run, warn
from .settings import draw_pictures as draw

DRAWN_S = 5.0  # a shorter load gets no picture


def load(
    as_json: AsJson = False,
    out: Out = OUT,
    port: Annotated[int | None, typer.Option(min=1, max=65535, help="Port of the server to load.")] = None,
    host: Annotated[str, typer.Option(help="Host of the server to load.")] = HOST,
    rate: Annotated[float, typer.Option(min=0, help="Requests/s to offer; 0: closed loop.")] = 0.0,
    clients: Annotated[int, typer.Option(min=1, max=10_000, help="Connections.")] = 50,
    depth: Depth = 1,
    reads: Annotated[float, typer.Option(min=0, max=1, help="Share of GETs among the requests.")] = 0.0,
    keys: Annotated[int, typer.Option(min=1, max=10**12, help="Number of keys, drawn at random.")] = KEYS,
    value_bytes: Annotated[
        int, typer.Option(parser=parse_size, metavar="SIZE", help="Such as 100 or 4KiB.")
    ] = VALUE_BYTES,
    wait: Annotated[int, typer.Option(min=0, help="End each burst with a WAIT for this number of replicas.")] = 0,
    seconds: Seconds = None,
    compare: Annotated[bool, typer.Option("--compare", help="Compare the generator with redis-benchmark.")] = False,
    rounds: Annotated[int, typer.Option(min=1, help="Rounds of --compare.")] = 3,
    address: targets.AddressArgument = "",
    workload: targets.WorkloadName = "",
    command: targets.Commands = None,
    zipf: targets.Zipf = None,
    threads: targets.Threads = None,
    prefix: Annotated[str, typer.Option(help="Put this before each key that the requests name.")] = "",
    fill: Annotated[
        bool, typer.Option("--fill/--no-fill", help="First write the workload's data; that of --reads only if given.")
    ] = True,
    config: targets.Config = None,
    password_file: targets.PasswordFile = None,
    tls_dir: targets.TlsDir = None,
    context: typer.Context = None,  # type: ignore[assignment]
    strict: Annotated[bool, typer.Option("--strict", help="Fail if a request fails or gets no reply.")] = False,
    load: OneLoad = "",
    seed: Annotated[int | None, typer.Option(min=0, help="Draw the keys of the run that printed this.")] = None,
    warm_up: Annotated[float | None, seconds_option("First run for so long without measuring.", 0.05)] = None,
    overlap: targets.Overlap = None,
) -> None:
    """Load a server or a cluster, in a closed loop or at a fixed rate, and record a histogram of latencies.

    It overwrites the keys that its requests name, by default those from key:000000000000 on, and leaves them there.
    Options replace the values of a --workload. It reconnects, and fails if its server does not come back.
    """
    if bool(port or address or config) == compare or port and address:
        fail("give either --port or --compare, or else an address or --config", 2)
    length = seconds or 2.0
    if compare:
        run(lambda console: load_run.compare(rounds, length, console), load_run.show_compared, as_json, out)
        return
    is_typed = partial(_is_typed, context)

    def typed(name: str, value: Any) -> Any:
        return None if context and workload and not is_typed(name) else value

    asked = targets.workload_of(
        workload, command, reads or None, zipf=zipf, threads=threads, rate=typed("rate", rate),
        keys=typed("keys", keys), value_bytes=typed("value_bytes", value_bytes), overlap=overlap,
        clients=typed("clients", clients),
    )  # fmt: skip
    assert asked is not None
    parts = (part if is_typed(name) or not context else None for name, part in (("clients", clients), ("depth", depth)))
    shape = shape_of(load, next(parts), next(parts), asked.shape)
    # The server may be somebody's, so plain GETs write to it only on request.
    asked = replace(filled(asked) if is_typed("fill") else asked, shape=shape)
    asked = asked.below(prefix) if prefix else asked
    asked = asked if fill else asked.without_data()
    with targets.refusing():
        addresses, login = reach(address, config, password_file, tls_dir)
        places = [_address(host, port)] if port else login.addresses(addresses)
    measure = partial(load_run.run_workload, places, login, asked, length, wait, seed=seed, warm_up_s=warm_up or 0.0)
    _judge_load(_drawn(run(measure, load_run.show, as_json, out, ()), out), bool(reads) and not asked.fill, strict)


def _address(host: str, port: int) -> Address:
    if "@" in host:
        fail("--host takes a host without a user or a password: use --password-file", 2)
    return Address(host, port)


def _drawn(result: dict[str, Any], out: Path) -> dict[str, Any]:
    if result["settings"]["seconds"] >= DRAWN_S:
        draw(result, out)
    return result


def _is_typed(context: typer.Context | None, name: str) -> bool:
    source = context.get_parameter_source(name) if context else None
    return source is not None and source.name != "DEFAULT"


def _judge_load(result: dict[str, Any], lacks_fill: bool, strict: bool) -> None:
    if lacks_fill and result["misses"]:
        warn(f"{result['misses']:,} GETs found no value; --fill first writes up to 1 GiB of keys")
    failures = load_run.failures(result)
    if failures and result["is_server_gone"]:
        fail(f"the server stopped answering and did not come back: {failures}", 1)
    if failures and strict:
        fail(failures, 1)
    if failures:
        warn(f"{failures} (with --strict, the run would fail)")


def reads(as_json: AsJson = False, out: Out = OUT, rounds: Rounds = None, seconds: Seconds = None) -> None:
    """Compare GET at a follower and at the master, and SET with and without reads at every replica."""
    run(lambda console: reads_run.run(rounds or 3, seconds or 0.7, console), reads_run.show, as_json, out, REDIS[:1])


def recovery_(
    as_json: AsJson = False,
    out: Out = OUT,
    keys: Annotated[
        int, typer.Option(min=1, help="Number of keys; the reference core gets a tenth, at most 100,000.")
    ] = 1_000_000,
    rounds: Rounds = None,
    past: Annotated[bool, typer.Option("--past", help="Instead, measure the archiver, deletions and undo.")] = False,
) -> None:
    """Measure start-up time and memory with many keys, and compare with redis-server."""
    if past:
        run(partial(past_run.run, keys, ""), past_run.show, as_json, out)
        return
    run(lambda console: recovery.run(keys, rounds or 3, console), recovery.show, as_json, out)


def snapshot(
    as_json: AsJson = False,
    out: Out = OUT,
    megabytes: Annotated[str, typer.Option(help="Sizes of the store in MB, separated by commas.")] = "100,1000",
    pairs: Annotated[int, typer.Option(min=1, help="Pairs of windows, with snapshots and without.")] = 9,
    load: Annotated[str, typer.Option(help="Loads, such as 50x1,50x16: clients x pipeline.")] = "50x1",
    seconds: Seconds = None,
    clients: Clients = None,
    depth: Depth = None,
) -> None:
    """Compare the p99 of writes while replicas take snapshots with the p99 at other times."""
    sizes = parse_integers(megabytes)
    load = load_of("" if load == "50x1" else load, clients, depth, Shape(50, 1)) or load
    run(
        lambda console: snapshot_run.run(sizes, parse_shapes(load), pairs, seconds or 10.0, console),
        snapshot_run.show, as_json, out, (),
    )  # fmt: skip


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
        sizes = sorted({*parse_integers(cells)})
        if not 1 <= sizes[0] <= sizes[-1] <= CELLS_MAX:
            fail(f"{cells!r}: a cluster has from 1 to {CELLS_MAX} cells", 2)
        if rounds:
            fail("--cells counts once: leave out --rounds", 2)
        length = seconds or (1.0 if quick else 2.0)
        run(lambda console: cells_run.run(sizes, length, not quick, console), cells_run.show, as_json, out, ())
        return
    axes, centre = scale_run.QUICK if quick else scale_run.FULL, scale_run.Point()
    rounds = rounds or (1 if quick else 3)
    seconds = seconds or (1.0 if quick else 3.0)
    run(lambda console: scale_run.run(axes, centre, rounds, seconds, console), scale_run.show, as_json, out, ())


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
        fail(str(error), 2)
    run(lambda console: move_run.run(chosen, times, console), move_run.show, as_json, out, ())


def catchup(
    as_json: AsJson = False,
    out: Out = OUT,
    writes: Annotated[int, typer.Option(min=1, help="Writes of 100 bytes that the replica misses.")] = 1_000_000,
    rounds: Rounds = None,
    seconds: Seconds = None,
) -> None:
    """Measure how long a replica takes to catch up under load, and the p99 of clients meanwhile."""
    run(
        lambda console: catchup_run.run(writes, rounds or 3, seconds or 10.0, console),
        catchup_run.show, as_json, out, (),
    )  # fmt: skip
