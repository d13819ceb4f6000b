"""Timers: passes ticks to the machines, computes when the next one is needed, and watches for a stalled disk."""

from dataclasses import dataclass

from ...spec.formats import VOTER
from . import machines as M
from .disk import LogDisk
from .events import Events
from .members import Members
from .peer import Peer
from .settings import Clock
from .space import Space


@dataclass(slots=True)
class Timers:
    """The timers of one replica's machines."""

    clock: Clock
    machines: M.Machines
    disk: LogDisk
    peers: list[Peer]
    members: Members
    space: Space
    events: Events

    def tick(self, nudge: bool) -> None:
        """Pass ticks until no machine has more to do; `nudge` asks for a heartbeat."""
        if nudge or self.clock.now >= self.wakeup() or self._waits_for_condition():
            while self.events.raise_event(M.M_TICK, nudge=nudge) != M.IGNORED:
                nudge = False
            self.events.apply_chosen()

    def _waits_for_condition(self) -> bool:
        # Whether a machine may have a row for a tick that depends on no time.
        m = self.machines
        if m.handover.state != M.HANDOVER_IDLE:
            return True
        return m.reign.state != M.REIGN_IDLE and not self.events.is_serving() or m.boost.state == M.BOOST_DRAINING or (
            m.membership.state == M.MEMBERSHIP_DRAINING or self.events.may_propose() and self.members.needs_entry())

    def wakeup(self) -> int:
        """Return when the next timer of a machine expires."""
        m, now = self.machines, self.clock.now
        if m.coordinator.state != M.COORDINATOR_IDLE:
            at = min(m.coordinator.deadline, m.coordinator.resend)
        elif m.reign.state != M.REIGN_IDLE:
            at = m.reign.beat
            boost_at = max(m.boost.at, m.election.announced)
            is_due = boost_at < at and self.events.may_propose() and m.membership.state == M.MEMBERSHIP_STABLE
            if is_due and not self.disk.is_stalled(now) and M.boost_convenient(m):
                at = boost_at
        elif m.election.state == M.ELECTION_ASKING:
            at = m.election.deadline
        elif m.acceptor.state == M.ACCEPTOR_NONVOTING or m.witness:
            at = now + 2 * m.heartbeat_period
        elif self.disk.is_stalled(now):
            at = now + self.disk.stall_us  # the write ends before that, or the next check waits as long
        else:
            at = M.election_due(m)
        if m.lessor.holders:
            at = min(at, M.lessor_due(m, now))
        return min(at, m.acceptor.silent_until) if m.acceptor.state == M.ACCEPTOR_SILENT else at

    def watch_disk(self) -> None:
        """Step down if this master's disk is stalled while those of a majority make progress.

        Heartbeats need no disk, so no peer would notice.
        """
        reign, members = self.machines.reign, self.members
        if reign.state == M.REIGN_IDLE or not self.disk.is_stalled(self.clock.now) or self._are_others_slow():
            return
        others = (id for id in members.ids if id != members.me and members.records[id].standing == VOTER)
        moved = sum(reign.acked[id] > self.peers[id].acked_before_write for id in others)
        if moved >= members.quorum:
            self.events.raise_event(M.M_STALLED)
            self.events.apply_chosen()  # clients that wait for the master get their replies now

    def _are_others_slow(self) -> bool:
        # Whether a chosen entry has waited for a quarter of this master's write, or an open one for half of it.
        oldest, now = self.machines.acceptor.chosen + 1, self.clock.now
        entry = self.events.entries.find(oldest) if oldest <= self.machines.reign.proposed else None
        return now < self.disk.excused_until or entry is not None and 2 * entry.sent < self.disk.writing_since + now
