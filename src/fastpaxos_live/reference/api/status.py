"""The status of a replica."""

from typing import TYPE_CHECKING

from ...spec.limits import SESSIONS_AT

if TYPE_CHECKING:
    from ..replica.state import ReplicaState


def status(replica: "ReplicaState") -> dict:
    """Return the status as `_api.Status` has it."""
    seen, serving = replica.log.status(), replica.serving()
    databases = replica.dbs.sizes()
    return {
        "role": "master" if serving else "candidate" if replica.log.candidate() else "replica",
        "serving": serving,
        "master": replica.log.master(),
        "last_master": replica.last_master,
        "sequence_number": seen.number,
        "epoch": replica.dbs.shared.epoch,
        "instance_committed": seen.chosen,
        "instance_applied": replica.log.applied(),
        "lease_us_left": replica.log.lease_left(),
        "granted_us": seen.granted_us,
        "voting": seen.voting,
        "incarnation": seen.incarnation,
        "quorum": seen.quorum,
        "heard": seen.heard,
        "lagging": seen.lagging,
        "followers": {id: (seen.acked[id], us) for id, us in seen.silent_us.items() if serving and id != replica.me},
        "linked": seen.linked,
        "databases": databases,
        "keys": sum(keys for keys, _ in databases.values()),
        "keys_expiring": sum(expiring for _, expiring in databases.values()),
        "sessions": replica.dbs.of(SESSIONS_AT).size,
        "state_sum": replica.dbs.state_sum,
        "operations": replica.operations,
        "apply_work": replica.dbs.handled,
        "reads": replica.reads,
        "clients": len(replica.clients),
        "log_position": seen.position,
        "log_begins": replica.log.begins(),
        "snapshot_kept_percent": replica.dbs.kept_percent(),
        "disk_full": seen.disk_full,
        "time_ms": replica.time_ms,
        "promised": seen.promised,
        "elections": replica.elections,
        "clock_refused_ms": replica.master_clock.refused_ms,
        "disk_stalled_ms": seen.disk_stalled_us // 1000,
        "disk_sync_us": seen.disk_sync_us,
    }
