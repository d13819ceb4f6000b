"""The log on its way to disk: write groups at increasing positions. PML 4.2 (the persistent log), 5.1.

Invariants:
 1. There are no gaps between groups; each starts at a multiple of GROUP_ALIGN, or of `align` if that is larger.
 2. At most one group is being written; frames appended meanwhile collect in the open group.
 3. A frame appended now is durable when `durable_group` reaches the `group` it was appended to.
"""

from ...codec.frames import WriteGroup, group_encode
from ...spec.formats import HEADER_BYTES, PROMISED
from ...spec.limits import GROUP_ALIGN, SEGMENT_BYTES


class LogDisk:
    """The write groups of a log. Positions are in bytes from its beginning."""

    __slots__ = (
        "seed", "replica", "incarnation", "align", "segment", "starts", "begins", "base", "frames", "size", "group",
        "durable_group", "durable_position", "vouched", "sealed", "writing", "writing_end", "replaced", "replacing",
        "sync", "marked", "limit", "end", "mute",
    )

    def __init__(
        self, seed: int, replica: int, incarnation: int, align: int = GROUP_ALIGN, segment: int = SEGMENT_BYTES,
    ) -> None:
        self.seed = seed
        self.replica = replica
        self.incarnation = incarnation  # 0: the replica does not count
        self.align = align  # groups end at multiples of this
        self.segment = segment  # bytes of the log in each file
        self.starts: list[int] = []  # where the first group of each file begins
        self.begins = 0  # position of the first group of all
        self.mute = False  # it did not count when it wrote one of the groups replayed
        self.base = 0  # position of the open group
        self.frames: list[bytes] = []  # of the open group
        self.size = 0  # bytes of those frames
        self.group = 1  # index of the open group
        self.durable_group = 0
        self.durable_position = 0
        self.vouched = 0  # start of the last durable group, which no later group records as durable
        self.sealed = 0  # end of the last group that only shows that those before it were durable
        self.writing = 0  # index of the group being written, 0 if none
        self.writing_end = 0
        self.replaced = 0  # the first record that one in the open group replaces, 0: none ...
        self.replacing = 0  # ... and the same for the group being written
        self.sync = False  # the open group has a promise, which is synced under any policy
        self.marked = 0  # the chosen mark in the header of the previous group
        self.limit = 0  # writes that can be refused may extend the log up to here; 0: no limit
        self.end = 0  # if there is a limit: the end of the last file, 0 if that is unknown

    def _note_start(self) -> None:
        # A group begins at `base`.
        if not self.starts or self.starts[-1] // self.segment != self.base // self.segment:
            self.starts.append(self.base)

    def start(self, position: int) -> int:
        """Return the last of these starts that is not after the position, and whose group is durable."""
        durable = (start for start in self.starts if start < self.durable_position)
        return max((start for start in durable if start <= position), default=self.begins)

    def forget(self, position: int) -> None:
        """Note that the log begins at this start now."""
        self.begins, self.starts = position, [start for start in self.starts if start >= position]

    def append(self, frame: bytes) -> int:
        """Add a frame to the open group; return the position it will have."""
        position = self.base + HEADER_BYTES + self.size
        self.frames.append(frame)
        self.size += len(frame)
        self.sealed = 0
        if frame[13] == PROMISED:
            self.sync = True
        return position

    def replace(self, position: int) -> None:
        """Note that the frame appended last takes the place of the record at that position, once it is durable."""
        self.replaced = min(self.replaced or position, position)

    def frontier(self) -> int:
        """Return the group whose durability covers everything appended so far."""
        return self.group if self.frames else self.group - 1

    def backlog(self) -> int:
        """Return the number of bytes that are not durable yet."""
        return self.base + self.size - self.durable_position

    def full(self, size: int) -> bool:
        """Return whether a frame with `size` bytes of payload would exceed the limit."""
        return 0 < self.limit < self._written(size)

    def ends(self, size: int) -> bool:
        """Return whether it would exceed even the reserve for writes that can't be refused."""
        return self.limit > 0 and 0 < self.end < self._written(size)

    def left(self) -> int:
        """Return how many bytes the log may still grow, at least 1; 0 means that there is no limit."""
        return max(1, self.limit - self._written(0)) if self.limit else 0

    def _written(self, size: int) -> int:
        # The end of the log after one more frame with `size` bytes of payload.
        return self.base + self.size + size + self.record()

    def open_end(self) -> int:
        """Return where the open group ends if nothing is added to it."""
        end = self.base + HEADER_BYTES + self.size
        return end + -end % self.align

    def record(self) -> int:
        """Return the log space that a value takes besides its bytes, at most: a frame, in a separate group."""
        return 2 * HEADER_BYTES + self.align

    def drain(self, promised: int, chosen: int) -> tuple[int, bytes, bool] | None:
        """Close the open group; return its position, its bytes, and whether it must be synced."""
        if self.writing or not self.frames:
            return None
        data = group_encode(
            self.seed, self.replica, self.incarnation, self.base, self.align, promised, chosen, b"".join(self.frames))
        self._note_start()
        out = (self.base, data, self.sync)
        self.marked = chosen
        self.base += len(data)
        self.writing = self.group
        self.writing_end = self.base
        self.replacing, self.replaced = self.replaced, 0
        self.group += 1
        self.frames = []
        self.size = 0
        self.sync = False
        return out

    def durable(self, position: int) -> bool:
        """Note that the log is durable up to `position`; return whether that completes the group under way."""
        if not self.writing or position < self.writing_end:
            return False
        self.durable_group = self.writing
        self.vouched = self.durable_position
        self.durable_position = self.writing_end
        self.writing = self.replacing = 0
        return True

    def replayed(self, group: WriteGroup) -> None:
        """Add a group that the replay found at `base`."""
        self._note_start()
        self.mute = self.mute or not group.incarnation
        self.marked = group.chosen
        self.vouched = self.base
        self.base += group.length
        self.durable_position = self.base
        self.replaced = 0


def disk_of(config: dict) -> LogDisk:
    """Return the empty log of a replica with these settings."""
    return LogDisk(
        config["cell_id"], config["replica"], config["incarnation"], config.get("align", GROUP_ALIGN),
        config.get("segment_bytes", SEGMENT_BYTES))
