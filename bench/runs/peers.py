"""`python -m bench peers`: compares a compiled cell with other systems under the same loads, on this machine."""

import shutil
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, field, replace
from functools import lru_cache, partial
from pathlib import Path
from typing import Any

from rich.console import Console

from fastpaxos_live.testing import connect, request

from ..load import bullmq, generator, redis_benchmark, writes
from ..load.errors import LoadError, through_failovers
from ..load.measuring import Steps, medians, steady
from ..load.redis_benchmark import SetupError, Shape
from ..report import kinds, machine, results
from ..report.intervals import deviation_text
from ..report.tables import Parts, Printer, Table, print_notes, rounds_text
from ..systems import (
    builds,
    contestants,
    distance,
    etcd,
    floor,
    hardware,
    libraries,
    programs,
    routes,
    sentinels,
    zookeeper,
)
from ..systems.contestants import LEASED, Contestant, Peer, Workload
from ..systems.programs import Program
from .workloads import ALL, COMMON, FASTER, TARGETS

OURS = "compiled"
ONE = "compiled alone"  # a cell of one
THAT = "that"  # a cell of another version
ALONE = ("redis alone", "valkey alone")
LOADGEN, REDIS_BENCHMARK, BULLMQ = "loadgen", "redis-benchmark", "BullMQ"
WINDOW_S = 2.0  # the rounds of a load then include snapshots and rewrites of the append-only file ...
BUDGET_S = 720.0  # ... but the windows of a run are shorter if they would add up to more
WARM_UP = 0.25  # part of a window
SETTLE_S = 3.0  # the longest wait for the snapshots that a window leaves behind
POLL_S = 0.02
FILL_S = 0.1  # of each window that fills a collection


@dataclass(frozen=True)
class System:
    """A system that can be started here; some are measured in several ways."""

    missing: Callable[[], str]
    start: Callable[[Path], AbstractContextManager[list[Peer]]]
    version: str = ""


@dataclass(frozen=True)
class Setup:
    """How to run the systems."""

    delay_ms: float = 0.0  # the round trip between replicas
    paths: Mapping[str, str] = field(default_factory=dict)  # of "redis", "valkey" and "etcd"; absent: the newest
    io_threads: int = 1  # of Redis and Valkey
    against: str = ""  # a commit or a built checkout, whose cell and proxy are measured as well


PLAIN = Setup()


def resp_peer(
    system: Contestant,
    route: routes.Route,
    name: str,
    write_means: str,
    read_means: str,
    client: str,
    wait: int = 0,
    on_disks: bool = False,
) -> Peer:
    """Return a system that speaks RESP.

    With `wait`, each burst of a connection ends with a WAIT for that many replicas, which only `loadgen` supports;
    with `on_disks`, a WAITAOF follows.
    Errors or lost connections make a measurement void.
    """
    counts: dict[tuple[Workload, float], int] = {}

    def by_loadgen(port: int, workload: Workload, seconds: float) -> dict[str, float]:
        asked = replace(workload.generated(), wait_replicas=wait, waits_for_disks=on_disks)
        found = generator.measure(port, asked, seconds).flawless(f"{name}: {workload}")
        return found.figures() | {"requests": found.answered}

    def by_redis_benchmark(port: int, workload: Workload, seconds: float) -> dict[str, float]:
        words = ("-k", "0") * workload.reconnects + workload.request  # they take the place of the test that is named
        command, size = "set" if words else workload.command.lower(), workload.value_bytes

        def send(requests: int) -> dict[str, float]:
            return redis_benchmark.measure(port, command, workload.shape, requests, seconds, size, workload.keys, words)

        if (workload, seconds) not in counts:
            counts[workload, seconds] = redis_benchmark.requests_for(send, workload.shape, seconds)
        return send(counts[workload, seconds]) | {"requests": counts[workload, seconds]}

    def by_bullmq(port: int, workload: Workload, seconds: float) -> dict[str, float]:
        return bullmq.measure(port, workload.shape.clients, seconds)

    def measure(workload: Workload, seconds: float) -> dict[str, float]:
        senders = {LOADGEN: by_loadgen, REDIS_BENCHMARK: by_redis_benchmark, BULLMQ: by_bullmq}
        send = partial(senders[_sender(workload) or client], workload=workload, seconds=seconds)

        def at_master(master: int) -> dict[str, float]:
            if workload.script:
                with connect(master) as connection:
                    connection.script_load(workload.script)
            return _accounted(system, master, partial(send, route(master, workload)))

        return steady(name, system.port, at_master)

    @lru_cache(1)
    def fill(keys: int, value_bytes: int, alone: Workload | None) -> None:
        writes.send_all(port := system.port(), [(request(b"FLUSHALL"), 1)])
        writes.fill(port, keys, value_bytes)
        if alone and alone.words[0] in ("HSET", "ZADD"):  # most members then exist, however fast a system is
            through_failovers(partial(_add_members, port, alone))

    def prepare(workload: Workload) -> None:  # another command leaves keys behind, which no later load should meet
        fill(workload.keys, workload.value_bytes, workload if workload.words else None)

    waits = f", a {'WAIT and a WAITAOF' if on_disks else 'WAIT'} after each burst of a connection" if wait else ""
    how = f"{client}, {redis_benchmark.KEYS:,} random keys (fewer with large values){waits}"
    return Peer(
        name, measure, write_means, read_means, how, transactions=client == LOADGEN and not wait,
        mixes=client == LOADGEN, scripts=True, prepare=prepare, is_redis=not wait,
    )  # fmt: skip


def _sender(workload: Workload) -> str:
    # Returns the only program that can send a load; "" if the usual generator can.
    return BULLMQ if workload.command == "JOBS" else REDIS_BENCHMARK * workload.reconnects


def _add_members(port: int, workload: Workload) -> None:
    load = replace(workload.generated(), shape=Shape(redis_benchmark.FILL_CLIENTS, redis_benchmark.FILL_DEPTH))
    added = 0
    while added < 2 * workload.keys:
        added += generator.measure(port, load, FILL_S).flawless(f"filling for {workload}").answered


def _accounted(system: Contestant, port: int, send: Callable[[], dict[str, float]]) -> dict[str, float]:
    """Add the master's snapshots, and its processor time a request, to the figures of a window.

    Snapshots that the window began end before the next one, which belongs to another system. Their time counts.
    """
    with ExitStack() as stack:
        servers = [stack.enter_context(connect(one)) for one in dict.fromkeys([port, *system.ports])]
        before = servers[0].info()

        def window() -> dict[str, float]:
            found = send()
            deadline = time.monotonic() + SETTLE_S
            while time.monotonic() < deadline and any(one.info()["aof_rewrite_in_progress"] for one in servers):
                time.sleep(POLL_S)
            return found | {"snapshots": servers[0].info().get("total_forks", 0) - before.get("total_forks", 0)}

        return contestants.timed(before["process_id"], window)


@contextmanager
def our_cell(
    directory: Path, client: str, replicas: int, delay_ms: float = 0.0, name: str = OURS, source: Path | None = None
) -> Iterator[list[Peer]]:
    """Run a cell with the compiled core, of the package below `source` or else of this one."""
    disks = f"on the disks of {replicas // 2 + 1} of {replicas}" if replicas > 1 else "on its one disk"
    has_leases = name == LEASED
    reads = "linearizable while the clocks keep their rates" if has_leases else "linearizable: a majority confirms it"
    apart_ms = delay_ms if replicas > 1 else 0.0
    with contestants.cell(directory, "cython", replicas, apart_ms, has_leases, source) as system, ExitStack() as stack:
        route = routes.route(stack, delay_ms, system.ports, partial(routes.proxy, directory, source))
        yield [replace(resp_peer(system, route, name, disks, reads, client), only_reads=has_leases)]


@contextmanager
def redis_alone(
    directory: Path, client: str, name: str, path: str, options: Sequence[str], delay_ms: float
) -> Iterator[list[Peer]]:
    """Run one redis-server or valkey-server; the delay is that of clients in another zone."""
    with contestants.redis_server(directory, *options, program=path) as port, ExitStack() as stack:
        system, route = Contestant(name, lambda: port), routes.route(stack, delay_ms)
        yield [resp_peer(system, route, name, "on its one disk", "linearizable: there is only one", client)]


@contextmanager
def redis_and_wait(directory: Path, path: str = "redis-server", delay_ms: float = 0.0) -> Iterator[list[Peer]]:
    """Run three redis-servers; clients wait for one replica (a majority with the master), or for both."""
    with contestants.redis_replicated(directory, program=path, delay_ms=delay_ms) as system, ExitStack() as stack:
        route = routes.route(stack, delay_ms)
        yield [
            resp_peer(
                system,
                route,
                f"redis WAIT {count}",
                f"on the master's disk and in the memory of {count} more (they sync as well, but WAIT does not "
                "promise that); a failover may still lose it",
                "",  # the same as redis alone
                LOADGEN,
                count,
            )
            for count in (1, 2)
        ]


@contextmanager
def _valkey_and_waitaof(directory: Path, path: str, delay_ms: float) -> Iterator[list[Peer]]:
    means = "on the disks of the master and of 1 of its 2 replicas; a failover may still choose the other one"
    with contestants.redis_replicated(directory, program=path, delay_ms=delay_ms) as system, ExitStack() as stack:
        yield [resp_peer(system, routes.route(stack, delay_ms), "valkey WAITAOF", means, "", LOADGEN, 1, on_disks=True)]


def systems(
    client: str, replicas: int = contestants.REPLICAS, setup: Setup = PLAIN, source: Path | None = None
) -> dict[str, System]:
    """Return all systems that can be measured. Raises LoadError if a path of the setup is not what it should be.

    `client` loads those that speak RESP; the compiled cell has `replicas` replicas, and `source` is as for `our_cell`.
    """
    redis = programs.find("Redis", "redis-server", setup.paths.get("redis", ""))
    valkey = programs.find("Valkey", "valkey-server", setup.paths.get("valkey", ""))
    newest_etcd = etcd.find(setup.paths.get("etcd", ""))
    delay_ms, options = setup.delay_ms, ("--io-threads", str(setup.io_threads))

    def of(program: Program | None, missing: str, start: Callable[..., Any], **arguments: Any) -> System:
        path = program.path if program else ""
        return System(lambda: missing, partial(start, path=path, **arguments), str(program or ""))

    def near(name: str, missing: Callable[[], str]) -> Callable[[], str]:
        return lambda: f"{name} can't run with --delay: its members go by their addresses" if delay_ms else missing()

    no_redis = "" if redis else "Redis is not installed (Debian: apt install redis; or --redis PATH)"
    no_valkey = "" if valkey else sentinels.MISSING
    no_floor = "the floor has no --delay" if delay_ms else hardware.obstacle("the floor")
    cell = partial(our_cell, client=client, replicas=replicas, delay_ms=delay_ms, source=source)
    alone = partial(redis_alone, client=client, options=options, delay_ms=delay_ms)
    return {
        OURS: System(lambda: "", cell),
        LEASED: System(lambda: "", partial(cell, name=LEASED)),
        ONE: System(lambda: "", partial(cell, replicas=1, name=ONE)),
        ALONE[0]: of(redis, no_redis, alone, name=ALONE[0]),
        ALONE[1]: of(valkey, no_valkey, alone, name=ALONE[1]),
        "valkey": of(valkey, no_valkey, _valkey_and_waitaof, delay_ms=delay_ms),
        floor.NAME: System(lambda: no_floor or floor.missing(), floor.processes),
        "etcd": of(newest_etcd, etcd.missing(newest_etcd), etcd.members, delay_ms=delay_ms),
        "redis": of(redis, no_redis, redis_and_wait, delay_ms=delay_ms),
        libraries.EMBEDDED: System(near("the embedded log", lambda: ""), libraries.embedded),
        libraries.SQLITE: System(near("SQLite", libraries.sqlite_missing), libraries.sqlite),
        "pysyncobj": System(
            near("PySyncObj", libraries.pysyncobj_missing), libraries.pysyncobj, libraries.pysyncobj_version()
        ),
        "zookeeper": System(near("ZooKeeper", zookeeper.missing), zookeeper.servers),
    }


def run(
    rounds: int,
    seconds: float | None,
    client: str,
    replicas: int,
    beside: Sequence[str],
    console: Console,
    workloads: Sequence[Workload] = (),
    setup: Setup = PLAIN,
) -> dict[str, Any]:
    """Measure, with progress on `console`. Raises LoadError.

    `beside` names the systems to compare with the compiled cell, and `workloads` the loads; all if they are empty. A
    row is a workload. `results` has the medians and single rates of each system's rounds, `ratios` the compiled cell's
    rate as a multiple of each other system's, and `ranges` the lowest and highest such ratio within a round.
    """
    for workload in workloads:
        generator.check(workload.generated())
    with _versions(setup.against, console) as (version, this, that):
        known = {
            name: system
            for name, system in systems(client, replicas, setup, this).items()
            if name == OURS or (not beside or name in beside) and (name, replicas) not in ((ONE, 1), (LEASED, 1))
        }
        if that:
            known[THAT] = System(lambda: "", partial(known[OURS].start, name=THAT, source=that), version)
        return _run(known, rounds, seconds, replicas, beside, console, workloads, setup)


def _versions(against: str, console: Console) -> AbstractContextManager[tuple[str, Path | None, Path | None]]:
    return builds.pair(against, partial(print_notes, console)) if against else nullcontext(("", None, None))


def _run(
    known: Mapping[str, System], rounds: int, seconds: float | None, replicas: int, beside: Sequence[str],
    console: Console, workloads: Sequence[Workload], setup: Setup,
) -> dict[str, Any]:  # fmt: skip
    skipped = {name: why for name in known if (why := known[name].missing())}
    if beside and skipped and skipped.keys() == known.keys() - {OURS, THAT}:
        raise LoadError("; ".join(dict.fromkeys(skipped.values())))
    lacking = _lacking(workloads or ALL, setup.delay_ms)
    if lacking and lacking.keys() >= set(workloads or ALL):
        raise LoadError(next(iter(lacking.values())))
    print_notes(console, *(f"skipped: {why}" for why in dict.fromkeys(lacking.values())))
    print_notes(console, *(f"skipped: {why}" for why in dict.fromkeys(skipped.values())))
    with results.workspace() as (directory, facts), ExitStack() as stack:
        peers: list[Peer] = []
        for name in [name for name in known if name not in skipped]:
            print_notes(console, f"starting {name}")
            peers += stack.enter_context(known[name].start(directory / name.replace(" ", "-")))
        planned = {one: those for one, those in plan(peers, workloads).items() if one not in lacking}
        if beside and peers[1:] and not any(those[1:] for those in planned.values()):
            raise SetupError(f"none of these loads can be sent to {' or '.join(peer.name for peer in peers[1:])}")
        seconds = seconds or round(min(WINDOW_S, BUDGET_S / sum(map(len, planned.values())) / (rounds + WARM_UP)), 1)
        rows = _measure_all(planned, rounds, max(seconds, 0.05), console)
    if replicas != contestants.REPLICAS or setup.delay_ms or hardware.sync_ms():
        rows = [line | {"targets": {}, "met": {}} for line in rows]
    versions = {name: system.version for name, system in known.items() if system.version and name not in skipped}
    settings = {
        "replicas": replicas,
        "rounds": rounds,
        "seconds": seconds,
        "delay_ms": setup.delay_ms,
        "io_threads": setup.io_threads,
        "replica_tcp_nodelay": True,
        "guarantees": {peer.name: peer.guarantee() for peer in peers},
        "load": {peer.name: _sources(peer, planned) for peer in peers},
        "skipped": skipped,
        "skipped_loads": {str(one): why for one, why in lacking.items()},
        "versions": {"etcd": "", "h2load": machine.first_line("h2load", "--version"), "pysyncobj": "", **versions},
        "where": "all processes and the load share this machine; the others idle meanwhile",
    }
    if measured := dict.fromkeys(versions[name] for name in (*ALONE, "redis", "valkey") if name in versions):
        facts.machine["redis_server"] = ", ".join(measured)
    result = results.result("peers", facts, settings, rows)
    if setup.delay_ms:
        judged = dict(zip(planned, rows, strict=True)).get(Workload("SET", distance.SHAPE, 100), {"results": {}})
        p50 = {name: figures["p50_ms"] for name, figures in judged["results"].items() if name not in (ONE, *ALONE)}
        result["distance"] = distance.judge(facts, setup.delay_ms, p50)
    return result


def _sources(peer: Peer, planned: Mapping[Workload, list[Peer]]) -> str:
    # Returns the programs that load a system: its usual one can't send all loads.
    loads: dict[str, list[str]] = {}
    for one in (one for one, those in planned.items() if peer in those):
        source = "" if peer.load.startswith(_sender(one)) else _sender(one)
        loads.setdefault(source or peer.load, []).append(one.name)
    others = [  # a load's name may have commas
        f"{source} for {' / '.join(dict.fromkeys(loads[source]))}" for source in loads if source != peer.load]
    return "; ".join([peer.load, *others] if peer.load in loads else others) or "none"


def _lacking(workloads: Sequence[Workload], delay_ms: float) -> dict[Workload, str]:
    # Returns why loads can't be generated here.
    def missing(one: Workload) -> str:
        if one.is_far and not delay_ms:
            return "clients in another zone need --delay"
        if _sender(one) == REDIS_BENCHMARK and not shutil.which(REDIS_BENCHMARK):
            return f"{REDIS_BENCHMARK} is not installed (Debian: apt install redis)"
        return bullmq.missing() if _sender(one) == BULLMQ else ""

    return {one: why for one in workloads if (why := missing(one))}


def plan(peers: Sequence[Peer], workloads: Sequence[Workload]) -> dict[Workload, list[Peer]]:
    """Return who takes each load; the first of the peers is the cell. Raises LoadError if it can take none."""

    def takes(peer: Peer, workload: Workload) -> bool:
        return peer.takes(workload) and (bool(workloads) or workload in COMMON or peer.is_redis)

    found = {one: [peer for peer in peers if takes(peer, one)] for one in workloads or ALL if peers[0].takes(one)}
    if not found:
        raise SetupError(f"{REDIS_BENCHMARK} sends neither transactions nor mixed loads")
    return found


def _measure_all(
    planned: Mapping[Workload, list[Peer]], rounds: int, seconds: float, console: Console
) -> list[dict[str, Any]]:
    rows = []
    with Steps(sum(map(len, planned.values())) * (rounds + 1), console) as step:
        for workload, those in planned.items():
            found: dict[str, list[dict[str, float]]] = {peer.name: [] for peer in those}
            for peer in those:
                step(f"{workload} {peer.name} (warm-up)")
                peer.prepare(workload)
                # redis-benchmark's first window of a length finds out how many requests fill it.
                is_counted = (_sender(workload) or peer.load).startswith(REDIS_BENCHMARK)
                peer.measure(workload, seconds if is_counted else seconds * WARM_UP)
            for done in range(rounds):  # alternating, so that a slow minute hits all alike; each is first in its turn
                first = done % len(those)
                for peer in those[first:] + those[:first]:
                    step(f"{workload} {peer.name}")
                    found[peer.name].append(peer.measure(workload, seconds))
            rows.append(row(workload, found))
    return rows


def row(workload: Workload, found: dict[str, list[dict[str, float]]]) -> dict[str, Any]:
    """Return a line of the result, from the rounds of each system.

    `faster` is the faster of Redis and Valkey, with the lowest and the highest ratio to it within a round. `alone` is
    the same for the cell of one.
    """
    of: dict[str, dict[str, Any]] = {}
    for name, rounds in found.items():
        varying = (key for key in ("rps", "p99_ms", "cpu_us") if key in rounds[0])
        of[name] = {**medians(rounds), **{f"{key}_of_rounds": [one[key] for one in rounds] for key in varying}}
        if "snapshots" in of[name]:
            of[name]["snapshots"] = sum(one["snapshots"] for one in rounds)
    ratios = {name: of[OURS]["rps"] / of[name]["rps"] for name in of if name != OURS}

    def versus(cell: str, other: str) -> dict[str, Any]:
        each = [ours["rps"] / theirs["rps"] for ours, theirs in zip(found[cell], found[other], strict=False)]
        return {"name": other, "ratio": of[cell]["rps"] / of[other]["rps"], "low": min(each), "high": max(each)}

    ranges = {name: [versus(OURS, name)[end] for end in ("low", "high")] for name in ratios}
    faster = alone = None
    if rival := min((name for name in ALONE if name in of), key=ratios.__getitem__, default=None):
        ratios[FASTER] = ratios[rival]
        faster, alone = versus(OURS, rival), versus(ONE, rival) if ONE in of else None
    targets = {name: target for name, target in TARGETS.get(workload, {}).items() if name in ratios}
    return {
        "load": str(workload),
        "command": workload.command,
        "clients": workload.shape.clients,
        "depth": workload.shape.depth,
        "value_bytes": workload.value_bytes,
        "is_far": workload.is_far,
        "is_proxied": workload.is_proxied,
        "results": of,
        "ratios": ratios,
        "ranges": ranges,
        "faster": faster,
        "alone": alone,
        "targets": targets,
        "met": {name: ratios[name] >= target for name, target in targets.items()},
    }


# If both of a pair run, they are compared with each other.
_LIBRARIES = (libraries.EMBEDDED, "pysyncobj"), (libraries.SQLITE, libraries.SQLITE_EACH)


def tables(result: dict[str, Any]) -> Parts:
    """Yield the rates beside replicated and beside lone systems, the costs, and the guarantees of each system."""
    settings, rows = result["settings"], result["rows"]
    titles = {name: kinds.peer_title(result, name) for name in settings["guarantees"]}
    lone = [name for name in titles if name in (OURS, ONE, *ALONE)]
    others = [name for name in titles if name not in (*lone, LEASED)]

    def table(title: str, key: str, names: Sequence[str], name: str, more: Mapping[str, Callable[[Any], str]]) -> Table:
        made = Table.headed(title, "load", *(titles[one] for one in names), *more, name=name)
        for line in rows:
            figures = [_with_spread(key, line["results"].get(one, {})) for one in names]
            if any(figures[1:]) or figures == figures[:1]:
                made.add_row(line["load"], *figures, *(text(line) for text in more.values()))
        return made

    def to_other(name: str, line: results.Row) -> str:
        return _ratio_text(line["ratios"][name], *line["ranges"][name]) if name in line["ranges"] else ""

    def of_libraries(pair: tuple[str, str], line: results.Row) -> str:
        ours, theirs = (line["results"].get(name) for name in pair)
        if not (ours and theirs):
            return ""
        each = [one / other for one, other in zip(ours["rps_of_rounds"], theirs["rps_of_rounds"], strict=True)]
        return _ratio_text(ours["rps"] / theirs["rps"], min(each), max(each))

    def to_faster(key: str, line: results.Row) -> str:
        return _ratio_text(of["ratio"], of["low"], of["high"]) if (of := line.get(key)) else ""

    title = f"requests/s, {rounds_text(settings)}"
    if others:
        pairs = [pair for pair in _LIBRARIES if titles.keys() >= {*pair}]
        ratios: dict[str, Callable[[Any], str]] = {
            f"cell /\n{titles[name]}": partial(to_other, name) for name in others if name not in sum(pairs, ())}
        for pair in pairs:
            ratios[" /\n".join(titles[name] for name in pair)] = partial(of_libraries, pair)
        yield table(title, "rps", [OURS, *others], "others", ratios)
    if LEASED in titles:
        yield table(title, "rps", [OURS, LEASED], "leased", {"default / leases": partial(to_other, LEASED)})
    if lone != [OURS] or len(titles) == 1:
        versus = kinds.peer_versus(result).items() if any(line["faster"] for line in rows) else ()
        ratios = {f"{cell}\n/ the faster (range)": partial(to_faster, key) for cell, key in versus}
        yield table(title, "rps", lone, "throughput", ratios)
    yield table("p99, ms", "p99_ms", [*titles], "costs", {})
    yield table("processor time, \N{MICRO SIGN}s a request", "cpu_us", lone, "costs", {})
    yield table("p50, ms", "p50_ms", [*titles], "", {})
    yield replace(table("snapshots in a round", "snapshots", lone, "", {}), folded=True)
    yield from distance.lines(result)
    if any(line.get("is_far") for line in rows):
        yield "other zone: clients are next to a follower, and connect to it if it gives the master's answers"
    if any(line.get("is_proxied") for line in rows):
        yield "proxy: a cell gets the load through a proxy next to the clients, and other systems directly"
    if THAT in titles:
        yield f"{titles[THAT]}: {settings['versions'][THAT]}"
    yield "processor time: of the master, with its snapshots; Redis's are rewrites of its AOF"
    yield from (f"{titles[one]}: {text}. Load: {settings['load'][one]}" for one, text in settings["guarantees"].items())
    yield from (f"skipped: {why}" for why in dict.fromkeys((settings["skipped"] | settings["skipped_loads"]).values()))


def _with_spread(key: str, figures: Mapping[str, Any]) -> str:
    if key not in figures:
        return ""
    return f"{kinds.rounded_text(figures[key])} {deviation_text(figures.get(f'{key}_of_rounds', ()))}".rstrip()


def _ratio_text(ratio: float, low: float, high: float) -> str:
    return f"{ratio:.2f} ({low:.2f} to {high:.2f})"


show = Printer(tables)
