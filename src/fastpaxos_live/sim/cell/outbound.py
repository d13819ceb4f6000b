"""A replica's output for its peers: frames that leave, and frames that wait because a connection is full."""


from typing import Protocol

from ..checks import trace as t
from ..checks.trace import Fields, headers_of
from .environment import Process
from .network import Networked
from .streams import Streams


class Cell(Networked, Protocol):
    """A run with its network, and the checks of forwarded requests."""

    streams: Streams


class Outbound:
    """The output of one process of a node."""

    def __init__(self, world: Cell, node: Process) -> None:
        self._world = world
        self._node = node
        self._waits: dict[tuple[int, int], int] = {}
        """Connections that are full, and the highest number that the replica had answered when they became so."""

    def drain(self, peers: list[tuple[int, int]], boot: int) -> list[tuple]:
        """Return the calls that send the replica's output for `peers`, at the end of a turn.

        `boot` is the time of the replica's clock. Output for a full connection waits.
        """
        node, keys = self._node, []
        for key in peers:
            conn = node.peers.get(key)
            if conn is None:
                continue
            receiver = conn.other(node.id)
            if conn.unread[receiver] < conn.most or conn.takes(receiver):
                keys.append(key)
            else:
                self._waits.setdefault(key, self._world.check.views[node.id].told)
        return self._take(keys, boot) if keys else []

    def ends(self) -> list[tuple]:
        """Take all forwarded requests and replies, room or not, because a client's connection ends.

        The replica counts waiting output as sent, since it can't distinguish the two.
        """
        keys = [key for key in self._node.replica.drain_peers() if key[1] and key in self._node.peers]
        return self._take(keys, self._node.boot_us())

    def _take(self, keys: list[tuple[int, int]], boot: int) -> list[tuple]:
        node, world = self._node, self._world
        replica, send, calls = node.replica, world.network.send, []
        sent: list[Fields] = []
        late: list[tuple[int, list[Fields]]] = []
        for key in keys:
            peer, channel = key
            data = replica.drain_peer(peer, channel)
            world.trace.event(world.now, node.id, t.TO_PEER, peer, channel, data)
            conn = node.peers[key]
            receiver = conn.other(node.id)
            node.program.sends(data)
            frames = headers_of(data)
            if world.members.watch is not None:
                world.members.watch(world.nodes[node.id], data)
            if channel:
                world.streams.sent(node, receiver, frames)
            if self._waits and key in self._waits:
                late.append((self._waits.pop(key), frames))
            else:
                sent += frames
            calls.append((send, conn, node.id, data))
        if sent:
            world.check.sent(node.id, sent, boot)
        for before, frames in late:
            world.check.sent(node.id, frames, boot, before)
        return calls

    def breaks(self, peer: int, channel: int) -> None:
        """Forget the output that waits for a connection that is gone."""
        self._waits.pop((peer, channel), None)
        if channel and (peer, 1) in self._node.replica.drain_peers():
            for link in self._node.links.values():
                link.unsent = True
