"""The interface of a replica, which both cores implement with the same names and the same bytes.

In one turn, a driver (the edge or the simulator) calls `clock`, any number of feeds, `turn`, then the drains. A replica
never calls the driver. Everything is single-threaded.
"""

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple, NotRequired, Protocol, TypedDict

# Why a connection was ended; `drain_complaints` returns indexes of this tuple.
COMPLAINTS = (
    "it does not read its replies, and its requests exceed client_bytes_max",
    "all clients together exceed clients_bytes_max, and this one holds most",
    "it speaks HTTP",
    "it speaks TLS",
)
UNTAKEN, CROWDED, HTTP, TLS = range(len(COMPLAINTS))
FORWARDED = 0xFFFFFFFF  # in place of a connection's id, if the connection is another replica's
DEFERRED = b"\0"  # see `ReplicaDriver.answer`; no reply begins with it
TAPPED = 0xFFFFFFFE  # in place of a connection's id, in a `Call` without arguments: see `ReplicaTools`


class Config(TypedDict, total=False):
    """Settings of one replica; `replica_config` in `config/cell.py` makes them from those of the cell."""

    cell_id: int  # u64, seeds every checksum
    hash_seed: int  # u64, seeds the hash of the table, equal on all replicas; absent: the cell id
    replica: int  # id of this replica, 1..REPLICAS_MAX; above `replicas` only with `incarnation` 0
    replicas: int  # members are 1..replicas, unless the last members entry is managed
    incarnation: int  # until a log entry names the members: 1, or 0 if this replica had another disk before
    disk_id: int  # u64, of its data directory (absent: the members are never named)
    seed: int  # u64, the source of all randomness of the replica
    clients: list[str]  # "host:port" where each replica listens for clients, by id - 1 (for MOVED)
    texts: list[str]  # name and addresses of each replica, by id - 1, as the log is to have them (absent: none)
    align: int  # write groups begin at multiples of this: a power of two up to GROUP_ALIGN_MAX (absent: GROUP_ALIGN)
    segment_bytes: int  # of the log in each of its files (absent: SEGMENT_BYTES)
    lease_us: int  # how long a grant binds a replica
    silence_us: int  # how long grants of an earlier process may last, if that is longer than lease_us (absent: 0)
    lease_master_us: int  # how long the master relies on a grant: shorter by the drift bound
    beat_us: int  # heartbeat period
    boost_us: int  # how long a master keeps one sequence number
    patience_us: int  # silence of the master after which a replica runs for election (absent: lease_us)
    election_us: int  # upper end of the random wait on top of that
    window: int  # instances in flight, 1..WINDOW_MAX; for a Replica also 0: by the round trip
    batch_bytes: int  # a batch takes operations until it has this size
    batch_requests: int  # or until it has this many requests that write or run a script (0 or absent: any number)
    value_bytes_max: int  # the largest argument of a request
    wait_master_us: int  # how long a request waits for a master before -CLUSTERDOWN
    write_timeout_us: int  # after this time the outcome of a write is unknown
    redirect: int  # 0 auto, 1 always MOVED, 2 always forward
    quorum_reads: bool  # each read waits until a majority has answered, whatever the lease says (absent: False)
    sub_leases: bool  # it lends parts of its lease as master, and borrows them to answer reads (absent: False)
    request_bytes_max: int  # largest request as it arrives (absent: REQUEST_SLACK above value_bytes_max)
    client_bytes_max: int  # requests buffered for a client that does not read its replies (absent: CLIENT_BYTES_MAX)
    clients_bytes_max: int  # requests and replies buffered here for all clients together (absent: no limit)
    memory_bytes_max: int  # memory for the store (absent or 0: no limit)
    needs_map: bool  # without the map of a cluster it serves no keys (absent: it does)
    eviction: int  # the policy until `choose_eviction`, for revision 0 (absent: none)
    feed_bytes: int  # memory for the latest changes of keys (absent: FEED_BYTES)
    work_max: int  # work for requests in the feeds of a turn, and again for each queue of `turn` (absent: WORK_MAX)
    relief_bytes: int  # of a full log, that only deletions and reads may use (absent: 0)
    meanwhile_bytes: int  # in place of GROWN_MEANWHILE
    step_cost_max: int  # of a request on the copies, in a step that is not announced (absent: SCRIPT_COST_MAX)
    busy_us_max: int  # how long a request may run in a step that is announced (absent or 0: there are none)
    apply_work_max: int  # `apply_work` in a turn after which peers' entries wait (absent: APPLY_WORK_MAX)
    replay_work_max: int  # `apply_work` after which `feed_log` returns, though more groups follow (absent or 0: never)
    fetch_bytes: int  # of the log in one read for catch-up (absent: FETCH_BYTES)
    long_frame_bytes: int  # the unit by which frames earn time (absent: LONG_FRAME_BYTES)
    login: int  # of the default user with the replica's `requirepass` (absent: LOGIN_ANONYMOUS, no password)
    interpreter: dict[str, Any]  # arguments for that of scripts (absent: none, and it is deterministic)
    founding: int  # of the cell, if this replica proposes its first members entry (absent: 0)
    level_max: int  # the highest level that the replica supports; less than LEVEL_MAX acts as an older program
    # The level that its directory has recorded. Absent: the driver ignores `level_wanted`, and a new cell stays at 1.
    level_stored: int


class Follower(NamedTuple):
    """What a master knows of a follower."""

    durable: int  # its disk has the log up to this instance
    silent_us: int  # since it was last heard


class DatabaseSize(NamedTuple):
    keys: int
    expiring: int


class Status(TypedDict):
    """The values that INFO and `status` show, all as of the last turn."""

    role: str  # "master", "candidate" or "replica"
    serving: bool  # a master whose epoch instance is applied
    master: int  # replica id, 0 when unknown
    last_master: int  # the last known master, 0 if there was none
    sequence_number: int
    epoch: int
    instance_committed: int
    instance_applied: int
    lease_us_left: int  # of the master's lease; 0 on other replicas
    granted_us: int  # when this replica's last grant to a master ends (boot_us): each heartbeat extends it
    voting: bool
    caught_up: bool  # it is the master, or hears one and keeps up with its commit index
    instances_behind: int  # chosen entries that it lacks, by the master's last heartbeat
    incarnation: int  # of the disk with which this replica votes; 0: it has a new one, and does not vote yet
    quorum: int  # replicas that decide; fewer than a majority of the cell only after a recovery
    heard: list[int]  # replicas that acknowledged within one lease, this one included; empty except for a master
    lagging: list[int]  # those of them that lack entries which were chosen seconds ago
    followers: dict[int, Follower]  # by id, at a master
    linked: list[int]  # replicas with both channels open, this one included; a stopped process has them, too
    databases: dict[int, DatabaseSize]  # by number; without empty ones
    timed_hashes: NotRequired[dict[int, int]]  # by these numbers: the hashes with fields that expire
    keys: int
    keys_expiring: int
    sessions: int  # of clients (FPL.SESSION)
    state_sum: int  # order-independent sum over all entries
    operations: int  # operations applied
    # Bytes of stored values that applied writes have read or made since the start, the replay included: the work that
    # the length of the log does not show. An upper bound; a byte takes about a tenth of the time of one in the log.
    apply_work: int
    reads: int  # reads answered
    follower_reads: int  # of these, under a sub-lease
    futile_writes: int  # of the reads, writes that needed no entry since they had no effect
    sub_lease_us_left: int  # of the sub-lease that it holds
    holders: list[int]  # replicas whose sub-leases its commits wait for
    clients: int
    log_position: int
    log_begins: int  # the log is compacted up to this instance
    snapshot_kept_percent: int  # of the memory that the snapshot under way should hold at most; the driver sees to that
    disk_full: bool  # writes are refused, or will be soon
    time_ms: int  # log time
    promised: int
    elections: int  # how often this replica became serving master
    long_steps: int  # how often it has run a request in an announced step
    long_step: NotRequired[bool]  # its master has announced a long step, and may not answer meanwhile
    clock_offset_ms: NotRequired[int]  # wall time less log time
    timed_epoch: int  # the last epoch in which a write has given a key or a field a time to live
    clock_lag_ms: NotRequired[int]  # by how much the log time may lag, as the log says
    clock_relied_on: NotRequired[bool]  # clients may count on the pace of this replica's clock: it must not catch up
    clock_refused_ms: int  # how far ahead a clock was that this replica did not trust when it last became master
    disk_stalled_ms: int  # how long the disk has not answered, if that is too long; else 0
    disk_sync_us: int  # how long a write takes until it is durable, smoothed


class Counts(TypedDict):
    """The counters of a replica since its start.

    A request counts at the replica that its client is connected to. Errors, hits and misses count at the replica that
    makes the reply: for forwarded requests, that is the master.
    """

    requests: int
    requests_per_s: int
    calls: dict[str, int]  # by command, "" for unknown ones; without those that never came, and those rejected
    rejected: dict[str, int]  # by command: with a wrong number of arguments
    failed: dict[str, int]  # by command: calls with an error as their reply
    errors: dict[str, int]  # by code; without those that never occurred
    hits: int
    misses: int
    changes: int  # of the data, by all entries applied since the snapshot from which the replica started
    expired: int
    expired_fields: NotRequired[int]
    evicted: NotRequired[int]
    bytes_in: int  # from clients
    bytes_out: int
    refusals: NotRequired[dict[str, int]]  # by the limits of spec/refusals.py; without those that refused nothing


class Memory(TypedDict):
    """The memory that a replica uses for its work, in bytes.

    Memory that cleared tables and copies for a snapshot take until they are freed is not counted, nor is that of the
    program itself.
    """

    used: int  # the sum of store, log, clients and uses
    peak: int  # the most since the start
    store: int  # entries, tables and deadlines of all databases, sessions included: what the limit is for
    entries: int  # of these, keys and values
    stored: int  # what those take in a snapshot, without the heads of its chunks
    log: int  # its newest entries, and the positions of the others
    clients: int  # requests and replies
    limit: int  # for the store; 0: no limit
    uses: NotRequired[int]  # the table by which keys are chosen for eviction
    refused: int  # requests since the start, because there was no memory for them


class Checks(TypedDict):
    """The checks of a replica's memory since its start (PML 6.2)."""

    sweeps: int  # complete passes of the scrubber
    entries: int  # checked so far
    compared: int  # heartbeats of a master that had the same state
    doubted: int  # the states diverge after this instance, and no majority has decided; 0: they don't
    same_us: int  # when another replica last had the same state as this one, by the clock of `turn`; 0: none had yet


class Channel(NamedTuple):
    peer: int
    channel: int  # 0: consensus; 1: forwarding, catch-up and snapshots


class DiskWrite(NamedTuple):
    """A group of log records to be written."""

    position: int
    data: bytes
    must_sync: bool  # under any fsync policy


class DiskRead(NamedTuple):
    """A part of the log to be read, for a peer that catches up."""

    position: int
    length: int


class SnapshotFrame(NamedTuple):
    """A frame about a snapshot; `send_part` takes the same fields."""

    peer: int
    type: int  # one of `spec.formats.OF_DRIVER`
    instance: int
    offset: int
    size: int
    data: bytes


class PeerDisk(NamedTuple):
    """What a replica has reported of its disk."""

    disk_id: int
    instance: int  # that disk has the log up to here; 0: it has reported nothing


class PeerState(NamedTuple):
    """What a replica knows of another one since their last handshake. Only a master gets answers regularly."""

    connected: bool  # both channels are open
    disk_id: int  # 0: unknown
    answered_us: int  # when it last answered, as a voter or not (boot_us); 0: never
    voted_us: int  # when it last answered as a voter; 0: never
    commit: int  # it has the log up to this instance, as it reported
    behind: int  # chosen entries that it lacks; for a non-voting one, those that it lacked when it last answered


class Levels(NamedTuple):
    """The levels of a replica (spec/levels.py)."""

    current: int  # in force after the last entry applied
    needed: int  # the highest that its log has had, or is about to get: no program of a lower one may run or connect
    supported: int  # the highest of this program
    peers: list[int]  # by id, `supported` of each connected replica and of this one; 0: it is not connected


class HandOverState(NamedTuple):
    """How far a replica's last hand-over has got."""

    outcome: int  # a code of spec/handover_codes.py
    master: int  # the master that can be reached now, or 0


class Divergence(NamedTuple):
    """A master whose log hash differs from this replica's."""

    master: int  # 0: none does
    instance: int  # up to which the logs were compared


class Transition(NamedTuple):
    """A step of a state machine."""

    boot_us: int
    row: str
    message: str
    changed: dict[str, tuple[int, int]]  # by variable, except for maps: the values before and after


class ChosenEntry(NamedTuple):
    instance: int
    value: bytes


class Message(NamedTuple):
    peer: int
    data: bytes


class Complaint(NamedTuple):
    conn: int  # or FORWARDED
    reason: int  # index in COMPLAINTS


class Call(NamedTuple):
    conn: int
    arguments: list[bytes]


class Tapped(NamedTuple):
    """A request that has just been answered, admitted, forwarded or queued after MULTI."""

    conn: int
    peer: int  # the replica that has the connection, if it is another one; else 0
    database: int  # of the connection, after the request
    in_multi: bool  # after the request
    error: bytes  # the beginning of its reply, if that is an error and known already
    arguments: list[bytes]  # only EXEC for a packed transaction


class Audited(NamedTuple):
    """A request, or a command of a script, that empties or swaps a database unless it fails later."""

    conn: int
    peer: int  # the replica that has the connection, if it is another one; else 0
    login: int
    command: str


class Timed(NamedTuple):
    """A request of this replica's clients whose reply is ready."""

    conn: int
    command: str  # "" if it is unknown
    calls: int  # of that command since the start, this one included; 0: it is no sample, but was heavy and slow
    took_us: int  # from the clock before it was parsed to that after its reply was made, without a pause
    error: bytes  # as in `Tapped`
    arguments: list[bytes]  # if it was slow: the first TIMED_ARGUMENTS_MAX, each cut at TIMED_BYTES_MAX
    sizes: list[int]  # of these arguments before they were cut
    argument_count: int  # with those that `arguments` lacks


class Change(NamedTuple):
    """What a log entry did to a key."""

    instance: int
    number: int  # among the changes of that entry, from 1; they are counted only while the cell keeps a history
    event: int  # see spec/events.py
    database: int
    key: bytes
    version: int  # afterwards; 0: the key is gone


class ChangesQuery(NamedTuple):
    """The arguments of FPL.CHANGES; the first three are its cursor."""

    history: int
    instance: int
    number: int
    pattern: bytes | None  # of at most PATTERN_BYTES_MAX bytes
    most: int  # changes in the reply
    block_us: int  # how long to wait for the first one


class Notice(NamedTuple):
    """Something from which the driver makes pushes (spec/pushes.py)."""

    kind: int  # NOTICE_MESSAGE and so on
    conn: int  # that made the operation; or the change, if it is tracked. Else NOBODY_ID
    detail: int  # the flags of a message, the event of a change, CACHING_... of an operation, or LOST_... of a loss
    database: int  # of a change
    key: bytes  # or the channel
    data: bytes  # the message, or the operation


class Waiting(NamedTuple):
    """The blocking requests of a replica's own clients."""

    clients: int  # as many as `blocked` returns
    timeouts: int  # of these, those with a timeout
    keys: int  # that requests wait for


class Buffers(NamedTuple):
    """The bytes that a replica holds for a connection."""

    input: int  # with the current request
    arguments: int  # of that request
    transaction: int
    output: int
    total: int


class Denial(NamedTuple):
    """A request that its user may not make."""

    conn: int  # or FORWARDED
    user: int  # its id
    reason: int  # DENIED_COMMAND, DENIED_KEY or DENIED_CHANNEL
    command: str
    key: bytes  # at most DENIAL_BYTES_MAX of it
    database: int
    in_multi: bool
    age_us: int
    in_script: bool = False


class ClientInfo(NamedTuple):
    """What CLIENT LIST shows of a connection."""

    command: str  # the last one; "" if it is unknown
    idle_us: int  # since data last came or went
    database: int
    queued: int  # commands since MULTI; -1 outside of a transaction


class Progress(NamedTuple):
    """The part of `Status` that is cheap enough to ask for after every turn."""

    applied: int
    committed: int
    promised: int
    epoch: int
    state_sum: int
    serving: bool
    lease_us_left: int


class SnapshotHandle(NamedTuple):
    """The state that a snapshot has."""

    instance: int  # the last one applied
    history: int  # the log hash up to there
    time_ms: int  # log time
    epoch: int
    opened: int  # the sequence number at which that epoch began
    keys: int  # with expired ones that are not removed yet
    state_sum: int


class SnapshotStep(NamedTuple):
    state: int  # SNAPSHOT_MORE; SNAPSHOT_LAST with the last chunk; SNAPSHOT_GIVEN_UP after a memory fault
    section: int
    database: int
    entries: int  # in the chunk
    chunk: bytes  # empty if the step has not completed one


class MemoryFault(NamedTuple):
    """Corruption that was found in a replica's memory."""

    kind: int  # FAULT_VALUE and so on
    database: int
    key: bytes
    value: bytes  # up to CHECKED_BYTES of it
    bit: int  # the flipped bit of the value or key, or after its end, of its checksum; -1: unknown


class Backlog(NamedTuple):
    """What a replica that stops still owes to clients, those of other replicas included."""

    taken: int  # connections that wait for the outcome of a request that was admitted or forwarded
    unsent: int  # other connections with a request to answer or a reply to send


class Effort(NamedTuple):
    """Work for clients' requests, in the unit of `work_max`."""

    total: int
    heaviest: int  # the most for one request


class StoreWork(NamedTuple):
    """The work of the store since the start."""

    operations: int
    added: int  # new keys
    moved: int  # slots of tables that grow
    swept: int  # slots of cleared tables
    removed: int  # expired keys
    removed_bytes: int


class ClusterState(NamedTuple):
    """The applied state as far as moves depend on it, and the export."""

    steps: int  # as in `spec.cluster.ClusterRecord`, like the next three
    phase: int
    is_suspended: bool
    epoch: int  # at least the cell's own
    stamp: int  # of the last write
    time_ms: int  # the log time
    clock_ms: int  # at a master: its next entry has at least this time
    is_exporting: bool  # it exports, and no write was missed
    queued_bytes: int  # of the export's writes
    kept_bytes: int  # by its snapshot
    is_following: bool  # a running Redis, so its log time stands still


class CellClock(NamedTuple):
    """The master's clock as a replica has it. It reads `base_ms` at `base_us` since boot."""

    base_ms: int  # 0: this process has neither been master, nor copied one's clock
    base_us: int
    offset_ms: int  # wall time less log time, as applied


class LogInterface(Protocol):
    """The part of the interface that belongs to the log, whatever the layer above: disk, peers and time."""

    # --- start: the log is replayed before any other feed
    def feed_log(self, data: bytes | memoryview) -> int:
        """Replay whole groups from the start of `data`; return the number of bytes consumed (a multiple of 64).

        The replay stops before the first byte that does not begin a complete valid group. `disk/recovery.py` decides
        how to go on from there. With `replay_work_max` it may stop after any group: then feed the rest again.
        """

    def begin_log(self, position: int, instance: int, history: int, members: bytes) -> None:
        """Note, before `feed_log`, that the log begins at this position: a snapshot has everything up to `instance`.

        `history` is the log hash up to there, and `members` a log entry of the kind MEMBERS with the members then.
        Raises ValueError for another kind of entry.
        """

    def fits_snapshot(self, instance: int, history: int) -> bool:
        """Return, after the replay, whether the log reaches that snapshot and has its hash; else the state is wrong."""

    def start(self, boot_us: int, wall_ms: int) -> None:
        """End the replay, and stay silent for one lease or `silence_us`, while earlier grants may last."""

    # --- feeds
    def clock(self, boot_us: int, wall_ms: int) -> None:
        """Set the time.

        The driver samples the time after it receives bytes and before it feeds them: a grant must never seem older than
        the frame that it answers.
        """

    def beyond(self) -> int:
        """Return how many members the log names that this replica's configuration lacks.

        Without them a majority of the others may lack chosen entries, so such a replica must not start. With managed
        members the result is 0.
        """

    def incarnation(self) -> int:
        """Return the incarnation of the disk with which this replica votes, or 0 if it does not vote yet."""

    def is_back(self) -> bool:
        """Return whether this replica votes, and that is durable in its log."""

    def highest(self) -> int:
        """Return the last instance that this replica has accepted or learned; 0: the log is empty."""

    def newest(self) -> int:
        """Return the sequence number at which the entry of `highest` was proposed; 0: the log is empty.

        If only a snapshot has that entry, return the number at which its last epoch began.
        """

    def stored(self) -> list[PeerDisk]:
        """Return by replica id what each has reported: it must still have that after a restart (`peers/notes.py`)."""

    def log_divergence(self) -> Divergence:
        """Return the master that has another entry chosen where this replica knows a chosen one.

        That happens only if a disk has lost durable data. The replica must stop, and must not rebuild: its log may be
        the only one that has an acknowledged write.
        """

    def is_taken(self, peer: int, disk_id: int) -> bool:
        """Return whether that replica is connected with its voting disk, and `disk_id` is another one."""

    def meet_peer(self, peer: int, disk_id: int, begun: bool) -> None:
        """Note which disk a peer has, and whether its `highest` was above 0 when it said so.

        Call this after each handshake of channel 0, before `open_peer`.
        """

    def _sub_lease_wait(self) -> int:
        """Return how long (us) this replica, as the master, waits for the end of a sub-lease; 0: it lends none."""

    def _note_death(self, peer: int, wait_us: int) -> None:
        """Note that the process of the newest channel 0 will never run again, and take a turn.

        `wait_us`, at most SPAN_US_MAX, is its `_sub_lease_wait`.
        """

    def open_peer(self, peer: int, channel: int) -> None:
        """Open a channel after a successful handshake; data queued for an older connection is dropped."""

    def feed_peer(self, peer: int, channel: int, data: bytes) -> bool:
        """Feed bytes received after the handshake; False means a bad frame, and the driver closes the connection."""

    def close_peer(self, peer: int, channel: int) -> None: ...

    def durable(self, position: int) -> None:
        """Note that everything below this log position is as durable as the policy asks."""

    def durable_position(self) -> int:
        """Return the position up to which the log is known to be durable."""

    def _appended_position(self) -> int:
        """Return a position that `durable_position` reaches once all that was appended so far is durable."""

    def limit_log(self, position: int, end: int = 0) -> None:
        """Limit the log's growth because the disk is full; `position` 0 lifts the limit.

        The log should not grow beyond `position`: the replica refuses writes before that, if they can be refused. Other
        writes may go on a little, up to `end` if that is given.
        """

    def read_done(self, position: int, data: bytes) -> int:
        """Feed the answer to one of `drain_reads`, in order; `data` is empty if the read failed.

        Return an instance whose record is corrupted, or 0. The replica has then lost data that it promised to keep
        (PML 5.1), and must stop.
        """

    # --- snapshots and compaction (PML 5.5); disk/snapshots.py has the files
    def delivered(self) -> int:
        """Return the last instance that the log has handed to the layer above."""

    def keeps(self, instance: int) -> bool:
        """Return whether the disk has all entries up to this applied instance, so that a start leads to it.

        Raises ValueError if the instance was not applied.
        """

    def needs_from(self, instance: int) -> int:
        """Return the position up to which the log may be compacted once a snapshot of `instance` is durable."""

    def commit_us(self) -> int:
        """Return how long the next commit or promise may take, judged by recent commits and the slowest syncs."""

    def relax_syncs(self, is_relaxed: bool) -> None:
        """Tell the replica whether the driver syncs only the groups that ask for it; at first it syncs each."""

    def note_crash(self, partners: Iterable[int], wait_us: int) -> None:
        """Tell a replica that has just started that its machine has crashed; see spec/crash.py."""

    def has_crashed(self) -> bool:
        """Return whether it has not caught up with a master since `note_crash`."""

    def is_caught_up(self) -> bool:
        """Return whether it is the master, or hears one and keeps up with its commit index."""

    def cut_log(self) -> None:
        """Write a group at which the log may begin, although it is not the first of a file. A turn must follow."""

    def skip_log(self, position: int) -> None:
        """Write a group at the beginning of the file after that position's, unless the log is there already.

        That leaves a gap, which no start can replay: the log must soon be compacted beyond it. A turn must follow.
        """

    def note_unlinked(self, is_unlinked: bool) -> None:
        """While the log's open file is lost and no other can be made, refuse entries as on a full disk."""

    def forget_log(self, instance: int, position: int) -> None:
        """Note that the log is compacted up to the position that `needs_from` has returned for this instance.

        Raises ValueError if the log has not applied that much, or is compacted further.
        """

    def lacks(self) -> list[int]:
        """Return the peers that have compacted what this replica lacks; none while any peer's log may have it."""

    def reads_ahead(self) -> int:
        """Return how many parts of the log were sent ahead of their requests: it grows while a peer lags far."""

    def drain_parts(self) -> list[SnapshotFrame]:
        """Return the frames about snapshots that peers have sent."""

    def send_part(self, peer: int, type: int, instance: int, offset: int, size: int, part: bytes) -> bool:
        """Send a frame of a type in `spec.formats.OF_DRIVER`; return False if the channel is closed or full.

        Raises ValueError for another type, and for a part that is too long.
        """

    # --- members. Any id up to REPLICAS_MAX may connect, whatever its standing. Lists by id end at the highest id that
    # the configuration, a members entry or a handshake has had, except that of `peer_states`.
    def members(self) -> bytes:
        """Return a log entry that names the current members."""

    def members_instance(self) -> int:
        """Return the instance of the last members entry applied, or of a later snapshot that the log began with."""

    def change_members(self, members: bytes) -> int:
        """Begin to change the members to those of this entry; return 0, or a reason (CHANGE_* in spec/formats.py).

        Only the records of the entry count. They are those of `members` with other standings and texts, and perhaps
        further ones. The log sets the disk id and the incarnation of each new voter, and marks the entry as managed.

        A majority of the new voters must first promise the master's number. If they don't within two election
        timeouts, the change ends without any effect. Raises ValueError for bytes that are no list of records.
        """

    def is_changing(self) -> bool:
        """Return whether this master is busy with a members entry, up to when its disk has that it is chosen.

        Once that is over, a change has taken effect if `members_instance` has moved and `members` shows it. If not, it
        never will, provided that the mastership has lasted.
        """

    def peer_states(self) -> list[PeerState]:
        """Return the state of each replica by id, from 0 to REPLICAS_MAX; this one is connected and answers now."""

    # --- levels (spec/levels.py)
    def levels(self) -> Levels: ...

    def meet_level(self, peer: int, level_max: int) -> None:
        """Note the highest level of a peer's program, after each handshake. `feed_peer` refuses one that is too low."""

    def raise_level(self) -> list[int]:
        """Begin to raise the cell to the highest level of this program, and return [].

        If members are not connected, or don't support it, do nothing and return them. Raises ValueError unless this
        replica is the master.
        """

    def level_wanted(self) -> int:
        """Return a level that the driver must record durably, or 0. Until then `drain_disk` returns nothing."""

    def level_stored(self, level: int) -> None:
        """Note that the result of `level_wanted` is durable. It is the `level_stored` of the next start."""

    # --- hand-over
    def hand_over(self, to: int) -> int:
        """Begin to pass the mastership to that replica, or to the best one for 0. A turn must follow.

        Return 0, or the code of spec/handover_codes.py that says why it can't begin. Within HANDOVER_LEASES leases, or
        more after time-outs, this replica has stepped down or given up. `host/handover.py` waits for that.
        """

    def abort_hand_over(self) -> None:
        """Stay master, unless this replica has stepped down already. A turn must follow."""

    def hand_over_state(self) -> HandOverState: ...

    # --- leases
    def lease_duration_wanted(self) -> int:
        """Return a lease duration (us) that the driver must make durable; 0: there is nothing to do.

        It is the `silence_us` of the next start. Until `lease_duration_stored`, the replica grants no lease that is
        longer than the previous one.
        """

    def lease_duration_stored(self, span_us: int) -> None:
        """Note that the result of `lease_duration_wanted` is durable, and that nothing newer was written."""

    def turn(self, boot_us: int, wall_ms: int) -> None:
        """End a turn, with a freshly sampled clock: timers, sealing, then the lease check that releases reads."""

    # --- drains
    def drain_peers(self) -> list[Channel]:
        """Return the connections to peers that have output, in ascending order."""

    def drain_peer(self, peer: int, channel: int) -> bytes: ...

    def drain_disk(self) -> DiskWrite | None:
        """Return the next group; None if there is none, or until `durable` has reached the end of the last one."""

    def drain_reads(self) -> list[DiskRead]: ...

    def wakeup(self) -> int:
        """Return when `turn` must be called at the latest (boot_us).

        The compiled core sometimes returns an earlier time than the reference, while it has memory to free, which it
        does in parts.
        """

    # --- inspection
    def rows(self) -> dict[str, int]:
        """Return how often each row of the state machines was taken, by name."""

    def drops(self) -> dict[str, int]:
        """Return how many frames were dropped since the start, by the reasons that `spec/drops.py` names."""

    def trace_rows(self, on: bool) -> None:
        """Start or stop recording rows for `drain_rows`; a stop discards the recorded ones."""

    def drain_rows(self) -> list[Transition]:
        """Return the rows taken since the last call, at most the last 4096, without those of a replay."""


class LogMember(LogInterface, Protocol):
    """A log for applications other than the store (PML figure 2).

    Values have a header that states their kind (`spec/formats.py`). They come out as they were proposed, in the same
    order on every member.
    """

    def __init__(self, config: Config) -> None:
        """Create a member from the settings up to `election_us`, and `window`."""

    def propose(self, value: bytes) -> bool:
        """Propose a value; return False if that is not possible now.

        Only the master proposes, with a limited number of values in flight, and only if the disks have free space.

        Raises ValueError for a value whose header does not fit it, and for one that is too long for a frame.
        """

    def drain_values(self) -> list[ChosenEntry]:
        """Return the entries chosen since the last call; this includes those of a replay."""

    def send(self, peer: int, data: bytes) -> bool:
        """Send data to another member; return False if its channel is closed or full.

        Raises ValueError for data that is too long for a frame.
        """

    def drain_heard(self) -> list[Message]:
        """Return what members have sent. Only data that was on its way when a channel was closed is lost."""

    def master(self) -> int:
        """Return the master that can be reached now, or 0."""

    def chosen(self) -> int:
        """Return the instance up to which everything is known to be chosen."""


class ReplicaTools(Protocol):
    """What operators' tools need. The tap of requests, their times and CLIENT PAUSE are off until a driver asks.

    The tap omits unknown commands, and those of `drain_calls`. When that returns TAPPED, the driver must call both
    drains here, and answer nothing.
    """

    def tap_all(self, on: bool) -> None:
        """Show all requests, also those that other replicas forward."""

    def tap_client(self, conn: int, on: bool) -> None:
        """Show the requests of this connection."""

    def drain_tap(self) -> list[Tapped]:
        """Return the requests shown since the last call, in order. None is dropped: each counts as work of its turn."""

    def begin_audit(self) -> None:
        """Note each FLUSHALL, FLUSHDB and SWAPDB of this replica's clients, and at the master those of all scripts."""

    def drain_audited(self) -> list[Audited]:
        """Return the first AUDITED_MAX of the commands that were noted since the last call."""

    def time_requests(self, period_us: int, slow_us: int) -> None:
        """Time the next request of each command, again in each period, and all heavy ones. 0: none; 1: all.

        A request is slow from `slow_us` on.
        """

    def drain_timed(self) -> list[Timed]:
        """Return the timed requests that have their replies by now. Call it before a connection's id is reused."""

    def pause_clients(self, mode: int) -> None:
        """Postpone requests: PAUSE_NONE, PAUSE_WRITE or PAUSE_ALL (spec/limits.py). A turn must follow.

        Forwarded ones are postponed only while this replica is the master, and does not hand over.
        """

    def limit_clients(self, each: int, all: int) -> None:
        """Replace `client_bytes_max` and `clients_bytes_max`."""

    def client_buffers(self, conn: int) -> Buffers: ...

    def postponed(self) -> list[int]:
        """Return the connections that wait for the end of the pause."""

    def blocked(self) -> list[int]:
        """Return the connections whose blocking requests have found nothing so far, the oldest request first."""

    def waiting(self) -> Waiting: ...

    def unblock_client(self, conn: int, how: int) -> bool:
        """End a blocking request with UNBLOCK_TIMEOUT or UNBLOCK_ERROR; return whether there is one.

        If a try is under way and takes something, the client gets that instead. A turn must follow. UNBLOCK_HUNG_UP
        reports the client's FIN: the connection ends as soon as this request, or a later one, has to wait.
        """


class _ReplicaCluster(Protocol):
    """What a host needs for the cell's time, and in a cluster (spec/cluster.py), where NOTICE_CLUSTER wakes it."""

    def cluster_state(self) -> ClusterState: ...

    def cell_clock(self) -> CellClock: ...

    def copy_clock(self, base_ms: int, base_us: int, number: int = 0) -> bool:
        """Take a reading of the master's clock, for the next election. Return False if this replica leads.

        `number` is the sequence number of that master; 0: the reading is of no master.
        """

    def advance_clock(self, ms: int) -> bool:
        """As master, set the master's clock forward, so that keys expire that much sooner. Raises ValueError.

        Return False, and do nothing, while entries with the earlier time are in flight.
        """

    def propose_offset(self, offset_ms: int) -> None:
        """As master, end a batch with a change of the clock offset, unless steps are waiting. Raises ValueError."""

    def cluster_map(self) -> bytes:
        """Return the applied map; nothing without one."""

    def _propose_steps(self, steps: bytes) -> None:
        """As master, end a batch with these operations, as soon as the disks have room. Raises ValueError.

        They are applied in this mastership's epoch, or never.
        """

    def require_map(self, is_on: bool) -> bool:
        """Change `Config.needs_map`, and return what it was."""

    def _hold_writes(self, is_on: bool) -> None:
        """Let writes wait before they enter a batch, at most until the mastership ends."""

    def _begin_export(self, slots: bytes, bytes_max: int) -> bool:
        """Begin a snapshot of the slots whose byte is not 0, and keep their writes, up to that many bytes.

        Return False while there is another snapshot or export.
        """

    def _step_export(self) -> SnapshotStep:
        """Do what `step_snapshot` does, for STEP_KEYS. The snapshot ends with its last chunk."""

    def _take_writes(self, bytes_max: int) -> bytes:
        """Return the next writes for STEP_WRITES, until they have and have handled that many bytes."""

    def _end_export(self) -> None: ...

    def _foreign_keys(self, database: int, cursor: int) -> tuple[int, bytes]:
        """Return the next cursor, and keys for STEP_SWEEP, also hidden ones. The first and the last cursor are 0."""

    def _publish(self, channel: bytes, message: bytes) -> None:
        """As master, publish a message of another cell."""

    def skip_messages(self) -> None:
        """As master, let all replicas close their subscribers, since messages of another cell were lost."""


class ReplicaDriver(LogInterface, ReplicaTools, _ReplicaCluster, Protocol):
    """A replica, which a driver feeds and drains.

    Connection ids are small integers that the driver assigns, and may reuse after `close_client`. The replica manages
    the streams of forwarded clients itself.
    """

    # --- feeds
    def open_client(self, conn: int) -> None: ...
    def feed_client(self, conn: int, data: bytes) -> None: ...
    def end_client(self, conn: int) -> None:
        """Note the end of the input: the replica answers all complete requests, then `is_closing` returns True."""

    def close_client(self, conn: int) -> None:
        """Forget a connection that is gone; its id may be reused at once."""

    def cut_client(self, conn: int) -> None:
        """End a connection at once, so that `is_closing` returns True.

        The client gets no more replies. If its pipeline has writes, it gets -UNKNOWN in place of each.
        """

    def dismiss_clients(self, is_on: bool, keeps_subscribers: bool = False) -> None:
        """Close each present connection as soon as its client could repeat its pipeline without harm; or stop that.

        A request that has begun gets the reply that it would have got anyway.
        """

    # --- drains
    def drain_clients(self) -> list[int]:
        """Return the connections that have output, want to be closed, or may be read again, each once."""

    def drain_client(self, conn: int, most: int = 0) -> bytes:
        """Return released output, at most `most` bytes of it (0: all).

        This output counts as read by the client. A driver should buffer little of it, because the limits on buffered
        bytes count only the rest.
        """

    def wants_client(self, conn: int) -> bool:
        """Return whether the driver may read from this connection; False is back-pressure."""

    def is_closing(self, conn: int) -> bool:
        """Return whether the driver should close the connection after sending its output, and call `close_client`."""

    def drain_complaints(self) -> list[Complaint]:
        """Return the connections that were ended through their clients' fault; they are still open."""

    def drain_calls(self) -> list[Call]:
        """Return the next request that the driver answers (`service/`); its connection pauses until `answer`.

        The list is empty if there is no such request, or if enough were answered until the next turn.
        """

    def answer(self, conn: int, reply: bytes, close: bool = False, refused: bool = False) -> None:
        """Answer a request of `drain_calls`.

        `close`: the connection ends after the reply. `refused`: there is no such command, or not with that many
        arguments, or not after MULTI, so a transaction that it belongs to fails. After MULTI, a reply that begins with
        DEFERRED is only a note for the driver. Then EXEC becomes a call, which `answer_deferred` ends.
        """

    def deferred(self, conn: int) -> list[bytes]:
        """Return the notes in the transaction of a connection, in order."""

    def answer_deferred(self, conn: int, replies: list[bytes]) -> None:
        """Replace each note by its reply, and go on with the EXEC."""

    def set_client(self, conn: int, resp: int, redirect: bool, readonly: bool = False) -> None:
        """Set the RESP version (2 or 3) of a connection, and which of its requests are redirected.

        `redirect`: the client asked for redirects (CLUSTER, READONLY). `readonly`: its reads are answered all the same
        (READONLY).
        """

    def set_login(self, conn: int, login: int, packs: bool = False, other: int = 0) -> None:
        """Give a connection a login (spec/rights.py); a new one has LOGIN_ANONYMOUS. No request may be under way.

        `packs`: it is the driver's own, and may send packed transactions as peers do. `other`: its second login, if it
        has given a password.
        """

    def watch_changes(self, conn: int, query: ChangesQuery) -> None:
        """Take a call of FPL.CHANGES from `drain_calls`. The replica answers it in a later turn."""

    def listen_to_changes(self, is_heard: bool) -> None:
        """Begin or end to report the changes of keys at this replica, whether or not the cell keeps a history."""

    def users(self) -> bytes:
        """Return the table of users in force; nothing if the log has had none."""

    def users_revision(self) -> int:
        """Return the revision of that table, or 0."""

    def drain_denials(self) -> list[Denial]:
        """Return the requests that were refused for their user since the last call, at most the last DENIALS_MAX."""

    def mute_client(self, conn: int, how: int) -> None:
        """Execute CLIENT REPLY for a connection, from the reply to its current call on.

        0: ON. 1: SKIP, no reply to this call and the next request. 2: OFF.
        """

    def push(self, conn: int, data: bytes) -> int:
        """Send whole RESP values behind the replies to all requests that have begun, also under CLIENT REPLY OFF.

        Return the bytes that wait for the connection; the driver must bound them. One that ends gets nothing.
        """

    def mark_client(self, conn: int, marks: int) -> None:
        """Set the marks of a connection (spec/pushes.py)."""

    def is_caching(self, conn: int) -> bool:
        """Return whether the connection still has MARK_CACHING."""

    def set_audience(self, count: Callable[[bytes, int], tuple[int, int]] | None, is_here: bool) -> None:
        """Say who has subscriptions; `is_here`: a connection to this replica does, so messages become notices.

        `count(channel, flags)` returns the reply of PUBLISH, and its work in the unit of `work_max`; without it the
        reply is 0. It is called in feeds and turns, and must not call the replica.
        """

    def answer_scripts(self, answer: Callable[[list[bytes], int, int], bytes]) -> None:
        """Let scripts call the commands of `drain_calls`: `answer(args, resp, login)` returns the reply at once.

        It checks the rights of that login. It is called in turns, and may only ask the replica for its state.
        """

    def answer_locally(self, wall_ns: Callable[[], int], syncs: bool) -> None:
        """Let the core answer TIME, WAIT and WAITAOF, except with unusual arguments, or for more than a majority.

        `wall_ns` is the clock of TIME. `syncs`: a majority has synced all that is applied, and syncs each further write
        before it acknowledges it. That holds until the next table of users, and only then a master answers WAITAOF.
        """

    def is_muted(self, conn: int) -> bool:
        """Return whether CLIENT REPLY discards the reply to the current call of a connection."""

    def ignores_replies(self, conn: int) -> bool:
        """Return whether a client has turned its replies off, or has skipped one and got none since."""

    def count_watched(self, conn: int) -> int:
        """Return the number of keys that a connection watches at this replica."""

    def announce_commits(self, is_on: bool) -> None:
        """As master, send a heartbeat after each entry that no other one follows: followers have listeners."""

    def has_notices(self) -> bool: ...

    def drain_notices(self) -> list[Notice]:
        """Return the oldest notices, at most NOTICES_MAX. Take them after the turn, before replies are sent."""

    def omitted_bytes(self, conn: int) -> int:
        """Return the size of the replies that CLIENT REPLY has discarded for a connection."""

    def select_client(self, conn: int, database: int) -> None:
        """Choose the database of a connection's next requests; SELECT does so, too."""

    def client_seen(self, conn: int) -> ClientInfo: ...

    def set_address(self, id: int, address: str) -> None:
        """Set where a replica listens for clients, for MOVED, in place of its entry in `Config.clients`."""

    def limit_batches(self, batch_bytes: int, window: int, batch_requests: int = 0) -> None:
        """Change these settings of `Config`."""

    def hold_log_after(self, revision: int) -> None:
        """Let no write group leave while the table of users has a later revision, which may ask for more syncs."""

    def limit_idle(self, us: int) -> None:
        """Close each client that neither sends nor reads anything for `us`, and waits for nothing; 0: never."""

    def limit_encodings(self, limits: dict[str, int]) -> None:
        """Change Redis's settings of encodings, by the names in commands/encodings.py, for the whole process."""

    def limit_memory(self, size: int) -> None:
        """Refuse writes that need memory while the store needs more than `size` bytes; 0: never.

        Only the master does so, before they get into the log.
        """

    def limit_used(self, size: int) -> None:
        """As the master, refuse a huge write whose copies would take the memory's `used` above `size` bytes."""

    def choose_eviction(self, policy: int, revision: int) -> None:
        """As the master, evict keys by that policy (spec/eviction.py) to stay within the limit of `limit_memory`.

        Both must be those of the whole cell. `revision` is that of the table of users whose settings they are: nothing
        is evicted while the table has another one.
        """

    def explain_outage(self, error: bytes) -> None:
        """Set the error reply, with its CRLF, for requests that have waited in vain for a master; b"": the plain one.

        Raises ValueError unless it is shorter than OUTAGE_BYTES_MAX.
        """

    def note_disk_lost(self, is_lost: bool) -> None:
        """Let the error for a request that the log can't take name lost files as the cause, or else a full disk."""

    def refuse_requests(self) -> None:
        """Answer each request about data with TRYAGAIN from now on, unless it is admitted or forwarded already."""

    def abandon_requests(self) -> None:
        """End the connections that wait for an outcome, since the process ends. Writes get -UNKNOWN."""

    def backlog(self) -> Backlog: ...

    # --- inspection
    def status(self) -> Status: ...
    def counts(self) -> Counts: ...
    def memory(self) -> Memory: ...
    def glance(self) -> Progress: ...

    # --- snapshots of the store (PML 5.5)
    def begin_snapshot(self) -> SnapshotHandle | None:
        """Begin a snapshot of the current state, while entries go on being applied; None while there is another one."""

    def step_snapshot(self) -> SnapshotStep:
        """Go on with the snapshot, for a fraction of a millisecond unless a value is large.

        The compiled core may need several steps for a chunk. Equal states give equal chunks.
        """

    def end_snapshot(self) -> None:
        """End the snapshot, if there is one. Its memory is freed in later turns."""

    def load_snapshot(self, instance: int, time_ms: int, epoch: int, opened: int) -> None:
        """Begin to load a snapshot, before `feed_log`: the replay changes the databases only above that instance."""

    def feed_snapshot(self, section: int, version: int, database: int, count: int, chunk: bytes) -> bool:
        """Load a chunk, the state first; return False if it is invalid. `version` is that of the section."""

    # --- the memory of the store (PML 6.2)
    def fault(self) -> MemoryFault | None:
        """Return the first corruption that was found in memory, or None.

        The driver must ask for this after each turn, before any output leaves. After a fault nothing may leave any
        more, and the process must end; `disk/memory_faults.py` records it, and decides how the next one starts.
        """

    def checks(self) -> Checks: ...

    def get(self, key: bytes, database: int = 0) -> bytes | None:
        """Return the stored value, without regard to lease, order or checksum."""


class ReplicaTesting(Protocol):
    """What only tests and the simulator call: inspection without guarantees, and fault injection."""

    def drain_changes(self, most: int) -> list[Change]:
        """Return up to `most` changes since `listen_to_changes`, each once. EVENT_LOST stands for dropped ones."""

    def applied(self) -> list[tuple[int, int]]:
        """Return instance and checksum of the log entries applied since the last call, at most the last 4096."""

    def weighed(self) -> tuple[int, int]:
        """Return the memory of the store as tracked with each change, and as summed over its entries: the same."""

    def effort(self) -> Effort: ...
    def work(self) -> StoreWork: ...
    def flip(self, database: int, place: int, bit: int) -> tuple[bytes, int] | None:
        """Flip a bit of a value, as faulty memory does, and return its key and deadline.

        It is the first value from the SCAN cursor `place` on, or None. Bits after its end are those of its checksum.
        """

    def flip_fact(self, database: int, place: int, bit: int) -> bytes | None:
        """Do the same to the deadline of that key, or to its version if it has none; return the key."""

    def flip_sum(self, database: int, bit: int) -> None:
        """Flip a bit of the sum over a database."""

    def pretend_deposed(self) -> None:
        """Behave as a master that has just lost its mastership (PML 6.3)."""


class Replica(ReplicaDriver, ReplicaTesting, Protocol):
    """All that the class `Replica` of a core has."""

    def __init__(self, config: Config) -> None: ...
