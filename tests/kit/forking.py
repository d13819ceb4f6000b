"""Replicas that are forked from a process which has done their imports: those are most of what a cell costs a test.

Each is a process of its own that runs the real command. But /proc shows the command line of fork_server.py, and they
share pages, so tests of the process as such have the mark `unforked`.
"""

import json
import os
import resource
import select
import signal
import socket
import subprocess
import sys
from contextlib import suppress
from functools import cache
from pathlib import Path
from threading import Lock

from tests.kit import reaper

from fastpaxos_live.config.environment import TRUSTS_CLOCK

ENVIRONMENT = dict(os.environ)


def launch(command, **options):
    """Do what Popen does for `Cell.start`."""
    # Any other variable may be one that the loader, the interpreter or an import reads.
    changed = {name for name, _ in options["env"].items() ^ ENVIRONMENT.items()}
    changed.discard(TRUSTS_CLOCK)
    if "--with-parent" in command or not all(name.startswith(("FASTPAXOS_", "PYTEST_")) for name in changed):
        return subprocess.Popen(command, **options)
    return Forked(command, options["env"], options["stdout"])


@cache
def _server():
    # It ends with this process, when its input is closed.
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with theirs:
        command = [sys.executable, "-P", Path(__file__).with_name("fork_server.py")]
        server = subprocess.Popen(command, stdin=theirs, stdout=subprocess.DEVNULL, env=ENVIRONMENT)
    resource.prlimit(server.pid, reaper.RLIMIT_LOCKS, (resource.RLIM_INFINITY,) * 2)  # it belongs to no single test
    return ours, server


class Forked:
    """The part of Popen that a Cell uses."""

    _lock = Lock()

    def __init__(self, command, env, log):
        self.args, self.returncode = command, None
        limits = [(kind, resource.getrlimit(kind)) for kind in (resource.RLIMIT_NOFILE, reaper.RLIMIT_LOCKS)]
        request = json.dumps({"command": command, "env": env, "directory": os.getcwd(), "limits": limits})
        self._reports, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)  # the process id, then the exit code
        with self._lock, theirs:
            socket.send_fds(_server()[0], [request.encode()], [log.fileno(), theirs.fileno()])
        pid = self._reports.recv(100)
        assert pid, "the fork server has ended: see its error output"
        self.pid = int(pid)

    def __del__(self):
        self._reports.close()

    def wait(self, timeout=None):
        waiting = select.poll()
        waiting.register(self._reports, select.POLLIN)
        if not waiting.poll(timeout and timeout * 1000):
            raise subprocess.TimeoutExpired(self.args, timeout)
        self.returncode = int(self._reports.recv(100, socket.MSG_PEEK))  # it stays there for any later call
        return self.returncode

    def poll(self):
        with suppress(subprocess.TimeoutExpired):
            return self.wait(0)

    def send_signal(self, number):
        if self.poll() is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def kill(self):
        self.send_signal(signal.SIGKILL)
