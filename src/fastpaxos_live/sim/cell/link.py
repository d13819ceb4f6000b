"""A client's connection: the bytes that travel on it, and how a client reads them."""

from collections import deque
from collections.abc import Callable
from typing import Protocol

from ...spec.rights import LOGIN_ANONYMOUS
from ..checks.invariants import Violation
from ..checks.requests import Request
from .environment import Process
from .network import Networked

PATIENCE_US = 5_000_000  # a client that has not read its last replies by then may lose them


class Client(Protocol):
    """The client at the end of a connection."""

    id: int
    link: Link | None  # the current one
    asked: deque[Request]  # not answered yet

    @property
    def world(self) -> Networked: ...

    def on_data(self, link: Link, data: bytes) -> None:
        """Take bytes from the replica."""

    def on_closed(self, link: Link) -> None:
        """Handle the end of a connection: the replica closed it, died or was not there."""


class Error(bytes):
    """An error reply, without the minus sign."""


def decode(data: bytes | bytearray, at: int, resp: int = 2) -> tuple[object, int] | None:
    """Return the reply at `at` and the offset of the next one, or None if it is not complete.

    Raises Violation if the reply is malformed, or of another version of the protocol than `resp`.
    """
    end = data.find(b"\r\n", at)
    if end < 0:
        return None
    kind, text, at = data[at], data[at + 1 : end], end + 2
    if kind == 0x24 and (size := int(text)) >= 0:  # $
        end = at + size
        return (bytes(data[at:end]), end + 2) if len(data) >= end + 2 else None
    if kind == 0x2B:  # +
        return text.decode(), at
    if kind == 0x2D:  # -
        return Error(text), at
    if kind == 0x3A:  # :
        return int(text), at
    if kind == 0x5F and resp == 3:  # _
        return None, at
    if kind == 0x2C and resp == 3:  # ,
        return float(text), at
    if kind not in (b"$*~%" if resp == 3 else b"$*") or text == b"-1" and resp == 3:
        raise Violation(f"a reply in RESP{resp} is {bytes(data[at - len(text) - 3 : at])!r:.80}")
    size = int(text)
    if size < 0:
        return None, at
    items = []
    for _ in range(2 * size if kind == 0x25 else size):  # a map, %, becomes a list
        item = decode(data, at, resp)
        if item is None:
            return None
        items.append(item[0])
        at = item[1]
    return items, at


class Link:
    """A client's connection to a node: two ordered streams.

    With a `window` the client reads only now and then, on average every `nap_us`. At most the window is on its way or
    unread. The rest stays at the node, which takes nothing more from its replica.

    The node's end is a `lingering.Ending`. As in TCP, input that is unread when it is closed, or comes later, resets
    the connection, and the client loses all that it has not read.
    """

    def __init__(
        self, client: Client, node: Process, *, resp: int = 2, redirect: bool = False, window: int = 0, nap_us: int = 0
    ) -> None:
        self.client = client
        self.node = node
        self.boots = node.boots if node.replica is not None else 0  # of the process that it belongs to
        self.id = -1  # at the replica, once it is open there
        self.resp = resp
        self.redirect = redirect
        self.own_login: int | None = None  # set for a connection of the replica to itself, which may change the users
        self.opened_at = client.world.now
        self.arrival_up = 0  # nothing arrives before these times
        self.arrival_down = 0
        self.lost = False  # an outcome is unknown: only the end may follow
        self.ended = False  # the replica wants to close it
        self.has_fin = False  # that of the client has arrived, perhaps behind input that is not read yet
        self.unsent = False  # forwarded requests may never have left: the connection was full when it broke
        # The node's socket
        self.has_unread_input = False  # since the replica has ended the connection
        self.is_overdue = False  # it was reset, but only after PATIENCE_US
        self._shut_at = 0
        self._is_closed = self._is_reset = False
        # Slow readers
        self.window = window
        self.nap_us = nap_us
        self.kept = bytearray()  # from the replica, not under way yet
        self.unread = 0  # bytes under way, or arrived and not read
        self._arrived = bytearray()
        self.read_at = 0
        # Seen in the frames between replicas (`streams.py`)
        self.forwarded = 0  # requests
        self.forward_to = 0  # the replica to which the last of them went
        self.forward_at = 0  # when the last of them went
        self.replied = 0  # of them, those that the master sent replies to
        self.successes = 0  # requests answered without an error

    @property
    def packs(self) -> bool:
        """Whether the connection may send packed transactions, which only a replica's own ones may."""
        return self.own_login is not None

    @packs.setter
    def packs(self, is_own: bool) -> None:
        self.own_login = LOGIN_ANONYMOUS if is_own else None

    @property
    def full(self) -> bool:
        """Whether the node holds output that the client has no room for."""
        return bool(self.kept)

    @property
    def dead(self) -> bool:
        """Whether the process that it belongs to is gone."""
        return self.node.replica is None or self.boots != self.node.boots

    @property
    def silent(self) -> bool:
        """Whether the client has read everything that was sent."""
        return not self.unread and not self.kept and self.arrival_down < self.client.world.now

    # --- towards the replica
    def _up(self, item: tuple) -> None:
        if self.boots == self.node.boots:
            self.node.post(item)

    def post(self, *item: object) -> None:
        """Send an event to the replica."""
        world = self.client.world
        if (arrival := world.now + world.network.delay()) > self.arrival_up:
            self.arrival_up = arrival
        world.at(self.arrival_up, self._up, item)

    def send(self, data: bytes) -> None:
        """Send bytes to the replica, sometimes in two pieces."""
        world = self.client.world
        if world.plan.split and world.random.random() < world.plan.split:
            cut = world.random.randrange(len(data) + 1)
            self.post("feed_client", self, data[:cut])
            data = data[cut:]
        if data:
            self.post("feed_client", self, data)

    def send_fin(self, then: Callable[[], None]) -> None:
        """End the input, as a client's close does; call `then` when the FIN has reached the node's kernel."""

        def arrive() -> None:
            self.has_fin = True
            then()

        self.post("feed_client", self, None)
        self.client.world.at(self.arrival_up, arrive)

    # --- towards the client
    def deliver(self, data: bytes) -> None:
        """Send bytes to the client."""
        if self.window:
            self.kept += data
            self._push()
        else:
            self._down(self._receive, data)

    def _receive(self, data: bytes) -> None:
        if not self._is_reset:
            self.client.on_data(self, data)

    def hang_up(self) -> None:
        """Close the connection after all output of the replica."""
        if not self.window:
            self._down(self.client.on_closed, self)
        else:
            self._end_read()

    def shut(self) -> None:
        """Send a FIN after all output of the replica."""
        self._shut_at = self.client.world.now
        self.hang_up()

    def discard(self) -> bool:
        """Drop the input; return whether the client has left."""
        self.has_unread_input = False
        return self.client.link is not self

    def close(self) -> None:
        """Close the node's socket."""
        self._is_closed = True
        if self.has_unread_input:
            self.on_late_input()

    def on_late_input(self) -> None:
        """Take input that the replica does not read any more."""
        self.has_unread_input = True
        if self._is_closed and not self._is_reset:
            self._is_reset = True
            self.is_overdue = self.client.world.now >= self._shut_at + PATIENCE_US

    def _down(self, call: Callable, *arguments: object) -> None:
        world = self.client.world
        if (arrival := world.now + world.network.delay()) > self.arrival_down:
            self.arrival_down = arrival
        world.at(self.arrival_down, call, *arguments)

    def _push(self) -> None:
        # When the faults have ended, no client is slow any more.
        room = self.window - self.unread if self.client.world.faulty else len(self.kept)
        if self.kept and room > 0:
            data = bytes(self.kept[:room])
            del self.kept[:room]
            self.unread += len(data)
            self._down(self._arrive, data)

    def _arrive(self, data: bytes) -> None:
        if not self._arrived:
            nap_us = self.nap_us if self.client.world.faulty else 1000  # it wakes up when the faults end
            self.client.world.after(int(self.client.world.random.expovariate(1 / nap_us)), self._read)
        self._arrived += data

    def _read(self) -> None:
        data = bytes(self._arrived)
        self._arrived.clear()
        self.unread -= len(data)
        self.read_at = self.client.world.now
        self._receive(data)
        if self.dead or self._is_reset:
            self.kept.clear()
        was_full = self.full
        self._push()
        if was_full and not self.full:
            self._up(("client_reads", self))
        self._end_read()

    def _end_read(self) -> None:
        if self.ended and not self.kept and not self.unread:
            self._down(self.client.on_closed, self)
