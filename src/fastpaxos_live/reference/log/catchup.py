"""Catch-up (PML 4.2): a replica that lags fetches chosen entries from a peer, which reads them from its log.

Each FETCH has one reply: a part of the log, then FETCHED. The next FETCH asks for the entries after that part, so the
peer can send them before it arrives. That FETCH then only acknowledges the previous part, and widens a window that
doubles with each round trip. Any other FETCH resets the window to a single part. A learned entry is not a vote.

A part has 1 MiB, and the window grows to 32 parts. If a peer has nothing or does not answer, the next one is asked,
with exponential back-off for the time-outs of each connection. A peer reads a long entry only once at a time for each
asker. It says that it has begun, and the asker then waits a second for each 32 MiB before it turns to another peer.

A link may be too slow to carry the writes twice. So the master withholds new ACCEPTs from a follower that is catching
up from entries no longer in memory; to Paxos they are lost. After it has resent ACCEPTs, the master ignores that
follower's NACKs until it answers a later heartbeat, which proves that the ACCEPTs have arrived or are lost.
"""

from collections import deque
from dataclasses import dataclass, field
from typing import NamedTuple

from ...codec.frames import BadFrame, Frame, frame_decode
from ...interfaces import DiskRead
from ...spec.drops import DROP_ASKED, DROP_BUSY, DROP_NEEDLESS
from ...spec.formats import (
    ACCEPT,
    FETCH,
    FETCHED,
    FETCHED_ALL,
    FETCHED_COMPACTED,
    FETCHED_DIVERGED,
    FETCHED_READING,
    HASH_KNOWN,
    LEARN,
)
from ...spec.limits import FETCH_AHEAD_MAX, FRAME_BYTES_MAX, SERVED_MAX
from . import machines as M
from .disk import LogDisk
from .divergence import Divergence
from .entries import LOW_HALF, Entries
from .members import Members
from .peer import FetchWindow, Peer
from .pending import PendingFrames
from .settings import Clock, LogSettings

DOUBLINGS = 6  # at most, of the timeout of a FETCH: one for each time that the peer did not reply
BACKOFF_MAX = 4  # further doublings, for peers that reply after the timeout
FULL_BEATS = 20  # heartbeats between FETCHes while the disk drops entries: it is full, or far behind


@dataclass(slots=True)
class CatchUp:
    """The side that asks. At most one FETCH is outstanding."""

    settings: LogSettings
    clock: Clock
    acceptor: M.Acceptor
    disk: LogDisk
    entries: Entries
    peers: list[Peer]
    members: Members
    pending: PendingFrames
    divergence: Divergence
    dropped: list[int]
    peer: int = 0  # that was asked; 0: no FETCH is outstanding
    at: int = 0  # when it was asked, or last sent something; during a long read, when that should end
    first: int = 0  # the first instance asked for
    skip: int = 0  # failed FETCHes since the last progress; each moves on to another peer
    follows: bool = False  # ACCEPTs have come without a gap since entries were last missed
    backoff: int = 0  # doublings of every timeout, until catch-up is idle
    missing: int = 0  # an instance that a peer has compacted
    missing_skip: int = 0  # `skip` when the first peer said so

    def maybe_fetch(self, master: int, frame: Frame) -> None:
        """Ask for entries if an ACCEPT or a heartbeat shows that this replica lags, and they are not in transit.

        An ACCEPT without a gap before it is followed by all later ones. Catch-up would then bring each entry twice, and
        neither copy might come as fast as the log grows.
        """
        a = self.acceptor
        if self.pending.accepts:  # they may be all that it lacks
            return
        known = max(a.last, a.chosen) if frame.number == a.reign else a.chosen
        accepts = frame.number >= a.promised and a.state != M.ACCEPTOR_NONVOTING
        if frame.type == ACCEPT and accepts and frame.instance <= known:
            self.follows = True
        elif frame.commit > a.chosen and (frame.number >= a.promised or a.state == M.ACCEPTOR_NONVOTING):
            self.fetch(master)

    def poll(self) -> None:
        """Ask each peer in turn, if this replica hears no master, and the members may have changed.

        An entry may name its disk by now, and without its vote there may be no master. And a voter that missed a
        change waits in vain for the votes of those that have left.
        """
        a, s = self.acceptor, self.settings
        if not self._may_miss_change():
            return
        due = max(a.until, M.election_receiving(self.entries.machines))  # or a peer would send that entry, too
        if a.state != M.ACCEPTOR_NONVOTING:
            due = max(due, a.silent_until) + self.entries.machines.give_up
        if self.clock.now >= max(due, self.at + 2 * s.beat_us):
            self.fetch(s.replica % len(self.members.ids) + 1)

    def note_asked(self, id: int, frame: Frame) -> None:
        """Ask a peer whose FETCH shows that it is ahead.

        This replica may hear a master that missed a change, too. That one never gets further, and `poll` is never due.
        """
        self.peers[id].voteless_until = 0 if frame.incarnation else self.clock.now + self.entries.machines.give_up
        if frame.instance > self.acceptor.chosen + 1 and self._may_miss_change():
            self.fetch(id, is_ahead=True)

    def _may_miss_change(self) -> bool:
        m = self.entries.machines
        if self.acceptor.state == M.ACCEPTOR_NONVOTING:
            return True
        return not (m.reign.state or m.coordinator.state)

    def _sources(self) -> list[int]:
        return [id for id in self.members.ids if self.members.is_reached(id, 1)]

    def _may_fetch(self) -> bool:
        now, beat_us = self.clock.now, self.settings.beat_us
        if self.peer:  # an early retry would only delay a slow reply further
            timeout = 2 * beat_us << min(self.peers[self.peer].fetch_timeouts + self.backoff, DOUBLINGS)
            if now < self.at + timeout or self.pending.frames:
                return False
        drops = self.disk.out_of_space or self.disk.is_overrun()
        return not drops or now >= self.at + FULL_BEATS * beat_us

    def fetch(self, peer: int, is_ahead: bool = False) -> None:
        """Ask this peer for the entries after the commit index.

        If earlier FETCHes have failed, ask another one, unless this one has just shown that it is ahead.
        """
        sources, now = self._sources(), self.clock.now
        if peer == self.settings.replica or not sources:
            return
        self.follows = False
        if not self._may_fetch():
            self.dropped[DROP_ASKED] += 1
            return
        if self.peer:  # the last FETCH has timed out
            asked = self.peers[self.peer]
            asked.fetch_timeouts += asked.links[1].up  # a peer without a connection is not slow
            self.skip += 1
        elif now >= self.at + (2 * self.settings.beat_us << DOUBLINGS):
            self.backoff = 0
        rank = (sum(id < peer for id in sources) + (0 if is_ahead else self.skip)) % len(sources)
        self.peer, self.at, self.first = sources[rank], now, self.acceptor.chosen + 1
        hash = HASH_KNOWN | self.entries.hash & LOW_HALF if self.entries.applied + 1 == self.first else 0
        self.peers[self.peer].links[1].send(self.members.frame(FETCH, instance=self.first, extra=hash))

    def note_learned(self, sender: Peer) -> None:
        """Note that a peer has sent the next entry."""
        sender.fetch_helped = True
        if sender.fetch_timeouts:
            self.backoff = min(self.backoff + 1, BACKOFF_MAX)
        self.skip = 0
        for peer in self.peers:
            peer.fetch_timeouts = 0

    def on_fetched(self, id: int, frame: Frame) -> None:
        """Handle the end of a peer's reply."""
        if frame.flags == FETCHED_READING:  # or each peer in turn would be asked, and send the entry
            if id == self.peer and frame.instance == self.first:
                self.at = self.clock.now + self.settings.storing_us(min(frame.extra, FRAME_BYTES_MAX))
            return
        if not self._ends_fetch(id, frame):
            self.dropped[DROP_NEEDLESS] += 1
            return
        self.peer = self.peers[id].fetch_timeouts = 0
        if frame.flags == FETCHED_COMPACTED:
            if self.missing != self.first:
                self.missing, self.missing_skip = self.first, self.skip
                for peer in self.peers:
                    peer.compacted = False
            self.peers[id].compacted = True
        elif frame.flags == FETCHED_DIVERGED:
            self.divergence.note_refusal(id, self.first - 1)
        if frame.instance == self.first:
            self.skip += 1  # it lacks the entry, or can't read it: asking it again at once would not help
        elif frame.commit >= frame.instance == self.acceptor.chosen + 1 and not self.follows:
            self.fetch(id)

    def _ends_fetch(self, id: int, frame: Frame) -> bool:
        # Whether this FETCHED ends the outstanding FETCH. A late reply does if it brought the newest entries: its
        # sender may have the next parts in transit. A reply to the retry of an earlier FETCH does not.
        peer = self.peers[id]
        sent, helped = peer.fetch_sent, peer.fetch_helped
        peer.fetch_sent = peer.fetch_helped = False
        if helped and frame.instance == self.acceptor.chosen + 1 > self.first > 0:
            return True
        return id == self.peer and not (sent and frame.instance <= self.first)

    def snapshot_sources(self) -> list[int]:
        """See `interfaces.LogInterface.lacks`."""
        if self.missing != self.acceptor.chosen + 1 or self.skip < self.missing_skip + len(self._sources()):
            return []
        return [id for id, peer in enumerate(self.peers) if peer.compacted]


class Wanted(NamedTuple):
    """The entries that a read is for."""

    peer: int  # 0: this replica seeks the log hash before them
    instance: int  # the first one
    is_extent: bool = False  # the read has their whole extent
    hash: int = 0  # then that of the peer's FETCH


@dataclass(slots=True)
class FetchServer:
    """The side that replies, to any number of peers."""

    settings: LogSettings
    acceptor: M.Acceptor
    disk: LogDisk
    entries: Entries
    peers: list[Peer]
    members: Members
    dropped: list[int]
    reads: list[DiskRead] = field(default_factory=list)  # not handed to the disk yet
    wanted: deque[Wanted] = field(default_factory=deque)  # one for each outstanding read
    reads_ahead: int = 0  # since the start

    def on_fetch(self, id: int, frame: Frame) -> None:
        """Start the read for a FETCH, or reply why there is none."""
        first, entries = frame.instance, self.entries
        if self._advance(self.peers[id].window, first):
            return
        if len(self.wanted) >= SERVED_MAX:
            self.dropped[DROP_BUSY] += 1
        elif not 0 < first <= entries.applied:
            self._send_fetched(id, first)
        elif first <= entries.compacted:
            self._send_fetched(id, first, FETCHED_COMPACTED)
        elif first <= entries.unplaced:
            self._read_extent(Wanted(id, first, True, frame.extra))
        elif frame.extra and entries.hash_at(first - 1) != frame.extra & LOW_HALF:
            self._send_fetched(id, first, FETCHED_DIVERGED)
        elif not entries.is_durable(first):
            self._send_fetched(id, first)
        elif self._is_long(entries.place(first).length) and self._is_serving(self.peers[id]):
            self.dropped[DROP_BUSY] += 1
        else:
            position, length, _ = entries.place(first)
            available = self.disk.durable_position - position
            self._read(Wanted(id, first), DiskRead(position, max(length, min(available, self.settings.fetch_bytes))))

    def _read_extent(self, wanted: Wanted) -> None:
        extent = self.entries.extents.of(wanted.instance)
        length = min(extent.end, self.disk.durable_position) - extent.position
        if self._is_long(length) and self._is_serving(self.peers[wanted.peer]):
            self.dropped[DROP_BUSY] += 1
        else:
            self._read(wanted, DiskRead(extent.position, length))

    def seek_hash(self, instance: int) -> bool:
        """Keep the log hash up to an instance from now on; return False while it is being read from the log."""
        entries = self.entries
        if instance != entries.sought:
            entries.sought, entries.sought_hash = instance, 0
        if entries.sought_hash or not entries.compacted <= instance < entries.unplaced:
            return True
        if not self.peers[0].window.reads and len(self.wanted) < SERVED_MAX:
            self._read_extent(Wanted(0, instance + 1, True))
        return False

    def _is_long(self, length: int) -> bool:
        return length > max(self.settings.fetch_bytes, self.settings.long_frame_bytes)

    def _is_serving(self, peer: Peer) -> bool:
        # Whether an earlier reply is under way. A FETCH that has timed out most likely repeats its request.
        return peer.window.reads > 0 or self._is_long(len(peer.links[1].output))

    def _advance(self, window: FetchWindow, first: int) -> bool:
        # Move the window for a FETCH, and return whether the reply is in transit already.
        continues, window.asked = window.asked < first <= window.next, first
        if not continues:
            window.next, window.size, window.until = 0, self.settings.fetch_bytes, 0
            return False
        if self.entries.is_indexed(first):
            position = self.entries.place(first).position
            # If the link or the disk leaves it half empty, a wider window would only add needless parts at the end.
            if position + window.size // 2 < window.end + window.part:
                window.size = min(window.size + window.part, FETCH_AHEAD_MAX * self.settings.fetch_bytes)
            window.until = position + window.size
        return first < window.next or window.reads > 0

    def _read(self, wanted: Wanted, read: DiskRead) -> None:
        id, first, *_ = wanted
        self.reads.append(read)
        self.wanted.append(wanted)
        window = self.peers[id].window
        window.reads += 1
        window.part, window.end = read.length, read.position + read.length
        if id and self._is_long(read.length):
            frame = self.members.frame(FETCHED, instance=first, extra=read.length, flags=FETCHED_READING)
            self.peers[id].links[1].send(frame)

    def may_read_ahead(self, peer: Peer) -> bool:
        """Return whether to try the next part. Only one or two may be queued: forwarded requests share the channel."""
        window = peer.window
        return window.until > 0 and not window.reads and len(peer.links[1].output) < self.settings.fetch_bytes

    def read_ahead(self, id: int) -> None:
        """Read the next part for a peer if it is within the window.

        The remainder after the last whole part waits for its FETCH: by then it is longer, or not needed any more.
        """
        window = self.peers[id].window
        if self.entries.is_indexed(window.next) and len(self.wanted) < SERVED_MAX:
            position, length, _ = self.entries.place(window.next)
            length = max(length, self.settings.fetch_bytes)
            if position < window.until and position + length <= self.disk.durable_position:
                self._read(Wanted(id, window.next), DiskRead(position, length))
                self.reads_ahead += 1
                return
        window.until = 0

    def _send_fetched(self, id: int, after: int, why: int = FETCHED_ALL) -> None:
        frame = self.members.frame(FETCHED, instance=after, commit=self.acceptor.chosen, flags=why)
        self.peers[id].links[1].send(frame)

    def read_done(self, position: int, data: bytes) -> int:
        """Send the chosen entries that are in the bytes read; return the instance of a damaged one, or 0.

        Damage in the last group is not reported, because no later group proves that it was durable. The next start
        would truncate it, and lose entries that this replica still has in memory.
        """
        if not self.wanted:
            return 0
        id, first, is_extent, _ = wanted = self.wanted.popleft()
        self.peers[id].window.reads -= 1
        if is_extent and first > self.entries.compacted:
            return self._extent_done(wanted, position, data)
        instance = first
        while self.entries.is_indexed(instance):
            start, length, _ = self.entries.place(instance)
            at = start - position
            if at < 0 or at + length > len(data):
                break
            try:
                frame = frame_decode(self.settings.cell_id, data, at, length)
            except BadFrame:
                frame = None
            if frame is None or frame.instance != instance:
                if start < self.disk.last_durable:
                    return instance
                break
            if not self._teach(id, frame):
                break
            instance += 1
        self._end_reply(id, first, instance)
        return 0

    def _extent_done(self, wanted: Wanted, position: int, data: bytes) -> int:
        entries, (id, first, _, expected) = self.entries, wanted
        extent = entries.extents.of(first)
        instance, is_whole = extent.first, position + len(data) >= extent.end
        for frame, before in entries.extents.entries_in(extent, position, data):
            if instance == first and not id:
                entries.sought_hash = HASH_KNOWN | before & LOW_HALF if entries.sought == first - 1 else 0
                return 0
            if instance == first and expected and (expected ^ before) & LOW_HALF:
                self._send_fetched(id, first, FETCHED_DIVERGED)
                return 0
            if instance >= first and not self._teach(id, frame):
                is_whole = False
                break
            instance += 1
        if is_whole and instance <= extent.last and extent.end <= self.disk.last_durable:
            return instance
        self._end_reply(id, first, max(first, instance))
        return 0

    def _teach(self, id: int, frame: Frame) -> bool:
        learn = self.members.frame(LEARN, number=frame.number, instance=frame.instance, payload=frame.payload)
        return self.peers[id].links[1].send(learn)

    def _end_reply(self, id: int, first: int, after: int) -> None:
        window = self.peers[id].window
        if after == first:
            window.until = 0
        if window.asked and not window.reads:  # the connection is the same, and no later FETCH has reset the window
            window.next = after
        if id:
            self._send_fetched(id, after)
