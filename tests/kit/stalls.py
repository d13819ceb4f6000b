"""A process that sleeps a millisecond at a time, and so sees the stalls of the machine."""

import multiprocessing
import time
from collections.abc import Iterator
from contextlib import contextmanager
from multiprocessing.connection import Connection as Pipe
from typing import Any

NAP_S = 0.001
STALL_S = 0.005  # a witness that slept for less was not held up at all

Stalls = list[tuple[float, float]]


def witness(pipe: Pipe) -> None:
    """Sleep until anything arrives, then send the times (monotonic) in which this process did not run."""
    stalls: Stalls = []
    before = time.monotonic()
    while not pipe.poll():
        time.sleep(NAP_S)
        now = time.monotonic()
        if now - before > STALL_S:
            stalls.append((before + NAP_S, now))
        before = now
    pipe.send(stalls)


@contextmanager
def beside(target: Any, *arguments: Any) -> Iterator[Pipe]:
    """Run `target` in another process; yield a pipe to it, which is the function's last argument."""
    context = multiprocessing.get_context("fork")
    here, there = context.Pipe()
    process = context.Process(target=target, args=(*arguments, there), daemon=True)
    process.start()
    try:
        yield here
    finally:
        process.kill()
        process.join()
