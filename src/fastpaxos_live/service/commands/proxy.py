"""FPL.PROXY: what `fastpaxos-live proxy` and the subscribers of `Client` ask of a replica (docs/internals/proxy.md)."""

from ...codec.reply import OK
from ...host.context import Context
from ...host.pushes.hub import Hub
from ...spec.commands import COMMANDS
from ...spec.errors import ERR_MESSAGES_BEHIND
from ...spec.levels import LEVEL_STEPS
from ...spec.limits import DATABASES_MAX
from ..arguments import BAD_INTEGER, SYNTAX, parse_integer
from ..cell import Cell
from ..clients import Clients
from ..reply import LATER, CommandError, Encoded
from ..request import Request
from ..sentinel import Sentinel
from ..settings import Settings
from ..users.access import NO_AUTH, Access
from .pubsub import may_subscribe

_GAP = "NOMESSAGES this replica does not have all messages after that position"
_BEHIND = ERR_MESSAGES_BEHIND[1:-2].decode()
_NOT_SERVING = "TRYAGAIN this replica does not serve that term"
_NOT_FINAL = "TRYAGAIN the outcome is not final yet"
_NO_READS = "TRYAGAIN this replica does not read for that cell now"
_CROWDED = "TRYAGAIN the other half of maxclients is kept for clients"
ID_BYTES = 16
DRAIN_S = 1.0  # for the entries of a connection that is settled in its own term; then the proxy asks again


class ProxyCommands:
    """The subcommands of FPL.PROXY."""

    def __init__(
        self,
        context: Context,
        cell: Cell,
        clients: Clients,
        hub: Hub,
        sentinel: Sentinel,
        access: Access,
        settings: Settings,
    ) -> None:
        self._context = context
        self._replica = context.replica
        self._cell = cell
        self._clients = clients
        self._hub = hub
        self._sentinel = sentinel
        self._access = access
        self._settings = settings

    async def fpl_proxy_master(self, request: Request) -> object:
        if len(request.args) > 3:
            raise CommandError(SYNTAX)
        await self._cell.require_level(request)
        self._refuse_cluster()
        self._hub.history.keep_for(self._hub.outlets.of(request.client.conn, request.client.resp))
        status, config, me = self._replica.status(), self._cell.config, self._cell.me
        epoch = status["epoch"] if self._sentinel.master_in(status) == me else 0
        members = [word for member in config.full_replicas for word in (member.name, str(member.client))]
        facts = [self._identity(), me.name, epoch, int(config.is_standalone), members]
        if len(request.args) == 2:
            return facts
        term = self._term() if self._cell.level >= LEVEL_STEPS else b""
        return [*facts, term, self._replica.settling().applied, int(status["long_step"])]

    def _identity(self) -> str:
        return f"{self._cell.config.id:x}.{self._context.data_dir.meta.generation}"  # a restored copy may list members

    def _term(self) -> bytes:
        # Names the present mastership in all generations of all cells.
        return b"%b.%d" % (self._identity().encode(), self._replica.settling().opened)

    def fpl_proxy_bind(self, request: Request) -> object:
        client, (id, term, *options) = request.client, request.args[2:]
        if len(id) != ID_BYTES or [*map(bytes.upper, options)] not in ([], [b"WATCHED"]):
            raise CommandError(SYNTAX)
        if client.bound_as or id in self._clients.bound:
            raise CommandError("ERR a connection is bound once, with an id of its own")
        if self._cell.level < LEVEL_STEPS or not self._replica.settling().opened or term != self._term():
            raise CommandError(_NOT_SERVING)
        self._refuse_cluster()
        self._replica.bind_client(client.conn, id, bool(options))
        client.is_proxied, client.bound_as, self._clients.bound[id] = True, id, client
        return Encoded(OK)

    def _reads_for(self) -> str:
        # Returns the cell and its generation, or nothing if this replica can't serve or forward their reads now.
        status = self._replica.status()
        can_read = status["master"] and status["voting"] and not self._cell.me.witness
        return self._identity() if can_read and not self._replica.cluster_map() else ""

    async def fpl_proxy_share(self, request: Request) -> object:
        """Prepare a connection for short steps, without a trace in the statistics of the clients' commands."""
        if len(request.args) == 2:
            if not self._access.is_authenticated(request.client):
                raise CommandError(NO_AUTH)
            return self._reads_for()
        client, (cell, *state), login = request.client, request.args[2:5], request.args[5:]
        if len(request.args) not in (3, 5, 7):
            raise CommandError(SYNTAX)
        resp, database = map(parse_integer, state) if state else (client.resp, 0)
        if resp not in (2, 3) or database is None or not 0 <= database < DATABASES_MAX:
            raise CommandError(SYNTAX)
        if login:
            await self._access.await_password(request, *login)
            self._access.authenticate(request, *login)
        if not self._access.is_authenticated(client):
            raise CommandError(NO_AUTH)
        if database and (denial := self._access.refusal(client, COMMANDS["select"], [b"SELECT", state[1]])):
            raise CommandError(denial)
        if not cell or cell != self._reads_for().encode():
            raise CommandError(_NO_READS)
        if 2 * len(self._clients.by_id) > self._settings.number("maxclients"):
            raise CommandError(_CROWDED)
        client.resp, client.readonly = resp, not self._cell.is_current()  # so that no setting redirects its reads
        self._clients.update_core(client)
        self._clients.shared[client.conn] = client
        if state:
            self._replica.select_client(client.conn, database)
        return Encoded(OK)

    async def fpl_proxy_settle(self, request: Request) -> object:
        """Return how many requests of a step are done, the first one whose reply is kept, and the replies from there.

        The reply is null if that is not known. The id is the only right needed: the step may have had the login.
        """
        id, term = request.args[2:4]
        identity, _, number = term.rpartition(b".")
        opened, step, since = map(parse_integer, (number, *request.args[4:]))
        if opened is None or step is None or since is None:
            raise CommandError(BAD_INTEGER)
        if identity != self._identity().encode():
            return None
        if not 0 < opened <= (now := self._replica.settling()).opened:
            raise CommandError(_NOT_SERVING)
        if opened == now.opened:
            await self._fence(request, id, now.unsealed)
        if (outcome := self._replica.outcome(id)) is None:
            return [0, 0, b""] if since >= self._replica.settling().horizon else None
        return [outcome.end, outcome.first, outcome.replies] if outcome.step == step else [0, 0, b""]

    async def _fence(self, request: Request, id: bytes, unsealed: int) -> None:
        # Afterwards each entry with a mark of that connection is applied.
        if (client := self._clients.bound.get(id)) is not None and client is not request.client:
            self._clients.cut(client)
            self._context.touch()
        is_sealed = await request.until(self._is_sealed, DRAIN_S, unsealed)
        if not is_sealed or not await request.until(self._has_applied, DRAIN_S, self._replica.settling().proposed):
            raise CommandError(_NOT_FINAL)

    def _is_sealed(self, unsealed: int) -> bool:
        return not unsealed or self._replica.settling().unsealed != unsealed

    def _has_applied(self, instance: int) -> bool:
        return self._replica.settling().applied >= instance

    def _refuse_cluster(self) -> None:
        if self._replica.cluster_map():
            raise CommandError("ERR this cell is a part of a cluster, and a proxy serves only a single cell")

    def fpl_proxy_resume(self, request: Request) -> object:
        history, client = self._hub.history, request.client
        listener = self._hub.outlets.of(client.conn, client.resp)
        position = request.args[2] if len(request.args) > 2 else b""
        if len(request.args) > 3:
            raise CommandError(SYNTAX)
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
