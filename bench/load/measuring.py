"""Code that the commands share: progress, and measurements during which the master stays the same."""

import statistics
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence

from rich.console import Console
from rich.progress import BarColumn, Progress, TextColumn

from .errors import LoadError, is_of_failover
from .generator import Figures, joined

MOVES_MAX = 5  # attempts at a measurement, if the master changes during each
STEP_COLUMNS = 36
LINE_EVERY_S = 10.0
PACE_STEPS = 40
STEP_MIN_S = 0.001  # a shorter step was skipped, and says nothing about the pace


class Steps:
    """A progress bar on `console` with the current step and the time left. A file or pipe gets a line now and then.

    Runs correct their number of steps as they go, so it is not shown. The time left follows the latest steps' pace.
    """

    def __init__(self, total: int, console: Console) -> None:
        self.later_s = 0.0  # that the run will take after the steps that are expected
        columns = TextColumn("{task.description}", markup=False), BarColumn(), TextColumn("{task.fields[left]}")
        self._bar = Progress(*columns, console=console, transient=True)
        self._task = self._bar.add_task("", left="")
        self._begun, self._to_come = 0, total
        self._took_s: deque[float] = deque(maxlen=PACE_STEPS)
        self._began_at = self._step_at = self._printed_at = time.monotonic()

    def expect(self, more: int, each_s: float = 0.0) -> None:
        """Say how many steps are still to come, and how long each takes if they are unlike the last ones."""
        self._to_come = more
        if each_s:
            self._took_s.clear()
            self._took_s.append(each_s)
            self._step_at = time.monotonic()

    def __call__(self, what: str) -> None:
        """Begin the next step."""
        now = time.monotonic()
        if self._begun and now - self._step_at > STEP_MIN_S:
            self._took_s.append(now - self._step_at)
        self._begun, self._to_come, self._step_at = self._begun + 1, max(0, self._to_come - 1), now
        self.rename(what)

    def left_s(self) -> float | None:
        """Return about how long the rest of the run takes; None before any step has ended."""
        if not self._took_s:
            return None
        pace_s = statistics.fmean(self._took_s)
        return max(0.0, pace_s - (time.monotonic() - self._step_at)) + self._to_come * pace_s + self.later_s

    def rename(self, what: str) -> None:
        """Say how far the present step has come."""
        now, left_s = time.monotonic(), self.left_s()
        left = "" if left_s is None else f"about {_time_text(left_s)} left"
        self._bar.update(self._task, description=f"{what:<{STEP_COLUMNS}}", left=left)
        if left_s is not None:
            self._bar.update(self._task, completed=now - self._began_at, total=now - self._began_at + left_s + 1)
        if not self._bar.console.is_interactive and now > self._printed_at + LINE_EVERY_S:
            self._printed_at = now
            self._bar.console.out(f"step {self._begun}: {what}" + f"; {left}" * bool(left), highlight=False)

    def __enter__(self) -> Steps:
        self._bar.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._bar.stop()


def _time_text(seconds: float) -> str:
    return f"{seconds / 60:.0f} min" if seconds >= 115 else f"{max(10, round(seconds, -1)):.0f} s"


def medians(runs: Sequence[Mapping[str, float]]) -> dict[str, float]:
    """Return the median of each figure; all runs have the same figures.

    If they have their histograms, the percentiles and counts are those of all requests: a median would drop a stall.
    """
    found = {key: statistics.median(run[key] for run in runs) for key in runs[0]}
    if len(parts := [run.measured for run in runs if isinstance(run, Figures)]) == len(runs):
        whole = joined(parts).figures()
        found |= {key: whole[key] for key in found.keys() & whole.keys() - {"rps"}}
    return found


def steady[T](name: str, port: Callable[[], int], measure: Callable[[int], T], attempts: int = MOVES_MAX) -> T:
    """Return the result of `measure` at the master's port, if the master was the same before and after.

    Another replica would only forward requests. Raises LoadError, also when the master changes each time.
    """
    trouble = ""
    for _ in range(attempts):
        master = port()
        try:
            found = measure(master)
        except LoadError as error:
            if not is_of_failover(error):
                raise
            trouble = f" (last: {error})"
            continue
        if port() == master:
            return found
    raise LoadError(f"{name}: the master changed in each of {attempts} measurements{trouble}")
