"""Dialogues over real sockets, and relays that interrupt the proxy's connections at a given byte."""

import re
import select
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import NamedTuple

from tests.proxy.dialogues import Dialogue, encoded
from tests.proxy.playing import Outcome, Replies, finish, play

from fastpaxos_live.testing import HOST, WAIT_S

CHUNK_BYTES = 1 << 16
WATCHING = b"FPL.PROXY\r\n$6\r\nMASTER\r\n"  # in the first bytes of a connection that serves no client


def _connect(port: int) -> socket.socket:
    sock = socket.socket()
    try:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.connect((HOST, port))
    except OSError:
        sock.close()
        raise
    return sock


class Observer:
    """A direct connection of the user `default`."""

    def __init__(self, port: int, password: str | None) -> None:
        self._socket = _connect(port)
        self._socket.settimeout(WAIT_S)
        if password:
            self.ask([encoded(f"AUTH {password}")])

    def ask(self, requests: list[bytes]) -> list[bytes]:
        self._socket.sendall(b"".join(requests))
        replies = Replies()
        while len(replies.whole) < len(requests):
            if not (data := self._socket.recv(CHUNK_BYTES)):
                raise ConnectionError("the observer was closed")
            replies.feed(data)
        return replies.whole

    def close(self) -> None:
        self._socket.close()


class Sockets:
    """A world whose clients connect to one port."""

    def __init__(self, port: int, ask: Callable[[list[bytes]], list[bytes]], timeout_s: float = WAIT_S) -> None:
        self._port, self._ask, self._timeout_s = port, ask, timeout_s
        self._sockets: dict[int, socket.socket] = {}
        self._early: dict[int, bytes] = {}  # what came while a client could not send
        self._deadline = 0.0

    def play(self, dialogue: Dialogue, *, with_stats: bool = False) -> Outcome:
        try:
            return finish(play(dialogue, self, with_stats=with_stats))
        finally:
            self._early.clear()
            while self._sockets:
                self._sockets.popitem()[1].close()

    def _socket(self, client: int) -> socket.socket:
        if client not in self._sockets:
            self._sockets[client] = _connect(self._port)
            self._sockets[client].settimeout(self._timeout_s)
        return self._sockets[client]

    async def send(self, client: int, data: bytes) -> None:
        sock, rest = self._socket(client), memoryview(data)
        with suppress(ConnectionError):
            while rest := rest[sock.send(rest) :]:  # the other side may read no more until its replies are taken
                poller = select.poll()
                poller.register(sock, select.POLLIN | select.POLLOUT)
                while (ready := poller.poll(self._timeout_s * 1000)) and ready[0][1] == select.POLLIN:
                    if not (more := sock.recv(CHUNK_BYTES)):
                        return
                    self._early[client] = self._early.get(client, b"") + more

    async def half_close(self, client: int) -> None:
        sock = self._socket(client)
        with suppress(OSError):
            sock.shutdown(socket.SHUT_WR)

    async def receive(self, client: int) -> bytes:
        try:
            return self._early.pop(client, b"") or self._socket(client).recv(CHUNK_BYTES)
        except ConnectionResetError:  # after the replies, if the other side has not read all
            return b""

    async def observe(self, requests: list[bytes]) -> list[bytes]:
        return self._ask(requests)

    async def pause(self, count: int) -> None:
        if not count:
            self._deadline = time.monotonic() + self._timeout_s
        elif time.monotonic() > self._deadline:
            raise TimeoutError
        time.sleep(min(0.0005 * (count + 1), 0.02))


class Stuttering(Sockets):
    """Its clients pause after each of their first requests, so that the cell seldom sees a pipeline."""

    async def send(self, client: int, data: bytes) -> None:
        for piece in re.split(rb"(?<=\n)(?=\*)", data, maxsplit=30):
            await super().send(client, piece)
            time.sleep(0.0002)


class Fault(NamedTuple):
    """What happens to the connection that carries a certain byte, just before it."""

    direction: str  # "up" is towards the cell
    after_bytes: int  # counted over all connections of clients, from the previous fault on
    kind: str  # "cut"; "hidden cut", of which the replica learns nothing; or one for `Relays.strike`


class Relays:
    """A port in front of each replica. The proxy learns only these as the members' addresses."""

    def __init__(self, ports: Iterable[int], strike: Callable[[str, int], None] | None = None) -> None:
        """`strike` gets the kind of a fault that is no cut, and the replica's port. The connection goes on then."""
        self._strike, self._lock = strike, threading.Lock()
        self._listeners = {port: socket.create_server((HOST, 0)) for port in ports}
        self._aliases = {f"{HOST}:{port}": f"{HOST}:{one.getsockname()[1]}" for port, one in self._listeners.items()}
        assert all(len(own) == len(alias) for own, alias in self._aliases.items()), "a reply keeps its lengths"
        self.addresses = ",".join(self._aliases.values())
        self.passed: Counter[str] = Counter()  # bytes by direction, since `plan` or the last fault
        self._faults: list[Fault] = []
        self._hidden: dict[socket.socket, socket.socket] = {}  # each with a copy, which keeps it open
        self.struck = 0
        for port in self._listeners:
            threading.Thread(target=self._accept, args=(port,), daemon=True).start()

    def plan(self, *faults: Fault) -> None:
        """Replace the faults to come, and let the replicas see the hidden cuts."""
        with self._lock:
            self._faults, self.passed = [*faults], Counter()
            while self._hidden:
                with self._hidden.popitem()[1] as copy, suppress(OSError):
                    copy.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.plan()
        for listener in self._listeners.values():
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def _accept(self, port: int) -> None:
        with suppress(OSError):
            while near := self._listeners[port].accept()[0]:
                threading.Thread(target=self._serve, args=(near, port), daemon=True).start()

    def _serve(self, near: socket.socket, port: int) -> None:
        with near, suppress(OSError), _connect(port) as far:
            near.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            is_watching = WATCHING in near.recv(CHUNK_BYTES, socket.MSG_PEEK)
            down = threading.Thread(target=self._carry, args=(near, far, "down", port, is_watching), daemon=True)
            down.start()
            self._carry(near, far, "up", port, is_watching)
            down.join()

    def _carry(self, near: socket.socket, far: socket.socket, direction: str, port: int, is_watching: bool) -> None:
        source, sink = (near, far) if direction == "up" else (far, near)
        with suppress(OSError):
            while data := source.recv(CHUNK_BYTES):
                if is_watching:
                    for own, alias in self._aliases.items():
                        data = data.replace(own.encode(), alias.encode())
                elif due := self._due(direction, len(data)):
                    kind, at = due
                    sink.sendall(data[:at])
                    if kind.endswith("cut"):
                        return self._cut(near, far, is_hidden=kind != "cut")
                    self._strike(kind, port)
                    data = data[at:]
                sink.sendall(data)
        with self._lock, suppress(OSError):
            if sink not in self._hidden:
                sink.shutdown(socket.SHUT_WR)

    def _due(self, direction: str, size: int) -> tuple[str, int] | None:
        """Count these bytes. Return the kind of a fault within them, and how many come before it."""
        with self._lock:
            before = self.passed[direction]
            self.passed[direction] += size
            if self._faults and self._faults[0].direction == direction and self._faults[0].after_bytes < before + size:
                fault, self.passed = self._faults.pop(0), Counter()
                self.struck += 1
                return fault.kind, fault.after_bytes - before
        return None

    def _cut(self, near: socket.socket, far: socket.socket, is_hidden: bool) -> None:
        with self._lock:
            if is_hidden:
                self._hidden[far] = far.dup()
            for sock in [near] if is_hidden else [near, far]:
                with suppress(OSError):
                    sock.shutdown(socket.SHUT_RDWR)
