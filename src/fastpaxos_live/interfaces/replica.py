"""The interface of a replica of the store: for its driver, and for tests."""

from collections.abc import Callable
from typing import NamedTuple, NotRequired, Protocol, TypedDict

from .cluster import ReplicaCluster, SnapshotStep
from .config import Config
from .log import LogInterface
from .tools import ReplicaTools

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

    used: int  # the sum of store, sessions, log, clients and uses
    peak: int  # the most since the start
    store: int  # entries, tables and deadlines of all databases: what the limit is for
    sessions: int  # the same for them, which have their own bound
    entries: int  # of these two, keys and values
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
    differed_us: int  # when one last had another state; 0: none had


class Complaint(NamedTuple):
    conn: int  # or FORWARDED
    reason: int  # index in COMPLAINTS


class Call(NamedTuple):
    conn: int
    arguments: list[bytes]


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


class Outcome(NamedTuple):
    step: int
    first: int  # the replies of the requests before this one are lost
    end: int  # so many requests of the step are done
    replies: bytes


class Settling(NamedTuple):
    opened: int  # the number of the epoch that this replica serves; 0: it is no master, or is stopping
    applied: int
    proposed: int
    horizon: int  # the outcomes have all marks after this instance
    unsealed: int  # changes when the open batch is proposed or dropped; 0: it has no marks of steps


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


class ReplicaDriver(LogInterface, ReplicaTools, ReplicaCluster, Protocol):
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

    def answer_deferred(self, conn: int, replies: list[bytes], late: bytes) -> None:
        """Replace each note by its reply, and go on with the EXEC.

        Unless `late` is empty, the EXEC becomes a call once more if it is executed, and `answer` gives its reply.
        """

    def withheld(self, conn: int) -> bytes:
        """Return `late` and then the reply of the transaction, during that second call. Otherwise return nothing."""

    def count_error(self, reply: bytes) -> None:
        """Count an error that the driver puts among the replies of a transaction."""

    def is_watching(self, conn: int) -> bool:
        """Return whether a connection watches keys, here or at another replica."""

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

    def rule_places(self, table: bytes) -> bytes:
        """Return what `codec.users.rule_places` does, for any table. The compiled core takes nanoseconds for a rule."""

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

    def note_positions(self, is_on: bool) -> None:
        """Make notices of all messages, and of the positions between them. After turning it off, set the audience."""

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

    def appoint(self, conn: int, principal: int) -> None:
        """Note that a connection of the driver writes for a client: if that gives up, no such write may begin."""

    def bind_client(self, conn: int, id: bytes, is_watched: bool) -> None:
        """Tie a connection to the present mastership, and mark its steps with these 16 bytes (replica/proxied.py).

        `is_watched`: its next EXEC fails, as if a watched key had changed.
        """

    def outcome(self, id: bytes) -> Outcome | None:
        """Return what the applied entries have of the last marked step of a bound connection."""

    def settling(self) -> Settling:
        """Return the facts that decide whether such an outcome is final."""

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

    # --- confirmations
    def confirm(self) -> int:
        """Ask in the next turn whether this replica is still the master; return the round for `is_confirmed`."""

    def is_confirmed(self, round: int) -> bool:
        """Return whether it is the master, and has all that was acknowledged before `confirm` returned that round.

        That rests on what reads do: the answers of a majority, or the lease.
        """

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
