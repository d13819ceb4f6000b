"""A client that writes at a constant rate: the load under which compaction and catch-up must make progress."""

from itertools import cycle, islice
from typing import TYPE_CHECKING

from ..checks.requests import Kind, Request
from .open_loop import AT_MASTER, OpenLoopClient

if TYPE_CHECKING:
    from ..cell.world import World

CHANGE_US = 1_000_000  # for this long it writes the same bytes again: the checks keep each version of a value


class SteadyClient(OpenLoopClient):
    """Overwrites the ends of its own keys in turn, with SETRANGE. So a large store can change with little log."""

    def __init__(self, world: World, id: int) -> None:
        super().__init__(world, id)
        self.place, self.redirect, self.slow = AT_MASTER, False, False
        self.keys = cycle(b"rs%d" % number for number in range(world.plan.steady_keys))

    def _interval_us(self) -> int:
        return self.world.plan.steady_us

    def _requests(self) -> list[Request]:
        plan, now = self.world.plan, self.world.now
        data = b"%d" % (now // CHANGE_US % 10) * plan.steady_write_bytes
        offset = plan.steady_value_bytes - len(data)
        return [
            Request(Kind.SETRANGE, (key,), (data,), offset, self.id, self.connection, now)
            for key in islice(self.keys, plan.steady_burst)
        ]
