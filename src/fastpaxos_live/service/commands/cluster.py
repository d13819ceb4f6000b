"""CLUSTER, for clients, and FPL.CLUSTER, for other cells and for `fastpaxos-live cluster` (host/cluster/calls.py).

A client that sends CLUSTER knows clusters, and gets MOVED from then on: the Python client sends CLUSTER MYID for that.
Only CLUSTER INFO does not count, since monitors send it and follow no MOVED.
"""

from ...codec.slots import key_slot
from ...host.cluster.agent import Agent
from ...host.cluster.calls import Refusal
from ...interfaces import ReplicaDriver
from ...spec.rights import LOGIN_CELL
from ..cell import Cell
from ..clients import Clients
from ..reply import CommandError, Verbatim
from ..request import Request
from ..topology import Cluster, shard_id
from ..users.access import cluster_key


class ClusterCommands:
    """The commands about the cluster of which the cell is a shard."""

    def __init__(self, replica: ReplicaDriver, cell: Cell, clients: Clients, agent: Agent) -> None:
        self._replica = replica
        self._cell = cell
        self._clients = clients
        self._agent = agent

    def _topology(self, request: Request) -> Cluster:
        self._clients.ask_redirects(request.client)
        return self._cluster()

    def _cluster(self) -> Cluster:
        return Cluster(self._cell.config, self._cell.me, self._agent.applied.state(), needs_map=self._agent.is_claimed)

    def cluster_info(self, request: Request) -> object:
        return Verbatim(self._cluster().info(self._replica.status()))

    def cluster_keyslot(self, request: Request) -> object:
        self._clients.ask_redirects(request.client)
        return key_slot(request.args[2])

    def cluster_myid(self, request: Request) -> object:
        return self._topology(request).node_id(self._cell.me)

    def cluster_myshardid(self, request: Request) -> object:
        self._clients.ask_redirects(request.client)
        return shard_id(self._cell.config)

    def cluster_nodes(self, request: Request) -> object:
        return Verbatim(self._topology(request).nodes(self._replica.status()))

    def cluster_shards(self, request: Request) -> object:
        return self._topology(request).shards(self._replica.status())

    def cluster_slots(self, request: Request) -> object:
        return self._topology(request).slots(self._replica.status())

    async def fpl_cluster_call(self, request: Request) -> object:
        request.refuse_in_transaction()
        if self._cell.config.is_standalone:
            raise CommandError('ERR a cell with redirect = "standalone" can\'t be in a cluster')
        is_cell = request.client.login == LOGIN_CELL
        if is_cell and request.client.cluster_key != cluster_key(self._agent):
            raise CommandError("TRYAGAIN this cell has left that cluster")
        return await request.shield(self._answer(request.args[2], is_cell))  # a step of a move may be under way

    async def _answer(self, call: bytes, is_cell: bool) -> bytes:
        try:
            return await self._agent.answer(call, is_cell)
        except Refusal as refusal:
            raise CommandError(str(refusal)) from None
