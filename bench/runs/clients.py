"""`bench beside clients`: the processor time of Python's client libraries for an operation, all at one cell of one."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, closing
from functools import partial
from importlib import import_module
from importlib.metadata import version
from importlib.util import find_spec
from statistics import median
from typing import Any

import redis
import redis.asyncio
from rich.console import Console

from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.testing import HOST, Cell

from ..load.measuring import Steps
from ..report import results
from ..report.kinds import rounded_text
from ..report.tables import Parts, Printer, Table, rounds_text

OURS, REDIS_PY, GLIDE = "Client", "redis-py with hiredis", "valkey-glide"
KEYS = [f"key:{at:012d}" for at in range(1000)]
VALUE = b"v" * 100
TIMEOUT_S = 30
TASK_REQUESTS = 10  # of each task, in one call of a job

Job = Callable[[], int]
"""Does some operations, and returns their number."""


def _blocking_jobs(client: Any, new_batch: Callable[[], Any], execute: Callable[[Any], Any]) -> dict[str, Job]:
    def pipeline(size: int, name: str, *args: bytes) -> int:
        add = getattr(batch := new_batch(), name)
        for key in KEYS[:size]:
            add(key, *args)
        return len(execute(batch))

    return {
        "GET": lambda: len([client.get(key) for key in KEYS[:100]]),
        "SET": lambda: len([client.set(key, VALUE) for key in KEYS[:100]]),
        "SET in pipelines of 10": partial(pipeline, 10, "set", VALUE),
        "GET in pipelines of 1,000": partial(pipeline, 1000, "get"),
        "SET in pipelines of 1,000": partial(pipeline, 1000, "set", VALUE),
        "a key of MGET with 1,000": lambda: len(client.mget(KEYS)),
        "a field of HGETALL with 1,000": lambda: len(client.hgetall("hash")),
    }


def _async_jobs(client: Any, runner: asyncio.Runner) -> dict[str, Job]:
    async def task(request: Callable[..., Awaitable[Any]], *args: Any) -> None:
        for _ in range(TASK_REQUESTS):
            await request(*args)

    async def tasks(count: int, request: Callable[..., Awaitable[Any]], *args: bytes) -> int:
        await asyncio.gather(*(task(request, key, *args) for key in KEYS[:count]))
        return count * TASK_REQUESTS

    until_done = runner.get_loop().run_until_complete
    return {
        "asyncio GET, one task": lambda: until_done(tasks(1, client.get)),
        "asyncio GET, 50 tasks": lambda: until_done(tasks(50, client.get)),
        "asyncio SET, 50 tasks": lambda: until_done(tasks(50, client.set, VALUE)),
        "asyncio SET, 500 tasks": lambda: until_done(tasks(500, client.set, VALUE)),
    }


def _like_redis_py(stack: ExitStack, runner: asyncio.Runner, client: Any, other: Any) -> dict[str, Job]:
    stack.enter_context(client)
    stack.callback(lambda: runner.run(other.aclose()))
    jobs = _blocking_jobs(client, partial(client.pipeline, transaction=False), lambda batch: batch.execute())
    return jobs | _async_jobs(other, runner)


def _glide(stack: ExitStack, runner: asyncio.Runner, port: int) -> dict[str, Job]:
    def create(module: Any) -> Any:
        settings = module.GlideClientConfiguration([module.NodeAddress(HOST, port)], request_timeout=1000 * TIMEOUT_S)
        return module.GlideClient.create(settings)

    blocking = import_module("glide_sync")
    client, other = stack.enter_context(closing(create(blocking))), runner.run(create(import_module("glide")))
    stack.callback(lambda: runner.run(other.close()))
    jobs = _blocking_jobs(client, partial(blocking.Batch, is_atomic=False), lambda batch: client.exec(batch, True))
    return jobs | _async_jobs(other, runner)


def _libraries(stack: ExitStack, port: int) -> dict[str, dict[str, Job]]:
    runner = stack.enter_context(asyncio.Runner())
    options: dict[str, Any] = {"host": HOST, "port": port, "socket_timeout": TIMEOUT_S}
    pool = redis.asyncio.BlockingConnectionPool(max_connections=100, timeout=None, **options)
    found = {
        OURS: _like_redis_py(stack, runner, Client(**options), AsyncClient(**options)),
        REDIS_PY: _like_redis_py(stack, runner, redis.Redis(**options), redis.asyncio.Redis.from_pool(pool)),
    }
    return found | ({GLIDE: _glide(stack, runner, port)} if find_spec("glide") and find_spec("glide_sync") else {})


def _cpu_us(job: Job, seconds: float) -> float:
    began, ends_at, count = time.process_time(), time.monotonic() + seconds, 0
    while not count or time.monotonic() < ends_at:
        count += job()
    return (time.process_time() - began) * 1e6 / count


def run(rounds: int, seconds: float, console: Console) -> dict[str, Any]:
    """Measure the libraries in turns, with progress on `console`."""
    rows = []
    with ExitStack() as stack:
        directory, facts = stack.enter_context(results.workspace())
        cell = stack.enter_context(Cell(directory / "cell", replicas=1, fsync="never"))
        with cell.client(1) as client:
            client.mset(dict.fromkeys(KEYS, VALUE))
            client.hset("hash", mapping=dict.fromkeys(KEYS, VALUE[:20]))
        libraries = _libraries(stack, cell.ports[1])
        step = stack.enter_context(Steps(len(libraries[OURS]) * rounds * len(libraries), console))
        for name in libraries[OURS]:
            found: dict[str, list[float]] = {library: [] for library in libraries}
            for jobs in libraries.values():
                jobs[name]()  # this makes the connections
            for library in [*libraries] * rounds:
                step(f"{name}, {library}")
                found[library].append(_cpu_us(libraries[library][name], seconds))
            rows.append({"load": name, "results": {library: {"cpu_us": median(of)} for library, of in found.items()}})
    versions = {name: version(name) for name in ("redis", "hiredis", *[GLIDE] * (GLIDE in libraries))}
    return results.result("clients", facts, {"rounds": rounds, "seconds": seconds, "versions": versions}, rows)


def tables(result: dict[str, Any]) -> Parts:
    """Yield each library's processor time for an operation, and how many times ours the better peer takes."""
    libraries = [*result["rows"][0]["results"]]
    title = f"the client's processor time for an operation in \N{MICRO SIGN}s, {rounds_text(result['settings'])}"
    table = Table.headed(title, "operation", *libraries, f"the better peer / {OURS}")
    for row in result["rows"]:
        ours, *others = times = [row["results"][library]["cpu_us"] for library in libraries]
        table.add_row(row["load"], *map(rounded_text, times), f"{min(others) / ours:.2f}")
    yield table
    yield ", ".join(f"{name} {number}" for name, number in result["settings"]["versions"].items())
    if GLIDE not in libraries:
        yield f"for {GLIDE}, too: pip install valkey-glide valkey-glide-sync"


show = Printer(tables)
