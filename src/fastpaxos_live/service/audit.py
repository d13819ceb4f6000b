"""Logs who asks for something that can destroy, reveal or stop all data."""

from ..host.runtime import Runtime
from ..interfaces import ReplicaDriver
from .arguments import Args, text
from .cell import Cell
from .clients import Client, Clients
from .rate_limit import LogLimit
from .users.gate import Gate

# SHUTDOWN, SYNC and the changes of users log lines of their own, and the core reports what empties a database.
COMMANDS = frozenset(
    "client|kill client|pause config|set failover fpl.config|reset fpl.config|set fpl.config|try fpl.member|change "
    "fpl.upgrade monitor sentinel|failover".split()
)
SETTERS = ("config|set", "fpl.config|set")
NAMES_BYTES_MAX = 200
REPEAT_S = 600.0  # between two lines about a tool that makes many requests
TOOLS_MAX = 1024


class Audit:
    """Writes the lines. Each command has its own rate limit, so that a flood of one can't hide another."""

    def __init__(self, replica: ReplicaDriver, runtime: Runtime, cell: Cell, clients: Clients, gate: Gate) -> None:
        self._replica = replica
        self._runtime = runtime
        self._cell = cell
        self._clients = clients
        self._gate = gate
        self._limits: dict[str, LogLimit] = {}  # by command
        self._tools: dict[tuple[str, str, str], float] = {}  # the time of the last line, by command, user and host

    def note(self, command: str, user: str, address: str, **details: str) -> None:
        """Log a request that its user has the right to make."""
        log = self._runtime.log
        if command not in self._limits:
            self._limits[command] = LogLimit(f"suppressed lines about {command}", self._runtime.now, log)
        if self._limits[command].allows():
            log.info("dangerous request", command=command, user=user, client=address, **details)

    def note_tool(self, command: str, user: str, address: str) -> None:
        """Log the first of a series of requests, such as the archiver makes on ever new connections."""
        key = command, user, address.rpartition(":")[0]
        now = self._runtime.now()
        if key not in self._tools or now >= self._tools[key] + REPEAT_S:
            if len(self._tools) == TOOLS_MAX:
                self._tools.clear()
            self._tools[key] = now
            self.note(command, user, address)

    def note_request(self, client: Client, command: str, args: Args) -> None:
        """Log a request that Python answers, if it is dangerous. Values are left out, since one may be a password."""
        if command in SETTERS:
            self.note(command, client.user, client.address, names=text(b",".join(args[2::2])[:NAMES_BYTES_MAX]))
        elif command in COMMANDS:
            self.note(command, client.user, client.address)

    def drain(self) -> None:
        """Log the commands that the core has noted. Call this before a connection is forgotten."""
        for conn, peer, login, command in self._replica.drain_audited():
            grant = self._gate.users().grant_of(login)
            client = None if peer else self._clients.by_conn.get(conn)
            address = client.address if client else f"at {self._cell.config.name_of(peer or self._cell.me.id)}"
            self.note(command, text(self._gate.name_of(grant.user)) if grant else "", address)
