"""The table of INFO: each field with its value, its description and its metrics.

The reply, /metrics and info.md are all made from SECTIONS. A metric that redis_exporter has too bears its name, and the
others begin with `fastpaxos_`.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from urllib.parse import quote, quote_from_bytes

from ... import __version__
from ...codec.times import shifted
from ...config.cell import ReplicaConfig
from ...host.cluster.slots import Slots, count, slots_text
from ...host.cluster.state import PHASES, Cell
from ...host.transfers import Progress
from ...spec.cluster import PHASE_IDLE, PHASE_LOADING, PHASE_READY
from ...spec.formats import LEARNER, RETURNING, VOTER
from ...spec.refusals import LIMITS
from ..topology import shard_id
from .fields import Field, Fields, Section, Series
from .view import View, command_calls, follower_lag, state_checksum, undo_since

UNKNOWN = "unknown"  # the value of a field that this replica can't know
AS_IN_REDIS = "As in Redis."
CONSTANT = "Constant, for monitors that expect Redis's fields."

STANDINGS = {VOTER: "voter", RETURNING: "returning", LEARNER: "learner"}

MAY_LOSE = {
    "always": "nothing",
    "interval": "what a majority of machines acknowledged within the interval before they crash",
    "never": "what a majority of machines has not written back when they crash",
}


def _file_settings(view: View) -> dict[tuple[str, ...], int]:
    logged = {row.name for row in view.settings}
    return {(row.name, row.value): 1 for row in view.file_settings if row.name not in logged}


def _large_settings(view: View) -> str | None:
    limits = view.cell.limits
    sizes = f"value_bytes_max={limits.value_bytes_max},request_bytes_max={limits.request_bytes_max}"
    return f"{sizes},election_timeout_ms={view.cell.lease.election_timeout_ms}" if limits.takes_large else None


def _cluster_checksums(view: View) -> dict[tuple[str, ...], int]:
    return {(view.cluster.map.cluster, of): total for of, total in view.shared().items()} if view.cluster else {}


def _constants(**values: object) -> list[Field]:
    def constant(name: str) -> Field:
        return Field(name, lambda _: values[name], CONSTANT, is_constant=True)

    return [constant(name) for name in values]


def _of_follower(*fields: Field) -> list[Field]:
    return [field._replace(is_of_follower=True) for field in fields]


def _of_transfer(name: str, value: Callable[[Progress], object]) -> Field:
    said = "As in Redis, only while `master_sync_in_progress` is 1."
    return Field(f"master_sync_{name}", lambda v: v.transfer and value(v.transfer), said)


def _size(name: str, value: Callable[[View], int], description: str, metric: str = "") -> tuple[Field, Field]:
    exact = Field(name, value, description, metric=metric)
    return exact, Field(f"{name}_human", lambda v: human(value(v)), description)


def _denials(name: str, reason: str) -> Field:
    return Field(
        f"acl_access_denied_{name}",
        lambda v: v.denied.get(reason, 0),
        "As in Redis; forwarded requests may count at the master.",
    )


def _cpu(name: str, attribute: str) -> Field:
    metric = f"redis_{name.removeprefix('used_')}_seconds_total"
    return Field(name, lambda v: f"{getattr(v.usage, attribute):.6f}", AS_IN_REDIS, metric=metric)


def human(size: int) -> str:
    """Format a number of bytes as Redis does: 12.34M."""
    if size < 1024:
        return f"{size}B"
    unit = min((size.bit_length() - 1) // 10, 5)
    return f"{size / (1 << 10 * unit):.2f}{' KMGTP'[unit]}"


def _followers(view: View) -> list[ReplicaConfig]:
    active = view.status["heard"] if view.is_master else []
    return [other for other in view.cell.replicas if other.id in active and other.id != view.me.id]


def _slaves(view: View) -> Fields:
    fields: Fields = {}
    for number, other in enumerate(_followers(view)):
        durable, ago_us = view.status["followers"][other.id]
        fields[f"slave{number}"] = (
            f"ip={other.client.host},port={other.client.port},state=online,"
            f"offset={min(durable, view.status['instance_applied'])},lag={ago_us // 1_000_000}"
        )
    return fields


def _by(label: str, name: str, values: Callable[[View], Mapping[str, float]]) -> Series:
    return Series(name, (label,), lambda v: {(key,): value for key, value in values(v).items()})


def _by_command(name: str, column: int) -> Series:
    return _by("cmd", name, lambda v: {command: row[column] for command, row in command_calls(v).items()})


def _by_database(name: str, column: int) -> Series:
    return _by("db", name, lambda v: {f"db{number}": row[column] for number, row in v.status["databases"].items()})


def _commandstats(view: View) -> Fields:
    return {f"cmdstat_{name}": _commandstat(_mean_us(view, name), *row) for name, row in command_calls(view).items()}


def _mean_us(view: View, command: str) -> float:
    return view.tools.timings[command].mean_us() if view.tools and command in view.tools.timings else 0.0


def _seconds(view: View) -> dict[str, float]:
    return {name: row[0] * _mean_us(view, name) / 1e6 for name, row in command_calls(view).items()}


def _latencystats(view: View) -> Fields:
    if (tools := view.tools) is None or not tools.is_tracking:
        return {}
    template = ",".join([f"p{percent}=%d.000" for percent in tools.percentiles])
    percents = tuple(map(float, tools.percentiles))
    return {
        f"latency_percentiles_usec_{name}": template % timing.percentiles_us(percents)
        for name, timing in sorted(tools.timings.items())
        if timing.histogram
    }


def _mode(view: View) -> str:
    return "standalone" if view.cell.is_standalone else "cluster"


def _commandstat(mean_us: float, calls: int, rejected: int, failed: int) -> str:
    times = f"usec={round(calls * mean_us)},usec_per_call={mean_us:.2f}"
    return f"calls={calls},{times},rejected_calls={rejected},failed_calls={failed}"


def _refusals(view: View) -> Fields:
    refusals = view.counters.refusals
    return {
        f"refusals_{limit}": f"count={times},seconds_ago={int(view.now - refusals.last_at[limit])}"
        for limit, times in sorted(refusals.counts.items())
    }


def _refusals_of_all(view: View) -> dict[str, int]:
    return {limit.name: view.counters.refusals.counts[limit.name] for limit in LIMITS}  # a rate needs the 0


def _keyspace(view: View) -> Fields:
    timed = view.status.get("timed_hashes", {})
    return {
        f"db{number}": f"keys={keys},expires={expiring},avg_ttl=0,subexpiry={timed.get(number, 0)}"
        for number, (keys, expiring) in view.status["databases"].items()
    }


def _members(view: View) -> Fields:
    return {
        f"member{number}": (
            f"name={member.name},client={member.client},peer={member.peer},admin={member.admin},"
            f"standing={STANDINGS[member.standing]}"
        )
        for number, member in enumerate(view.cell.replicas, 1)
    }


def _readers(view: View) -> Fields:
    return {
        f"reader{number}": (
            f"host={who.host},user={quote(who.user[:64])},path={who.path},version={who.version},level={reader.level},"
            f"idle={age_s},slowed=0"  # `upgrade` of 0.7.0 reads that key
        )
        for number, (who, reader, age_s) in enumerate(view.readers.recent() if view.readers else (), 1)
    }


def _spaced(slots: Slots) -> str:
    return slots_text(slots).replace(",", " ")


def _other_cells(view: View) -> Fields:
    return {
        f"cluster_cell{number}": (
            f"id={cell.id:#018x},name={cell.name},slots={_spaced(view.slots[cell.id])},"
            f"clients={' '.join(member.client for member in cell.members)},"
            f"silent={int(cell.id in view.silent_cells)}"
        )
        for number, cell in enumerate(view.cluster.map.cells if view.cluster else (), 1)
    }


def _cell_record(cell: Cell) -> str:
    return f"id={cell.id:#018x},name={cell.name},clients={' '.join(member.client for member in cell.members)}"


def _callers(view: View) -> Fields:
    return {f"cluster_caller{number}": _cell_record(cell) for number, cell in enumerate(view.callers, 1)}


def _rival(view: View) -> str | None:
    return _cell_record(view.cluster.map.rival) if view.cluster and view.cluster.map.rival else None


def _move(view: View) -> str | None:
    if view.cluster and view.cluster.phase in (PHASE_LOADING, PHASE_READY) and (move := view.cluster.map.move):
        return f"source={move.source:#018x},slots={_spaced(move.slots)}"
    return None


def _preferred(view: View) -> str | None:
    standing = next((STANDINGS[each.standing] for each in view.cell.replicas if each.name == view.cell.prefer), "none")
    return view.cell.prefer and f"name={view.cell.prefer},standing={standing}"


def _causes(view: View) -> Fields:
    return {
        f"cause{number}": (
            f"kind={cause.kind},severity={cause.severity},replicas={' '.join(cause.replicas)},text={cause.text},"
            f"remedy={cause.remedy}"
        )
        for number, cause in enumerate(view.assessment.causes, 1)
    }


def _count_causes(view: View) -> Counter[tuple[str, ...]]:
    return Counter((cause.kind, cause.severity, " ".join(cause.replicas)) for cause in view.assessment.causes)


def _instance(view: View) -> dict[tuple[str, ...], float]:
    role = "master" if view.is_master else "slave"
    return {
        (
            role,
            view.values["redis-version"],
            _mode(view),
            str(view.me.client.port),
            view.counters.run_id,
            view.values["maxmemory-policy"],
        ): 1
    }


def _known(number: int | None) -> object:
    return UNKNOWN if number is None else number


def _names(view: View, ids: list[int]) -> str:
    return ",".join(replica.name for replica in view.cell.replicas if replica.id in ids)


server_section = Section(
    "Server",
    Field(
        "redis_version",
        lambda v: v.values["redis-version"],
        "The value of `[redis] version`.",
        series=(
            Series(
                "redis_instance_info",
                ("role", "redis_version", "redis_mode", "tcp_port", "run_id", "maxmemory_policy"),
                _instance,
            ),
        ),
    ),
    Field("redis_build_id", lambda _: __version__, "This program's version."),
    Field(
        "redis_mode",
        _mode,
        "`cluster`, even for a single cell, unless the cell is set to look "
        "[`standalone`](../develop/connect.md#looking-like-one-server).",
    ),
    Field("fastpaxos_version", lambda _: __version__, "This program's version."),
    Field(
        "level_supported",
        lambda v: v.levels.supported,
        "The highest level that this program supports.",
        metric="fastpaxos_level_supported",
    ),
    Field("os", lambda v: v.system.process.os, AS_IN_REDIS),
    Field("arch_bits", lambda v: v.system.process.address_bits, AS_IN_REDIS),
    Field("process_id", lambda v: v.system.process.id, AS_IN_REDIS),
    Field("run_id", lambda v: v.counters.run_id, AS_IN_REDIS),
    Field("tcp_port", lambda v: v.me.client.port, AS_IN_REDIS),
    Field(
        "tls",
        lambda v: "off" if v.cell.tls_dir is None else "optional" if v.cell.tls_optional else "required",
        "Whether connections use [TLS](../operate/tls.md): `off`, `optional` or `required`.",
    ),
    Field(
        "tls_certificate_days_left",
        lambda v: v.certificate_days,
        "Whole days until this replica's certificate or its CA expires; only with TLS.",
        metric="fastpaxos_tls_certificate_left_seconds",
    ),
    Field(
        "tls_certificate_due",
        lambda v: None if v.certificate_days is None else int(v.is_certificate_due),
        "1 if the certificate or its CA is in its last 30 days, or in the last quarter of its lifetime if that is "
        "shorter.",
        metric="fastpaxos_tls_certificate_due",
    ),
    Field(
        "secret_step",
        lambda v: v.secret_step,
        "The step of a [change of the secret](../operate/security.md#changing-the-secret): `begin` or `switch`. It "
        "is shown only while this replica accepts two secrets.",
        series=(
            Series("fastpaxos_secret_step", ("step",), lambda v: {(str(v.secret_step),): 1} if v.secret_step else {}),
        ),
    ),
    Field("server_time_usec", lambda v: v.system.wall_ns() // 1000, AS_IN_REDIS),
    Field("uptime_in_seconds", lambda v: v.uptime_s, AS_IN_REDIS, metric="redis_uptime_in_seconds"),
    Field("uptime_in_days", lambda v: v.uptime_s // 86400, AS_IN_REDIS),
    *_constants(hz=10, configured_hz=10),
    Field("config_file", lambda v: v.cell.path, AS_IN_REDIS),
    Field(
        "log_lines_dropped",
        lambda v: v.system.lines_dropped(),
        "Log lines dropped because stderr was blocked.",
        metric="fastpaxos_log_lines_dropped_total",
    ),
)
clients_section = Section(
    "Clients",
    Field(
        "connected_clients",
        lambda v: v.status["clients"],
        "Clients connected to this replica, even if it forwards their requests.",
        metric="redis_connected_clients",
    ),
    Field(
        "maxclients",
        lambda v: int(v.values["maxclients"]),
        "The value of `[limits] clients_max`, or of a later CONFIG SET.",
        metric="redis_max_clients",
    ),
    Field("clients_in_timeout_table", lambda v: v.waiting.timeouts, "Clients that wait here with a timeout."),
    Field(
        "total_blocking_keys",
        lambda v: v.waiting.keys,
        "Keys that clients wait for here.",
        metric="redis_total_blocking_keys",
    ),
    Field("tracking_clients", lambda v: v.pushes.tracked, AS_IN_REDIS, metric="redis_tracking_clients"),
    Field("pubsub_clients", lambda v: v.pushes.subscribers, AS_IN_REDIS, metric="redis_pubsub_clients"),
    Field(
        "blocked_clients",
        lambda v: v.blocked,
        "Clients connected here that wait in a blocking command, or whose requests CLIENT PAUSE has postponed. Those "
        "that wait in FPL.CHANGES are not counted.",
        metric="redis_blocked_clients",
    ),
)
memory_section = Section(
    "Memory",
    *_size(
        "used_memory",
        lambda v: v.memory["used"],
        "Memory for data, log and clients. The program itself needs about 55 MB more.",
        metric="redis_memory_used_bytes",
    ),
    *_size(
        "used_memory_rss", lambda v: v.resident, "Resident memory of the process.", metric="redis_memory_used_rss_bytes"
    ),
    Field(
        "used_memory_rss_peak",
        lambda v: max(v.resident, v.usage.peak_bytes),
        "The highest `used_memory_rss` since the start.",
    ),
    *_size(
        "used_memory_peak",
        lambda v: v.memory["peak"],
        "The highest `used_memory` since the start.",
        metric="redis_memory_used_peak_bytes",
    ),
    Field("used_memory_peak_perc", lambda v: f"{v.memory['used'] / v.memory['peak']:.2%}", AS_IN_REDIS),
    Field(
        "used_memory_overhead",
        lambda v: v.memory["used"] - v.memory["entries"],
        AS_IN_REDIS,
        metric="redis_memory_used_overhead_bytes",
    ),
    Field(
        "used_memory_dataset",
        lambda v: v.memory["entries"],
        "Memory for keys, values and sessions.",
        metric="redis_memory_used_dataset_bytes",
    ),
    Field("used_memory_dataset_perc", lambda v: f"{v.memory['entries'] / v.memory['used']:.2%}", AS_IN_REDIS),
    *_size(
        "total_system_memory",
        lambda v: v.system.process.machine_bytes,
        AS_IN_REDIS,
        metric="redis_total_system_memory_bytes",
    ),
    *_size(
        "maxmemory",
        lambda v: v.memory["limit"],
        "The limit for `used_memory` minus `mem_not_counted_for_evict`, or 0 if there is none.",
        metric="redis_memory_max_bytes",
    ),
    Field("maxmemory_policy", lambda v: v.values["maxmemory-policy"], AS_IN_REDIS),
    Field(
        "maxmemory_refused",
        lambda v: v.memory["refused"],
        "Requests refused for lack of memory since the start.",
        metric="fastpaxos_memory_refusals_total",
    ),
    Field(
        "mem_not_counted_for_evict",
        lambda v: v.memory["log"] + v.memory["clients"] + v.memory.get("uses", 0),
        "Memory for the log, for clients, and for what [eviction](../develop/caches.md) knows of the use of keys.",
        metric="redis_mem_not_counted_for_eviction_bytes",
    ),
    Field(
        "mem_clients_normal", lambda v: v.memory["clients"], "Memory for clients.", metric="redis_mem_clients_normal"
    ),
    Field("number_of_cached_scripts", lambda v: v.stored.scripts, AS_IN_REDIS),
    Field("number_of_functions", lambda v: v.stored.functions, AS_IN_REDIS),
    Field("number_of_libraries", lambda v: v.stored.libraries, AS_IN_REDIS),
    Field(
        "mem_fragmentation_ratio",
        lambda v: f"{v.resident / v.memory['used']:.2f}",
        "`used_memory_rss` divided by `used_memory`. With little data it is high, because of the program itself.",
        metric="redis_mem_fragmentation_ratio",
    ),
    Field("mem_fragmentation_bytes", lambda v: v.resident - v.memory["used"], AS_IN_REDIS),
    *_constants(active_defrag_running=0, lazyfree_pending_objects=0, lazyfreed_objects=0),
)
persistence_section = Section(
    "Persistence",
    *_constants(loading=0, async_loading=0),  # a replica listens only after it has replayed its log
    Field(
        "rdb_changes_since_last_save",
        lambda v: v.counts["changes"] - v.saving.covers,
        "Changes of the data since this replica's last snapshot began.",
        metric="redis_rdb_changes_since_last_save",
    ),
    Field(
        "rdb_bgsave_in_progress",
        lambda v: int(v.saving.busy),
        "1 while this replica takes a snapshot.",
        metric="redis_rdb_bgsave_in_progress",
    ),
    Field("rdb_last_save_time", lambda v: v.saving.last, AS_IN_REDIS, metric="redis_rdb_last_save_timestamp_seconds"),
    Field(
        "rdb_last_bgsave_status",
        lambda v: "err" if v.saving.failed else "ok",
        AS_IN_REDIS,
        metric="redis_rdb_last_bgsave_status",
    ),
    Field(
        "rdb_last_bgsave_time_sec", lambda v: v.saving.seconds, AS_IN_REDIS, metric="redis_rdb_last_bgsave_duration_sec"
    ),
    Field(
        "rdb_current_bgsave_time_sec",
        lambda v: v.saving.elapsed(),
        AS_IN_REDIS,
        metric="redis_rdb_current_bgsave_duration_sec",
    ),
    Field("rdb_saves", lambda v: v.saving.taken, AS_IN_REDIS, metric="redis_rdb_saves_total"),
    # Clients would parse a text with commas and equals signs as a list of fields.
    Field(
        "snapshot_error",
        lambda v: v.saving.error.replace(",", ";").replace("=", " "),
        "Why the last snapshot failed; empty if it succeeded.",
    ),
    Field(
        "snapshot_instance",
        lambda v: v.saving.instance,
        "The last entry in the newest snapshot, or 0 if there is no snapshot.",
        metric="fastpaxos_snapshot_instance",
    ),
    Field(
        "snapshot_cow_percent",
        lambda v: v.status["snapshot_kept_percent"],
        "Copy-on-write memory of the snapshot in progress, in percent of its budget.",
        "snapshot_kept_percent",
    ),
    *_constants(aof_enabled=1),
    Field("aof_rewrite_in_progress", lambda v: int(v.saving.busy), "1 while this replica takes a snapshot."),
    *_constants(
        aof_rewrite_scheduled=0,
        aof_last_rewrite_time_sec=-1,
        aof_current_rewrite_time_sec=-1,
        aof_last_bgrewrite_status="ok",
    ),
    Field(
        "aof_last_write_status",
        lambda v: "err" if v.status["disk_full"] else "ok",
        "`err` while `disk_full` is 1.",
        metric="redis_aof_last_write_status",
    ),
    Field(
        "log_position",
        lambda v: v.status["log_position"],
        "Bytes written to the log since it was created.",
        metric="fastpaxos_log_written_bytes_total",
    ),
    Field(
        "instance_compacted",
        lambda v: v.status["log_begins"],
        "The log is compacted up to this entry; that part is only in snapshots.",
        "log_begins",
    ),
    Field(
        "disk_full",
        lambda v: int(v.status["disk_full"]),
        "1 while the next log file can't be created: writes are refused, or soon will be.",
        metric="fastpaxos_disk_full",
    ),
    Field(
        "disk_free_bytes",
        lambda v: v.system.disk_use().free_bytes,
        "The free space for the data directory, read every 10 s.",
        metric="fastpaxos_disk_free_bytes",
    ),
    Field(
        "disk_size_bytes",
        lambda v: v.system.disk_use().size_bytes,
        "The size of that file system.",
        metric="fastpaxos_disk_size_bytes",
    ),
    Field(
        "undo_since_time",
        undo_since,
        "The earliest Unix time that `undo` reaches at this replica; 0: the beginning of the cell.",
        metric="fastpaxos_undo_since_timestamp_seconds",
        series=(Series("fastpaxos_undo_wanted_seconds", (), lambda v: {(): v.cell.limits.undo_s}),),
    ),
    Field(
        "last_backup_time",
        lambda v: v.saving.copied,
        "When this process has last sent a whole snapshot to `backup`, `export` or `archive`.",
        metric="fastpaxos_last_backup_timestamp_seconds",
    ),
)
stats_section = Section(
    "Stats",
    Field(
        "total_connections_received",
        lambda v: v.counters.connections - v.counters.base_connections,
        AS_IN_REDIS,
        metric="redis_connections_received_total",
    ),
    Field(
        "total_commands_processed",
        lambda v: v.counts["requests"],
        "Requests of clients connected here.",
        metric="redis_commands_processed_total",
    ),
    Field(
        "instantaneous_ops_per_sec",
        lambda v: v.counts["requests_per_s"],
        "Requests of clients connected here in the last full second.",
    ),
    Field(
        "total_net_input_bytes",
        lambda v: v.counts["bytes_in"],
        "Bytes from clients connected here.",
        metric="redis_net_input_bytes_total",
    ),
    Field(
        "total_net_output_bytes",
        lambda v: v.counts["bytes_out"],
        "Bytes to clients connected here.",
        metric="redis_net_output_bytes_total",
    ),
    Field("total_forks", lambda v: v.saving.begun, "Snapshots begun since the start; Redis forks for each."),
    Field(
        "rejected_connections", lambda v: v.counters.rejected, AS_IN_REDIS, metric="redis_rejected_connections_total"
    ),
    Field(
        "tls_clients_dropped",
        lambda v: v.counters.dropped_handshakes,
        "Connections to the client port that were closed because their TLS handshake failed or did not come in time.",
        metric="fastpaxos_tls_clients_dropped_total",
    ),
    *_constants(sync_full=0, sync_partial_ok=0, sync_partial_err=0),
    Field("expired_subkeys", lambda v: v.counts.get("expired_fields", 0), AS_IN_REDIS),
    Field("expired_keys", lambda v: v.counts["expired"], AS_IN_REDIS, metric="redis_expired_keys_total"),
    *_constants(expired_stale_perc="0.00", expired_time_cap_reached_count=0),
    Field("evicted_keys", lambda v: v.counts.get("evicted", 0), AS_IN_REDIS, metric="redis_evicted_keys_total"),
    Field(
        "keyspace_hits",
        lambda v: v.counts["hits"],
        "As in Redis; forwarded requests count at the master.",
        metric="redis_keyspace_hits_total",
    ),
    Field(
        "keyspace_misses",
        lambda v: v.counts["misses"],
        "As in Redis; forwarded requests count at the master.",
        metric="redis_keyspace_misses_total",
    ),
    Field(
        "pubsub_channels",
        lambda v: v.pushes.channels,
        "Channels with subscribers at this replica.",
        metric="redis_pubsub_channels",
    ),
    Field(
        "pubsub_patterns",
        lambda v: v.pushes.patterns,
        "Patterns with subscribers at this replica.",
        metric="redis_pubsub_patterns",
    ),
    Field(
        "pubsubshard_channels", lambda v: v.pushes.shard_channels, "Shard channels with subscribers at this replica."
    ),
    Field("tracking_total_keys", lambda v: v.pushes.keys, AS_IN_REDIS),
    Field("tracking_total_items", lambda v: v.pushes.readers, AS_IN_REDIS),
    Field("tracking_total_prefixes", lambda v: v.pushes.prefixes, AS_IN_REDIS),
    Field(
        "client_output_buffer_limit_disconnections",
        lambda v: v.pushes.closed,
        "Connections that were closed since they did not read their pushes.",
        metric="redis_client_output_buffer_limit_disconnections_total",
    ),
    *_constants(
        latest_fork_usec=0,
        migrate_cached_sockets=0,
        slave_expires_tracked_keys=0,
        active_defrag_hits=0,
        active_defrag_misses=0,
        active_defrag_key_hits=0,
        active_defrag_key_misses=0,
        unexpected_error_replies=0,
    ),
    _denials("auth", "auth"),
    _denials("cmd", "command"),
    _denials("key", "key"),
    _denials("channel", "channel"),
    Field(
        "total_error_replies",
        lambda v: sum(v.counts["errors"].values()),
        "As in Redis; forwarded requests count at the master.",
    ),
    Field(
        "refusals_X",
        _refusals,
        "How often [the limit X](limits.md#finding-refusals) has refused a request or a connection, and when last. "
        "Forwarded requests may count at the master.",
        series=(_by("limit", "fastpaxos_refusals_total", _refusals_of_all),),
    ),
)
replication_section = Section(
    "Replication",
    Field(
        "role",
        lambda v: "master" if v.is_master or v.cell.is_standalone else "slave",
        "`master` or `slave`; always `master` if `redis_mode` is `standalone`.",
    ),
    *_of_follower(
        Field(
            "master_host",
            lambda v: v.named_master.client.host,
            "The master's host. While none is known, that of the last master, or else this replica's own.",
        ),
        Field("master_port", lambda v: v.named_master.client.port, "The port at that host."),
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
        *_constants(slave_priority=100, slave_read_only=1, replica_announced=1),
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
    *_constants(master_replid2="0" * 40),
    Field(
        "master_repl_offset",
        lambda v: v.status["instance_applied"],
        "The same as `instance_applied`.",
        metric="redis_master_repl_offset",
    ),
    *_constants(
        second_repl_offset=-1,
        repl_backlog_active=0,
        repl_backlog_size=0,
        repl_backlog_first_byte_offset=0,
        repl_backlog_histlen=0,
    ),
    Field(
        "frames_dropped",
        lambda v: ",".join(f"{reason}={count}" for reason, count in v.drops.items()),
        "Frames from or to peers that this replica has dropped since the start, by reason.",
        series=(_by("reason", "fastpaxos_frames_dropped_total", lambda v: v.drops),),
    ),
)
cpu_section = Section(
    "CPU",
    _cpu("used_cpu_sys", "system_s"),
    _cpu("used_cpu_user", "user_s"),
    _cpu("used_cpu_sys_children", "children_system_s"),
    _cpu("used_cpu_user_children", "children_user_s"),
    Field(
        "io_threads",
        lambda v: v.io_threads.count_in_use,
        "How many [threads](../measure/tune.md#io-threads) read from and send to clients, counting the loop's.",
        metric="fastpaxos_io_threads",
    ),
    Field(
        "io_threads_suggested",
        lambda v: v.io_threads.suggested,
        "A better value for `io-threads`, while the loop is saturated and cores are idle; otherwise 0.",
        metric="fastpaxos_io_threads_suggested",
    ),
    Field(
        "io_threaded_reads_processed",
        lambda v: v.io_threads.reads,
        "Reads from clients that the I/O threads have made.",
        metric="redis_io_threaded_reads_processed_total",
    ),
    Field(
        "io_threaded_writes_processed",
        lambda v: v.io_threads.sends,
        "Sends to clients that the I/O threads have made.",
        metric="redis_io_threaded_writes_processed_total",
    ),
    Field(
        "io_uring",
        lambda v: v.io_threads.ring,
        "`on` while the loop [serves many clients in one system call](../measure/tune.md#the-kernel), `refused` if the "
        "kernel does not allow that, and otherwise `off`.",
    ),
    Field(
        "event_loop",
        lambda v: v.system.process.event_loop or None,
        "`uvloop`, which has an io_uring of its own if the kernel allows that, or `asyncio` if the file forbids one.",
    ),
    Field(
        "huge_pages",
        lambda v: "on" if v.system.process.has_huge_pages else "off",
        "`off` if the kernel gives this process no [transparent huge pages](../measure/tune.md#the-kernel).",
    ),
    Field(
        "io_uring_operations",
        lambda v: v.io_threads.ring_jobs,
        "Reads and sends that were made in that way.",
        metric="fastpaxos_io_uring_operations_total",
    ),
)
modules_section = Section("Modules")
commandstats_section = Section(
    "Commandstats",
    Field(
        "cmdstat_X",
        _commandstats,
        "The statistics of command X. `calls` counts the requests of clients connected here, also within MULTI, and "
        "`rejected_calls` those with a wrong number of arguments. `failed_calls` is counted where the reply is made. "
        "`usec` is estimated from [samples](../operate/tools.md#times-of-requests). Plain INFO omits this section.",
        series=(
            _by_command("redis_commands_total", 0),
            _by_command("redis_commands_rejected_calls_total", 1),
            _by_command("redis_commands_failed_calls_total", 2),
            _by("cmd", "redis_commands_duration_seconds_total", _seconds),
        ),
    ),
)
latencystats_section = Section(
    "Latencystats",
    Field(
        "latency_percentiles_usec_X",
        _latencystats,
        "Percentiles of the sampled times of command X. Plain INFO omits this section.",
    ),
)
errorstats_section = Section(
    "Errorstats",
    Field(
        "errorstat_X",
        lambda v: {f"errorstat_{code}": f"count={n}" for code, n in sorted(v.counts["errors"].items()) if n},
        "Error replies with this code, also within the replies to EXEC and FPL.MULTIOP, but not those that a script "
        "catches. Codes that a script makes up count as `OTHER`.",
        series=(_by("err", "redis_errors_total", lambda v: v.counts["errors"]),),
    ),
)
cluster_section = Section(
    "Cluster",
    Field("cluster_enabled", lambda v: int(not v.cell.is_standalone), AS_IN_REDIS),
    Field(
        "cluster_awaited",
        lambda v: int(v.cluster is None) if v.needs_map else None,
        "1 while the cell waits to be put into a cluster, and so serves no keys. It is shown only with `[cell] "
        "cluster = true`, or if another cell counts this one in its cluster.",
        metric="fastpaxos_cluster_awaited",
    ),
    Field(
        "cluster_id",
        lambda v: v.cluster and v.cluster.map.cluster,
        "The id of the cell's [cluster](../operate/cluster.md). A single cell lacks this field and the next ones.",
        series=(Series("fastpaxos_cluster_checksum", ("cluster_id", "of"), _cluster_checksums),),
    ),
    Field(
        "cluster_cells",
        lambda v: v.cluster and 1 + len(v.cluster.map.cells),
        "How many cells this one knows, itself included.",
        metric="fastpaxos_cluster_cells",
    ),
    Field(
        "cluster_cells_silent",
        lambda v: v.cluster and len(v.silent_cells),
        "How many other cells don't answer the master.",
        metric="fastpaxos_cluster_cells_silent",
    ),
    Field(
        "cluster_slots_owned",
        lambda v: v.cluster and count(v.slots[v.cluster.map.own]),
        "How many slots this cell owns.",
        metric="fastpaxos_cluster_slots",
    ),
    Field(
        "cluster_slot_ranges",
        lambda v: v.cluster and _spaced(v.slots[v.cluster.map.own]),
        "The ranges of slots that this cell owns, with spaces between them.",
    ),
    Field(
        "cluster_cellN",
        _other_cells,
        "One field for each other cell, with its `id`, `name`, `slots`, and the addresses for `clients`, of which "
        "the first is its last known master. `silent` is 1 if it does not answer; a follower shows that a few "
        "seconds later.",
    ),
    Field(
        "cluster_phase",
        lambda v: v.cluster and PHASES[v.cluster.phase],
        "The cell's part in a move of slots. The target is `loading`, then `ready`. A cell is `sweeping` while it "
        "deletes the keys of slots that it does not own. Otherwise it is `idle`.",
    ),
    Field(
        "cluster_moving",
        lambda v: v.cluster and int(v.cluster.phase != PHASE_IDLE),
        "1 unless `cluster_phase` is `idle`.",
        metric="fastpaxos_cluster_moving",
    ),
    Field("cluster_move", _move, "At the target of a move: the id of its `source`, and its `slots`."),
    Field(
        "cluster_sending",
        lambda v: v.cluster and int(v.is_moving and v.cluster.phase == PHASE_IDLE),
        "1 at the master of a cell while another one copies keys from it.",
        metric="fastpaxos_cluster_sending",
    ),
    Field(
        "cluster_suspended",
        lambda v: v.cluster and int(v.cluster.is_suspended),
        "1 while the cell serves no keys and waits for `cluster repair`: after a restore, a recovery, or another "
        "cell's claim to its slots.",
        metric="fastpaxos_cluster_suspended",
    ),
    Field(
        "cluster_rival",
        _rival,
        "The `id`, `name` and `clients` of the cell whose later claim to slots has suspended this one.",
    ),
    Field(
        "cluster_callerN",
        _callers,
        "At the master of a suspended cell, the `id`, `name` and `clients` of each cell that contacts it.",
    ),
)
keyspace_section = Section(
    "Keyspace",
    Field(
        "dbN",
        _keyspace,
        "The keys of each database that is not empty, and those with an expiry time.",
        series=(_by_database("redis_db_keys", 0), _by_database("redis_db_keys_expiring", 1)),
    ),
)
cell_section = Section(
    "Cell",
    Field("cell", lambda v: v.cell.name, "The cell's name."),
    Field("cell_id", lambda v: f"{v.cell.id:#018x}", "The cell's id."),
    Field(
        "generation", lambda v: v.generation, "A number that starts at 0, and rises with each `recover` and `restore`."
    ),
    Field("master", lambda v: v.master.name if v.master else "", "The master's name; empty while none is known."),
    Field(
        "preferred_master",
        _preferred,
        "The `name` and `standing` of the replica in `[cell] prefer`, if that is set. The standing is `none` if no "
        "member has that name.",
    ),
    Field(
        "level",
        lambda v: v.levels.current,
        "The cell's level, at the last entry that this replica has applied.",
        metric="fastpaxos_level",
    ),
    Field(
        "level_needed",
        lambda v: v.levels.needed,
        "The level that a release must support to open this replica's data. It is above `level` while an upgrade is "
        "being finished.",
    ),
    Field(
        "readers",
        lambda v: len(v.readers.recent()) if v.readers else 0,
        "How many programs have read this replica's files in the last 25 hours, such as the archiver and `backup`.",
    ),
    Field(
        "readerN",
        _readers,
        "The `host`, `user`, `path`, `version` and `level` of each, and the seconds since its last request (`idle`). "
        "One that states no version has the cell's level.",
    ),
    Field(
        "members",
        lambda v: len(v.cell.replicas),
        "The number of replicas, learners included.",
        metric="fastpaxos_members",
    ),
    Field("quorum", lambda v: v.status["quorum"], "The number of replicas in a majority.", metric="fastpaxos_quorum"),
    Field(
        "fsync",
        lambda v: v.fsync,
        "The fsync policy in force at this replica.",
        series=(Series("fastpaxos_fsync_policy", ("policy",), lambda v: {(v.fsync,): 1}),),
    ),
    Field(
        "fsync_may_lose",
        lambda v: MAY_LOSE[v.fsync.partition(":")[0]],
        "The acknowledged writes that may be lost under this policy.",
        "fsync_gives_up",
    ),
    Field(
        "settings_of_cell",
        lambda v: ",".join(f"{row.name}={row.value}" for row in v.settings),
        "The settings that were [changed at run time](../operate/configure.md#settings-of-the-cell), as `name=value`.",
    ),
    Field(
        "settings_replaced",
        lambda v: ",".join(f"{row.name}={row.own}" for row in v.settings),
        "The values that this replica's file, or the defaults, give the settings in `settings_of_cell`.",
    ),
    Field(
        "settings_of_file",
        lambda v: ",".join(f"{row.name}={row.value}" for row in v.file_settings),
        "The settings of the cell that this replica takes from its table `[redis]`, and with a policy that evicts also "
        "`maxmemory`. All replicas should show the same.",
        series=(Series("fastpaxos_file_setting", ("name", "value"), _file_settings),),
    ),
    Field(
        "settings_of_trial",
        lambda v: ",".join(f"{row.name}={row.value}" for row in v.trial_settings),
        "The settings that hold for the time of a [trial](../operate/configure.md#trials).",
    ),
    Field(
        "settings_of_large_values",
        _large_settings,
        "The settings that must suit [large values](limits.md#large-values). Without those, the field is absent.",
    ),
    Field(
        "founds_second_cell",
        lambda v: 1 if v.is_sole_founder and len(v.cell.voters) > 1 else None,
        "1 if the replica runs with `--new`, and its file lists "
        "[none of the other voters](../operate/members.md#when-a-cell-of-one-grows). Otherwise the field is absent.",
    ),
    Field(
        "users_without_backup",
        lambda v: ",".join(f"{quote_from_bytes(name)}=sync" for name in v.without_backup()) or None,
        "Up to eight users that may read all data, but lack [a right for a backup](rights.md#own-commands), as "
        "`name=right`. Names are encoded as in a URL. Without such a user, the field is absent.",
    ),
    Field(
        "failures_configured",
        lambda v: v.assessment.configured,
        "How many replicas may fail if all are healthy.",
        metric="fastpaxos_failures_configured",
    ),
    Field(
        "failures_tolerated",
        lambda v: _known(v.assessment.tolerated),
        "How many more replicas [may fail right now](../operate/health.md#failures-tolerated). It is `unknown` at a "
        "follower that has no report from its master.",
        metric="fastpaxos_failures_tolerated",
    ),
    Field(
        "host_failures_tolerated",
        lambda v: _known(v.assessment.hosts_tolerated),
        "How many more whole machines may fail right now. It is `unknown` unless the machine of each voter is known.",
        metric="fastpaxos_host_failures_tolerated",
    ),
    Field("causes", lambda v: len(v.assessment.causes), "How many `causeN` fields follow."),
    Field(
        "causeN",
        _causes,
        "One field for each [finding](../operate/health.md#findings), with its `kind`, `severity`, `replicas` "
        "(separated by spaces), `text` and `remedy`.",
        series=(Series("fastpaxos_causes", ("kind", "severity", "replicas"), _count_causes),),
    ),
    Field(
        "active_replicas",
        lambda v: _names(v, v.status["heard"]) if v.is_master else UNKNOWN,
        "The master, and the followers that answered it within one lease. `unknown` except at the master.",
        "heard",
    ),
    Field(
        "lagging",
        lambda v: _names(v, v.status["lagging"]) if v.is_master else UNKNOWN,
        "Active followers that lack entries committed more than two seconds or eight leases ago, whichever is "
        "longer; they do not count in `failures_tolerated`. `unknown` except at the master.",
    ),
    Field(
        "follower_lag",
        lambda v: ",".join(f"{name}={lag}" for name, lag in follower_lag(v).items()) or None,
        "At the master, how many committed entries each follower has not yet reported as durable.",
        series=(_by("follower", "fastpaxos_follower_lag_instances", follower_lag),),
    ),
    Field(
        "memberN",
        _members,
        "The name and addresses of each replica, and its `standing`: `voter`, `learner`, or `returning` after a "
        "recovery. N counts from 1, and is not the id.",
    ),
)
replica_section = Section(
    "Replica",
    Field(
        "replica",
        lambda v: v.me.name,
        "This replica's name.",
        series=(
            Series(
                "fastpaxos_replica_info",
                ("cell", "replica", "version"),
                lambda v: {(v.cell.name, v.me.name, __version__): 1},
            ),
        ),
    ),
    Field("replica_role", lambda v: v.status["role"], "`master`, `candidate` or `replica`."),
    Field(
        "serving",
        lambda v: int(v.status["serving"]),
        "1 at a master that has applied the first entry of its epoch, and so serves requests.",
        metric="fastpaxos_serving",
    ),
    Field(
        "ready",
        lambda v: int(not v.not_ready_reason),
        "1 while the cell can count on this replica. `/readyz` tells the same.",
        metric="fastpaxos_ready",
    ),
    Field("not_ready_reason", lambda v: v.not_ready_reason, "Why `ready` is 0; else empty."),
    Field(
        "connected_replicas",
        lambda v: _names(v, v.status["linked"]),
        "This replica, and those to which it has both connections. They may not answer.",
    ),
    Field(
        "voting",
        lambda v: int(v.status["voting"]),
        "1, except just after a start, while the replica waits out the longest lease that it may have granted.",
        metric="fastpaxos_voting",
    ),
    Field(
        "incarnation",
        lambda v: v.status["incarnation"],
        "A number that starts at 1, and rises with each rebuild or late first start. It is 0 while the replica is "
        "rebuilding, and does not vote yet.",
    ),
    Field(
        "epoch",
        lambda v: v.status["epoch"],
        "The database's epoch, which grows with each change of master.",
        metric="fastpaxos_epoch",
    ),
    Field(
        "sequence_number",
        lambda v: v.status["sequence_number"],
        "The Paxos sequence number at which this replica leads or follows.",
    ),
    Field("promised", lambda v: v.status["promised"], "The highest sequence number that this replica has promised."),
    Field(
        "instance_committed",
        lambda v: v.status["instance_committed"],
        "The commit index: all entries up to this one are known to be chosen.",
        metric="fastpaxos_instance_committed",
    ),
    Field(
        "instance_applied",
        lambda v: v.status["instance_applied"],
        "The last entry applied to the database.",
        metric="fastpaxos_instance_applied",
    ),
    Field(
        "instances_behind",
        lambda v: v.status["instances_behind"],
        "How many committed entries this replica lacks, according to the master's last heartbeat.",
        metric="fastpaxos_instances_behind",
    ),
    Field(
        "lease_held",
        lambda v: int(v.status["lease_us_left"] > 0),
        "1 while this replica holds the master lease.",
        metric="fastpaxos_lease_held",
    ),
    Field(
        "lease_ms_left",
        lambda v: v.status["lease_us_left"] // 1000,
        "How long this replica's master lease still lasts.",
        metric="fastpaxos_lease_left_seconds",
    ),
    Field(
        "sub_lease_held",
        lambda v: int(v.status["sub_lease_us_left"] > 0),
        "1 while this follower holds a sub-lease, and so answers reads itself.",
        metric="fastpaxos_sub_lease_held",
    ),
    Field(
        "sub_lease_reads",
        lambda v: v.status["follower_reads"],
        "Reads that this replica has answered under a sub-lease since its start.",
        metric="fastpaxos_sub_lease_reads_total",
    ),
    Field(
        "sub_leases_lent",
        lambda v: len(v.status["holders"]),
        "How many followers hold a sub-lease of this master. Writes wait for them.",
        metric="fastpaxos_sub_leases_lent",
    ),
    Field(
        "elections_won",
        lambda v: v.status["elections"],
        "How often this process has become master.",
        metric="fastpaxos_elections_won_total",
    ),
    Field(
        "long_steps",
        lambda v: v.status["long_steps"],
        "How many large scripts and transactions this process has run as master while the cell stood still.",
        metric="fastpaxos_long_steps_total",
    ),
    Field(
        "clock_skew_ms",
        lambda v: v.status["clock_refused_ms"],
        "Normally 0. Otherwise one replica's clock is wrong: when this process last became master, a voter's clock "
        "was ahead by this much, which is too far to be trusted.",
        "clock_refused_ms",
        metric="fastpaxos_clock_skew_seconds",
    ),
    Field(
        "disk_stalled_ms",
        lambda v: v.status["disk_stalled_ms"],
        "The age of a disk write that has hung for more than a second, four leases, and twice as long as the "
        "last writes took; else 0. "
        "The replica then neither votes nor runs for election, and a master resigns if the others have a majority.",
        metric="fastpaxos_disk_stalled_seconds",
    ),
    Field(
        "disk_sync_us",
        lambda v: v.status["disk_sync_us"],
        "The smoothed time until a write is durable. Above a sixth of `[lease] replica_ms`, hand-overs may fail.",
    ),
    Field(
        "operations_applied",
        lambda v: v.status["operations"],
        "Logged operations applied since the start.",
        metric="fastpaxos_operations_applied_total",
    ),
    Field(
        "reads_answered",
        lambda v: v.status["reads"],
        "Reads answered since the start.",
        metric="fastpaxos_reads_answered_total",
    ),
    Field(
        "futile_writes",
        lambda v: v.status["futile_writes"],
        "Of these, [writes without an effect](../start/guarantees.md#reads-and-clocks) that needed no log entry.",
        metric="fastpaxos_futile_writes_total",
    ),
    Field(
        "sessions", lambda v: v.status["sessions"], "Open client sessions (`FPL.SESSION`).", metric="fastpaxos_sessions"
    ),
    Field(
        "state_checksum",
        lambda v: state_checksum(v.status),
        "A checksum of the whole state; equal on all replicas after the same entry.",
        "state_sum",
    ),
    Field(
        "states_compared",
        lambda v: v.checks["compared"],
        "Heartbeats since the start whose state checksum matched this replica's.",
    ),
    Field(
        "state_diverged_instance",
        lambda v: v.checks["doubted"],
        "Normally 0. Otherwise a peer's state differs after this entry, and no majority has settled which is right.",
        "state_doubted",
        metric="fastpaxos_state_diverged_instance",
    ),
    Field(
        "memory_sweeps",
        lambda v: v.checks["sweeps"],
        "Scrub passes over all memory since the start.",
        metric="fastpaxos_memory_sweeps_total",
    ),
    Field("memory_entries_checked", lambda v: v.checks["entries"], "Entries that the scrubber has checked."),
    Field(
        "memory_faults",
        lambda v: v.counters.memory_faults,
        "Memory faults found by earlier processes of this replica, up to 8.",
        metric="fastpaxos_memory_faults",
    ),
    Field(
        "time_ms",
        lambda v: shifted(v.status["time_ms"], v.status.get("clock_offset_ms", 0)),
        "The cell's time at its last log entry, in Unix milliseconds; it decides when keys expire.",
    ),
    Field(
        "clock_offset_ms",
        lambda v: v.status.get("clock_offset_ms", 0),
        "The sum of all [steps of the clocks](../start/guarantees.md#time) that the cell has followed.",
        metric="fastpaxos_clock_offset_seconds",
    ),
    Field(
        "long_step",
        lambda v: int(v.status.get("long_step", False)),
        "1 while the master runs a large script or transaction, and answers nothing else.",
    ),
)

SECTIONS = {
    section.title.lower(): section
    for section in (
        server_section,
        clients_section,
        memory_section,
        persistence_section,
        stats_section,
        replication_section,
        cpu_section,
        modules_section,
        commandstats_section,
        errorstats_section,
        latencystats_section,
        cluster_section,
        keyspace_section,
        cell_section,
        replica_section,
    )
}
ALIASES = {field.name: field.alias for section in SECTIONS.values() for field in section.fields if field.alias}
ALL = {"all", "everything"}
NOT_BY_DEFAULT = {"commandstats", "latencystats"}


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
            parts.append(section.text(view))
    return "\r\n".join(parts)
