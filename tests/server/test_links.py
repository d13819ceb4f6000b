"""Connections between replicas: real sockets on loopback, two or three `Links` in one event loop."""

import asyncio
import socket
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from structlog.testing import capture_logs

from fastpaxos_live.codec.frames import frame_encode
from fastpaxos_live.peers.handshake import (
    CHANNELS,
    NONCE_BYTES,
    Greeter,
    Handshake,
    Hello,
    Terms,
    handshake_key,
    short_frame,
)
from fastpaxos_live.server.peers import links as links_module
from fastpaxos_live.server.peers.links import Links
from fastpaxos_live.spec.formats import CHALLENGE, HELLO
from fastpaxos_live.testing import HOST, free_ports

CELL = 7
NAMES = ["r1", "r2", "r3"]
SECRET = bytes(range(32))
KEY = handshake_key(CELL, SECRET)
WAIT_S = 20.0
OPENED: list[Node] = []  # `run` closes them


class Node:
    """The links of one replica; `sockets` has the sockets that would go to its edge, newest last."""

    def __init__(
        self, own: int, addresses: list[tuple[str, int]], names: list[str] = NAMES, cell: int = CELL,
        counter: int = 0, key: bytes = KEY,
    ) -> None:
        self.sockets: dict[tuple[int, int], list[socket.socket]] = {}
        self.forgotten: list[str] = []  # what this replica's disk lacks, as its peers say
        greeter = Greeter(Terms(cell, tuple(names), key, {}), own, 1)
        loop = asyncio.get_running_loop()
        by_id = dict(enumerate(addresses, 1))
        self.links = Links(loop, greeter, own, by_id, counter, self.meet, self.adopt, self.forgotten.append)
        self.links.start()
        OPENED.append(self)

    def meet(self, peer: int, disk_id: int, begun: bool) -> None:
        assert (disk_id, begun) == (0, False)

    def adopt(self, sock: socket.socket, peer: int, channel: int) -> None:
        self.sockets.setdefault((peer, channel), []).append(sock)

    def count(self, peer: int, channel: int = 0) -> int:
        return len(self.sockets.get((peer, channel), []))

    async def close(self) -> None:
        OPENED.remove(self)
        await self.links.close()
        for sockets in self.sockets.values():
            for sock in sockets:
                sock.close()


async def until(condition: Callable[[], Any]) -> None:
    async with asyncio.timeout(WAIT_S):
        while not condition():
            await asyncio.sleep(0.005)


def addresses(count: int = 3) -> list[tuple[str, int]]:
    return [(HOST, port) for port in free_ports(count)]


def pair(**first: Any) -> tuple[Node, Node]:
    places = addresses(2)
    return Node(1, places, NAMES[:2], **first), Node(2, places, NAMES[:2])


def run(test: Callable[[], Awaitable[None]]) -> list[dict[str, Any]]:
    # Run the test; return the log lines.
    with capture_logs() as logs:
        asyncio.run(closing(test))
    return [dict(line) for line in logs]


async def closing(test: Callable[[], Awaitable[None]]) -> None:
    try:
        await test()
    finally:
        while OPENED:
            await OPENED[0].close()


def hello(replica: int, name: str, counter: int, names: list[str] = NAMES, **more: Any) -> Hello:
    # Return the HELLO of a caller of replica 2.
    made = Hello(CELL, replica, name, 1, {"members": ",".join(names)}, counter=counter, called=2)
    return made._replace(**more)


async def call(address: tuple[str, int], own: Hello) -> tuple[socket.socket, Hello]:
    # Call without `Links`; return the socket and the HELLO of the answer.
    loop = asyncio.get_running_loop()
    sock = socket.socket()
    sock.setblocking(False)
    await loop.sock_connect(sock, address)
    handshake = Handshake(KEY, own, bytes(NONCE_BYTES), calls=True)
    await loop.sock_sendall(sock, handshake.begin())
    while handshake.wanted:
        await loop.sock_sendall(sock, handshake.feed(await loop.sock_recv(sock, handshake.wanted)))
    assert handshake.peer is not None
    return sock, handshake.peer


async def ends(sock: socket.socket) -> bool:
    # Return whether the other side closes the socket.
    async with asyncio.timeout(WAIT_S):
        try:
            return await asyncio.get_running_loop().sock_recv(sock, 1) == b""
        except ConnectionError:
            return True


def test_both_channels_of_every_pair() -> None:
    async def test() -> None:
        places = addresses()
        nodes = [Node(own, places) for own in (1, 2, 3)]
        for own, node in enumerate(nodes, 1):
            for peer in {1, 2, 3} - {own}:
                for channel in range(CHANNELS):
                    await until(lambda: node.count(peer, channel))  # noqa: B023
        for (peer, _), (sock,) in nodes[0].sockets.items():
            assert sock.getpeername() == places[peer - 1]
            assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)

    assert run(test) == []


def test_both_ends_notice_a_peer_that_vanishes() -> None:
    async def test() -> None:
        for node, peer in zip(pair(), (2, 1), strict=True):
            await until(lambda: node.count(peer, 1))  # noqa: B023
            (sock,) = node.sockets[peer, 1]
            assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
            assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == links_module.KEEPALIVE_S
            assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == links_module.USER_TIMEOUT_MS

    run(test)


def test_it_calls_again_when_a_connection_is_lost() -> None:
    async def test() -> None:
        first, second = pair()
        for round in range(1, 4):
            await until(lambda: first.count(2) == second.count(1) == round)  # noqa: B023
            first.sockets[2, 0][-1].close()
            first.links.lost(2, 0, refused=False)
        await until(lambda: second.count(1) == 4)
        assert first.count(2, 1) == 1

    assert run(test) == []


def test_bad_frames_are_logged_once_and_again_after_a_steady_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        first, _ = pair()
        for round in range(1, 6):
            await until(lambda: first.count(2) == round)  # noqa: B023
            if round == 5:
                monkeypatch.setattr(links_module, "STEADY_S", -1)  # as if it had lasted
            first.links.lost(2, 0, refused=True)

    assert [line["reason"] for line in run(test)] == [links_module.BAD_FRAMES] * 2


def test_a_lack_of_threads_or_memory_does_not_end_the_dialling(monkeypatch: pytest.MonkeyPatch) -> None:
    troubles = [RuntimeError("can't start new thread"), MemoryError()]

    async def test() -> None:
        places = addresses(2)
        loop = asyncio.get_running_loop()
        sock_connect = loop.sock_connect

        async def short(*args: Any) -> Any:
            if troubles:
                raise troubles.pop()
            return await sock_connect(*args)

        monkeypatch.setattr(loop, "sock_connect", short)
        nodes = [Node(own, places, NAMES[:2]) for own in (1, 2)]
        await until(lambda: all(nodes[0].count(2, channel) for channel in range(CHANNELS)))

    reasons = {line["reason"] for line in run(test)}
    assert reasons >= {"MemoryError()"}


def test_it_calls_until_the_other_is_there_and_complains_once() -> None:
    async def test() -> None:
        places = addresses(2)
        first = Node(1, places, NAMES[:2])
        await asyncio.sleep(10 * links_module.REDIAL_MIN_S)  # time for some failed calls
        Node(2, places, NAMES[:2])
        await until(lambda: first.count(2, 0) and first.count(2, 1))

    (line,) = run(test)
    assert line["reason"] == "Connection refused"


@pytest.mark.parametrize(
    ("own", "reason"),
    [
        (hello(1, "r1", 5, cell_id=8), "cell mismatch: got 8, want 7"),
        (hello(4, "r4", 5), "unknown replica 'r4' (id 4), expected one of [r1 (id 1), "),
        (hello(1, "rX", 5), "unknown replica 'rX' (id 1), expected one of [r1 (id 1), "),
        (hello(2, "r2", 5), "it is r2, as this replica: two run, or an address is wrong"),
        (hello(1, "r1", 5, channel=2), "unknown channel 2"),
        (hello(1, "r1", 5, NAMES[:2]), "members mismatch: r1 has r1,r2, this replica has r1,r2,r3"),
    ],
)
def test_the_wrong_ones_are_refused_with_one_line(own: Hello, reason: str) -> None:
    async def test() -> None:
        places = addresses()
        node = Node(2, places)
        for again in range(5):
            sock, answer = await call(places[1], own._replace(counter=5 + again))
            assert (answer.cell_id, answer.replica, answer.name) == (CELL, 2, "r2")
            assert await ends(sock)
            sock.close()
        assert node.sockets == {}

    lines = [line for line in run(test) if line["address"] == HOST]  # without the lines of calls that it made
    assert len(lines) == 1
    assert lines[0]["reason"].startswith(reason)


def test_a_caller_of_another_cell_is_logged_by_both_sides() -> None:
    async def test() -> None:
        first, second = pair(cell=8)
        await until(lambda: first.links._warned and second.links._warned)
        assert first.sockets == second.sockets == {}

    reasons = sorted(line["reason"] for line in run(test))
    assert reasons == ["cell mismatch: got 7, want 8", "cell mismatch: got 8, want 7"]


def test_the_newest_connection_wins() -> None:
    async def test() -> None:
        places = addresses(2)
        node = Node(2, places, NAMES[:2])
        older, _ = await call(places[1], hello(1, "r1", 10, NAMES[:2]))
        newer, _ = await call(places[1], hello(1, "r1", 12, NAMES[:2]))
        await until(lambda: node.count(1) == 2)
        for late in (11, 12, 3):
            sock, _ = await call(places[1], hello(1, "r1", late, NAMES[:2]))
            assert await ends(sock)
            sock.close()
        assert node.count(1) == 2
        assert node.sockets[1, 0][-1].getpeername() == newer.getsockname()
        older.close()
        newer.close()

    (line,) = run(test)
    assert line["reason"].startswith("connection 11 of r1 is not newer than 12")


def test_one_with_another_secret_is_logged_by_both_sides() -> None:
    async def test() -> None:
        first, second = pair(key=handshake_key(CELL, None))
        await until(lambda: len(lines) >= 2)
        assert first.sockets == second.sockets == {}

    with capture_logs() as lines:
        asyncio.run(closing(test))
    said = {line["address"] == HOST: line["reason"] for line in lines}
    assert said == {
        True: "it does not know this cell's secret (it is of another cell, or has another secret file)",
        False: "it does not accept this replica's proof (it is of another cell, or has another secret file)",
    }


def test_an_older_version_is_named_where_it_calls_and_where_it_is_called() -> None:
    """The older version begins with a HELLO, and closes the connection on anything else."""

    async def test() -> None:
        places = addresses(2)
        old = socket.create_server(places[0])
        old.setblocking(False)
        first = Node(2, places, NAMES[:2])
        loop = asyncio.get_running_loop()
        with socket.create_connection(places[1]) as sock:
            sock.setblocking(False)
            await loop.sock_sendall(sock, frame_encode(0, HELLO, 1, 1, instance=1, extra=CELL, payload=b"r1"))
            assert await ends(sock)
        await first.close()
        Node(1, [addresses(1)[0], places[0]], NAMES[:2])
        sock, _ = await loop.sock_accept(old)
        await loop.sock_recv(sock, 64)
        sock.close()  # with unread bytes
        await until(lambda: len(lines) >= 2)
        old.close()

    with capture_logs() as lines:
        asyncio.run(closing(test))
    assert [line["reason"] for line in lines[:2]] == [
        "it runs an older version of this program: update it",
        "it closed the connection without an answer: it is busy, or an older version of this program",
    ]


@pytest.mark.parametrize("says", [b"", short_frame(CHALLENGE, bytes(NONCE_BYTES)), bytes(10)])
def test_idle_strangers_do_not_keep_a_peer_out(monkeypatch: pytest.MonkeyPatch, says: bytes) -> None:
    monkeypatch.setattr(links_module, "HANDSHAKE_S", 1000.0)  # they would stay

    async def test() -> None:
        places = addresses(2)
        second = Node(2, places, NAMES[:2])
        idle = []
        for _ in range(500):
            idle.append(socket.create_connection(places[1]))
            idle[-1].sendall(says)
            await asyncio.sleep(0)
        await until(lambda: len(second.links._greetings) == links_module.GREETINGS_MAX)
        first = Node(1, places, NAMES[:2])
        await until(lambda: first.count(2, 0) and first.count(2, 1) and second.count(1, 0) and second.count(1, 1))
        for sock in idle:
            sock.close()
        await until(lambda: not second.links._greetings)

    (line,) = run(test)
    assert line["reason"] == "it opens many connections without authenticating"


def test_one_address_takes_no_place_of_another() -> None:
    async def test() -> None:
        places = addresses(2)
        second = Node(2, places, NAMES[:2])
        other = socket.create_connection(places[1], source_address=("127.0.0.2", 0))
        await until(lambda: second.links._greetings)
        crowd = [socket.create_connection(places[1]) for _ in range(3 * links_module.GREETINGS_MAX)]
        await until(lambda: sum(is_closed(sock) for sock in crowd) == 2 * links_module.GREETINGS_MAX + 1)
        assert not is_closed(other)
        for sock in (other, *crowd):
            sock.close()

    run(test)


def is_closed(sock: socket.socket) -> bool:
    sock.setblocking(False)
    try:
        return sock.recv(1, socket.MSG_PEEK) == b""
    except BlockingIOError:
        return False
    except ConnectionError:
        return True


def test_a_silent_connection_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(links_module, "HANDSHAKE_S", 0.1)

    async def test() -> None:
        places = addresses(2)
        Node(2, places, NAMES[:2])
        with socket.create_connection(places[1]) as sock:
            sock.setblocking(False)
            assert await ends(sock)

    assert run(test) == []


def test_the_call_of_a_higher_id_gets_a_hello_and_no_connection_or_warning() -> None:
    async def test() -> None:
        places = addresses()
        node = Node(2, places)
        sock, answer = await call(places[1], hello(3, "r3", 5))
        assert answer.name == "r2" and await ends(sock)
        sock.close()
        assert node.sockets == {}

    assert [line for line in run(test) if line["address"] == HOST] == []
