"""A run of a cluster: slots move under load and faults. Then all settles, one more move succeeds, and all is read."""

from collections.abc import Callable
from functools import partial
from random import Random

from ...host.runtime import Task
from ..checks.excuses import Excuse
from .cells import Cells
from .clients import draw_clients
from .operator import Operator, unsettled

_TRIES = 30  # of the last move: the operator chooses at random


class Run:
    """The tasks of one run."""

    def __init__(self, cells: Cells, seed: int) -> None:
        random, self._cells = Random(f"{seed} cluster"), cells
        cells.joined.append(cells.all[0])
        self._operators = [Operator(cells, f"{seed} operator {number}") for number in range(random.randint(1, 3))]
        self._clients = draw_clients(cells, random)
        think_s = cells.all[0].plan.lease_us / 1e6 * random.choice((0.2, 1, 2)) * len(self._operators)
        self._tasks = [
            cells.spawn(self._operators[0].join), *(cells.spawn(partial(one.run, think_s)) for one in self._operators),
            *(cells.spawn(client.run) for client in self._clients)]
        cells.spawn(self._operators[0].introduce)
        self._last: Task | None = None
        self._has_moved = False

    def missing(self, has_right_clocks: Callable[[], bool]) -> str | None:
        """Return what the run still waits for, once the load has ended."""
        if busy := [number for number, task in enumerate(self._tasks) if not task.ended.is_set]:
            return f"tasks {busy} of operators and clients wait; {unsettled(self._cells)}"
        if problem := unsettled(self._cells):
            return problem
        if self._last is None:
            self._last = self._cells.spawn(self._finish)
        if not self._last.ended.is_set:
            return "the last move or the last reads wait"
        if not self._has_moved:
            if has_right_clocks():
                return f"no move succeeds: {self._operators[0].error}"
            self._cells.all[0].outcome.excuses.add(Excuse.WRONG_CLOCKS)
        return None

    async def _finish(self) -> None:
        for _ in range(_TRIES):
            self._has_moved = self._has_moved or await self._operators[0].move()
        for client in self._clients:
            await client.finish()
