"""The master asks a majority whether it is still master, without a clock (docs/internals/protocol.md, "Confirmations").

Its questions are numbered in *rounds*. Once a round is confirmed, no replica had committed more than this one when the
round began. Questions use channel 1, and are answered from memory, so they wait for no entry, disk or boost.

Only the quickest replicas are asked: those who made the last majority. All are asked once in a heartbeat period, and
when an answer is late by a millisecond and three round trips. A new round may begin a quarter of a round trip after an
open one, but not beside a late one.
"""

from dataclasses import dataclass

from ...codec.frames import Frame
from ...spec.formats import CONFIRM, CONFIRMED
from ...spec.levels import LEVEL_CONFIRM
from ...spec.limits import CONFIRM_LATE_TRIPS, CONFIRM_LATE_US, CONFIRM_PACE_US, INSTANCE_MAX, PROCESS_BITS
from . import machines as M
from .members import Members
from .peer import Peer
from .questions import Questions
from .settings import Clock, LogSettings


@dataclass(slots=True)
class Confirmation:
    """One replica's questions and answers."""

    settings: LogSettings
    clock: Clock
    machines: M.Machines
    peers: list[Peer]
    members: Members
    asked: int = 0  # the last round that has begun
    confirmed: int = 0  # the last one that a majority has answered
    is_wanted: bool = False  # something waits for the round after `asked`
    opened: int = 0  # the number at which this mastership began; 0: it is not master
    beats_from: int = 0  # a heartbeat that is sent from this time on confirms `asked`, too
    next_at: int = 0  # until then no round begins beside an open one
    late_at: int = 0  # when to ask all voters, if a round is open
    quickest: int = 0  # the peers that made the last majority, as bits
    all_at: int = 0  # from then on the next round goes to all voters, since others may have become quicker

    # --- at the master
    def on_role(self, is_serving: bool) -> None:
        self.opened = self.machines.reign.number if is_serving else 0
        self.next_at = 0
        self.forget_answers()

    def forget_answers(self) -> None:
        """Begin the count anew: an id may stand for another disk now."""
        self.quickest = 0
        for peer in self.peers:
            peer.confirmed = 0

    def ask(self) -> bool:
        """Begin the next round if it is wanted and due. Return whether a heartbeat must carry its question."""
        now = self.clock.now
        if not self.is_wanted or not self.opened or self.confirmed < self.asked and now < self.next_at:
            return False
        is_first = self.confirmed == self.asked
        self.asked, self.is_wanted = self.asked + 1, False
        if self.members.levels.current < LEVEL_CONFIRM:
            self.beats_from, self.next_at, self.late_at = now, INSTANCE_MAX, INSTANCE_MAX
            return True
        self.beats_from, self.next_at = now + 1, now + max(CONFIRM_PACE_US, self._round_trip() // 4)
        if is_first:
            self._wait_anew()
        if now >= self.all_at or not self.quickest or not self._send(self.quickest):
            self.all_at = now + self.settings.beat_us
            self._send(self.members.voters)
        self._count()
        return False

    def tick(self) -> None:
        """Take answers to heartbeats for the open round, or ask again if it is late."""
        if not self.opened or self.confirmed == self.asked:
            return
        if M.reign_confirmed(self.machines, self.beats_from, self.clock.now):
            self.confirmed = self.asked
        elif self.clock.now >= self.late_at:
            self.next_at, self.late_at = INSTANCE_MAX, self.clock.now + self.settings.beat_us
            self._send(self.members.voters)

    def wakeup(self) -> int:
        return self.late_at if self.opened and self.confirmed < self.asked else INSTANCE_MAX

    def _round_trip(self) -> int:
        return max((peer.round_trip_us for id, peer in enumerate(self.peers) if self.quickest >> id & 1), default=0)

    def _wait_anew(self) -> None:
        self.late_at = self.clock.now + CONFIRM_LATE_US + CONFIRM_LATE_TRIPS * self._round_trip()

    def _send(self, to: int) -> bool:
        # Returns whether the question has left for each of these peers.
        frame = self.members.frame(CONFIRM, number=self.machines.reign.number, instance=self.asked)
        ids = [id for id in self.members.ids if to >> id & 1 and id != self.settings.replica]
        return sum(self.peers[id].links[1].offer(frame) for id in ids) == len(ids)

    def _count(self) -> None:
        self.peers[self.settings.replica].confirmed = self.asked
        rounds = {id: self.peers[id].confirmed for id in self.members.ids if self.members.voters >> id & 1}
        newest = sorted(rounds.values())[-self.members.quorum]
        if newest > self.confirmed:
            self.confirmed = newest
            self.quickest = sum(1 << id for id, round in rounds.items() if round >= newest)
            self.quickest &= ~(1 << self.settings.replica)
            self._wait_anew()

    def is_majority_with(self, frame: Frame, number: int) -> bool:
        """Return whether this master and the sender of a frame, which `backs` it at that number, are a majority."""
        return self.members.quorum <= 2 and self._counts(frame, number)

    def _counts(self, frame: Frame, number: int) -> bool:
        is_own = 0 < self.opened <= number <= self.machines.reign.number and (number ^ self.opened) & PROCESS_BITS == 0
        return is_own and self.members.is_voter(frame.sender, frame.incarnation)

    # --- at each replica
    def on_frame(self, id: int, frame: Frame) -> bool:
        """Take a CONFIRM or a CONFIRMED; return False if no replica sends such a frame."""
        if Questions.owner(frame.number) != (id if frame.type == CONFIRM else self.settings.replica):
            return False
        peer = self.peers[id]
        if frame.type == CONFIRM:
            if M.acceptor_backs(self.machines, frame.number):
                peer.links[1].offer(self.members.frame(CONFIRMED, number=frame.number, instance=frame.instance))
        elif peer.confirmed < frame.instance <= self.asked and self._counts(frame, frame.number):
            peer.confirmed = frame.instance
            self._count()
        return True

    def backs(self, master: int, number: int) -> bool:
        """Return whether this replica would confirm the process that has reigned at that number."""
        reign = self.peers[master].reign  # it may have boosted since
        if self.members.levels.current < LEVEL_CONFIRM or not number or (reign ^ number) & PROCESS_BITS:
            return False
        return M.acceptor_backs(self.machines, reign)
