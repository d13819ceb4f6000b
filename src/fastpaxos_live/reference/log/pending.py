"""Received frames that wait: entries for a later turn, and frames about snapshots for the driver.

A few bytes of log can take long to apply, and a peer can send megabytes at once. So each turn has a budget of 16 MiB of
work, and up to 64 MiB of further entries wait here. Heartbeats and replies to forwarded requests overtake them. Learned
entries also wait while the disk is behind: that is backpressure on the peer, which would have to send dropped ones
again.

To the protocol, a frame that waits is one that the network has delayed.
"""

from collections import deque
from dataclasses import dataclass, field
from typing import NamedTuple

from ...codec.frames import Frame
from ...interfaces import SnapshotFrame
from ...spec.drops import DROP_DISK_LATE
from ...spec.formats import ACCEPT, FETCHED, HEADER_BYTES, LEARN
from ...spec.limits import PENDING_BYTES_MAX, SNAPSHOT_PARTS_BYTES_MAX
from .disk import LogDisk
from .machines import Acceptor

PART_BYTES = 16  # counted for each frame besides its bytes, as in the compiled core


class Deferred(NamedTuple):
    """A frame that waits for a later turn."""

    frame: Frame
    data: bytes  # as it came


@dataclass(slots=True)
class PendingFrames:
    """The frames that wait at one replica, in the order of their arrival."""

    acceptor: Acceptor
    disk: LogDisk
    dropped: list[int]
    work_max: int  # budget of a turn
    frames: deque[Deferred] = field(default_factory=deque)
    size: int = 0  # of those frames
    accepts: int = 0  # how many of them are ACCEPTs
    work: int = 0  # of all entries applied, as the layer above counts it
    work_before: int = 0  # `work` at the last tick
    is_held: bool = False  # the layer above has entries left to apply, so no turn has a budget
    snapshot_frames: list[SnapshotFrame] = field(default_factory=list)
    snapshot_size: int = 0  # of those frames

    def defers(self, frame: Frame, data: bytes) -> bool:
        """Return whether a frame has to wait. If so, queue it, or drop it if the queue is full."""
        if not self._must_wait(frame):
            return False
        if self.size >= PENDING_BYTES_MAX:
            self.dropped[DROP_DISK_LATE] += 1
            return True
        self.frames.append(Deferred(frame, data))
        self.size += PART_BYTES + len(data)
        self.accepts += frame.type == ACCEPT
        return True

    def _must_wait(self, frame: Frame) -> bool:
        if frame.type == ACCEPT:  # one after a gap applies nothing, and must not displace those that fill the gap
            a = self.acceptor
            return self.accepts > 0 or self.is_busy() and frame.instance <= max(a.last, a.chosen) + 1
        if frame.type == LEARN:
            return bool(self.frames) or self.is_busy() or self.disk.is_late()
        return frame.type == FETCHED and bool(self.frames)

    def is_busy(self) -> bool:
        """Return whether the budget of this turn is spent."""
        return self.is_held or self.work - self.work_before >= self.work_max

    def is_ready(self) -> bool:
        """Return whether a frame waits only for the next turn."""
        if not self.frames or self.is_held:
            return False
        return not (self.frames[0].frame.type == LEARN and self.disk.is_late())

    def pop(self) -> Deferred:
        """Remove and return the oldest frame."""
        deferred = self.frames.popleft()
        self.size -= PART_BYTES + len(deferred.data)
        self.accepts -= deferred.frame.type == ACCEPT
        return deferred

    def keep_for_driver(self, frame: Frame) -> None:
        """Queue a frame about a snapshot. If the queue is full it is lost, and the peer sends it again."""
        size = HEADER_BYTES + len(frame.payload)
        if self.snapshot_size + size <= SNAPSHOT_PARTS_BYTES_MAX:
            self.snapshot_frames.append(
                SnapshotFrame(frame.sender, frame.type, frame.instance, frame.extra, frame.sent, frame.payload))
            self.snapshot_size += PART_BYTES + size

    def drain_for_driver(self) -> list[SnapshotFrame]:
        """Remove and return the frames about snapshots."""
        frames, self.snapshot_frames, self.snapshot_size = self.snapshot_frames, [], 0
        return frames
