"""Faults at random times, at the plan's rates, until the world heals."""

from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING

from ..checks import trace as t
from ..checks.outcome import Happened
from . import KINDS
from .context import FaultContext

if TYPE_CHECKING:
    from ..cell.world import World


class Schedule:
    """The faults of one world. Each kind has its own times, and each fault its own choices."""

    def __init__(self, world: World, takes: Callable[[str], bool] | None = None) -> None:
        """Prepare the faults; `takes` decides by its name whether a fault happens. By default all do."""
        self.world = world
        self.takes = takes if takes is not None else lambda name: True
        self._numbers = dict.fromkeys(world.plan.faults, 0)
        self._times = {kind: Random(f"{world.seed} {kind}") for kind in world.plan.faults}

    def start(self) -> None:
        """Schedule the first fault of each kind."""
        for kind in self.world.plan.faults:
            self._arrange(kind)

    def _arrange(self, kind: str) -> None:
        mean = self.world.plan.faults[kind]
        self.world.after(int(self._times[kind].expovariate(1 / mean)), self._fire, kind)

    def _fire(self, kind: str) -> None:
        world = self.world
        if not world.faulty:
            return
        name = f"{kind}#{self._numbers[kind]}"
        self._numbers[kind] += 1
        self._arrange(kind)
        if not self.takes(name):
            return
        what = KINDS[kind](FaultContext(world, name))
        if what is not None:
            world.count(kind)
            self.note(name, what)

    def note(self, name: str, what: str) -> None:
        """Record a fault that happened now."""
        now = self.world.now
        self.world.happened.append(Happened(now, name, what))
        self.world.trace.event(now, 0, t.FAULT, 0, 0, f"{name} {what}".encode())
