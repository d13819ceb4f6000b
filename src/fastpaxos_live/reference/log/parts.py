"""Frames about snapshots (PML 5.5). The log keeps them for the driver, which has the files."""

from typing import TYPE_CHECKING

from ...codec.frames import Frame
from ...spec.formats import HEADER_BYTES
from ...spec.limits import SNAPSHOT_PARTS_BYTES_MAX

if TYPE_CHECKING:
    from .arrival import Arrival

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


class HasParts:
    """These frames, for the layer above."""

    arrival: "Arrival"

    def drain_parts(self) -> list[tuple[int, Frame]]:
        """Return the frames about snapshots that have come, each with its sender."""
        return self.arrival.parts.drain()
