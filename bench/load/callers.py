"""The load of a replicated library. Its clients are callers in a member's process, so that process generates it.

Their work takes the library's processor time. So for each value they draw no number and make no function, and they
read the clock once.
"""

import json
import random
import sys
import threading
from collections.abc import Callable
from itertools import cycle
from time import perf_counter
from typing import Any

import numpy as np

from .redis_benchmark import KEYS

PATIENCE_S = 30.0
KEY_BYTES = 4  # at the beginning of each value

Put = Callable[[bytes, Callable[..., None]], object]
"""Submits a value, and later calls the function with the outcome, in the library's own form."""


def load(put: Put, failure_of: Callable[..., object], callers: int, value_bytes: int, seconds: float) -> dict[str, Any]:
    """Run `callers` callers, each of which puts a value, waits until it is committed, and puts the next.

    `failure_of` takes an outcome, and returns something false if that is good.
    """
    value = b"x" * value_bytes
    keys = cycle([key.to_bytes(KEY_BYTES) for key in random.sample(range(KEYS), KEYS)])
    latencies: list[float] = []
    failures: list[object] = []
    done = threading.Semaphore(0)
    started = perf_counter()
    end = started + seconds

    def begin() -> None:
        since = perf_counter()

        def answered(*outcome: object) -> None:
            nonlocal since
            if failure := failure_of(*outcome):
                failures.append(failure)
                done.release()
                return
            now = perf_counter()
            latencies.append(now - since)
            since = now
            if now < end:
                put(next(keys) + value, answered)
            else:
                done.release()

        put(next(keys) + value, answered)

    for _ in range(callers):
        begin()
    for _ in range(callers):
        if not done.acquire(timeout=seconds + PATIENCE_S):
            return {"error": "not all puts were answered"}
    elapsed = perf_counter() - started
    if failures or not latencies:
        return {"error": f"{len(failures)} puts failed, the first with {failures[:1]}"}
    p50, p99 = np.percentile(latencies, (50, 99)) * 1000
    return {"rps": len(latencies) / elapsed, "p50_ms": p50, "p99_ms": p99}


def answer_questions(is_leader: Callable[[], bool], measure: Callable[..., dict[str, Any]]) -> None:
    """Answer each line of standard input with one of standard output, in JSON: the arguments of `measure`, or none."""
    for line in sys.stdin:
        asked = json.loads(line)
        print(json.dumps(measure(**asked) if asked else {"leader": is_leader()}), flush=True)
