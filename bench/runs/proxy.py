"""`bench beside proxy`: the processor time of the proxy, beside that of HAProxy in front of the same master."""

import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any

from rich.console import Console

from fastpaxos_live.testing import HOST, free_ports, listens, wait_until

from ..load import redis_benchmark
from ..load.errors import LoadError
from ..load.measuring import Steps, medians
from ..load.process_counts import processor_ns
from ..load.redis_benchmark import Shape
from ..report import results
from ..report.kinds import rounded_text
from ..report.tables import Parts, Printer, Table, rounds_text
from ..systems import contestants, routes

OURS, HAPROXY = "proxy", "HAProxy"
LOADS = [(command, Shape(50, depth)) for command in ("GET", "INCR") for depth in (1, 32)]
CONFIG = """defaults
    mode tcp
    timeout connect 1s
    timeout client 1h
    timeout server 1h
listen clients
    bind {host}:{port}
    server master {host}:{master}
"""


@contextmanager
def _running(command: Sequence[object], port: int) -> Iterator[int]:
    with subprocess.Popen([*map(str, command)], stderr=subprocess.DEVNULL) as process:
        try:
            wait_until(lambda: listens(port), "a proxy")
            yield process.pid
        finally:
            process.kill()


def _measure(pid: int, port: int, command: str, shape: Shape, requests: int) -> dict[str, float]:
    before, found = processor_ns(pid), redis_benchmark.measure(port, command, shape, requests)
    return found | {"cpu_us": (processor_ns(pid) - before) / 1e3 / requests}


def run(rounds: int, seconds: float, console: Console) -> dict[str, Any]:
    """Measure both proxies in turns, with progress on `console`. Raises LoadError."""
    if (haproxy := shutil.which("haproxy") or shutil.which("haproxy", path="/usr/sbin")) is None:
        raise LoadError("haproxy is not installed (Debian: apt install haproxy)")
    ports, rows = dict(zip((OURS, HAPROXY), free_ports(2), strict=True)), []
    with ExitStack() as stack:
        directory, facts = stack.enter_context(results.workspace())
        step = stack.enter_context(Steps(len(LOADS) * rounds * len(ports), console))
        master = stack.enter_context(contestants.cell(directory / "cell", "cython")).port()
        (config := directory / "haproxy.cfg").write_text(CONFIG.format(host=HOST, port=ports[HAPROXY], master=master))
        commands: dict[str, list[object]] = {
            OURS: [*routes.proxy_command([master], ports[OURS])],
            HAPROXY: [haproxy, "-f", config],
        }
        pids = {name: stack.enter_context(_running(commands[name], port)) for name, port in ports.items()}
        for command, shape in LOADS:
            measure = {name: partial(_measure, pids[name], port, command, shape) for name, port in ports.items()}
            requests = redis_benchmark.requests_for(measure[OURS], shape, seconds)
            found: dict[str, list[dict[str, float]]] = {name: [] for name in ports}
            for name in [*ports] * rounds:
                step(f"{command} {shape} {name}")
                found[name].append(measure[name](requests))
            rows.append({"load": f"{command} {shape}", "results": {name: medians(of) for name, of in found.items()}})
    return results.result("proxy", facts, {"rounds": rounds, "seconds": seconds}, rows)


def tables(result: dict[str, Any]) -> Parts:
    """Yield the processor time of a request in each proxy, and the rates."""
    title = f"processor time of a request in \N{MICRO SIGN}s (requests/s), {rounds_text(result['settings'])}"
    table = Table.headed(title, "load", OURS, HAPROXY, f"{HAPROXY} / {OURS}")
    for row in result["rows"]:
        ours, theirs = both = row["results"][OURS], row["results"][HAPROXY]
        texts = (f"{rounded_text(of['cpu_us'])} ({rounded_text(of['rps'])})" for of in both)
        table.add_row(row["load"], *texts, f"{theirs['cpu_us'] / ours['cpu_us']:.2f}")
    yield table


show = Printer(tables)
