"""Write groups: the messages that wait until one is durable, and the next one for the disk."""

from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from ...spec.formats import PROMISED
from ...spec.limits import SEAL_US, SECTOR_BYTES
from . import machines as M

if TYPE_CHECKING:
    from .paxos import PaxosLog


class Held(NamedTuple):
    """A message that waits until a group is durable; `to` is this replica's id for a message to its machines."""

    group: int
    to: int
    message: M.Message


def _repeats(held: Held, before: Held) -> bool:
    return (held.group, held.to, M.M_ACK, held.message.number) == (
        before.group, before.to, before.message.type, before.message.number)


class Groups:
    """The write groups of one replica's log."""

    def __init__(self, log: "PaxosLog") -> None:
        self.log = log
        self.held: deque[Held] = deque()

    def hold(self, to: int, m: M.Message) -> None:
        """Send the message when everything appended so far is durable."""
        held = Held(self.log.disk.frontier(), to, m)
        if held.group <= self.log.disk.durable_group:
            self._release(held)
        elif m.type == M.M_ACK and self.held and _repeats(held, self.held[-1]):
            self.held[-1] = held  # each heartbeat brings another ACK while the disk is slow
        else:
            self.held.append(held)

    def durable(self, position: int) -> None:
        """Send the messages that waited for this position; of a run of ACKs, only the last."""
        if not self.log.disk.durable(position):
            return
        self.log.stall.end()
        self.log.timers.due = 0  # the disk may have hung until now
        done = self.log.disk.durable_group
        while self.held and self.held[0].group <= done:
            held = self.held.popleft()
            if held.message.type == M.M_ACK and self.held:
                after = self.held[0]
                if (
                    after.group <= done and after.to == held.to and after.message.type == M.M_ACK
                    and after.message.number == held.message.number
                ):
                    continue
            self._release(held)
        self.log.events.apply_chosen()

    def _note_promise(self) -> None:
        self.log.disk.append(self.log.wire.frame(PROMISED, number=self.log.acceptor.promised))

    def seal(self) -> None:
        """When the log has rested for a while, show that the last group was durable.

        Without a later group, damage to it may look like a write that a crash cut short. The group that shows it must
        lie in another sector, or both are lost together: so the first seal fills up the sector, and a second one
        follows. A seal needs no sync for its own sake, and a full disk has no room for it.
        """
        disk = self.log.disk
        rests = self.log.now >= self.log.stall.since + SEAL_US and not disk.writing and not disk.frames
        if rests and not disk.limit and disk.base != disk.sealed:
            self._note_promise()
            if disk.base % SECTOR_BYTES:
                while disk.open_end() % SECTOR_BYTES:
                    self._note_promise()
            else:
                disk.sealed = disk.open_end()
            disk.sync = False

    def _release(self, held: Held) -> None:
        self.log.sending.message(held.to, held.message)

    def drain(self) -> tuple[int, bytes, bool] | None:
        """Return the next group for the disk; see `_api.Replica.drain_disk`.

        A log that can't grow records the chosen mark at once, because there may be no later group to do it. Otherwise a
        restart would propose the same entries again, and need the same room once more.
        """
        acceptor, disk = self.log.acceptor, self.log.disk
        if disk.limit and disk.marked < acceptor.chosen and not disk.frames and not disk.writing:
            self._note_promise()
        group = disk.drain(acceptor.promised, acceptor.chosen)
        if group is not None:
            self.log.stall.begin()
        return group
