"""`[lease] probe`: a follower asks the kernel of a silent master whether it is there (docs/internals/failover.md).

This changes only when the follower asks for votes: a broken connection proves nothing, and the lease still runs.

A follower that has missed two heartbeats sends the master an empty frame at each interval, and reads TCP_INFO. If
nothing is acknowledged until the lease ends, it closes its connection, and asks for votes as after any broken one.
"""

import asyncio
import socket
import struct
import time
from collections.abc import Callable
from typing import NamedTuple

from ...config.settings import Lease
from ...interfaces import ReplicaDriver
from ...service.peers import PROBE
from ...spec.formats import CLIENT_CONTROL
from ..loggers import log

MISSED_BEATS = 2  # before the first probe
_TCP_INFO = struct.Struct("=24xI28xI")  # of `struct tcp_info`: tcpi_unacked, tcpi_last_ack_recv


def unacknowledged_s(file: int) -> float:
    """Return for how long a TCP connection has got no ACK, if it waits for one; else 0."""
    try:
        with socket.fromfd(file, socket.AF_INET, socket.SOCK_STREAM) as copy:
            unacked, ack_age_ms = _TCP_INFO.unpack(copy.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size))
    except OSError:  # it has just been closed, or no descriptor is left
        return 0
    return ack_age_ms / 1000 if unacked else 0


class _Grant(NamedTuple):
    master: int
    until_us: int  # each heartbeat changes this
    seen_at: float


class Prober:
    """Ends the connection to a master whose machine has acknowledged nothing for a lease."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, replica: ReplicaDriver, lease: Lease,
        touch: Callable[[], None], drop: Callable[[int, int], None],
    ) -> None:
        """`drop` closes the connection with a peer on a channel."""
        self._loop, self._replica, self._touch, self._drop = loop, replica, touch, drop
        self._beat_s = lease.heartbeat_ms / 1000
        self._patience_s = max(lease.replica_ms / 1000 - MISSED_BEATS * self._beat_s, MISSED_BEATS * self._beat_s)
        self.files: dict[int, int] = {}  # by peer: the socket of channel 1, while the edge has it
        self._grant = _Grant(0, 0, 0)
        self._probed_at = 0.0  # when the first probe since that grant left

    def poll(self) -> None:
        """Look at the master now, and at each heartbeat interval from now on."""
        self._loop.call_later(self._beat_s, self.poll)
        status, now = self._replica.status(), time.monotonic()
        if status["granted_us"] != self._grant.until_us:
            self._grant, self._probed_at = _Grant(status["master"], status["granted_us"], now), 0
        master = self._grant.master
        if master not in self.files or now < self._grant.seen_at + (MISSED_BEATS - 1) * self._beat_s:
            return
        if self._probed_at and min(now - self._probed_at, unacknowledged_s(self.files[master])) >= self._patience_s:
            log.warning("the master's machine acknowledges nothing", peer=master)
            self._grant = self._grant._replace(master=0)
            self._drop(master, 0)
        elif self._replica.send_part(master, CLIENT_CONTROL, 0, 0, PROBE, b""):
            self._probed_at = self._probed_at or now
        self._touch()
