"""What an edge does with the connections of clients, for one process of a node."""

from collections.abc import Iterable
from typing import Protocol

from ...host.lingering import Lingering
from ...interfaces import COMPLAINTS
from ...service.service import Service
from ...spec.types.blocking import UNBLOCK_HUNG_UP
from ..checks import trace as t
from ..checks.invariants import Violation
from .effort import Effort
from .link import Link
from .outbound import Cell, Outbound
from .peer_side import Traced
from .system import SimulatedSystem

CLIENTS_MAX = 10_000


class Serving(Traced, Protocol):
    """What its clients need of a node."""

    effort: Effort
    service: Service
    system: SimulatedSystem


class ClientSide:
    """The connections that the replica knows of, with the back-pressure in both directions."""

    def __init__(self, world: Cell, node: Serving, outbound: Outbound) -> None:
        self._world, self._node, self._outbound = world, node, outbound
        self.links: dict[int, Link] = {}
        self.stopped: dict[int, list[bytes | None]] = {}  # client id -> what arrives while the replica refuses it
        self.undrained: dict[int, Link] = {}  # have output, or are to be closed, and a full window
        self.drainable: list[int] = []  # their windows have opened again
        self._lingering = Lingering(lambda: world.now / 1e6, lambda: CLIENTS_MAX - len(self.links))

    def on_open(self, link: Link) -> None:
        """Accept a connection, unless the replica is stopping."""
        node = self._node
        if node.drain:
            self._world.after(self._world.network.delay(), link.client.on_closed, link)
            return
        link.id = next(id for id in range(len(self.links) + 1) if id not in self.links)
        self.links[link.id] = link
        node.event(t.OPEN_CLIENT, link.id)
        node.replica.open_client(link.id)
        node.service.on_open(link.id, f"10.1.0.{link.client.id}:{50_000 + link.id}")
        if link.own_login is not None:
            node.service.own_newest(link.own_login)
        if link.resp != 2 or link.redirect:  # as HELLO and CLUSTER do, and READONLY of every other client
            client = node.service.clients.by_conn[link.id]
            client.resp = link.resp
            client.redirect = link.redirect
            client.readonly = link.redirect and link.client.id % 2 == 1
            node.service.clients.update_core(client)

    def on_data(self, link: Link, data: bytes | None) -> None:
        """Feed the bytes of a client, or their end, or keep them until the replica wants more."""
        node = self._node
        if link.ended:
            self._lingering.trim()  # in place of a timer: only input shows that a socket is closed
            link.on_late_input()
            self._lingering.on_input(link)
            return
        if self.links.get(link.id) is not link:
            return
        if link.has_fin:
            node.replica.unblock_client(link.id, UNBLOCK_HUNG_UP)
        if link.id in self.stopped or not node.replica.wants_client(link.id):
            self.stopped.setdefault(link.id, []).append(data)
            return
        node.note(self._world.now, node.id, t.FEED_CLIENT, link.id, 0, data or b"")
        if data is None:
            node.replica.end_client(link.id)
            return
        node.effort.feed(len(data))
        node.replica.feed_client(link.id, data)

    def on_close(self, link: Link) -> None:
        """Tell the replica that a connection has ended."""
        node = self._node
        if self.links.get(link.id) is link:
            del self.links[link.id]
            self.stopped.pop(link.id, None)
            self.undrained.pop(link.id, None)
            node.event(t.CLOSE_CLIENT, link.id)
            node.replica.close_client(link.id)
            node.service.on_close(link.id)

    def on_kill(self, link: Link) -> None:
        """End a connection as CLIENT KILL does."""
        if self.links.get(link.id) is link and not link.ended and link.id not in self.undrained:
            clients = self._node.service.clients
            clients.cut(clients.by_conn[link.id])

    def on_room(self, link: Link) -> None:
        """Note that a client has read, so that its replies can be sent again."""
        if self.undrained.get(link.id) is link:
            del self.undrained[link.id]
            self.drainable.append(link.id)

    def drain(self, outputs: list[tuple]) -> None:
        """Add the calls that deliver the replies of a turn, and answer what the replica hands up. Raises Violation."""
        node = self._node
        replica = node.replica
        if replica.has_notices():
            node.service.hub.poll()
        if node.system.watches_turns:
            node.service.on_turn()
        clients: Iterable[int] = replica.drain_clients()
        if self.drainable:
            drainable, self.drainable = self.drainable, []
            clients = dict.fromkeys([*drainable, *clients])
        for id in clients:
            self._drain_client(id, outputs)
        while calls := replica.drain_calls():
            [(id, args)] = calls
            if (reply := node.service.handle(id, args)) is not None:
                replica.answer(id, *reply)
                node.has_room()
        for _, what in replica.drain_complaints():
            raise Violation(f"replica {node.id} ended a connection of a simulated client: {COMPLAINTS[what]}")

    def is_end(self, output: tuple) -> bool:
        """Return whether one of those calls ends a connection."""
        return bool(output[0] == self._lingering.add)

    def _drain_client(self, id: int, outputs: list[tuple]) -> None:
        node = self._node
        replica, link = node.replica, self.links.get(id)
        if link is None:
            return
        if link.full:
            self.undrained[id] = link
            return
        data = replica.drain_client(id)
        if data:
            node.note(self._world.now, node.id, t.TO_CLIENT, id, 0, data)
            outputs.append((link.deliver, data))
        if replica.is_closing(id):
            link.ended, link.has_unread_input = True, id in self.stopped
            outputs += self._outbound.ends()
            outputs.append((self._lingering.add, link))
            node.post(("close_client", link))
        elif id in self.stopped and replica.wants_client(id):
            node.turns.inbox[:0] = [("feed_client", link, data) for data in self.stopped.pop(id)]
            node.turns.schedule_now()
