"""The table of the ends of connections: a cell loses no more writes in silence than a Redis, or the manual says so.

The table is how a client behaves, times what ends its connection. Each case counts the writes that were sent without an
error and did not run, and those that ran without a reply, on each edge and beside a Redis.
"""

import os
import signal
import socket
import ssl
import subprocess
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from tests.redis_server.witness import newest
from tests.server.ends import AFTER, BEHAVIOURS, ENDS, READERS, Case, Writer
from tests.server.test_io_threads import WAYS

from fastpaxos_live.host.lingering import LINGER_S
from fastpaxos_live.testing import HOST, LONG_LEASE, WAIT_S, Cell, connect, free_ports, listens, wait_until

# Writes that may be on their way at the moment of the end. A Redis loses one more, which draws its reset.
UNDER_WAY = 3
QUICK = ("own_close", "client_kill")
KINDS = (
    *("cython-tcp", "cython-tls", "cython-unix", "threads-tcp", "threads-tls"),
    *("ring-tcp", "ring-unix", "singly-tcp"),
    *("python-tcp", "python-tls", "python-unix", "follower-tcp"),
)
# The cases in which a cell is worse than Redis, with the seconds after which their clients get an error. The manual
# has them under "The end of a connection" in docs/operate/troubleshooting.md.
WORSE = {
    **{("never reads", end): LINGER_S for end in ("quit", "client_kill", "timeout", "revoked_password", "size_limit")},
    ("never reads", "stop"): 2.0,
    **{(behaviour, "client_limit"): 0.5 for behaviour in ("never reads", "has replies off", "skips replies")},
}


class Server:
    has_tls = False

    @contextmanager
    def paused(self):
        os.kill(self.pid(), signal.SIGSTOP)
        try:
            wait_until(lambda: Path(f"/proc/{self.pid()}/stat").read_text().split()[2] == "T", "the pause")
            yield
        finally:
            os.kill(self.pid(), signal.SIGCONT)

    def connect(self):
        sock = socket.create_connection((HOST, self.port), WAIT_S)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return sock


class RealRedis(Server):
    """A redis-server that keeps its keys through a stop."""

    def __init__(self, stack):
        self.folder, [self.port] = stack.enter_context(TemporaryDirectory()), free_ports(1)
        # The comparison needs a real Redis. CI sets FPL_REQUIRE_REDIS, which turns this skip into a failure.
        self.program = newest() or pytest.skip("redis-server is not installed")
        self.start()
        stack.callback(lambda: (self.process.kill(), self.process.wait()))

    def start(self):
        command = [self.program, "--port", str(self.port), "--bind", HOST, "--save", "3600 1000000"]
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL, cwd=self.folder)
        wait_until(lambda: listens(self.port) and self.client().ping(), "Redis")

    def stop(self):
        self.process.terminate()
        assert self.process.wait(WAIT_S) == 0

    def pid(self):
        return self.process.pid

    def client(self, **options):
        return connect(self.port, **options)


class Replica(Server):
    """The only replica of a cell, or a follower in a cell of three."""

    def __init__(self, stack, kind):
        edge, transport = kind.split("-")
        folder = Path(stack.enter_context(TemporaryDirectory()))  # the path of a socket must be short
        self.path, self.has_tls = str(folder / "socket") if transport == "unix" else None, transport == "tls"
        options = {"lease": LONG_LEASE, "env": {1: WAYS.get(edge, {})}, "tls": self.has_tls}
        core, settings = "python" if edge == "python" else "cython", {"unixsocket": self.path} if self.path else {}
        replicas = 3 if edge == "follower" else 1
        self.cell = stack.enter_context(Cell(folder, replicas, core, settings=settings, **options))
        self.me = self.cell.master() % replicas + 1
        self.port = self.cell.ports[self.me]

    def start(self):
        self.cell.start(self.me)
        self.cell.wait_ready()

    def stop(self):
        assert self.cell.stop(self.me) == 0

    def pid(self):
        return self.cell.pid(self.me)

    def client(self, **options):
        return self.cell.client(self.me, **options)

    def connect(self):
        if self.path:
            sock = socket.socket(socket.AF_UNIX)
            sock.connect(self.path)
            return sock
        if not self.has_tls:
            return super().connect()
        context = ssl.create_default_context(cafile=self.cell.tls_dir / "ca.crt")
        return context.wrap_socket(super().connect(), server_hostname=HOST)


@pytest.fixture(scope="module")
def redis_outcomes():
    """Return a function that gives the outcomes of an end at a Redis."""
    with ExitStack() as stack:
        server, known = RealRedis(stack), {}
        yield lambda end: known.get(end) or known.setdefault(end, Case(server, BEHAVIOURS).run(end))


@pytest.fixture(scope="module")
def replica(request):
    with ExitStack() as stack:
        server = Replica(stack, request.param)
        yield server
        assert "Traceback" not in server.cell.log(server.me).read_text()


def marked(kind, end):
    return pytest.param(kind, end, marks=() if kind == KINDS[0] and end in QUICK else pytest.mark.long)


@pytest.mark.parametrize("replica, end", [marked(kind, end) for kind in KINDS for end in ENDS], indirect=["replica"])
def test_no_more_writes_are_lost_than_at_a_redis(replica, end, redis_outcomes, record_property):
    ours, theirs = Case(replica, BEHAVIOURS).run(end), redis_outcomes(end)
    table = "\n".join(f"{behaviour}: {outcome}; Redis: {theirs[behaviour]}" for behaviour, outcome in ours.items())
    record_property("outcomes", table)
    for behaviour, outcome in ours.items():
        if (behaviour, end) not in WORSE:
            assert outcome.is_noticed, table
            assert outcome.lost <= theirs[behaviour].lost + UNDER_WAY, table
        if behaviour in READERS and (behaviour == "half-closes" or not end.startswith("own_close")):
            assert not outcome.unanswered, table
        if end.startswith("own_close"):
            assert outcome.lost == (AFTER if behaviour == "blocks" and end == "own_close" else 0), table


@pytest.mark.long
@pytest.mark.parametrize("replica", ["cython-tcp", "python-tcp"], indirect=True)
@pytest.mark.parametrize("behaviour, end", [("never reads", "client_kill"), ("has replies off", "client_limit")])
def test_a_client_that_does_not_read_gets_an_error_in_the_stated_time(replica, behaviour, end, monkeypatch):
    go_on, took = Writer.go_on, []

    def go_on_to_the_end(writer, count):
        began = time.monotonic()
        go_on(writer, count if count < AFTER else 10**6)
        took.append(time.monotonic() - began)

    monkeypatch.setattr(Writer, "go_on", go_on_to_the_end)
    assert Case(replica, [behaviour]).run(end)[behaviour].is_noticed
    assert max(took) < WORSE[behaviour, end] + LINGER_S / 2
