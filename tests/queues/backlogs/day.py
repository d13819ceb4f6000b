"""What the bad days share. `python APP` prints what each call has given, which must not depend on the server.

CELL is the port, JOBS the size of the backlog. Each program runs with its own library, so none can import the project.
"""

import os
import signal
import sys
import time

URL = f"redis://127.0.0.1:{os.environ['CELL']}/0"
JOBS = int(os.environ["JOBS"])
HELD = JOBS // 20  # by the workers that die
LARGE = "x" * 1_000_000

_began = time.monotonic()


def say(what, *values):
    print(what, *values, flush=True)
    print(f"{time.monotonic() - _began:6.1f} s: {what}", file=sys.stderr, flush=True)


def die_after(take):
    """Run a function in a process of its own, which is then killed."""
    if not (child := os.fork()):
        try:
            take()
            os.kill(os.getpid(), signal.SIGKILL)
        finally:
            sys.excepthook(*sys.exc_info())
            os._exit(1)
    assert os.waitpid(child, 0)[1] == signal.SIGKILL


def wait_until(condition):
    end = time.monotonic() + 300
    while not condition():
        assert time.monotonic() < end, "waited in vain"
        time.sleep(0.05)


def size(data):
    return len(data)
