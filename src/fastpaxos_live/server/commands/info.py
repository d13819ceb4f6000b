"""INFO: one replica and its cell, in Redis's form. docs/operations.md explains each field."""

import os
import platform
import resource
import sys
import time
from collections import Counter
from functools import cache
from hashlib import sha256
from typing import NamedTuple

from ... import __version__
from ..._api import Checks, Memory, Status
from ..._api import Counts as CoreCounts
from ...spec.commands import COMMANDS
from ..config import CellConfig, ReplicaConfig
from ..logging import lines_dropped
from ..saving import Saving
from .cluster import shard_id
from .context import Counters

VERSION_OF_REDIS = "7.2.5"  # the version whose commands and texts this program follows
UNKNOWN = "unknown"  # for fields that only the master knows
STATM_BYTES_MAX = 256

CONTAINERS = {name for name, command in COMMANDS.items() if command.subcommands and not command.core}

GIVES_UP = {
    "always": "nothing",
    "interval": "what a majority of machines acknowledged within the interval before they crash",
    "never": "what a majority of machines has not written back when they crash",
}


def shown_sum(status: Status) -> int:
    """Return a checksum of the state that replicas have in common, as clients see it; 0: there are no keys.

    The sum itself would give the seed of the keys' hashes away: a client could compare it before and after a write.
    """
    total = status["state_sum"]
    return total and int.from_bytes(sha256(total.to_bytes(8, "little")).digest()[:8], "little")


@cache
def statm() -> int:
    """Open the kernel's memory figures of this process, once, so that INFO works when no descriptor is left."""
    return os.open("/proc/self/statm", os.O_RDONLY | os.O_CLOEXEC)


def failures_tolerated(status: Status) -> int | None:
    """Return how many more replicas may fail right now; None if this replica can't know.

    A follower that lags can't take the place of another one: writes would wait until it has caught up.
    """
    if status["role"] != "master":
        return None
    return max(0, len(status["heard"]) - len(status["lagging"]) - status["quorum"]) if status["serving"] else 0


class View(NamedTuple):
    """The data from which the sections are made."""

    status: Status
    counts: CoreCounts
    drops: dict[str, int]
    cell: CellConfig
    me: ReplicaConfig
    counters: Counters
    saving: Saving
    checks: Checks
    memory: Memory


Fields = dict[str, object]


def server_section(view: View) -> Fields:
    up_s = int(time.monotonic() - view.counters.started)
    return {
        "redis_version": VERSION_OF_REDIS,
        "redis_build_id": __version__,
        "redis_mode": "cluster",
        "fastpaxos_version": __version__,
        "os": f"{platform.system()} {platform.release()} {platform.machine()}",
        "arch_bits": 64 if sys.maxsize > 1 << 32 else 32,
        "process_id": os.getpid(),
        "run_id": view.counters.run_id,
        "tcp_port": view.me.client.port,
        "server_time_usec": time.time_ns() // 1000,
        "uptime_in_seconds": up_s,
        "uptime_in_days": up_s // 86400,
        "config_file": view.cell.path,
        "log_lines_dropped": lines_dropped(),
    }


def clients_section(view: View) -> Fields:
    return {
        "connected_clients": view.status["clients"],
        "maxclients": view.cell.limits.clients_max,
        "blocked_clients": 0,  # no command blocks
        "tracking_clients": 0,
        "clients_in_timeout_table": 0,
    }


def human(size: int) -> str:
    """Format a number of bytes as Redis does: 12.34M."""
    if size < 1024:
        return f"{size}B"
    unit = min((size.bit_length() - 1) // 10, 5)
    return f"{size / (1 << 10 * unit):.2f}{' KMGTP'[unit]}"


def memory_section(view: View) -> Fields:
    resident = int(os.pread(statm(), STATM_BYTES_MAX, 0).split()[1]) * resource.getpagesize()
    peak = max(resident, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024)
    total = os.sysconf("SC_PHYS_PAGES") * resource.getpagesize()
    memory = view.memory
    used = memory["used"]
    return {
        "used_memory": used,
        "used_memory_human": human(used),
        "used_memory_rss": resident,
        "used_memory_rss_human": human(resident),
        "used_memory_rss_peak": peak,
        "used_memory_peak": memory["peak"],
        "used_memory_peak_human": human(memory["peak"]),
        "used_memory_peak_perc": f"{100 * used / memory['peak']:.2f}%",
        "used_memory_overhead": used - memory["entries"],
        "used_memory_dataset": memory["entries"],
        "used_memory_dataset_perc": f"{100 * memory['entries'] / used:.2f}%",
        "total_system_memory": total,
        "total_system_memory_human": human(total),
        "maxmemory": memory["limit"],
        "maxmemory_human": human(memory["limit"]),
        "maxmemory_policy": "noeviction",
        "maxmemory_refused": memory["refused"],
        "mem_not_counted_for_evict": memory["log"] + memory["clients"],
        "mem_clients_normal": memory["clients"],
        "mem_fragmentation_ratio": f"{resident / used:.2f}",
        "mem_fragmentation_bytes": resident - used,
    }


def persistence_section(view: View) -> Fields:
    return {
        "loading": 0,
        "async_loading": 0,
        "rdb_changes_since_last_save": view.counts["changes"] - view.saving.covers,
        "rdb_bgsave_in_progress": int(view.saving.busy),
        "rdb_last_save_time": view.saving.last,
        "rdb_last_bgsave_status": "err" if view.saving.failed else "ok",
        "rdb_last_bgsave_time_sec": view.saving.seconds,
        "rdb_current_bgsave_time_sec": view.saving.elapsed(),
        "rdb_saves": view.saving.taken,
        "snapshot_error": view.saving.error.replace(",", ";").replace("=", " "),  # clients would see a list of fields
        "snapshot_instance": view.saving.instance,
        "snapshot_kept_percent": view.status["snapshot_kept_percent"],
        "aof_enabled": 1,
        "aof_rewrite_in_progress": int(view.saving.busy),
        "aof_rewrite_scheduled": 0,
        "aof_last_rewrite_time_sec": -1,
        "aof_current_rewrite_time_sec": -1,
        "aof_last_bgrewrite_status": "ok",
        "aof_last_write_status": "err" if view.status["disk_full"] else "ok",
        "log_position": view.status["log_position"],
        "log_begins": view.status["log_begins"],
        "disk_full": int(view.status["disk_full"]),
    }


def stats_section(view: View) -> Fields:
    counts = view.counts
    return {
        "total_connections_received": view.counters.connections - view.counters.base_connections,
        "total_commands_processed": counts["requests"],
        "instantaneous_ops_per_sec": counts["requests_per_s"],
        "total_net_input_bytes": counts["bytes_in"],
        "total_net_output_bytes": counts["bytes_out"],
        "total_forks": view.saving.begun,
        "rejected_connections": view.counters.rejected,
        "sync_full": 0,
        "sync_partial_ok": 0,
        "sync_partial_err": 0,
        "expired_keys": counts["expired"],
        "expired_stale_perc": "0.00",
        "expired_time_cap_reached_count": 0,
        "evicted_keys": 0,
        "keyspace_hits": counts["hits"],
        "keyspace_misses": counts["misses"],
        "pubsub_channels": 0,
        "pubsub_patterns": 0,
        "latest_fork_usec": 0,
        "migrate_cached_sockets": 0,
        "slave_expires_tracked_keys": 0,
        "active_defrag_hits": 0,
        "active_defrag_misses": 0,
        "active_defrag_key_hits": 0,
        "active_defrag_key_misses": 0,
        "unexpected_error_replies": 0,
        "total_error_replies": sum(counts["errors"].values()),
    }


def replication_section(view: View) -> Fields:
    status = view.status
    offset = status["instance_applied"]
    if status["role"] == "master":
        heard = [other for other in view.cell.replicas if other.id in status["heard"] and other.id != view.me.id]
        fields: dict[str, object] = {"role": "master", "connected_slaves": len(heard)}
        for number, other in enumerate(heard):
            durable, ago_us = status["followers"][other.id]
            fields[f"slave{number}"] = (
                f"ip={other.client.host},port={other.client.port},state=online,offset={min(durable, offset)},"
                f"lag={ago_us // 1_000_000}"
            )
    else:
        up = bool(status["master"])
        fields = {"role": "slave"}
        if up:
            master = view.cell.replicas[status["master"] - 1]
            fields["master_host"] = master.client.host
            fields["master_port"] = master.client.port
        fields["master_link_status"] = "up" if up else "down"
        fields["master_last_io_seconds_ago"] = 0 if up else -1
        fields["master_sync_in_progress"] = 0
        fields["slave_read_repl_offset"] = status["instance_committed"]
        fields["slave_repl_offset"] = offset
        fields["slave_priority"] = 100
        fields["slave_read_only"] = 1
        fields["replica_announced"] = 1
        fields["connected_slaves"] = 0
    fields["master_failover_state"] = "no-failover"
    fields["master_replid"] = shard_id(view.cell)
    fields["master_replid2"] = "0" * 40
    fields["master_repl_offset"] = offset
    fields["second_repl_offset"] = -1
    fields["repl_backlog_active"] = 0
    fields["repl_backlog_size"] = 0
    fields["repl_backlog_first_byte_offset"] = 0
    fields["repl_backlog_histlen"] = 0
    fields["frames_dropped"] = ",".join(f"{reason}={count}" for reason, count in view.drops.items())
    return fields


def cpu_section(view: View) -> Fields:
    own, children = resource.getrusage(resource.RUSAGE_SELF), resource.getrusage(resource.RUSAGE_CHILDREN)
    return {
        "used_cpu_sys": f"{own.ru_stime:.6f}",
        "used_cpu_user": f"{own.ru_utime:.6f}",
        "used_cpu_sys_children": f"{children.ru_stime:.6f}",
        "used_cpu_user_children": f"{children.ru_utime:.6f}",
    }


def modules_section(view: View) -> Fields:
    return {}


def commandstats_section(view: View) -> Fields:
    # The duration of single commands isn't measured. The core counts all requests that Python answers as well, but not
    # by their subcommands. DEBUG is answered by both.
    counts, python = view.counts, view.counters
    answered = python.calls.keys() | python.rejected_calls.keys()
    names = {name for name in (*counts["calls"], *counts["rejected"], *counts["failed"]) if name} - CONTAINERS
    lines = dict.fromkeys(names, (counts["calls"], counts["rejected"], counts["failed"]))
    lines |= dict.fromkeys(answered, (python.calls, python.rejected_calls, python.failed_calls))
    if "debug" in lines:
        lines["debug"] = counts["calls"], counts["rejected"], python.failed_calls + Counter(counts["failed"])
    return {f"cmdstat_{name}": _commandstat(*(count.get(name, 0) for count in lines[name])) for name in sorted(lines)}


def _commandstat(calls: int, rejected: int, failed: int) -> str:
    return f"calls={calls},usec=0,usec_per_call=0.00,rejected_calls={rejected},failed_calls={failed}"


def errorstats_section(view: View) -> Fields:
    return {f"errorstat_{code}": f"count={n}" for code, n in sorted(view.counts["errors"].items()) if n}


def cluster_section(view: View) -> Fields:
    return {"cluster_enabled": 1}


def keyspace_section(view: View) -> Fields:
    return {
        f"db{number}": f"keys={keys},expires={expiring},avg_ttl=0"
        for number, (keys, expiring) in view.status["databases"].items()
    }


def cell_section(view: View) -> Fields:
    tolerated = failures_tolerated(view.status)
    lagging = [view.cell.replicas[member - 1].name for member in view.status["lagging"]]
    heard = [view.cell.replicas[member - 1].name for member in sorted(view.status["heard"])]
    master = view.status["master"]
    fields: dict[str, object] = {
        "cell": view.cell.name,
        "cell_id": f"{view.cell.id:#018x}",
        "master": view.cell.replicas[master - 1].name if master else "",
        "members": len(view.cell.replicas),
        "quorum": view.status["quorum"],
        "fsync": view.cell.fsync,
        "fsync_gives_up": GIVES_UP[view.cell.fsync.kind],
        "failures_configured": len(view.cell.replicas) - view.cell.quorum,
        "failures_tolerated": UNKNOWN if tolerated is None else tolerated,
        "heard": ",".join(heard) if view.status["role"] == "master" else UNKNOWN,
        "lagging": ",".join(lagging) if view.status["role"] == "master" else UNKNOWN,
    }
    for member in view.cell.replicas:
        fields[f"member{member.id}"] = (
            f"name={member.name},client={member.client},peer={member.peer},admin={member.admin}"
        )
    return fields


def replica_section(view: View) -> Fields:
    return {
        "replica": view.me.name,
        "replica_role": view.status["role"],
        "serving": int(view.status["serving"]),
        "voting": int(view.status["voting"]),
        "incarnation": view.status["incarnation"],
        "epoch": view.status["epoch"],
        "sequence_number": view.status["sequence_number"],
        "promised": view.status["promised"],
        "instance_committed": view.status["instance_committed"],
        "instance_applied": view.status["instance_applied"],
        "lease_held": int(view.status["lease_us_left"] > 0),
        "lease_ms_left": view.status["lease_us_left"] // 1000,
        "elections_won": view.status["elections"],
        "clock_refused_ms": view.status["clock_refused_ms"],
        "disk_stalled_ms": view.status["disk_stalled_ms"],
        "disk_sync_us": view.status["disk_sync_us"],
        "operations_applied": view.status["operations"],
        "reads_answered": view.status["reads"],
        "sessions": view.status["sessions"],
        "state_sum": shown_sum(view.status),
        "states_compared": view.checks["compared"],
        "state_doubted": view.checks["doubted"],
        "memory_sweeps": view.checks["sweeps"],
        "memory_entries_checked": view.checks["entries"],
        "memory_faults": view.counters.memory_faults,
        "time_ms": view.status["time_ms"],
    }


SECTIONS = {
    "server": server_section,
    "clients": clients_section,
    "memory": memory_section,
    "persistence": persistence_section,
    "stats": stats_section,
    "replication": replication_section,
    "cpu": cpu_section,
    "modules": modules_section,
    "commandstats": commandstats_section,
    "errorstats": errorstats_section,
    "cluster": cluster_section,
    "keyspace": keyspace_section,
    "cell": cell_section,
    "replica": replica_section,
}
TITLES = {"cpu": "CPU"}
ALL = {"all", "everything"}
NOT_BY_DEFAULT = {"commandstats"}


def info_text(view: View, sections: list[str]) -> str:
    """Return the reply to INFO; no sections, or "default", means all except NOT_BY_DEFAULT."""
    wanted = set(sections)
    if wanted & ALL:
        wanted |= SECTIONS.keys()
    elif not wanted or "default" in wanted:
        wanted |= SECTIONS.keys() - NOT_BY_DEFAULT
    parts = []
    for name, section in SECTIONS.items():
        if name in wanted:
            lines = [f"# {TITLES.get(name, name.capitalize())}"]
            lines += [f"{key}:{value}" for key, value in section(view).items()]
            parts.append("".join(line + "\r\n" for line in lines))
    return "\r\n".join(parts)
