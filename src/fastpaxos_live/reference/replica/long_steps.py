"""Long steps: the master announces a request that exceeds an ordinary step, so that nobody takes it for dead.

A long step lasts from its announcement until a majority has applied its entry. docs/internals/scripts.md says why it is
safe.

1. The request has exceeded an ordinary step. It stays unanswered, and the batch before it is proposed.
2. When all entries are applied, the master sends BUSY, which announces `busy_ms_max` plus the election timeout.
3. In the next turn, when that has left, the request runs as the first of its batch. BUSY is repeated before its entry,
   and then with each heartbeat.
4. The step ends, by BUSY with 0, when a majority has the entry, and answers a heartbeat that was sent after the master
   applied it. The next long step waits as long as this one took.

Meanwhile the followers keep forwarding. The master hears its own BUSY, so it neither resigns nor boosts, and its last
write does not count as stalled. A broken connection, a RELEASE or the master's own pre-vote ends the wait at once. A
master that gets no answers stops repeating BUSY after three times the announced time.

A successor that has heard BUSY, but not its end, may inherit the entry. So it goes on with step 3 while it takes over.
A successor that has restarted meanwhile, or that must fetch the entry because it is chosen, applies it unannounced,
which may cost another election. A hand-over that meets a long step may time out.
"""

from ...spec.limits import INSTANCE_MAX, SPAN_US_MAX
from ...spec.operations import COST_CLOCKED_TIMES, COST_LONG_TIMES, SCRIPT_COST_MAX
from ..log.paxos import PaxosLog
from .clock import Clock

NONE, ANNOUNCED, READY, APPLYING = range(4)  # the phases. The two in the middle last for a turn each
STAGES = 3  # that may each take as long as the run: the run, and applying its entry at the master and at the followers


class LongSteps:
    """Those of one replica."""

    def __init__(self, config: dict, clock: Clock, log: PaxosLog) -> None:
        self._clock, self._log, self._beat_us = clock, log, config["beat_us"]
        self.cost_max = config.get("step_cost_max", SCRIPT_COST_MAX)  # of an ordinary step
        self.us_max = config.get("busy_us_max", 0)  # of the run in a long one
        times = COST_CLOCKED_TIMES if config.get("interpreter", {}).get("clock") else COST_LONG_TIMES
        self.long_cost_max = times * 1000 * self.us_max
        # A command may begin just before the time is up, and the request may have to be undone.
        self._wait_us = min(self.us_max + max(config.get("patience_us", 0), config["lease_us"]), SPAN_US_MAX)
        self.phase = NONE
        self.count = 0  # runs so far
        self._has_run = False  # its request has run here, so that is not what may end this master
        self._begun_at = self._renew_at = self._rests_until = 0
        self._instance = 0  # of its entry, from the turn after the run on
        self._applied_at = 0  # when that entry was applied here

    def are_possible(self) -> bool:
        return 1000 * self.us_max > self.cost_max

    def must_wait(self) -> bool:
        """Return whether the last one is not over, or the other requests have not had as much time since."""
        return self.phase == APPLYING or self._clock.now < self._rests_until

    def announce(self) -> None:
        """Begin one. The request may run in the next turn, when the announcement has left."""
        self.phase, self._begun_at, self._has_run = ANNOUNCED, self._clock.now, False
        self._renew()

    def note_run(self) -> None:
        """Note that the request has run, before its entry is proposed."""
        self.count, self._has_run = self.count + 1, True
        self._await_entry()

    def turn(self) -> None:
        """Begin a turn, before any timer sees how much time has passed."""
        if not self._log.leads():
            self.phase = NONE
        elif self.phase == ANNOUNCED:
            self.phase = READY
        elif self.phase == READY:  # something has come between
            self._end()
        elif self.phase == APPLYING:
            self._follow_entry()

    def inherit(self) -> None:
        """End a turn. A successor goes on with an unfinished step: BUSY must leave with the entry that it proposes."""
        if self.phase != APPLYING and self._log.inherits_long_step() and self.are_possible():
            self._begun_at, self._has_run = self._clock.now, False
            self._await_entry()

    def wakeup(self) -> int:
        """Return when `turn` has something to do, or a request that has waited may go on."""
        if self.phase in (ANNOUNCED, READY):
            return 0
        if self.phase == APPLYING:
            return self._renew_at
        return self._rests_until if self._clock.now < self._rests_until else INSTANCE_MAX

    def _await_entry(self) -> None:
        self.phase, self._instance, self._applied_at = APPLYING, 0, 0
        self._renew()

    def _follow_entry(self) -> None:
        log, now = self._log, self._clock.now
        if not self._instance and log.serving():  # before that, it may not have proposed all that it inherits
            self._instance = log.proposed()
        if not self._applied_at and 0 < self._instance <= log.applied():
            self._applied_at = now
        is_applied = self._applied_at and log.is_applied_by_majority(self._instance, self._applied_at)
        if is_applied or now >= self._begun_at + STAGES * self._wait_us:
            self._rests_until = now + min(now - self._begun_at, 2 * self.us_max)
            self._end()
        elif now >= self._renew_at:
            self._renew()

    def _renew(self) -> None:
        self._renew_at = self._clock.now + self._beat_us
        self._log.announce(self._wait_us, self._has_run)

    def _end(self) -> None:
        self.phase = NONE
        self._log.announce(0)
