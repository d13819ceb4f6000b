"""`bench beside`: a cell and Redis take turns under one load. quick, scripts, collections and tls are presets."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from operator import itemgetter
from pathlib import Path
from statistics import fmean
from typing import Any

from rich.console import Console

from fastpaxos_live.testing import HOST, connect
from fastpaxos_live.text import Address

from ..load import redis_benchmark
from ..load.driver import Driver, Server, check
from ..load.errors import LoadError
from ..load.measuring import Steps, medians, steady
from ..load.process_counts import processor_ns
from ..load.redis_benchmark import Shape
from ..load.workload import Workload
from ..report import kinds, results
from ..report.intervals import deviation_text
from ..report.latencies import latency_notes, latency_text
from ..report.results import Row
from ..report.tables import Parts, Printer, Table, rounds_text
from ..systems import contestants, programs
from ..systems.contestants import LEASED, redis_server

CELL, REDIS = "compiled", "redis alone"
SHARED = "Every write on disk; all processes and the load share this machine"
RATIO = {"ratio": itemgetter("ratio")}

Figures = dict[str, Any]
Ports = Mapping[str, Callable[[], int]]  # by system: the port of its master


def in_turns(
    ports: Ports, label: str, measure: Callable[[str, int], Figures], rounds: int, step: Callable[[str], None]
) -> dict[str, Figures]:
    """Return the medians of each system, which `measure` gets with its port. A slow minute hits all alike."""
    found: dict[str, list[Figures]] = {name: [] for name in ports}
    for _ in range(rounds):
        for name, port in ports.items():
            step(f"{label} {name}")
            found[name].append(steady(name, port, partial(measure, name)))
    return {name: medians(runs) | {"rps_of_rounds": [run["rps"] for run in runs]} for name, runs in found.items()}


def counted_turns(
    ports: Ports,
    label: str,
    send: Callable[[int, int], Figures],
    shape: Shape,
    rounds: int,
    seconds: float,
    step: Callable[[str], None],
    least: int | None = 0,
) -> dict[str, Figures]:
    """Do the same for redis-benchmark, which takes a count: `send` gets a port and the number of requests.

    Each system gets as many as take it about `seconds`, or `least`. With None, all get as many as the fastest.
    """
    requests = {}
    for name, port in ports.items():
        step(f"{label} {name}: warming up")

        def warm_up(count: int, name: str = name, port: Callable[[], int] = port) -> Figures:
            return steady(name, port, lambda at: send(at, count))

        requests[name] = redis_benchmark.requests_for(warm_up, shape, seconds)
    floor = max(requests.values()) if least is None else least
    requests = {name: max(count, floor) for name, count in requests.items()}
    found = in_turns(ports, label, lambda name, port: send(port, requests[name]), rounds, step)
    return {name: figures | {"requests": requests[name]} for name, figures in found.items()}


@contextmanager
def cell_and_redis(directory: Path, program: str = "redis-server", with_leases: bool = False) -> Iterator[Ports]:
    """Run a cell of three and one Redis, both with every write on disk, and perhaps a cell that reads by its lease."""
    with ExitStack() as stack:
        cells = {CELL: stack.enter_context(contestants.cell(directory / CELL, "cython")).port}
        if with_leases:
            cells[LEASED] = stack.enter_context(contestants.cell(directory / "leases", "cython", has_leases=True)).port
        alone = stack.enter_context(redis_server(directory / "redis", program=program))
        yield {**cells, REDIS: lambda: alone}


def _with_processor_time(port: int, measure: Callable[[], Figures]) -> Figures:
    # Adds the time that a request takes the master at that port, and on average each of its followers.
    with connect(port) as client:
        info = client.info()
    pids = [info["process_id"]]
    for number in range(info["connected_slaves"]):
        with connect(info[f"slave{number}"]["port"]) as client:
            pids.append(client.info("server")["process_id"])
    before, found = [*map(processor_ns, pids)], measure()
    master_us, *others_us = (
        (processor_ns(pid) - ns) / 1e3 / found["samples"] for pid, ns in zip(pids, before, strict=True)
    )
    return found | {"cpu_us": master_us, "follower_cpu_us": fmean(others_us or [0])}


def run(workload: Workload, rounds: int, seconds: float, redis: str, console: Console) -> dict[str, Any]:
    """Measure a workload on a cell of three and on one Redis, both with every write on disk. Raises LoadError."""
    check(workload)
    program = programs.find("Redis", "redis-server", redis)
    if program is None:
        raise LoadError("redis-server is not installed (Debian: apt install redis)")

    def measure(name: str, port: int) -> Figures:
        with closing(drivers.setdefault(name, Driver([]))) as driver:
            driver.move_to([Server(Address(HOST, port))])
            if name not in prepared:
                driver.prepare(workload, lambda keys, _: step.rename(f"{name}: writing {keys:,} keys"))
                driver.measure(workload, seconds / 4)
                prepared.add(name)
            return _with_processor_time(port, lambda: driver.measure(workload, seconds).flawless(name).figures())

    prepared: set[str] = set()
    drivers: dict[str, Driver] = {}
    label = f"{workload.name} {workload.shape}{workload.other_depths}".strip()
    label += f" at {workload.rate:,.0f}/s" * bool(workload.rate)
    reads = not all(request.may_write for request in workload.requests)
    with results.workspace() as (directory, facts), Steps((2 + reads) * rounds, console) as step:
        with cell_and_redis(directory, program.path, with_leases=reads) as ports:
            found = in_turns(ports, label, measure, rounds, step)
    row = {"load": label, "results": found, "ratios": {REDIS: found[CELL]["rps"] / found[REDIS]["rps"]}}
    settings = {"rounds": rounds, "seconds": seconds, "redis": str(program), "rate": workload.rate}
    return results.result("beside", facts, settings, [row])


def contest(result: dict[str, Any], title: str, ratios: Mapping[str, Callable[[Row], float]]) -> Table:
    """Return the table of systems that took turns: a row for each load, with the ratios of rates under these names."""

    def text(of: Figures | None) -> str:
        if of is None:
            return ""
        rate = f"{of['rps']:,.0f} {deviation_text(of.get('rps_of_rounds', ()))}".rstrip()
        return f"{rate} ({latency_text(of, 'p99_ms', ',.2f')})"

    rows, names = result["rows"], kinds.names_in(result["rows"], "results")
    title = f"{title} (p99 in ms), {rounds_text(result['settings'])}"
    table = Table.headed(title, "load", *(kinds.system(result, name) for name in names), *ratios)
    for row in rows:
        rates = (text(row["results"].get(name)) for name in names)
        table.add_row(kinds.load_text(row), *rates, *(f"{ratio(row):.2f}" for ratio in ratios.values()))
    return table


def tables(result: dict[str, Any]) -> Parts:
    """Yield the table of a workload, and the conditions of the run."""
    is_offered, [row] = result["settings"].get("rate"), result["rows"]
    yield contest(result, "requests/s", {} if is_offered else {"cell / redis": lambda row: row["ratios"][REDIS]})
    if all("cpu_us" in of for of in row["results"].values()):
        table = Table.headed("A request, in µs", "system", "median latency", "processor time", "at each follower")
        for name, of in row["results"].items():
            times = 1000 * of["p50_ms"], of["cpu_us"], of["follower_cpu_us"]
            table.add_row(
                kinds.system(result, name), *(f"{us:,.0f}" if us >= 10 else f"{us:.1f}" * (us > 0) for us in times)
            )
        yield table
    yield from ["All were offered the same rate, so compare the latencies"] * bool(is_offered)
    yield from latency_notes([*row["results"].values()], ["p99_ms"])
    for name, of in row["results"].items():
        if of.get("misses"):
            yield f"{kinds.system(result, name)}: {of['misses']:,} misses in {of['samples']:,} requests"
    yield SHARED


show = Printer(tables)
