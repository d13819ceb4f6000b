"""State that the handlers of one replica share."""

from collections.abc import Callable
from contextlib import suppress

import structlog

from ..._api import Replica
from ..complaints import Few
from ..config import CellConfig
from ..saving import Saving
from .client import Client, Timer
from .hints import Hints
from .info import Counters
from .reply import LATER, CommandError, encode, encode_error
from .settings import Settings
from .topology import Cluster

log = structlog.get_logger()

Args = list[bytes]
"""A request, from the command's name on."""

Later = Callable[[float, Callable[[], None]], Timer | None]

LOOK_S = 0.01  # between two looks for a heartbeat, ...
LOOKS_MAX = 20  # ... of which `Context.current` makes no more: tools wait for a second


class Context:
    """A replica, its cell, its clients and its counters."""

    def __init__(
        self, replica: Replica, cell: CellConfig, name: str, touch: Callable[[], None], later: Later
    ) -> None:
        """Call `touch` after the replica was fed outside a turn; `later` calls a function after some seconds."""
        self.replica = replica
        self.later = later
        self._touch = touch
        self.cell = cell
        self.me = cell.replica(name)
        self.settings = Settings(cell, self.me, replica)
        self.cluster = Cluster(cell, self.me)
        self.counters = Counters()
        self.saving = Saving()
        self.hints = Hints()
        self.messages = Few("more messages of clients")
        self.failures = Few("more requests failed")
        self.clients: dict[int, Client] = {}
        self.numbered: dict[int, Client] = {}  # the same clients, by CLIENT ID, until they are cut

    def tell_core(self, client: Client) -> None:
        self.replica.set_client(client.conn, client.resp, client.redirect, client.readonly)

    def is_in_transaction(self, client: Client) -> bool:
        """Return whether the client is between MULTI and EXEC."""
        *_, queued = self.replica.client_seen(client.conn)
        return queued >= 0

    def answer(self, client: Client, value: object) -> None:
        """Answer a request whose handler returned LATER, unless its client is gone."""
        if self.clients.get(client.conn) is client:
            failed = isinstance(value, CommandError)
            self.counters.failed_calls[client.last] += failed
            self.replica.answer(client.conn, encode_error(str(value)) if failed else encode(value, client.resp))
            self._touch()

    def cut(self, client: Client) -> None:
        """End the connection of another client at once."""
        del self.numbered[client.id]
        with suppress(KeyError):  # it is gone, but `on_close` has not run yet
            self.replica.cut_client(client.conn)

    def failed(self, client: Client) -> CommandError:
        """Log the exception of a client's request, and return the reply. There are not too many such lines."""
        if self.failures.may_tell():
            log.exception("a request failed", command=client.last)
        return CommandError("ERR internal error")

    def current(self, client: Client, make: Callable[[], object]) -> object:
        """Return a reply that shows the writes before the request.

        A replica that is not the master may not have applied all of them yet. So it first waits for the next heartbeat,
        unless none comes. Only one that was on its way for longer than a client's reply and next request is too old.
        """
        status = self.replica.status()
        if status["serving"] or not status["master"]:
            return make()

        def look(again: int) -> None:
            if again and self.replica.status()["granted_us"] == status["granted_us"]:
                client.sleep = self.later(LOOK_S, lambda: look(again - 1))
                return
            try:
                value = make()
            except Exception:  # only this request fails
                value = self.failed(client)
            self.answer(client, value)

        look(LOOKS_MAX)
        return LATER

    def ask_redirects(self, client: Client) -> None:
        """Answer this client with MOVED instead of forwarding its requests, since it knows clusters."""
        client.redirect = True
        self.tell_core(client)
