"""The plan of a run, drawn before it begins: the cell, its network and disks, the load, and the rates of faults."""

from dataclasses import dataclass, field
from random import Random
from typing import Any, NamedTuple

from ...disk.snapshots import KEPT
from ...spec.levels import LEVEL_MAX
from ...spec.limits import FEED_BYTES, LONG_FRAME_BYTES, OUTCOMES_BYTES_MAX, OUTCOMES_MAX
from ...spec.operations import SCRIPT_COST_MAX

ALWAYS_MOVED = 1  # `redirect`
TIMEOUT_US_MAX = 2_000_000  # the longest of a write that is drawn
LEASE_PERCENTS = (50, 100, 200)  # of the plan's lease times, where replicas differ
WINDOWS = (0, 1, 2, 4, 16)
BATCHES = (1 << 20, 1 << 20, 400, 80)
TYPED_WRITES = 12  # that the clients of collections, or those of queues, have under way
REPEATED_MAX = 64  # requests of a session that its client sends again at once


def drift_bound_ppm(lease_us: int, lease_master_us: int) -> int:
    """Return the largest error of each clock's rate (ppm) that the leases allow.

    The master's lease must end before those of the replicas, even if its clock is that slow and theirs are that fast:
    lease_master / (1 - drift) <= lease / (1 + drift).
    """
    return 1_000_000 * (lease_us - lease_master_us) // (lease_us + lease_master_us)


class Settings(NamedTuple):
    """The settings of one replica, as far as they may differ within a cell."""

    lease_percent: int  # of the plan's lease times
    window: int
    batch_bytes: int
    redirect: int
    write_timeout_us: int


@dataclass(slots=True)
class Plan:
    """The plan of one run. Times are in microseconds, probabilities from 0 to 1."""

    replicas: int
    lease_us: int
    lease_master_us: int
    beat_us: int
    boost_us: int  # between two boosts of a master's number
    election_us: int
    window: int
    batch_bytes: int
    redirect: int
    wait_master_us: int
    write_timeout_us: int
    clients: int
    readers: int  # of them, clients that only read: no write of theirs hides that a read is stale
    pipeline: int  # requests that a client sends at once, at most
    think_us: int  # mean pause of a client between its batches
    keys: int
    value_bytes: int
    delay_us: tuple[int, int]  # of a message, uniform
    delay_tail: float  # probability that a message is late by up to two leases
    lossy: bool  # frames between replicas are lost, repeated and reordered one by one
    loss: float
    repeat: float
    split: float  # of a chunk of a stream, at any byte
    corrupt: float  # of a chunk between replicas
    turn_us: tuple[int, int]  # from an input to the turn that takes it
    disk_us: tuple[int, int]  # of one write
    read_fails: float
    segment_bytes: int
    fsync: str  # policy, as `--fsync` takes it
    doomed: bool  # disks of a majority may be damaged: the cell may stop, but must not lie
    faults: dict[str, int]  # kind -> mean time between two
    drift_ppm: tuple[int, ...]  # rate error of each replica's clock, at the start
    wall_offset_ms: tuple[int, ...]
    program_level: int = LEVEL_MAX  # the highest level of the programs with which the cell begins
    always_new: bool = False  # each start has --new, and a new cell needs all replicas
    align: int = 64  # write groups begin at multiples of this
    block_bytes: int = 512  # a power cut during a write may destroy a whole block of this size
    snapshot_us: int = 0  # between two snapshots of a replica whose data changes; 0: time does not count
    snapshot_log_bytes: int = 0  # of log between two snapshots; 0: its size does not count
    snapshot_step_us: int = 100  # for which one step of a snapshot blocks the loop
    snapshots_kept: int = KEPT  # the log is compacted up to the oldest of them; 1: as on a full disk
    disk_bytes: int = 0  # capacity of each disk; 0: no limit
    fetch_bytes: int = 0  # of one read for catch-up; 0: as much as `work_max` allows
    limits: dict[str, Any] = field(default_factory=dict)  # fields of `HostLimits` that differ from `small_limits`
    quorum_reads: bool = False  # a majority confirms each read; one seed in four of all plans has that setting
    sub_leases: bool = False  # most processes have that setting; odd seeds of all plans without quorum reads do
    patience_us: int = 0  # silence of a master until others run for election; 0: a lease
    value_bytes_max: int = 1 << 20  # the largest argument of a request
    memory_bytes_max: int = 0  # for the store; 0: no limit
    work_max: int = 1 << 20  # work for clients in the feeds of a turn, and again for each queue of its step
    bandwidth: int = 0  # bytes per second of each connection between replicas, each way; 0: enough
    send_bytes: int = 4 << 20  # bytes under way or unread, each way, at which a connection is full
    distance_us: int = 0  # added to the delay of each message between the last replica and another one
    # A client that writes at a constant rate (`sim/load/steady.py`); the run then checks compaction and catch-up.
    steady_us: int = 0  # between two of its bursts; 0: there is no such client
    steady_burst: int = 1  # keys that a burst changes, in turn
    steady_keys: int = 1
    steady_value_bytes: int = 0
    steady_write_bytes: int = 1  # of a value, that one write changes
    # For each replica; () if all are alike.
    slow: tuple[int, ...] = ()  # factor for the times of its turns and its disk
    lease_percent: tuple[int, ...] = ()  # of the plan's lease times
    windows: tuple[int, ...] = ()
    batches: tuple[int, ...] = ()  # batch_bytes
    redirects: tuple[int, ...] = ()
    timeouts_us: tuple[int, ...] = ()  # write_timeout_us
    changes: float = 0.0  # how often a replica starts with other settings than before
    sessions: float = 0.0  # share of the writes of all clients that belong to sessions
    scripts: float = 0.0  # share of the transactions that are sent as scripts
    ttl_echoes: float = 0.0  # share of the requests that set a time to live and read it back in one MultiOp
    counters: float = 0.0  # share of the commands that read or change one counter, or its time to live
    watchers: int = 0  # clients of `sim/load/watchers.py`
    feed_bytes: int = FEED_BYTES  # for the changes at each replica
    repairs: int = 0  # acts of `sim/cluster/slips.py`, on a cluster of its own after the run
    slips: int = 0  # acts of `sim/faults/slips.py`, on a cell of its own after the run
    proxy: bool = False  # further clients connect through a proxy (`sim/load/proxied.py`); it needs `pushes_us`
    proxy_breaks_us: int = 0  # the mean time between two breaks of its connections; 0: there are none
    proxy_far_us: int = 0  # by which all replicas but one are further from it
    proxy_turn_us: int = 0  # the longest time for which it gathers requests before it sends them
    proxy_is_hasty: bool = False  # its waits end within a run
    outcomes_max: int = OUTCOMES_MAX  # of its connections, at each replica
    outcomes_bytes_max: int = OUTCOMES_BYTES_MAX
    pushes_us: int = 0  # mean pause of the clients of `sim/load/pushes.py`; 0: none
    operators_us: int = 0  # the same for `sim/load/operators.py`
    collections_us: int = 0  # the same for `sim/load/collections.py`
    jobs_us: int = 0  # the same for the producers of `sim/load/queues.py`
    queues: tuple[str, ...] = ("list",)  # their types; the first one has three consumers
    races: bool = False  # instead each has one, and gets a job only as that begins to wait
    typed_resp: int = 2  # version of the protocol of all these
    fill_bytes: int = 0  # of the members that make a collection large
    watches: bool = False  # clients send nothing but WATCH, GET, and a transaction
    zeros: bool = False  # long values are zeros, as a sector is that was never written
    # Open-loop clients and slow readers: `sim/load/open_loop.py`.
    eager: float = 0.0  # share of the clients that never wait for replies before they send more
    arrival_us: int = 20_000  # mean time between two bunches of an eager client's requests
    unanswered: int = 64  # requests that it has open, at most
    stays_us: int = 60_000_000  # how long it stays with a connection that owes it a reply, while faults happen
    long_keys: float = 0.0  # share of its requests after a late reply that name the longest key, which never exists
    seated: float = 0.0  # share of eager clients with a fixed place: the master, elsewhere, or where MOVED sends them
    resp3: float = 0.0  # share of all clients that speak RESP3
    slow_readers: float = 0.0  # share of all clients that take their replies late
    window_bytes: int = 4000  # on their way to a slow reader, or unread, at most
    nap_us: int = 50_000  # mean time until it reads the bytes that have arrived
    # Long steps: `sim/cell/long_steps.py`.
    busy_us: int = 0  # the longest time of one at each replica; 0: there are none
    step_cost_max: int = SCRIPT_COST_MAX  # a script that costs more needs one
    eviction: int = 0  # the policy (spec/eviction.py)
    cells: int = 0  # of a cluster (`sim/cluster/`), each with this plan; 0: no cluster
    scrub_bytes_per_s: int = 0  # of the disk's scrubber; 0: there is none
    relief_bytes: int = 0  # of a full log, that only deletions and reads may use
    slow_sync_us: int = 0  # at a majority, after the run (`sim/checks/sick.py`); 0: none
    sync_mark: bool = False  # replicas sync the mark of the log with each group
    long_frame_bytes: int = LONG_FRAME_BYTES  # from this length on, frames earn time by their bytes
    long_entry: bool = False  # one is written after the run (`sim/checks/long_entry.py`)
    witnesses: tuple[int, ...] = ()  # founders that are configured as such; clients avoid them
    places_max: int = 8  # of the entries that they index one by one
    turns: float = 0.0  # how often one of them starts as a full replica

    @property
    def drift_bound_ppm(self) -> int:
        """The largest error of a clock's rate that the leases allow."""
        return drift_bound_ppm(self.lease_us, self.lease_master_us)

    @property
    def lease_us_max(self) -> int:
        """The longest lease that any replica has or may get."""
        return self.lease_us * max((*self.lease_percent, *(LEASE_PERCENTS if self.changes else ()), 100)) // 100

    @property
    def silence_us_max(self) -> int:
        """The longest time for which any replica waits for a silent master."""
        return self.lease_us_max * max(self.patience_us, self.lease_us) // self.lease_us

    @property
    def lease_us_min(self) -> int:
        """The shortest lease that any replica has or may get."""
        return self.lease_us * min((*self.lease_percent, *(LEASE_PERCENTS if self.changes else ()), 100)) // 100

    def contact(self, replica: int) -> int:
        """Return that founder, or for a witness the next one that clients use."""
        return self.contact(replica % self.replicas + 1) if replica in self.witnesses else replica

    def settings(self, replica: int) -> Settings:
        """Return the settings that `replica` starts with."""
        def own(values: tuple[int, ...], common: int) -> int:
            return values[replica - 1] if values else common

        return Settings(
            own(self.lease_percent, 100), own(self.windows, self.window), own(self.batches, self.batch_bytes),
            own(self.redirects, self.redirect), own(self.timeouts_us, self.write_timeout_us))

    @property
    def answer_us(self) -> int:
        """The longest time that a connection may owe a reply, from the request or from the previous reply.

        After that the client has a reply, or the connection ends. The replica may wait for a master first. Requests
        under way then end by their time-out, after they waited at most that long for their turn. Clocks may be slow,
        and both ways may take two leases.
        """
        timeout = max(self.write_timeout_us, *self.timeouts_us, TIMEOUT_US_MAX if self.changes else 0)
        return self.wait_master_us + 5 * timeout // 2 + 6 * self.lease_us_max + 2 * self.delay_us[1]

    def may_overload(self) -> bool:
        """Return whether writes may wait for room for longer than their time-out although nothing fails.

        A fifth of the time is left for work that no client requested: epochs, expired keys, the way through another
        replica.
        """
        waiting = self.clients * max(
            self.pipeline, self.unanswered if self.eager else 0, REPEATED_MAX if self.sessions else 0)
        waiting += TYPED_WRITES * (bool(self.collections_us) + bool(self.jobs_us))
        return self.bandwidth > 0 or waiting * self.write_us() > 0.8 * min((self.write_timeout_us, *self.timeouts_us))

    def write_us(self) -> int:
        # Returns the most time that a write takes without faults: it is a separate batch, and is sent twice.
        each = max(self.slow, default=1) * (self.disk_us[1] + 2 * self.turn_us[1]) + 2 * self.delay_us[1]
        return each + (self.beat_us if self.lossy else 0)

    @property
    def sync_us(self) -> int:
        """The time between two syncs of the log under the policy "interval", else 0."""
        return int(self.fsync.partition(":")[2] or 0) * 1000


def draw_settings(random: Random, lease_us: int) -> Settings:
    """Draw other settings for a replica of a cell with such leases."""
    return Settings(
        random.choice(LEASE_PERCENTS), random.choice(WINDOWS), random.choice(BATCHES), random.choice((0, 0, 1, 2)),
        random.choice((2 * lease_us, 1_000_000, TIMEOUT_US_MAX)))
