"""The simulator's former stand-ins for commands, as adapters around the service; `aliases.py` gives their paths."""

from collections.abc import Callable
from random import Random
from types import SimpleNamespace
from typing import Any, cast

from .._api import ReplicaDriver
from ..codec.users import request_of
from ..host.host import Host
from ..service.service import Service
from ..service.users.book import Book
from ..sim.cell.system import OwnConnection, SimulatedSystem, config_of
from ..sim.faults.context import FaultContext
from ..sim.runs.plans import PLANS
from ..spec.rights import LOGIN_ANONYMOUS, USERS_SETTINGS


class Pushes:
    """Answers the commands of subscribers and of clients that cache, for one host."""

    def __init__(self, host: Host, replica: ReplicaDriver, replica_id: int) -> None:
        plan = PLANS["basic"](Random(0))
        config = config_of(plan, plan.settings(1), host.data_dir.meta.cell_id, [*host.roster.seats.values()])
        node = SimpleNamespace(wall_ms=host.runtime.wall_ms, replica=replica, host=host)
        system = SimulatedSystem(cast(Any, None), cast(Any, node), Random(replica_id), lambda: None)
        self._service = Service(host, config, system)
        self._context = host.context
        self.hub = self._service.hub

    def take(self, conn: int, words: list[bytes], resp: int) -> bool:
        """Answer a call, now or soon; return False if it is about something else."""
        if not words[0].endswith((b"SUBSCRIBE", b"CLIENT")):
            return False
        if conn not in self._service.clients.by_conn:
            self._service.on_open(conn, "")
        self._service.clients.by_conn[conn].resp = resp
        if (reply := self._service.handle(conn, words)) is not None:
            self._context.replica.answer(conn, *reply)
            self._context.touch()
        return True


class TableWrite(OwnConnection):
    """The connection on which a replica stores a table with these settings."""

    def __init__(
        self, ctx: FaultContext, node: Any, settings: dict[str, str], revision: int, on_stored: Callable[[], None]
    ) -> None:
        def then(reply: bytes) -> None:
            if reply == b"*1\r\n:1\r\n" and ctx.world.faulty:
                on_stored()

        request = request_of(Book(settings=settings).table(revision + 1), revision, USERS_SETTINGS)
        super().__init__(ctx.world, node, LOGIN_ANONYMOUS, request, then)
