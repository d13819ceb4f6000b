"""Keeps a forked process of the program from holding on to a member's directory and connections.

A child shares each descriptor that was open at the fork. Closing ours then neither releases a lock nor ends a
connection, so both are ended explicitly. A member that is killed can't do that, so the child also lets go by itself.
"""

import fcntl
import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from socket import SHUT_RDWR, socket

from ..server.files import OsDirectory

_unshared: list[Callable[[], Iterable[int]]] = []


@contextmanager
def unshared(descriptors: Callable[[], Iterable[int]]) -> Iterator[None]:
    """Take these descriptors from each process that Python forks meanwhile. -1 stands for one that is closed."""
    _unshared.append(descriptors)
    try:
        yield
    finally:
        _unshared.remove(descriptors)


def _let_go() -> None:
    # The numbers stay taken, since the child has copies of the objects that own them.
    for descriptor in {one for descriptors in _unshared for one in descriptors()} - {-1}:
        with open(os.devnull, "rb") as nothing:
            os.dup2(nothing.fileno(), descriptor, inheritable=False)


os.register_at_fork(after_in_child=_let_go)


class KeptDirectory(OsDirectory):
    """A directory that stays open and locked across a member's restarts, until `release`."""

    def lock(self, name: str) -> None:
        """Take the lock, unless it is held."""
        if not self.is_locked(name):
            super().lock(name)

    def descriptors(self) -> list[int]:
        """Return that of the lock."""
        return [self._lock]

    def close(self) -> None:
        """Keep it for the restart."""

    def release(self) -> None:
        """Unlock and close the directory."""
        if self._lock >= 0:
            with suppress(OSError):
                fcntl.flock(self._lock, fcntl.LOCK_UN)
        super().close()


class Connections:
    """The connections to peers. The edge owns their sockets; these are duplicates."""

    def __init__(self) -> None:
        self._sockets: dict[tuple[int, int], socket] = {}

    def add(self, sock: socket, peer: int, channel: int) -> None:
        """Note a new connection, and end the one that it replaces."""
        self.end(peer, channel)
        with suppress(OSError):  # without a descriptor to spare, the peer notices the end by a time-out
            self._sockets[peer, channel] = sock.dup()

    def end(self, peer: int, channel: int) -> None:
        """End a connection for all processes, so that the peer dials again."""
        if (sock := self._sockets.pop((peer, channel), None)) is not None:
            with sock, suppress(OSError):  # it may have been reset
                sock.shutdown(SHUT_RDWR)

    def end_all(self) -> None:
        """End all connections."""
        for peer, channel in list(self._sockets):
            self.end(peer, channel)
