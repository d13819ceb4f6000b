"""Catch-up (PML 4.2): a replica that lags gets chosen entries from a peer.

The peer sends only chosen entries. It reads them from its log, at the positions noted when they were applied. A learned
entry is no vote.

Each FETCH has one answer: a part of the log, and FETCHED. The next FETCH asks for the entries after that part, so the
peer can answer it before it comes. The FETCH then only acknowledges the part before, and opens a window that doubles
with each round trip. Any other FETCH begins anew, with a single part.
"""

from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING

from ...codec.frames import BadFrame, Frame, frame_decode
from ...spec.drops import DROP_ASKED, DROP_BUSY, DROP_NEEDLESS
from ...spec.formats import ACCEPT, FETCH, FETCHED, FETCHED_ALL, FETCHED_DIFFERS, FETCHED_GONE, HISTORY_KNOWN, LEARN
from ...spec.limits import DISK_BYTES_HIGH, FETCH_AHEAD_MAX, FETCH_BYTES, SERVED_MAX
from . import machines as M

if TYPE_CHECKING:
    from .paxos import PaxosLog

DOUBLINGS = 6  # at most, of the wait for a peer's answer: one each time that it did not answer
DISTANCE_MAX = 4  # more of them, for peers that answer, but later than they were waited for
FULL_BEATS = 20  # a replica whose disk is full or lags waits this long before it asks again


@dataclass(slots=True)
class FetchWindow:
    """The parts of the log on their way to one peer."""

    asked: int = 0  # the instance that it asked for last
    next: int = 0  # the first one that was not sent, 0: unknown
    part: int = 0  # bytes of the last read ...
    end: int = 0  # ... and the position after them
    window: int = 0  # bytes that may be under way
    until: int = 0  # parts that begin before this position are sent ahead; 0: no part until it asks again
    reads: int = 0  # that are not answered yet


class CatchUp:
    """Both sides of one replica's catch-up: one request under way, and several being served."""

    def __init__(self, log: "PaxosLog", config: dict) -> None:
        self.log = log
        self.part_bytes: int = config.get("fetch_bytes", FETCH_BYTES)
        self.fetch_peer = 0  # the peer that was asked last, 0: no request is under way ...
        self.fetch_at = 0  # ... and when it was asked, or last sent something
        self.fetch_first = 0  # the first instance asked for
        self.fetch_skip = 0  # requests without success since the last progress; each moves on to another peer
        self.silent = dict.fromkeys(log.others, 0)  # by peer: those that it did not answer, since it last did
        self.follows = False  # the master's ACCEPTs have come without a gap since entries were last missed
        self.distance = 0  # doublings of each wait, until catch-up rests
        self.sending: set[int] = set()  # peers that have sent an entry since their last FETCHED ...
        self.helping: set[int] = set()  # ... and those of them whose entry was learned
        self.gone: set[int] = set()  # those of these peers whose logs begin later than this instance, ...
        self.gone_first = 0  # ... which is the first one that this replica lacked then
        self.gone_skip = 0  # `fetch_skip` before the first of them said so
        self.reads: deque[tuple[int, int]] = deque()  # disk reads wanted: position, length
        self.serving: deque[tuple[int, int]] = deque()  # for each read that is not answered yet: peer, first instance
        self.streams = {peer: FetchWindow() for peer in log.others}
        self.reads_ahead = 0  # since the start

    def maybe_fetch(self, peer: int, frame: Frame) -> None:
        """Ask for entries if an ACCEPT or a heartbeat shows that this replica lags, and they are not on their way.

        An ACCEPT without a gap before it is followed by all later ones. Catch-up would then bring each entry twice, and
        neither copy might come as fast as the log grows.
        """
        a = self.log.acceptor
        if self.log.pending.accepts:  # they may be all that it lacks
            return
        known = max(a.last, a.chosen) if frame.number == a.reign else a.chosen
        takes = frame.number >= a.promised and a.state != M.ACCEPTOR_MUTE
        if frame.type == ACCEPT and takes and frame.instance <= known:
            self.follows = True
        elif frame.mark > a.chosen and (frame.number >= a.promised or a.state == M.ACCEPTOR_MUTE):
            self.fetch(peer)

    def seek(self) -> None:
        """Ask all others for entries, one after the other, if this replica does not count and hears no master.

        Its disk may be named by now, and without it there may be no master.
        """
        log, a = self.log, self.log.acceptor
        if a.state == M.ACCEPTOR_MUTE and log.now >= max(a.until, self.fetch_at + 2 * log.beat_us):
            self.fetch(log.me % log.replicas + 1)

    def _may_fetch(self) -> bool:
        log = self.log
        # An early repetition of the request would only delay a slow answer further.
        if peer := self.fetch_peer:
            wait = 2 * log.beat_us << min(self.silent[peer] + self.distance, DOUBLINGS)
            if log.now < self.fetch_at + wait or log.pending.frames:
                return False
        drops = log.rooms.short or log.disk.backlog() > 2 * DISK_BYTES_HIGH
        return not drops or log.now >= self.fetch_at + FULL_BEATS * log.beat_us

    def fetch(self, peer: int) -> None:
        log = self.log
        if peer == log.me:
            return
        self.follows = False
        if not self._may_fetch():
            log.dropped[DROP_ASKED] += 1
            return
        if self.fetch_peer:  # no answer
            self.silent[self.fetch_peer] += 1
            self.fetch_skip += 1
        elif log.now >= self.fetch_at + (2 * log.beat_us << DOUBLINGS):
            self.distance = 0
        place = (peer - (peer > log.me) - 1 + self.fetch_skip) % (log.replicas - 1) + 1  # among the peers
        peer = place + (place >= log.me)
        self.fetch_peer = peer
        self.fetch_at = log.now
        self.fetch_first = log.acceptor.chosen + 1
        log.wire.send(peer, 1, log.wire.frame(FETCH, instance=self.fetch_first, extra=self._history()))

    def _history(self) -> int:
        log = self.log
        return HISTORY_KNOWN | log.history.state & 0xFFFFFFFF if log.entries.applied + 1 == self.fetch_first else 0

    def on_fetch(self, peer: int, frame: Frame) -> None:
        first, entries = frame.instance, self.log.entries
        if self._is_answered(self.streams[peer], first):
            return
        if len(self.serving) >= SERVED_MAX:
            self.log.dropped[DROP_BUSY] += 1
            return
        if not 0 < first <= entries.applied:
            self._fetched(peer, first)
            return
        if first <= entries.begins:
            self._fetched(peer, first, FETCHED_GONE)
            return
        if frame.extra and entries.history_at(first - 1) != frame.extra & 0xFFFFFFFF:
            self._fetched(peer, first, FETCHED_DIFFERS)
            return
        position, length, _ = entries.place(first)
        available = self.log.disk.durable_position - position
        if available < length:
            self._fetched(peer, first)
            return
        self._read(peer, first, position, max(length, min(available, self.part_bytes)))

    def _is_answered(self, stream: FetchWindow, first: int) -> bool:
        # Moves the window for a request, and returns whether the answer is on its way already.
        entries = self.log.entries
        follows, stream.asked = stream.asked < first <= stream.next, first
        if not follows:
            stream.next, stream.window, stream.until = 0, self.part_bytes, 0
            return False
        if entries.begins < first <= entries.applied:
            position = entries.place(first).position
            # If the link or the disk leaves it half empty, a wider window would only add needless parts at the end.
            if position + stream.window // 2 < stream.end + stream.part:
                stream.window = min(stream.window + stream.part, FETCH_AHEAD_MAX * self.part_bytes)
            stream.until = position + stream.window
        return first < stream.next or stream.reads > 0

    def _read(self, peer: int, first: int, position: int, length: int) -> None:
        self.reads.append((position, length))
        self.serving.append((peer, first))
        stream = self.streams[peer]
        stream.reads += 1
        stream.part, stream.end = length, position + length

    def _may_read_ahead(self, peer: int) -> bool:
        # Replies to forwarded requests share the channel, so only a part or two may wait in it.
        stream = self.streams[peer]
        return stream.until > 0 and not stream.reads and len(self.log.wire.links[peer][1].output) < self.part_bytes

    def is_ready(self) -> bool:
        """Return whether `read_ahead` has something to do."""
        return any(map(self._may_read_ahead, self.streams))

    def read_ahead(self) -> None:
        """Read the next part for each peer whose window has room.

        The rest after the last whole part waits for its request: by then it is longer, or not needed any more.
        """
        entries = self.log.entries
        for peer in filter(self._may_read_ahead, self.streams):
            stream = self.streams[peer]
            if entries.begins < stream.next <= entries.applied and len(self.serving) < SERVED_MAX:
                position, length, _ = entries.place(stream.next)
                length = max(length, self.part_bytes)
                if position < stream.until and position + length <= self.log.disk.durable_position:
                    self._read(peer, stream.next, position, length)
                    self.reads_ahead += 1
                    continue
            stream.until = 0

    def pause_stream(self, peer: int) -> None:
        """Send a peer nothing ahead until it asks again: it takes ACCEPTs, which bring the same entries."""
        self.streams[peer].until = 0

    def end_stream(self, peer: int) -> None:
        """Note that the parts on their way to a peer, and from it, are lost."""
        if stream := self.streams.get(peer):
            stream.asked = stream.next = stream.until = 0
        self.sending.discard(peer)
        self.helping.discard(peer)

    def _fetched(self, peer: int, after: int, why: int = FETCHED_ALL) -> None:
        mark = self.log.acceptor.chosen
        self.log.wire.send(peer, 1, self.log.wire.frame(FETCHED, instance=after, mark=mark, flags=why))

    def drain_reads(self) -> list[tuple[int, int]]:
        """Return the positions and lengths that the disk must read."""
        reads = list(self.reads)
        self.reads.clear()
        return reads

    def read_done(self, position: int, data: bytes) -> int:
        """Send the chosen entries that are in the bytes read; return the instance of a damaged one, or 0.

        Damage in the last group does not count, because no later group records that it was durable. The next start
        would cut it off, and forget entries that this replica still knows.
        """
        if not self.serving:
            return 0
        peer, instance = self.serving.popleft()
        first, stream = instance, self.streams[peer]
        stream.reads -= 1
        while self.log.entries.begins < instance <= self.log.entries.applied:
            start, length, _ = self.log.entries.place(instance)
            at = start - position
            if at < 0 or at + length > len(data):
                break
            try:
                frame = frame_decode(self.log.seed, data, at, length)
            except BadFrame:
                frame = None
            if frame is None or frame.instance != instance:
                if start < self.log.disk.vouched:
                    return instance
                break
            learn = self.log.wire.frame(LEARN, number=frame.number, instance=instance, payload=frame.payload)
            if not self.log.wire.send(peer, 1, learn):
                break
            instance += 1
        if instance == first:
            stream.until = 0
        if stream.asked and not stream.reads:  # the connection is the same, and no later request has begun anew
            stream.next = instance
        self._fetched(peer, instance)
        return 0

    def on_learn(self, peer: int, frame: Frame, data: bytes) -> None:
        """Take a chosen entry if the disk keeps up and has room."""
        log = self.log
        self.fetch_at = log.now  # also for a known entry: others follow it
        self.sending.add(peer)
        if log.rooms.no_room(frame):
            return
        if not log.arrival.learn(peer, frame, data):
            log.dropped[DROP_NEEDLESS] += 1
            return
        self.helping.add(peer)
        if self.silent[peer]:
            self.distance = min(self.distance + 1, DISTANCE_MAX)
        self.fetch_skip = 0
        self.silent = dict.fromkeys(log.others, 0)
        log.events.apply_chosen()

    def on_fetched(self, peer: int, frame: Frame) -> None:
        if not self._counts(peer, frame):
            self.log.dropped[DROP_NEEDLESS] += 1
            return
        self.fetch_peer = self.silent[peer] = 0
        if frame.flags == FETCHED_GONE:
            if self.gone_first != self.fetch_first:
                self.gone, self.gone_first, self.gone_skip = set(), self.fetch_first, self.fetch_skip
            self.gone.add(peer)
        elif frame.flags == FETCHED_DIFFERS:
            self.log.history.differ(peer, self.fetch_first - 1)
        if frame.instance == self.fetch_first:
            self.fetch_skip += 1  # it has no such entry, or can't read it: asking it again at once would not help
        elif frame.mark >= frame.instance == self.log.acceptor.chosen + 1 and not self.follows:
            self.fetch(peer)

    def _counts(self, peer: int, frame: Frame) -> bool:
        # Returns whether this FETCHED ends the request under way. A late answer does if it brought the newest entries:
        # its sender may have the next parts on their way. An answer to a repetition of an earlier request does not.
        sent, helped = peer in self.sending, peer in self.helping
        self.sending.discard(peer)
        self.helping.discard(peer)
        if helped and frame.instance == self.log.acceptor.chosen + 1 > self.fetch_first > 0:
            return True
        return peer == self.fetch_peer and not (sent and frame.instance <= self.fetch_first)
