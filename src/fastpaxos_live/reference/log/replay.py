"""The replay of the log at a start.

A group is replayed only if all of it makes sense, so that it never counts in part. Its checksums are right, so this
replica wrote it; if it can't be replayed, something happened that never should.
"""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from ...codec.frames import Frame, group_decode
from ...spec.formats import ACCEPT, HEADER_BYTES, LEARN, PROMISED
from ...spec.limits import INSTANCE_MAX, SLOTS
from . import machines as M
from .arrival import MESSAGE_OF, message

if TYPE_CHECKING:
    from .paxos import PaxosLog


def group_is_sound(
    applied: int, holds: Callable[[int], bool], frames: Iterable[Frame], mark: int, is_sound: Callable[[bytes], bool],
    begins: int = 0,
) -> bool:
    """Return whether a group can be replayed.

    Its frames must be records with values that can be applied, and all instances that they mark as chosen must be here.
    `applied` is the last instance of the log before the group; `holds` returns whether a later instance is in that log.
    A snapshot has the values chosen up to `begins`.
    """
    chosen, added = applied, set()

    def reaches(mark: int) -> bool:
        nonlocal chosen
        while chosen < mark:
            if not (chosen + 1 in added or holds(chosen + 1)):
                return False
            chosen += 1
        return True

    for frame in frames:
        if frame.type in (ACCEPT, LEARN):
            if not 0 < frame.instance <= INSTANCE_MAX:
                return False
            if frame.instance <= begins:
                continue
            if not reaches(known_before(frame)) or frame.instance <= chosen or not is_sound(frame.payload):
                return False
            added.add(frame.instance)
            if frame.type == LEARN:
                chosen = frame.instance
        elif frame.type != PROMISED:
            return False
    return reaches(mark)


def known_before(frame: Frame) -> int:
    """Return the instance up to which everything was chosen when this record was written.

    A replica accepts an entry only within SLOTS of the chosen mark, and learns one only next to it.
    """
    return max(0, frame.instance - (1 if frame.type == LEARN else SLOTS))


class Replay:
    """The replay of one replica's log."""

    def __init__(self, log: "PaxosLog") -> None:
        self.log = log

    def feed(self, data: bytes | memoryview) -> int:
        """See `_api.Replica.feed_log`."""
        log, at, work = self.log, 0, self.log.pending.work
        while not 0 < log.pending.replay_work_max <= log.pending.work - work:
            group, entries = group_decode(log.seed, log.me, log.disk.base, data, at), log.entries
            if group is None or not group_is_sound(
                entries.applied, entries.holds, group.frames, group.chosen, log.host.is_sound, entries.begins
            ):
                break
            position = log.disk.base + HEADER_BYTES
            for frame in group.frames:
                self._frame(position, frame)
                position += HEADER_BYTES + len(frame.payload)
            self._replay_record(number=group.promised, mark=group.chosen)
            log.disk.replayed(group)
            at += group.length
        return at

    def _replay_record(self, **fields: int) -> None:
        # The actions of the rows were carried out before the restart: their results are in the log.
        M.acceptor_step(self.log.machines, M.Message(M.M_RECORD, self.log.me, 0, **fields), [])
        self.log.events.apply_chosen()

    def _frame(self, position: int, frame: Frame) -> None:
        if frame.type == PROMISED or frame.instance <= self.log.entries.begins:
            self._replay_record(number=0 if frame.type == LEARN else frame.number)
            return
        self._replay_record(mark=known_before(frame))
        m = message(MESSAGE_OF[frame.type], self.log.me, self.log.now, frame)
        self.log.entries.store(position, m, frame.payload)
        if frame.type == LEARN:
            M.acceptor_step(self.log.machines, m, [])
            self.log.events.apply_chosen()
        else:
            self._replay_record(number=frame.number, instance=frame.instance)
