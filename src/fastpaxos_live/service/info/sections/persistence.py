"""The section Persistence of INFO."""

from ..fields import Field, Section, Series
from ..view import undo_since
from .common import AS_IN_REDIS, constants

persistence_section = Section(
    "Persistence",
    *constants(loading=0, async_loading=0),  # a replica listens only after it has replayed its log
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
    ),
    *constants(aof_enabled=1),
    Field("aof_rewrite_in_progress", lambda v: int(v.saving.busy), "1 while this replica takes a snapshot."),
    *constants(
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
