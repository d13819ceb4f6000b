"""Connections whose last replies are on their way (RFC 9112, 9.6).

If a socket is closed while it has unread input, or gets some later, the kernel resets the connection and drops what it
has not delivered. Even delivered replies are lost to a library whose next write fails. It then sends its requests
again. So a server sends a FIN, discards the input, and closes the socket only after the client has.

That is for clients that read replies. One that has turned them off never sees the FIN: only a failed write tells it to
connect again. So its socket is closed as soon as its output is acknowledged.

A reset ends the input as a FIN does, since the kernel makes any close with unread replies a reset. An edge's timer asks
the core to end a connection, and closes only one that the core has ended.
"""

from collections import OrderedDict
from collections.abc import Callable
from math import inf
from typing import Protocol

LINGER_S = 10.0  # for a client to take its last replies, and again to close its side
SPARE_SOCKETS = 16  # that may linger although clients have all places
CLOSES_MAX = 256  # in one step


class Ending(Protocol):
    """A socket that has been given all its replies."""

    def shut(self) -> None:
        """Send a FIN after the replies."""

    def discard(self) -> bool:
        """Drop some input; return whether the socket may be closed, as when no more can come."""

    def close(self) -> None:
        """Free the socket."""


class Lingering:
    """The sockets that wait for their clients' end. Each keeps its place until a new client needs that."""

    def __init__(self, now: Callable[[], float], vacancies: Callable[[], int]) -> None:
        """`vacancies` returns how many more clients the server takes."""
        self._now, self._vacancies = now, vacancies
        self._deadlines: OrderedDict[Ending, float] = OrderedDict()  # the oldest first

    def __len__(self) -> int:
        return len(self._deadlines)

    def add(self, sock: Ending) -> None:
        """Take a socket, which is closed within LINGER_S."""
        sock.shut()
        self._deadlines[sock] = self._now() + LINGER_S
        self.trim()

    def on_input(self, sock: Ending) -> None:
        """Note that a socket has input, or its end."""
        if sock in self._deadlines and sock.discard():
            del self._deadlines[sock]
            sock.close()

    def due_at(self) -> float:
        """Return when `trim` has something to do."""
        if len(self) > SPARE_SOCKETS and len(self) > self._vacancies() + SPARE_SOCKETS:
            return -inf
        return next(iter(self._deadlines.values()), inf)

    def trim(self) -> None:
        """Close the oldest sockets if their time is up, or their places are needed."""
        for _ in range(CLOSES_MAX):
            if self.due_at() > self._now():
                break
            self._close_oldest()

    def clear(self) -> None:
        """Close all sockets."""
        while self._deadlines:
            self._close_oldest()

    def _close_oldest(self) -> None:
        sock, _ = self._deadlines.popitem(last=False)
        sock.discard()  # then the kernel delivers the rest, unless the client sends more
        sock.close()
