"""WAIT and WAITAOF, as far as the core does not answer them."""

from math import inf

from ...host.runtime import Runtime
from ...interfaces import ReplicaDriver
from ..arguments import BAD_INTEGER, parse_integer, parse_timeout_ms
from ..cell import Cell
from ..reply import CommandError
from ..request import Request
from ..settings import Settings
from ..syncs import NONE, SyncCounter
from ..wait import CopyCounter


class WaitCommands:
    """The commands that wait for copies of a client's writes."""

    def __init__(
        self,
        replica: ReplicaDriver,
        runtime: Runtime,
        cell: Cell,
        settings: Settings,
        copies: CopyCounter,
        syncs: SyncCounter | None = None,
    ) -> None:
        self._replica = replica
        self._runtime = runtime
        self._cell = cell
        self._copies = copies
        self._syncs = syncs

    async def wait(self, request: Request) -> object:
        if (replicas := parse_integer(request.args[1])) is None:
            raise CommandError(BAD_INTEGER)
        return await self._count(request, replicas, parse_timeout_ms(request.args[2], self._runtime.wall_ms()))

    async def waitaof(self, request: Request) -> object:
        # This counts synced copies. The first number stands for one of them, as the local copy does in Redis.
        local = parse_integer(request.args[1])
        replicas = parse_integer(request.args[2])
        if local is None:
            raise CommandError(BAD_INTEGER)
        if local not in (0, 1):
            raise CommandError("ERR value is out of range, value must between 0 and 1")
        if replicas is None or replicas < 0:
            raise CommandError("ERR value is out of range, must be positive")
        timeout_ms = parse_timeout_ms(request.args[3], self._runtime.wall_ms())
        count = await self._count_synced(request, replicas if local or replicas else NONE, timeout_ms)
        return [0, 0] if count == NONE else [1, count]

    async def _count_synced(self, request: Request, wanted: int, timeout_ms: int) -> int:
        if self._syncs is None:
            return NONE
        if request.is_scripted:
            return self._syncs.known()
        self._syncs.allow_core()
        wanted = NONE if request.in_transaction else min(wanted, len(self._cell.config.voters) - 1)
        return await self._syncs.count(wanted, timeout_ms / 1000 or inf)

    async def _count(self, request: Request, wanted: int, timeout_ms: int) -> int:
        # The reply follows the replies to all earlier writes of the client, and a majority has each of those writes.
        known = self._replica.status()["quorum"] - 1
        wanted = min(wanted, len(self._cell.config.voters) - 1)
        if wanted <= known or request.is_scripted or request.in_transaction:  # as in Redis, the last two can't wait
            return known
        return await self._copies.count(wanted, timeout_ms / 1000 or inf)
