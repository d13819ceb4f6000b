"""SENTINEL: each replica tells clients in Sentinel mode where the master is (docs/develop/connect.md)."""

from ...codec.reply import null_array
from ...config.cell import ReplicaConfig
from ...host.runtime import Runtime
from ...interfaces import ReplicaDriver, Status
from ..arguments import text
from ..cell import Cell
from ..rate_limit import LogLimit
from ..reply import CommandError, Encoded
from ..request import Request
from ..sentinel import Sentinel
from ..topology import Cluster

_PRIVATE = {"runid": "", "config-epoch": 0}  # no client needs these fields to find the master


class SentinelCommands:
    """The subcommands of SENTINEL."""

    def __init__(
        self, replica: ReplicaDriver, runtime: Runtime, cell: Cell, sentinel: Sentinel, messages: LogLimit
    ) -> None:
        self._replica = replica
        self._log = runtime.log
        self._cell = cell
        self._sentinel = sentinel
        self._messages = messages

    async def sentinel_get_master_addr_by_name(self, request: Request) -> object:
        if self._is_ours(request.args[2]) and (master := await self._sentinel.await_master(request)):
            return [master.client.host, str(master.client.port)]
        return Encoded(null_array(request.client.resp))

    async def sentinel_master(self, request: Request) -> object:
        self._check_name(request.args[2])
        master = await self._sentinel.await_master(request)
        # node-redis believes the first Sentinel that answers, and asks the next one only after an error.
        if master is None and request.client.lib_name.startswith("node-redis"):
            return Encoded(b"-CLUSTERDOWN This replica knows no master\r\n")
        return self._describe(master)

    async def sentinel_masters(self, request: Request) -> object:
        return [self._describe(await self._sentinel.await_master(request))]

    def sentinel_replicas(self, request: Request) -> object:
        self._check_name(request.args[2])
        status = self._replica.status()
        master = self._topology().master(status)
        more: dict[str, object] = {
            "role-reported": "slave",
            "master-link-status": "ok" if self._sentinel.master_in(status) else "err",
            "master-host": master.client.host,
            "master-port": master.client.port,
            "slave-priority": 100,
        }
        return [
            self._fields(other, other.client, self._flags(status, other, "slave"), more)
            for other in self._followers(master)
        ]

    sentinel_slaves = sentinel_replicas

    def sentinel_sentinels(self, request: Request) -> object:
        self._check_name(request.args[2])
        status = self._replica.status()
        config = self._cell.config
        return [
            self._fields(
                other,
                other.client if config.sentinel_public else other.name,
                self._flags(status, other, "sentinel"),
                {},
            )
            for other in config.replicas
            if other.id != self._cell.me.id
        ]

    def _is_ours(self, name: bytes) -> bool:
        ours = self._cell.config.sentinel_name
        if name != ours.encode() and self._messages.allows():
            self._log.warning(
                "a client in Sentinel mode asks for another master",
                asked=text(name[:128]),
                hint=f"this cell is {ours!r}, which [cell] sentinel_name sets",
            )
        return name == ours.encode()

    def _check_name(self, name: bytes) -> None:
        if not self._is_ours(name):
            raise CommandError("ERR No such master with that name")

    def _topology(self) -> Cluster:
        return Cluster(self._cell.config, self._cell.me)

    def _fields(self, replica: ReplicaConfig, name: object, flags: str, more: dict[str, object]) -> object:
        fields = {
            "name": name,
            "ip": replica.client.host,
            "port": replica.client.port,
            "runid": self._topology().node_id(replica),
            "flags": flags,
            **more,
        }
        if self._cell.config.sentinel_public:  # the private fields keep their places, which Predis counts
            fields |= {key: blank for key, blank in _PRIVATE.items() if key in fields}
        return {key: str(value).encode() for key, value in fields.items()}

    def _followers(self, master: ReplicaConfig) -> list[ReplicaConfig]:
        # A standalone follower calls itself a master, and clients refuse a replica whose ROLE says so.
        config = self._cell.config
        return [] if config.is_standalone else [other for other in config.full_replicas if other.id != master.id]

    def _describe(self, master: ReplicaConfig | None) -> object:
        config = self._cell.config
        status = self._replica.status()
        shown = master or self._topology().master(status)
        more: dict[str, object] = {
            "role-reported": "master",
            "config-epoch": status["epoch"],
            "num-slaves": len(self._followers(shown)),
            "num-other-sentinels": len(config.replicas) - 1,
            "quorum": config.quorum,
        }
        return self._fields(
            shown, config.sentinel_name, "master" if master else "s_down,o_down,master,disconnected", more
        )

    def _flags(self, status: Status, replica: ReplicaConfig, role: str) -> str:
        return f"s_down,{role},disconnected" if self._topology().failed(status, replica) else role
