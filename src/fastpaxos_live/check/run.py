"""Explorations in separate processes, and their results.

To merge equivalent states, the check drops messages that can no longer matter, clears variables that are written before
they are read, syncs at once if no crash can follow, and treats replicas that never run for election as interchangeable
(`world.pxi`). A planted bug that may void these arguments is explored without them.
"""

import signal
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field
from importlib import import_module
from multiprocessing import active_children, get_context
from time import monotonic
from typing import Any

from ..smc.compile import compile_files
from ..smc.ir import Unit
from ..spec import CONNECTION
from .chart import chart
from .connection import Exploration
from .moves import Exploration as MoveExploration
from .scopes import OF_CLUSTERS, ONE_CONNECTION, Scope

SECONDS_MAX = 3600.0


@dataclass(slots=True)
class Found:
    """The result for one scope. It is not complete if steps led out of the scope's bounds.

    It is `finished` if it is complete, or has explored all executions of a bounded scope's number of steps.
    """

    name: str
    states: int
    transitions: int
    depth: int
    complete: bool
    bounded: bool
    seconds: float
    violation: str
    chart: str
    rows: dict[str, int] = field(default_factory=dict)
    finished: bool = False


def explore(scope: Scope, seconds: float = SECONDS_MAX, mutant: int = 0, forget: bool = True) -> Found:
    """Explore one scope in this process. `mutant` is a position in mutants.scopes.MUTANTS, from 1, or 0 for none."""
    if scope == ONE_CONNECTION:
        return explore_connection(compile_files(CONNECTION), seconds)
    if scope in OF_CLUSTERS:
        return _explore_moves(scope, seconds)
    module: Any = import_module("..mutants._explore" if mutant else "._explore", __package__)
    explorer = module.Explorer({**scope.limits, "mutant": mutant, "sweep": int(forget)})
    begun = monotonic()
    depths: list[int] = []  # that were explored to their end
    explorer.run(seconds, report=lambda depth, states, transitions: depths.append(depth))
    took = monotonic() - begun
    finished = explorer.complete or not explorer.violation and scope.limits.get("steps") in depths
    text = chart(explorer.replay(explorer.way())) if explorer.violation else ""
    return Found(
        scope.name, explorer.states, explorer.transitions, explorer.depth, explorer.complete, scope.bounded,
        round(took, 2), explorer.violation or "", text, explorer.rows(), finished,
    )  # fmt: skip


def explore_connection(unit: Unit, seconds: float = SECONDS_MAX) -> Found:
    """Explore a connection whose machines are in this unit."""
    exploration = Exploration(unit)
    begun = monotonic()
    exploration.run(seconds)
    return Found(
        ONE_CONNECTION.name, len(exploration.came), exploration.transitions, exploration.depth, exploration.complete,
        ONE_CONNECTION.bounded, round(monotonic() - begun, 2), exploration.violation, exploration.chart,
        exploration.rows, exploration.complete,
    )  # fmt: skip


def _explore_moves(scope: Scope, seconds: float = SECONDS_MAX) -> Found:
    moves, begun = MoveExploration(scope.limits), monotonic()
    moves.run(seconds)
    return Found(
        scope.name, len(moves.came), moves.transitions, moves.depth, moves.complete, scope.bounded,
        round(monotonic() - begun, 2), moves.violation, moves.chart, finished=moves.complete)


def in_workers[T](
    jobs: int, work: Callable[..., T], *arguments: Iterable[object], tasks: int | None = 1
) -> Iterator[T]:
    """Do what `map` does, in worker processes. Each does at most `tasks` tasks, None: any number.

    An exception such as Ctrl-C ends them: an exploration hears no signal, and may take minutes.
    """
    with ProcessPoolExecutor(
        jobs, mp_context=get_context("spawn"), max_tasks_per_child=tasks, initializer=signal.signal,
        initargs=(signal.SIGINT, signal.SIG_IGN),
    ) as pool:
        # Not the pool's `map`, which cancels its futures first: the pool can't report the end of its workers to these.
        futures = [pool.submit(work, *each) for each in zip(*arguments, strict=True)]
        try:
            for future in futures:
                yield future.result()
        except BaseException:
            for process in active_children():
                process.terminate()
            raise


def explore_all(scopes: list[Scope], seconds: float, jobs: int) -> Iterator[Found]:
    """Explore these scopes in parallel and yield the results in order; `seconds` limits each bounded scope."""
    return in_workers(jobs, explore, scopes, [seconds if scope.bounded else SECONDS_MAX for scope in scopes])
