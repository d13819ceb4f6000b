"""The earlier states of one cell, wherever its files are: at its replicas (archive.py), or in an archive."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import NamedTuple

from ...codec.times import shifted
from ...disk.compaction import TIME_MAX
from ...disk.tools.past import BadBase, Gap, Replay, Source
from ...disk.tools.replay import Moment
from ...disk.undo import Base
from ...spec.limits import INSTANCE_MAX
from ...text import Address
from .. import feedback
from ..errors import CommandFailed
from ..words import time_text
from .files import Unreadable
from .room import Room


class Start(NamedTuple):
    """A base of one source."""

    replica: str  # the name of the source
    past: Source
    base: Base

    def replay(self, bar: feedback.Bar) -> Replay:
        """Load the base. Raises Gap, Unreadable, and CommandFailed if the memory is short."""
        task, room = bar.add_task(f"replaying the files of {self.replica}", total=None), Room(self.base.size)

        def progress(done: int, total: int) -> None:
            bar.update(task, completed=done, total=total)
            room.poll()

        return Replay(self.past, self.base, progress)

    def is_no_better(self, failed: Start, error: Exception) -> bool:
        """Return whether this would end at the same place of the same log as a start that has failed."""
        return self.past is failed.past and self.base <= failed.base and not isinstance(error, BadBase)


class History(ABC):
    """The bases of a cell, and the log after them. Its methods take and give wall times, and raise CommandFailed."""

    name: str  # of the cell
    cell_id: int
    address: Address | None = None  # of a replica, if the cell runs
    starts: list[Start]
    committed: int  # the last instance
    offset_ms: int  # the cell's present clock offset
    now_ms: int
    option = "--before"  # with which an error advises another time
    _shift_ms = 0  # from the times of the sources to wall times
    _troubles: list[str]  # why sources are missing

    @property
    def oldest(self) -> Base:
        return min(start.base for start in self.starts)

    def wall_ms(self, log_ms: int) -> int:
        """Return a time of a source as a wall time."""
        return shifted(log_ms, self._shift_ms)

    def in_log_time(self, moment: Moment) -> Moment:
        """Return the same moment with a time of the sources."""
        return moment if moment.time_ms == TIME_MAX else Moment(time_ms=max(0, moment.time_ms - self._shift_ms))

    @property
    def earliest_ms(self) -> int:
        """The earliest time before which the state is known; 0: all are."""
        return self.wall_ms(self.oldest.time_ms + 1) if self.oldest.instance else 0

    def check_reach(self, moment: Moment) -> None:
        """Fail unless the files seem to lead to that moment, and name the moments to which they do."""
        if self.committed < moment.instance < INSTANCE_MAX:
            raise self._too_late()
        if not self.in_log_time(moment).has(self.oldest.instance, self.oldest.time_ms):
            raise self._too_early()

    def _too_late(self) -> CommandFailed:
        return CommandFailed(f"the log of cell {self.name} ends with instance {self.committed}")

    @abstractmethod
    def _too_early(self) -> CommandFailed: ...

    @abstractmethod
    def _unreached(self, next_ms: int, troubles: list[str]) -> CommandFailed:
        """Return the error for a moment to which no start has led. `next_ms` follows the next base; 0: none does."""

    @abstractmethod
    def _passed_over(self, troubles: list[str]) -> None:
        """Take the failures of other starts, after one has succeeded."""

    def state_at(self, moment: Moment, then: Callable[[Replay], object] = lambda state: None) -> Replay:
        """Return the state at that moment, in this process's memory.

        `then` may advance it further. If that raises Gap or Unreadable, it runs again with another source.
        """
        until, troubles = self.in_log_time(moment), list[str]()
        starts = [start for start in self.starts if until.has(start.base.instance, start.base.time_ms)]
        left = sorted(starts, key=lambda start: -start.base.instance)
        while left:
            start = left.pop(0)
            try:
                state = self._replayed(start, moment, then)
            except (Gap, Unreadable) as error:
                troubles.append(f"{start.replica}: {error}")
                left = [other for other in left if not other.is_no_better(start, error)]
            else:
                self._passed_over(troubles)
                return state
        later = [start.base.time_ms + 1 for start in self.starts if start not in starts]
        raise self._unreached(self.wall_ms(min(later, default=0)), [*dict.fromkeys([*self._troubles, *troubles])])

    def _replayed(self, start: Start, moment: Moment, then: Callable[[Replay], object]) -> Replay:
        with feedback.progress(size=True) as bar:
            state = start.replay(bar)
            self.advance(state, moment)
            then(state)
        return state

    def advance(self, state: Replay, moment: Moment) -> None:
        """Move a state forward to that moment. Raises Gap, Unreadable."""
        if not state.advance_to(self.in_log_time(moment)) and state.instance < self.committed:
            time = time_text(self.wall_ms(state.time_ms))
            raise Gap(f"it has the log only up to instance {state.instance}, at {time}")
