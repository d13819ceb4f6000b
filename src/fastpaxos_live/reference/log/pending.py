"""Frames with values that wait for their turn.

A few bytes of log can take long to apply, and a peer can send megabytes of them at once. So a turn ends by the work
that its values caused, and later ones wait here. Heartbeats and replies to forwarded requests overtake them. Learned
entries also wait for a disk that lags: that slows the peer down, whereas it would have to send dropped ones again.

For the protocol, a frame that waits is one that the network has delayed.
"""

from collections import deque
from typing import TYPE_CHECKING

from ...codec.frames import Frame
from ...spec.drops import DROP_DISK_LATE
from ...spec.formats import ACCEPT, FETCHED, HEADER_BYTES, LEARN
from ...spec.limits import APPLY_WORK_MAX, PENDING_BYTES_MAX, SNAPSHOT_PARTS_BYTES_MAX

if TYPE_CHECKING:
    from .paxos import PaxosLog


class Pending:
    """The frames that wait at one replica, in the order of their arrival."""

    def __init__(self, log: "PaxosLog", config: dict) -> None:
        self.log = log
        self.frames: deque[tuple[int, Frame, bytes]] = deque()  # sender, decoded, as it came
        self.bytes = 0
        self.accepts = 0  # how many of them are ACCEPTs
        self.work = 0  # of all values applied, as the layer above counts it ...
        self.work_before = 0  # ... and the same at the last tick
        self.work_max = config.get("apply_work_max", APPLY_WORK_MAX)
        self.replay_work_max = config.get("replay_work_max", 0)

    def keeps(self, peer: int, frame: Frame, data: bytes) -> bool:
        """Return whether a frame has to wait. If so, keep it; without room it is lost."""
        if not self._waits(frame):
            return False
        if self.bytes >= PENDING_BYTES_MAX:
            self.log.dropped[DROP_DISK_LATE] += 1
            return True
        self.frames.append((peer, frame, data))
        self.bytes += PART_BYTES + len(data)
        self.accepts += frame.type == ACCEPT
        return True

    def _waits(self, frame: Frame) -> bool:
        if frame.type == ACCEPT:  # one after a gap applies nothing, and must not take the room of those that fill it
            a = self.log.acceptor
            return self.accepts > 0 or self._is_busy() and frame.instance <= max(a.last, a.chosen) + 1
        if frame.type == LEARN:
            return bool(self.frames) or self._is_busy() or self.log.is_late()
        return frame.type == FETCHED and bool(self.frames)

    def _is_busy(self) -> bool:
        return bool(self.work - self.work_before >= self.work_max)

    def is_ready(self) -> bool:
        """Return whether a frame waits only for the next turn."""
        return bool(self.frames) and not (self.frames[0][1].type == LEARN and self.log.is_late())

    def go_on(self) -> None:
        """Begin the work of a new turn, and take frames until it is done, or one read of catch-up is."""
        self.work_before, taken = self.work, 0
        while self.is_ready() and not self._is_busy() and taken < self.log.catchup.part_bytes:
            peer, frame, data = self.frames.popleft()
            self.bytes -= PART_BYTES + len(data)
            self.accepts -= frame.type == ACCEPT
            taken += len(data)
            self.log.arrival.on_frame(peer, frame, data)


PART_BYTES = 16  # counted for each frame besides its bytes


class Parts:
    """The frames that were not drained yet."""

    def __init__(self) -> None:
        self.kept: list[tuple[int, Frame]] = []
        self.bytes = 0

    def keep(self, peer: int, frame: Frame) -> None:
        """Keep a frame; without room it is lost, and the peer sends it again."""
        size = HEADER_BYTES + len(frame.payload)
        if self.bytes + size <= SNAPSHOT_PARTS_BYTES_MAX:
            self.kept.append((peer, frame))
            self.bytes += PART_BYTES + size

    def drain(self) -> list[tuple[int, Frame]]:
        """Return the frames, each with its sender, and forget them."""
        kept, self.kept, self.bytes = self.kept, [], 0
        return kept
