"""Finds the links that pass heartbeats but not all requests, as with a wrong MTU (docs/internals/failover.md).

Only the kernel's word counts. A peer's kernel acknowledges bytes however slow its process is, so a slow peer is never
taken for a bad link. A probe has a connection of its own: on a channel it would hold up the small requests that pass.

After three timeouts of one segment, a replica probes that peer with a segment of the largest size, on a connection that
the peer drops in silence. So the check goes on without clients. Two lost probes block the link. Any other outcome frees
it, and so does a stalled connection that goes on by itself. A link is also blocked if heartbeats come for 5 s while the
other channel has no connection.

Replicas tell each other of blocked links, since only the master's kernel sees the loss of large replies. A proxy
between replicas acknowledges for its far side, and so hides losses there.
"""

import asyncio
import fcntl
import socket
import termios
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress

from ...peers.tokens import TOKEN_BYTES, message_of
from ..loggers import log
from ..sockets import Endpoint
from .liveness import Liveness
from .losses import POLL_S, TIMEOUTS_MIN, counts_of

LOST_PROBES = 2  # in a row, after which a link counts as blocked
HALF_OPEN_POLLS = 5  # likewise, at which heartbeats have come while the other channel had no connection
CONNECT_S = 2.0
LOOK_S, LOOKS = 0.1, 100  # at a probe, until it is acknowledged or lost
# Peers drop a connection that begins with a token, and say nothing if it is that of no process.
_PROBE = message_of(bytes(TOKEN_BYTES))

Link = tuple[int, int]
"""A peer and a channel."""


async def loses_large_packets(endpoints: list[Endpoint]) -> bool:
    """Return whether the first endpoint that takes a connection acknowledges no segment of the largest size."""
    for family, address in endpoints:
        with suppress(OSError), socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as sock:
            async with asyncio.timeout(CONNECT_S):
                await asyncio.get_running_loop().sock_connect(sock, address)
            sock.send(_PROBE.ljust(sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG), b"\0"))
            return await _is_lost(sock)
    return False


async def _is_lost(sock: socket.socket) -> bool:
    for _ in range(LOOKS):
        await asyncio.sleep(LOOK_S)
        is_acknowledged = not any(fcntl.ioctl(sock, termios.TIOCOUTQ, bytes(4)))
        if is_acknowledged or sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            return False
        if _is_stalled(sock.fileno()):
            return True
    return False


def _is_stalled(file: int) -> bool:
    return (counts := counts_of(file)) is not None and counts.timeouts >= TIMEOUTS_MIN


class Blockages:
    """The links of one replica. One on which TCP has stalled is probed until a large packet passes."""

    def __init__(self, endpoints_of: Callable[[int], Awaitable[list[Endpoint]]]) -> None:
        self._endpoints_of = endpoints_of
        self._files: dict[Link, int] = {}  # the sockets, which the edge owns
        self._stalled: set[Link] = set()  # at the last poll
        self._lost: Counter[int] = Counter()  # probes in a row, by peer
        self._probing: dict[int, asyncio.Task[None]] = {}  # by peer
        self._half_open: Counter[int] = Counter()  # polls, by peer
        self._blocked: tuple[int, ...] = ()

    def add(self, peer: int, channel: int, file: int) -> None:
        self.remove(peer, channel)
        self._files[peer, channel] = file

    def remove(self, peer: int, channel: int) -> None:
        self._files.pop((peer, channel), None)
        self._stalled.discard((peer, channel))
        del self._half_open[peer]

    def poll(self) -> tuple[int, ...]:
        """Return the peers whose links are blocked. Call this every POLL_S."""
        stalled = {link for link, file in self._files.items() if _is_stalled(file)}
        # A connection that goes on by itself has met congestion, or has found a smaller size, as no probe would.
        for peer, _ in self._stalled - stalled:
            self._end_probes(peer)
        for peer, _ in stalled:
            if peer not in self._probing:
                self._probing[peer] = asyncio.create_task(self._probe(peer))
        self._stalled = stalled
        for (peer, _), file in self._files.items():
            if (peer, 1) not in self._files and Liveness(file, POLL_S).silent_s() < POLL_S:
                self._half_open[peer] += 1
        blocked = {peer for peer, count in self._lost.items() if count >= LOST_PROBES}
        blocked |= {peer for peer, count in self._half_open.items() if count >= HALF_OPEN_POLLS}
        for peer in sorted(blocked.difference(self._blocked)):
            log.warning("the link to a peer passes only some traffic: check its MTU and firewall", peer=peer)
        for peer in sorted({*self._blocked} - blocked):
            log.info("the link to a peer counts as sound again", peer=peer)
        self._blocked = tuple(sorted(blocked))
        return self._blocked

    async def _probe(self, peer: int) -> None:
        with suppress(OSError):  # of a look-up
            while await loses_large_packets(await self._endpoints_of(peer)):
                self._lost[peer] += 1
        del self._probing[peer], self._lost[peer]

    def _end_probes(self, peer: int) -> None:
        if (task := self._probing.pop(peer, None)) is not None:
            task.cancel()
        del self._lost[peer]
