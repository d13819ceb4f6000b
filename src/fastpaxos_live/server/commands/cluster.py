"""CLUSTER: the cell as a Redis Cluster of one shard, whose master owns all slots.

A client that sends CLUSTER is cluster-aware, and gets MOVED from then on.
"""

from hashlib import sha1

from ..._api import Status
from ...codec.slots import SLOTS_OF_CLUSTER, key_slot
from ..config import CellConfig, ReplicaConfig
from .context import Args, Client, Context
from .reply import Verbatim


def shard_id(cell: CellConfig) -> str:
    """Return the id of the one shard: 40 hexadecimal digits, the same at every replica of a cell."""
    return sha1(f"{cell.id}".encode()).hexdigest()


class Cluster:
    """The cluster as one replica sees it."""

    def __init__(self, cell: CellConfig, me: ReplicaConfig) -> None:
        self.cell = cell
        self.me = me

    def failed(self, status: Status, replica: ReplicaConfig) -> bool:
        """Return whether this replica is known to be unreachable.

        The master knows which replicas were silent for a lease. Another replica knows that about its master only. About
        the others it knows whether its connections to them are open, so a replica that hangs looks healthy to it.
        """
        if replica is self.me:
            return False
        if status["role"] == "master" and replica.seat().is_voter:  # a learner acknowledges nothing
            return replica.id not in status["heard"]
        if replica is self.master(status):
            return not status["master"]
        return replica.id not in status["linked"]

    def master(self, status: Status) -> ReplicaConfig:
        """Return the master, or the last one while none is known, since clients want all slots covered."""
        id = status["master"] or status["last_master"]
        return self.cell.by_id(id) or self.me

    def node_id(self, replica: ReplicaConfig) -> str:
        """Return the replica's node id: 40 hexadecimal digits, the same at every replica and after every restart."""
        return sha1(f"{self.cell.id}:{replica.id}".encode()).hexdigest()

    def _ordered(self, status: Status) -> list[ReplicaConfig]:
        master = self.master(status)
        return [master, *(other for other in self.cell.replicas if other is not master)]

    def slots(self, status: Status) -> list[object]:
        """Return the reply to CLUSTER SLOTS."""
        master = self.master(status)
        nodes = [
            [replica.client.host, replica.client.port, self.node_id(replica), {}]
            for replica in self._ordered(status)
            if replica is master or not self.failed(status, replica)
        ]
        return [[0, SLOTS_OF_CLUSTER - 1, *nodes]]

    def shards(self, status: Status) -> list[object]:
        """Return the reply to CLUSTER SHARDS."""
        master = self.master(status)
        nodes = [
            {
                "id": self.node_id(replica),
                "port": replica.client.port,
                "ip": replica.client.host,
                "endpoint": replica.client.host,
                "role": "master" if replica is master else "replica",
                "replication-offset": status["instance_applied"],
                "health": "fail" if self.failed(status, replica) else "online",
            }
            for replica in self._ordered(status)
        ]
        return [{"slots": [0, SLOTS_OF_CLUSTER - 1], "nodes": nodes}]

    def nodes(self, status: Status) -> str:
        """Return the reply to CLUSTER NODES."""
        master = self.master(status)
        lines = []
        for replica in self.cell.replicas:
            role = "master" if replica is master else "slave"
            failed = self.failed(status, replica)
            flags = f"myself,{role}" if replica is self.me else f"{role},fail" if failed else role
            of = "-" if replica is master else self.node_id(master)
            slots = f" 0-{SLOTS_OF_CLUSTER - 1}" if replica is master else ""
            link = "disconnected" if failed else "connected"
            lines.append(
                f"{self.node_id(replica)} {replica.client.host}:{replica.client.port}"
                f"@{replica.peer.port} {flags} {of} 0 0 {status['epoch']} {link}{slots}\n"
            )
        return "".join(lines)

    def info(self, status: Status) -> str:
        """Return the reply to CLUSTER INFO."""
        fields = {
            "cluster_state": "ok" if status["master"] else "fail",
            "cluster_slots_assigned": SLOTS_OF_CLUSTER,
            "cluster_slots_ok": SLOTS_OF_CLUSTER,
            "cluster_slots_pfail": 0,
            "cluster_slots_fail": 0,
            "cluster_known_nodes": len(self.cell.replicas),
            "cluster_size": 1,
            "cluster_current_epoch": status["epoch"],
            "cluster_my_epoch": status["epoch"],
            "cluster_stats_messages_sent": 0,  # there is no cluster bus
            "cluster_stats_messages_received": 0,
            "total_cluster_links_buffer_limit_exceeded": 0,
        }
        return "".join(f"{name}:{value}\r\n" for name, value in fields.items())


def cluster_info(context: Context, client: Client, args: Args) -> object:
    context.ask_redirects(client)
    return Verbatim(Cluster(context.cell, context.me).info(context.replica.status()))


def cluster_keyslot(context: Context, client: Client, args: Args) -> object:
    context.ask_redirects(client)
    return key_slot(args[2])


def cluster_myid(context: Context, client: Client, args: Args) -> object:
    context.ask_redirects(client)
    return Cluster(context.cell, context.me).node_id(context.me)


def cluster_myshardid(context: Context, client: Client, args: Args) -> object:
    context.ask_redirects(client)
    return shard_id(context.cell)


def cluster_nodes(context: Context, client: Client, args: Args) -> object:
    context.ask_redirects(client)
    return Verbatim(Cluster(context.cell, context.me).nodes(context.replica.status()))


def cluster_shards(context: Context, client: Client, args: Args) -> object:
    context.ask_redirects(client)
    return Cluster(context.cell, context.me).shards(context.replica.status())


def cluster_slots(context: Context, client: Client, args: Args) -> object:
    context.ask_redirects(client)
    return Cluster(context.cell, context.me).slots(context.replica.status())
