"""When a master asks whether it is still master, and whom. spec/machines/confirmation.py counts the answers.

Questions use channel 1, so they wait for no entry. Only the quickest replicas are asked: those who made the last
majority. All are asked once in a heartbeat period, and when an answer is late by a millisecond and three round trips. A
new round may begin a quarter of a round trip after an open one, but not beside a late one.
"""

from dataclasses import dataclass

from ...spec.limits import CONFIRM_LATE_TRIPS, CONFIRM_LATE_US, CONFIRM_PACE_US, INSTANCE_MAX, PROCESS_BITS
from . import machines as M
from .members import Members
from .peer import Peer
from .settings import Clock, LogSettings


@dataclass(slots=True)
class Asking:
    """The timing of one replica's questions."""

    settings: LogSettings
    clock: Clock
    machines: M.Machines
    peers: list[Peer]
    members: Members
    is_wanted: bool = False  # something waits for the next round
    next_at: int = 0  # until then no round begins beside an open one
    late_at: int = 0  # when to ask all voters, if a round is open
    quickest: int = 0  # the peers that made the last majority, as bits
    all_at: int = 0  # from then on the next question goes to all voters, since others may have become quicker

    # --- at the master
    def reset(self) -> None:
        """Begin anew, with another role or other members."""
        self.next_at = self.quickest = 0

    def begins_round(self) -> bool:
        """Return whether the round that is wanted begins now."""
        now, is_open = self.clock.now, M.confirmation_is_open(self.machines)
        if is_open and now < self.next_at:
            return False
        self.is_wanted, self.next_at = False, now + max(CONFIRM_PACE_US, self._round_trip() // 4)
        if not is_open:
            self._wait_anew()
        return True

    def asks_again(self) -> bool:
        """Return whether a round is late, so that all voters are asked now."""
        if self.clock.now < self.wakeup():
            return False
        self.next_at, self.late_at, self.all_at = INSTANCE_MAX, self.clock.now + self.settings.beat_us, 0
        return True

    def wakeup(self) -> int:
        return self.late_at if M.confirmation_is_open(self.machines) else INSTANCE_MAX

    def note_quickest(self) -> None:
        c, me = self.machines.confirmation, self.settings.replica
        self.quickest = sum(1 << id for id in self.members.ids if id != me and c.answered[id] >= c.confirmed)
        self._wait_anew()

    def send(self, question: bytes) -> None:
        if self.clock.now >= self.all_at or not self.quickest or not self._offer(self.quickest, question):
            self.all_at = self.clock.now + self.settings.beat_us
            self._offer(self.members.voters, question)

    def _round_trip(self) -> int:
        return max((peer.round_trip_us for id, peer in enumerate(self.peers) if self.quickest >> id & 1), default=0)

    def _wait_anew(self) -> None:
        self.late_at = self.clock.now + CONFIRM_LATE_US + CONFIRM_LATE_TRIPS * self._round_trip()

    def _offer(self, to: int, question: bytes) -> bool:
        # Returns whether the question has left for each of these peers.
        ids = [id for id in self.members.ids if to >> id & 1 and id != self.settings.replica]
        return sum(self.peers[id].links[1].offer(question) for id in ids) == len(ids)

    # --- at a follower
    def backs(self, master: int, number: int) -> bool:
        """Return whether this replica confirms the process that has reigned at that number."""
        reign = self.peers[master].reign  # it may have boosted since
        is_same_process = number > 0 and not (reign ^ number) & PROCESS_BITS
        return is_same_process and M.confirmation_vouches(self.machines, reign, self.clock.now)
