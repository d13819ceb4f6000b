"""Finds and kills the processes that tests have started. As a program, it does so once its parent has ended.

A process is known by a number that it inherits: its soft RLIMIT_LOCKS, which Linux does not enforce. Unlike the parent,
the process group or a variable, that outlasts a daemon's double fork and an empty environment.
"""

import os
import resource
import signal
import sys
import time
from collections.abc import Container
from contextlib import suppress

RLIMIT_LOCKS = 10
TAGS = 1 << 24  # of one run of pytest: the first for what its tests share, and then one for each test


def own_tag() -> int:
    return resource.getrlimit(RLIMIT_LOCKS)[0]


def set_tag(tag: int) -> None:
    """Tag this process, and those that it starts from now on."""
    resource.setrlimit(RLIMIT_LOCKS, (tag, resource.getrlimit(RLIMIT_LOCKS)[1]))


def kill(tags: Container[int]) -> None:
    """Kill all other processes with one of these tags, and those that they start meanwhile."""
    seen = {os.getpid()}
    has_killed = True
    while has_killed:
        has_killed = False
        for pid in {int(name) for name in os.listdir("/proc") if name.isdecimal()} - seen:
            seen.add(pid)
            with suppress(ProcessLookupError, PermissionError):
                if resource.prlimit(pid, RLIMIT_LOCKS)[0] in tags:
                    os.kill(pid, signal.SIGKILL)
                    has_killed = True


if __name__ == "__main__":
    parent, first = map(int, sys.argv[1:])  # its process id, and its first tag
    while os.getppid() == parent:
        time.sleep(0.1)
    kill(range(first, first + TAGS))
