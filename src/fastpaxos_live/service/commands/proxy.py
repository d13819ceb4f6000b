"""FPL.PROXY: what `fastpaxos-live proxy` and the subscribers of `Client` ask of a replica (docs/internals/proxy.md)."""

from ...codec.reply import OK
from ...host.context import Context
from ...host.pushes.hub import Hub
from ...spec import phrases
from ..cell import Cell
from ..reply import LATER, CommandError, Encoded
from ..request import Request
from ..sentinel import Sentinel
from ..users.access import Access
from .pubsub import may_subscribe

_GAP = "NOMESSAGES this replica does not have all messages after that position"
_BEHIND = f"NOMESSAGES this replica {phrases.BEHIND} yet"


class ProxyCommands:
    """The subcommands of FPL.PROXY."""

    def __init__(self, context: Context, cell: Cell, hub: Hub, sentinel: Sentinel, access: Access) -> None:
        self._context = context
        self._replica = context.replica
        self._cell = cell
        self._hub = hub
        self._sentinel = sentinel
        self._access = access

    async def fpl_proxy_master(self, request: Request) -> object:
        await self._cell.require_level(request)
        if self._replica.cluster_map():
            raise CommandError("ERR this cell is a part of a cluster, and a proxy serves only a single cell")
        self._hub.history.keep_for(self._hub.outlets.of(request.client.conn, request.client.resp))
        status, config, me = self._replica.status(), self._cell.config, self._cell.me
        epoch = status["epoch"] if self._sentinel.master_in(status) == me else 0
        members = [word for member in config.full_replicas for word in (member.name, str(member.client))]
        identity = f"{config.id:x}.{self._context.data_dir.meta.generation}"  # a restored copy may list live members
        return [identity, me.name, epoch, int(config.is_standalone), members]

    def fpl_proxy_resume(self, request: Request) -> object:
        history, client = self._hub.history, request.client
        listener = self._hub.outlets.of(client.conn, client.resp)
        position = request.args[2] if len(request.args) > 2 else b""
        if len(request.args) > 3:
            raise CommandError("ERR syntax error")
        if position:
            self._hub.poll()
            if not history.has(position):
                raise CommandError(_BEHIND if history.is_behind(position) else _GAP)
        if position or not listener.resumes_at:
            history.begin(listener, position)
            return Encoded(OK)
        if self._hub.may_get_events(listener):
            raise CommandError("NOMESSAGES no replica keeps keyspace events")
        grant = self._access.grant_of(client)
        history.resume(
            listener,
            lambda users: may_subscribe(grant and users.grant_of_user(grant.user), listener),
            lambda is_whole: request.answer(Encoded(OK) if is_whole else CommandError(_GAP)),
        )
        self._hub.continue_soon()
        return LATER
