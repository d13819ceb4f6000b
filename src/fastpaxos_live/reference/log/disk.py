"""The log on its way to disk: write groups at increasing positions. PML 4.2 (the persistent log), 5.1.

Invariants:
 1. There are no gaps between groups; each starts at a multiple of GROUP_ALIGN, or of `align` if that is larger.
 2. At most one group is being written; frames appended meanwhile collect in the open group.
 3. A frame appended now is durable when `durable_group` reaches the `group` it was appended to.
"""

from xxhash import xxh64_intdigest

from ...codec.frames import BadFrame, Frame, frame_decode, frame_length
from ...spec.formats import GROUP_MAGIC, HEADER_BYTES, PROMISED, VERSION, GroupHead, packing
from ...spec.limits import GROUP_ALIGN, GROUP_ALIGN_MAX, GROUP_BYTES_MAX, SECTOR_BYTES, SEGMENT_BYTES

_GROUP = packing(GroupHead)


def zero_sectors(position: int, body: bytes) -> tuple[int, bool]:
    """Return for the header of the group at `position` in how many sectors its part is zero.

    After a crash, any other sector that is zero was never written. Also return whether a part has a single bit set, so
    that damage can make it zero as well.
    """
    first = SECTOR_BYTES - position % SECTOR_BYTES - HEADER_BYTES  # the header's sector has many bits
    parts = (body[at : at + SECTOR_BYTES] for at in range(first, len(body), SECTOR_BYTES))
    bits = [int.from_bytes(part, "little").bit_count() for part in parts]
    return bits.count(0), 1 in bits


def is_padding(data: bytes | memoryview) -> bool:
    """Return whether a group may end with these bytes; those of older logs are zero."""
    return set(data) <= {0xFF} or not any(data)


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
        length = self.open_end() - self.base
        padding = length - HEADER_BYTES - self.size
        assert length <= GROUP_BYTES_MAX
        # The padding has many bits, so that no sector is nearly empty for lack of content.
        body = b"".join(self.frames) + b"\xff" * padding
        zeros, sparse = zero_sectors(self.base, body)
        header = _GROUP.pack(
            0, GROUP_MAGIC, VERSION, zeros >> 16, self.replica, sparse, length, self.incarnation, zeros & 0xFFFF,
            self.base, self.size, promised, self.durable_position, chosen,
        )[8:]
        checksum = xxh64_intdigest(header, self.seed).to_bytes(8, "little")
        data = checksum + header + body
        self._note_start()
        out = (self.base, data, self.sync)
        self.marked = chosen
        self.base += length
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

    def parse(self, data: bytes | memoryview, at: int) -> tuple[int, list[tuple[int, Frame]], int, int, int]:
        """Parse the group at `data[at:]` during the replay; it must be the one at position `base`.

        Return its length, its frames with the position of each, and the promise, the chosen mark and the incarnation of
        its header. The length is 0 if the group is not whole and valid.
        """
        bad: tuple[int, list[tuple[int, Frame]], int, int, int] = 0, [], 0, 0, 0
        if len(data) - at < HEADER_BYTES:
            return bad
        (checksum, magic, version, _, replica, _, length, incarnation, _, position, size, promised, _, chosen) = (
            _GROUP.unpack_from(data, at)
        )
        if (
            magic != GROUP_MAGIC or version != VERSION or replica != self.replica or position != self.base
            or length > GROUP_BYTES_MAX or length % GROUP_ALIGN or len(data) - at < length
            or not HEADER_BYTES + size <= length < HEADER_BYTES + size + GROUP_ALIGN_MAX
            or xxh64_intdigest(data[at + 8 : at + HEADER_BYTES], self.seed) != checksum
        ):
            return bad
        frames = []
        cursor = at + HEADER_BYTES
        end = cursor + size
        try:
            while cursor < end:
                n = frame_length(self.seed, data, cursor)
                if not n or cursor + n > end:
                    return bad
                frames.append((self.base + cursor - at, frame_decode(self.seed, data, cursor, n)))
                cursor += n
        except BadFrame:
            return bad
        if not is_padding(data[end : at + length]):
            return bad
        return length, frames, promised, chosen, incarnation

    def replayed(self, length: int, chosen: int, incarnation: int) -> None:
        """Add the group just parsed to the log; its header has this chosen mark and this incarnation."""
        self._note_start()
        self.mute = self.mute or not incarnation
        self.marked = chosen
        self.vouched = self.base
        self.base += length
        self.durable_position = self.base
        self.replaced = 0


def disk_of(config: dict) -> LogDisk:
    """Return the empty log of a replica with these settings."""
    return LogDisk(
        config["cell_id"], config["replica"], config["incarnation"], config.get("align", GROUP_ALIGN),
        config.get("segment_bytes", SEGMENT_BYTES))
