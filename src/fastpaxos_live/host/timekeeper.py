"""Keeps the steps of wall clocks out of the log time (docs/internals/protocol.md, "Time").

Each replica copies the master's clock, so that a successor can go on with it. The master logs the clock offset, by
which clients see the time of a majority's wall clocks. Both take their readings from the facts about health.
"""

from collections.abc import Collection
from typing import NamedTuple

from .._api import Status
from ..spec.levels import LEVEL_CLOCK_OFFSET
from ..spec.limits import FAR_MS
from .context import Context
from .facts import Facts
from .tolerance import CLOCK_APART_MS

ROUND_TRIP_US_MAX = 500 * CLOCK_APART_MS  # a reading that took longer could pass for a step
NEAR_MS = CLOCK_APART_MS // 10  # offsets that differ by less are the same, as far as readings can tell


class _Reading(NamedTuple):
    at_us: int
    wall_ms: int


class Timekeeper:
    """That of one process."""

    def __init__(self, context: Context) -> None:
        self._context, self._replica = context, context.replica
        self.number = 0  # of the master whose clock this replica has
        self._walls: dict[int, _Reading] = {}  # only the last one of each peer, or separate glitches would add up
        self._off_since: int | None = None

    def clock_ms(self, now: int) -> int:
        """Return the master's clock as this replica has it; 0: it has none."""
        clock = self._replica.cell_clock()
        return clock.base_ms + (now - clock.base_us) // 1000 if self.number else 0

    def on_facts(self, facts: Facts, now: int, round_trip_us: int) -> None:
        """Take the facts of a peer as they arrive."""
        if round_trip_us > ROUND_TRIP_US_MAX:
            return
        self._walls[facts.id] = _Reading(now, facts.wall_ms)
        # A copy lags by its way here, so replicas must not keep copying each other's.
        is_better = facts.clock_number > self.number or facts.clock_number == self.number and facts.reign is not None
        if is_better and 0 < facts.clock_ms < FAR_MS and self._replica.copy_clock(facts.clock_ms, now):
            self.number = facts.clock_number

    def look(self, status: Status, now: int) -> None:
        """As the master, change the offset once it has been wrong for a while."""
        if status["serving"]:
            self.number = status["sequence_number"]
        if (offset_ms := self._wanted(status, now)) is None:
            self._off_since = None
        elif self._off_since is None:
            self._off_since = now
        elif now >= self._off_since + self._context.limits.clock_s * 1e6 and not status["disk_full"]:
            self._off_since = None
            self._context.log.warning(
                "the clocks have stepped: the cell's time follows them, and keys keep the time that they have left",
                seconds=(offset_ms - status["clock_offset_ms"]) / 1000)
            self._replica.propose_offset(offset_ms)
            self._context.touch()

    def _wanted(self, status: Status, now: int) -> int | None:
        if not status["serving"] or self._replica.levels().current < LEVEL_CLOCK_OFFSET:
            return None
        context, since = self._context, now - self._context.limits.facts_age_s * 1e6
        own = context.runtime.wall_ms() - self.clock_ms(now)
        fresh = (wall for id, wall in self._walls.items() if id in status["heard"] and wall.at_us > since)
        offsets = [own, *(wall.wall_ms - self.clock_ms(wall.at_us) for wall in fresh)]
        agreed = _agreed(offsets, status["quorum"], status["clock_offset_ms"])
        if agreed is None or abs(agreed) >= FAR_MS - NEAR_MS:
            return None
        return next((exact for exact in (0, own) if abs(agreed - exact) < NEAR_MS), agreed)


def _agreed(offsets: Collection[int], quorum: int, present: int) -> int | None:
    # Returns how far a majority has moved to one side of the present offset; None if none has.
    if len(offsets) < quorum:
        return None
    ordered = sorted(offsets)
    if ordered[-quorum] > present + CLOCK_APART_MS:
        return ordered[-quorum]
    return ordered[quorum - 1] if ordered[quorum - 1] < present - CLOCK_APART_MS else None
