"""The clocks of a replica: boot time, log time, and the master's clock (docs/internals/protocol.md, "Time")."""

from collections.abc import Callable

from ...spec.limits import CLOCK_BOUND_MS, CLOCK_NEAR_MS, FAR_MS, SHOWN_AHEAD_MS


class Clock:
    """The times that the parts of a replica share."""

    def __init__(self) -> None:
        self.now = 0  # us since boot
        self.wall = 0  # the log time that an election now would go on with, by the clocks of this replica
        self.time_ms = 0  # log time: the maximum over all applied log entries
        self.sealed_ms = 0  # the time of the last batch sealed here
        self.base_ms = 0  # the clock's reading at `base_us`; 0: it has not begun
        self.base_us = 0  # a time since boot, at whose rate the clock advances
        self.refused_ms = 0  # how far ahead the wall clock of a replica was that the new master did not trust
        self.number = 0  # of the master whose clock this is; 0: of none
        self.lag_ms = 0  # by how much the clock may have begun too early, as its epoch's entry says
        self.is_relied_on = False  # a client may count on the clock's pace, so it must not catch up
        self.is_used = False  # whether the master's clock was copied or has served; if not, elections ignore it
        self.is_held: Callable[[], bool] = lambda: False  # whether FPL.FOLLOW holds the log time

    def begin(self, walls: list[int], quorum: int, lag_ms: int = 0, opened: int = 0) -> None:
        """Start the master's clock; `walls` has the wall clock of each replica that promised, this one included.

        The last master began at the number `opened`, and its clock may have lagged by `lag_ms`. Without a copy of that
        clock, only the time beyond the lag has surely passed.
        """
        agreed = sorted(walls, reverse=True)[quorum - 1]  # the clocks of a majority have reached this
        has_copy = self.number > 0 and self.number >= opened
        wall = self.wall if has_copy else self.wall - lag_ms
        self.base_ms = max(self.time_ms, wall if wall <= agreed else min(wall, agreed + CLOCK_BOUND_MS))
        self.base_us = self.now
        ahead_ms = max(walls) - self.base_ms  # or a little more, since a promise is old when it arrives
        self.refused_ms = max(0, ahead_ms - CLOCK_BOUND_MS)
        own_ms = ahead_ms + CLOCK_BOUND_MS if ahead_ms > CLOCK_NEAR_MS else 0
        lost_ms = max(wall - self.base_ms, 0) if lag_ms else 0  # against the copy
        self.lag_ms = min(max(lag_ms + lost_ms, own_ms) if has_copy else lag_ms + own_ms, FAR_MS - 1)
        self.number = 0  # the clock belongs to no master until this one serves
        self.is_relied_on |= lag_ms > 0  # no log shows what clients have read under an earlier master
        self.sealed_ms = 0

    def pass_log_time(self) -> None:
        """Move the clock of a new master up to the entries that it has taken over, or the time would stand still."""
        if (behind_ms := self.time_ms - self.steady_ms()) > CLOCK_NEAR_MS:
            self.base_ms += behind_ms

    def read_wall(self, wall_ms: int, ignores_steps: bool) -> None:
        """Take the wall clock, less the clock offset. Against the clock of the last master, a step shows."""
        has_stepped = ignores_steps and self.base_ms and abs(wall_ms - self.steady_ms()) > CLOCK_NEAR_MS
        self.wall = self.steady_ms() if has_stepped else wall_ms

    def steady_ms(self) -> int:
        """Return the master's clock, which goes on after its mastership, also at the replicas that have copied it."""
        return self.base_ms - (self.base_us - self.now) // 1000

    def master_ms(self) -> int:
        """Return the log time at which a batch takes effect that is sealed now."""
        return self.time_ms if self.is_held() else self.stamp_ms()

    def stamp_ms(self) -> int:
        """Return the time for a batch that is sealed now; it is never earlier than that of a log entry.

        It rounds up, because the wall clock at its start was cut to milliseconds. Otherwise a client that sets a
        deadline by that wall clock could see a TTL that is too long.
        """
        return max(self.sealed_ms, self.time_ms, self.steady_ms())

    def ahead_ms(self) -> int:
        """Return how far the master's clock is at most ahead of the time since boot, both rounded down."""
        return self.base_ms - self.base_us // 1000 + 1

    def shown_ms(self) -> int:
        """Return the time for TTLs in an immediate read: no later than a new master assumes that reads have shown."""
        return min(self.master_ms(), self.time_ms + SHOWN_AHEAD_MS)
