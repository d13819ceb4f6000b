"""The sockets of a proxy, in one epoll set."""

import socket
from collections.abc import Callable

from ...proxy._relay import End, Relay

class ProxyEdge:
    """Carries bytes between sockets and the ends of a relay."""

    epoll: int  # when it is readable, call `turn`

    def __init__(self, relay: Relay, linger: Callable[[int, bool], object]) -> None:
        """`linger` takes the descriptor of a closed client that may still send, and whether it reads replies."""

    def add(self, sock: socket.socket, port: End) -> None:
        """Take a connected socket that does not block, after its handshake if it has TLS."""

    def turn(self) -> None:
        """Serve the sockets for a few milliseconds, or until Python code has run."""

    def flush(self) -> None:
        """Send the output of the touched ends, and close the sockets of those that are closed."""
