"""CONFIG GET and SET: the cell's settings under the names that Redis's clients ask for."""

import re
from collections.abc import Callable
from time import time_ns
from typing import NamedTuple, get_type_hints

from ..._api import ReplicaDriver
from ...config.cell import CellConfig, ReplicaConfig, parse_fsync
from ...config.memory import SHARE, memory_bytes
from ...config.settings import Limits
from ...host.pushes.hub import Hub
from ...host.pushes.keyspace import normalized
from ...host.pushes.outlets import SUBSCRIBER_LIMIT, BufferLimit
from ...host.pushes.tracking import KEYS_MAX
from ...host.settings import ALWAYS, BATCH_BYTES, FSYNC_POLICY, WINDOW, LogTuning, logged_fsync
from ...spec.eviction import POLICIES
from ...spec.limits import DATABASES_MAX, INSTANCE_MAX
from ...text import InputError
from ...text.toml import value_of_text
from .arguments import parse_integer
from .reply import CommandError, encode_text

FSYNC = {"always": "always", "interval": "everysec", "never": "no"}  # the nearest policies of Redis, safest first
INTEGER_MAX, INT_MAX = (1 << 63) - 1, (1 << 31) - 1
UNITS = {"": 1, "b": 1, "k": 1000, "kb": 1 << 10, "m": 1000**2, "mb": 1 << 20, "g": 1000**3, "gb": 1 << 30}
_POLICY = "maxmemory-policy"
BUFFERS = "client-output-buffer-limit"
BUFFER_LIMITS = "normal 0 0 0 slave 268435456 67108864 60 pubsub {} {} {}".format(*SUBSCRIBER_LIMIT)  # only pubsub acts
IS_IMMUTABLE = "can't set immutable config"
OBEYS = "obey_appendfsync"  # the operator lets CONFIG SET change the fsync policy
OBEYS_GENERATION = "obey_generation"  # of the cell, when its operator set `obey_appendfsync`
HAS_MAXMEMORY = "has_maxmemory"  # in the log: that limit holds also without eviction. Level 3 may have left a stale one
PERCENTILES_MAX = 16  # INFO computes each for each command
CLIENTS_BYTES_MIN = 128 << 10  # as in Redis, a lower `maxmemory-clients` counts as this


class Setting(NamedTuple):
    """A setting that can be changed while the replica runs."""

    initial: str  # its value at the start
    read: Callable[[str], str]
    """Returns a new value as CONFIG GET shows it. Raises ValueError with the reason if there is no such value."""


class Row(NamedTuple):
    """A setting, as FPL.CONFIG GET returns it."""

    name: str
    value: str
    source: str  # "cell", "file", "default", or "replica" for a CONFIG SET that the cell's level has kept there
    own: str  # the value at this replica after a reset


def _within(number: int, least: int, most: int) -> str:
    if not least <= number <= most:
        raise ValueError(f"argument must be between {least} and {most} inclusive")
    return str(number)


def _integer(initial: int, least: int = 0, most: int = INTEGER_MAX) -> Setting:
    def read(value: str) -> str:
        number = parse_integer(encode_text(value))
        if number is None:
            raise ValueError("argument couldn't be parsed into an integer")
        return _within(number, least, most)

    return Setting(str(initial), read)


def _memory(initial: int, most: int = INTEGER_MAX, least: int = 0) -> Setting:
    def read(value: str) -> str:  # such as 100mb
        found = re.fullmatch(r"([0-9]{0,19})([a-z]{0,2})", value.lower())
        unit = UNITS.get(found[2]) if found else None
        if found is None or unit is None:
            raise ValueError("argument must be a memory value")
        return _within(int(found[1] or "0") * unit, least, most)

    return Setting(str(initial), read)


def _flag(initial: str) -> Setting:
    def read(value: str) -> str:
        if value.lower() not in ("yes", "no"):
            raise ValueError("argument must be 'yes' or 'no'")
        return value.lower()

    return Setting(initial, read)


def _choice(initial: str, *known: str) -> Setting:
    def read(value: str) -> str:
        if value.lower() not in known:
            raise ValueError(f"argument(s) must be one of the following: {', '.join(known)}")
        return value.lower()

    return Setting(initial, read)


def _save(value: str) -> str:
    # Pairs of seconds and changes, or nothing.
    numbers = [int(word) if re.fullmatch("[0-9]{1,9}", word) else -1 for word in value.split(" ") if value]
    if len(numbers) % 2 or -1 in numbers or 0 in numbers[::2]:
        raise ValueError("Invalid save parameters")
    return " ".join(map(str, numbers))


def _percentiles(value: str) -> str:
    words = value.split(" ") if value else []
    if not all(re.fullmatch(r"[-+]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+)?", word) for word in words):
        raise ValueError("Invalid latency-tracking-info-percentiles parameters")
    if not all(0 <= float(word) <= 100 for word in words):
        raise ValueError("latency-tracking-info-percentiles parameters should sit between [0.0,100.0]")
    if len(words) > PERCENTILES_MAX:
        raise ValueError(f"at most {PERCENTILES_MAX} percentiles")
    return " ".join(f"{float(word):f}".rstrip("0").rstrip(".") for word in words)


def _memory_or_percent(value: str) -> str:
    if re.fullmatch("[0-9]{1,18}%", value):
        if int(value[:-1]) > 100:
            raise ValueError("percentage argument must be less or equal to 100")
        return f"{int(value[:-1])}%" if int(value[:-1]) else "0"
    try:
        return _memory(0).read(value)
    except ValueError:
        raise ValueError("argument must be a memory or percent value") from None


def _followers(cell: CellConfig) -> Setting:
    # A write always needs a majority, so any number up to that holds.
    def read(value: str) -> str:
        if int(number := _integer(0, 0, INT_MAX).read(value)) >= cell.quorum:
            raise ValueError(IS_IMMUTABLE)
        return number

    return Setting("0", read)


def _policy(value: str) -> str:
    word = value.strip().lower()
    try:
        return str(parse_fsync("never" if word == "no" else word))
    except InputError as error:
        raise ValueError(str(error).rpartition("': ")[2]) from None


def _limit(key: str) -> Setting:
    # A key of `[limits]`, with the bounds and units that it has there.
    def read(value: str) -> str:
        try:
            return str(value_of_text(key, value, get_type_hints(Limits, include_extras=True)[key]))
        except InputError as error:
            raise ValueError(str(error)) from None

    return Setting("0", read)


def _buffer_limits(value: str, old: str) -> str:
    # Groups of a class, two sizes and seconds. Classes that are not named keep their old values.
    words, before = value.split(" "), old.split(" ")
    limits = {before[at]: before[at + 1 : at + 4] for at in range(0, len(before), 4)}
    if len(words) % 4:
        raise ValueError("Wrong number of arguments in buffer limit configuration.")
    for at in range(0, len(words), 4):
        kind = words[at].lower().replace("replica", "slave")
        if kind not in limits:
            raise ValueError("Invalid client class specified in buffer limit configuration.")
        try:
            limits[kind] = [*map(_memory(0).read, words[at + 1 : at + 3]), _integer(0).read(words[at + 3] or "0")]
        except ValueError:
            raise ValueError("Error in hard, soft or soft_seconds setting in buffer limit configuration.") from None
    return " ".join(word for kind, numbers in limits.items() for word in (kind, *numbers))


EFFECTIVE = {
    "notify-keyspace-events": Setting("", normalized),
    "tracking-table-max-keys": _integer(KEYS_MAX),
    "timeout": _integer(0, 0, INT_MAX),
    "tcp-keepalive": _integer(0, 0, 32767),  # initially that of the cell
    BATCH_BYTES: _limit(BATCH_BYTES),
    WINDOW: _limit(WINDOW),
    "maxmemory": _memory(0, INSTANCE_MAX),  # initially the limit that the replica has
    _POLICY: _choice("noeviction", *POLICIES),
    "maxmemory-clients": Setting("0", _memory_or_percent),
    "client-query-buffer-limit": _memory(0, least=1 << 20),  # initially that of the cell
    "latency-monitor-threshold": _integer(0),
    "latency-tracking": _flag("yes"),
    "latency-tracking-info-percentiles": Setting("50 99 99.9", _percentiles),
    "slowlog-log-slower-than": _integer(10000, -1),
    "slowlog-max-len": _integer(128),
}
ENCODINGS = {  # with the names that the core has for them (commands/encodings.py)
    "hash-max-listpack-entries": ("hash_entries", _integer(512)),
    "hash-max-listpack-value": ("hash_bytes", _memory(64)),
    "hll-sparse-max-bytes": ("hll_sparse_bytes", _memory(3000)),
    "list-max-listpack-size": ("list_size", _integer(-2, ~INT_MAX, INT_MAX)),
    "set-max-intset-entries": ("set_integers", _integer(512)),
    "set-max-listpack-entries": ("set_entries", _integer(128)),
    "set-max-listpack-value": ("set_bytes", _integer(64)),
    "stream-node-max-entries": ("stream_entries", _integer(100)),
    "zset-max-listpack-entries": ("zset_entries", _integer(128)),
    "zset-max-listpack-value": ("zset_bytes", _memory(64)),
}
EFFECTIVE |= {name: setting for name, (_, setting) in ENCODINGS.items()}
_LOGGED = frozenset({"notify-keyspace-events", _POLICY, "maxmemory", *ENCODINGS})
"""From LEVEL_SETTINGS on, these hold for the whole cell; see `_for_the_cell`."""
OF_OPERATOR = {FSYNC_POLICY: Setting(ALWAYS, _policy), OBEYS: _flag("no")}
"""Only FPL.CONFIG knows these, so that no program ends the durability of a cell unawares."""
OF_CELL = (
    *OF_OPERATOR, BATCH_BYTES, WINDOW, "maxmemory", _POLICY, "maxmemory-clients", "client-query-buffer-limit", BUFFERS,
    "timeout", "tcp-keepalive", "tracking-table-max-keys", "notify-keyspace-events", *ENCODINGS)
"""From LEVEL_CELL_SETTINGS on, these hold for the whole cell."""
IN_FILE = {
    "fsync": FSYNC_POLICY, "batch_bytes": BATCH_BYTES, "window": WINDOW, "memory_bytes_max": "maxmemory",
    "clients_bytes_max": "maxmemory-clients", "client_bytes_max": "client-query-buffer-limit",
    "tcp_keepalive_s": "tcp-keepalive", "keyspace_events": "notify-keyspace-events"}
"""Those that replace a key of the configuration, by that key."""
# Programs that were written for Redis change these, but they have no effect here. Each is about work that this program
# does in its own way, or about safety: a write is always in the log before its reply.
WITHOUT_EFFECT = {
    "list-compress-depth": _integer(0, 0, INT_MAX),
    "stream-node-max-bytes": _memory(4096),
    "acllog-max-len": _integer(128),
    "active-expire-effort": _integer(1, 1, 10),
    "activerehashing": _flag("yes"),
    "busy-reply-threshold": _integer(5000),
    "crash-log-enabled": _flag("yes"),
    "crash-memcheck-enabled": _flag("yes"),
    "dynamic-hz": _flag("yes"),
    "hz": _integer(10, 0, INT_MAX),
    "lazyfree-lazy-eviction": _flag("no"),
    "lazyfree-lazy-expire": _flag("no"),
    "lazyfree-lazy-server-del": _flag("no"),
    "lazyfree-lazy-user-del": _flag("no"),
    "lazyfree-lazy-user-flush": _flag("no"),
    "lfu-decay-time": _integer(1, 0, INT_MAX),
    "lfu-log-factor": _integer(10, 0, INT_MAX),
    "loglevel": _choice("notice", "debug", "verbose", "notice", "warning", "nothing"),
    "maxmemory-eviction-tenacity": _integer(10, 0, 100),
    "maxmemory-samples": _integer(5, 1, 64),
    "masterauth": Setting("", str),
    "masteruser": Setting("", str),
    "min-replicas-max-lag": _integer(10, 0, INT_MAX),
    "repl-backlog-size": _memory(1 << 20, least=1),
    "repl-backlog-ttl": _integer(3600),
    "repl-disable-tcp-nodelay": _flag("no"),
    "repl-diskless-load": _choice("disabled", "disabled", "on-empty-db", "swapdb"),
    "repl-diskless-sync": _flag("yes"),
    "repl-diskless-sync-delay": _integer(5, 0, INT_MAX),
    "repl-diskless-sync-max-replicas": _integer(0, 0, INT_MAX),
    "repl-ping-replica-period": _integer(10, 1, INT_MAX),
    "repl-timeout": _integer(60, 1, INT_MAX),
    "replica-lazy-flush": _flag("no"),
    "aof-rewrite-incremental-fsync": _flag("yes"),
    "aof-use-rdb-preamble": _flag("yes"),
    "appendonly": _flag("yes"),
    "auto-aof-rewrite-min-size": _memory(64 << 20),
    "auto-aof-rewrite-percentage": _integer(100, 0, INT_MAX),
    "key-load-delay": _integer(0, ~INT_MAX, INT_MAX),
    "no-appendfsync-on-rewrite": _flag("no"),
    "rdb-key-save-delay": _integer(0, ~INT_MAX, INT_MAX),
    "rdb-save-incremental-fsync": _flag("yes"),
    "rdbcompression": _flag("yes"),
    "sanitize-dump-payload": _choice("no", "no", "yes", "clients"),  # RESTORE always checks them
    "save": Setting("", _save),
    "stop-writes-on-bgsave-error": _flag("yes"),
}
OLD_NAMES = {name.replace("listpack", "ziplist"): name for name in ENCODINGS if re.match("(?!set).*listpack", name)}
OLD_NAMES |= {name.replace("replica-", "slave-"): name for name in WITHOUT_EFFECT if "replica-" in name}
OLD_NAMES["lua-time-limit"] = "busy-reply-threshold"
OLD_NAMES |= {f"min-slaves-{end}": f"min-replicas-{end}" for end in ("to-write", "max-lag")}
OLD_NAMES["slave-read-only"] = "replica-read-only"
IMMUTABLE = frozenset(  # settings that Redis itself can't change while it runs, also those that aren't shown here
    (
        "aclfile always-show-logo aof_rewrite_cpulist appenddirname appendfilename bgsave_cpulist bio_cpulist "
        "cluster-config-file cluster-enabled cluster-port daemonize databases disable-thp enable-debug-command "
        "enable-module-command enable-protected-configs io-threads io-threads-do-reads logfile pidfile rdbchecksum "
        "replicaof server_cpulist set-proc-title slaveof socket-mark-id supervised syslog-enabled syslog-facility "
        "syslog-ident tcp-backlog unixsocket unixsocketperm"
    ).split()
)


def has_limit(logged: dict[str, str]) -> bool:
    """Return whether the `maxmemory` among these logged settings holds."""
    return HAS_MAXMEMORY in logged or _evicts(logged)


def _evicts(settings: dict[str, str]) -> bool:
    return POLICIES.get(settings.get(_POLICY, ""), 0) > 0


def _for_the_cell(changed: dict[str, str], *settings: dict[str, str]) -> dict[str, str]:
    # With eviction the limit is one of them, or a failover to a smaller machine would delete keys. So it is in the
    # change that ends eviction, if `settings` are those before and after.
    names = _LOGGED if any(map(_evicts, settings)) else _LOGGED - {"maxmemory"}
    return {name: value for name, value in changed.items() if name in names}


class Settings:
    """The settings that CONFIG GET shows."""

    def __init__(self, cell: CellConfig, me: ReplicaConfig, replica: ReplicaDriver, hub: Hub | None = None) -> None:
        self._replica, self._hub = replica, hub
        self._logged: dict[str, str] = {}  # the values in the log, when they were last taken
        self.tuning: LogTuning | None = None  # that of a serving process
        self.of_operator = {FSYNC_POLICY: str(cell.fsync), OBEYS: "no"}
        self._mutable = {**EFFECTIVE, **WITHOUT_EFFECT}
        self._mutable["appendfsync"] = Setting(FSYNC[cell.fsync.kind], self._appendfsync)
        self._mutable[BUFFERS] = Setting(BUFFER_LIMITS, lambda value: _buffer_limits(value, self.values[BUFFERS]))
        self._mutable["min-replicas-to-write"] = _followers(cell)
        self._clients_bytes = cell.limits.clients_bytes_max or memory_bytes() // SHARE
        self.values: dict[str, str] = {
            "bind": me.client.host,
            "cluster-enabled": "no" if cell.is_standalone else "yes",
            "databases": str(DATABASES_MAX),
            "dir": str(me.data),
            "maxclients": str(cell.limits.clients_max),
            "port": str(me.client.port),
            "proto-max-bulk-len": str(cell.limits.value_bytes_max),
            "replica-read-only": "no" if cell.is_standalone else "yes",
            "replicaof": "",
            "requirepass": "",
            "slaveof": "",
            "unixsocket": cell.socket_of(me),
            "unixsocketperm": f"{cell.unixsocketperm:o}" if cell.unixsocket else "0",
        }
        self._change({name: setting.initial for name, setting in self._mutable.items()})
        self._change({"maxmemory": str(replica.memory()["limit"])})
        self._change({"notify-keyspace-events": normalized(cell.keyspace_events)})
        if hub is not None:
            hub.keyspace.choose(cell.keyspace_events)
        for key in "client_bytes_max", "tcp_keepalive_s", "batch_bytes", "window":
            self._change({IN_FILE[key]: str(getattr(cell.limits, key))})
        self._limit_encodings()
        self._configured = self.values | self.of_operator | {"notify-keyspace-events": cell.keyspace_events}

    def fsync_in_force(self) -> str:
        """Return the policy by which this replica writes its log. It follows that of the cell within a few syncs."""
        return self.tuning.in_force if self.tuning else self.of_operator[FSYNC_POLICY]

    def generation(self) -> int:
        """Return the generation of the cell, to which a logged policy belongs."""
        return self.tuning.generation if self.tuning else 0

    def rows(self) -> list[Row]:
        """Return the settings that may hold for the whole cell."""
        values = self.values | self.of_operator
        own = self._configured | {"notify-keyspace-events": normalized(self._configured["notify-keyspace-events"])}

        def source(name: str) -> str:
            if name in self._logged:
                return "cell"
            return "replica" if values[name] != own[name] else "file" if name in IN_FILE.values() else "default"

        return [Row(name, values[name], source(name), own[name]) for name in OF_CELL]

    def read(self, name: str, value: str) -> str:
        """Return the value of a setting as it is stored. Raises ValueError with the reason."""
        shown = (OF_OPERATOR.get(name) or self._mutable[name]).read(value)
        return "".join(sorted({*value})) if name == "notify-keyspace-events" else shown  # that form may hide a class

    def _appendfsync(self, value: str) -> str:
        # Without effect, it may only promise less than the cell does.
        known, value = list(FSYNC.values()), _choice("", "everysec", "always", "no").read(value)
        if self.of_operator[OBEYS] == "no" and known.index(value) < known.index(self.values["appendfsync"]):
            raise ValueError(IS_IMMUTABLE)
        return value

    def _limit_encodings(self) -> None:
        self._replica.limit_encodings({field: int(self.values[name]) for name, (field, _) in ENCODINGS.items()})

    def _change(self, values: dict[str, str]) -> None:
        self.values |= values
        self.values |= {old: self.values[name] for old, name in OLD_NAMES.items()}

    def set(self, pairs: list[tuple[str, str]]) -> None:
        """Apply all of the pairs, or none. Raises CommandError."""
        self._apply(self._checked(pairs))

    def _checked(self, pairs: list[tuple[str, str]]) -> dict[str, str]:
        # Returns the new values by their present names.
        seen = set()
        for name, _ in pairs:
            lower = name.lower()
            if lower in IMMUTABLE:
                raise _refused(name, IS_IMMUTABLE)
            if lower not in self.values:
                raise CommandError(f"ERR Unknown option or number of arguments for CONFIG SET - '{name}'")
            if lower in seen:
                raise _refused(name, "duplicate parameter")
            seen.add(lower)
        changed = {}
        for name, value in pairs:
            lower = name.lower()
            setting = OLD_NAMES.get(lower, lower)
            try:
                if setting in self._mutable:
                    changed[setting] = self.read(setting, value)
                elif self.values[lower] != value:
                    raise ValueError(IS_IMMUTABLE)
            except ValueError as error:
                raise _refused(lower, str(error)) from None
        return changed

    def _take_logged(self, logged: dict[str, str]) -> dict[str, str]:
        # Returns those that differ from the last ones. A later version may log further names. The hub takes a logged
        # setting by itself, at the right place among the changes.
        if self.tuning is not None:
            self.tuning.follow()
        before = self._logged
        known = {name: logged[name] for name in OF_CELL if name in logged and name != FSYNC_POLICY}
        if policy := logged_fsync(logged, self._configured[FSYNC_POLICY], self.generation()):
            known[FSYNC_POLICY] = policy
        if logged.get(OBEYS_GENERATION) != str(self.generation()):  # a backup must not bring it into another cell
            known.pop(OBEYS, None)
        self._logged = {name: value for name, value in known.items() if has_limit(logged) or name != "maxmemory"}
        taken = known if _evicts(before) else self._logged  # at level 3 the limit is in the change that ends eviction
        new = {name: value for name, value in taken.items() if before.get(name) != value}
        reset = {name: self._configured[name] for name in before if name not in known}
        self._store(new)
        self._apply(reset)
        return new | reset

    def _store(self, changed: dict[str, str]) -> None:
        self.of_operator |= {name: value for name, value in changed.items() if name in OF_OPERATOR}
        self._change({name: value for name, value in changed.items() if name not in (*OF_OPERATOR, "appendfsync")})
        if policy := changed.get(FSYNC_POLICY):
            self._change({"appendfsync": FSYNC[policy.partition(":")[0]]})
            self._replica.answer_locally(time_ns, policy == ALWAYS)
        if (letters := changed.get("notify-keyspace-events")) is not None:
            self._change({"notify-keyspace-events": normalized(letters)})
        if changed.keys() & ENCODINGS:
            self._limit_encodings()
        if "maxmemory" in changed:
            self._replica.limit_memory(int(changed["maxmemory"]))
        if changed.keys() & {"maxmemory", "maxmemory-clients", "client-query-buffer-limit"}:
            self._replica.limit_clients(int(self.values["client-query-buffer-limit"]), self._clients_bytes_max())
        if "timeout" in changed:
            self._replica.limit_idle(int(changed["timeout"]) * 1_000_000)
        if self._hub is not None and BUFFERS in changed:
            self._hub.outlets.limit = BufferLimit(*map(int, changed[BUFFERS].split()[-3:]))
        if self._hub is not None and "tracking-table-max-keys" in changed:
            self._hub.tracking.keys_max = int(changed["tracking-table-max-keys"])
            self._hub._continue_soon()  # it may be in the middle of a step

    def _apply(self, changed: dict[str, str]) -> None:
        self._store(changed)
        if self._hub is not None and (letters := changed.get("notify-keyspace-events")) is not None:
            self._hub.choose_events(letters)

    def _clients_bytes_max(self) -> int:
        value = self.values["maxmemory-clients"]
        size = int(self.values["maxmemory"]) * int(value[:-1]) // 100 if value.endswith("%") else int(value)
        return max(size, CLIENTS_BYTES_MIN) if size else self._clients_bytes


def _refused(name: str, why: str) -> CommandError:
    return CommandError(f"ERR CONFIG SET failed (possibly related to argument '{name}') - {why}")
