"""Links to peers, with two channels each: frames leave in order, or not at all."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from ...codec.frames import Frame, frame_encode
from ...spec.drops import DROP_CLOSED, DROP_FULL
from ...spec.formats import ACK, HEARTBEAT_ACK, NACK, REJOIN
from ...spec.limits import (
    BARE_BYTES,
    BULK_WAITING_BYTES,
    CHANNEL_BYTES_MAX,
    CHANNEL_RESERVE,
    FRAME_BYTES_MAX,
    LAG_LEASES,
    LAG_US_MIN,
    SHORT_BYTES,
)

if TYPE_CHECKING:
    from .paxos import PaxosLog


class Link:
    """One channel to a peer."""

    __slots__ = ("up", "input", "output", "bulk")

    def __init__(self) -> None:
        self.up = False
        self.input = bytearray()
        self.output = bytearray()
        self.bulk = 0  # bytes of the output up to the end of the last bulk frame


def has_room(waiting: int, length: int) -> bool:
    """Return whether a frame of `length` bytes may be queued after `waiting` bytes.

    Bulk, even a single frame of the maximum length, must not keep out short frames. Otherwise a promise whose last
    entry never fits after the others would never be given.
    """
    if length <= SHORT_BYTES:
        return waiting < FRAME_BYTES_MAX + CHANNEL_RESERVE + CHANNEL_RESERVE * (length <= BARE_BYTES)
    return waiting < CHANNEL_RESERVE or waiting + length <= CHANNEL_BYTES_MAX


class Wire:
    """The links of one replica."""

    def __init__(self, log: "PaxosLog") -> None:
        self.log = log
        self.seed, self.me = log.seed, log.me
        self.links = [(Link(), Link()) for _ in range(log.replicas + 1)]
        self.awaited: set[int] = set()  # peers whose channels took no more bulk in this turn

    def both_up(self, peer: int) -> bool:
        """Return whether both channels are open."""
        return self.links[peer][0].up and self.links[peer][1].up

    def close(self, peer: int, channel: int) -> None:
        """Close a channel; frames on their way are lost."""
        link = self.links[peer][channel]
        link.up = False
        link.bulk = 0
        link.input.clear()
        link.output.clear()

    def frame(self, type: int, **fields: Any) -> bytes:
        """Return a frame of this replica."""
        return frame_encode(self.seed, type, self.me, self.log.incarnation, **fields)

    def may_send(self, peer: int, channel: int, length: int) -> bool:
        """Return whether the channel is open and has room for a frame of `length` bytes."""
        link = self.links[peer][channel]
        return link.up and has_room(len(link.output), length)

    def offer(self, peer: int, channel: int, frame: bytes) -> bool:
        """Queue a frame if the channel is open and has room; if not, return False, and the caller keeps the content."""
        if not self.may_send(peer, channel, len(frame)):
            return False
        self.links[peer][channel].output += frame
        return True

    def send(self, peer: int, channel: int, frame: bytes) -> bool:
        """Queue a frame; it is lost if the channel is closed or full, which the protocol tolerates."""
        if self.offer(peer, channel, frame):
            return True
        self.log.dropped[DROP_FULL if self.links[peer][channel].up else DROP_CLOSED] += 1
        return False

    def takes_bulk(self, peer: int) -> bool:
        """See `PaxosLog.takes_bulk`.

        Frames after the last bulk do not count. So bulk has its turn, however many others there are.
        """
        if self.links[peer][1].bulk < BULK_WAITING_BYTES:
            return True
        self.awaited.add(peer)
        return False

    def note_bulk(self, peer: int) -> None:
        """See `PaxosLog.note_bulk`."""
        link = self.links[peer][1]
        link.bulk = len(link.output)

    def is_ready(self) -> bool:
        """Return whether a channel takes bulk again that refused it in this turn."""
        return any(self.links[peer][1].bulk < BULK_WAITING_BYTES for peer in self.awaited)

    def waiting(self) -> list[tuple[int, int]]:
        """Return the peers and channels with bytes to send."""
        return [(peer, channel) for peer, links in enumerate(self.links) for channel in (0, 1) if links[channel].output]

    def drain(self, peer: int, channel: int) -> bytes:
        """Return the bytes that wait to be sent, and clear them."""
        link = self.links[peer][channel]
        if not link.output:
            return b""
        output = bytes(link.output)
        link.output.clear()
        link.bulk = 0
        return output


SPARED_BEATS = 4  # after a follower has reported a long gap; it does so again at each heartbeat


@dataclass(slots=True)
class Follower:
    """The progress of one peer."""

    has: int = 0  # all up to this instance, when it last reported a gap
    spared_until: int = 0  # until then it gets no new values
    goal: int = 0  # the chosen mark here ...
    goal_at: int = 0  # ... at this time
    current_at: int = 0  # it has all that was chosen at this time


class Lag:
    """The progress of all peers, from their answers."""

    def __init__(self, log: "PaxosLog") -> None:
        self.log = log
        self.followers = {peer: Follower() for peer in log.others}

    def note(self, peer: int, frame: Frame) -> None:
        """Note what a frame says about the progress of its sender."""
        if frame.type == ACK:
            self.followers[peer].spared_until = 0
            self.log.catchup.pause_stream(peer)
        elif frame.type == HEARTBEAT_ACK:
            self._measure(peer)
        elif frame.type == NACK:
            self._note_gap(peer, max(frame.instance, 1))
        elif frame.type == REJOIN:
            self._note_gap(peer, frame.mark + 1)

    def _note_gap(self, peer: int, first: int) -> None:
        # Entries that are still in memory are sent again, and new ones connect to them.
        log, follower = self.log, self.followers[peer]
        is_long = first <= log.entries.applied and not log.entries.holds(first)
        follower.has = first - 1
        follower.spared_until = log.now + SPARED_BEATS * log.beat_us if is_long else 0

    def _measure(self, peer: int) -> None:
        log, follower, has = self.log, self.followers[peer], self._has(peer)
        if has >= log.acceptor.chosen:
            follower.current_at, follower.spared_until = log.now, 0
        elif has >= follower.goal:
            follower.current_at = follower.goal_at
        else:
            return
        follower.goal, follower.goal_at = log.acceptor.chosen, log.now

    def _has(self, peer: int) -> int:
        return int(max(self.log.reign.acked[peer], self.log.arrival.reached[peer], self.followers[peer].has))

    def is_spared(self, peer: int) -> bool:
        """Return whether a peer lags too far to take a new value."""
        return self.log.now < self.followers[peer].spared_until

    def lags(self, peer: int) -> bool:
        """Return whether a peer lacks values that were chosen long ago."""
        log = self.log
        limit = max(LAG_US_MIN, LAG_LEASES * log.machines.lease_grant)
        return bool(self._has(peer) < log.acceptor.chosen and log.now > self.followers[peer].current_at + limit)
