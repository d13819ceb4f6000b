"""The section of INFO about this replica."""

from .... import __version__
from ....codec.times import shifted
from ..fields import Field, Section, Series
from ..view import state_checksum
from .common import names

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
        lambda v: names(v, v.status["linked"]),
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
        "The last entry that is known to be committed.",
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
        "How many [long steps](limits.md#long-steps) this process has run as master.",
        metric="fastpaxos_long_steps_total",
    ),
    Field(
        "clock_skew_ms",
        lambda v: v.status["clock_refused_ms"],
        "How far a voter's clock was ahead when this process last became master, if too far to be trusted; else 0.",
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
        lambda v: None if v.me.witness else state_checksum(v.status),
        "A checksum of the whole state; equal on all replicas after the same entry, and absent at a witness.",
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
        "1 while the master runs a long step.",
    ),
)
