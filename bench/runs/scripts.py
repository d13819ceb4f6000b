"""`python -m bench scripts`: a cell beside a lone Redis, with a script of two calls on one key."""

from functools import partial
from typing import Any

from rich.console import Console

from fastpaxos_live.testing import connect

from ..load import redis_benchmark
from ..load.errors import LoadError
from ..load.measuring import Steps
from ..load.redis_benchmark import Shape
from ..report import results
from ..report.tables import Parts, Printer
from .beside import RATIO, SHARED, cell_and_redis, contest, counted_turns

CELL, REDIS = SYSTEMS = "compiled", "redis alone"
SHAPES = (Shape(1, 1), Shape(50, 1), Shape(50, 16))
SCRIPT = "local n = tonumber(redis.call('GET', KEYS[1])) + 1 redis.call('SET', KEYS[1], n) return n"
KEY = "counter"


def run(rounds: int, seconds: float, console: Console) -> dict[str, Any]:
    """Measure the systems in turns, with progress on `console`. Raises LoadError."""
    total = (rounds + 1) * len(SHAPES) * len(SYSTEMS)
    with results.workspace() as (directory, facts), Steps(total, console) as step, cell_and_redis(directory) as ports:
        rows = []
        for shape in SHAPES:
            of = counted_turns(ports, str(shape), partial(_measure, shape, seconds), shape, rounds, seconds, step)
            ratio = of[CELL]["rps"] / of[REDIS]["rps"]
            rows.append({"clients": shape.clients, "depth": shape.depth, "results": of, "ratio": ratio})
    return results.result("scripts", facts, {"rounds": rounds, "seconds": seconds}, rows)


def _measure(shape: Shape, seconds: float, port: int, requests: int) -> dict[str, float]:
    with connect(port) as client:
        client.set(KEY, 0)
        request = ("EVALSHA", client.script_load(SCRIPT), "1", KEY)  # it takes the place of the test that is named
        found = redis_benchmark.measure(port, "set", shape, requests, seconds, options=request)
        if (count := int(client.get(KEY))) < requests:
            raise LoadError(f"{requests} scripts have counted to only {count}")
    return found


def tables(result: dict[str, Any]) -> Parts:
    """Yield the figures of a run, and its conditions."""
    yield contest(result, "scripts/s", RATIO)
    yield f"EVALSHA of a GET and a SET, all on one key. {SHARED}"


show = Printer(tables)
