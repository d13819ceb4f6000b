"""Finds large deletions by replaying a cell's log, so the replicas do nothing for it while they serve.

A deletion is a flush, or a run of entries over which the data shrinks. Expiry, eviction and moving slots don't count.
The rules are in core/api/losses.pyx.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple

from ..._core import LOSS_RULES, Losses
from ...disk.tools.past import Gap, Replay
from ...disk.tools.replay import Moment
from ...disk.tools.slots import MAP_KEY, Share
from ...spec.limits import USERS_AT
from .. import feedback
from .files import Unreadable
from .history import History, Start

LARGE_KEYS = 1000
SHARE, SHARE_KEYS, SHARE_BYTES, PAUSE_MS, JUMP, JUMP_MS = LOSS_RULES
FOUND_MAX = 100  # the largest ones stay


class Amount(NamedTuple):
    """An amount of data."""

    keys: int
    size: int  # in a snapshot


@dataclass(slots=True)
class Deletion:
    """A flush, or a run of entries."""

    instance: int  # of its first entry
    time_ms: int
    ended_ms: int
    had: Amount  # before it
    lost: Amount
    command: str = ""  # of a flush
    database: int | None = None  # of FLUSHDB
    entries: tuple[int, int] | None = None  # the first and the last that delete its keys; None: only values shrank


class Runs:
    """Joins the losses of single entries to deletions, and keeps the large ones."""

    def __init__(self, large_keys: int = LARGE_KEYS, wall_ms: Callable[[int], int] = int) -> None:
        self.found: list[Deletion] = []  # after `end`
        self.omitted = 0  # beyond FOUND_MAX
        self.losses, self._wall_ms = Losses(large_keys), wall_ms

    def add(self, step: Deletion) -> None:
        """Take the next entry. If it adds data, its loss is negative."""
        flushed = bool(step.command) << (step.database or 0)
        self.losses.add(step.instance, step.time_ms, (*step.had,), (*step.lost,), flushed, step.command == "FLUSHALL")

    def end(self) -> None:
        """End the runs under way."""
        self.losses.end()
        found = sorted([*self.found, *map(self._deletion, self.losses.drain())], key=lambda one: -one.lost.size)
        self.found[:] = sorted(found[:FOUND_MAX], key=lambda one: one.instance)
        self.omitted += len(found) - len(self.found)

    def _deletion(self, loss: dict[str, Any]) -> Deletion:
        flushed, is_all = loss["flushed"], loss["is_all_flushed"]
        return Deletion(
            loss["instance"], self._wall_ms(loss["time_ms"]), self._wall_ms(loss["ended_ms"]), Amount(**loss["had"]),
            Amount(**loss["lost"]), "FLUSHALL" if is_all else "FLUSHDB" if flushed else "",
            flushed.bit_length() - 1 if flushed.bit_count() == 1 and not is_all else None,
            None if loss["is_shrinking"] else (loss["first"], loss["last"]))


class Search:
    """The deletions of a cell after a moment, the oldest first, with wall times."""

    def __init__(self, archive: History, since: Moment, large_keys: int = LARGE_KEYS) -> None:
        self.archive, self._since, self._runs = archive, archive.in_log_time(since), Runs(large_keys, archive.wall_ms)
        self.found = self._runs.found
        self.gaps: list[tuple[int, int]] = []  # the first and the last instance that no source has given
        before = [base.instance for *_, base in archive.starts if self._since.has(base.instance, base.time_ms)]
        self._seen = max(before, default=archive.oldest.instance)
        self._left = [*archive.starts]
        self.share: Share | None = None  # of its cluster, if a replay has reached the end

    def run(self) -> None:
        """Search up to the present. Where one source ends, go on with another."""
        committed = self.archive.committed
        while self._left and self._seen < committed:
            seen = self._seen
            start = min(self._left, key=lambda one: (one.base.instance > seen, abs(one.base.instance - seen)))
            self._left.remove(start)
            self._skip_to(start.base.instance)
            self._try(start)
        self._skip_to(committed)
        self._runs.end()
        if self._runs.omitted:
            feedback.warn(f"the {self._runs.omitted} smallest deletions are left out: see --since and --keys")

    def _skip_to(self, instance: int) -> None:
        if instance > self._seen:
            self.gaps.append((self._seen + 1, instance))
            self._seen = instance

    def _try(self, start: Start) -> None:
        try:
            with feedback.progress(size=True) as bar:
                self._follow(start.replay(bar))
        except (Gap, Unreadable) as error:
            feedback.warn(f"{start.replica}: {error}")
            reached = start._replace(base=start.base._replace(instance=self._seen - 1))
            self._left = [other for other in self._left if not other.is_no_better(reached, error)]

    def _follow(self, state: Replay) -> None:
        try:
            state.advance_to(Moment(self._seen))
            state.advance_to(self._since)
            state.replayer.watch(self._runs.losses)
            state.advance_to(Moment())
            self.share = Share(state.replica.get(MAP_KEY, USERS_AT) or b"")
        finally:
            self._seen = max(self._seen, state.instance)
