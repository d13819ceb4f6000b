"""Controls for the noise of the machine, each in its own process.

A virtual machine loses its processor now and then. `witness` sleeps a millisecond at a time, and so sees stalls. Some
systems count them as processor time; `pieces` repeats a short piece of work, and sees that.
"""

import multiprocessing
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from multiprocessing.connection import Connection as Pipe
from select import select
from typing import Any

NAP_S = 0.001
STALL_S = 0.005  # a witness that slept for less was not held up at all

Stalls = list[tuple[float, float]]

PIECE = 5_000  # numbers to add: about as long as a step of a snapshot
PAUSE_S = 0.002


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


def _longest() -> float:
    # Returns the processor time of the longest piece, in ms, once nothing more can come from standard input.
    longest = 0.0
    while not select([sys.stdin], [], [], PAUSE_S)[0]:
        began = time.thread_time()
        sum(range(PIECE))
        longest = max(longest, time.thread_time() - began)
    return longest * 1000


@contextmanager
def pieces(results: list[float]) -> Iterator[None]:
    """Do such pieces in another process until the context ends, then add the time of the longest one, in ms."""
    command = [sys.executable, "-m", __name__]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield
        results.append(float(process.communicate()[0]))


if __name__ == "__main__":
    print(_longest())
