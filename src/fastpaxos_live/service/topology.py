"""A cell as a shard of a Redis Cluster, in the forms of CLUSTER. A single cell is the only shard, and has all slots."""

from collections.abc import Iterator
from functools import lru_cache
from hashlib import sha1
from typing import NamedTuple

from ..codec.slots import key_slot
from ..config.cell import CellConfig, ReplicaConfig
from ..host.cluster.slots import ALL_SLOTS, Slots, count, last_revision, owned, owners, slots_text
from ..host.cluster.state import Cell, State
from ..interfaces import Status
from ..spec.errors import ERR_CROSSSLOT, ERR_SUSPENDED, ERR_UNSERVED
from ..text import Address, parse_address
from .arguments import Args, text
from .reply import CommandError


def shard_id(cell: CellConfig) -> str:
    """Return the id of a cell as a shard: 40 hexadecimal digits, the same at every replica of a cell."""
    return _shard_id(cell.id)


@lru_cache(maxsize=1)  # INFO shows it
def _shard_id(cell: int) -> str:
    return sha1(f"{cell}".encode()).hexdigest()


def _node_id(cell: int, replica: int) -> str:
    return sha1(f"{cell}:{replica}".encode()).hexdigest()


class _Node(NamedTuple):
    id: str
    client: Address
    peer_port: int
    is_master: bool
    has_failed: bool = False
    is_me: bool = False


class _Shard(NamedTuple):
    slots: Slots
    nodes: list[_Node]  # the master comes first
    epoch: int
    applied: int  # the last applied instance; 0 for another cell
    is_down: bool = False  # the shard is another cell, and does not answer


class Cluster:
    """The cluster as one replica sees it."""

    def __init__(
        self, cell: CellConfig, me: ReplicaConfig, state: State | None = None, *, needs_map: bool = False
    ) -> None:
        self.cell = cell
        self.me = me
        self._state = state
        self._needs_map = needs_map or cell.cluster

    def failed(self, status: Status, replica: ReplicaConfig) -> bool:
        """Return whether a member is known to be unreachable.

        The master knows which replicas were silent for a lease. A follower knows that about its master only. About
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
        return self.cell.by_id(id) or (next(iter(self.cell.full_replicas), self.me) if self.me.witness else self.me)

    def node_id(self, replica: ReplicaConfig) -> str:
        """Return the replica's node id: 40 hexadecimal digits, the same at every replica and after every restart."""
        return _node_id(self.cell.id, replica.id)

    def _ordered(self, status: Status) -> list[ReplicaConfig]:
        master = self.master(status)
        return [master, *(other for other in self.cell.full_replicas if other is not master)]

    def _shards(self, status: Status) -> list[_Shard]:
        # Returns the shards, with this cell first.
        map = self._state and self._state.map
        master = self.master(status)
        nodes = [
            _Node(self.node_id(one), one.client, one.peer.port, one is master, self.failed(status, one), one is self.me)
            for one in self._ordered(status)
        ]
        own = owned(map.ranges, map.own) if map else () if self._needs_map else ALL_SLOTS
        moves = last_revision(map.ranges) if map else 0  # by a new epoch, a client's scan knows that slots have come
        others = (
            _Shard(owned(map.ranges, cell.id), [*_nodes_of(cell)], cell.epoch + moves, 0, cell.is_down)
            for cell in (map.cells if map else ())
            if map and cell.members
        )
        return [_Shard(own, nodes, status["epoch"] + moves, status["instance_applied"]), *others]

    def slots(self, status: Status) -> list[object]:
        """Return the reply to CLUSTER SLOTS."""
        found = sorted((run, _listed(shard)) for shard in self._shards(status) for run in shard.slots)
        return [[*run, *([*node.client, node.id, {}] for node in nodes)] for run, nodes in found]

    def shards(self, status: Status) -> list[object]:
        """Return the reply to CLUSTER SHARDS."""
        return [
            {
                "slots": [bound for run in shard.slots for bound in run],
                "nodes": [
                    {
                        "id": node.id,
                        "port": node.client.port,
                        "ip": node.client.host,
                        "endpoint": node.client.host,
                        "role": "master" if node.is_master else "replica",
                        "replication-offset": shard.applied,
                        "health": "fail" if node.has_failed else "online",
                    }
                    for node in shard.nodes
                ],
            }
            for shard in self._shards(status)
        ]

    def nodes(self, status: Status) -> str:
        """Return the reply to CLUSTER NODES."""
        order = {self.node_id(replica): replica.id for replica in self.cell.replicas}
        lines = []
        for shard in self._shards(status):
            for node in sorted(shard.nodes, key=lambda node: order.get(node.id, 0)):
                role = "master" if node.is_master else "slave"
                flags = f"myself,{role}" if node.is_me else f"{role},fail" if node.has_failed else role
                of = "-" if node.is_master else shard.nodes[0].id
                slots = " " + slots_text(shard.slots).replace(",", " ") if node.is_master and shard.slots else ""
                link = "disconnected" if node.has_failed else "connected"
                lines.append(
                    f"{node.id} {node.client.host}:{node.client.port}@{node.peer_port} {flags} {of} 0 0 {shard.epoch} "
                    f"{link}{slots}\n"
                )
        return "".join(lines)

    def info(self, status: Status) -> str:
        """Return the reply to CLUSTER INFO. Its state is that of this cell, or one outage would stop all clients."""
        shards = self._shards(status)
        assigned = sum(count(shard.slots) for shard in shards)
        serves = status["master"] and assigned and not (self._state and self._state.is_suspended)
        failed = sum(count(shard.slots) for shard in shards if shard.is_down or shard is shards[0] and not serves)
        fields = {
            "cluster_state": "ok" if serves else "fail",
            "cluster_slots_assigned": assigned,
            "cluster_slots_ok": assigned - failed,
            "cluster_slots_pfail": 0,
            "cluster_slots_fail": failed,
            "cluster_known_nodes": sum(len(shard.nodes) for shard in shards),
            "cluster_size": sum(bool(shard.slots) for shard in shards),
            "cluster_current_epoch": max(shard.epoch for shard in shards),
            "cluster_my_epoch": shards[0].epoch,
            "cluster_stats_messages_sent": 0,  # there is no cluster bus
            "cluster_stats_messages_received": 0,
            "total_cluster_links_buffer_limit_exceeded": 0,
        }
        return "".join(f"{name}:{value}\r\n" for name, value in fields.items())


def _listed(shard: _Shard) -> list[_Node]:
    # CLUSTER SLOTS has no marks. Any member of a cell that is down may be its next master, so clients need them all.
    return [node for node in shard.nodes if shard.is_down or node.is_master or not node.has_failed]


def _nodes_of(cell: Cell) -> Iterator[_Node]:
    for member in cell.members:
        peer_port = parse_address(member.peer).port if member.peer else 0
        yield _Node(
            _node_id(cell.id, member.id),
            parse_address(member.client),
            peer_port,
            is_master=member is cell.members[0],
            has_failed=member.id in cell.down,
        )


def check_slot(state: State | None, channels: Args) -> None:
    """Raise CommandError unless these shard channels are in one slot of the cell. `state` is None outside a cluster."""
    if state is None:
        return
    slot, *others = {*map(key_slot, channels)}
    [owner] = owners(state.map.ranges, ((slot, slot),))
    cell = state.map.cell(owner)
    if others or state.is_suspended or owner != state.map.own and not (cell and cell.members):
        error = ERR_CROSSSLOT if others else ERR_SUSPENDED if state.is_suspended else ERR_UNSERVED
        raise CommandError(text(error[1:-2]))
    if cell is not None:
        master = parse_address(cell.members[0].client)
        raise CommandError(f"MOVED {slot} {master.host}:{master.port}")
