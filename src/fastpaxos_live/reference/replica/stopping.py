"""A replica that is about to stop: it takes no more requests about data, and counts what it still owes.

`host/drain.py` has the course of a stop.
"""

from ...interfaces import Backlog
from ...spec.errors import ERR_NOT_DONE, ERR_STOPPING
from . import connection as machine
from .client import IN_READY, Client, Clients
from .replies import CLOSED, MASTER_CHANGED, Replies


def stopping_error(client: Client) -> bytes:
    """Return the refusal. The client of another replica keeps its connection, and will reach the next master."""
    return ERR_NOT_DONE[MASTER_CHANGED] if client.peer else ERR_STOPPING


def abandon(replies: Replies) -> None:
    """See `interfaces.ReplicaDriver.abandon_requests`."""
    for client in replies.clients.by_id():
        if machine.connection_hears(client) and (client.open_requests() or client.sending == machine.SENDING_HELD):
            replies.close(client, CLOSED)


def backlog(clients: Clients) -> Backlog:
    """See `interfaces.ReplicaDriver.backlog`."""
    taken = unsent = 0
    for table in (clients.local, *clients.forwarded):
        for client in table.values():
            hears = machine.connection_hears(client)
            if hears and (not machine.connection_quiet(client) or client.sending == machine.SENDING_HELD):
                taken += 1
            elif client.output or hears and (client.connection != machine.CONNECTION_OPEN or client.lists & IN_READY):
                unsent += 1
    return Backlog(taken, unsent)
