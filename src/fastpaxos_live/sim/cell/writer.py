"""The log of a running replica on its disk, in virtual time: writes, syncs, reads, and new files."""


from collections.abc import Callable
from dataclasses import dataclass

from ...disk.storage import NoSpace, StorageError
from ...spec.limits import COURTESY_SYNCS, SECTOR_BYTES, STORING_US, UNSYNCED_BYTES
from ..checks import trace as t
from ..checks.invariants import Violation
from .disk import Died
from .environment import Environment, Process

RETRY_US = 1_000_000  # until a log file that could not be made is tried again


@dataclass(eq=False, slots=True)
class _MetaWrite:
    record: Callable[[int], None]
    event: str  # for the replica, once the value is durable
    value: int


class Writer:
    """It does what the real edge and its writer thread do."""

    def __init__(self, world: Environment, node: Process) -> None:
        self.node = node
        self.world = world
        self.writing: tuple[int, bytes, bool] | None = None  # the current group: position, bytes, must be synced
        self.writing_since = 0  # true time
        self.sync_us = 0  # that each write with a sync takes besides
        self.byte_us = 0.0  # that each byte of the log takes besides
        self.slow_us = 0  # the longest of the last writes; each further one with a sync halves it
        self._recent_us = 0  # the longest of the last writes; each further one halves it, even without a sync
        self.patient_until = 0  # as a candidate, the replica may wait for promises until then
        self.writes = 0  # groups begun so far
        self._recording: list[_MetaWrite] = []  # under way
        self.fsync = world.plan.fsync  # the policy in force
        self._new_fsync = ""  # the next one, until the log is synced
        self.syncing = False  # the end of an interval is scheduled
        self.lacking = False  # the next log file can't be made for now
        self.durable = 0  # everything below was reported durable, or recovered
        self._synced = 0  # a sync of this process covers everything below
        self.synced_instance = 0  # the highest that a sync has ever covered; kept only for clients that ask
        self.vouched = 0  # a later group says that the groups below were durable
        self.vouched_told = 0  # `vouched`, as far as the process knows
        self._errors_before = 0  # that were injected into the disk before this process began
        self.read_at = 0  # reads are answered in order
        self.before_read: Callable[[int], None] | None = None  # called with the position that it reads next

    @property
    def keeping(self) -> bool:
        """Whether meta.json is being written."""
        return bool(self._recording)

    @property
    def long_us(self) -> int:
        """How much longer than usual the current write may take, for its length."""
        return len(self.writing[1]) // self.world.plan.long_frame_bytes * STORING_US if self.writing else 0

    def end(self) -> None:
        """End with the process; only the disk keeps its state."""
        self.writing = self.before_read = None
        self.syncing = self.lacking = False
        self.read_at = 0
        self._recording.clear()

    def begin(self, recovered: int = 0) -> None:
        """Begin a process, with the configured policy. Its recovery has found the instances up to `recovered`."""
        self.fsync, self._new_fsync = self.world.plan.fsync, ""
        self._note_sync()  # by its recovery, which also covers a group that was being written at a crash
        self.synced_instance = max(self.synced_instance, recovered)
        self._errors_before = self.node.disk.injected

    def has_met_errors(self) -> bool:
        """Return whether an operation of this process has failed, which may have been one on the log's mark."""
        return bool(self.node.disk.injected > self._errors_before)

    def choose_fsync(self, policy: str) -> None:
        """See `host.settings.LogWriter`."""
        if self.node.replica is None:  # it is starting, and its recovery has synced the log
            self.fsync = policy
            return
        self._new_fsync = policy
        self.world.after(self._disk_takes(), self._change_fsync, self.node.boots)

    def has_fsync(self) -> bool:
        return not self._new_fsync

    def synced_position(self) -> int:
        return self._synced

    def _note_sync(self) -> None:
        self._synced = self.durable
        if self.world.plan.operators_us:
            self.synced_instance = max(self.synced_instance, *self.world.check.views[self.node.id].records, 0)

    def _change_fsync(self, boots: int) -> None:
        if self.world.now < self.node.disk_hangs_until:
            self.world.at(self.node.disk_hangs_until, self._change_fsync, boots)
        elif boots == self.node.boots and self._new_fsync:
            self._sync(boots)
            self.fsync, self._new_fsync = self._new_fsync, ""

    def write(self, position: int, data: bytes, must_sync: bool) -> None:
        world = self.world
        skips = self.node.damage and position > self.durable and not position % world.plan.segment_bytes  # a lost file
        if self.writing is not None or position != self.durable and not skips or len(data) % 64 or not data:
            raise Violation(
                f"write group of {len(data)} bytes at {position}: the log ends at {self.durable}, "
                f"{'a' if self.writing else 'no'} write is under way"
            )
        if not must_sync and self.fsync != "always":
            world.check.unsynced(self.node.id, data)
        self.writing = position, data, must_sync
        self.writing_since = world.now
        self.writes += 1
        takes_us = self._disk_takes(must_sync or self.fsync == "always") + int(len(data) * self.byte_us)
        world.after(takes_us, self._written, self.node.boots, self.writes)

    def hurry(self) -> None:
        """Let the writes under way, of the log and of meta.json, take no longer than usual from now on."""
        usual_us = self.node.slow * self.world.plan.disk_us[1]
        if self.writing is not None:
            self.world.after(usual_us, self._written, self.node.boots, self.writes)
        for write in self._recording:
            self.world.after(usual_us, self._record, write)

    def _disk_takes(self, syncs: bool = True) -> int:
        # Returns the time of one write (us).
        world = self.world
        low, high = world.plan.disk_us
        time = self.node.slow * (low + int(world.random.random() * (high - low)))
        if world.now < self.node.disk_slow_until:
            time += int(world.random.random() * 1_000_000)
        return time + self.sync_us if syncs else time

    def _written(self, boots: int, write: int) -> None:
        if boots != self.node.boots or self.writing is None or write != self.writes:
            return
        took_us, has_synced = self.world.now - self.writing_since, self.writing[2] or self.fsync == "always"
        self.slow_us = max(took_us, self.slow_us // 2 if has_synced else self.slow_us)
        self._recent_us = max(took_us, self._recent_us // 2)
        self.patient_until = max(self.patient_until, self.world.now + COURTESY_SYNCS * (self._recent_us // 2))
        if self.world.now < self.node.disk_hangs_until:
            self.world.at(self.node.disk_hangs_until, self._written, boots, write)
            return
        position, data, must_sync = self.writing
        end = position + len(data)
        number, inside = divmod(end, self.node.storage.segment_bytes)
        if (number >= self.node.storage.files or self.lacking) and not self._prepare(number):
            if self.writing is not None:  # else it failed
                self.world.after(RETRY_US, self._written, boots, write)
            return
        try:
            self.node.storage.write(position, data)
            if must_sync or self.fsync == "always":
                self.node.storage.sync()
        except (OSError, Died) as error:
            self.node.fail(error)
            return
        if inside > self.node.storage.segment_bytes // 2 and (number + 1 >= self.node.storage.files or self.lacking):
            self._prepare(number + 1)
            if self.node.replica is None:
                return
        self.writing = None
        self.durable, self.vouched = end, position
        self.world.check.durable(self.node.id, data)
        if must_sync or self.fsync == "always":
            self._note_sync()
        self.node.post(("durable", end))
        if not self.syncing and (interval_ms := self.fsync.partition(":")[2]):
            self.syncing = True
            self.world.after(1000 * int(interval_ms), self._sync, boots)
        if position - self._synced < UNSYNCED_BYTES <= end - self._synced:
            self.world.after(self._disk_takes(), self._sync, boots)

    def _prepare(self, number: int) -> bool:
        # Makes the log's files up to that number. False: the disk is full for now, or it failed.
        host, files = self.node.host, self.node.storage.files
        try:
            self.node.storage.prepare(number)
        except NoSpace as error:
            self.world.count("no_room")
            if not host.transfers.is_disk_full:
                host.on_disk_full(str(error))
            if not self.lacking:
                self.world.after(RETRY_US, self._prepare_again, self.node.boots)
            self.lacking = True
            self.node.post(("limit_log", self.node.storage.limit))
            return False
        except (OSError, Died) as error:
            self.node.fail(error)
            return False
        if host.transfers.is_disk_full and number >= files:
            host.on_disk_full("")
        if self.lacking and number >= self.node.storage.files - 1:
            self.lacking = False
            self.node.post(("limit_log", 0))
        return True

    def _prepare_again(self, boots: int) -> None:
        if boots == self.node.boots and self.node.replica is not None and self.lacking:
            if not self._prepare(self.node.storage.files) and self.node.replica is not None:
                self.world.after(RETRY_US, self._prepare_again, boots)

    def write_lease_duration(self, duration_us: int) -> None:
        self._write_meta(self.node.data_dir.record_lease, "lease_duration_stored", duration_us)

    def write_level(self, level: int) -> None:
        self._write_meta(self.node.data_dir.record_level, "level_stored", level)

    def _write_meta(self, record: Callable[[int], None], event: str, value: int) -> None:
        self._recording.append(_MetaWrite(record, event, value))
        self.world.after(self._disk_takes(), self._record, self._recording[-1])

    def _record(self, write: _MetaWrite) -> None:
        if write not in self._recording or self.node.replica is None:
            return
        if self.world.now < self.node.disk_hangs_until:
            self.world.at(self.node.disk_hangs_until, self._record, write)
            return
        self._recording.remove(write)
        try:
            write.record(write.value)
        except (OSError, Died) as error:
            self.node.fail(error)
            return
        self.node.post((write.event, write.value))

    def _sync(self, boots: int) -> None:
        if boots != self.node.boots or self.node.replica is None:
            return
        if self.world.now < self.node.disk_hangs_until:
            self.world.at(self.node.disk_hangs_until, self._sync, boots)
            return
        self.syncing = False
        try:
            self.node.storage.sync()
        except (OSError, Died) as error:
            self.node.fail(error)
        else:
            self._note_sync()

    def read(self, reads: list[tuple[int, int]]) -> None:
        world = self.world
        for position, length in reads:
            world.trace.event(world.now, self.node.id, t.WANT_READ, position, length)
            fails = world.faulty and world.plan.read_fails and world.random.random() < world.plan.read_fails
            if fails:
                world.count("read_fails")
            data = b"" if fails else self._pread(position, length)
            if self.node.replica is None:
                return
            took = self.node.slow * (100 + int(400 * world.random.random()))
            now_s = self.node.host.runtime.now()
            took += int(1e6 * (self.node.host.catch_up.begins_at(now_s, length, self.durable) - now_s))
            self.read_at = max(self.read_at, self.node.disk_hangs_until, world.now + took)
            world.at(self.read_at, self._was_read, self.node.boots, position, data)

    def _pread(self, position: int, length: int) -> bytes:
        data: bytes
        if self.before_read is not None:
            self.before_read(position)
            self.before_read = None
        try:
            data = self.node.storage.read(position, length)
        except StorageError as error:
            self.miss(error, position, length)
            return b""
        except OSError:
            return b""
        return data

    def miss(self, error: StorageError, position: int = 0, length: int = 0) -> None:
        # A part of the log that it wrote can't be read.
        if not self.node.damage:
            raise Violation(f"replica {self.node.id} can't read its log, and its disk is sound: {error}")
        if not (length and self.node.host.heals(position, length)):
            self.node.fail(error)

    def _was_read(self, boots: int, position: int, data: bytes) -> None:
        if boots == self.node.boots:
            self.node.post(("read_done", position, data))

    def leave(self) -> str:
        if self.writing is None:
            return "idle"
        random = self.world.random
        position, data, _ = self.writing
        end = position + random.randrange(len(data))
        left = random.choice((0, len(data), max(0, end // SECTOR_BYTES * SECTOR_BYTES - position)))
        try:
            if left:
                self.node.storage.prepare((position + len(data)) // self.node.storage.segment_bytes)
                self.node.storage.write(position, data[:left])
        except (OSError, Died) as error:
            return repr(error)
        return f"{left} of {len(data)} bytes"
