"""Frames from peers: splits them off the input, validates them, and dispatches them."""

from dataclasses import dataclass

from ...codec.frames import BadFrame, Frame, frame_decode, frame_length, value_level
from ...spec import formats as F
from ...spec.drops import DROP_FAR, DROP_NEEDLESS, DROP_REPLACED, DROP_SOON, DROP_UNASKED
from ...spec.limits import (
    ARRIVING_US,
    CHANNEL_RESERVE,
    INSTANCE_MAX,
    REPLICAS_MAX,
    ROUNDS_AHEAD_MAX,
    SLOTS,
    SPAN_US_MAX,
)
from . import machines as M
from .catchup import CatchUp, FetchServer
from .divergence import Divergence
from .events import FRAME_OF, Events, EventSource
from .handover import HandOverPause
from .lag import Lag
from .members import Members
from .peer import Peer, Progress
from .pending import PendingFrames
from .questions import Questions
from .settings import Clock, Host, LogSettings
from .space import Space

MESSAGE_OF = {frame: message for message, frame in FRAME_OF.items()}
# The fields of an event that `message` sets, in order. Some have another name in the header of a frame.
FIELDS = (
    "type", "sender", "now", "number", "yes", "partners", "commit", "promised", "wait", "instance", "accepted", "value",
    "high", "sent", "lease",
)  # fmt: skip
assert M.Message.__slots__[: len(FIELDS)] == FIELDS


def message(type: int, sender: int, now: int, frame: Frame) -> M.Message:
    """Return the event for a frame."""
    extra, instance = frame.extra, frame.instance
    return M.Message(  # by position, which is faster; FIELDS has the order
        type, sender, now, frame.number, frame.flags, 0, frame.commit, extra, frame.sent, instance, extra, 0, instance,
        frame.sent, extra)


@dataclass(slots=True)
class Arrival:
    """The receiving side of one replica."""

    settings: LogSettings
    host: Host
    clock: Clock
    machines: M.Machines
    peers: list[Peer]
    progress: Progress
    members: Members
    space: Space
    pending: PendingFrames
    divergence: Divergence
    catchup: CatchUp
    server: FetchServer
    events: Events
    dropped: list[int]
    lag: Lag
    pause: HandOverPause

    def feed(self, id: int, channel: int, data: bytes) -> bool:
        """See `interfaces.LogInterface.feed_peer`."""
        link, seed = self.peers[id].links[channel], self.settings.cell_id
        if not link.up:
            return True
        if self.members.levels.is_too_old(id):
            return False
        link.input += data
        at, size = 0, len(link.input)
        try:
            while at < size and (n := frame_length(seed, link.input, at)):
                if at + n > size:
                    self._on_partial(id, link.input, at)
                    if n >= self.settings.long_frame_bytes and not channel:
                        self._on_arriving(id, link.input, at, len(data))
                    break
                frame = frame_decode(seed, link.input, at, n)
                if frame.sender != id or not self._is_valid(frame):
                    return False
                # Note the peer's reign on arrival: a deferred frame may be handled after its connection has been
                # replaced.
                if not channel and frame.type in (F.ACCEPT, F.HEARTBEAT):
                    self.peers[id].reign = max(self.peers[id].reign, frame.number)
                if not self._is_stale(frame):
                    whole = bytes(link.input[at : at + n])
                    if not self.pending.defers(frame, whole):
                        self._on_frame(frame, whole)
                at += n
        except BadFrame:
            return False
        del link.input[:at]
        return True

    def resume(self) -> None:
        """Reset the turn's work budget, and handle deferred frames until it is spent or they exceed `fetch_bytes`."""
        pending = self.pending
        pending.work_before, taken = pending.work, 0
        while pending.is_ready() and not pending.is_busy() and taken < self.settings.fetch_bytes:
            frame, data = pending.pop()
            taken += len(data)
            self._on_frame(frame, data)

    def _is_valid(self, frame: Frame) -> bool:
        """Return whether a replica of this cell can have sent this frame; if not, the connection can't be trusted."""
        type = frame.type
        if type not in MESSAGE_OF:
            return True
        owner = frame.sender if type in F.OF_SENDER else self.settings.replica if type in F.OF_RECEIVER else 0
        if owner and Questions.owner(frame.number) != owner:
            return False
        if frame.instance > INSTANCE_MAX or frame.commit > INSTANCE_MAX:
            return False
        if not self._is_near(frame.number) or type in F.WITH_NUMBER and not self._is_near(frame.extra):
            return False
        if type in F.WITH_LEASE and frame.extra > SPAN_US_MAX or type == F.BUSY and frame.sent > SPAN_US_MAX:
            return False
        if type == F.RELEASE and frame.extra > REPLICAS_MAX:
            return False
        if type == F.LEND and len(frame.payload) != (F.HORIZON_BYTES if frame.extra else 0):
            return False
        if type == F.PROMISE and len(frame.payload) == F.PARTNERS_BYTES + F.SERIAL_RECORD_BYTES:
            return True
        if type in F.WITH_PARTNERS and len(frame.payload) not in (0, F.PARTNERS_BYTES):
            return False
        if type not in F.WITH_VALUE:
            return True
        value = frame.payload
        return frame.instance > 0 and self.host.is_sound(value) and value_level(value) <= self.settings.level_max

    def _is_near(self, number: int) -> bool:
        m = self.machines
        known = max(m.acceptor.promised, m.election.seen, m.election.number, m.coordinator.number)
        return number >> 24 <= (known >> 24) + ROUNDS_AHEAD_MAX

    def _is_stale(self, frame: Frame) -> bool:
        """Return whether to drop a reply: its sender is no voter, or it answers a request from before our reboot."""
        type = frame.type
        if type in F.OF_RECEIVER and not self.members.note_reply(frame.sender, frame):
            self.dropped[DROP_REPLACED] += 1
            return True
        if (type == F.ACK or type == F.HEARTBEAT_ACK) and frame.sent > self.clock.now:
            self.dropped[DROP_UNASKED] += 1
            return True
        return False

    def _on_frame(self, frame: Frame, data: bytes) -> None:
        type, id = frame.type, frame.sender
        self.progress.note(id, frame, type == F.HEARTBEAT and self.members.is_voter(id, frame.incarnation))
        if type == F.ACK or type == F.HEARTBEAT_ACK or type == F.NACK:
            self.space.note(self.peers[id], frame.extra, frame.sent)
            if type == F.HEARTBEAT_ACK and frame.commit:
                self.host.confirm_state(frame.commit)
        elif type == F.PROMISE:
            self.space.note(self.peers[id], frame.sent, self.clock.now)
        if type == F.NACK:
            self._on_nack(frame)
        elif type == F.LEARN:
            self._on_learn(frame, data)
        elif type == F.ACCEPT and self._drops_accept(frame):
            self.catchup.maybe_fetch(id, frame)  # as if the frame were lost: the disk or catch-up is behind
        elif type == F.PROPOSE and frame.flags:
            self.events.raise_event(M.M_ARRIVING, number=frame.number, wait=self.settings.lease_us)
        elif type == F.CONFIRM or type == F.CONFIRMED:
            self._step(frame, data)
        elif type in MESSAGE_OF:
            self._on_message(frame, data)
        elif type == F.FETCH:
            self.server.on_fetch(id, frame)
            self.catchup.note_asked(id, frame)
        elif type == F.FETCHED:
            self.catchup.on_fetched(id, frame)
        elif type == F.PAUSE:
            if not self.pause.on_frame(id, frame):
                raise BadFrame
        elif type in F.OF_DRIVER:
            self.pending.keep_for_driver(frame)
        elif not self.host.on_frame(id, frame):
            raise BadFrame

    def _step(self, frame: Frame, data: bytes) -> int:
        m = message(MESSAGE_OF[frame.type], frame.sender, self.clock.now, frame)
        if frame.type == F.RELEASE:
            m.to = frame.extra
        elif frame.type in F.WITH_PARTNERS:
            m.partners = int.from_bytes(frame.payload[: F.PARTNERS_BYTES], "little")
        elif frame.type == F.BUSY and frame.number >= self.machines.acceptor.promised:
            self.events.has_heard_run = frame.flags > 0
        return self.events.step(m, EventSource(data, frame.payload, frame.extra))

    def _on_message(self, frame: Frame, data: bytes) -> None:
        type, id, m = frame.type, frame.sender, self.machines
        if type == F.ENTRY and frame.number == m.coordinator.number:
            if self._repetition_counts(id, frame.commit, frame.instance, whole=True):
                self.events.raise_event(M.M_PROGRESS, source=id, commit=frame.commit, instance=frame.instance, yes=True)
        if self._step(frame, data) == M.IGNORED:
            self.dropped[DROP_NEEDLESS] += 1
        of_master = type == F.ACCEPT or type == F.HEARTBEAT
        is_request = of_master or type == F.PROPOSE or type == F.ENLIST
        if is_request and (m.reign.state or m.coordinator.state or m.election.state):
            self.events.raise_event(M.M_FOLLOWED)  # the frame may have ended this replica's mastership or candidacy
        self.events.apply_chosen()
        if type == F.HEARTBEAT:
            self.divergence.compare(id, frame)
            self.lag.note_heartbeat(id, frame)
        if of_master:
            self.catchup.maybe_fetch(id, frame)

    def _on_partial(self, id: int, data: bytearray, at: int) -> None:
        """Extend timeouts when the header of a long frame is here, but not all of its payload."""
        c = self.machines.coordinator
        if c.state == M.COORDINATOR_PREPARING and data[at + 13] == F.ENTRY:
            number, instance, commit = (int.from_bytes(data[at + i : at + i + 8], "little") for i in (24, 32, 40))
            if number == c.number:
                counts = self._repetition_counts(id, commit, instance, whole=False)
                self.events.raise_event(M.M_PROGRESS, source=id, commit=commit, instance=instance, yes=counts)
        elif data[at + 13] == F.LEARN:
            self.catchup.at = self.clock.now

    def _on_arriving(self, id: int, data: bytearray, at: int, new: int) -> None:
        """Count the `new` bytes of a long, incomplete frame as a sign of life from its sender.

        Each byte earns a fixed time (ARRIVING_US), so a frame that arrives too slowly stops counting.
        """
        peer, s, now = self.peers[id], self.settings, self.clock.now
        is_first = len(data) - at < new + F.HEADER_BYTES
        peer.paid_until = now if is_first else min(now, peer.paid_until + new * ARRIVING_US // s.long_frame_bytes)
        number, until = int.from_bytes(data[at + 24 : at + 32], "little"), peer.paid_until + s.lease_us
        if now < peer.arriving_at + s.beat_us or until <= now:
            return
        peer.arriving_at, c = now, self.machines.coordinator
        if data[at + 13] == F.ACCEPT and Questions.owner(number) == id:
            self.events.raise_event(M.M_ARRIVING, number=number, wait=until - now)
        elif data[at + 13] == F.ENTRY and c.state == M.COORDINATOR_PREPARING:
            if number != c.number:  # an ENTRY for an earlier attempt delays the peer's answer to this one
                self.events.raise_event(M.M_PROGRESS, source=id, yes=True)
            if not c.votes:  # the candidate must not show its number before its own promise is durable
                return
            # A flagged PROPOSE tells the other acceptors to keep waiting. A plain one would make them send their
            # entries again.
            frame = self.members.frame(F.PROPOSE, number=c.number, flags=1)
            for other in self.members.ids:
                if self.members.is_reached(other, 0):
                    self.peers[other].links[0].send(frame)

    def _repetition_counts(self, id: int, commit: int, instance: int, whole: bool) -> bool:
        """Return whether an ENTRY that was received before extends the election's deadline.

        After a reconnect, a peer repeats its promise from the first entry. A repetition counts only if the previous one
        brought new entries, so that every attempt ends.
        """
        c, peer = self.machines.coordinator, self.peers[id]
        got = c.got[id] if c.after[id] == commit else 0
        if peer.repeat_number != c.number:
            peer.repeat_number, peer.repeat_from, peer.repeat_before = c.number, 0, 0
        if whole and instance == commit + 1:
            peer.repeat_before, peer.repeat_from = peer.repeat_from, got
        return instance <= got and got > peer.repeat_before

    def _drops_accept(self, frame: Frame) -> bool:
        if frame.instance > self.machines.acceptor.chosen + SLOTS:
            self.dropped[DROP_FAR] += 1
            return True
        return self.space.drops(frame)

    def _on_learn(self, frame: Frame, data: bytes) -> None:
        peer = self.peers[frame.sender]
        self.catchup.at = self.clock.now  # even a known entry shows progress, since new ones follow it
        peer.fetch_sent = True
        if self.space.drops(frame):
            return
        if self._step(frame, data) != M.ROW_ACCEPTOR_LEARN:
            self.dropped[DROP_NEEDLESS] += 1
            return
        self.catchup.note_learned(peer)
        self.events.apply_chosen()

    def _on_nack(self, frame: Frame) -> None:
        # Resend the entries from the gap on, since a follower that reports a gap usually lacks the later ones as well.
        # Resending for each NACK would swamp a slow link. So ignore NACKs until the resent entries have arrived and the
        # link's queue is short.
        peer, now = self.peers[frame.sender], self.clock.now
        waits = self.progress.awaits_resent(frame.sender) or len(peer.links[0].output) > CHANNEL_RESERVE
        if waits and frame.instance <= self.machines.reign.proposed:
            self.dropped[DROP_SOON] += 1
            return
        m = message(M.M_NACK, frame.sender, now, frame)
        for instance in range(frame.instance, frame.instance + SLOTS):
            m.instance = instance
            row = self.events.step(m)
            if row != M.ROW_REIGN_RESEND:
                if row == M.IGNORED and instance == frame.instance:
                    self.dropped[DROP_NEEDLESS] += 1
                return
            peer.resent_at = now
