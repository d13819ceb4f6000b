"""Keeps the steps of wall clocks out of the log time (docs/internals/protocol.md, "Time").

Each replica copies the master's clock, so that a successor can go on with it. The master logs the clock offset, by
which clients see the time of a majority's wall clocks. Both take their readings from the facts about health.

After all replicas have stopped, nobody has a copy, and a slow wall clock can make the master's clock begin too early.
That lag is no step: the master makes it up as soon as it knows that a majority's clocks are further. But once a client
relies on the lagging clock, or the master changes, the lag becomes an offset: a lock must never end early.

A fast wall clock at that time would expire keys. So soon after a boot, a replica whose clock is not synchronised stays
out of elections, until it has a copy or a master. The wait is bounded, since some machines never synchronise.

A replica takes its copy from the master, or from a peer that has a later master's. A copy lags by its way, which is at
most a round trip. If the replica's wall clock fits that span, it tells how long the way took; otherwise the copy keeps
its lag. A winner that never served has no copy from that election: no client has used its clock, which could hide a
lag. A replica that finds a majority's clocks ahead of its own before the first election takes their time as its copy,
so that no lag arises.

A wall clock may differ from the copy by the same 0.1 s at which the master logs an offset. With a wider bound, each
election of a replica with a fast clock would take its error off all deadlines once more. A reading is uncertain by its
round trip, and only what is sure counts. An offset ends a batch, so no script in that has run with another one.

The bound of a lag is how far the latest clock among the master's promises is ahead, plus a second for its way. The
master catches up, with no entry in flight, if a majority is ahead within that bound, and a clock that has never stepped
agrees with it.

The epoch's entry has the bound if a promise shows a clock that is over 0.1 s ahead of the master's, and the state keeps
it. The first epoch of a new or raised cell begins at a level without that field. So it gets an OP_CLOCK with the bound,
and no batch follows until that is applied. The next offset removes the bound, so that offset waits while a missing
voter could put a majority's clocks more than a second beyond it. If a majority's clocks are not ahead, the master logs
the present offset again.

Catching up keeps the offset. Keys expire only by entries, so a sub-lease with an older horizon shows no key that has
expired. But it would shorten each deadline and lengthen each idle time that was counted from the lagging clock. So a
client's write, a script, and a read that shows a time to live or an idle time end the right to catch up. So does the
end of the mastership, since no successor knows what clients have read.

A successor must not count the lag as downtime either. So a later master without a copy takes the bound off its wall
clock. Each ACCEPT of a client's write has a commit index beyond the epoch's entry, so a master that takes over such a
write has applied the bound.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from ..interfaces import Status
from ..spec.cluster import PHASE_LOADING
from ..spec.limits import CLOCK_NEAR_MS, FAR_MS
from .context import Context
from .facts import Facts
from .tolerance import CLOCK_APART_MS

ROUND_TRIP_US_MAX = 500 * CLOCK_APART_MS  # a reading that took longer could pass for a step
NEAR_MS = CLOCK_NEAR_MS


class Lag(NamedTuple):
    """The master's clock has begun without a copy, perhaps at too early a time."""

    most_ms: int
    epoch: int  # in which it began


class _Reading(NamedTuple):
    """At `at_us`, a wall clock showed `wall_ms`, or up to `error_ms` more."""

    at_us: int
    wall_ms: int
    error_ms: int = 0


class _Wall(NamedTuple):
    """The readings of the wall clock of one process. Only the last one counts, or separate glitches would add up."""

    process: int
    first: _Reading  # this shows what the clock would say if it had never stepped
    last: _Reading


class Timekeeper:
    """Tracks the master's clock, and at the master makes the cell's time follow a majority of the wall clocks."""

    def __init__(self, context: Context) -> None:
        self._context, self._replica = context, context.replica
        self.number = 0  # of the master whose clock this replica has
        self.lag: Lag | None = None  # that this replica may make up, as the master of that epoch
        self._first = _Reading(context.runtime.boot_us(), context.runtime.wall_ms())  # of this replica's wall clock
        self._walls: dict[int, _Wall] = {}  # by peer
        self._off_since: int | None = None
        self._is_unsynchronised: Callable[[], bool] | None = None  # while this replica waits for its wall clock

    @property
    def awaits_clock(self) -> bool:
        """Whether this replica stays out of elections, since its wall clock may be wrong."""
        return self._is_unsynchronised is not None

    def await_clock(self, is_unsynchronised: Callable[[], bool]) -> None:
        """Stay out of elections for as long as the wall clock is in doubt. Call this before the first turn."""
        if self._replica.highest() and self._is_booting() and is_unsynchronised():
            self._is_unsynchronised = is_unsynchronised
            self._replica.abstain(True)
            self._context.log.warning(
                "the clock is not synchronised, and a wrong one would expire keys: this replica waits for that, or for "
                "a master, before it votes", seconds_after_boot=self._context.limits.boot_s)

    def _is_booting(self) -> bool:
        return self._context.runtime.boot_us() < self._context.limits.boot_s * 1e6

    def _end_wait(self, status: Status, now: int) -> None:
        if self._is_unsynchronised is None:
            return
        if self.number or status["master"]:
            reason = "the cell has had a master"
        elif not self._is_unsynchronised():
            reason = "the clock is synchronised"
        elif not self._is_booting():
            reason = "the clock is still not synchronised"
        else:
            return
        self._is_unsynchronised, self._first = None, _Reading(now, self._context.runtime.wall_ms())
        self._replica.abstain(False)
        self._context.touch()
        self._context.log.info("this replica waits for its clock no longer", reason=reason)

    def clock_ms(self, now: int) -> int:
        """Return the master's clock as this replica has it; 0: it has none."""
        clock = self._replica.cell_clock()
        return clock.base_ms + (now - clock.base_us) // 1000 if self.number else 0

    def is_settled(self) -> bool:
        """Return whether the last `look` has left nothing to do for the next one."""
        return self.lag is None and self._off_since is None

    def on_facts(self, facts: Facts, now: int, round_trip_us: int) -> None:
        """Take the facts of a peer as they arrive."""
        if round_trip_us > ROUND_TRIP_US_MAX:
            return
        reading, known = _Reading(now, facts.wall_ms, max(round_trip_us, 0) // 1000), self._walls.get(facts.id)
        first = known.first if known and known.process == facts.process else reading
        if not facts.awaits_clock:
            self._walls[facts.id] = _Wall(facts.process, first, reading)
        if not self.number and not facts.clock_number and not self.awaits_clock:
            self._borrow_time(now)
        # A copy lags by its way here, so replicas must not keep copying each other's.
        is_same = facts.clock_number == self.number and facts.reign is not None
        if not (is_same or facts.clock_number > self.number) or not 0 < facts.clock_ms < FAR_MS - CLOCK_APART_MS:
            return
        # A frame that was held up must not spoil a better copy.
        is_outdone = is_same and 0 < self.clock_ms(now) - facts.clock_ms <= reading.error_ms
        arrived_ms = self._arrived_ms(facts.clock_ms, reading.error_ms)
        if is_outdone or self._replica.copy_clock(arrived_ms, now, facts.clock_number):
            self.number = facts.clock_number

    def _arrived_ms(self, sent_ms: int, way_ms_max: int) -> int:
        # Returns what the master's clock reads on arrival. If the way explains how far this replica's wall clock is
        # ahead, that clock tells how long the way took. Otherwise the core would take a right clock for a step.
        ahead_ms = self._context.runtime.wall_ms() - self._replica.cell_clock().offset_ms - sent_ms
        return sent_ms + min(ahead_ms, way_ms_max) if 0 < ahead_ms <= way_ms_max + NEAR_MS else sent_ms

    def _borrow_time(self, now: int) -> None:
        # Before the first election, a replica whose clock is slow goes by a majority of the others, so no lag arises.
        voters = {id for id, seat in self._context.roster.seats.items() if seat.is_voter}
        since, quorum = now - self._context.limits.facts_age_s * 1e6, len(voters) // 2 + 1
        readings = (wall.last for id, wall in self._walls.items() if id in voters and wall.last.at_us > since)
        times = sorted(reading.wall_ms + (now - reading.at_us) // 1000 for reading in readings)
        if len(times) >= quorum and times[-quorum] > self._context.runtime.wall_ms() + NEAR_MS:
            if 0 < (time_ms := times[-quorum] - self._replica.cell_clock().offset_ms) < FAR_MS - CLOCK_APART_MS:
                self._replica.copy_clock(time_ms, now)

    def look(self, status: Status, now: int) -> None:
        """As the master, make up a lag at once, and change the offset once it has been wrong for a while."""
        self._end_wait(status, now)
        if status["serving"]:
            if not self.number:  # up to the latest time that a promise has shown, which was old when it came
                self.lag = Lag(status["clock_refused_ms"] + 2 * CLOCK_APART_MS, status["epoch"])
            self.number = status["sequence_number"]
        if not status["serving"]:
            self._off_since = None
            return
        walls, present = self._fresh_walls(status, now), status["clock_offset_ms"]
        is_confirmed = sum(self._offset(wall.last) <= present + NEAR_MS for wall in walls) >= status["quorum"]
        if is_confirmed or status["clock_relied_on"] or self.lag and self.lag.epoch != status["epoch"]:
            self.lag = None
        offset_ms = self._wanted(walls, status["quorum"], present)
        if offset_ms is not None and self._is_lag(walls, offset_ms, present):
            self._advance(offset_ms - present)
            return
        if offset_ms is not None and status["clock_lag_ms"] and not self._covers_lag(walls, status, offset_ms):
            self._off_since = None
        elif offset_ms is None:
            self._off_since = None
            if is_confirmed and status["clock_lag_ms"] and not status["disk_full"]:
                self._log_offset(present)  # so that the next master counts all downtime again
        elif self._off_since is None:
            self._off_since = now
        elif self._replica.cluster_state().phase == PHASE_LOADING:
            return  # a move keeps the offset meanwhile, and a witness, which knows of no move, would change its own
        elif now >= self._off_since + self._context.limits.clock_s * 1e6 and not status["disk_full"]:
            self._off_since, self.lag = None, None
            self._context.log.warning(
                "the clocks of a majority differ from the cell's time: it follows them, and keys keep the time that "
                "they have left",
                seconds=(offset_ms - present) / 1000)
            self._log_offset(offset_ms)

    def _covers_lag(self, walls: Sequence[_Wall], status: Status, offset_ms: int) -> bool:
        # An offset removes the logged bound of the lag. So a voter that is missing must not be able to show much more.
        voters = sum(seat.is_voter for seat in self._context.roster.seats.values())
        near = sum(self._offset(wall.last) <= offset_ms + CLOCK_APART_MS for wall in walls)
        return near >= status["quorum"] or len(walls) >= voters

    def _log_offset(self, offset_ms: int) -> None:
        self._replica.propose_offset(offset_ms)
        self._context.touch()

    def _is_lag(self, walls: Sequence[_Wall], offset_ms: int, present: int) -> bool:
        # A clock that has never stepped must vouch for the later time, or a step would shorten times to live.
        is_vouched = any(-NEAR_MS <= self._offset(wall.first) - offset_ms <= CLOCK_APART_MS for wall in walls)
        return self.lag is not None and is_vouched and 0 < offset_ms - present <= self.lag.most_ms

    def _advance(self, ms: int) -> None:
        if self._replica.advance_clock(ms):  # with an entry in flight, the next look tries again
            self._off_since = None
            self._context.log.warning("the cell began with a slow clock: its time catches up", seconds=ms / 1000)
            self._context.touch()

    def _fresh_walls(self, status: Status, now: int) -> list[_Wall]:
        # Returns the clocks of the voters that the master hears, its own first.
        since = now - self._context.limits.facts_age_s * 1e6
        own = _Wall(0, self._first, _Reading(now, self._context.runtime.wall_ms()))
        return [own, *(wall for id, wall in self._walls.items() if id in status["heard"] and wall.last.at_us > since)]

    def _offset(self, reading: _Reading) -> int:
        # Returns the least clock offset by which the cell's time would be that of this wall clock.
        return reading.wall_ms - self.clock_ms(reading.at_us)

    def _wanted(self, walls: Sequence[_Wall], quorum: int, present: int) -> int | None:
        # Returns how far a majority is surely off to one side of the present offset; None if none is.
        if len(walls) < quorum:
            return None
        least = sorted(self._offset(wall.last) for wall in walls)[-quorum]
        most = sorted(self._offset(wall.last) + wall.last.error_ms for wall in walls)[quorum - 1]
        if least <= present + NEAR_MS and most >= present - NEAR_MS:
            return None
        agreed = least if least > present + NEAR_MS else most
        if max(abs(agreed), self.clock_ms(walls[0].last.at_us) + agreed - present) >= FAR_MS - NEAR_MS:
            return None
        return next((exact for exact in (0, self._offset(walls[0].last)) if abs(agreed - exact) < NEAR_MS // 2), agreed)
