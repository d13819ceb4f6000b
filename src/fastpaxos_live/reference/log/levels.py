"""The level of the cell (spec/levels.py), which members entries state, and what it asks of the disk and the peers.

Invariants:
 1. `current` <= `needed` <= `supported`, and none of them falls while a process runs.
 2. No write group leaves while `needed` is above the level that the directory has recorded.
 3. No frame is taken from a program that does not support `needed`.
 4. No master serves while `current` is below `lowest`.
"""

from ...codec.frames import value_level
from ...spec.levels import LEVEL_MAX, LEVEL_MIN
from .disk import LogDisk
from .peer import Peer
from .settings import Clock, LogSettings


class Levels:
    """The levels of one replica."""

    def __init__(self, settings: LogSettings, clock: Clock, disk: LogDisk, peers: list[Peer]) -> None:
        if not 0 <= settings.level_stored <= settings.level_max <= LEVEL_MAX or not settings.level_max:
            raise ValueError("level_max must be a level of this program, and level_stored at most that")
        self.clock, self.disk, self.peers = clock, disk, peers
        self.supported = peers[settings.replica].level_max = settings.level_max
        self.lowest = min(LEVEL_MIN, self.supported)  # at which it serves
        self.current = 1  # in force after the last entry applied
        self.needed = max(1, settings.level_stored)  # the highest that the log has had; a master raises the cell to it
        self.stored = settings.level_stored  # recorded in the directory; 0: the driver records none
        self.is_new_cell = True  # only epochs and no-ops were applied

    def need(self, level: int) -> None:
        """Note that the log has this level, or is about to."""
        if level > self.needed:
            self.needed = level
            if not (self.disk.writing or self.disk.is_held):
                self.disk.writing_since = self.clock.now  # a stall counts from here
            self.disk.is_held = self.stored > 0

    def note_stored(self, level: int) -> None:
        """See `interfaces.LogInterface.level_stored`."""
        self.stored = max(self.stored, level)
        self.disk.is_held &= self.stored < self.needed

    def apply(self, value: bytes) -> None:
        """Apply the level of a members entry."""
        self.current = max(self.current, value_level(value))
        self.is_new_cell = False
        self.need(self.current)

    def begin_mastership(self) -> None:
        """Raise an old cell to the lowest level that serves.

        A new one has nothing to roll back, so it gets the highest one, unless an older program was met.
        """
        is_newest = self.is_new_cell and not any(0 < peer.level_max < self.supported for peer in self.peers)
        self.need(self.supported if is_newest else self.lowest)

    def is_too_old(self, id: int) -> bool:
        """Return whether the program of that peer is known not to support this log."""
        return 0 < self.peers[id].level_max < self.needed

    def of_peer(self, id: int) -> int:
        """Return the highest level that the program of a connected replica supports, or 0."""
        peer = self.peers[id]
        if id == self.disk.replica or peer.links[0].up or peer.links[1].up:
            return max(1, peer.level_max)
        return 0
