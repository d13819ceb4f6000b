"""How far the followers of a master lag.

A follower that lags answers heartbeats, so it looks as healthy as the others. But it can't acknowledge a new value, and
each one that it is sent takes as much of its link as it needs for catch-up. No decision of the protocol depends on this
module: an ACCEPT that is withheld is one that the network has lost.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from ...codec.frames import Frame
from ...spec.formats import ACK, HEARTBEAT_ACK, NACK, REJOIN
from ...spec.limits import LAG_LEASES, LAG_US_MIN

if TYPE_CHECKING:
    from .paxos import PaxosLog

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
