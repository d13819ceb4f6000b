"""The cell's configuration: one TOML file for all of its replicas.

Every error in it raises a `ConfigError`, whose text is one line that names the file, the place and the remedy.
settings.py has the rows of all keys, and environment.py lets variables replace their values.
"""

import os
import re
import tomllib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from ..interfaces import Config
from ..peers.handshake import Terms, handshake_key, table_hash_seed
from ..peers.seats import Seat
from ..peers.secret import Secret
from ..spec.eviction import POLICIES
from ..spec.formats import VOTER
from ..spec.limits import MEMBER_TEXT_BYTES_MAX, REPLICAS_MAX, REQUEST_SLACK, SLOTS, VALUE_BYTES_MAX
from ..spec.operations import SCRIPT_COST_MAX
from ..text import Address, InputError, did_you_mean, parse_address, read_text
from ..text.hosts import ANY, is_loopback, is_unspecified, parse_endpoint, split_list
from ..text.toml import CONFIDENTIAL, check_keys, convert, explain, read_toml
from .fsync import FsyncPolicy, parse_fsync
from .logins import configured_login
from .memory import LARGE_VALUES_BYTES, memory_bytes
from .rows import OLD_KEYS, Machine, Setting
from .settings import (
    BY_NAME,
    HOMES,
    LARGE_ELECTION_TIMEOUT_MS,
    LEASE_MS_MAX,
    ROLES,
    SENTINEL_NAME,
    SETTINGS,
    TABLES,
    CellTable,
    RedisTable,
    ReplicaTable,
)
from .settings import Lease as Lease
from .settings import Limits as Limits

FILE_BYTES_MAX = 1 << 20  # of a configuration
# A generous bound on the rate error of a clock, in either direction. The master's lease by the slowest clock must be
# shorter than the replicas' lease by the fastest one, or two masters could serve.
DRIFT_PERMILLE = 25
DIGITS = r"\s*(0x)?[0-9A-Fa-f]{32,}\s*"  # a secret in the place of the name of its file

UNPROTECTED = (
    "is open to other machines and there is no authentication; [cell] insecure = true allows it. To be safe, give the "
    "cell both a password (requirepass_file) and a secret"
)

READS = {"lease": False, "quorum": True, "everywhere": False}
REDIRECTS = {"auto": 0, "moved": 1, "forward": 2, "standalone": 2}


ConfigError = InputError  # the configuration can't be used


@dataclass(frozen=True, slots=True)
class ReplicaConfig:
    """A member of the cell; its id is its place in the file, from 1, until the log has changed the members."""

    id: int
    name: str
    client: Address
    peer: Address
    admin: Address
    data: Path  # absolute; no other replica on its host uses it
    listen: Mapping[str, tuple[Address, ...]] = field(default_factory=dict, hash=False)  # by role; absent: "auto"
    standing: int = VOTER
    witness: bool = False

    def __post_init__(self) -> None:
        """Raise ConfigError for names that are too long for the log."""
        if len(self.text().encode()) > MEMBER_TEXT_BYTES_MAX:
            raise ConfigError(f"the addresses of {self.name!r} are longer than {MEMBER_TEXT_BYTES_MAX} bytes")

    def text(self) -> str:
        """Return this replica's entry in the log's member list: its name, and its three addresses."""
        return f"{self.name} {self.client} {self.peer} {self.admin}"

    def seat(self) -> Seat:
        """Return this replica as a host knows it."""
        return Seat(self.id, self.name, str(self.client), str(self.peer), str(self.admin), self.standing)


@dataclass(frozen=True, slots=True)
class CellConfig:
    """The whole file, validated. `members.with_seats` replaces the file's replicas by those of the log."""

    path: Path
    name: str
    id: int  # u64, never 0; the seed of every checksum
    replicas: tuple[ReplicaConfig, ...]
    fsync: FsyncPolicy
    core: str | None  # "cython", "python", or None: FASTPAXOS_CORE decides
    redirect: str  # a key of REDIRECTS
    reads: str = "quorum"  # a key of READS
    align: int = 64  # write groups of the log begin at multiples of this
    secret: Path | None = None  # file with the secret, absolute
    limits: Limits = Limits()
    lease: Lease = Lease()
    bootstrap: str = "all"  # or "majority": the replicas that must be blank and running to found the cell
    insecure: bool = True  # replicas may listen beyond loopback; a file has to say so
    secret_value: bytes | None = field(default=None, repr=False)  # from the environment, in place of a file
    secret_setting: str = "[cell] secret"  # what named the file, for errors
    is_managed: bool = False  # the replicas are those of the log: there may be learners, and gaps between the ids
    password_file: Path | None = None  # absolute
    password: bytes | None = field(default=None, repr=False)  # of the default user: from that file, or the environment
    tls_dir: Path | None = None  # absolute
    tls_optional: bool = False
    tls_auth_clients: bool = False
    keyspace_events: str = ""
    sentinel_name: str = SENTINEL_NAME
    cluster: bool = False
    prefer: str | None = None
    cells_per_machine: int = 1
    sentinel_public: bool = False
    unixsocket: Path | None = None  # absolute; see `socket_of`
    unixsocketperm: int = 0o600
    redis: RedisTable = RedisTable()
    tls_cert_file: Path | None = None  # absolute
    tls_key_file: Path | None = None  # absolute
    is_provisioned: bool = False  # it states `bootstrap = "all"`, as `init` does, which also makes the secret

    @property
    def may_be_public(self) -> bool:
        """Whether replicas may listen beyond loopback: both clients and peers are authenticated, or `insecure`."""
        return self.insecure or bool((self.password_file or self.password) and (self.secret or self.secret_value))

    @property
    def founders(self) -> tuple[str, ...]:
        """The replicas whose empty disks found a cell with `--new`; none if the file has asked for a greater risk."""
        return tuple(replica.name for replica in self.replicas) if self.bootstrap == "all" else ()

    @property
    def is_standalone(self) -> bool:
        """Whether each replica shows itself to clients as a single server, not as a node of a cluster."""
        return self.redirect == "standalone"

    @property
    def quorum(self) -> int:
        """The number of replicas in a majority."""
        return len(self.voters) // 2 + 1

    @property
    def voters(self) -> tuple[ReplicaConfig, ...]:
        """The replicas without the learners."""
        return tuple(replica for replica in self.replicas if replica.seat().is_voter)

    @property
    def full_replicas(self) -> tuple[ReplicaConfig, ...]:
        """The replicas without the witnesses: those that serve clients."""
        return tuple(replica for replica in self.replicas if not replica.witness)

    def value_of(self, setting: Setting) -> Any:
        """Return the value of a setting that is not one of `[[replica]]`."""
        if setting.table == "cell":
            return getattr(self, setting.use.attribute or setting.key)
        return getattr(getattr(self, setting.table), setting.field.name)

    def computed(self, setting: Setting, name: str, memory: int) -> int:
        """Return a setting whose 0 stands for a computed default, for the replica `name` on a machine with `memory`."""
        assert setting.use.computed is not None
        return int(self.value_of(setting)) or setting.use.computed(machine_of(self, name, memory))

    def socket_of(self, replica: ReplicaConfig) -> str:
        """Return the path of a replica's Unix socket, or "" if it has none."""
        return str(self.unixsocket or "").replace("{name}", replica.name).replace("{port}", str(replica.client.port))

    def by_id(self, id: int) -> ReplicaConfig | None:
        """Return the member with that id, if there is one. A core that catches up may name one that has gone."""
        return next((replica for replica in self.replicas if replica.id == id), None)

    def name_of(self, id: int) -> str:
        """Return the name of a member, or "#" and the id of one that has gone."""
        return replica.name if (replica := self.by_id(id)) else f"#{id}"

    def replica(self, name: str) -> ReplicaConfig:
        """Return the member of that name. Raises ConfigError if it does not exist."""
        for replica in self.replicas:
            if replica.name == name:
                return replica
        names = [replica.name for replica in self.replicas]
        raise ConfigError(f"{self.path}: no replica is called {name!r}{did_you_mean(name, names)}")


def config_file_text(path: Path) -> str:
    """Return the text of a configuration, whatever its encoding, with LF as line end. Raises ConfigError."""
    return re.sub("\r\n?", "\n", read_text(path, FILE_BYTES_MAX))


def load_config(path: str | Path) -> CellConfig:
    """Read and validate the file. Raises ConfigError."""
    path = Path(path)
    tables = read_tables(path)
    try:
        return config_of(tables, path)
    except ConfigError as error:
        raise ConfigError(f"{path}: {error}") from None


def read_tables(path: Path) -> dict[str, Any]:
    """Return the tables of the file as they are written. Raises ConfigError."""
    text = config_file_text(path)
    try:
        return read_toml(text)
    except tomllib.TOMLDecodeError as error:
        raise ConfigError(f"{path}: {explain(error, text)}") from None
    except ConfigError as error:
        raise ConfigError(f"{path}: {error}") from None


def parse_config(text: str, path: Path) -> CellConfig:
    """Parse the configuration in `text`; relative paths in it start at the directory of `path`.

    Raises tomllib.TOMLDecodeError, or ConfigError without the name of the file.
    """
    return config_of(read_toml(text), path)


def config_of(
    data: dict[str, Any], path: Path, secret: bytes | None = None, password: bytes | None = None
) -> CellConfig:
    """Validate the tables of the file `path`, with values from the environment. Raises ConfigError without its name."""
    check_keys(data, [title.strip("[]") for title in TABLES], "the file", HOMES)
    cell = convert(data.get("cell", {}), CellTable, "[cell]", HOMES)
    rows = data.get("replica", [])
    if isinstance(rows, dict):
        raise ConfigError("`[replica]` needs two pairs of brackets: [[replica]]")
    if not isinstance(rows, list) or not 1 <= len(rows) <= REPLICAS_MAX:
        raise ConfigError(f"a cell has 1 to {REPLICAS_MAX} [[replica]] tables")
    base = path.absolute().parent
    # If a directory has a $ in its name here, those of other machines have one, too: they need no variable.
    paths = [str(row.get("data")) for row in rows if isinstance(row, dict)]
    lenient = any("$" in each and "\0" not in each and os.path.lexists(base / os.path.expanduser(each))
                  for each in paths)
    replicas = tuple(parse_replica(row, number, base, lenient, cell.listen) for number, row in enumerate(rows, 1))
    check_distinct(replicas)
    check_witnesses(replicas, cell.prefer)
    has_both = (secret or cell.secret) and (password or cell.requirepass_file)
    check_reachable(replicas, cell.insecure or bool(has_both))
    if cell.cluster and cell.redirect == "standalone":
        raise ConfigError('[cell] cluster: a cell with redirect = "standalone" can\'t be in a cluster')
    password_file = cell.requirepass_file
    lease, limits = parse_lease(data.get("lease", {})), parse_limits(data.get("limits", {}))
    if limits.takes_large and not _has(data.get("lease", {}), "election_timeout_ms"):
        lease = replace(lease, election_timeout_ms=LARGE_ELECTION_TIMEOUT_MS)
    parsed: dict[str, Any] = {
        "id": parse_cell_id(cell.id),
        "fsync": parse_fsync(cell.fsync),
        "unixsocket": parse_socket(cell.unixsocket, base) if cell.unixsocket else None,
        "unixsocketperm": int(cell.unixsocketperm, 8),
        "secret": None if cell.secret is None else parse_secret(cell.secret, base),
        "limits": limits,
        "is_provisioned": data["cell"].get("bootstrap") == "all",
        "password_file": None if password_file is None else parse_path(
            password_file, "file", "[cell] requirepass_file", base),
        "tls_dir": parse_tls(cell, base),
        **{key: parse_path(text, "file", f"[cell] {key}", base) if (text := getattr(cell, key)) is not None else None
           for key in ("tls_cert_file", "tls_key_file")},
    }
    as_written = {each.name: getattr(cell, each.name) for each in fields(CellConfig) if hasattr(cell, each.name)}
    return CellConfig(
        path=path.absolute(), replicas=replicas, lease=lease, secret_value=secret, password=password,
        redis=parse_redis(data.get("redis", {}), parsed["limits"]), **as_written | parsed)


def parse_redis(table: Any, limits: Limits) -> RedisTable:
    """Return the table `[redis]`, with its texts in the form that CONFIG GET shows. Raises ConfigError."""
    redis = convert(table, RedisTable, "[redis]", HOMES)
    for setting in SETTINGS:
        if setting.table == "redis" and isinstance(text := getattr(redis, setting.field.name), str):
            try:
                redis = replace(redis, **{setting.field.name: setting.parse(text)})
            except ValueError as error:
                raise ConfigError(f"[redis] {setting.key}: {error}") from None
    if POLICIES[redis.maxmemory_policy] and not limits.memory_bytes_max:
        raise ConfigError(
            "[redis] maxmemory-policy: eviction needs [limits] memory_bytes_max, with the same value for all replicas")
    return redis


def parse_tls(cell: CellTable, base: Path) -> Path | None:
    """Return the directory of the certificates. Raises ConfigError for settings that would only seem to protect."""
    if cell.tls_auth_clients and cell.tls_optional:
        raise ConfigError("[cell] tls_auth_clients: with tls_optional, clients could do without a certificate")
    if cell.tls_key_file and not cell.tls_cert_file:
        raise ConfigError("[cell] tls_key_file: it needs tls_cert_file")
    if cell.tls_cert_file and cell.tls_dir is None:
        raise ConfigError("[cell] tls_cert_file: it needs tls_dir for the peers, which `fastpaxos-live cert` fills")
    if cell.tls_dir is not None:
        return parse_path(cell.tls_dir, "directory", "[cell] tls_dir", base)
    if cell.tls_auth_clients or cell.tls_optional:
        raise ConfigError(f"[cell] {'tls_optional' if cell.tls_optional else 'tls_auth_clients'}: it needs tls_dir")
    return None


def parse_socket(text: str, base: Path, where: str = "[cell] unixsocket") -> Path:
    """Return the path of the Unix socket, which may be written as a client's URL. Raises ConfigError."""
    if other := re.search(r"(?<!\$)\{(?!name\}|port\})\w*\}", text):
        raise ConfigError(f"{where}: expected {{name}} or {{port}}, not {other[0]}")
    return parse_path(re.sub(r"\Aunix:(//)?", "", text.strip()), "file", where, base)


def parse_cell_id(value: int | str) -> int:
    try:
        number = value if isinstance(value, int) else int(value, 16)
    except ValueError:
        number = 0
    if not 0 < number < 1 << 64:
        shown = "the value" if CONFIDENTIAL.search(str(value)) else repr(value)  # the secret is hexadecimal, too
        raise ConfigError(f"[cell] id: {shown} is not an integer or hexadecimal, 1 to 2**64-1")
    return number


def parse_path(text: str, what: str, where: str, base: Path, lenient: bool = False) -> Path:
    """Return an absolute path. `lenient`: one with a variable that is not set stays as it is. Raises ConfigError."""
    if not text:
        raise ConfigError(f"{where}: the name of a {what} is missing")
    if "\0" in text:
        raise ConfigError(f"{where}: {_shown(text, where)} is not a valid {what} name")
    try:
        literal = base / Path(text).expanduser()
        # A replica whose directory has a $ in its name must find its data again.
        if "$" not in text or os.path.lexists(literal):
            return literal
        return base / Path(expand_variables(text, where)).expanduser()
    except ConfigError:
        if lenient:
            return literal
        raise
    except RuntimeError:
        raise ConfigError(f"{where}: there is no home directory for {_shown(text, where)}") from None


def _may_be_password(where: str) -> bool:
    # It may have been given in the place of its file.
    return "requirepass" in where.lower()


def _shown(text: str, where: str) -> str:
    return "the value" if _may_be_password(where) else repr(text)


def expand_variables(text: str, where: str) -> str:
    """Replace $NAME and ${NAME} from the environment, and $$ by $. Raises ConfigError."""
    def value(found: re.Match[str]) -> str:
        if found[0] == "$$":
            return "$"
        name = found[1] or found[2]
        if not name or not os.environ.get(name):
            # The name may be the end of a password, unless a path begins with it.
            is_path = found.start() == 0 and text[found.end() :].startswith("/")
            variable = f"the variable ${name}" if is_path or not _may_be_password(where) else "a variable in it"
            problem = f"{variable} is not set" if name else "expected $NAME or ${NAME}"
            raise ConfigError(f"{where}: {_shown(text, where)}: {problem}; $$ is a dollar sign")
        return os.environ[name]

    return re.sub(r"\$(?:\$|(\w+)|\{(\w+)\}|(?=\{))", value, text)


def parse_secret(text: str, base: Path) -> Path:
    """Return the file of the secret. Raises ConfigError, which does not quote a secret."""
    if re.fullmatch(DIGITS, text) and not os.path.lexists(base / text):
        raise ConfigError(
            "[cell] secret: this names a file, and does not hold the secret: put the digits into a file with mode 600"
        )
    return parse_path(text, "file", "[cell] secret", base)


def parse_replica(row: Any, number: int, base: Path, lenient: bool = False, listen: str = "auto") -> ReplicaConfig:
    where = f"[[replica]] {number}"
    entry = convert(row, ReplicaTable, where, HOMES)
    addresses = {}
    for key in ROLES:
        try:
            addresses[key] = parse_address(getattr(entry, key))
        except ConfigError as error:
            raise ConfigError(f"{where} {key}: {error}") from None
    data = parse_path(entry.data, "directory", f"{where} data", base, lenient)
    listening = {}
    for role, announced in addresses.items():
        if (own := getattr(entry, f"listen_{role}")) is not None:
            found = parse_listen(own, announced.port, f"{where} listen_{role}", with_ports=True)
        else:
            found = parse_listen(listen, announced.port, "[cell] listen", with_ports=False)
        if found:
            listening[role] = found
    return ReplicaConfig(
        id=number, name=entry.name, data=data, listen=listening, standing=VOTER, witness=entry.witness, **addresses)


def parse_listen(text: str, port: int, where: str, *, with_ports: bool) -> tuple[Address, ...]:
    """Return the addresses to listen on, with `port` by default; none for "auto". Raises ConfigError."""
    if text.strip().lower() == "auto":
        return ()
    try:
        found = [parse_endpoint(part, wildcards=True) for part in split_list(text)]
    except ConfigError as error:
        raise ConfigError(f"{where}: {error}") from None
    if not found:
        raise ConfigError(f'{where}: expected "auto", "{ANY}" or a host')
    if not with_ports and any(given for _, given in found):
        raise ConfigError(f"{where}: expected no port; listen_client, listen_peer and listen_admin take one")
    return tuple(dict.fromkeys(Address(host, given or port) for host, given in found))


def places(replicas: tuple[ReplicaConfig, ...]) -> Iterator[tuple[str, object]]:
    """Yield each value that must be unique in the cell, with its name for the error line."""
    for replica in replicas:
        yield f"name of replica {replica.id}", replica.name
        yield f"client of {replica.name!r}", replica.client
        yield f"peer of {replica.name!r}", replica.peer
        yield f"admin of {replica.name!r}", replica.admin
        # Machines usually have the same path. If two hosts are one machine after all, the directory's lock protects it.
        host = "localhost" if replica.peer.host in ("127.0.0.1", "::1") else replica.peer.host
        yield f"data of {replica.name!r}", f"{replica.data} on {host}"


def check_distinct(replicas: tuple[ReplicaConfig, ...]) -> None:
    seen: dict[object, str] = {}
    for place, value in places(replicas):
        if value in seen:
            raise ConfigError(f"{place} is the same as {seen[value]}: {value}")
        seen[value] = place


def check_witnesses(replicas: tuple[ReplicaConfig, ...], prefer: str | None) -> None:
    names = [replica.name for replica in replicas if replica.witness]
    if 2 * len(names) > len(replicas):
        raise ConfigError(
            f"witnesses must be fewer than a majority, since each majority needs a replica with the keys: at most "
            f"{len(replicas) // 2} of {len(replicas)} can be one, not {' and '.join(names)}")
    if prefer in names:
        raise ConfigError(f"[cell] prefer: {prefer} is a witness, which never leads")


def check_reachable(replicas: tuple[ReplicaConfig, ...], insecure: bool) -> None:
    """Check that replicas listen on loopback unless `insecure` allows more."""
    for replica in replicas:
        for key in ROLES:
            address: Address = getattr(replica, key)
            if is_unspecified(address.host):
                raise ConfigError(
                    f"{key} of {replica.name!r}: {address} is a wildcard, which others can't connect to: give the "
                    f'name or address of its machine; [cell] listen = "{ANY}" listens on all interfaces'
                )
            for bound in replica.listen.get(key, (address,)):
                if not insecure and not is_loopback(bound.host):
                    raise ConfigError(f"{key} of {replica.name!r}: {bound} {UNPROTECTED}")


def _has(table: dict[str, Any], key: str) -> bool:
    return key in table or OLD_KEYS[key] in table


def parse_limits(table: Any) -> Limits:
    """Return the table `[limits]`. Raises ConfigError.

    Whoever sets `retention_s` has chosen how long deleted data stays, and gets no undo files unasked.
    """
    limits = convert(table, Limits, "[limits]", HOMES, OLD_KEYS)
    if "value_bytes_max" not in table and memory_bytes() < LARGE_VALUES_BYTES:
        limits = replace(limits, value_bytes_max=VALUE_BYTES_MAX)
    return replace(limits, undo_s=0) if _has(table, "retention_s") and "undo_s" not in table else limits


def parse_lease(table: Any) -> Lease:
    """Return the table `[lease]`. Raises ConfigError.

    A time that is not given has its default if that fits the given ones. Otherwise it follows from them, in the
    proportion of the defaults.
    """
    lease, defaults = convert(table, Lease, "[lease]", HOMES, OLD_KEYS), Lease()
    has_heartbeat = _has(table, "heartbeat_ms")
    if "master_ms" not in table:
        shortest_ms = 2 * lease.heartbeat_ms if has_heartbeat else 0
        master_ms = defaults.master_ms
        if master_ms > longest_master_ms(lease.replica_ms):
            master_ms = lease.replica_ms * defaults.master_ms // defaults.replica_ms
        master_ms = max(master_ms, shortest_ms)
        if "replica_ms" in table:
            master_ms = min(master_ms, longest_master_ms(lease.replica_ms))
        lease = replace(lease, master_ms=master_ms)
    if "replica_ms" not in table and lease.master_ms > longest_master_ms(lease.replica_ms):
        replica_ms = lease.master_ms * defaults.replica_ms // defaults.master_ms
        lease = replace(lease, replica_ms=min(replica_ms, LEASE_MS_MAX))
    if not has_heartbeat and 2 * lease.heartbeat_ms > lease.master_ms:
        lease = replace(lease, heartbeat_ms=lease.master_ms * defaults.heartbeat_ms // defaults.master_ms)
    check_lease(lease)
    return lease


def longest_master_ms(replica_ms: int) -> int:
    """Return how long a master may rely on a lease of that length."""
    return replica_ms * (1000 - DRIFT_PERMILLE) // (1000 + DRIFT_PERMILLE)


def check_lease(lease: Lease) -> None:
    longest_ms = longest_master_ms(lease.replica_ms)
    if lease.master_ms > longest_ms:
        raise ConfigError(
            f"[lease] master_ms: {lease.master_ms} is too close to replica_ms "
            f"({lease.replica_ms}) for clocks that drift: at most {longest_ms}"
        )
    if lease.heartbeat_ms * 2 > lease.master_ms:
        raise ConfigError(
            f"[lease] heartbeat_ms: {lease.heartbeat_ms} must be at most half of master_ms "
            f"({lease.master_ms}), or one lost heartbeat ends the lease"
        )


def cell_terms(cell: CellConfig, secret: bytes | None) -> Terms:
    """Return the terms that two replicas must share to accept each other's connections."""
    settings = {
        "fsync": str(cell.fsync),
        "slots": str(SLOTS),
        "drift_permille": str(DRIFT_PERMILLE),
        "member_text": str(MEMBER_TEXT_BYTES_MAX),  # the limit for an entry that lists the members
    }
    names = tuple(replica.name for replica in cell.replicas)
    other_key = None if secret is None else Secret.of(secret).other_key
    return Terms(cell.id, names, handshake_key(cell.id, secret), settings, cell.bootstrap == "all", other_key)


def machine_of(cell: CellConfig, name: str, memory: int) -> Machine:
    """Return the machine of the replica `name`, which has that much memory."""
    host = cell.replica(name).peer.host
    neighbours = [
        other.name for other in cell.replicas
        if other.peer.host == host or is_loopback(other.peer.host) and is_loopback(host)
    ]  # fmt: skip
    return Machine(memory, len(neighbours), cell.cells_per_machine)


def replica_config(
    cell: CellConfig, name: str, seed: int, incarnation: int = 1, secret: bytes | None = None
) -> Config:
    """Return all settings of the replica `name` in the form that the cores take.

    `seed` (u64) decides everything random in the replica. `incarnation` comes from its data directory, `secret` is the
    cell's. Raises ConfigError if there is no such replica.
    """
    by_id = [cell.by_id(id) for id in range(1, cell.replicas[-1].id + 1)]
    return Config(
        cell_id=cell.id,
        replica=cell.replica(name).id,
        replicas=len(by_id),
        incarnation=incarnation,
        seed=seed,
        align=cell.align,
        hash_seed=table_hash_seed(cell.id, secret),
        # As Redis writes addresses in MOVED: an IPv6 address has no brackets.
        clients=[f"{each.client.host}:{each.client.port}" if each else "" for each in by_id],
        texts=[each.text() if each else "" for each in by_id],
        lease_us=cell.lease.replica_ms * 1000,
        lease_master_us=cell.lease.master_ms * 1000,
        beat_us=cell.lease.heartbeat_ms * 1000,
        boost_us=cell.lease.boost_ms * 1000,
        patience_us=cell.lease.election_timeout_ms * 1000,
        election_us=cell.lease.election_jitter_ms * 1000,
        window=cell.limits.window,
        batch_bytes=cell.limits.batch_bytes,
        batch_requests=cell.limits.batch_requests,
        value_bytes_max=cell.limits.value_bytes_max,
        request_bytes_max=max(cell.limits.request_bytes_max, cell.limits.value_bytes_max + REQUEST_SLACK),
        client_bytes_max=cell.limits.client_bytes_max,
        clients_bytes_max=cell.computed(BY_NAME["maxmemory-clients"], name, memory_bytes()),
        memory_bytes_max=cell.computed(BY_NAME["maxmemory"], name, memory_bytes()),
        feed_bytes=cell.limits.feed_bytes,
        wait_master_us=cell.limits.wait_master_ms * 1000,
        write_timeout_us=cell.limits.write_timeout_ms * 1000,
        wait_majority_us=cell.limits.wait_majority_ms * 1000,
        step_cost_max=max(SCRIPT_COST_MAX, cell.lease.election_timeout_ms * 1_000_000 // 6),
        busy_us_max=cell.limits.busy_ms * 1000,
        redirect=REDIRECTS[cell.redirect],
        login=configured_login(cell.password),
        quorum_reads=READS[cell.reads],
        sub_leases=cell.reads == "everywhere",
        needs_map=cell.cluster,
    )
