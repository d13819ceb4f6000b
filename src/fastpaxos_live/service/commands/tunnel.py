"""FPL.TUNNEL, by which a tool that reaches only one port of a cell reaches the others (ops/remote/tunnel.py).

The replica only passes bytes on. So the tool makes its own TLS handshake with the other port, and logs in there.
"""

from contextlib import suppress

from ...codec.reply import bulk
from ...host.cluster.agent import Agent
from ...host.pushes.outlets import Outlets, head
from ...spec.errors import ERR_NO_MEMBER, ERR_NO_ROUTE
from ...spec.pushes import MARK_LISTENS
from ..arguments import text
from ..audit import Audit
from ..cell import Cell
from ..clients import Client
from ..reply import OK, CommandError
from ..request import Request
from ..system import TUNNELS_MAX, System, Tunnel
from ..waiting import Future


class _Pushes:
    """Implements `DumpSink` for the client of a tunnel. An empty push says that the other port has closed."""

    def __init__(self, outlets: Outlets, client: Client) -> None:
        self._outlets = outlets
        self._client = client

    def is_open(self) -> bool:
        return self._client.is_open

    def send(self, data: bytes) -> None:
        self._outlets.push(self._client.conn, head(self._client.resp, 1) + bulk(data), limited=False)

    def waiting_bytes(self) -> int:
        with suppress(KeyError):  # the edge has closed the connection, and not yet reported that
            return self._outlets.waiting_bytes(self._client.conn)
        return 0

    def end(self, failure: str) -> None:
        if self._client.is_open:
            self.send(b"")


class TunnelCommands:
    """The tunnels of a replica's connections, at most one for each."""

    def __init__(self, system: System, cell: Cell, agent: Agent, outlets: Outlets, audit: Audit) -> None:
        self._system = system
        self._cell = cell
        self._agent = agent
        self._outlets = outlets
        self._audit = audit
        self._tunnels: dict[int, Tunnel] = {}  # by connection

    async def fpl_tunnel_open(self, request: Request) -> object:
        request.refuse_in_transaction()
        client = request.client
        address = text(request.args[2])
        if client.conn in self._tunnels:
            raise CommandError("ERR this connection has a tunnel already")
        if address not in self._addresses():
            raise CommandError.of(ERR_NO_MEMBER)
        if len(self._tunnels) >= TUNNELS_MAX:
            raise CommandError(f"ERR this replica has {TUNNELS_MAX} tunnels already")
        self._audit.note_tool("fpl.tunnel", client.user, client.address)
        opened: Future[str] = Future()
        self._tunnels[client.conn] = self._system.open_tunnel(address, _Pushes(self._outlets, client), opened.set)
        if failure := await opened.get():
            self.forget(client.conn)
            raise CommandError.of(ERR_NO_ROUTE % (self._cell.me.name.encode(), str(failure).encode()))
        self._outlets.mark(self._outlets.of(client.conn, client.resp), MARK_LISTENS, True)  # the other port times out
        return OK

    async def fpl_tunnel_send(self, request: Request) -> object:
        request.refuse_in_transaction()
        if (tunnel := self._tunnels.get(request.client.conn)) is None:
            raise CommandError("ERR this connection has no tunnel")
        taken: Future[bool] = Future()
        tunnel.send(request.args[2], lambda: taken.set(True))
        await taken.get()
        return OK

    def forget(self, conn: int) -> None:
        """Close the tunnel of a connection, if it has one."""
        if (tunnel := self._tunnels.pop(conn, None)) is not None:
            tunnel.close()

    def _addresses(self) -> set[str]:
        found = {str(address) for member in self._cell.config.replicas for address in (member.client, member.admin)}
        if cluster := self._agent.applied.state():
            for cell in cluster.map.cells:
                found |= {address for member in cell.members for address in (member.client, member.admin) if address}
        return found
