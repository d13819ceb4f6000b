"""The edges with TLS: the tests of plain connections once more, and records that are cut, tiny or damaged."""

import socket
import ssl
from collections.abc import Iterator
from contextlib import closing

import pytest
from tests.server import test_edge
from tests.server.test_edge import CLIENTS_MAX, KEPT, MIB

from fastpaxos_live.client.login import Trust
from fastpaxos_live.server.tls.session import Session
from fastpaxos_live.testing import HOST, WAIT_S, Cell, Connection, request, wait_until

WITH_GIL = "from fastpaxos_live.server.tls import native\nnative.NEWEST_KNOWN = 0, 0\n"  # as in an unknown Python
LONG = [pytest.param(each, marks=pytest.mark.long) for each in ("gil", "python")]


@pytest.fixture(scope="module", params=["cython", *LONG])
def cell(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cell]:
    directory = tmp_path_factory.mktemp(request.param)
    (directory / "sitecustomize.py").write_text(WITH_GIL)
    env = {1: {"PYTHONPATH": str(directory)}} if request.param == "gil" else {}
    limits, core = {"clients_max": CLIENTS_MAX, "client_bytes_max": KEPT}, request.param.replace("gil", "cython")
    with Cell(directory, replicas=1, core=core, limits=limits, env=env, tls=True) as cell:
        yield cell
        cell.check_alive()
        assert cell.stop(1) == 0 and "Traceback" not in cell.log(1).read_text()


@pytest.fixture
def context(cell: Cell) -> ssl.SSLContext:
    return Trust(cell.directory / "tls/ca.crt").context


@pytest.mark.parametrize("name", [
    "replies_in_many_small_pieces", "the_last_reply_waits_for_a_slow_reader",
    *(pytest.param(name, marks=pytest.mark.long) for name in (
        "a_client_that_reads_late_goes_on", "resets_at_any_point", "calls_keep_their_place_among_commands")),
])  # fmt: skip
def test_as_without_tls(cell: Cell, context: ssl.SSLContext, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    class Secure(Connection):
        def __init__(self, port: int, receive_buffer: int = 0) -> None:
            super().__init__(port, receive_buffer=receive_buffer)
            self._file.close()
            self.socket = context.wrap_socket(self.socket, server_hostname=HOST)
            self._file = self.socket.makefile("rb")

    monkeypatch.setattr(test_edge, "Connection", Secure)
    getattr(test_edge, f"test_{name}")(cell.ports[1])
    wait_until(lambda: test_edge.clients(cell) == 1, "all clients of the test to be gone")


class Raw:
    """A client that chooses how its records are sent. The end of its handshake leaves with the first of them."""

    def __init__(self, cell: Cell, context: ssl.SSLContext) -> None:
        self.sock, self.session = socket.create_connection((HOST, cell.ports[1]), WAIT_S), Session(context, HOST)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while not self.session.shake():
            self.sock.sendall(self.session.drain())
            self.session.feed(self.sock.recv(MIB))

    def read(self, size: int) -> bytes:
        """Return so many bytes, or fewer if the replica says goodbye."""
        data = b""
        while len(data) < size and (part := self.session.read()) != b"":
            if part is None:
                if not (records := self.sock.recv(MIB)):
                    raise ConnectionAbortedError
                self.session.feed(records)
            data += part or b""
        return data

    def close(self) -> None:
        self.sock.close()


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_records_of_any_size_in_any_pieces(cell: Cell, context: ssl.SSLContext, version: ssl.TLSVersion) -> None:
    context.maximum_version = version
    with closing(Raw(cell, context)) as raw:
        raw.sock.sendall(raw.session.encrypt(request(b"PING")))
        assert raw.read(7) == b"+PONG\r\n"
        for byte in raw.session.encrypt(request(b"PING")):
            raw.sock.sendall(bytes([byte]))
        assert raw.read(7) == b"+PONG\r\n"
        raw.sock.sendall(b"".join(raw.session.encrypt(bytes([byte])) for byte in request(b"PING") * 400))
        assert raw.read(2800) == b"+PONG\r\n" * 400
        for size in (base + more for base in (16 << 10, 32 << 10, 64 << 10) for more in range(-80, 4, 3)):
            raw.sock.sendall(raw.session.encrypt(request(b"ECHO", b"x" * size)))
            assert raw.read(size + 10) == b"$%d\r\n%s\r\n" % (size, b"x" * size)


@pytest.mark.parametrize("says_goodbye", [True, False])
def test_what_came_before_the_end_is_answered(cell: Cell, context: ssl.SSLContext, says_goodbye: bool) -> None:
    with closing(Raw(cell, context)) as raw:
        raw.sock.sendall(raw.session.encrypt(request(b"PING") * 2) + (raw.session.goodbye() if says_goodbye else b""))
        if not says_goodbye:
            raw.sock.shutdown(socket.SHUT_WR)
        assert raw.read(15) == b"+PONG\r\n" * 2


def test_a_damaged_record_ends_its_connection_only(cell: Cell, context: ssl.SSLContext) -> None:
    with closing(Raw(cell, context)) as raw, cell.client(1) as other:
        assert other.ping()
        records = raw.session.encrypt(request(b"SET", b"damaged", b"1"))
        raw.sock.sendall(records[:-1] + bytes([records[-1] ^ 1]))
        with pytest.raises((ssl.SSLError, ConnectionError)):
            raw.read(1)
        assert other.get("damaged") is None


def test_a_plain_client_is_told_why(cell: Cell) -> None:
    with Connection(cell.ports[1]) as plain:
        assert plain.ask(b"SET", b"plain", b"1").startswith(b"-ERR this port needs TLS") and plain.is_closed()
    assert cell.client(1).get("plain") is None
