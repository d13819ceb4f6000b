"""A running cell as every tool reaches it: through its master, whichever replica that is."""

import time
from collections.abc import Callable, Iterable, Iterator

import redis

from ...client.login import Login
from ...text import Address
from .identity import Answer, stranger
from .retries import PATIENCE_S, retried

PAUSE_S = 0.05  # between two attempts


class RemoteCell:
    """Remembers the cell's members, so the replicas at the given addresses may leave.

    A subclass asks the candidates with a command that its tool's user is allowed, and calls `note_members`.
    """

    patience_s = PATIENCE_S

    def __init__(self, given: Iterable[Address], timeout_s: float, login: Login | None = None) -> None:
        """Ask as that user; by default as that of the environment. Raises InputError."""
        self.given = [*given]
        self.addresses = [*self.given]  # the master's is first, as far as that is known
        self.login = login or Login.of_environment()
        self.named: Answer = {}  # the last answer from a given address
        self._timeout_s = timeout_s
        self._connections: dict[Address, redis.Redis] = {}

    def connection(self, address: Address | None = None) -> redis.Redis:
        """Return the client of a replica, by default of the likeliest master. It never repeats a request."""
        address = address or self.addresses[0]
        if address not in self._connections:
            self._connections[address] = self.login.connect(
                address, socket_timeout=self._timeout_s, socket_connect_timeout=self._timeout_s)
        return self._connections[address]

    def close(self) -> None:
        """Close the connections; a later request opens them again."""
        for connection in self._connections.values():
            connection.close()

    def candidates(self) -> Iterator[Address]:
        """Yield each address once, the likeliest master first. Members that are noted meanwhile count at once."""
        asked: set[Address] = set()
        while left := [each for each in (*self.addresses, *self.given) if each not in asked]:
            asked.add(left[0])
            yield left[0]

    def note_members(self, addresses: Iterable[Address]) -> None:
        """Take the client addresses of the members, the likeliest master first."""
        self.addresses = [*dict.fromkeys(addresses)]

    def stranger(self, address: Address, answer: Answer) -> str:
        """Return why the answer from an address is not of this cell, or ""."""
        if address in self.given and answer["cell_id"] == (self.named or answer)["cell_id"]:
            self.named = answer
        return stranger(answer, self.named)

    def at_master[T](self, attempt: Callable[[], T], patience_s: float | None = None) -> T:
        """Return the result of an attempt, which is repeated as `retried` says."""
        return retried(attempt, self.after_failure, self.patience_s if patience_s is None else patience_s)

    def after_failure(self, failure: Exception) -> None:
        """Prepare the next attempt."""
        time.sleep(PAUSE_S)
