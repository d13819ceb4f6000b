"""Code that the commands share: progress, and measurements during which the master stays the same."""

import statistics
import time
from collections.abc import Callable, Mapping, Sequence

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

from .errors import LoadError, is_of_failover
from .generator import Figures, joined

MOVES_MAX = 5  # attempts at a measurement, if the master changes during each
STEP_COLUMNS = 36
LINE_EVERY_S = 10.0


class Steps:
    """A progress bar on `console` that names the current step. A file or pipe gets a line now and then."""

    def __init__(self, total: int, console: Console) -> None:
        columns = (BarColumn(), MofNCompleteColumn(), TimeRemainingColumn())
        self._bar = Progress(TextColumn("{task.description}", markup=False), *columns, console=console, transient=True)
        self._task = self._bar.add_task("", total=total)
        self._printed_at = time.monotonic()

    def expect(self, more: int) -> None:
        """Correct the total: so many steps are still to come."""
        self._bar.update(self._task, total=self._bar.tasks[0].completed + more)

    def __call__(self, what: str) -> None:
        """Begin the next step."""
        task = self._bar.tasks[0]
        self._bar.update(self._task, advance=1, total=max(task.total or 0, task.completed + 1))
        self.rename(what)

    def rename(self, what: str) -> None:
        """Say how far the present step has come."""
        self._bar.update(self._task, description=f"{what:<{STEP_COLUMNS}}")
        if not self._bar.console.is_interactive and time.monotonic() > self._printed_at + LINE_EVERY_S:
            self._printed_at, task = time.monotonic(), self._bar.tasks[0]
            self._bar.console.out(f"step {task.completed:.0f} of {task.total:.0f}: {what}", highlight=False)

    def __enter__(self) -> Steps:
        self._bar.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._bar.stop()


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
