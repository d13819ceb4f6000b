"""What an edge does with the connections to other replicas, for one process of a node."""

from collections.abc import Callable
from typing import Protocol

from ...peers.tokens import Tokens
from ..checks import trace as t
from ..checks.invariants import Violation
from .environment import Process
from .network import Connection
from .outbound import Cell, Outbound


class Traced(Process, Protocol):
    """A node, with its two ways into the trace."""

    note: Callable[..., None]

    def event(self, event: int, a: int = 0, b: int = 0, data: bytes = b"") -> None: ...


class PeerSide:
    """The connections that the replica knows of, their input, and their output."""

    def __init__(self, world: Cell, node: Traced) -> None:
        self._world, self._node = world, node
        self.open: dict[tuple[int, int], Connection] = {}  # by peer and channel
        self.outbound = Outbound(world, node)

    def on_open(self, conn: Connection) -> None:
        """Give a connection to the replica, after its handshake."""
        node = self._node
        if node.drain:
            self._world.network.close(conn)
        elif not conn.closed:
            peer = conn.peer_of(node.id)
            node.event(t.OPEN_PEER, peer, conn.channel)
            self.outbound.breaks(peer, conn.channel)  # on the previous connection, whose end it did not notice
            self.open[peer, conn.channel] = conn
            hello = conn.hellos[node.id]
            assert hello is not None
            if conn.channel == 0:
                node.replica.meet_peer(peer, hello.disk_id, hello.begun)
                self._tokens().meet(peer, hello.settings)
            node.replica.open_peer(peer, conn.channel)
            self.close_unless_kept(conn)

    def _tokens(self) -> Tokens:
        return self._world.network.handshakes.greeters[self._node.id].tokens

    def on_token(self, token: bytes) -> None:
        """Take the token that tells of the death of a peer."""
        node = self._node
        if not node.drain and (death := self._tokens().take(token)) is not None:
            node.event(t.FAULT, death.peer, 0, b"token")
            self._world.count("token")
            node.replica.note_death(*death)

    def on_data(self, conn: Connection, data: bytes, damaged: bool) -> None:
        """Feed the bytes of a connection. Raises Violation."""
        node = self._node
        peer, channel = conn.peer_of(node.id), conn.channel
        self._world.network.taken(conn, node.id, len(data))
        if self.open.get((peer, channel)) is not conn:
            return  # a newer connection replaced it
        node.note(self._world.now, node.id, t.FEED_PEER, peer, channel, data)
        sound = node.replica.feed_peer(peer, channel, data)
        if sound and damaged and not self._may_ignore(conn):
            raise Violation(f"replica {node.id} took damaged bytes from {peer} for good ones")
        self._after_feed(conn, sound, is_good=not damaged and not conn.damaged)

    def _may_ignore(self, conn: Connection) -> bool:
        return self._node.drain is not None and conn.channel == 0  # a master that stops falls silent

    def _after_feed(self, conn: Connection, is_taken: bool, *, is_good: bool) -> None:
        node = self._node
        peer = conn.other(node.id)
        if is_taken and not self._may_ignore(conn):
            node.program.listens_to(peer)
        elif not is_taken:
            if is_good and not node.program.may_refuse(peer):
                raise Violation(f"replica {node.id} refused the good bytes of {peer}")
            self.on_close(conn)
            self._world.network.close(conn)

    def on_frame(self, sender: int, frame: bytes) -> None:
        """Feed a frame that has come on its own, so maybe late or twice. Raises Violation."""
        node = self._node
        peer = self._world.nodes[sender].replica_id
        if (peer, 0) in self.open and self.open[peer, 0].other(node.id) == sender:
            if self.open[peer, 0].closed and self._world.nodes[sender].replica is not None:
                # Unlike TCP, this may bring a later process's frame on an old connection.
                self._tokens().meet(peer, {})
            node.note(self._world.now, node.id, t.FEED_PEER, peer, 0, frame)
            self._after_feed(self.open[peer, 0], node.replica.feed_peer(peer, 0, frame), is_good=True)

    def on_close(self, conn: Connection) -> None:
        """Tell the replica that a connection has ended."""
        node = self._node
        if conn in self.open.values():
            peer = conn.peer_of(node.id)
            del self.open[peer, conn.channel]
            self.outbound.breaks(peer, conn.channel)
            node.event(t.CLOSE_PEER, peer, conn.channel)
            node.replica.close_peer(peer, conn.channel)
            self._world.network.has_lost(node.id, conn)

    def close_unless_kept(self, conn: Connection) -> None:
        """Close a connection if the roster no longer has its peer."""
        node = self._node
        hello = conn.hellos[node.id]
        if hello is not None and not node.host.roster.keeps(hello.replica, hello.name):
            self._world.network.close(conn, node.id)
            node.post(("close_peer", conn))
