"""The subscribers of a workload's messages. They only read, so that the server has the work of sending to them."""

import os
import select
import socket
import ssl
import threading
from collections.abc import Callable
from contextlib import suppress

from fastpaxos_live.testing import request
from fastpaxos_live.text import escape

from .errors import LoadError
from .generator import CONNECT_S
from .redis_benchmark import SetupError
from .workload import Workload, channel_pattern

POLL_S = 0.05
PIECE_BYTES = 1 << 18


def subscriptions(workload: Workload) -> list[bytes]:
    """Return the requests of each subscriber."""
    counts: dict[bytes, int] = {}
    for one in workload.requests:
        for channel in one.channels():
            pattern = channel_pattern(channel)
            text = request(b"PSUBSCRIBE" if pattern else b"SUBSCRIBE", os.fsencode(pattern or channel))
            counts[text] = max(counts.get(text, 0), one.subscribers)
    most = max(counts.values(), default=0)
    return [b"".join(text for text, count in counts.items() if count > nth) for nth in range(most)]


class Subscribers:
    """Connections that have subscribed, and a thread that reads them."""

    def __init__(self, requests: list[bytes], connect: Callable[[], socket.socket]) -> None:
        """Connect, and wait for the confirmations. Raises LoadError."""
        self.requests = requests
        self.received_bytes = 0
        self.is_whole = True  # the server has closed none of them
        self._sockets: list[socket.socket] = []
        self._is_closed = False
        self._thread = threading.Thread(target=self._read, daemon=True)
        try:
            for text in requests:
                self._sockets.append(sock := connect())
                _subscribe(sock, text)
        except BaseException:
            self.close()
            raise
        self._thread.start()

    def close(self) -> None:
        """End the subscriptions."""
        self._is_closed = True
        if self._thread.ident:
            self._thread.join()
        for sock in self._sockets:
            sock.close()

    def _read(self) -> None:
        poll, sockets, piece = select.poll(), {sock.fileno(): sock for sock in self._sockets}, bytearray(PIECE_BYTES)
        for descriptor in sockets:
            poll.register(descriptor, select.POLLIN)
        while not self._is_closed:
            for descriptor, _ in poll.poll(1000 * POLL_S):
                size = 0
                with suppress(OSError):
                    try:
                        size = sockets[descriptor].recv_into(piece)
                    except BlockingIOError, ssl.SSLWantReadError:
                        continue
                self.received_bytes += size
                if not size:
                    self.is_whole = False
                    poll.unregister(descriptor)


def _subscribe(sock: socket.socket, text: bytes) -> None:
    try:
        sock.settimeout(CONNECT_S)
        sock.sendall(text + request(b"PING"))
        with sock.makefile("rb") as replies:
            while (line := replies.readline()) != b"pong\r\n":
                if line[:1] in (b"", b"-"):
                    raise SetupError(f"a subscriber is refused: {escape(line[1:].strip()) or 'the server has hung up'}")
        sock.setblocking(False)
    except OSError as error:
        raise LoadError(f"a subscriber gets no answer: {error.strerror or error}") from None
