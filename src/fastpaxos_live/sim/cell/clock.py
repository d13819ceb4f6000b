"""The two clocks of a machine: one that counts from its boot, and the wall clock. Either may be wrong."""

from .environment import Environment

PPM = 1_000_000
WALL_MS = 1_700_000_000_000  # the wall clock when a run begins


class Clock:
    """They outlive the processes of their machine."""

    def __init__(self, world: Environment, drift_ppm: int, wall_offset_ms: int) -> None:
        self._world = world
        self.rate = PPM + drift_ppm  # ticks in a true second
        self.boot_offset = world.random.randrange(1, 1 << 40)
        self.stopped_at = 0  # true time; 0: it runs
        self.wall_ahead_ms = self.wall_behind_ms = 0  # the largest errors so far
        self.set_wall(wall_offset_ms)

    def boot_us(self) -> int:
        """Return the time since the boot (us)."""
        return self.boot_offset + (self.stopped_at or self._world.now) * self.rate // PPM

    def wall_ms(self) -> int:
        """Return the time of the wall clock (ms)."""
        wall = WALL_MS + self._world.now // 1000 + self.wall_offset_ms
        return wall if wall > 0 else 0  # no clock shows a time before 1970

    def set_wall(self, offset_ms: int) -> None:
        """Set by how much the wall clock is wrong from now on."""
        self.wall_offset_ms = offset_ms
        self.wall_ahead_ms = max(self.wall_ahead_ms, offset_ms)
        self.wall_behind_ms = max(self.wall_behind_ms, -offset_ms)

    def true_us(self, boot_us: int) -> int:
        """Return the true time at which the clock reaches `boot_us`."""
        return -(-(boot_us - self.boot_offset) * PPM // self.rate)

    def reading_at(self, true_us: int) -> int:
        """Return what the clock shows at that true time, if it runs."""
        return self.boot_offset + true_us * self.rate // PPM

    def set_drift(self, ppm: int) -> None:
        """Set the rate error from now on; the clock does not jump."""
        boot = self.boot_us()
        self.rate = PPM + ppm
        self.boot_offset = boot - (self.stopped_at or self._world.now) * self.rate // PPM

    def stop(self) -> None:
        """Stop until `resume`; the replica must not take a turn before."""
        self.stopped_at = self._world.now

    def resume(self, with_wall: bool = False) -> None:
        """Go on from where it stopped; `with_wall`: the wall clock has stood still, too."""
        if self.stopped_at:
            lost_us = self._world.now - self.stopped_at
            self.boot_offset -= lost_us * self.rate // PPM
            self.wall_behind_ms += lost_us // 1000 + 1  # its time, which goes on from there
            if with_wall:
                self.set_wall(self.wall_offset_ms - lost_us // 1000)
            self.stopped_at = 0

    def restart(self) -> None:
        """Begin again near 0, as after a loss of power."""
        self.stopped_at = 0
        self.boot_offset = self._world.random.randrange(1, 1 << 20) - self._world.now * self.rate // PPM
