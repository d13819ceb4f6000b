"""The load of a replicated library. Its clients are callers in a member's process, so that process generates it."""

import json
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

import numpy as np

PATIENCE_S = 30.0

Put = Callable[[bytes, Callable[[object], None]], None]
"""Submits a value, and later calls the function, with a failure or else with something false."""


def load(put: Put, callers: int, value_bytes: int, seconds: float) -> dict[str, Any]:
    """Run `callers` callers, each of which puts a value, waits until it is committed, and puts the next."""
    value = b"x" * value_bytes
    latencies: list[float] = []
    failures: list[object] = []
    done = threading.Semaphore(0)
    started = time.perf_counter()

    def call() -> None:
        since = time.perf_counter()

        def answered(failure: object) -> None:
            now = time.perf_counter()
            if failure:
                failures.append(failure)
            else:
                latencies.append(now - since)
            if now < started + seconds and not failure:
                call()
            else:
                done.release()

        put(value, answered)

    for _ in range(callers):
        call()
    for _ in range(callers):
        if not done.acquire(timeout=seconds + PATIENCE_S):
            return {"error": "not all puts were answered"}
    elapsed = time.perf_counter() - started
    if failures or not latencies:
        return {"error": f"{len(failures)} puts failed, the first with {failures[:1]}"}
    p50, p99 = np.percentile(latencies, (50, 99)) * 1000
    return {"rps": len(latencies) / elapsed, "p50_ms": p50, "p99_ms": p99}


def answer_questions(is_leader: Callable[[], bool], measure: Callable[..., dict[str, Any]]) -> None:
    """Answer each line of standard input with one of standard output, in JSON: the arguments of `measure`, or none."""
    for line in sys.stdin:
        asked = json.loads(line)
        print(json.dumps(measure(**asked) if asked else {"leader": is_leader()}), flush=True)
