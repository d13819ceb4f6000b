"""Random draws that depend only on a seed and their own name.

A new draw, or a new field of a plan, leaves all other draws as they are. So a change of the plans changes only the runs
that it concerns.
"""

from collections.abc import Callable, Iterable
from functools import wraps
from random import Random

from ..cell.plan import Plan


class Draws:
    """A random stream for each name. The same name gives the same stream again, from its beginning."""

    def __init__(self, seed: int) -> None:
        self._seed = seed

    def __getitem__(self, name: str) -> Random:
        return Random(f"{self._seed} {name}")

    def happens(self, name: str, probability: float) -> bool:
        """Return True with that probability."""
        return self[name].random() < probability

    def one_of(self, name: str, kinds: Iterable[str]) -> str:
        """Return one of the kinds. One more kind changes only the results that it becomes."""
        return min(kinds, key=lambda kind: self[f"{name} {kind}"].random())


def by_name(draw: Callable[[Draws], Plan]) -> Callable[[Random | Draws], Plan]:
    """Let a plan's function take a `Random`, which seeds its draws, or the draws of a plan that builds on it."""

    @wraps(draw)
    def seeded(random: Random | Draws) -> Plan:
        return draw(random if isinstance(random, Draws) else Draws(random.getrandbits(64)))

    return seeded
