"""HELLO, AUTH, RESET and other commands about the connection itself.

`HELLO FPL`, which every user may send, gives the Python client a line of hints: `cluster` if the cell is one of
several, and `-readwrite`, `-cluster|nodes`, `-fpl.session` or `-fpl.multiop` for each of these that would be refused.
So the client never takes one cell for the whole cluster, and causes no entries in ACL LOG. Its subscribers send
`HELLO FPL DATA`, which a witness refuses as it would their subscriptions. Other replicas refuse it as an unknown
version, since a proxy of 0.8.0 closes a client whose HELLO succeeds without one.
"""

from ...codec.users import command_of, demand_of
from ...host.cluster.agent import Agent
from ...host.pushes.audience import STEP_NAMES
from ...host.pushes.hub import Hub
from ...interfaces import ReplicaDriver
from ..arguments import SYNTAX, Args, c_text, option, parse_integer, parse_name
from ..cell import Cell
from ..clients import Client, Clients
from ..reply import OK, CommandError, Simple
from ..request import Request, Steps
from ..settings import Settings
from ..tools.tools import Tools
from ..users.access import NO_AUTH, Access
from ..users.book import DEFAULT
from ..users.gate import denial_of
from ..witness import witness_error
from .tools import set_monitor

NO_PASSWORD = (
    "ERR AUTH <password> called without any password configured for the default user. "
    "Are you sure your configuration is correct?"
)
HELLO_NEEDS_AUTH = (
    "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> "
    "option can be used to authenticate the client and select the RESP protocol version at the same time"
)
# HELLO FPL tells the Python client which of these requests its user may not make.
HINTED = [b"READWRITE"], [b"CLUSTER", b"NODES"], [b"FPL.SESSION", b"OPEN"], [b"FPL.MULTIOP"]


def greeting(resp: int, id: int, is_standalone: bool, is_master: bool, version: str = "7.4.0") -> dict[str, object]:
    """Return the reply to HELLO."""
    return {
        "server": "redis",
        "version": version,
        "proto": resp,
        "id": id,
        "mode": "standalone" if is_standalone else "cluster",
        "role": "master" if is_master else "replica",
        "modules": [],
    }


class ConnectionCommands:
    """The commands that set up, reset or end a connection."""

    def __init__(
        self,
        replica: ReplicaDriver,
        cell: Cell,
        clients: Clients,
        hub: Hub,
        access: Access,
        tools: Tools,
        settings: Settings,
        agent: Agent,
    ) -> None:
        self._replica = replica
        self._cell = cell
        self._clients = clients
        self._hub = hub
        self._access = access
        self._tools = tools
        self._settings = settings
        self._agent = agent

    async def hello(self, request: Request) -> object:
        args = request.args
        client = request.client
        if len(args) == 2 and option(args[1]) == b"FPL":
            return self._hints(client)
        if [*map(option, args[1:4])] == [b"FPL", b"EXEC"]:  # whether EXEC can be in a session, which any master settles
            may = self._access.allowed(client.login, ["fpl.session"])
            return int(bool(may and self._replica.status()["serving"] and not self._replica.cluster_map()))
        asks_for_data = [*map(option, args[1:4])] == [b"FPL", b"DATA"]
        if asks_for_data and self._cell.me.witness and self._access.is_authenticated(client):
            raise CommandError(witness_error(self._cell, self._replica))
        resp = _protocol(args[1]) if len(args) > 1 else client.resp
        name, credentials = _hello_options(args[2:], client.name)
        if credentials:
            await self._access.await_password(request, *credentials)
            self._access.authenticate(request, *credentials)
        if not self._access.is_authenticated(client):
            raise CommandError(HELLO_NEEDS_AUTH)
        client.resp = resp
        client.name = name
        self._clients.update_core(client)
        is_standalone = self._cell.is_standalone_for(client)
        is_master = is_standalone or self._replica.status()["role"] == "master"
        return greeting(resp, client.id, is_standalone, is_master, self._settings["redis-version"])

    def _hints(self, client: Client) -> str:
        # Tells the Python client what it can't find out by trying: a user without CLUSTER and INFO would take one cell
        # for the whole cluster, and each try would be a denial in ACL LOG. Every user may send HELLO.
        config = self._cell.config
        grant = self._access.grant_of(client)
        if grant is None:
            raise CommandError(NO_AUTH)
        state = self._agent.applied.state()
        hints = ["cluster"] if (state.map.cells if state else config.cluster) else []
        if self._cell.is_standalone_for(client):
            hints += ["-readwrite", "-cluster|nodes"]
        for words in () if grant.is_free else HINTED:
            if (command := command_of(words)) and denial_of(grant, [demand_of(command, words)]):
                hints.append(f"-{command.name}")
        return " ".join(hints)

    async def auth(self, request: Request) -> object:
        args = request.args
        if len(args) > 3:
            raise CommandError(SYNTAX)
        name = args[1] if len(args) == 3 else DEFAULT
        if len(args) == 2 and not self._access.gate.has_password():
            await self._cell.catch_up(request)  # the default user may have got a password just now
        else:
            await self._access.await_password(request, name, args[-1])
        if len(args) == 2 and not self._access.gate.has_password():
            raise CommandError(NO_PASSWORD)
        self._access.authenticate(request, name, args[-1])
        return OK

    def quit(self, request: Request) -> object:
        client = request.client
        client.ends = True
        if client.conn in self._hub.outlets.listeners:  # whoever redirects to it must learn that it gets nothing more
            self._hub.poll()
            self._hub.forget(client.conn)
        return OK

    async def reset(self, request: Request) -> object:
        return await request.in_steps(self._reset(request.client))

    def _reset(self, client: Client) -> Steps[object]:
        listener = self._hub.outlets.listeners.get(client.conn)
        while listener is not None and sum(map(len, listener.names)) > STEP_NAMES:
            self._hub.channels.clear(listener, STEP_NAMES)
            yield
        client.resp = 2
        client.redirect = False
        client.readonly = False
        client.name = ""
        client.switches = "U" if "U" in client.switches else ""  # a Unix socket stays one
        set_monitor(self._hub, self._tools, client, is_on=False)
        self._hub.reset(client.conn)
        self._tools.monitors.end_transaction(client.conn, is_executed=False)
        self._access.log_in(client)
        self._clients.update_core(client)
        self._replica.select_client(client.conn, 0)
        if client.muted:  # CLIENT REPLY SKIP stays in effect
            client.muted = False
            self._replica.mute_client(client.conn, 0)
        return Simple("RESET")

    def readonly(self, request: Request) -> object:
        # Every replica answers the reads of this connection; a follower forwards them.
        request.client.readonly = True
        self._clients.ask_redirects(request.client)
        return OK

    def readwrite(self, request: Request) -> object:
        request.client.readonly = False
        self._clients.ask_redirects(request.client)
        return OK

    def asking(self, request: Request) -> object:
        return OK  # no request is ever redirected with ASK


def _protocol(argument: bytes) -> int:
    if (version := parse_integer(argument)) is None:
        raise CommandError("ERR Protocol version is not an integer or out of range")
    if version not in (2, 3):
        raise CommandError("NOPROTO unsupported protocol version")
    return version


def _hello_options(rest: Args, name: str) -> tuple[str, tuple[bytes, bytes] | None]:
    # Returns the connection's name after these options, and the user and password if there are any.
    credentials = None
    while rest:
        word = option(rest[0])
        if word == b"AUTH" and len(rest) >= 3:
            credentials = rest[1], rest[2]
            rest = rest[3:]
        elif word == b"SETNAME" and len(rest) >= 2:
            name = parse_name(rest[1], "Client names")
            rest = rest[2:]
        else:
            raise CommandError(f"ERR Syntax error in HELLO option '{c_text(rest[0])}'")
    return name, credentials
