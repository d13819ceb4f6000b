"""A client whose transactions have another effect at each level, and are long enough to be forwarded in parts."""

from typing import TYPE_CHECKING

from ...spec.limits import REPLIES_BYTES_MAX
from ...spec.operations import HANDLED_BYTES_MAX, HANDLED_SHARE
from ..checks.requests import SHUFFLED, Kind, Parts, Request, _altered
from .clients import Client

if TYPE_CHECKING:
    from ..cell.world import World

KEY = b"rh"  # no other client uses it
LONG_SHARE = 0.3  # of the transactions


class HeavyClient(Client):
    """Makes the longest value, changes it so often that level 1 refuses that, and deletes it, in one MultiOp.

    So the store stays small. Level 1 counts the whole value twice for each change, and level 2 only for the first.
    """

    def __init__(self, world: "World", id: int) -> None:
        super().__init__(world, id)
        self.slow = False

    def _think(self) -> int:
        world = self.world
        return min(int(world.random.expovariate(1 / world.plan.heavy_us)), max(0, world.load_until - world.now))

    def _requests(self) -> list[Request]:
        size, self.database = self.world.plan.value_bytes_max, SHUFFLED[0]
        changes = HANDLED_BYTES_MAX * HANDLED_SHARE // (2 * size) + 1
        text = b"x" * (REPLIES_BYTES_MAX // changes + 1 if self.world.random.random() < LONG_SHARE else 1)
        change = _altered(self._request(Kind.SETRANGE, (KEY,)), values=(text,), number=0)
        then = (_altered(change, number=size - len(text)), *[change] * changes, self._request(Kind.DEL, (KEY,)))
        return [_altered(self._request(Kind.MULTIOP, ()), parts=Parts((), then))]
