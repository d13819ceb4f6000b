"""Replays the log at a start.

A write group is replayed whole or not at all. If its checksums are right, this replica wrote it, so one that can't be
replayed shows a bug or corruption.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from ...codec.frames import Frame, group_decode, value_level
from ...spec.formats import ACCEPT, HEADER_BYTES, LEARN, PROMISED
from ...spec.limits import INSTANCE_MAX, SLOTS
from . import machines as M
from .arrival import MESSAGE_OF, message
from .disk import LogDisk
from .entries import LOW_HALF, Entries
from .events import Events
from .members import Members
from .pending import PendingFrames
from .settings import Host, LogSettings


def group_is_sound(
    applied: int, holds: Callable[[int], bool], frames: Iterable[Frame], commit: int, is_sound: Callable[[bytes], bool],
    compacted: int = 0,
) -> bool:
    """Return whether a group can be replayed.

    Its frames must be valid log records, and the log must have every entry that they claim to be chosen.
    `applied` is the last instance of the log before the group; `holds` returns whether a later instance is in that log.
    A snapshot covers the entries up to `compacted`.
    """
    chosen, added = applied, set()

    def reaches(commit: int) -> bool:
        nonlocal chosen
        while chosen < commit:
            if not (chosen + 1 in added or holds(chosen + 1)):
                return False
            chosen += 1
        return True

    for frame in frames:
        if frame.type in (ACCEPT, LEARN):
            if not 0 < frame.instance <= INSTANCE_MAX:
                return False
            if frame.instance <= compacted:
                continue
            if not reaches(known_before(frame)) or frame.instance <= chosen or not is_sound(frame.payload):
                return False
            added.add(frame.instance)
            if frame.type == LEARN:
                chosen = frame.instance
        elif frame.type != PROMISED:
            return False
    return reaches(commit)


def known_before(frame: Frame) -> int:
    """Return the instance up to which everything was chosen when this record was written.

    A replica accepts an entry only within SLOTS of its commit index, and learns only the one right after it.
    """
    return max(0, frame.instance - (1 if frame.type == LEARN else SLOTS))


@dataclass(slots=True)
class Replay:
    """The replay of one replica's log."""

    settings: LogSettings
    host: Host
    machines: M.Machines
    disk: LogDisk
    entries: Entries
    members: Members
    pending: PendingFrames
    events: Events

    def begin(self, position: int, instance: int, hash: int, members: bytes) -> None:
        """See `interfaces.LogInterface.begin_log`."""
        entries, disk = self.entries, self.disk
        assert not entries.applied and not disk.base
        entries.compacted = entries.unplaced = entries.applied = entries.highest = instance
        entries.hash, entries.unplaced_hash = hash, hash & LOW_HALF
        disk.first = disk.base = disk.durable_position = disk.last_durable = position
        self._record(commit=instance)
        self.members.apply(instance, members)
        self.events.reconfigure()

    def feed(self, data: bytes | memoryview) -> int:
        """See `interfaces.LogInterface.feed_log`."""
        s, entries, at, work = self.settings, self.entries, 0, self.pending.work
        while not 0 < s.replay_work_max <= self.pending.work - work:
            group = group_decode(s.cell_id, s.replica, self.disk.base, data, at)
            if group is None or not group_is_sound(
                entries.applied, entries.holds, group.frames, group.chosen, self.host.is_sound, entries.compacted
            ):
                break
            position = self.disk.base + HEADER_BYTES
            for frame in group.frames:
                self._frame(position, frame)
                position += HEADER_BYTES + len(frame.payload)
            self._record(number=group.promised, commit=group.chosen)
            self.disk.replayed(group)
            at += group.length
        return at

    def know_chosen(self, instance: int) -> None:
        """Commit up to an instance that this replica's snapshot covers: the log's last commit index may be older."""
        applied = self.entries.applied
        if applied <= instance and all(map(self.entries.holds, range(applied + 1, instance + 1))):
            self._record(commit=instance)

    def _record(self, **fields: int) -> None:
        self._step(M.Message(M.M_RECORD, self.settings.replica, 0, **fields))

    def _step(self, m: M.Message) -> None:
        # The actions of the row were carried out before the restart: their results are in the log.
        M.acceptor_step(self.machines, m, [])
        self.events.apply_chosen()

    def _frame(self, position: int, frame: Frame) -> None:
        if frame.type == PROMISED or frame.instance <= self.entries.compacted:
            self._record(number=0 if frame.type == LEARN else frame.number)
            return
        self._record(commit=known_before(frame))
        m = message(MESSAGE_OF[frame.type], self.settings.replica, 0, frame)
        self.entries.store(position, m, frame.payload)
        self.members.levels.need(value_level(frame.payload))
        if frame.type == LEARN:
            self._step(m)
        else:
            self._record(number=frame.number, instance=frame.instance)
