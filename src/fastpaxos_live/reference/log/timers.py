"""Timers: passes ticks to the machines, computes when the next one is needed, and watches for a stalled disk.

On a slow link, the entries of a promise may take longer than a lease. While they arrive, the candidate refuses other
candidates and extends its deadline. Only a missing entry that it can hold extends it, and a repeated one only once
after each new one. Otherwise a candidate that can't reach a majority could hold its peers forever.

Followers first ask for pre-votes in the order of their ids, 12 ms or three disk syncs apart, and only later after
random delays. The wait for pre-votes starts at one heartbeat period and doubles after each time-out, for long round
trips. Four rules of the machines prevent duels:

* A replica that has promised a candidate gives it time to win (`election.give_way`), for as long as that repeats its
  PROPOSE (`election.promising`).
* A replica that is asking for votes refuses lower numbers, so one of two rivals goes on.
* A refusal says how long it will hold, and the asker waits just that long (`election.postponed`).
* A minority with a higher promise neither stops a candidate (`coordinator.refused`) nor deposes a new master
  (`boost.contested`).

An attempt has an election timeout for the candidate's own promise, and one for those of the others; or four of its own
last syncs, if that is more. It can't measure the other disks, so an attempt that follows another gets twice the time,
up to 16 s.

A large entry may take several election timeouts to arrive. A longer timeout would not do, since each successor must
send the entry again. So the bytes of an ACCEPT of 1 MiB or more, at the promised number or above, show that its sender
lives:

* For a lease after the last bytes, the follower refuses pre-votes and keeps forwarding. It asks for votes only after an
  election timeout. A broken link, a token or a RELEASE ends that wait at once.
* At each heartbeat period it sends an ACK for instance 0 with send time 0, which counts for no entry and no lease. The
  master does not give up while a majority answers like that, or answers the heartbeats behind it.
* A candidate that is getting such an entry with a promise tells the others to wait in the same way, by a PROPOSE with a
  flag, so that they elect no rival. An entry for an earlier attempt extends the present one, and a connection carries
  such a promise only once.
* Each 4 MiB pay for one second. A frame that falls a lease behind that rate shows nothing, so a trickle holds no cell.

This only delays elections and resignations, which is always safe: no grant or promise reads the timer. A master whose
link keeps it without a lease hands over (host/link_speed.py).

A disk is stalled once a write has taken a second, four leases, and twice as long as the last writes (up to 8 s). Each
32 MiB of the write add a second. A write without a sync says nothing about syncs, so it lowers that estimate only once
in 10 s. A stalled master resigns if a majority without itself has acknowledged something since that write began. But it
stays while the other disks are slow, too. Under an interval they block by turns, so an acknowledgement alone does not
show that they are fast. They count as slow if an open entry has waited for half of the time that the master's write has
taken. In the first 8 s of that write, it is enough that a chosen entry has waited for a quarter of it.
"""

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
        elif self.events.questions.stalled():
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
