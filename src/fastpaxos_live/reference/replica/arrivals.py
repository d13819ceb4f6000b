"""The messages of other masters: each is taken once and in order, or the subscribers are closed.

Within an epoch they come in numbered frames. The entry of the next epoch says how many of those a replica must have
had, and it takes the rest of the logged messages from their entries (docs/internals/pushes.md).
"""

from collections import deque
from typing import NamedTuple

from ...codec.frames import Frame
from ...codec.ops import op_decode, op_encode
from ...spec import pushes as spec
from ...spec.formats import HEADER_BYTES
from ...spec.limits import INSTANCE_MAX
from ...spec.operations import OP_PUBLISH
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from .pushes import Pushes

_INSTANCE_BYTES = 8  # counted for each logged message, besides its operation


class Published(NamedTuple):
    """A PUBLISHED frame: its header, its operations, and its PublishedRecord."""

    head: Frame
    messages: bytes
    awaited: int
    logged: int
    relays: int

    def size(self) -> int:
        return HEADER_BYTES + len(self.head.payload)


class Arrivals:
    """How far one replica has got with the messages."""

    def __init__(self, log: PaxosLog, dbs: Databases, pushes: Pushes) -> None:
        self.log, self.dbs, self.pushes = log, dbs, pushes
        self.newest = 0, 0  # epoch and serial number of the newest frame that was taken
        self._sent_until = self._relays = 0  # `logged` and `relays` of that frame
        self._is_split = False  # it may have only some messages of the next entry
        self._early: deque[Published] = deque()  # frames of epochs that have not begun here
        self._early_bytes = 0
        self._logged: deque[tuple[int, bytes]] = deque()  # messages of applied entries that no frame has brought yet
        self._logged_bytes = 0
        self._dropped_until = 0  # the last instance with such a message that did not fit
        self.missed_until = 0  # the last one with such a message that nobody wanted
        self.last_relay = 0, 0  # see `interfaces.MessageState`

    def _is_wanted(self) -> bool:
        return self.pushes.has_subscribers or bool(self.dbs.shared.cluster.map)

    # --- frames
    def add(self, frame: Published) -> None:
        """Take a frame, now or when its epoch begins: until then the log may have earlier messages."""
        if frame.head.number > max(self.dbs.shared.epoch, self.newest[0]) and self._is_wanted():
            if self._early_bytes + frame.size() <= spec.HELD_BYTES_MAX:
                self._early.append(frame)
                self._early_bytes += frame.size()
                return
            self._early.clear()
            self._early_bytes = 0
            self.pushes.lose(spec.LOST_ON_THE_WAY)
        self._take(frame)

    def _take(self, frame: Published) -> None:
        serial = frame.head.number, frame.head.instance
        if self._shows_gap(frame):
            self.pushes.lose(spec.LOST_ON_THE_WAY)
        if serial < self.newest:  # it is late, and its publishers may have gone on
            return
        if serial[0] > self.newest[0]:
            self.last_relay = serial[0] - 1, INSTANCE_MAX
        self._sent_until, self._relays, self._is_split = frame.logged, frame.relays, frame.head.flags > 0
        while self._logged and self._logged[0][0] <= frame.logged:
            self._logged_bytes -= _INSTANCE_BYTES + len(self._logged.popleft()[1])
        if serial > self.newest:
            self.newest = serial
            self.pushes.take(frame.head.extra, frame.messages)
        self.note_position()

    def note_position(self) -> None:
        """Tell the driver where the messages stand, unless an entry's are incomplete, or could become so."""
        if not self._is_split and self.missed_until <= self._sent_until:
            self.pushes.note_position(*self.newest, self._sent_until)

    def _shows_gap(self, frame: Published) -> bool:
        epoch, serial = self.newest
        if frame.head.number < epoch:  # the end of its epoch has dealt with it
            return False
        return frame.head.instance > (serial if frame.head.number == epoch else 0) + bool(frame.messages)

    # --- entries
    def keep(self, channel: bytes, message: bytes, flags: int) -> None:
        """Keep a message of the entry that is being applied, until a frame brings it."""
        instance = self.log.applied()
        if instance <= self._sent_until or self.newest[0] > self.dbs.shared.epoch:
            return
        if not self._is_wanted():
            self.missed_until = instance
            return
        operation = op_encode(OP_PUBLISH, flags, 0, [(channel, message)])
        if self._logged_bytes + _INSTANCE_BYTES + len(operation) > spec.HELD_BYTES_MAX:
            self._dropped_until = instance
        else:
            self._logged.append((instance, operation))
            self._logged_bytes += _INSTANCE_BYTES + len(operation)

    def end_epoch(self, last: tuple[int, int], was_master: bool) -> None:
        """End the epoch before the one that begins now; see `Messages.open_epoch`."""
        epoch = self.dbs.shared.epoch
        if self.newest[0] < epoch:
            has_frames = was_master or last[0] > 0 and self.newest >= last
            if has_frames and not self._is_split and self._dropped_until <= self._sent_until:
                self._take_logged(self.pushes.relays if was_master else self._relays, was_master)
            else:
                self._miss_epoch()
            self.newest, self._sent_until, self._relays, self._is_split = (epoch, 0), 0, 0, False
        self._logged.clear()
        self._logged_bytes = self._dropped_until = self.missed_until = 0
        self.note_position()

    def take_early(self) -> None:
        while self._early and self._early[0].head.number <= self.dbs.shared.epoch:
            self._early_bytes -= self._early[0].size()
            self._take(self._early.popleft())

    def _take_logged(self, relays: int, was_master: bool) -> None:
        # A subscriber of another replica may have had some of these in frames, which one of a former master can't.
        is_marked, last = not was_master and self.missed_until <= self._sent_until, self._sent_until
        for instance, operation in self._logged:
            if is_marked and instance != last:
                self.pushes.note_position(*self.newest, last, spec.POSITION_TAIL)
            last = instance
            _, flags, _, [(channel, message)] = op_decode(operation, 0)
            self.pushes.note_message(channel, message, flags)
            relays += not flags and bool(self.dbs.shared.cluster.map)
        if is_marked:
            self.pushes.note_position(*self.newest, last, spec.POSITION_TAIL)
        if relays:
            self.last_relay = self.newest[0], relays

    def _miss_epoch(self) -> None:
        self.last_relay = self.dbs.shared.epoch - 1, INSTANCE_MAX
        if self.log.quorum() > 1 or not self.log.incarnation():  # else the last master was gone when this one started
            self.pushes.lose(spec.LOST_WITH_MASTER)
