"""The tables of settings: each one's type, bounds, default and description.

The file, the environment and configuration.md all follow from them. Where a setting's key differs from its
attribute, the attribute is its key in an earlier release, and either may be used.
"""

from typing import Annotated, Literal

from msgspec import Meta, Struct, field

from ..spec.cluster import CELLS_MAX
from ..spec.limits import BATCH_BYTES, CLIENT_BYTES_MAX, FEED_BYTES, SPAN_US_MAX, VALUE_BYTES_DEFAULT, WINDOW_MAX

LEASE_MS_MAX = SPAN_US_MAX // 1000
ROLES = ("client", "peer", "admin")  # of the three addresses of a replica

_SENTINEL_NAME = "mymaster"  # as in the examples of Redis, and so in those of its clients

NAME = r"\A[A-Za-z0-9._-]{1,64}\Z"
Name = Annotated[str, Meta(pattern=NAME, extra={"expected": "1 to 64 letters, digits, `.`, `_`, `-` in quotes"})]


def _within(least: int, most: int, description: str) -> Meta:
    return Meta(ge=least, le=most, description=description)


class Limits(Struct, frozen=True):
    """The table `[limits]`."""

    value_bytes_max: Annotated[int, _within(
        1024, 32 << 20, "The largest argument of a request, and the longest value that APPEND, SETRANGE, SETBIT and "
        "BITFIELD may produce. A larger one gets an error, and the connection stays open. With less than 512 MiB of "
        "memory, the default is 8 MiB.")] = VALUE_BYTES_DEFAULT
    request_bytes_max: Annotated[int, _within(
        1 << 20, 33 << 20, "The largest request as received, with at most 524,288 keys. A request may always be 1 MiB "
        "larger than `value_bytes_max`. A larger one gets an error, and the connection stays open.")] = 16 << 20
    clients_max: Annotated[int, _within(
        1, 1_000_000, "Client connections. The process raises its limit of open files to match.")] = 10_000
    client_bytes_max: Annotated[int, _within(
        64 << 20, 16 << 30, "The requests buffered for a client that does not read its replies. Beyond that its "
        "connection is closed.")] = CLIENT_BYTES_MAX
    clients_bytes_max: Annotated[int, _within(
        0, 1 << 50, "The requests and replies buffered for all clients. Beyond that the connections that hold most are "
        "closed. 0: a quarter of the memory of the machine or container.")] = 0
    memory_bytes_max: Annotated[int, _within(
        0, 1 << 50, "Memory for data; beyond that the master refuses writes that need more. 0: three quarters of the "
        "replica's share of the machine or container, less on a small one. It may differ between machines; "
        "`CONFIG SET maxmemory` replaces it in the whole cell.")] = 0
    window: Annotated[int, _within(
        0, WINDOW_MAX, "Batches in flight. 0: one, or up to 16 a round trip if that is longer than a sync.")] = 0
    batch_bytes: Annotated[int, _within(
        4096, 16 << 20, "A batch takes operations until it has this size.")] = BATCH_BYTES
    wait_master_ms: Annotated[int, _within(
        1, 3_600_000, "How long a request waits for a master that this replica can reach directly, before "
        "`-CLUSTERDOWN`. A replica that has had no master for this long, or has lagged, closes its blocked clients and "
        "subscribers.")] = 5_000
    write_timeout_ms: Annotated[int, _within(1, 3_600_000, "How long a write waits before `-UNKNOWN`.")] = 10_000
    segment_bytes: Annotated[int, Meta(multiple_of=4096), _within(
        1 << 16, 1 << 30, "The size of a log file, a multiple of 4096; fixed at the first start.")] = 64 << 20
    snapshot_log_bytes: Annotated[int, _within(
        0, 1 << 50, "A replica takes a snapshot when its log has grown by this much, and by twice the size of the last "
        "snapshot. 0: the log's growth triggers none until the disk is half full.")] = 32 << 20
    snapshot_s: Annotated[int, _within(
        0, 366 * 86_400, "A replica also takes a snapshot when the last one is this old and there was a write since; "
        "after a failure, again in 5 minutes. 0: never.")] = 0
    past_s: Annotated[int, _within(
        0, 10 * 366 * 86_400, "Like `undo_s`, but the log stays in use, so each start reads it: up to four more "
        "snapshots are kept, and the log since the oldest. 0: since the older of two snapshots.",
    )] = field(name="retention_s", default=0)
    past_log_bytes: Annotated[int, _within(
        0, 1 << 50, "The most log that `retention_s` keeps. At this size, about the older half is removed.",
    )] = field(name="retention_log_bytes", default=1 << 30)
    feed_bytes: Annotated[int, _within(
        1 << 16, 1 << 40, "Memory for the latest [changes](../develop/watch.md), once a client has asked for them. A change takes "
        "32 bytes and its key.")] = FEED_BYTES
    busy_ms_max: Annotated[int, _within(
        0, 15_000, "How long a [large script or transaction](limits.md#time) may hold up the cell; at most a quarter "
        "of `write_timeout_ms` is used. 0: about 0.1 s. Give all replicas the same value.")] = 2000
    undo_s: Annotated[int, _within(
        0, 10 * 366 * 86_400, "How far back [`undo`](../operate/undo.md) and `replay` can go: replaced snapshots and log files "
        "stay that long. 0: they are removed at once, which is the default if `retention_s` is set.")] = 3600
    undo_bytes: Annotated[int, _within(
        0, 1 << 50, "The most disk space for those files. 0: 2 GiB plus four times the largest snapshot. They never "
        "take more than half of the spare space.")] = 0
    tcp_keepalive_s: Annotated[int, _within(
        0, 32_767, "After this much silence the kernel probes a client, which keeps a firewall from forgetting the "
        "connection, and closes it after twice as long without an answer. 0: never.")] = 300

    @property
    def _busy_ms(self) -> int:
        # A write may wait for a run, for its application and for the rest after it. The setting's own limit is half of
        # the watchdog's period in deploy/.
        return min(self.busy_ms_max, self.write_timeout_ms // 4)


class Lease(Struct, frozen=True):
    """The table `[lease]`, in milliseconds of CLOCK_BOOTTIME."""

    replica_ms: Annotated[int, _within(
        20, LEASE_MS_MAX, "How long a replica that has heard from the master votes for no other (the master's setting, "
        "if longer), and how long it does not vote after a start. It can be changed one replica at a time.")] = 250
    master_ms: Annotated[int, _within(
        10, 600_000, "How long the master relies on that lease: shorter, so that each clock's rate may be off by "
        "2.5 %.")] = 225
    patience_ms: Annotated[int, _within(
        1, LEASE_MS_MAX, "How long the master may be silent before others replace it; `replica_ms` if that is longer. "
        "A master that hears from no majority resigns after twice this time.",
    )] = field(name="election_timeout_ms", default=600)
    beat_ms: Annotated[int, _within(
        1, 60_000, "The heartbeat interval; at most half of `master_ms`.")] = field(name="heartbeat_ms", default=25)
    election_ms: Annotated[int, _within(
        1, 600_000, "The longest random delay before a replica asks for votes after a start, or asks again.",
    )] = field(name="election_jitter_ms", default=200)
    boost_ms: Annotated[int, _within(
        1_000, 86_400_000, "How often the master takes a higher sequence number (PML 5.2), so that a number promised "
        "elsewhere does not depose it.")] = 300_000
    probe: Annotated[bool, Meta(
        description="Replace a master already after `replica_ms` if its machine acknowledges no packet, as after a "
        "power loss. Then a network or a virtual machine that stalls for that long causes an election, too.")] = False


class _Cell(Struct, frozen=True):
    """The table `[cell]` as written in the file."""

    name: Annotated[Name, Meta(description="Shown in INFO and `status`: letters, digits, `.`, `_`, `-`.")]
    id: Annotated[int | str, Meta(
        description="A random integer or hexadecimal string, 1 to 2^64-1. Connections and files of a cell with another "
        "id are refused.")]
    fsync: Annotated[str, Meta(description='`"always"`, `"interval:MS"` (1 to 60000) or `"never"`.')] = "always"
    core: Annotated[Literal["cython", "python"] | None, Meta(
        description='`"cython"` or `"python"`. Without it FASTPAXOS_CORE decides, or else `"cython"`.')] = None
    redirect: Annotated[Literal["auto", "moved", "forward", "standalone"], Meta(
        description='What a follower does with requests. `"moved"` answers MOVED, `"forward"` forwards them, `"auto"` '
        "answers MOVED only to connections that sent CLUSTER, READONLY or READWRITE. Requests without keys, and reads "
        'after READONLY, never get MOVED. `"standalone"` forwards, and makes each replica '
        "[look like a single server](../develop/connect.md#looking-like-one-server).")] = "auto"
    reads: Annotated[Literal["lease", "quorum", "everywhere"], Meta(
        description='`"lease"`: the master answers reads alone while its lease lasts, which relies on clock rates. '
        '`"quorum"`: it first checks with a majority, which adds a round trip; for machines with unreliable clocks, or '
        "that may be paused and resumed as images. "
        '`"everywhere"`: like `"lease"`, and followers [answer reads](../develop/reads.md#reads-at-every-replica), too, but '
        "writes wait for all of them. It can be changed one replica at a time.")] = "lease"
    keyspace_events: Annotated[str, Meta(
        pattern=r"^[Ag$lshzxeKEtmdn]*$", extra={"expected": 'letters of `Ag$lshzxeKEtmdn` in quotes, such as "Ex"'},
        description="The [keyspace events](../develop/pubsub.md#keyspace-events) that a replica sends from its start: Redis's "
        "`notify-keyspace-events`.")] = ""
    align: Annotated[Literal[64, 4096], Meta(
        description="Log writes are padded to a multiple of this: 64, or 4096 for disks on which a power failure may "
        "destroy the sectors next to a write (some 512e disks). It may change between starts.")] = 64
    secret: Annotated[str | None, Meta(
        description="The file with the secret that peers prove to each other. Without it peers are not authenticated, "
        "and each start logs a warning.")] = None
    requirepass_file: Annotated[str | None, Meta(
        description="The file with the [password](../operate/security.md) of the default user, the same on every machine. Without "
        "it, whoever reaches the client or admin port can read and write everything.")] = None
    tls_dir: Annotated[str | None, Meta(
        description="The directory with the certificates for [TLS](../operate/tls.md), which all three ports then demand.")] = None
    tls_optional: Annotated[bool, Meta(
        description="Also accept connections without TLS, and dial peers that have none, while a running cell "
        "[turns it on](../operate/tls.md#turning-it-on-in-a-running-cell).")] = False
    tls_auth_clients: Annotated[bool, Meta(
        description="Demand a certificate of the CA at the client and admin ports, too.")] = False
    insecure: Annotated[bool, Meta(
        description="Allow listening beyond loopback although the cell lacks a password or a secret.")] = False
    bootstrap: Annotated[Literal["majority", "all"], Meta(
        description='Which replicas found a new cell. `"majority"`: any majority that was started with `--new`, which '
        'is then for the first start only. `"all"`: all of them, each with an empty directory, so `--new` may stay in '
        "the command line: a replica that lost its disk rebuilds.")] = "majority"
    listen: Annotated[str, Meta(
        description='Where replicas [listen](#listening), on the ports that they announce: `"auto"`, `"*"` for all '
        "interfaces, or hosts with commas.")] = "auto"
    sentinel_name: Annotated[Name, Meta(
        description="The name of the master for [clients in Sentinel mode](../develop/connect.md#sentinel-mode).",
    )] = _SENTINEL_NAME
    cluster: Annotated[bool, Meta(
        description="Serve no keys until the cell is in a [cluster](../operate/cluster.md), so that one which has lost its data "
        "does not pass for a single cell with all slots.")] = False
    prefer: Annotated[Name | None, Meta(
        description="The replica to which the master hands over once that has been well for 30 s, unless slots are "
        "moving. It spreads the masters of a cluster over the machines.")] = None
    cells_per_machine: Annotated[int, _within(
        1, CELLS_MAX, "How many cells share each machine: the default memory limits are divided by it.")] = 1
    sentinel_public: Annotated[bool, Meta(
        description="Answer SENTINEL without a password, for [clients that send none](../develop/connect.md#sentinel-mode).",
    )] = False
    unixsocket: Annotated[str | None, Meta(
        description="The path of a [Unix socket](../develop/connect.md#a-unix-socket) for clients, in which `{name}` and `{port}` "
        "stand for the replica's name and client port.")] = None
    unixsocketperm: Annotated[str, Meta(
        pattern=r"\A(0o?)?[67][0-7]{2}\Z", extra={"expected": 'an octal mode from "600" to "777" in quotes'},
        description='Who may connect to it: `"600"` the replica\'s user, `"660"` also its group, `"666"` all.')] = "600"


class _Replica(Struct, frozen=True):
    """One `[[replica]]` table as written in the file."""

    name: Annotated[Name, Meta(description="Unique in the cell: letters, digits, `.`, `_`, `-`.")]
    client: Annotated[str, Meta(description="`host:port` to which clients connect, as in MOVED (IPv6: `[::1]:7001`).")]
    peer: Annotated[str, Meta(description="`host:port` for the other replicas.")]
    admin: Annotated[str, Meta(description="`host:port` for admin HTTP.")]
    data: Annotated[str, Meta(
        description="The data directory, relative to this file. Replicas on different hosts may use the same path.")]
    listen_client: Annotated[str | None, Meta(
        description="`host[:port]` on which it listens for clients, in place of `[cell] listen`; `*` is all "
        "interfaces.")] = None
    listen_peer: Annotated[str | None, Meta(description="The same for the other replicas.")] = None
    listen_admin: Annotated[str | None, Meta(description="The same for admin HTTP.")] = None


TABLES: dict[str, type[Struct]] = {"[cell]": _Cell, "[[replica]]": _Replica, "[limits]": Limits, "[lease]": Lease}
# The table in which each key belongs.
HOMES = {
    key: table
    for table, kind in reversed(TABLES.items())
    for key in (*kind.__struct_fields__, *kind.__struct_encode_fields__)
}
