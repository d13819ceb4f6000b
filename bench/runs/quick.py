"""`python -m bench quick`: both cores and redis-server alone, on this machine, now."""

from functools import partial
from itertools import product
from operator import itemgetter
from typing import Any

from rich.console import Console

from ..load import redis_benchmark
from ..load.measuring import Steps
from ..load.redis_benchmark import Shape
from ..report import results
from ..report.tables import Parts, Printer
from ..systems import contestants
from .beside import SHARED, contest, counted_turns

COMMANDS = ("set", "get")
SHAPES = (Shape(1, 1), Shape(20, 1), Shape(50, 16))


def run(rounds: int, seconds: float, console: Console) -> dict[str, Any]:
    """Measure, with progress on `console`. Returns machine, commit, settings and rows.

    A row has the command, the shape and the ratios and, for each contestant, the medians of its rounds (rps, p50_ms and
    p99_ms) and the rates of the single rounds.
    """
    with results.workspace() as (directory, facts):
        with contestants.all_contestants(directory) as systems:
            rows = _measure_all(systems, rounds, seconds, console)
    settings = {
        "replicas": contestants.REPLICAS,
        "fsync": "always",
        "redis": "appendonly yes, appendfsync always, save ''",
        "value_bytes": redis_benchmark.VALUE_BYTES,
        "keys": redis_benchmark.KEYS,
        "rounds": rounds,
        "seconds": seconds,
        "where": "all processes and the load share this machine; the others idle meanwhile",
    }
    return results.result("quick", facts, settings, rows)


def _measure_all(
    systems: list[contestants.Contestant], rounds: int, seconds: float, console: Console
) -> list[dict[str, Any]]:
    total = len(systems) + (len(systems) * len(COMMANDS) - 1) * len(SHAPES) * (rounds + 1)
    rows = []
    with Steps(total, console) as step:
        for system in systems:
            step(f"fill {system.name}")
            redis_benchmark.fill(system.port())
        for command, shape in product(COMMANDS, SHAPES):
            ports = {one.name: one.port for one in systems if command == "get" or one.name != contestants.LEASED}
            send = partial(_send, command, shape, seconds)
            of = counted_turns(ports, f"{command} {shape}", send, shape, rounds, seconds, step)
            rows.append(_row(command, shape, of))
    return rows


def _send(command: str, shape: Shape, seconds: float, port: int, requests: int) -> dict[str, float]:
    return redis_benchmark.measure(port, command, shape, requests, seconds)


def _row(command: str, shape: Shape, of: dict[str, dict[str, Any]]) -> dict[str, Any]:
    return {
        "command": command.upper(),
        "clients": shape.clients,
        "depth": shape.depth,
        "results": of,
        "compiled_to_redis": of["compiled"]["rps"] / of["redis alone"]["rps"],
        "compiled_to_reference": of["compiled"]["rps"] / of["reference"]["rps"],
    }


def tables(result: dict[str, Any]) -> Parts:
    """Yield the figures of a run, and its conditions."""
    settings = result["settings"]
    ratios = {f"to {name}": itemgetter(f"compiled_to_{name}") for name in ("redis", "reference")}
    yield contest(result, "requests/s", ratios)
    yield f"values of {settings['value_bytes']} bytes, {settings['keys']:,} keys; redis alone: {settings['redis']}"
    yield SHARED


show = Printer(tables)
