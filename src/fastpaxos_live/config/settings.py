"""The table of settings. A row has the type, bounds, default and description of a setting, and its `Use` (rows.py).

The file, the variables, CONFIG, `serve --join`, INFO and configuration.md all follow from the rows. A key of `[redis]`
may have underscores for its hyphens.
"""

from functools import partial
from typing import Annotated, Any, Literal

from msgspec import Meta, Struct, structs

from ..codec.integer import INTEGER_MAX
from ..spec.cluster import CELLS_MAX
from ..spec.eviction import POLICIES
from ..spec.levels import LEVEL_WITNESS
from ..spec.limits import (
    BATCH_BYTES,
    CLIENT_BYTES_MAX,
    FEED_BYTES,
    INSTANCE_MAX,
    LARGE_VALUE_BYTES_MAX,
    REQUEST_SLACK,
    SPAN_US_MAX,
    USUAL_REQUEST_BYTES_MAX,
    USUAL_VALUE_BYTES_MAX,
    VALUE_BYTES_DEFAULT,
    WINDOW_MAX,
)
from ..spec.pushes import TRACKED_KEYS_MAX
from . import values
from .fsync import policy_text
from .memory import SHARE, data_limit
from .rows import OLD_KEYS, Machine, Scope, Setting, Use
from .values import INT_MAX

LEASE_MS_MAX = SPAN_US_MAX // 1000
ROLES = ("client", "peer", "admin")  # of the three addresses of a replica

LARGE_ELECTION_TIMEOUT_MS = 2000  # the default with large values: five times the longest step for one

WAIT_MAJORITY_MS = 3800  # so that the answer has left within 4 s: redis-py sends a request again after 5 s

SENTINEL_NAME = "mymaster"  # as in the examples of Redis, and so in those of its clients

NAME = r"\A[A-Za-z0-9._-]{1,64}\Z"
Name = Annotated[str, Meta(pattern=NAME, extra={"expected": "1 to 64 letters, digits, `.`, `_`, `-` in quotes"})]


def _within(least: int, most: int, description: str, unit: str = "") -> Meta:
    # `unit` is for a key whose name does not tell it: "bytes", "s", "ms" or "us".
    return Meta(ge=least, le=most, description=description, extra={"unit": unit} if unit else None)


def _data_bytes(machine: Machine) -> int:
    return data_limit(machine.memory_bytes // machine.replicas // machine.cells)


def _clients_bytes(machine: Machine) -> int:
    return machine.memory_bytes // SHARE // machine.cells


# The uses that several rows share.
_of_cell = partial(Use, scope=Scope.CELL)
_tuning = partial(_of_cell, may_be_tried=True)
_SET_BY_UP = Use(is_set_by_up=True)
_OF_MACHINE = Use(scope=Scope.MACHINE, is_set_by_up=True)
_SOCKET = Use(scope=Scope.MACHINE)


class Limits(Struct, frozen=True):
    """The table `[limits]`."""

    value_bytes_max: Annotated[int, _within(
        1024, LARGE_VALUE_BYTES_MAX, "The largest argument of a request, and the longest value that APPEND, SETRANGE, "
        "SETBIT and BITFIELD may produce. [Limits](limits.md#sizes) has the rules for large values and small "
        "machines."),
        Use("proto-max-bulk-len", is_fixed=True)] = VALUE_BYTES_DEFAULT
    request_bytes_max: Annotated[int, _within(
        1 << 20, LARGE_VALUE_BYTES_MAX + REQUEST_SLACK, "The size of the largest request. A request may always be "
        "1 MiB larger than `value_bytes_max`. A larger one gets an error, and the connection stays open.")] = 16 << 20
    clients_max: Annotated[int, _within(
        1, 1_000_000, "How many clients may be connected to one replica. The process raises its limit of open files to "
        "match."),
        Use("maxclients", parse=values.integer(1, 1_000_000))] = 10_000
    client_bytes_max: Annotated[int, _within(
        64 << 20, 16 << 30, "How many bytes of requests a replica buffers for a client that does not read its replies. "
        "If the client sends more, the replica closes the connection."),
        _of_cell("client-query-buffer-limit", parse=values.size(1 << 20))] = CLIENT_BYTES_MAX
    clients_bytes_max: Annotated[int, _within(
        0, 1 << 50, "How much memory the requests and replies of all clients may take together. Beyond that, the "
        "replica closes the connections that hold most. With 0, the limit follows from "
        "[what the data has left](../operate/sizing.md#the-default-memory-limit), up to a quarter of the memory."),
        _of_cell("maxmemory-clients", parse=values.size_or_percent, computed=_clients_bytes)] = 0
    memory_bytes_max: Annotated[int, _within(
        0, 1 << 50, "How much memory the data may take. Beyond that, the master refuses writes that need more. With 0, "
        "the limit [follows from the machine's memory](../operate/sizing.md#the-default-memory-limit). The value may "
        "differ between machines, unless `[redis]` has a policy that evicts. `CONFIG SET maxmemory` replaces it in the "
        "whole cell."),
        _of_cell("maxmemory", parse=values.size(0, INSTANCE_MAX), computed=_data_bytes)] = 0
    window: Annotated[int, _within(
        0, WINDOW_MAX, "How many batches of writes the master may send before the first is acknowledged. Leave it at "
        "0: the master then paces them by the times of a sync and a round trip, and sends a full one at once."),
        _tuning("window")] = 0
    batch_bytes: Annotated[int, _within(
        4096, 16 << 20, "A batch of writes, which becomes one entry of the log, takes no more at this size."),
        _tuning("batch_bytes")] = BATCH_BYTES
    wait_master_ms: Annotated[int, _within(
        1, 3_600_000, "How long a request waits for a master that this replica can reach directly, before it gets "
        "`-CLUSTERDOWN`. With the defaults, a request gets it [within 4 s](../start/guarantees.md#without-a-majority). "
        "After lagging or having no master for this long, a replica also closes blocked clients and "
        "subscribers.")] = 5_000
    write_timeout_ms: Annotated[int, _within(
        1, 3_600_000, "How long a write waits for a majority. Then it gets `-UNKNOWN`, or "
        "[sooner](../start/guarantees.md#without-a-majority) in an outage.")] = 10_000
    segment_bytes: Annotated[int, Meta(multiple_of=4096), _within(
        1 << 16, 1 << 30, "The size of each log file, which must be a multiple of 4096. A replica keeps that of its "
        "first start.")] = 64 << 20
    snapshot_log_bytes: Annotated[int, _within(
        0, 1 << 50, "A replica takes a snapshot when its log has grown by this much, and by twice the size of the last "
        "snapshot. With 0, the log may grow until the disk is half full.")] = 32 << 20
    snapshot_s: Annotated[int, _within(
        0, 366 * 86_400, "A replica also takes a snapshot when the last one is this old and there was a write since. "
        "If that fails, it tries again in 5 minutes. With 0, the age of a snapshot does not matter.")] = 0
    retention_s: Annotated[int, _within(
        0, 10 * 366 * 86_400, "How much history a replica keeps in its active log. It keeps up to four more snapshots "
        "for that, and the log since the oldest. Each start reads all of that log, which `undo_s` avoids. With 0, the "
        "log reaches back to the older of the last two snapshots.",
    )] = 0
    retention_log_bytes: Annotated[int, _within(
        0, 1 << 50, "How much log a replica keeps at most for `retention_s`. At this size, it removes about the older "
        "half.",
    )] = 1 << 30
    feed_bytes: Annotated[int, _within(
        1 << 16, 1 << 40, "How much memory a replica uses to remember the latest [changes](../develop/watch.md), once "
        "a client has asked for them. A change takes 32 bytes plus its key.")] = FEED_BYTES
    busy_ms_max: Annotated[int, _within(
        0, 15_000, "How long a [large script or transaction](limits.md#time) may hold up the cell. The limit is never "
        "more than a quarter of `write_timeout_ms`. The first run, of a sixth of `election_timeout_ms`, comes on "
        "top. Give all replicas the same value.")] = 2000
    undo_s: Annotated[int, _within(
        0, 10 * 366 * 86_400, "How far back [`undo`](../operate/undo.md) and `replay` can go. A replica keeps replaced "
        "snapshots and log files for that long. With 0, it removes them at once, which is the default if `retention_s` "
        "is set.")] = 3600
    undo_bytes: Annotated[int, _within(
        0, 1 << 50, "How much disk space the files that are kept for `undo_s` may take. With 0, the limit is 2 GiB "
        "plus four times the largest snapshot. They never take more than half of the spare space.")] = 0
    tcp_keepalive_s: Annotated[int, _within(
        0, 32_767, "When a client has been silent for this long, the kernel probes it, which keeps a firewall from "
        "forgetting the connection. After twice as long without an answer, it closes the connection. With 0, it sends "
        "no probes."),
        _of_cell("tcp-keepalive", parse=values.integer(0, 32_767))] = 300
    io_threads: Annotated[int, _within(
        1, 128, "How many threads serve clients' sockets, counting the one that executes requests. Raise it if that "
        "one is saturated while [cores are idle](../measure/tune.md#io-threads). A replica uses no more threads than "
        "it has processors."),
        Use("io-threads", parse=values.integer(1, 128), may_be_tried=True)] = 1
    batch_requests: Annotated[int, _within(
        0, 1 << 24, "A batch also takes no more writes once it has this many. A transaction, a script and a request of "
        "a session each count as one. With 1, writes are not batched. With 0, only `batch_bytes` limits a batch."),
        _tuning("batch_requests")] = 0
    sync_mark: Annotated[bool, Meta(
        description="If true, each sync of a replica's log is followed by one of "
        "[its sync mark](../start/guarantees.md#faults-that-are-handled). It then notices zeroes in its last synced "
        'writes even after a loss of power. Under `fsync = "always"`, each write waits for two syncs instead of one. '
        "A replica that can't write the mark exits."),
        Use("sync-mark", parse=values.flag, may_be_tried=True)] = False
    io_uring: Annotated[bool, Meta(
        description="If true, a replica serves many clients in one system call, if [the kernel allows "
        "that](../measure/tune.md#the-kernel)."),
        Use("io-uring", parse=values.flag, may_be_tried=True)] = True
    huge_pages: Annotated[bool, Meta(
        description="If true, a replica with at least 1 GiB of memory asks for "
        "[huge pages](../measure/tune.md#the-kernel) for its data. Any other tells the kernel to give it none.")] = True

    @property
    def takes_large(self) -> bool:
        """Whether the settings for sizes allow large values."""
        return self.value_bytes_max > USUAL_VALUE_BYTES_MAX or self.request_bytes_max > USUAL_REQUEST_BYTES_MAX

    @property
    def wait_majority_ms(self) -> int:
        """How long after its arrival a request is answered in an outage."""
        # A replica that has joined has all keys in its file, so only the values show what the operator has chosen.
        chosen = {"wait_master_ms": self.wait_master_ms, "write_timeout_ms": self.write_timeout_ms}
        return max([WAIT_MAJORITY_MS, *(ms for key, ms in chosen.items() if ms != getattr(Limits(), key))])

    @property
    def outage_ms(self) -> int:
        """From the loss of the master until requests get errors."""
        return min(self.wait_master_ms, self.wait_majority_ms)

    @property
    def busy_ms(self) -> int:
        """How long a large script or transaction may hold up the cell."""
        # A write may wait for a run, for its application and for the rest after it. The upper bound of `busy_ms_max` is
        # half of the watchdog's period in deploy/.
        return min(self.busy_ms_max, self.write_timeout_ms // 4)


class Lease(Struct, frozen=True):
    """The table `[lease]`, in milliseconds of CLOCK_BOOTTIME."""

    replica_ms: Annotated[int, _within(
        20, LEASE_MS_MAX, "The length of the lease: a replica that has heard from the master votes for no other for "
        "this long, or for the master's `replica_ms` if that is longer. After a start, a replica also waits this long "
        "before it votes. You can change it one replica at a time.")] = 250
    master_ms: Annotated[int, _within(
        10, 600_000, "How long the master relies on its lease. It must be shorter than `replica_ms`, so that the rate "
        "of each clock may be off by 2.5 %.")] = 225
    election_timeout_ms: Annotated[int, _within(
        1, LEASE_MS_MAX, "How long the master may be silent before the others replace it. They always wait at least "
        "`replica_ms`. A master that hears from no majority resigns after twice this time. "
        "[Large values](limits.md#large-values) raise the default to 2 s.",
    )] = 600
    heartbeat_ms: Annotated[int, _within(
        1, 60_000, "How often the master sends a heartbeat, which renews its lease. The interval may be at most half "
        "of `master_ms`.")] = 25
    election_jitter_ms: Annotated[int, _within(
        1, 600_000, "The longest random delay before a replica asks for votes after a start, or asks again.",
    )] = 200
    boost_ms: Annotated[int, _within(
        1_000, 86_400_000, "How often the master [raises its sequence number](../internals/protocol.md#boosting), so "
        'that a replica that was cut off can\'t depose it. It does so only under `fsync = "always"`; otherwise it '
        "waits until such a replica returns.")] = 300_000
    probe: Annotated[bool, Meta(
        description="If true, the replicas replace a master after only `replica_ms` when its machine acknowledges no "
        "packet, as after a power loss. The price is that a network or a virtual machine that stalls for that long "
        "causes an election, too.")] = False


_Policy: Any = Literal[tuple(POLICIES)]
_ENCODING = "OBJECT ENCODING reports %s."


class RedisTable(Struct, frozen=True, rename="kebab"):
    """The table `[redis]`: the settings that have their name from Redis, or that say how to resemble it."""

    version: Annotated[str, Meta(
        description="The version of Redis that INFO and HELLO report. Some libraries send HSETEX or SET IFEQ only to "
        '`"8.4.0"` or higher. A higher version adds no command, and a library may then try [one that a cell '
        "lacks](commands.md#missing-commands). Scripts always see 7.4.0."),
        Use("redis-version", Scope.CELL, parse=values.version)] = "7.4.0"
    obey_appendfsync: Annotated[bool, Meta(
        description="If true, `CONFIG SET appendfsync` changes the fsync policy of the cell. Otherwise it is ignored, "
        "so that no application relaxes the policy unawares."),
        _of_cell("obey_appendfsync", is_for_operators=True)] = False
    maxmemory_policy: Annotated[_Policy, Meta(
        description="Which keys the master [evicts](../develop/caches.md) when the memory is full. In a file, a policy "
        "that evicts needs `[limits] memory_bytes_max`. Give all replicas the same two values."),
        _of_cell()] = "noeviction"
    timeout: Annotated[int, _within(
        0, INT_MAX, "After how many idle seconds a replica closes the connection of a client. With 0, it never does.",
        "s"),
        _of_cell()] = 0
    client_output_buffer_limit: Annotated[str, Meta(
        description="How many bytes of messages may wait for a subscriber, in Redis's form. Only the class `pubsub` "
        "has an effect."),
        _of_cell(parse=values.buffer_limits)] = values.BUFFER_LIMITS
    tracking_table_max_keys: Annotated[int, _within(
        0, INTEGER_MAX, "How many keys a replica tracks for the caches of clients. With 0, only their memory limits "
        "them."),
        _of_cell()] = TRACKED_KEYS_MAX
    slowlog_log_slower_than: Annotated[int, _within(
        -1, INTEGER_MAX, "From how many microseconds on a request enters the slow log. With -1, none does.", "us",
    )] = 10_000
    slowlog_max_len: Annotated[int, _within(
        0, INTEGER_MAX, "How many entries the slow log keeps. It never keeps more than 10,000.")] = 128
    latency_monitor_threshold: Annotated[int, _within(
        0, INTEGER_MAX, "From how many milliseconds on LATENCY records an event. With 0, it records none.", "ms")] = 0
    latency_tracking: Annotated[bool, Meta(
        description="If true, a replica keeps a histogram of the times of each command.")] = True
    latency_tracking_info_percentiles: Annotated[str, Meta(
        description="The percentiles that INFO latencystats shows, with spaces between them."),
        Use(parse=values.percentiles)] = "50 99 99.9"
    acllog_max_len: Annotated[int, _within(
        0, INTEGER_MAX, "How many entries ACL LOG keeps. It never keeps more than 1,024.")] = 128
    hash_max_listpack_entries: Annotated[int, _within(
        0, INTEGER_MAX, _ENCODING % "`listpack` for a hash with at most this many fields"),
        _of_cell()] = 512
    hash_max_listpack_value: Annotated[int, _within(
        0, INTEGER_MAX, _ENCODING % "`listpack` for a hash whose fields and values have at most this size", "bytes"),
        _of_cell(parse=values.size())] = 64
    hll_sparse_max_bytes: Annotated[int, _within(
        0, INTEGER_MAX, "Up to how many bytes a HyperLogLog stays sparse."),
        _of_cell(parse=values.size())] = 3000
    list_max_listpack_size: Annotated[int, _within(
        ~INT_MAX, INT_MAX, _ENCODING % "`listpack` for a list of at most this length; -1 to -5 mean 4 to 64 KiB"),
        _of_cell()] = -2
    set_max_intset_entries: Annotated[int, _within(
        0, INTEGER_MAX, _ENCODING % "`intset` for a set of at most this many integers"),
        _of_cell()] = 512
    set_max_listpack_entries: Annotated[int, _within(
        0, INTEGER_MAX, _ENCODING % "`listpack` for a set with at most this many members"),
        _of_cell()] = 128
    set_max_listpack_value: Annotated[int, _within(
        0, INTEGER_MAX, _ENCODING % "`listpack` for a set whose members have at most this size", "bytes"),
        _of_cell()] = 64
    stream_node_max_entries: Annotated[int, _within(
        0, INTEGER_MAX, "In steps of how many entries a stream is trimmed with `~`."),
        _of_cell()] = 100
    zset_max_listpack_entries: Annotated[int, _within(
        0, INTEGER_MAX, _ENCODING % "`listpack` for a sorted set with at most this many members"),
        _of_cell()] = 128
    zset_max_listpack_value: Annotated[int, _within(
        0, INTEGER_MAX, _ENCODING % "`listpack` for a sorted set whose members have at most this size", "bytes"),
        _of_cell(parse=values.size())] = 64


class CellTable(Struct, frozen=True):
    """The table `[cell]` as written in the file."""

    name: Annotated[Name, Meta(description="The name of the cell, which INFO and `status` show. It may have letters, "
        "digits, `.`, `_` and `-`."),
        _SET_BY_UP]
    id: Annotated[int | str, Meta(
        description="A random number from 1 to 2^64-1 that identifies the cell, as an integer or a hexadecimal string. "
        "A replica refuses the connections and files of a cell with another id."),
        _SET_BY_UP]
    fsync: Annotated[str, Meta(description='When a replica syncs its log to disk. With `"always"`, it does so before '
        'it acknowledges a write. With `"interval:MS"`, unsynced writes span at most MS milliseconds (1 to 60000). '
        'With `"never"` no time limits them. The last two '
        "[can lose writes](../start/guarantees.md#fsync-policies)."),
        _tuning("fsync", is_for_operators=True, is_set_by_up=True, parse=policy_text)] = "always"
    core: Annotated[Literal["cython", "python"] | None, Meta(
        description='The compiled implementation, `"cython"`, or the slow reference, `"python"`. The default is '
        'FASTPAXOS_CORE, or `"cython"`.'),
        _OF_MACHINE] = None
    redirect: Annotated[Literal["auto", "moved", "forward", "standalone"], Meta(
        description='What a follower does with a request that needs the master. With `"forward"` it forwards the '
        'request, and with `"moved"` it answers MOVED. With `"auto"` it answers MOVED only to connections that have '
        "sent CLUSTER, READONLY or READWRITE. Requests without keys, and reads after READONLY, never get MOVED. With "
        '`"standalone"` each replica forwards, and '
        "[looks like a single server](../develop/connect.md#looking-like-one-server).")] = "auto"
    reads: Annotated[Literal["quorum", "lease", "everywhere"], Meta(
        description="How the cell makes sure that [a read is current](../develop/connect.md#faster-reads). The values "
        'are `"quorum"`, `"lease"` and `"everywhere"`; the last two rely on the clocks. You can change it one replica '
        "at a time.")] = "quorum"
    keyspace_events: Annotated[str, Meta(
        pattern=r"^[Ag$lshzxeKEtmdn]*$", extra={"expected": 'letters of `Ag$lshzxeKEtmdn` in quotes, such as "Ex"'},
        description="Which [keyspace events](../develop/pubsub.md#keyspace-events) a replica sends from its start. The "
        "letters are those of Redis's `notify-keyspace-events`."),
        _of_cell("notify-keyspace-events", parse=values.event_letters),
    ] = ""
    align: Annotated[Literal[64, 4096], Meta(
        description="A replica pads each write to its log to a multiple of this many bytes, 64 or 4096. Choose 4096 if "
        "a power failure may destroy the sectors next to a write, as on some 512e disks. You can change it between "
        "starts.")] = 64
    secret: Annotated[str | None, Meta(
        description="The file with the secret by which the replicas authenticate each other. Without it they don't, "
        "and each start logs a warning."),
        _SET_BY_UP] = None
    requirepass_file: Annotated[str | None, Meta(
        description="The file with the [password](../operate/security.md) of the default user, which must be the same "
        "on every machine. Without it, whoever reaches the client or admin port can read and write everything."),
        Use(is_set_by_up=True, attribute="password_file")] = None
    tls_dir: Annotated[str | None, Meta(
        description="The directory with the certificates for [TLS](../operate/tls.md). If it is set, all three ports "
        "demand TLS."),
        _SET_BY_UP] = None
    tls_optional: Annotated[bool, Meta(
        description="If true, a replica also accepts connections without TLS, and connects to peers that have none. "
        "Use it while you [turn TLS on](../operate/tls.md#turning-it-on-in-a-running-cell)."),
        _SET_BY_UP] = False
    tls_auth_clients: Annotated[bool, Meta(
        description="If true, whoever connects to the client or admin port must show a certificate of the cell's CA, "
        "as peers always must."),
        _SET_BY_UP] = False
    insecure: Annotated[bool, Meta(
        description="If true, a replica may listen beyond loopback although the cell lacks a password or a "
        "secret, and may have a password without a secret."),
        _SET_BY_UP] = False
    bootstrap: Annotated[Literal["majority", "all"], Meta(
        description='Which replicas it takes to create a new cell. With `"all"`, `--new` may stay on the command '
        'line. With `"majority"`, any majority with empty directories does, even if a replica that is down has data, '
        "so use that option for the first start only."),
        _SET_BY_UP] = "all"
    listen: Annotated[str, Meta(
        description='The interfaces on which replicas [listen](../operate/configure.md#listening): `"auto"` for those '
        'of their own addresses, `"*"` for all, or a list of hosts with commas. The ports are those of their '
        "addresses."),
        _OF_MACHINE] = "auto"
    sentinel_name: Annotated[Name, Meta(
        description="The name under which [Sentinel clients](../develop/connect.md#sentinel-mode) ask for the master.",
    )] = SENTINEL_NAME
    cluster: Annotated[bool, Meta(
        description="If true, the cell serves no keys until it is in a [cluster](../operate/cluster.md). That keeps a "
        "cell which has lost its data from acting as a single cell that owns all slots.")] = False
    prefer: Annotated[Name | None, Meta(
        description="The name of the replica that should be the master. The master hands over once that replica has "
        "been healthy for 30 s, unless slots are moving. Use it to spread the masters of a cluster over the "
        "machines.")] = None
    cells_per_machine: Annotated[int, _within(
        1, CELLS_MAX, "How many cells share each machine: the default memory limits are divided by it.")] = 1
    sentinel_public: Annotated[bool, Meta(
        description="If true, a replica answers SENTINEL and announces a new master without a password, for "
        "[clients that send none](../develop/connect.md#sentinel-mode).",
    )] = False
    unixsocket: Annotated[str | None, Meta(
        description="The path of a [Unix socket](../develop/connect.md#a-unix-socket) for clients. In it, `{name}` and "
        "`{port}` stand for the replica's name and client port."),
        _SOCKET] = None
    unixsocketperm: Annotated[str, Meta(
        pattern=r"\A(0o?)?[67][0-7]{2}\Z", extra={"expected": 'an octal mode from "600" to "777" in quotes'},
        description='Who may connect to the Unix socket: `"600"` admits the replica\'s user, `"660"` also its group, '
        'and `"666"` everyone.'),
        _SOCKET] = "600"
    tls_cert_file: Annotated[str | None, Meta(
        description="A certificate with its chain for the client and admin ports only, such as "
        "[one from a public CA](../operate/tls.md#from-a-public-ca)."),
        _SET_BY_UP] = None
    tls_key_file: Annotated[str | None, Meta(description="The key for `tls_cert_file`, unless that file has it."),
        _SET_BY_UP] = None


class ReplicaTable(Struct, frozen=True):
    """One `[[replica]]` table as written in the file."""

    name: Annotated[Name, Meta(description="The replica's unique name, with the same characters as a cell's.")]
    client: Annotated[str, Meta(description="The `host:port` to which clients connect, and which replies such as MOVED "
        "name. Write an IPv6 address as `[::1]:7001`.")]
    peer: Annotated[str, Meta(description="The `host:port` to which the other replicas connect.")]
    admin: Annotated[str, Meta(description="The `host:port` of the HTTP server for metrics and health checks.")]
    data: Annotated[str, Meta(
        description="The data directory, relative to this file. Replicas on different hosts may use the same path.")]
    listen_client: Annotated[str | None, Meta(
        description="The `host[:port]` on which the replica listens for clients, in place of `[cell] listen`. The host "
        "`*` means all interfaces.")] = None
    listen_peer: Annotated[str | None, Meta(
        description="The same for the other replicas.")] = None
    listen_admin: Annotated[str | None, Meta(
        description="The same for HTTP requests.")] = None
    witness: Annotated[bool, Meta(
        description="The replica votes and keeps the usual files, but loads no keys, and never leads. "
        "[Witnesses](../operate/members.md#witnesses) must be fewer than a majority."),
        Use(scope=Scope.MACHINE, is_set_by_up=True, level=LEVEL_WITNESS)] = False


TABLES: dict[str, type[Struct]] = {
    "[cell]": CellTable, "[[replica]]": ReplicaTable, "[limits]": Limits, "[lease]": Lease, "[redis]": RedisTable}
SETTINGS = [Setting(title.strip("[]"), row) for title, kind in TABLES.items() for row in structs.fields(kind)]
BY_NAME = {setting.name: setting for setting in SETTINGS if setting.name}
"""The settings that CONFIG knows, by their names there."""

# The table in which each key belongs. For a name of Redis that is no key, also the key that stands for it.
HOMES = {name: f"[{setting.table}] {setting.key}" for name, setting in BY_NAME.items()}
HOMES |= {"appendfsync": "[cell] fsync", "bind": "[cell] listen"}
HOMES |= {"dir": "[[replica]] data", "port": "[[replica]] client"}
HOMES |= {
    key: table
    for table, kind in reversed(TABLES.items())
    for key in (*kind.__struct_fields__, *kind.__struct_encode_fields__)
}
HOMES |= {old: HOMES[key] for key, old in OLD_KEYS.items()}
