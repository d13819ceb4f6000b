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
