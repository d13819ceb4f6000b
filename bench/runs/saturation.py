"""`python -m bench commands --saturated`: the time of the one thread that executes requests, beside Redis's.

With cores to spare, that time limits a server's rate. A small machine can't show this rate, but it can show the time.
"""

from contextlib import ExitStack
from random import Random
from statistics import geometric_mean, median
from typing import Any

from rich.console import Console

from ..load.errors import LoadError
from ..load.measuring import Steps
from ..load.redis_benchmark import Shape
from ..report import results
from ..report.tables import Parts, Printer, Table
from ..systems import distance, programs
from ..systems.contestants import SHIPPED, master_port, redis_server
from . import many_cores
from .bursts import BURSTS, KEYS_PER_MEMBER, VALUE, Case, draw_bursts, fill, pid_of, times_us

KEYS = 5_000_000
_SINGLY = Shape(500, 1)
_PIPELINED = Shape(50, 16)
CASES = (
    Case("GET", _SINGLY, "GET k{key}"),
    Case("SET", _SINGLY, f"SET k{{key}} {VALUE}"),
    Case("GET", _PIPELINED, "GET k{key}"),
    Case("SET", _PIPELINED, f"SET k{{key}} {VALUE}"),
    Case("MGET of 20", Shape(50, 4), "MGET" + " k{key}" * 20),
    Case("HGET, small hashes", _PIPELINED, "HGET h{member} f7"),
    Case("HGET, a large hash", _PIPELINED, "HGET hash m{member}"),
    Case("HSET, a large hash", _PIPELINED, "HSET hash m{member} {member}"),
    Case("ZSCORE, a large sorted set", _PIPELINED, "ZSCORE sorted m{member}"),
    Case("ZADD, a large sorted set", _PIPELINED, "ZADD sorted {member} m{member}"),
)


def run(keys: int, io_threads: int, rounds: int, redis: str, console: Console, cores: int = 0) -> dict[str, Any]:
    """Measure both servers in turns, with progress on `console`; also the ways to use so many `cores`, if given.

    Raises LoadError.
    """
    if (program := programs.find("Redis", "redis-server", redis)) is None:
        raise LoadError("redis-server is not installed (Debian: apt install redis)")
    random = Random(0)
    rows = []
    steps = 1 + len(CASES) + bool(cores)
    with results.workspace() as (directory, facts), ExitStack() as stack, Steps(steps, console) as step:
        step(f"storing {keys:,} keys")
        limits = {**SHIPPED, "io_threads": io_threads, "snapshot_log_bytes": 0}
        cell = distance.new_cell(stack, directory / "cell", 0, replicas=1, fsync="never", limits=limits)
        cell.start()
        distance.wait_started(cell)
        options = "--appendfsync", "no", "--auto-aof-rewrite-percentage", "0", "--io-threads", str(io_threads)
        ports = (
            master_port(cell),
            stack.enter_context(redis_server(directory / "redis", *options, program=program.path)),
        )
        servers = [(port, pid_of(port)) for port in ports]
        fill(ports, keys, keys // KEYS_PER_MEMBER)
        for case in CASES:
            step(name := f"{case.name} {case.shape}")
            times = []
            for _ in range(rounds):
                bursts = draw_bursts(case, keys, 1 + BURSTS, random)
                times.append([us for server in servers for us in times_us(*server, case, bursts)])
            loop, process, other, other_process = map(median, zip(*times, strict=True))
            rows.append(
                {
                    "name": name,
                    "loop_us": loop,
                    "process_us": process,
                    "redis_us": other,
                    "redis_process_us": other_process,
                    "ratio": loop / other,
                    "ratio_of_rounds": [ours / theirs for ours, _, theirs, _ in times],
                }
            )
        in_use = cell.info(1)["io_threads"]
        stack.close()
        ways = []
        if cores:
            step(f"ways to use {cores} cores")
            ways = many_cores.measure(directory / "ways", program.path, CASES[:2], keys, max(io_threads, 2), rounds)
    settings = {
        "keys": keys,
        "io_threads": io_threads,
        "io_threads_in_use": in_use,
        "rounds": rounds,
        "redis": str(program),
        "cores": cores,
    }
    mean = geometric_mean(row["ratio"] for row in rows)
    return results.result("saturation", facts, settings, rows, mean=mean, ways=ways)


def tables(result: dict[str, Any]) -> Parts:
    """Yield the times, and the ceiling that follows from them."""
    settings = result["settings"]
    columns = "cell's loop", "its process", "Redis's main thread", "its process", "speed-up", "range", "derived ceiling"
    table = Table.headed("processor time of a request at saturation (us)", "load", *columns)
    for row in result["rows"]:
        times = (f"{row[key]:.2f}" for key in ("loop_us", "process_us", "redis_us", "redis_process_us"))
        each = [1 / ratio for ratio in row["ratio_of_rounds"]]
        speed_up = f"{1 / row['ratio']:.2f}", f"{min(each):.2f} to {max(each):.2f}"
        table.add_row(row["name"], *times, *speed_up, f"{round(1e6 / row['loop_us'], -3):,.0f}")
    yield table
    yield f"speed-up: Redis's main thread / the loop; its geometric mean is {1 / result['mean']:.2f}"
    yield "the ceiling is not measured: it is the inverse of the loop's time, in requests a second, given idle cores"
    yield (
        f"a cell of one and {settings['redis']}, with {settings['keys']:,} keys, a log without syncs, and io-threads "
        f"{settings['io_threads']}, of which the cell uses {settings['io_threads_in_use']}"
    )
    yield f"rounds: {settings['rounds']}, of which the median counts"
    if result.get("ways"):
        yield from many_cores.tables(result["ways"], settings["cores"])


show = Printer(tables)
