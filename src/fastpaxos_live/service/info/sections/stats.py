"""The sections of INFO that count requests: Stats, Commandstats, Errorstats and Latencystats."""

from ....spec.refusals import LIMITS
from ..fields import Field, Fields, Section, Series
from ..view import View, command_calls
from .common import AS_IN_REDIS, by, constants


def _denials(name: str, reason: str) -> Field:
    return Field(
        f"acl_access_denied_{name}",
        lambda v: v.denied.get(reason, 0),
        "As in Redis; forwarded requests may count at the master.",
    )


def _by_command(name: str, column: int) -> Series:
    return by("cmd", name, lambda v: {command: row[column] for command, row in command_calls(v).items()})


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
        "Clients whose TLS handshake failed or timed out.",
        metric="fastpaxos_tls_clients_dropped_total",
    ),
    *constants(sync_full=0, sync_partial_ok=0, sync_partial_err=0),
    Field("expired_subkeys", lambda v: v.counts.get("expired_fields", 0), AS_IN_REDIS),
    Field("expired_keys", lambda v: v.counts["expired"], AS_IN_REDIS, metric="redis_expired_keys_total"),
    *constants(expired_stale_perc="0.00", expired_time_cap_reached_count=0),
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
    *constants(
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
        series=(by("limit", "fastpaxos_refusals_total", _refusals_of_all),),
    ),
)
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
            by("cmd", "redis_commands_duration_seconds_total", _seconds),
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
        series=(by("err", "redis_errors_total", lambda v: v.counts["errors"]),),
    ),
)
