"""The last replies reach a client that goes on sending, and requests before a FIN run: each edge and kind of socket."""

import os
import resource
import signal
import socket
import ssl
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from bench.systems.disks import HANGS, Disks
from tests.server.test_edge_gone import sockets
from tests.server.test_io_threads import WAYS

from fastpaxos_live.host.lingering import LINGER_S
from fastpaxos_live.testing import HOST, LONG_LEASE, WAIT_S, Cell, request, wait_until

OPEN = 1000  # requests, whose errors fit into the buffers of each kind of socket
MIB = 1 << 20
INCR = request(b"INCR", b"n")
PATIENT = {"write_timeout_ms": 60_000}
KINDS = [
    "cython-tcp",
    *(
        pytest.param(kind, marks=pytest.mark.long)
        for kind in (
            *("cython-tls", "cython-unix", "threads-tcp", "threads-tls", "threads-unix"),
            *("ring-tcp", "ring-unix", "singly-tcp"),
            *("python-tcp", "python-tls", "python-unix"),
        )
    ),
]


class Served:
    """A cell of one replica whose disk can hang, and connections of one kind to it."""

    def __init__(self, stack, kind, limits):
        edge, self.transport = kind.split("-")
        folder = Path(stack.enter_context(TemporaryDirectory()))  # the path of a socket must be short
        self.path, self.disks = str(folder / "socket"), Disks(folder, 1)
        core = "python" if edge == "python" else "cython"
        env = self.disks.env[1] | WAYS.get(edge, {})
        options = {"limits": limits, "lease": LONG_LEASE, "env": {1: env}, "tls": self.transport == "tls"}
        self.cell = stack.enter_context(Cell(folder, 1, core, settings={"unixsocket": self.path}, **options))
        self.admin = stack.enter_context(self.cell.client(1))
        self.wait_alone()

    def connect(self):
        sock = socket.socket(socket.AF_UNIX if self.transport == "unix" else socket.AF_INET)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        sock.settimeout(WAIT_S)
        sock.connect(self.path if self.transport == "unix" else (HOST, self.cell.ports[1]))
        if self.transport != "tls":
            return sock
        context = ssl.create_default_context(cafile=self.cell.tls_dir / "ca.crt")
        return context.wrap_socket(sock, server_hostname=HOST)

    @contextmanager
    def client(self):
        """Yield a socket that the replica serves, and its id."""
        with self.connect() as sock:
            sock.sendall(request(b"CLIENT", b"ID"))
            yield sock, int(sock.recv(100)[1:])

    def wait_for_calls(self, count):
        """Wait until the replica has taken that many INCRs."""
        wait_until(lambda: self.admin.info("commandstats").get("cmdstat_incr", {}).get("calls") == count, "the INCRs")

    def wait_alone(self):
        wait_until(lambda: self.admin.info("clients")["connected_clients"] == 1, "the other clients to be gone")

    def send_and_read(self, sock):
        """Send more, as a library does that has not yet seen the end, and return the first words of all replies."""
        for _ in range(3):
            sock.sendall(INCR)
            assert self.admin.ping()
        return read_all(sock)


def read_all(sock):
    with sock.makefile("rb") as file:
        return [line.split()[0] for line in file]


def hang_up(sock):
    socket.socket.shutdown(sock, socket.SHUT_WR)  # a TLS socket's own method would forget its session


@pytest.fixture(scope="module", params=KINDS)
def shared(request):
    with ExitStack() as stack:
        yield Served(stack, request.param, PATIENT)


@pytest.fixture
def served(shared):
    shared.admin.flushall()
    shared.admin.config_resetstat()
    yield shared
    shared.disks.release()
    shared.wait_alone()
    assert "Traceback" not in shared.cell.log(1).read_text()


@pytest.fixture(params=KINDS)
def start(request):
    with ExitStack() as stack:
        yield lambda **limits: Served(stack, request.param, PATIENT | limits)


@pytest.mark.parametrize("last, word", [(request(b"QUIT"), b"+OK"), (b"*x\r\n", b"-ERR")], ids=["quit", "garbage"])
def test_the_replies_before_a_last_request(served, last, word):
    with served.client() as (sock, _):
        sock.sendall(INCR * OPEN + last)
        served.wait_alone()
        assert served.send_and_read(sock) == [*(b":%d" % (n + 1) for n in range(OPEN)), word]
    assert served.admin.get("n") == b"%d" % OPEN


def test_the_errors_of_a_killed_client(served):
    with served.client() as (sock, id):
        served.disks.strike(HANGS)
        sock.sendall(INCR * OPEN)
        served.wait_for_calls(OPEN)
        assert served.admin.client_kill_filter(_id=id) == 1
        served.wait_alone()
        assert served.send_and_read(sock) == [b"-UNKNOWN"] * OPEN


@pytest.mark.long
def test_a_client_that_reads_only_when_it_has_sent_all(served):
    """Its errors are more than the kernel takes, and so are its further requests."""
    with served.client() as (sock, id):
        served.disks.strike(HANGS)
        sock.sendall(INCR * 20_000)
        served.wait_for_calls(20_000)
        assert served.admin.client_kill_filter(_id=id) == 1
        sock.sendall(INCR * 1_000_000)
        assert read_all(sock) == [b"-UNKNOWN"] * 20_000


@pytest.mark.long
def test_the_replies_of_an_idle_client(served):
    with served.client() as (sock, _):
        sock.sendall(INCR * OPEN)
        served.admin.config_set("timeout", 1)
        served.wait_alone()
        served.admin.config_set("timeout", 0)
        assert len(served.send_and_read(sock)) == OPEN


@pytest.mark.long
def test_the_errors_after_a_timeout(start):
    served = start(write_timeout_ms=1000)
    with served.client() as (sock, _):
        served.disks.strike(HANGS)
        sock.sendall(INCR * OPEN)
        served.wait_alone()
        assert served.send_and_read(sock) == [b"-UNKNOWN"] * OPEN


def test_a_half_closed_client_is_told_of_its_open_writes(served):
    with served.client() as (sock, _):
        served.disks.strike(HANGS)
        sock.sendall(INCR * 3)
        hang_up(sock)
        assert read_all(sock) == [b"-UNKNOWN"] * 3


def test_the_requests_of_a_client_that_has_closed_its_socket(served):
    """Each call waits for the reply before it, so the replica learns early that nobody reads."""
    with served.client() as (sock, _):
        served.cell.pause(1)
        sock.sendall((INCR + request(b"CLIENT", b"GETNAME")) * 20)
    served.cell.resume(1)
    served.wait_alone()
    assert served.admin.get("n") == b"20"


def test_a_waiter_takes_nothing_after_a_fin_behind_unread_requests(served):
    with served.client() as (sock, _):
        sock.sendall(request(b"BLPOP", b"jobs", b"0"))
        wait_until(lambda: served.admin.info("clients")["blocked_clients"], "the waiter")
        for _ in range(3):  # the replica reads ahead only for the first two
            sock.sendall(request(b"ECHO", b"x" * 40_000))
            assert served.admin.ping()
        hang_up(sock)
        assert served.admin.ping()
        served.admin.rpush("jobs", "one")
        assert read_all(sock) == []
    assert served.admin.lrange("jobs", 0, -1) == [b"one"]


def test_a_pop_that_need_not_wait_runs_before_a_fin(served):
    served.admin.rpush("jobs", "one")
    with served.client() as (sock, _):
        served.cell.pause(1)
        sock.sendall(request(b"BLPOP", b"jobs", b"0") + INCR)
        hang_up(sock)
        served.cell.resume(1)
        assert read_all(sock) == [b"*2", b"$4", b"jobs", b"$3", b"one", b":1"]


def test_the_refusal_of_a_client_too_many(served):
    served.admin.config_set("maxclients", 1)
    try:
        with served.connect() as sock:
            wait_until(lambda: served.admin.info("stats")["rejected_connections"], "the refusal")
            assert served.send_and_read(sock) == [b"-ERR"]
    finally:
        served.admin.config_set("maxclients", 10_000)


@pytest.mark.long
@pytest.mark.timed
def test_the_errors_at_a_stop(start):
    """The client is silent for longer than an idle one gets, and then sends before it reads."""
    served = start()
    with served.client() as (sock, _):
        served.disks.strike(HANGS)
        sock.sendall(INCR * OPEN)
        served.wait_for_calls(OPEN)
        os.kill(served.cell.pid(1), signal.SIGTERM)
        first = sock.recv(1)
        for _ in range(2):
            time.sleep(0.2)
            sock.sendall(INCR)
        assert first == b"-" and read_all(sock) == [b"UNKNOWN", *[b"-UNKNOWN"] * (OPEN - 1)]


@pytest.mark.long
def test_new_clients_take_the_places_of_lingering_ones(start):
    served = start(clients_max=20)
    before = sockets(served.cell, 1)
    with ExitStack() as stack:
        for _ in range(100):
            sock, _ = stack.enter_context(served.client())
            sock.sendall(request(b"QUIT"))
            assert read_all(sock) == [b"+OK"]
        assert sockets(served.cell, 1) <= before + 20 + 16
        assert served.send_and_read(sock) == [], "the newest one lingers"
    wait_until(lambda: sockets(served.cell, 1) <= before, "the sockets to follow their clients", LINGER_S / 2)


@pytest.mark.long
@pytest.mark.timed
@pytest.mark.parametrize("core", ["cython", "python"])
def test_thousands_of_clients_that_never_read_are_closed_together(tmp_path, core, record_property):
    count, limit = 5000, resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if limit < count + 500:
        pytest.skip("the limit of open files is too low")
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    with Cell(tmp_path, 1, core, lease=LONG_LEASE) as cell, cell.client(1) as admin:
        admin.set("value", bytes(20_000))
        admin.set("large", bytes(MIB))
        before, resident = sockets(cell, 1), []
        for _ in range(2):  # the second crowd finds the tables and the allocator's pages of the first
            with ExitStack() as stack:
                for n in range(count):
                    sock = stack.enter_context(socket.socket())
                    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
                    sock.connect((HOST, cell.ports[1]))
                    sock.sendall(request(b"GET", b"value") if n % 100 else request(b"GET", b"large") * 8)
                    assert n % 100 or admin.ping()
                wait_until(lambda: admin.info("clients")["connected_clients"] == count + 1, "all clients")
                assert admin.client_kill_filter(_type="normal", skipme=True) == count
                began = time.monotonic()
                wait_until(lambda: sockets(cell, 1) <= before, "all descriptors", 2 * LINGER_S)
                record_property("seconds", time.monotonic() - began)
                assert admin.info("memory")["mem_clients_normal"] < MIB
                resident.append(cell.memory(1))
        record_property("resident", resident)
        assert resident[1] < resident[0] + 16 * MIB
        assert "Traceback" not in cell.log(1).read_text()
