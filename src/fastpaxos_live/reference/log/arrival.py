"""Split and check frames from peers, and pass them on as events."""

from typing import TYPE_CHECKING

from ...codec.frames import BadFrame, Frame, frame_decode, frame_length
from ...spec.drops import DROP_FAR, DROP_NEEDLESS, DROP_REPLACED, DROP_SOON, DROP_UNASKED
from ...spec.formats import (
    ACCEPT,
    ACK,
    ENTRY,
    FETCH,
    FETCHED,
    FRAMES,
    HEARTBEAT,
    HEARTBEAT_ACK,
    LEARN,
    NACK,
    OF_DRIVER,
    OF_LIFE,
    OF_MACHINES,
    OF_RECEIVER,
    OF_SENDER,
    PROMISE,
    PROPOSE,
    REJOIN,
    WITH_NUMBER,
    WITH_SPAN,
    WITH_VALUE,
)
from ...spec.limits import CHANNEL_RESERVE, INSTANCE_MAX, LATE_MAX, ROUNDS_AHEAD_MAX, SLOTS, SPAN_US_MAX
from . import machines as M
from .pending import Parts

if TYPE_CHECKING:
    from .paxos import PaxosLog

# A message and its frame have the same name.
FRAME_OF = {getattr(M, f"M_{FRAMES[type]}"): type for type in sorted(OF_MACHINES)}
MESSAGE_OF = {frame: message for message, frame in FRAME_OF.items()}
STEPPED = set(MESSAGE_OF) - {NACK, LEARN}  # frames that become an event, and nothing more
# The fields of an event that `message` sets, in order. Some have another name in the header of a frame.
FIELDS = (
    "type", "sender", "now", "number", "yes", "mark", "promised", "wait", "instance", "accepted", "value", "high",
    "sent", "span",
)  # fmt: skip
assert M.Message.__slots__[: len(FIELDS)] == FIELDS


def message(type: int, sender: int, now: int, frame: Frame) -> M.Message:
    """Return the event for a frame."""
    extra, instance = frame.extra, frame.instance
    return M.Message(  # by position, which is faster; FIELDS has the order
        type, sender, now, frame.number, frame.flags, frame.mark, extra, frame.sent, instance, extra, 0, instance,
        frame.sent, extra)


class Arrival:
    """The receiving side of one replica."""

    def __init__(self, log: "PaxosLog") -> None:
        self.log = log
        self.parts = Parts()
        self.resend_at = [0] * (log.replicas + 1)
        self.reached = [0] * (log.replicas + 1)  # all up to this instance is chosen, and on that replica's disk
        self.stored = [0] * (log.replicas + 1)  # up to this instance that replica's disk has all, as it said itself
        # After a connection breaks, a peer sends its promise again from the first entry. `attempt` is the number that
        # this is about. `began` and `spent` are the last instances that had arrived, by replica, when the latest
        # repetition began and when the one before began.
        self.attempt = 0
        self.began: list[int] = []
        self.spent: list[int] = []

    def feed(self, peer: int, channel: int, data: bytes) -> bool:
        """See `_api.Replica.feed_peer`."""
        log = self.log
        link = log.wire.links[peer][channel]
        if not link.up:
            return True
        link.input += data
        at = 0
        try:
            size = len(link.input)
            while at < size and (n := frame_length(log.seed, link.input, at)):
                if at + n > size:
                    self._on_part(peer, link.input, at)
                    break
                frame = frame_decode(log.seed, link.input, at, n)
                if frame.sender != peer or not self._is_sound(peer, frame):
                    return False
                if self._counts(peer, frame):
                    whole = bytes(link.input[at : at + n])
                    if not log.pending.keeps(peer, frame, whole):
                        self.on_frame(peer, frame, whole)
                at += n
        except BadFrame:
            return False
        del link.input[:at]
        return True

    def _on_part(self, peer: int, data: bytearray, at: int) -> None:
        """Note progress when the header of a frame is here, but not all of its payload."""
        c = self.log.machines.coordinator
        if c.state == M.COORDINATOR_PREPARING and data[at + 13] == ENTRY:
            number, instance, mark = (int.from_bytes(data[at + i : at + i + 8], "little") for i in (24, 32, 40))
            if number == c.number:
                self._progress(peer, mark, instance, self._may_retell(peer, mark, instance, whole=False))
        elif data[at + 13] == LEARN:
            self.log.catchup.fetch_at = self.log.now

    def _progress(self, peer: int, mark: int, instance: int, again: bool) -> None:
        self.log.events.raise_event(M.M_PROGRESS, source=peer, mark=mark, instance=instance, yes=again)

    def _may_retell(self, peer: int, mark: int, instance: int, whole: bool) -> bool:
        """Return whether an entry that is here already keeps the attempt going.

        After a connection broke, a peer sends its promise again from the first entry. Each repetition counts only if
        new entries have arrived since the one before, so that every attempt ends.
        """
        c = self.log.machines.coordinator
        got = c.got[peer] if c.after[peer] == mark else 0
        if self.attempt != c.number:
            self.attempt = c.number
            self.began = [0] * (self.log.replicas + 1)
            self.spent = [0] * (self.log.replicas + 1)
        if whole and instance == mark + 1:
            self.spent[peer], self.began[peer] = self.began[peer], got
        return instance <= got and got > self.spent[peer]

    def _counts(self, peer: int, frame: Frame) -> bool:
        """Return whether a frame is no answer of a disk that does not count, or to a previous boot.

        Such answers count as lost.
        """
        if (frame.type in OF_LIFE or frame.type == REJOIN) and not self.log.members.hears(peer, frame):
            self.log.dropped[DROP_REPLACED] += 1
            return False
        if frame.type in (ACK, HEARTBEAT_ACK) and frame.sent > self.log.now:  # this machine has booted since
            self.log.dropped[DROP_UNASKED] += 1
            return False
        return True

    def _is_sound(self, peer: int, frame: Frame) -> bool:
        """Return whether a replica of this cell can have sent this frame; if not, the connection can't be trusted."""
        type, log = frame.type, self.log
        if type not in MESSAGE_OF:
            return True
        owner = peer if type in OF_SENDER else log.me if type in OF_RECEIVER else 0
        if owner and log.events.owner(frame.number) != owner:
            return False
        if frame.instance > INSTANCE_MAX or frame.mark > INSTANCE_MAX:
            return False
        if not self._is_near(frame.number) or type in WITH_NUMBER and not self._is_near(frame.extra):
            return False
        if type in WITH_SPAN and frame.extra > SPAN_US_MAX:
            return False
        return type not in WITH_VALUE or frame.instance > 0 and log.host.is_sound(frame.payload)

    def _is_near(self, number: int) -> bool:
        log = self.log
        e, c = log.machines.election, log.machines.coordinator
        known = max(log.acceptor.promised, e.seen, e.number, c.number)
        return number >> 24 <= (known >> 24) + ROUNDS_AHEAD_MAX

    def on_frame(self, peer: int, frame: Frame, data: bytes) -> None:
        """Take a frame that was checked."""
        type, log = frame.type, self.log
        if type in (ACK, HEARTBEAT_ACK) or type == HEARTBEAT and log.members.is_named(peer, frame.incarnation):
            late = frame.flags if type == HEARTBEAT else 0
            if late < LATE_MAX:
                self.stored[peer] = max(self.stored[peer], frame.instance - late)
        if type in (ACK, HEARTBEAT_ACK, NACK, PROMISE):
            if type == PROMISE:
                log.rooms.note(peer, frame.sent, log.now)
            else:
                log.rooms.note(peer, frame.extra, frame.sent)
                if type == HEARTBEAT_ACK:
                    self.reached[peer] = max(self.reached[peer], frame.instance)
                    if frame.mark:
                        log.host.confirm_state(frame.mark)
        log.lag.note(peer, frame)
        if type in STEPPED:
            if type == ACCEPT and self._too_far(frame):
                log.catchup.maybe_fetch(peer, frame)  # as if the frame had been lost: the disk or catch-up lags
                return
            if type == ENTRY and frame.number == log.machines.coordinator.number:
                if self._may_retell(peer, frame.mark, frame.instance, whole=True):
                    self._progress(peer, frame.mark, frame.instance, again=True)
            if log.events.take(self._message(peer, frame), data, frame) == M.IGNORED:
                log.dropped[DROP_NEEDLESS] += 1
            follows = type in (ACCEPT, HEARTBEAT)
            if (follows or type == PROPOSE) and self._is_contending():
                log.events.raise_event(M.M_FOLLOWED)
            log.events.apply_chosen()
            if type == HEARTBEAT:
                log.history.compare(peer, frame)
            if follows:
                log.catchup.maybe_fetch(peer, frame)
        elif type == NACK:
            self._on_where(peer, frame)
        elif type == LEARN:
            log.catchup.on_learn(peer, frame, data)
        elif type == FETCH:
            log.catchup.on_fetch(peer, frame)
        elif type == FETCHED:
            log.catchup.on_fetched(peer, frame)
        elif type in OF_DRIVER:
            self.parts.keep(peer, frame)
        elif not log.host.on_frame(peer, frame):
            raise BadFrame

    def _message(self, peer: int, frame: Frame) -> M.Message:
        return message(MESSAGE_OF[frame.type], peer, self.log.now, frame)

    def _is_contending(self) -> bool:
        # Whether this replica is master or tries to be: following another replica would end that.
        m = self.log.machines
        return bool(m.reign.state or m.coordinator.state or m.election.state)

    def _too_far(self, frame: Frame) -> bool:
        log = self.log
        if frame.instance > log.acceptor.chosen + SLOTS:
            log.dropped[DROP_FAR] += 1
            return True
        return log.rooms.no_room(frame)

    def learn(self, peer: int, frame: Frame, data: bytes) -> bool:
        """Take a chosen entry if it is the next one; return whether it was."""
        return self.log.events.take(self._message(peer, frame), data, frame) == M.ROW_ACCEPTOR_LEARN

    def _on_where(self, peer: int, frame: Frame) -> None:
        # A follower that reports a gap usually lacks the entries after it as well. On a slow link, wait until most of
        # the entries sent before have left: otherwise each NACK makes the queue longer. On a long link, more NACKs
        # come before these entries arrive, so wait the longer, the more bytes they have.
        log = self.log
        m = self._message(peer, frame)
        waits = log.now < self.resend_at[peer] or len(log.wire.links[peer][0].output) > CHANNEL_RESERVE
        if waits and frame.instance <= log.reign.proposed:
            log.dropped[DROP_SOON] += 1
            return
        before = len(log.wire.links[peer][0].output)
        for instance in range(frame.instance, frame.instance + SLOTS):
            m.instance = instance
            row = log.events.step(m)
            if row != M.ROW_REIGN_RESEND:
                if row == M.IGNORED and instance == frame.instance:
                    log.dropped[DROP_NEEDLESS] += 1
                return
            parts = (len(log.wire.links[peer][0].output) - before) // CHANNEL_RESERVE
            self.resend_at[peer] = log.now + log.beat_us // 4 + parts * log.beat_us
