"""SENTINEL: each replica tells clients in Sentinel mode where the master is (docs/develop/connect.md).

Nothing depends on the answer being current: a former master forwards the requests of those who stay with it,
or lets them go (`host/dismissal.py`).
"""

import time
from collections.abc import Callable

import structlog

from ..._api import Status
from ...codec.reply import null_array
from ...config.cell import ReplicaConfig
from ...host.dismissal import usable_master
from ...host.handover import ELECTION_COMMITS
from .arguments import text
from .cluster import Cluster
from .context import POLL_S, Args, Client, Context
from .reply import LATER, CommandError, Encoded

log = structlog.get_logger()

_SLACK_S = 0.5  # for the messages of an election
_NO_SUCH_MASTER = "ERR No such master with that name"
_PRIVATE = {"runid": "", "config-epoch": 0}  # no client needs these to find the master


def _master_id(context: Context, status: Status) -> int:
    master = usable_master(status, context.me.id)
    return master if master and context.cell.by_id(master) else 0


def poll_master(context: Context) -> ReplicaConfig | None:
    """Return the master that this replica follows, and tell the subscribers if that is another one than before."""
    master = context.cell.by_id(_master_id(context, context.replica.status()))
    if master is None:
        return None
    before, context._named, context._named_at = context._named, master, time.monotonic()
    if before is not None and before.client != master.client:
        name, old, new = context.cell.sentinel_name, _place(before), _place(master)
        context.hub._announce(b"+switch-master", f"{name} {old} {new}".encode())
        # node-redis listens only for this one.
        context.hub._announce(b"+slave", f"slave {before.client} {old} @ {name} {new}".encode())
    return master


def _place(replica: ReplicaConfig) -> str:
    return f"{replica.client.host} {replica.client.port}"


def _once_elected(context: Context, client: Client, make: Callable[[ReplicaConfig | None], object]) -> object:
    # Most clients raise an error if no Sentinel names a master. So an answer waits for an election, but not for the end
    # of an outage: another replica may know better.
    lease, context.has_sentinels = context.cell.lease, True
    until = context._named_at + (max(lease.replica_ms, lease.patience_ms) + 2 * lease.election_ms) / 1000 + _SLACK_S
    until += ELECTION_COMMITS * context.replica.commit_us() / 1e6

    def reply() -> object:
        master = poll_master(context)
        if master is not None or time.monotonic() >= until or context.readiness.is_stopping:
            return make(master)
        client.sleep = context.later(POLL_S, again)
        return LATER

    def again() -> None:
        if (value := reply()) is not LATER:
            context.answer(client, value)

    return reply()


def _is_ours(context: Context, name: bytes) -> bool:
    if name == context.cell.sentinel_name.encode():
        return True
    if context.messages.allows():
        log.warning(
            "a client in Sentinel mode asks for another master", asked=text(name[:128]),
            hint=f"this cell is {context.cell.sentinel_name!r}, which [cell] sentinel_name sets")
    return False


def _check_name(context: Context, name: bytes) -> None:
    if not _is_ours(context, name):
        raise CommandError(_NO_SUCH_MASTER)


def _fields(context: Context, replica: ReplicaConfig, name: object, flags: str, more: dict[str, object]) -> object:
    own = {
        "name": name, "ip": replica.client.host, "port": replica.client.port,
        "runid": Cluster(context.cell, context.me).node_id(replica), "flags": flags,
    }  # fmt: skip
    fields = own | more
    if context.cell.sentinel_public:  # they keep their places, which Predis counts
        fields |= {key: blank for key, blank in _PRIVATE.items() if key in fields}
    return {key: str(value).encode() for key, value in fields.items()}


def _followers(context: Context, master: ReplicaConfig) -> list[ReplicaConfig]:
    # A standalone follower calls itself a master, and clients refuse a replica whose ROLE says so.
    return [] if context.cell.is_standalone else [other for other in context.cell.replicas if other.id != master.id]


def _described(context: Context, master: ReplicaConfig | None) -> object:
    cell, status = context.cell, context.replica.status()
    shown, others = master or Cluster(cell, context.me).master(status), len(cell.replicas) - 1
    return _fields(context, shown, cell.sentinel_name, "master" if master else "s_down,o_down,master,disconnected", {
        "role-reported": "master", "config-epoch": status["epoch"], "num-slaves": len(_followers(context, shown)),
        "num-other-sentinels": others, "quorum": cell.quorum,
    })  # fmt: skip


def _flags(context: Context, status: Status, replica: ReplicaConfig, role: str) -> str:
    return f"s_down,{role},disconnected" if Cluster(context.cell, context.me).failed(status, replica) else role


def sentinel_get_master_addr_by_name(context: Context, client: Client, args: Args) -> object:
    def make(master: ReplicaConfig | None) -> object:
        return [master.client.host, str(master.client.port)] if master else Encoded(null_array(client.resp))

    return _once_elected(context, client, make) if _is_ours(context, args[2]) else make(None)


def sentinel_master(context: Context, client: Client, args: Args) -> object:
    _check_name(context, args[2])

    def make(master: ReplicaConfig | None) -> object:
        # node-redis believes the first Sentinel that answers, and asks the next one only after an error.
        if master is None and client.lib_name.startswith("node-redis"):
            return Encoded(b"-CLUSTERDOWN This replica knows no master\r\n")
        return _described(context, master)

    return _once_elected(context, client, make)


def sentinel_masters(context: Context, client: Client, args: Args) -> object:
    return _once_elected(context, client, lambda master: [_described(context, master)])


def sentinel_replicas(context: Context, client: Client, args: Args) -> object:
    _check_name(context, args[2])
    status = context.replica.status()
    master = Cluster(context.cell, context.me).master(status)
    more: dict[str, object] = {
        "role-reported": "slave", "master-link-status": "ok" if _master_id(context, status) else "err",
        "master-host": master.client.host, "master-port": master.client.port, "slave-priority": 100,
    }  # fmt: skip
    return [
        _fields(context, other, other.client, _flags(context, status, other, "slave"), more)
        for other in _followers(context, master)
    ]  # fmt: skip


def sentinel_slaves(context: Context, client: Client, args: Args) -> object:
    return sentinel_replicas(context, client, args)


def sentinel_sentinels(context: Context, client: Client, args: Args) -> object:
    _check_name(context, args[2])
    status, is_public = context.replica.status(), context.cell.sentinel_public
    return [
        _fields(context, other, other.client if is_public else other.name,
                _flags(context, status, other, "sentinel"), {})
        for other in context.cell.replicas if other.id != context.me.id
    ]  # fmt: skip
