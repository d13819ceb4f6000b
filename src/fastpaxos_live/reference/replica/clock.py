"""The master's clock: how it begins and advances. docs/protocol.md, "Time", has the argument."""

CLOCK_BOUND_MS = 1000  # clocks that differ by less agree


class MasterClock:
    """The time that this replica would give a value that it seals."""

    __slots__ = ("base_ms", "base_us", "refused_ms")

    def __init__(self) -> None:
        self.base_ms = 0  # the clock showed this ...
        self.base_us = 0  # ... at this boot time, and advances at the rate of boot time
        self.refused_ms = 0  # by how much the clock of a replica that promised was ahead, and was not believed

    def begin(self, in_force: int, wall: int, walls: list[int], quorum: int, now: int) -> None:
        """Begin a mastership; `walls` has the wall clock of each replica that promised, this one included."""
        agreed = sorted(walls, reverse=True)[quorum - 1]  # the clocks of a majority have reached this
        self.base_ms = max(in_force, wall if wall <= agreed else min(wall, agreed + CLOCK_BOUND_MS))
        self.base_us = now
        self.refused_ms = max(0, max(walls) - self.base_ms - CLOCK_BOUND_MS)

    def at(self, now: int) -> int:
        """Return the clock's time (ms) at the boot time `now`, rounded up.

        The wall clock at the beginning was cut to milliseconds. Without rounding up, a client that sets a deadline by
        that clock could see more time left than there is.
        """
        return self.base_ms - (self.base_us - now) // 1000
