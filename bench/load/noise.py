"""A control for the noise of the machine, in its own process.

A virtual machine loses its processor now and then. Some systems count that as processor time; `pieces` repeats a short
piece of work, and sees it.
"""

import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from select import select

PIECE = 5_000  # numbers to add: about as long as a step of a snapshot
PAUSE_S = 0.002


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
