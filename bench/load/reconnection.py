"""New connections for a load that has lost some. A thread makes them, so the load goes on meanwhile."""

import socket
import ssl
import threading
from collections import deque
from collections.abc import Callable, Iterator

from fastpaxos_live.server.tls import native

PAUSE_S = 0.02  # between two attempts


class Reconnection:
    """Serves one run of the generator. It closes the sockets that the run has given up, and at its end its own."""

    def __init__(self, connect: Callable[[int], Iterator[socket.socket]], sockets: list[socket.socket]) -> None:
        """`connect` yields up to so many connections. `sockets` are those with which the run begins."""
        self._connect = connect
        self._first = set(sockets)
        self._in_use = {sock.fileno(): sock for sock in sockets}
        self._ready: deque[socket.socket] = deque()
        self._thread: threading.Thread | None = None
        self._closed = threading.Event()

    def take(self, lost: int, descriptor: int) -> tuple[int, int] | None:
        """Return the descriptor and the TLS session of a connection to replace that one; None while there is none."""
        if self._ready:
            sock = self._ready.popleft()
            self._in_use.pop(descriptor).close()
            self._in_use[sock.fileno()] = sock
            return sock.fileno(), native.pointer_of_socket(sock) if isinstance(sock, ssl.SSLSocket) else 0
        if self._thread is None or not self._thread.is_alive():
            # The end of the run does not wait for it, since a host that is down answers only by a timeout.
            self._thread = threading.Thread(target=self._work, args=(lost,), daemon=True)
            self._thread.start()
        return None

    def _work(self, count: int) -> None:
        for sock in self._connect(count):
            if self._closed.is_set():
                sock.close()
                return
            self._ready.append(sock)
        self._closed.wait(PAUSE_S)

    def close(self) -> None:
        """Close the connections that were made."""
        self._closed.set()
        for sock in {*self._in_use.values(), *self._ready.copy()} - self._first:
            sock.close()
