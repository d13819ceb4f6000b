"""The section Replication of INFO, in Redis's terms."""

from collections.abc import Callable

from ....config.cell import ReplicaConfig
from ....host.transfers import Progress
from ...topology import shard_id
from ..fields import Field, Fields, Section
from ..view import View
from .common import by, constants


def _of_follower(*fields: Field) -> list[Field]:
    return [field._replace(is_of_follower=True) for field in fields]


def _of_transfer(name: str, value: Callable[[Progress], object]) -> Field:
    said = "As in Redis, only while `master_sync_in_progress` is 1."
    return Field(f"master_sync_{name}", lambda v: v.transfer and value(v.transfer), said)


def _is_slave(view: View) -> bool:
    return not view.is_master and (view.me.witness or not view.is_standalone)


def _followers(view: View) -> list[ReplicaConfig]:
    active = view.status["heard"] if view.is_master and not view.is_alone else []
    return [other for other in view.cell.full_replicas if other.id in active and other.id != view.me.id]


def _slaves(view: View) -> Fields:
    fields: Fields = {}
    for number, other in enumerate(_followers(view)):
        durable, ago_us = view.status["followers"][other.id]
        fields[f"slave{number}"] = (
            f"ip={other.client.host},port={other.client.port},state=online,"
            f"offset={min(durable, view.status['instance_applied'])},lag={ago_us // 1_000_000}"
        )
    return fields


replication_section = Section(
    "Replication",
    Field(
        "role",
        lambda v: "slave" if _is_slave(v) else "master",
        "`master` or `slave`. If `redis_mode` is `standalone`, each full replica is a `master`, and names no other.",
    ),
    *_of_follower(
        Field(
            "master_host",
            lambda v: v.named_master.client.host if _is_slave(v) or not v.is_alone else None,
            "The master's host. While none is known, that of the last master, or else this replica's own.",
        ),
        Field(
            "master_port",
            lambda v: v.named_master.client.port if _is_slave(v) or not v.is_alone else None,
            "The port at that host.",
        ),
        Field(
            "master_link_status",
            lambda v: "up" if v.master else "down",
            "`up` while a master is known.",
            metric="redis_master_link_up",
        ),
        Field(
            "master_last_io_seconds_ago",
            lambda v: 0 if v.master else -1,
            "0 while this replica grants the master a lease, else -1.",
        ),
        Field(
            "master_sync_in_progress",
            lambda v: int(v.transfer is not None),
            "1 while this replica needs a peer's snapshot to catch up.",
        ),
        Field("slave_read_repl_offset", lambda v: v.status["instance_committed"], "The same as `instance_committed`."),
        Field("slave_repl_offset", lambda v: v.status["instance_applied"], "The same as `instance_applied`."),
        _of_transfer("total_bytes", lambda one: one.size),
        _of_transfer("read_bytes", lambda one: one.arrived),
        _of_transfer("left_bytes", lambda one: one.size - one.arrived),
        _of_transfer("perc", lambda one: f"{100 * one.arrived / max(1, one.size):.2f}"),
        _of_transfer("last_io_seconds_ago", lambda one: one.silent_s),
        Field(
            "master_link_down_since_seconds",
            lambda v: None if v.master else v.masterless_s,
            "For how long the link has been `down`, and only then; -1 if it was never `up`.",
        ),
        *constants(slave_priority=100, slave_read_only=1, replica_announced=1),
    ),
    Field(
        "connected_slaves",
        lambda v: len(_followers(v)),
        "Followers that answered the master within one lease.",
        metric="redis_connected_slaves",
    ),
    Field(
        "slaveN",
        _slaves,
        "One field for each connected follower. Its disk has all entries up to `offset`, and it last answered "
        "`lag` seconds ago.",
    ),
    Field(
        "master_failover_state",
        lambda v: v.failover[0],
        "After FAILOVER: `waiting-for-sync`, then `failover-in-progress`. Else `no-failover`.",
    ),
    Field(
        "import_following",
        lambda v: int(v.is_copying),
        "1 from the start of [`import --follow`](../operate/migrating.md) to its cutover. No key expires meanwhile.",
        metric="fastpaxos_import_following",
    ),
    Field("failover_error", lambda v: v.failover[1].replace(",", ""), "Why the last FAILOVER failed, or nothing."),
    Field("master_replid", lambda v: shard_id(v.cell), "The id of the cell as a shard."),
    *constants(master_replid2="0" * 40),
    Field(
        "master_repl_offset",
        lambda v: v.status["instance_applied"],
        "The same as `instance_applied`.",
        metric="redis_master_repl_offset",
    ),
    *constants(
        second_repl_offset=-1,
        repl_backlog_active=0,
        repl_backlog_size=0,
        repl_backlog_first_byte_offset=0,
        repl_backlog_histlen=0,
    ),
    Field(
        "frames_dropped",
        lambda v: ",".join(f"{reason}={count}" for reason, count in v.drops.items()),
        "[Dropped frames](#dropped-frames) since the start, by reason.",
        series=(by("reason", "fastpaxos_frames_dropped_total", lambda v: v.drops),),
    ),
)
