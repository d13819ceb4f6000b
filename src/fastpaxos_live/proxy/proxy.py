"""One proxy: its clients, their memory and time, and the moves of the master."""

from collections.abc import Callable, Sequence
from functools import partial

from ..host.runtime import Runtime
from ..spec.limits import LARGE_VALUE_BYTES_MAX
from ..text import Address
from ._relay import End, Relay
from .conversation import FAILOVER_S, TICK_S, UNSURE_S, Conversation, Options, Shared
from .kinds import MOVED, Words
from .master import Master
from .sharing import Sharing

__all__ = ["Options", "Proxy"]

STUCK_TICKS = 120  # after which a client loses its memory, if others starve
VALUE_SHARE = 4  # of the memory, for one argument: its buffer may take twice that, and half is for the others

Connect = Callable[[Address, End], None]
"""Begins to connect, and later calls `connected` or `abort` of the end."""


class Proxy:
    """Its driver carries the bytes of each `End` that `relay.touched` names."""

    def __init__(
        self,
        runtime: Runtime,
        addresses: Sequence[Address],
        options: Options,
        *,
        connect: Connect,
        on_touch: Callable[[], object],
        login: Callable[[], list[Words]] = list,
    ) -> None:
        """`login` returns the requests of the proxy's own."""
        self._runtime, self._connect = runtime, connect
        value_bytes_max = min(LARGE_VALUE_BYTES_MAX, options.memory_bytes // VALUE_SHARE)
        self.relay = Relay(options.memory_bytes, value_bytes_max, on_touch)
        self.master = Master(runtime, partial(self._dial, connect), addresses, login, self._move)
        self.sharing = Sharing(self.master)
        self.shared = Shared(runtime, self.relay, self.master, self.sharing, options)
        self.clients = self.shared.clients
        self._term = b""  # at the last tick
        self._timer = runtime.call_later(TICK_S, self._tick)

    def accept(self, remote: Connect | None = None) -> End:
        """Return the end of a new client. One on another machine must log in, and `remote` connects it to the cell."""
        client = Conversation(self.shared, partial(self._dial, remote or self._connect), remote is not None)
        self.clients[client.link] = client
        return client.link.client

    def stop(self) -> None:
        """Take no more requests. Each client is closed when those that have come are answered, unless they wait."""
        self.shared.is_stopping = True
        for link in [*self.clients]:
            link.client.ended()

    def close(self) -> None:
        """Close all connections."""
        self._timer.cancel()
        self.master.close()
        for client in [*self.clients.values()]:
            client.close()
        self.sharing.close()

    def _dial(self, connect: Connect, address: Address, on_change: Callable[[], None] | None) -> End:
        connect(address, end := End(self.relay, on_change))
        return end

    def _move(self) -> None:
        # Subscribers come first: the history that they resume from is bounded.
        for link in sorted(self.clients, key=lambda link: not link.is_eager):
            if link.server is not None:
                link.server.reason = MOVED
                link.server.abort()
        self.sharing.close()

    def _tick(self) -> None:
        self._timer = self._runtime.call_later(TICK_S, self._tick)
        shared, silent_s = self.shared, self.master.silent_s()
        self.relay.tick()
        self._follow_term()
        self.sharing.tick()
        for client in [*shared.strangers]:
            client.limit_stranger(TICK_S * (silent_s < UNSURE_S))  # nobody can log in without a master
        for client in [*(self.clients.values() if silent_s > FAILOVER_S else shared.troubled)]:
            client.look()
        self._limit_memory()

    def _follow_term(self) -> None:
        was_marked, (self._term, self.relay.since) = self._term, self.master.term()
        for link in self.clients if self._term and not was_marked else ():  # the cell's level has risen
            link.must_bind = link.server is not None and not link.is_bound

    def _limit_memory(self) -> None:
        relay = self.relay
        if relay.favoured is not None and relay.favoured.is_excessive():
            self.clients[relay.favoured].end("it needs more than its share of --memory")
        elif stuck := [link for link in (self.clients if relay.starving else ()) if link.is_stuck(STUCK_TICKS)]:
            self.clients[max(stuck, key=lambda link: link.buffered)].end("it has long held memory that others need")
