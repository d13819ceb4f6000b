"""The conversations of tests/data/pushes.txt: after each step, every connection has what a redis-server has sent."""

import re
import socket
from contextlib import suppress
from pathlib import Path

import pytest
from tests.pushes.talking import Talking, pipeline
from tests.redis_server.witness import Redis

TEXT = (Path(__file__).parents[1] / "data" / "pushes.txt").read_text()
CONVERSATIONS = {lines[0]: lines[1:] for lines in (part.strip().splitlines() for part in TEXT.split("\n= ")[1:])}
HELLO = re.compile(rb"[*%]\d+\r\n\$6\r\nserver\r\n.*?modules\r\n\*0\r\n", re.DOTALL)
DENIED = re.compile(rb"(?:\$\d+\r\n|-NOPERM ).*permissions to access .*(channel|key).*\r\n")  # 7.0 has other words
IDS_FROM = 50
CLOSED = b"(closed)"


class Witnesses:
    """Connections to a redis-server, with the same methods as `Talking`."""

    def __init__(self, port: int, control: Redis) -> None:
        self.port, self.control = port, control
        self.sockets: dict[str, socket.socket] = {}
        self.ids: dict[str, int] = {}

    def connect(self, name: str) -> None:
        sock = self.sockets[name] = socket.create_connection(("127.0.0.1", self.port))
        sock.sendall(pipeline("CLIENT ID"))
        self.ids[name] = int(sock.recv(100)[1:])
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.setblocking(False)

    def settle(self) -> None:
        # The server serves all connections in each turn of its loop. Only a flush waits for another thread, since 7.4.
        is_flushing = True
        while is_flushing:
            is_flushing = False
            for _ in range(3):
                is_flushing |= bool(re.search(rb" flags=\w*b.* cmd=flush", self.control.ask(b"CLIENT", b"LIST")))

    def heard(self, name: str) -> bytes:
        data = b""
        with suppress(BlockingIOError):
            while part := self.sockets[name].recv(1 << 16):
                data += part
            return data + CLOSED
        return data


def without_ids(data: bytes, ids: dict[str, int]) -> bytes:
    data = DENIED.sub(rb"(no \1)", HELLO.sub(b"(hello)", data))
    for name, id in ids.items():
        data = data.replace(b":%d\r\n" % id, b":{%b}\r\n" % name.encode())
    return data


@pytest.fixture(scope="module", params=["cython", pytest.param("python", marks=pytest.mark.long)])
def talking(request: pytest.FixtureRequest, port: int) -> Talking:
    cell = Talking(request.param)
    for commands in cell.services.values():  # so that no id looks like another number
        commands.counters.connections = IDS_FROM
    for _ in range(IDS_FROM):
        Redis(port).close()
    return cell


@pytest.mark.parametrize(
    ("title", "place"),
    [(title, place) for title in CONVERSATIONS for place in ("master", "follower")
     if place == "master" or not title.endswith("(master)")])
def test_a_conversation(talking: Talking, redis: Redis, port: int, title: str, place: str) -> None:
    id, witnesses, ids = talking.serving if place == "master" else talking.follower, Witnesses(port, redis), {}
    try:
        for line in ["control: FLUSHALL ASYNC", *CONVERSATIONS[title]]:
            name, text = re.split(":? ", line, maxsplit=1)
            if name not in ids:
                witnesses.connect(name)
                talking.open(name, id)
                ids[name] = talking.client_id(name)
            if text == "closes":
                witnesses.sockets.pop(name).close()
                talking.close(name)
            else:
                witnesses.sockets[name].sendall(pipeline(text.format_map(witnesses.ids)))
                talking.send(name, text.format_map(ids))
            witnesses.settle()
            talking.idle(10 + 3 * text.count(";"))
            talking.settle()
            talking.idle(1)
            for each in [*witnesses.sockets]:
                heard = talking.heard(each) + CLOSED * talking.is_closed(each)
                expected = without_ids(witnesses.heard(each), witnesses.ids)
                assert without_ids(heard, ids) == expected, f"{each}, after {line}"
                if heard.endswith(CLOSED):
                    witnesses.sockets.pop(each).close()
                    talking.close(each)
    finally:
        for name, sock in witnesses.sockets.items():
            sock.close()
            talking.close(name)
