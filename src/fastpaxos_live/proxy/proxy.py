"""One proxy: its clients, their memory and sessions, and the moves of the master.

Sessions are pooled by user, since a cell has too few for all connections. One returns to the pool only with its
outcome: before that, its next number could overtake the write. A wait is split into five minutes each, so that its
session can't expire. Only a logged record extends a session's ten minutes, so a request skips the log only within a
minute of the last record. The proxy drops a session after three idle minutes. With a wait of five, one is left for
settling.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from ..host.runtime import Runtime
from ..spec.limits import LARGE_VALUE_BYTES_MAX
from ..text import Address
from ._relay import End, Relay
from .conversation import Conversation
from .kinds import Words
from .master import Master
from .moving import Shared

TICK_S = 0.25
# After three idle minutes a session is not used any more, and the cell lets it expire. With SESSION_FRESH_MS before
# that and a wait of BLOCK_S after it, a minute of SESSION_MS is left for settling.
IDLE_TICKS = 720
UNSURE_S = 2.0  # without a word from the master, after which the caches of clients are emptied
COPIES = 3  # of a request in the buffers

Connect = Callable[[Address, End], None]
"""Begins to connect, and later calls `connected` or `abort` of the end."""


class Options(NamedTuple):
    """The limits of a proxy."""

    wait_s: float = 30.0  # for a master
    memory_bytes: int = 256 << 20  # of all buffers
    breaks_max: int = 3  # of connections under one request, which may be their cause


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
        self._runtime, dial = runtime, partial(self._dial, connect)
        value_bytes_max = min(LARGE_VALUE_BYTES_MAX, options.memory_bytes // (COPIES + 1))
        self.relay = Relay(options.memory_bytes, value_bytes_max, on_touch, self._evict)
        self.clients: dict[Conversation, None] = {}
        self.master = Master(runtime, dial, addresses, login, self._move)
        token = b"%x" % runtime.random_id()
        self.shared = Shared(runtime, self.relay, dial, self.master, options.wait_s, options.breaks_max, token)
        self._is_evicting = False
        self._timer = runtime.call_later(TICK_S, self._tick)

    def accept(self, remote: Connect | None = None) -> End:
        """Return the end of a new client. One on another machine must log in, and `remote` connects it to the cell."""
        self.clients[client := Conversation(self.shared, lambda client: self.clients.pop(client, None))] = None
        if remote is not None:
            client.dial, client.is_remote, client.is_slow = partial(self._dial, remote), True, True
        return client.client

    def stop(self) -> None:
        """Take no more requests. Each client is closed when those that have come are answered, unless they wait."""
        for client in [*self.clients]:
            client.client.ended()

    def close(self) -> None:
        """Close all connections."""
        self._timer.cancel()
        self.master.close()
        for client in [*self.clients]:
            client.end(at_once=True)

    def _dial(self, connect: Connect, address: Address, on_change: Callable[[], None] | None) -> End:
        connect(address, end := End(self.relay, on_change))
        return end

    def _move(self) -> None:
        # Subscribers come first: the history that they resume from is bounded.
        for client in sorted(self.clients, key=lambda client: not client.is_eager):
            if client.server is not None:
                client.server.abort()

    def _tick(self) -> None:
        self._timer = self._runtime.call_later(TICK_S, self._tick)
        self.relay.ticks += 1
        for pool in self.shared.pools.values():
            while pool and pool[0].used_at + IDLE_TICKS < self.relay.ticks:
                del pool[0]
        self._limit_strangers()
        silent_s = self.master.silent_s()
        for client in [*self.clients] if silent_s > min(UNSURE_S, self.shared.wait_s) else ():
            if client.server is not None and silent_s > self.shared.wait_s:
                client.server.abort()
            elif not client.is_congested():
                client.invalidate()

    def _strangers(self) -> list[Conversation]:
        return [client for client in self.clients if client.is_slow and client.is_stranger()]  # few are slow

    def _limit_strangers(self) -> None:
        passed_s = TICK_S * (self.master.silent_s() < UNSURE_S)  # nobody can log in without a master
        for client in self._strangers():
            client.limit_stranger(passed_s)

    def _evict(self) -> None:
        if self._is_evicting:
            return
        self._is_evicting = True
        while self.relay.bytes > self.relay.bytes_max and self.clients:
            strangers = self._strangers()
            others_fit = self.relay.bytes - sum(client.buffered for client in strangers) <= self.relay.bytes_max
            largest = max(strangers if others_fit else self.clients, key=lambda client: client.buffered)
            largest.end("all clients together exceed --memory, and it buffers most", at_once=True)
        self._is_evicting = False
