"""Finds the links to peers that lose packets, by what TCP sends again. The protocol itself sees only delays."""

import socket
import struct
from collections import deque
from typing import NamedTuple

# Of `struct tcp_info`: tcpi_retransmits, tcpi_total_retrans, tcpi_data_segs_out, tcpi_dsack_dups.
_TCP_INFO = struct.Struct("=2xB97xI52xI56xI")
POLL_S = 1.0
POLLS = 8  # over which a link is judged
LOST_MIN = 5
LOST_SHARE = 0.015
SENT_MAX = 2000 * POLLS  # a link that carries more is not held up by its losses: they are how TCP finds its rate
TIMEOUTS_MIN = 3  # of one segment, as when only large packets are lost


class Counts(NamedTuple):
    """Segments of one connection. The kernel counts them modulo 2^32."""

    timeouts: int  # in a row, now
    repeated: int
    sent: int
    needless: int  # of the repeated ones


def counts_of(file: int) -> Counts | None:
    """Return those of a socket; None if it has just been closed."""
    try:
        with socket.fromfd(file, socket.AF_INET, socket.SOCK_STREAM) as copy:
            info = copy.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
    except OSError:
        return None
    return Counts(*_TCP_INFO.unpack(info.ljust(_TCP_INFO.size, b"\0")))  # an older kernel has fewer fields


class Losses:
    """The links of one replica. Their counts outlast connections, which a bad link often breaks."""

    def __init__(self) -> None:
        self._connections: dict[tuple[int, int], tuple[int, Counts]] = {}  # by peer and channel
        self._polls: deque[list[tuple[int, Counts]]] = deque(maxlen=POLLS)  # the increase of each, with its peer

    def add(self, peer: int, channel: int, file: int) -> None:
        self._connections[peer, channel] = file, Counts(0, 0, 0, 0)

    def remove(self, peer: int, channel: int) -> None:
        self._connections.pop((peer, channel), None)

    def poll(self) -> tuple[int, ...]:
        """Return the peers to which many packets were lost lately. Call this every POLL_S."""
        self._polls.append([])
        for link, (file, before) in self._connections.items():
            if (now := counts_of(file)) is not None:
                self._connections[link] = file, now
                more = Counts(*((new - old) % (1 << 32) for new, old in zip(now, before, strict=True)))
                self._polls[-1].append((link[0], more._replace(timeouts=now.timeouts)))
        return tuple(filter(self._is_lossy, sorted({peer for peer, _ in self._connections})))

    def _is_lossy(self, peer: int) -> bool:
        if any(id == peer and counts.timeouts >= TIMEOUTS_MIN for id, counts in self._polls[-1]):
            return True
        # Repetitions into a partition say nothing of the link after it.
        lately = [counts for poll in self._polls for id, counts in poll if id == peer and counts.timeouts < 2]
        lost, sent = sum(each.repeated - each.needless for each in lately), sum(each.sent for each in lately)
        return lost >= max(LOST_MIN, LOST_SHARE * sent) and sent < SENT_MAX
