"""The state of each peer: its links, and its progress as its frames report it.

A follower that lags still answers heartbeats, so it looks as healthy as the others. But it can't acknowledge a new
entry, and each ACCEPT takes bandwidth that it needs for catch-up. So the master pauses its ACCEPTs. Safety does not
depend on that: to the protocol, a withheld ACCEPT is a lost one.

Bulk data never blocks a channel for long. Forwarded replies and parts of snapshots take turns in frames of 256 KiB, and
the kernel holds no more than that unsent.
"""

from dataclasses import dataclass, field

from ...codec.frames import Frame
from ...spec.drops import DROP_CLOSED, DROP_FULL
from ...spec.formats import ACK, HEARTBEAT, HEARTBEAT_ACK, NACK, REJOIN
from ...spec.limits import (
    BARE_BYTES,
    CHANNEL_BYTES_MAX,
    CHANNEL_RESERVE,
    LAG_LEASES,
    LAG_US_MIN,
    LATE_MAX,
    SHORT_BYTES,
    USUAL_FRAME_BYTES_MAX,
)
from .entries import Entries
from .machines import Machines
from .settings import Clock

PAUSE_BEATS = 4  # no ACCEPTs for this long after a follower reports a long gap; it reports it at each heartbeat
ROUND_TRIP_AGING = 256  # the shortest round trip grows by this part with each heartbeat, since routes change


def has_room(waiting: int, length: int, longest: int = 0) -> bool:
    """Return whether a frame of `length` bytes may be queued after `waiting` bytes, of frames up to `longest`.

    Long frames, even a single one of the maximum length, must not keep out short ones. Otherwise a promise whose last
    entry never fits after the others would never be sent.
    """
    if length <= SHORT_BYTES:
        reserve = CHANNEL_RESERVE + CHANNEL_RESERVE * (length <= BARE_BYTES)
        return waiting < max(longest, USUAL_FRAME_BYTES_MAX) + reserve
    return waiting < CHANNEL_RESERVE or waiting + length <= CHANNEL_BYTES_MAX


@dataclass(slots=True)
class Link:
    """One channel to a peer. Frames leave in order, or not at all."""

    dropped: list[int]  # the log's counters, by reason
    up: bool = False  # connected
    input: bytearray = field(default_factory=bytearray)  # received, not handled yet
    output: bytearray = field(default_factory=bytearray)  # to be sent
    bulk: int = 0  # bytes of the output up to the end of the last bulk frame
    longest: int = 0  # frame of this connection

    def close(self) -> None:
        """Close the channel; frames in transit are lost."""
        self.up = False
        self.bulk = self.longest = 0
        self.input.clear()
        self.output.clear()

    def may_send(self, length: int) -> bool:
        """Return whether the channel is open and can queue a frame of `length` bytes."""
        return self.up and has_room(len(self.output), length, self.longest)

    def offer(self, frame: bytes) -> bool:
        """Queue a frame if `may_send`; return whether it was queued."""
        if not self.may_send(len(frame)):
            return False
        self.output += frame
        self.longest = max(self.longest, len(frame))
        return True

    def send(self, frame: bytes) -> bool:
        """Queue a frame like `offer`, or count it as dropped."""
        if self.offer(frame):
            return True
        self.dropped[DROP_FULL if self.up else DROP_CLOSED] += 1
        return False

    def drain(self) -> bytes:
        """Return the queued bytes, and clear them."""
        output = bytes(self.output)
        self.output.clear()
        self.bulk = 0
        return output


@dataclass(slots=True)
class FetchWindow:
    """Flow control for the parts of this log that one peer fetches (catchup.py)."""

    asked: int = 0  # the instance that it asked for last
    next: int = 0  # the first one that was not sent; 0: unknown
    part: int = 0  # bytes of the last read
    end: int = 0  # the position after the last read
    size: int = 0  # bytes that may be in flight
    until: int = 0  # parts that start before this position are sent ahead; 0: no part until it asks again
    reads: int = 0  # outstanding disk reads


@dataclass(slots=True)
class Peer:
    """All that this replica tracks about one replica of the cell, like etcd's Progress. It has one for itself, too.

    Only the variables of the protocol's machines are elsewhere, since the model checker explores them: `acked` and
    `heard` in spec/machines/reign.py, `after` and `got` in spec/machines/coordinator.py.
    """

    # Its connection.
    links: tuple[Link, Link]  # by channel
    text: bytes = b""  # its name and addresses in this replica's configuration; empty: unknown
    disk_id: int = 0  # from its handshake; 0: unknown
    reign: int = field(default=0, kw_only=True)  # the highest of its ACCEPTs and HEARTBEATs since channel 0 opened
    level_max: int = 0  # the highest level of its program, from its last handshake; 0: unknown
    responded: bool = False  # since the handshake, it has replied or asked to rejoin
    responded_as_voter: bool = False  # its last response was that of a voter
    responded_at: int = 0  # when it last replied or asked to rejoin
    voted_at: int = 0  # when it last replied as a voter
    voteless_until: int = 0  # it has asked for entries as a non-voting replica, which counts until then
    voter_heard_at: int = 0  # when its voting incarnation replied last, in this mastership
    round_trip_us: int = 0  # the shortest lately, on this connection; 0: unknown
    answered_at: int = 0  # when it last answered a heartbeat
    heard_at: int = 0  # when its last frame came
    bulk_blocked: bool = False  # channel 1 refused a bulk frame in this turn
    # Its log.
    stored: int = 0  # its disk has all entries up to here, as it reported
    committed: int = 0  # all entries up to here are chosen, and on its disk
    learned: int = 0  # its commit index when it last asked to rejoin
    unlearned: int = 0  # how far `learned` was below this master's commit index
    before_gap: int = 0  # it had all entries up to here when it last reported a gap
    goal: int = 0  # this replica's commit index at the time `goal_at`
    goal_at: int = 0
    caught_up_at: int = 0  # it has all entries that were chosen at this time
    paused_until: int = 0  # it gets no new entries until then
    resent_at: int = 0  # when entries were last sent again, on this connection; 0: never
    acked_before_write: int = 0  # `reign.acked` when this replica's disk began its current write
    free_bytes: int = 0  # by how much its log may still grow; 0: there is no limit
    free_at: int = 0  # `free_bytes` accounts for all entries sent to it before this time
    # Catch-up: from this replica, and then from it.
    window: FetchWindow = field(default_factory=FetchWindow)
    fetch_timeouts: int = 0  # FETCHes that it left unanswered, in a row
    fetch_sent: bool = False  # it has sent an entry since its last FETCHED
    fetch_helped: bool = False  # this replica has learned one of those entries
    compacted: bool = False  # it has `CatchUp.missing` only in a snapshot
    # Its promise to this replica.
    clock_known: bool = False  # the promise has arrived, with its wall clock
    clock_ahead_ms: int = 0  # how far that clock is ahead of the time since boot here
    serial: tuple[int, int, int] = field(default=(0, 0, 0), kw_only=True)  # its SerialRecord; zeroes: it had none
    repeat_number: int = 0  # sequence number of the promise that it repeats after a reconnect
    repeat_from: int = 0  # last entry received when the current repetition began
    repeat_before: int = 0  # last entry received when the previous repetition began
    first_asked: int = 0  # the master's commit index that its first request to rejoin named
    # Long frames, which hold up all others.
    paid_until: int = 0  # the bytes of its present one have earned the time up to here
    arriving_at: int = 0  # when the machines last heard of one
    taking_at: int = 0  # when it last said that one of this replica is arriving
    shown_at: int = 0  # the number of the last promise that brought it a long entry, on this connection


@dataclass(slots=True)
class Progress:
    """Keeps track of how far the log of each peer reaches."""

    clock: Clock
    machines: Machines
    entries: Entries
    peers: list[Peer]

    def note(self, sender: int, frame: Frame, is_voter: bool) -> None:
        """Note what a frame says about the log of its sender."""
        peer, type = self.peers[sender], frame.type
        peer.heard_at = self.clock.now
        if type == ACK and not frame.instance:
            peer.taking_at = self.clock.now
        elif type == ACK:
            peer.stored = max(peer.stored, frame.instance)
            peer.paused_until = 0
            peer.window.until = 0  # it takes ACCEPTs, which bring the same entries
        elif type == HEARTBEAT_ACK:
            peer.stored = max(peer.stored, frame.instance)
            peer.committed = max(peer.committed, frame.instance)
            self._measure_lag(peer, self.has(sender))
            self._measure_round_trip(peer, frame.sent)
        elif type == HEARTBEAT and is_voter and frame.flags < LATE_MAX:
            peer.stored = max(peer.stored, frame.instance - frame.flags)
        elif type == NACK:
            self._note_gap(peer, max(frame.instance, 1))
        elif type == REJOIN:
            self._note_gap(peer, frame.commit + 1)
            peer.learned, peer.unlearned = frame.commit, max(0, frame.instance - frame.commit)
            peer.first_asked = peer.first_asked or frame.instance

    def _note_gap(self, peer: Peer, first: int) -> None:
        # Entries that are still in memory are sent again, and new ones follow them without a gap.
        is_long = first <= self.entries.applied and not self.entries.holds(first)
        peer.before_gap = first - 1
        peer.paused_until = self.clock.now + PAUSE_BEATS * self.machines.heartbeat_period if is_long else 0

    def _measure_lag(self, peer: Peer, has: int) -> None:
        now, chosen = self.clock.now, self.machines.acceptor.chosen
        if has >= chosen:
            peer.caught_up_at, peer.paused_until = now, 0
        elif has >= peer.goal:
            peer.caught_up_at = peer.goal_at
        else:
            return
        peer.goal, peer.goal_at = chosen, now

    def _measure_round_trip(self, peer: Peer, sent: int) -> None:
        # A heartbeat is answered from memory. The shortest time is the link's; longer ones include queues.
        took, known = self.clock.now - sent + 1, peer.round_trip_us
        peer.round_trip_us = min(took, known + known // ROUND_TRIP_AGING + 1) if known else took
        peer.answered_at = self.clock.now

    def awaits_resent(self, id: int) -> bool:
        """Return whether entries that were sent again may still be on their way.

        Frames keep their order, so they have arrived once the peer answers a later one. Its NACKs until then tell
        nothing new, unless it answers no heartbeats at all.
        """
        peer, m, now = self.peers[id], self.machines, self.clock.now
        if not peer.resent_at or m.reign.heard[id] > peer.resent_at:
            return False
        return now < peer.answered_at + m.give_up or now < peer.resent_at + m.heartbeat_period

    def has(self, id: int) -> int:
        """Return the instance up to which a peer of this master has all entries."""
        return max(self.machines.reign.acked[id], self.peers[id].committed, self.peers[id].before_gap)

    def lags(self, id: int) -> bool:
        """Return whether a peer lacks entries that were chosen long ago."""
        limit = max(LAG_US_MIN, LAG_LEASES * self.machines.lease_grant)
        return self.has(id) < self.machines.acceptor.chosen and self.clock.now > self.peers[id].caught_up_at + limit
