"""`python -m bench commands --saturated`: the time of the one thread that executes requests, beside Redis's.

With cores to spare, that time limits a server's rate. A small machine can't show this rate, but it can show the time.
"""

import os
import signal
import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from itertools import islice
from pathlib import Path
from random import Random
from statistics import geometric_mean, median
from typing import Any, NamedTuple

from rich.console import Console

from fastpaxos_live.testing import HOST, WAIT_S, connect, request

from ..load.measuring import Steps
from ..load.process_counts import processor_ns
from ..load.redis_benchmark import LoadError, Shape
from ..report import results
from ..report.tables import Parts, Printer, Table
from ..systems import distance, programs
from ..systems.contestants import SHIPPED, master_port, redis_server
from .commands import END, receive

KEYS = 5_000_000
KEYS_PER_MEMBER = 5  # each large collection has a fifth as many members, and there are as many small hashes
BURSTS = 60  # of a round
VALUE = "v" * 100
FILL_ITEMS = 100  # in one request
FILL_DEPTH = 200


class Case(NamedTuple):
    """A load. In `text`, {key} stands for a random number below that of the keys, and {member} likewise."""

    name: str
    shape: Shape
    text: str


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


def _contents(keys: int) -> Iterator[bytes]:
    members = keys // KEYS_PER_MEMBER
    fields = " ".join(f"f{number} the-value-number-{number}" for number in range(10))
    for command, count, item in (
        ("MSET", keys, f"k{{0}} {VALUE}"),
        ("HSET hash", members, "m{0} {0}"),
        ("ZADD sorted", members, "{0} m{0}"),
    ):
        for first in range(0, count, FILL_ITEMS):
            items = " ".join(map(item.format, range(first, min(count, first + FILL_ITEMS))))
            yield f"{command} {items}\r\n".encode()
    yield from (f"HSET h{number} {fields}\r\n".encode() for number in range(members))


def _fill(ports: Sequence[int], keys: int) -> None:
    with ExitStack() as stack:
        links = [stack.enter_context(socket.create_connection((HOST, port), WAIT_S)) for port in ports]
        contents = _contents(keys)
        while pipeline := b"".join(islice(contents, FILL_DEPTH)):
            for link in links:
                link.sendall(pipeline + request(b"PING", END))
            for link in links:
                receive(link)


def _bursts(case: Case, keys: int, count: int, random: Random) -> list[list[bytes]]:
    # Returns what each client sends in each burst.
    ranges = {"{key}": keys, "{member}": keys // KEYS_PER_MEMBER}
    parts = [word.partition("{") for word in case.text.split()]

    def one() -> bytes:
        return request(
            *(
                f"{head}{random.randrange(ranges[brace + rest]) if brace else ''}".encode()
                for head, brace, rest in parts
            )
        )

    clients, depth = case.shape.clients, case.shape.depth
    return [[b"".join(one() for _ in range(depth)) for _ in range(clients)] for _ in range(count)]


def _await_replies(link: socket.socket, case: Case) -> None:
    # Each reply of these commands has a known number of lines, since all keys and members exist.
    command, *arguments = case.text.split()
    lines = {"MGET": 1 + 2 * len(arguments), "GET": 2, "HGET": 2, "ZSCORE": 2}.get(command, 1) * case.shape.depth
    while lines > 0:
        data = link.recv(1 << 20)
        if not data or data.startswith(b"-"):
            raise LoadError(f"{case.name}: {data[:200].decode(errors='replace').strip() or 'the connection has ended'}")
        lines -= data.count(b"\n")


def _thread_ns(pid: int) -> int:
    return int(Path(f"/proc/{pid}/task/{pid}/schedstat").read_text().split()[0])


def _times_us(port: int, pid: int, case: Case, bursts: list[list[bytes]]) -> list[float]:
    # Returns the time of the executing thread and of the process for one request. The server is stopped while a burst
    # is sent, so it finds all requests waiting, as at its peak, however slow this generator is.
    clocks: list[Callable[[int], int]] = [_thread_ns, processor_ns]
    with ExitStack() as stack:
        links = [stack.enter_context(socket.create_connection((HOST, port), WAIT_S)) for _ in bursts[0]]
        for number, burst in enumerate(bursts):
            if number == 1:  # the first one pays for the new connections
                before = [clock(pid) for clock in clocks]
            os.kill(pid, signal.SIGSTOP)
            try:
                for link, data in zip(links, burst, strict=True):
                    link.sendall(data)
            finally:
                os.kill(pid, signal.SIGCONT)
            for link in reversed(links):  # to wait for the last reply first takes least from the server's cores
                _await_replies(link, case)
        requests = (len(bursts) - 1) * case.shape.clients * case.shape.depth
        return [(clock(pid) - ns) / 1000 / requests for clock, ns in zip(clocks, before, strict=True)]


def _pid_of(port: int) -> int:
    with connect(port) as client:
        info: Any = client.info("server")
    return int(info["process_id"])


def run(keys: int, io_threads: int, rounds: int, redis: str, console: Console) -> dict[str, Any]:
    """Measure both servers in turns, with progress on `console`. Raises LoadError."""
    if (program := programs.find("Redis", "redis-server", redis)) is None:
        raise LoadError("redis-server is not installed (Debian: apt install redis)")
    random = Random(0)
    rows = []
    with results.workspace() as (directory, facts), ExitStack() as stack, Steps(1 + len(CASES), console) as step:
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
        servers = [(port, _pid_of(port)) for port in ports]
        _fill(ports, keys)
        for case in CASES:
            step(name := f"{case.name} {case.shape}")
            times = []
            for _ in range(rounds):
                bursts = _bursts(case, keys, 1 + BURSTS, random)
                times.append([us for server in servers for us in _times_us(*server, case, bursts)])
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
    settings = {
        "keys": keys,
        "io_threads": io_threads,
        "io_threads_in_use": in_use,
        "rounds": rounds,
        "redis": str(program),
    }
    return results.result("saturation", facts, settings, rows, mean=geometric_mean(row["ratio"] for row in rows))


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


show = Printer(tables)
