"""Closes real sockets without losing their last bytes; `host/lingering.py` says why and when."""

import asyncio
import fcntl
import select
import socket
import sys
import termios
from collections.abc import Callable, Iterable
from contextlib import suppress
from math import inf

from ..host.lingering import LINGER_S, Lingering

CLOSE_S = 1.0  # for all connections at a stop; after that the kernel delivers the rest, unless the client sends more
QUIET_S = 0.1  # at a stop, a connection that has all its bytes and is silent for so long counts as idle
REFUSAL_S = 0.5  # for a client that is refused to read why. None of its requests has run, so it may send them again
POLL_S = 0.005
DISCARD_BYTES = 4 << 20  # from one connection in one poll, at a stop
_STEP_BYTES = 256 << 10  # from one connection in one step, while the replica serves
_STEP_SOCKETS = 32


class Linger:
    """The sockets of the former clients of a replica or a proxy.

    They have an epoll set of their own, so that thousands which go on sending get one short step of the loop at a time.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, vacancies: Callable[[], int]) -> None:
        """`vacancies` returns how many more clients the server takes."""
        self._loop = loop
        self._lingering = Lingering(loop.time, vacancies)
        self._epoll = select.epoll()
        self._sockets: dict[int, _Socket] = {}  # by descriptor
        self._scratch = bytearray()
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = inf

    def __len__(self) -> int:
        return len(self._lingering)

    def add(self, descriptor: int, patience_s: float = LINGER_S) -> None:
        """Take a socket that has been given its last bytes.

        Its client's input is discarded for `patience_s`, and for as long as those bytes are not acknowledged. Later
        input resets the connection, so that the client's next write fails.
        """
        # With a family, Python asks the kernel nothing more about the socket. Python's calls here don't depend on it.
        sock = socket.SocketType(socket.AF_INET, socket.SOCK_STREAM, 0, descriptor)
        try:
            self._epoll.register(sock, select.EPOLLIN)
        except (OSError, ValueError):  # the kernel lacks memory, or `close` was called
            sock.close()
            return
        if not self._scratch:
            self._scratch = bytearray(_STEP_BYTES)
            self._loop.add_reader(self._epoll.fileno(), self._on_input)
        until = self._loop.time() + patience_s
        ending = _Socket(sock, self._scratch, self._forget, lambda: self._loop.time() >= until)
        self._sockets[descriptor] = ending
        self._lingering.add(ending)
        if not patience_s:
            self._lingering.on_input(ending)
        self._plan()

    def trim(self) -> None:
        """Close the sockets whose time is up, or whose places new clients have taken."""
        if self._sockets:
            self._lingering.trim()
            self._plan()

    async def finish(self) -> None:
        """Wait for the clients, for up to CLOSE_S, and `close`."""
        deadline = self._loop.time() + CLOSE_S
        while self._sockets and self._loop.time() < deadline:
            await asyncio.sleep(POLL_S)
        self.close()

    def close(self) -> None:
        """Close all sockets, and each later one at once."""
        self._lingering.clear()
        if self._timer is not None:
            self._timer.cancel()
        if self._scratch and not self._epoll.closed:
            self._loop.remove_reader(self._epoll.fileno())
        self._epoll.close()

    def _on_input(self) -> None:
        for descriptor, _ in self._epoll.poll(0, _STEP_SOCKETS):
            self._lingering.on_input(self._sockets[descriptor])

    def _forget(self, descriptor: int) -> None:
        self._epoll.unregister(descriptor)  # a child process may have a copy, which would keep it there
        del self._sockets[descriptor]

    def _plan(self) -> None:
        if (due_at := self._lingering.due_at()) < self._timer_at:
            if self._timer is not None:
                self._timer.cancel()
            self._timer = self._loop.call_later(max(due_at - self._loop.time(), POLL_S), self._on_timer)
            self._timer_at = due_at

    def _on_timer(self) -> None:
        self._timer, self._timer_at = None, inf
        self.trim()


class _Socket:
    """Implements `lingering.Ending`."""

    def __init__(
        self, sock: socket.SocketType, scratch: bytearray, on_close: Callable[[int], None], is_late: Callable[[], bool]
    ) -> None:
        self._sock, self._scratch, self._on_close, self._is_late = sock, scratch, on_close, is_late

    def shut(self) -> None:
        _shut(self._sock)

    def discard(self) -> bool:
        return self._is_late() and _is_delivered(self._sock) or _discard(self._sock, self._scratch) == 0

    def close(self) -> None:
        self._on_close(self._sock.fileno())
        self._sock.close()


async def close_gently(descriptors: Iterable[int]) -> None:
    """Close these sockets within CLOSE_S: each one when its other side has closed it too, or is idle."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + CLOSE_S
    heard_at = {socket.socket(fileno=descriptor): loop.time() for descriptor in descriptors}
    for sock in heard_at:
        _shut(sock)
    scratch = bytearray(DISCARD_BYTES if heard_at else 0)
    while heard_at:
        now = loop.time()
        for sock in list(heard_at):
            if size := _discard(sock, scratch):
                heard_at[sock] = now
            if size == 0 or now >= deadline or now >= heard_at[sock] + QUIET_S and _is_delivered(sock):
                del heard_at[sock]
                sock.close()
        if heard_at:
            await asyncio.sleep(POLL_S)


def unacknowledged_bytes(descriptor: int) -> int:
    """Return how much of what a socket has sent the other side has not got. A FIN counts as a byte."""
    size = bytearray(4)
    fcntl.ioctl(descriptor, termios.TIOCOUTQ, size)
    return int.from_bytes(size, sys.byteorder)


def _is_delivered(sock: socket.SocketType) -> bool:
    if sock.getsockopt(socket.SOL_SOCKET, socket.SO_DOMAIN) == socket.AF_UNIX:
        return True  # what it has sent is in the other side's queue, although the kernel counts it until it is read
    return unacknowledged_bytes(sock.fileno()) <= 1  # the ACK of the FIN may be delayed


def _shut(sock: socket.SocketType) -> None:
    with suppress(OSError):  # the next read shows that the connection is gone
        sock.shutdown(socket.SHUT_WR)


def _discard(sock: socket.SocketType, scratch: bytearray) -> int | None:
    # Returns the number of bytes; 0 at the end of the input, after which no reset can come; None if there are none yet.
    try:
        return sock.recv_into(scratch, 0, socket.MSG_DONTWAIT)
    except BlockingIOError:
        return None
    except OSError:
        return 0
