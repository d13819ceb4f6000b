"""The queue of clients whose write waits for room: in the open batch, in memory, or behind scripts.

The first one takes as much of a batch as it can fill. It joins the queue again only when that batch is proposed, so it
comes behind the clients for which it left no room. A write thus waits for one batch of each client before it, and for
the entries that evict keys for them.

The queue only decides the order. Its clients are parked like others, and so notice a timeout or another master. One
whose request has ended meanwhile leaves when it is the first.

The clients' shares need not be equal, since the work of a turn is bounded. The queue has its own budget of work in each
turn, so busy readers can't stall it. Three kinds of requests pass it:

* Scripts have their own queue.
* Any write passes one whose reply does not fit into the batch.
* Writes that need no memory pass those that wait for eviction or expiry. They then have no order among themselves: a
  bulk DEL that fills every batch can hold up a pop until the store is below its limit.
"""

from collections import deque
from collections.abc import Callable

from .batch import Batches
from .client import Client, Scheduler
from .connection import CONNECTION_DELAYED


class RoomQueue:
    """The queue of one replica."""

    def __init__(self, scheduler: Scheduler, batches: Batches) -> None:
        self._scheduler, self._batches = scheduler, batches
        self.clients: deque[Client] = deque()
        self.is_behind_scripts = False  # they are running
        self._is_served = False  # the running client is the first one
        self._stays = False  # it still finds no room
        self.awaits_memory = False  # a write has had to wait for eviction or expiry since the first one last began

    def is_ahead(self, is_over_memory: bool) -> bool:
        """Return whether the running client must let the queue go first.

        It need not if the queue waits for memory, of which this write needs none, or for space for a reply.
        """
        if not self.clients or self._is_served or self.is_behind_scripts or self.awaits_memory and is_over_memory:
            return False
        return not self._batches.open.lacks_space(self.clients[0].reply_bound, self.clients[0].waiting_since)

    def join(self, client: Client) -> None:
        """Add the running client, or let it keep its place."""
        self._stays = True
        if not client.is_held_back:
            client.is_held_back = True
            self.clients.append(client)

    def serve(self, run: Callable[[Client], None]) -> None:
        """Run the clients in order, until one finds no room, or the turn has done enough."""
        self._is_served = True
        while self.clients and not self._scheduler.is_busy():
            client, self._stays, self.awaits_memory = self.clients[0], False, False
            run(client)
            if self._stays or client.connection == CONNECTION_DELAYED and client.waiting_since:
                break
            self.clients.popleft().is_held_back = False
        self._is_served = False
