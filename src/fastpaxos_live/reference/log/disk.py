"""The write-ahead log: write groups at increasing positions (PML 4.2, 5.1).

Invariants:
 1. Each group starts at a multiple of GROUP_ALIGN, or of `align` if that is larger. There are no gaps between groups,
    except behind a file that is lost (`skip`).
 2. At most one group is being written; frames appended meanwhile collect in the open group.
 3. A frame appended now is durable when `durable_group` reaches `frontier()`.
"""

from dataclasses import dataclass, field

from ...codec.frames import WriteGroup, frame_encode, group_encode
from ...interfaces import DiskWrite
from ...spec.formats import HEADER_BYTES, PROMISED
from ...spec.limits import (
    DISK_BYTES_HIGH,
    GROUP_ALIGN,
    SEAL_US,
    SECTOR_BYTES,
    SEGMENT_BYTES,
    SLOW_KEPT_US,
    STALL_LEASES,
    STALL_US_MIN,
    SYNC_US_MAX,
)
from .settings import LogSettings


@dataclass(slots=True)
class LogDisk:
    """The write groups of a log. Positions are in bytes from its very first group."""

    seed: int  # the seed of all checksums: the cell's id
    replica: int
    incarnation: int  # 0: the replica is non-voting
    align: int = GROUP_ALIGN  # groups end at multiples of this
    segment: int = SEGMENT_BYTES  # bytes of the log in each file
    stall_us: int = STALL_US_MIN  # a longer write means that the disk is stalled
    # Positions at which the log may begin: the first group of each file, and each group of `cut`.
    starts: list[int] = field(default_factory=list)
    first: int = 0  # position of the first group after compaction
    base: int = 0  # position of the open group
    frames: list[bytes] = field(default_factory=list)  # the frames of the open group
    size: int = 0  # total bytes of `frames`
    group: int = 1  # index of the open group
    durable_group: int = 0  # all groups up to this index are durable
    durable_position: int = 0  # all bytes up to here are durable
    last_durable: int = 0  # start of the last durable group: no later group proves that it was durable
    sealed: int = 0  # where the last seal ends (see `seal`); 0 after any further frame
    writing: int = 0  # index of the group being written; 0: none
    writing_end: int = 0  # position at which the group being written ends
    writing_since: int = 0  # when the last group was handed to the disk
    sync_us: int = 0  # how long a group takes to become durable, smoothed
    replaced: int = 0  # position of the first record that the open group supersedes; 0: none
    replacing: int = 0  # position of the first record that the group being written supersedes; 0: none
    sync: bool = False  # the open group has a promise, which is synced under any policy
    chosen: int = 0  # the commit index in the header of the previous group
    limit: int = 0  # frames that can be refused may extend the log up to here; 0: there is no limit
    end: int = 0  # with a limit: end of the last file; 0: unknown
    out_of_space: bool = False  # the next entry did not fit
    is_held: bool = False  # no group is written until the data directory has recorded a level (levels.py)
    was_nonvoting: bool = False  # the replica wrote one of the replayed groups while it was non-voting
    slow_us: int = 0  # the longest recent write time; each further sync halves it
    awaits_policy: bool = False  # no group is written until the driver has adopted a new fsync policy
    is_relaxed: bool = False  # the driver syncs only the groups that ask for it
    is_syncing: bool = False  # the driver syncs the group being written
    slow_at: int = 0  # when `slow_us` was last set
    promise_us: int = 0  # how long a promise takes to become durable
    excused_until: int = 0  # until then a slow write does not depose a master: the other disks are slow, too
    space: tuple[int, int] = (0, 0)  # `limit` and `end` by free space alone; `is_unlinked` overrides them
    is_unlinked: bool = False  # the open file is lost, and no other can be made
    skips_to: int = 0  # if above `base`: where the group after the open one begins (see `skip`)
    long_us: int = 0  # extra time that the group being written may take because of its length
    huge_bytes: int = 0  # length of the last frame longer than DISK_BYTES_HIGH
    huge_group: int = 0  # index of the group that holds the frame of `huge_bytes`

    def note_limit(self, position: int, end: int) -> None:
        """See `interfaces.LogInterface.limit_log`."""
        self.space, self.out_of_space = (position, end), False
        # While the file is lost, `end` is 0 so that promises are still written: elections go on, and with them reads.
        self.limit, self.end = (1, 0) if self.is_unlinked else self.space

    def note_unlinked(self, is_unlinked: bool) -> None:
        """See `interfaces.LogInterface.note_unlinked`."""
        self.is_unlinked = is_unlinked
        self.note_limit(*self.space)

    def skip(self, position: int, promised: int) -> None:
        """Continue the log in the file after the one that holds `position`.

        The open group's frames already have their positions, so the gap comes after that group.
        """
        following = (position // self.segment + 1) * self.segment
        if following > max(self.base, self.skips_to):
            self.skips_to = following
            self.append_promise(promised)

    def _note_start(self) -> None:
        if not self.starts or self.starts[-1] // self.segment != self.base // self.segment:
            self.starts.append(self.base)

    def start(self, position: int) -> int:
        """Return the last of `starts` that is not after `position` and whose group is durable, or else `first`."""
        durable = (start for start in self.starts if start < self.durable_position)
        return max((start for start in durable if start <= position), default=self.first)

    def cut(self, promised: int) -> None:
        """Add the open group to `starts`, so that compaction can make the log begin there."""
        if not self.is_full(0):
            self.starts.append(self.base)
            self.append_promise(promised)

    def compact(self, position: int) -> None:
        """Note that the groups before `position`, which is one of `starts`, are gone."""
        self.first, self.starts = position, [start for start in self.starts if start >= position]

    def append(self, frame: bytes) -> int:
        """Add a frame to the open group; return the position it will have."""
        position = self.base + HEADER_BYTES + self.size
        self.frames.append(frame)
        self.size += len(frame)
        self.sealed = 0
        if len(frame) > DISK_BYTES_HIGH:
            self.huge_bytes, self.huge_group = len(frame), self.group
        if frame[13] == PROMISED:
            self.sync = True
        return position

    def append_promise(self, number: int) -> None:
        """Add the record of a promise to the open group."""
        self.append(frame_encode(self.seed, PROMISED, self.replica, self.incarnation, number))

    def replace(self, position: int) -> None:
        """Note that the frame appended last supersedes the record at `position`, once that frame is durable."""
        self.replaced = min(self.replaced or position, position)

    def frontier(self) -> int:
        """Return the group whose durability covers everything appended so far."""
        return self.group if self.frames else self.group - 1

    def backlog(self) -> int:
        """Return the number of bytes that are not durable yet."""
        return self.base + self.size - self.durable_position

    def is_late(self) -> bool:
        """Return whether so many bytes wait for the disk that new writes must wait."""
        return self.backlog() > DISK_BYTES_HIGH

    def is_overrun(self) -> bool:
        """Return whether the disk is so far behind that arriving entries are dropped.

        The last huge entry does not count towards that backlog.
        """
        return self.backlog() > 2 * DISK_BYTES_HIGH + (self.huge_bytes if self.huge_group > self.durable_group else 0)

    def is_busy(self) -> bool:
        """Return whether the open group must wait before it goes to the disk."""
        return self.writing > 0 or self.is_held or self.awaits_policy

    def await_policy(self, awaits: bool, now: int) -> None:
        if awaits and not self.is_busy():
            self.writing_since = now  # a wait for the policy counts as a stall from now on
        self.awaits_policy = awaits

    def excuse(self, sent: int, now: int) -> None:
        """Excuse the current write in proportion to how long a chosen entry waited for its majority meanwhile.

        A long wait shows that the other disks are slow, too, so a change of master would not help.
        """
        waited_us = max(0, now - max(sent, self.writing_since))
        self.excused_until = max(self.excused_until, self.writing_since + min(4 * waited_us, 2 * SYNC_US_MAX))

    def is_stalled(self, now: int) -> bool:
        """Return whether a write hangs without an error.

        The threshold rises with recent write times, so a disk that is merely slow does not count as stalled.
        """
        return self.is_busy() and now > self.writing_since + self.long_us + max(self.stall_us, 2 * self.slow_us)

    def overhead(self) -> int:
        """Return the most log space that an entry takes besides its value: a frame in a group of its own."""
        return 2 * HEADER_BYTES + self.align

    def _end_with(self, size: int) -> int:
        # The end of the log after one more frame with `size` bytes of payload.
        return self.base + self.size + size + self.overhead()

    def is_full(self, size: int) -> bool:
        """Return whether a frame with `size` bytes of payload would exceed the limit."""
        return 0 < self.limit < self._end_with(size)

    def is_exhausted(self, size: int) -> bool:
        """Return whether a frame with `size` bytes of payload would exceed even the reserve beyond the limit.

        That reserve is for frames that can't be refused.
        """
        return self.limit > 0 and 0 < self.end < self._end_with(size)

    def free_bytes(self) -> int:
        """Return by how much the log may still grow: 1 if the next entry does not fit, 0 if there is no limit."""
        if not self.limit:
            return 0
        return 1 if self.out_of_space else max(1, self.limit - self._end_with(0))

    def _open_end(self) -> int:
        # Where the open group ends if nothing is added to it.
        end = self.base + HEADER_BYTES + self.size
        return end + -end % self.align

    def seal(self, now: int, promised: int) -> None:
        """When the log has been idle for a while, add a group that proves that the last one was durable.

        Without a later group, damage to the last one may look like a torn write. The proof must lie in another sector,
        or both are lost together: so the first seal fills up the sector, and a second one follows. A seal needs no
        sync of its own, and a full disk has no space for it.
        """
        if now < self.writing_since + SEAL_US or self.writing or self.frames or self.limit or self.base == self.sealed:
            return
        self.append_promise(promised)
        if self.base % SECTOR_BYTES:
            while self._open_end() % SECTOR_BYTES:
                self.append_promise(promised)
        else:
            self.sealed = self._open_end()
        self.sync = False

    def drain(self, promised: int, chosen: int) -> DiskWrite | None:
        """Close the open group and return it, unless it is empty or must wait (`is_busy`).

        A log that can't grow records the commit index at once, since there may be no later group to do it. Otherwise a
        restart would propose the same entries again, and need the same space once more.
        """
        if self.limit and self.chosen < chosen and not self.frames and not self.writing:
            self.append_promise(promised)
        if self.is_busy() or not self.frames:
            return None
        data = group_encode(
            self.seed, self.replica, self.incarnation, self.base, self.align, promised, chosen, b"".join(self.frames))
        write = DiskWrite(self.base, data, self.sync)
        self._note_start()
        self.chosen = chosen
        self.writing_end = self.base = self.base + len(data)
        self.writing, self.group = self.group, self.group + 1
        self.replacing, self.replaced = self.replaced, 0
        self.is_syncing = self.sync or not self.is_relaxed
        self.frames, self.size, self.sync = [], 0, False
        if self.skips_to > self.base:
            self.base = self.skips_to
            self.append_promise(promised)
        return write

    def durable(self, position: int) -> bool:
        """Note that the log is durable up to `position`; return whether that completes the group being written."""
        if not self.writing or position < self.writing_end:
            return False
        self.durable_group = self.writing
        self.last_durable = self.durable_position
        self.durable_position = self.writing_end
        self.writing = self.replacing = self.long_us = 0
        return True

    def measure(self, now: int) -> None:
        """Update the estimates of write times with the write that has just ended.

        A write without a sync says nothing about the time of syncs.
        """
        took = now - self.writing_since
        if self.is_syncing or took > self.slow_us or now > self.slow_at + SLOW_KEPT_US:
            self.slow_us, self.slow_at = min(max(took, self.slow_us // 2), SYNC_US_MAX), now
        # One slow write, as on a machine that was suspended, says little about the next ones.
        self.sync_us = (3 * self.sync_us + min(took, 2 * self.sync_us + 1000)) // 4 if self.sync_us else took
        if self.is_syncing:
            self.promise_us = took if self.is_relaxed else self.sync_us

    def replayed(self, group: WriteGroup) -> None:
        """Add a group that the replay found at `base`."""
        self._note_start()
        self.was_nonvoting = self.was_nonvoting or not group.incarnation
        self.chosen = group.chosen
        self.last_durable = self.base
        self.durable_position = self.base = self.base + group.length
        self.replaced = 0


def disk_of(config: dict) -> LogDisk:
    """Return the empty log of a replica with these settings."""
    s = LogSettings.of(config)
    stall_us = max(STALL_US_MIN, STALL_LEASES * s.lease_us)
    return LogDisk(s.cell_id, s.replica, s.incarnation, s.align, s.segment_bytes, stall_us)
