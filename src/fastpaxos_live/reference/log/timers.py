"""The timers of the state machines."""

from typing import TYPE_CHECKING

from . import machines as M

if TYPE_CHECKING:
    from .paxos import PaxosLog


class Timers:
    """The timers of one replica's machines."""

    def __init__(self, log: "PaxosLog") -> None:
        self.log = log
        self.jitter = 0
        self.due = 0  # before this time no machine has a row for a tick; 0: unknown

    def draw(self) -> None:
        """Draw the random delay of this replica's next election."""
        self.jitter = self.log.random(self.log.election_us)

    def tick(self, nudge: bool) -> None:
        """Run the timers until no machine has more to do; `nudge` asks for a heartbeat."""
        if not nudge:  # that may come in the middle of a turn
            self.log.pending.go_on()
            self.log.catchup.read_ahead()
            self.log.wire.awaited.clear()
        self.log.stall.watch()
        self.log.groups.seal()
        self.log.catchup.seek()
        if not nudge:
            self.due = self.due or self._due()
            if self.log.now < self.due:
                return
        while self.log.events.raise_event(M.M_TICK, nudge=nudge) != M.IGNORED:
            nudge = False
        self.log.events.apply_chosen()

    def _due(self) -> int:
        log, m = self.log, self.log.machines
        if m.reign.state == M.REIGN_OPENING or m.boost.state == M.BOOST_DRAINING:
            return 0
        if m.membership.state == M.MEMBERSHIP_DRAINING or log.may_propose() and log.members.nameless():
            return 0
        return self.wakeup()

    def wakeup(self) -> int:
        """Return when the next tick has work to do, if nothing happens before."""
        a, at = self.log.acceptor, self._wakeup()
        return min(at, a.quiet) if a.state == M.ACCEPTOR_SILENT else at

    def _wakeup(self) -> int:
        # The same without the end of the silence.
        log = self.log
        e, c, r = log.machines.election, log.machines.coordinator, log.reign
        if c.state != M.COORDINATOR_IDLE:
            return min(c.deadline, c.resend)
        if r.state != M.REIGN_IDLE:
            boosts = log.may_propose() and not log.stall.lasts() and not log.rooms.cramped()
            return min(r.beat, log.machines.boost.at) if boosts else r.beat
        if e.state == M.ELECTION_ASKING:
            return e.deadline
        if log.acceptor.state == M.ACCEPTOR_MUTE:
            return log.now + 2 * log.beat_us
        if log.stall.lasts():
            return log.now + log.stall.limit  # the disk answers before that, or the next check waits as well
        return M.election_due(log.machines)


STALL_US_MIN = 1_000_000  # the disk hangs if a write group takes longer than this, and than STALL_LEASES
STALL_LEASES = 4


class Stall:
    """The watch over one replica's disk."""

    def __init__(self, log: "PaxosLog", lease_us: int) -> None:
        self.log = log
        self.limit = max(STALL_US_MIN, STALL_LEASES * lease_us)
        self.since = 0  # when the group under way was handed to the disk ...
        self.acked: list[int] = []  # ... and the instances that peers had acknowledged then
        self.sync_us = 0  # how long a group takes until it is durable, smoothed

    def begin(self) -> None:
        """Note that a group is handed to the disk."""
        self.since = self.log.now
        self.acked = self.log.reign.acked.copy()

    def end(self) -> None:
        """Note that the group is durable."""
        took = self.log.now - self.since
        # One write that takes long, as on a machine that was asleep, says little about the next ones.
        self.sync_us = (3 * self.sync_us + min(took, 2 * self.sync_us + 1000)) // 4 if self.sync_us else took

    def lasts(self) -> bool:
        """Return whether the disk hangs."""
        return bool(self.log.disk.writing) and self.log.now > self.since + self.limit

    def watch(self) -> None:
        """End this replica's mastership if its disk hangs and a majority can do without it."""
        if self.log.reign.state == M.REIGN_IDLE or not self.lasts():
            return
        acked = self.log.reign.acked
        moved = sum(acked[peer] > self.acked[peer] for peer in self.log.others)
        if moved >= self.log.quorum:
            self.log.events.raise_event(M.M_STALLED)
            self.log.events.apply_chosen()  # clients that wait for the master get their replies now
