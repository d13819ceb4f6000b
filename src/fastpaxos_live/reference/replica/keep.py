"""Limits on the bytes kept for clients, and which clients have to go when there are too many.

Many clients write a whole pipeline before they take a reply. If the replica read nothing from a client with waiting
replies, such a client would wait forever. So the replica keeps its requests, up to client_bytes_max, but stops
executing them when their replies exceed OUTPUT_BYTES_MAX, which the last one may do. Apart from that, a client can make
a replica keep only as much as it has sent.
"""

from typing import TYPE_CHECKING

from ...spec.limits import EVICTIONS_MAX
from ..commands.bounds import reply_bound
from ..commands.dispatch import NOTHING
from ..commands.growth import Growth
from . import connection as machine
from .client import CROWDED, FORWARDED, UNTAKEN, Batch, Client
from .replies import CUT_OFF, ERR_NOT_DONE, NOT_TAKEN

if TYPE_CHECKING:
    from .state import ReplicaState

IDLE_US = 1_000_000  # between two checks for idle clients


class Keeping:
    """The bytes that one replica keeps for its clients, and for the streams that peers forward."""

    def __init__(self, replica: "ReplicaState") -> None:
        self.replica = replica
        self.bytes = 0  # for all clients, as last counted
        self.complaints: list[tuple[int, int]] = []

    def weigh(self, client: Client) -> None:
        """Update the number of bytes kept for this client."""
        size = client.kept_bytes() if client.connection != machine.CONNECTION_GONE else 0
        self.bytes += size - client.counted
        client.counted = size

    def forget(self, client: Client) -> None:
        """Mark a client as gone, and free its buffers; hooks may still refer to it."""
        machine.connection_gone(client)
        client.empty()
        self.weigh(client)

    def complain(self, client: Client, what: int) -> None:
        """Record for the driver that a connection ends through its client's fault."""
        self.complaints.append((FORWARDED if client.peer else client.id, what))

    def overfed(self, client: Client) -> None:
        """End the connection of a client that neither takes its replies nor stops sending requests."""
        if not machine.connection_hears(client):
            return
        replica = self.replica
        self.complain(client, UNTAKEN)
        replica.forwarding.hang_up(client)
        if client.pending or client.forwarded:
            replica.replies.fail_unknown(client, NOT_TAKEN)
        else:
            if client.sending == machine.SENDING_FREE:
                client.write(ERR_NOT_DONE[NOT_TAKEN])
            replica.replies.close(client, NOT_TAKEN)
        self._drop_input(client)

    def _drop_input(self, client: Client) -> None:
        # For a connection that ends.
        client.input.clear()
        client.outbox.clear()
        client.data, client.listing = b"", None
        client.parser.forget()
        client.queue.empty()
        client.outbox_count = 0
        client.kind = NOTHING
        self.weigh(client)

    def relieve(self) -> None:
        """End the connections that hold most, until there is room."""
        replica = self.replica
        for _ in range(EVICTIONS_MAX):
            if self.bytes <= replica.clients_bytes_max:
                return
            largest: Client | None = None
            for clients in (replica.clients, *replica.forwarding.streams[1:]):
                for _, client in sorted(clients.items()):
                    if client.counted:
                        if largest is None or client.counted > largest.counted:
                            largest = client
            if largest is None:
                return
            self.complain(largest, CROWDED)
            self.cut(largest)

    def cut(self, client: Client) -> None:
        """End a connection at once, whatever its client waits for."""
        self.replica.forwarding.hang_up(client)
        client.drop_replies()
        self.replica.replies.close(client, CUT_OFF)
        self._drop_input(client)

    def end_idle(self) -> None:
        """Close clients that neither send nor take anything, and wait for nothing, like Redis's `timeout`."""
        replica = self.replica
        if not replica.idle_us or replica.now < replica.idle_at:
            return
        replica.idle_at = replica.now + IDLE_US
        for _, client in sorted(replica.clients.items()):
            if replica.now - client.active_at > replica.idle_us and machine.connection_finish(client):
                replica.mark_ready(client)

    def keep_growth(self, instance: int, batch: Batch) -> None:
        """Note what a batch may do for which no client waits any more, but whose value can still be chosen."""
        replica = self.replica
        if replica.log.applied() >= replica.late_until:
            replica.late = Growth()
        replica.late_until = max(replica.late_until, instance)
        replica.late.join(batch.growth)

    def growths(self) -> list[Growth]:
        """Return what may be applied before the next operation."""
        replica = self.replica
        late = [replica.late] if replica.log.applied() < replica.late_until else []
        return [*late, *(batch.growth for batch in replica.flights.values()), replica.open.growth]

    def reply_bound(self, client: Client) -> int:
        """Return an upper bound for the reply to the client's request, whatever is applied before."""
        return reply_bound(self.replica.dbs, client.data, self.growths())
