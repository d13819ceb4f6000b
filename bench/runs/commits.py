"""`python -m bench latency --commits`: how many commits a request waits for. A commit is a round trip plus a sync.

Links and disks are emulated, and slow, so that processor time hardly counts.
"""

import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from random import Random
from statistics import fmean, stdev
from threading import Event
from typing import Any, NamedTuple

import redis
from rich.console import Console

from fastpaxos_live.testing import connect, wait_until

from ..load.measuring import Steps
from ..report import results
from ..report.tables import Parts, Printer, Table
from ..systems import contestants, hardware

DELAY_MS = 10.0
SYNC_MS = 30.0
SAMPLES = 20
NEIGHBOURS = 12
NO_WAIT = 0.1  # of a commit; shorter times are processor time, which the emulation is not there to measure

Words = Sequence[str]


def _script(call: str, key: str) -> Words:
    return "EVAL", f"return redis.call({call})", "1", key


class Case(NamedTuple):
    """A pipeline. With `waiter`, the time ends when the client that has sent that request gets its element."""

    name: str
    pipeline: Sequence[Words]
    waiter: Words = ()


_COUNT = "'INCR', KEYS[1]"
CASES = (
    Case("GET", [("GET", "k")]),
    Case("a script that reads", [_script("'GET', KEYS[1]", "k")]),
    Case("SET", [("SET", "k", "1")]),
    Case("a script that writes", [_script(_COUNT, "k")]),
    Case("SET and a script", [("SET", "k", "1"), _script(_COUNT, "k")]),
    Case("LPUSH, until BRPOP has it", [("LPUSH", "list", "job")], ("BRPOP", "list", "0")),
    Case("a script, until BZPOPMIN has it", [_script("'ZADD', KEYS[1], 0, 'job'", "set")], ("BZPOPMIN", "set", "0")),
)
BESIDE: dict[str, Words] = {"quiet": (), "beside SETs": ("SET", "n", "1"), "beside scripts": _script(_COUNT, "n")}


@contextmanager
def _neighbours(port: int, words: Words, commit_s: float) -> Iterator[None]:
    def write(seed: int) -> None:
        random = Random(seed)
        with connect(port) as client:
            while not is_over.wait(random.uniform(0, commit_s)):
                client.execute_command(*words)

    is_over = Event()
    with ThreadPoolExecutor(NEIGHBOURS) as pool:
        writers = pool.map(write, range(NEIGHBOURS if words else 0))
        try:
            yield
        finally:
            is_over.set()
        list(writers)  # raises their errors


def _seconds(case: Case, client: redis.Redis, pause_s: float, pool: ThreadPoolExecutor) -> float:
    def await_element() -> float:
        client.execute_command(*case.waiter)
        return time.monotonic()

    def is_blocked() -> bool:
        info: Any = client.info("clients")
        return bool(info["blocked_clients"])

    waiting = pool.submit(await_element) if case.waiter else None
    if waiting:
        wait_until(is_blocked, "the waiter")
    time.sleep(pause_s)  # so that the request meets the batches of others at a random phase
    pipeline = client.pipeline(transaction=False)
    for words in case.pipeline:
        pipeline.execute_command(*words)
    began = time.monotonic()
    pipeline.execute()
    return (waiting.result() if waiting else time.monotonic()) - began


def run(samples: int, delay_ms: float, console: Console) -> dict[str, Any]:
    """Measure on emulated hardware, with progress on `console`."""
    commit_s = (delay_ms + hardware.sync_ms()) / 1000
    random = Random(0)
    rows: list[dict[str, Any]] = [{"name": case.name} for case in CASES]
    waits: dict[str, dict[str, list[float]]] = {case.name: {} for case in CASES}
    with results.workspace() as (directory, facts), ExitStack() as stack:
        port = stack.enter_context(contestants.cell(directory / "cell", "cython", delay_ms=delay_ms)).port()
        client = stack.enter_context(connect(port))
        pool = stack.enter_context(ThreadPoolExecutor(1))
        step = stack.enter_context(Steps(len(BESIDE) * len(CASES), console))
        for beside, words in BESIDE.items():
            with _neighbours(port, words, commit_s):
                for case, row in zip(CASES, rows, strict=True):
                    step(f"{case.name}, {beside}")
                    times = [_seconds(case, client, random.uniform(0, commit_s), pool) for _ in range(1 + samples)]
                    waits[case.name][beside] = [one / commit_s for one in times[1:]]  # the first stores the script
                    row[beside] = fmean(waits[case.name][beside])
    settings = {"delay_ms": delay_ms, "sync_ms": hardware.sync_ms(), "samples": samples, "neighbours": NEIGHBOURS}
    return results.result("commits", facts, settings, rows) | {"waits": waits}


def tables(result: dict[str, Any]) -> Parts:
    """Yield the mean wait of each case, and the standard deviation of its requests."""

    def text(row: dict[str, Any], beside: str) -> str:
        waits = result["waits"][row["name"]][beside] if "waits" in result else ()
        if waits and max(waits) < NO_WAIT:
            return f"<{NO_WAIT}"
        return f"{row[beside]:.2f}" + (f" \N{PLUS-MINUS SIGN}{stdev(waits):.2f}" if len(waits) > 1 else "")

    settings = result["settings"]
    table = Table.headed("mean wait, in commits", "request", *BESIDE)
    for row in result["rows"]:
        table.add_row(row["name"], *(text(row, beside) for beside in BESIDE))
    yield table
    yield f"a commit is an emulated round trip of {settings['delay_ms']:g} ms plus a sync of {settings['sync_ms']:g} ms"
    yield f"{settings['samples']} requests a figure, beside {settings['neighbours']} clients that write other keys"


show = Printer(tables)
