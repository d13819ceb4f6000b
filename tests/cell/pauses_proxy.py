"""Clients of a proxy that stands next to one replica, for tests/cell/pauses.py. They share its connections.

They must get no error. While only that replica is disturbed, they wait no longer than for a failover.
"""

import asyncio
import random
import re
from collections.abc import Coroutine, Iterator
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Any

from bench.systems.distance import far_ports
from tests.cell.pauses_clients import INTERVAL_S, Connection, Kind
from tests.cell.pauses_history import Reply, Request
from tests.kit.proxies import proxy_to

from fastpaxos_live.proxy.sharing import SHUN_S
from fastpaxos_live.testing import HOST

if TYPE_CHECKING:
    from tests.cell.pauses import Run

PROXY = 0  # in place of a replica's id
NEAR = 2
FAR_MS = 5.0
CLIENTS = 14
FAILOVER_S = 1.0


class _Connection(Connection):
    _world: Run

    def _refused(self, one: Request, text: bytes) -> None:
        self._wrong("error through the proxy", text.decode(errors="replace"))
        super()._refused(one, text)

    def _judge(self, one: Request, reply: Reply) -> str:
        run = self._world
        events = [event for event in run.events[-2:] if not event.ended or event.ended + FAILOVER_S > one.at]
        if all(event.victim == NEAR and not event.may_depose for event in events) and events:
            if run.now() - one.at > FAILOVER_S + run.held_up(PROXY, one.at):
                return "long pause through the proxy"
        return super()._judge(one, reply)


class Proxied:
    """The proxy, and its clients."""

    def __init__(self, run: Run, stack: ExitStack) -> None:
        self._run = run
        far = stack.enter_context(far_ports([port for i, port in run.ports.items() if i != NEAR], FAR_MS))
        addresses = ",".join(f"{HOST}:{port}" for port in (run.ports[NEAR], *far))
        self._port = stack.enter_context(proxy_to(addresses)).port

    def work(self) -> Iterator[Coroutine[Any, Any, None]]:
        return (self._client() for _ in range(CLIENTS))

    async def _client(self) -> None:
        run, loop = self._run, asyncio.get_running_loop()
        _, made = await loop.create_connection(
            lambda: _Connection(run, Kind.forwarded, PROXY, lambda _: None), HOST, self._port
        )
        while made.is_open():
            made.burst()
            await asyncio.sleep(random.expovariate(1 / INTERVAL_S))
        if not run.is_auditing:
            run.history.violation("closed by the proxy", made.name.decode())

    async def await_near_reads(self) -> None:
        """Wait until the near replica is a follower with shared connections that read."""
        run = self._run
        for _ in range(int(3 * SHUN_S / 0.2)):
            with suppress(OSError, TimeoutError):
                if run.master == NEAR:
                    await run.ask(NEAR, 2.0, b"FAILOVER")
                elif re.search(rb"flags=r .* cmd=m?get", bytes(await run.ask(NEAR, 1.0, b"CLIENT", b"LIST"))):
                    run.counts["near"] += 1
                    return
            await asyncio.sleep(0.2)
        run.history.violation("no reads at the near replica", "")
