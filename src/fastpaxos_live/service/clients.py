"""The connections of one replica."""

from contextlib import suppress
from dataclasses import dataclass

from ..host.pushes.hub import Hub
from ..host.runtime import Runtime, Task
from ..interfaces import ReplicaDriver
from ..spec.limits import SCRIPTED
from ..spec.rights import LOGIN_ANONYMOUS

# The fields in the middle of a line of CLIENT LIST, with their usual values.
MIDDLE = (
    " sub=0 psub=0 ssub=0 multi=-1 watch=0 qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=0 "
    "tot-mem=0 events=r cmd="
)
ID_STEP = 16  # between the ids of two connections: more than there are replicas
_ID_EPOCH_MS = 1_767_225_600_000  # the beginning of 2026


@dataclass(slots=True)
class Client:
    """One connection, and its line in CLIENT LIST."""

    conn: int  # the edge's number, which is used again after the connection has closed
    id: int  # of CLIENT ID: unique in the cell
    address: str
    local: str  # the address to which the client has connected
    since: float  # by the runtime's clock
    last: str = ""  # the last command that Python has answered
    container: str = ""  # the container of `last`, if that is a subcommand
    name: str = ""
    lib_name: str = ""
    lib_version: str = ""
    resp: int = 2
    redirect: bool = False  # the client knows clusters, so it gets MOVED
    readonly: bool = False
    is_proxied: bool = False  # a proxy has opened it, so it sees one Redis without replicas; RESET keeps this
    bound_as: bytes = b""  # the id of FPL.PROXY BIND
    muted: bool = False  # since CLIENT REPLY OFF
    ends: bool = False  # the connection is closed after the next reply
    login: int = LOGIN_ANONYMOUS
    user: str = "default"
    switches: str = ""  # the flags of CLIENT NO-EVICT and NO-TOUCH, and U for a Unix socket
    sync_options: frozenset[tuple[bytes, bytes]] = frozenset()  # of REPLCONF
    cluster_key: str = ""  # with which another cell has logged in
    is_open: bool = True  # False from the moment in which the connection is killed or closed
    task: Task | None = None  # of the request that waits
    other_login: int = 0  # if it has given a password: takes the place of `login` if only this one is valid

    def line(self, now: float, seen: tuple[str, int, int, int]) -> str:
        """Return the line of CLIENT LIST. It has all of Redis's fields, since client libraries expect them."""
        command, idle_us, database, queued = seen
        if command == self.container:
            command = self.last
        line = (
            f"id={self.id} addr={self.address} laddr={self.local} fd=-1 name={self.name} age={int(now - self.since)} "
            f"idle={idle_us // 1_000_000} flags={'r' if self.readonly else 'N'} db={database}{MIDDLE}"
            f"{command or 'NULL'} user={self.user} redir=-1 resp={self.resp} lib-name={self.lib_name} "
            f"lib-ver={self.lib_version}\n"
        )
        return line if queued < 0 else _with_transaction(line, queued)


def _with_transaction(line: str, queued: int) -> str:
    # Returns the line of a client that has queued this number of commands since MULTI.
    line = line.replace(" multi=-1 ", f" multi={queued} ")
    return line.replace(" flags=N ", " flags=x ").replace(" flags=r ", " flags=xr ")


def _first_id(replica: int, wall_ms: int) -> int:
    # An id must not name another connection at another replica, or after a restart. So it ends with the replica's id,
    # and counts from the time of the start, by 256 for each millisecond. It stays below 2**53, for JavaScript.
    return (wall_ms - _ID_EPOCH_MS) % (1 << 40) * 256 * ID_STEP + replica


class Clients:
    """Registers the connections, and keeps the core and the hub informed about each."""

    def __init__(self, replica: ReplicaDriver, runtime: Runtime, hub: Hub, own: int, local: str) -> None:
        """`own` is the id of this replica, and `local` its address for clients."""
        self.by_conn: dict[int, Client] = {}
        self.by_id: dict[int, Client] = {}  # in ascending order; a connection that was killed is no longer here
        self.bound: dict[bytes, Client] = {}  # by `bound_as`
        self.shared: dict[int, Client] = {}  # by `conn`: those of FPL.PROXY SHARE, which give way to others
        self.local = local
        self._replica = replica
        self._runtime = runtime
        self._hub = hub
        self._last_id = _first_id(own, runtime.wall_ms())

    def open(self, conn: int, address: str) -> None:
        """Register a connection from "host:port", or from the path of a Unix socket."""
        self._last_id += ID_STEP
        client = Client(conn, self._last_id, address, self.local, self._runtime.now())
        if address.startswith("/"):
            client.local = address
            client.switches = "U"
        self.by_conn[conn] = client
        self.by_id[client.id] = client

    def newest(self) -> Client | None:
        """Return the connection that was opened last, if it is still open."""
        return self.by_id.get(self._last_id)

    def close(self, conn: int) -> None:
        """Forget a connection that is gone."""
        self._hub.forget(conn)
        if (client := self.by_conn.pop(conn, None)) is not None:
            self._end(client)

    def cut(self, client: Client) -> None:
        """Close a connection at once, without further replies."""
        self._end(client)
        self._hub.forget(client.conn)
        with suppress(KeyError):  # the edge has closed it, and not yet reported that
            self._replica.cut_client(client.conn)

    def make_room(self, most: int) -> None:
        """Close a shared connection if there are more connections than that."""
        if len(self.by_id) > most:
            self.cut(next(reversed(self.shared.values())))

    def _end(self, client: Client) -> None:
        self.by_id.pop(client.id, None)
        self.bound.pop(client.bound_as, None)
        if self.shared.get(client.conn) is client:
            del self.shared[client.conn]
        client.is_open = False
        if client.task is not None:
            client.task.cancel()
            client.task = None

    def update_core(self, client: Client) -> None:
        """Tell the core and the hub the protocol of a connection, and whether it gets redirects."""
        self._replica.set_client(client.conn, client.resp, client.redirect, client.readonly)
        self._hub.set_protocol(client.conn, client.resp)

    def ask_redirects(self, client: Client) -> None:
        """Answer a client with MOVED instead of forwarding its requests, since it has shown that it knows clusters."""
        if client.conn != SCRIPTED:
            client.redirect = True
            self.update_core(client)

    def is_subscriber(self, client: Client) -> bool:
        """Return whether a connection has subscriptions."""
        listener = self._hub.outlets.listeners.get(client.conn)
        return listener is not None and listener.is_subscriber()

    def overhearing(self) -> int:
        """Return how many connections have a subscription that gets only the replica's announcements."""
        return self._hub.channels.overhearing

    def is_overhearing(self, client: Client) -> bool:
        """Return whether a connection has a subscription that gets only the replica's announcements."""
        listener = self._hub.outlets.listeners.get(client.conn)
        return listener is not None and bool(listener.overheard)
