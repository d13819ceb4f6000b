"""The keys of a running redis-server, or of all masters of a Redis Cluster.

SCAN returns each key that a server holds from its first step to its last. That says nothing about a server that was
restarted meanwhile, or that holds only some of the keys. So each step also checks which server answers, and its role.
"""

import os
import re
from collections.abc import Iterator
from contextlib import closing, suppress
from io import BytesIO
from typing import Any, NamedTuple
from urllib.parse import urlencode

import redis
from redis.backoff import NoBackoff
from redis.connection import parse_url
from redis.retry import Retry

from ...client import code_of
from ...codec.ops import DEADLINE_MAX
from ...codec.rdb import version_of
from ...codec.rdb_items import STREAM, TYPES, Item, sound_stream
from ...codec.rdb_packed import Malformed
from ...disk.snapshots import Entry
from ...spec.limits import DATABASES_MAX
from ...text import Address, InputError, Url, parse_address
from ..compound import Compound, Items
from ..errors import CommandFailed
from . import paging
from .rdb import UNREAD, Rdb
from .tally import FIELDS_EXPIRE, TOO_LONG, Found, Other, Tally, now_ms, shown

STEP_KEYS = 500
STEP_BYTES = 1 << 20
DUMP_BYTES_MAX = 32 << 20  # of memory for a collection; DUMP of a larger one holds the server up for too long
UNKNOWN_BYTES = STEP_BYTES // 16  # assumed for a collection if the server refuses MEMORY USAGE
PAGED_ATTEMPTS = 3
TIMEOUT_S = 30.0
DUMP_TIMEOUT_S = 600.0
STRING = "string"
GONE = -2  # the reply to PTTL: the key was removed meanwhile
CLUSTER_SLOTS = 16384
PASSWORD_VARIABLES = ("REDISCLI_AUTH", "VALKEYCLI_AUTH")
AGAIN = "so keys may be missing: import again"


class Incomplete(redis.RedisError):
    """The server can't show all keys."""


class Master(NamedTuple):
    """A node of a cluster that has slots."""

    id: str
    address: Address | None  # None: the node that was asked, which may not know its address
    slots: tuple[str, ...]


def entries(url: Url, tally: Tally, one_node: bool = False) -> Iterator[Entry | Compound]:
    """Yield the keys that fit the cell, and count the other keys. Raises CommandFailed."""
    place = url
    try:
        url = _reachable(url)
        masters = None if one_node else _masters(url)
        for master in masters or (None,):
            place = url._replace(addresses=(master.address,)) if master and master.address else url
            if place != url and url.scheme == "unix":
                place = place._replace(scheme="redis", path="")
            yield from _of_server(place, tally, master)
        place = url
        if masters:
            if _masters(url) != masters:
                raise Incomplete(f"the cluster has moved slots or changed a master during the import, {AGAIN}")
            tally.notes.append(f"{url} is a cluster: read all {len(masters)} of its masters")
    except redis.AuthenticationError as error:
        raise CommandFailed(f"{place}: {error} A password comes from --password-file or REDISCLI_AUTH") from None
    except (redis.RedisError, ValueError, TypeError) as error:  # TypeError: an option in the URL that no client has
        raise CommandFailed(f"{place}: {error}") from None


def _connect(url: Url, database: int = 0, timeout_s: float = TIMEOUT_S) -> redis.Redis:
    options: dict[str, Any] = {"socket_timeout": timeout_s, "socket_connect_timeout": TIMEOUT_S, "protocol": 2}
    options |= parse_url(f"redis://?{urlencode(url.options)}")  # gives them their types
    if url.scheme == "unix":
        options["unix_socket_path"] = url.path
    else:
        options |= {"host": url.addresses[0].host, "port": url.addresses[0].port, "ssl": url.scheme == "rediss"}
    options |= {"username": url.user, "password": url.password, "db": database, "decode_responses": False}
    return redis.Redis(**options, retry=Retry(NoBackoff(), 0))


def _reachable(url: Url) -> Url:
    # Returns the URL with one address that answers, and with the password of the environment if the server wants one.
    variable = next(filter(None, map(os.environ.get, PASSWORD_VARIABLES)), None)
    if url.user and url.password is None:
        url = url._replace(password=variable)
    first = url._replace(addresses=url.addresses[:1])
    try:
        with closing(_connect(first)) as server:
            server.info("server")
    except redis.AuthenticationError:
        if url.password is None and variable is not None:
            return _reachable(first._replace(password=variable))
        if url.password is None and url.user:  # redis-cli takes redis://WORD@HOST for a password
            return _reachable(first._replace(user=None, password=url.user))
        raise
    except (redis.ConnectionError, redis.TimeoutError):
        if len(url.addresses) < 2:
            raise
        return _reachable(url._replace(addresses=url.addresses[1:]))
    return first


def _masters(url: Url) -> list[Master] | None:
    # Returns None for a server that is not a cluster node.
    with closing(_connect(url)) as server:
        info: Any = server.info()
        if not info.get("cluster_enabled") or _is_replica_of_cell(info):
            return None
        masters, covered = [], 0
        for id, address, flags, *rest in _nodes(server):
            if slots := tuple(word for word in rest[5:] if not word.startswith("[")):
                covered += sum(int(word.rpartition("-")[2]) - int(word.partition("-")[0]) + 1 for word in slots)
                try:
                    place = None if "myself" in flags else parse_address(address.partition("@")[0])
                except InputError:
                    raise Incomplete(f"the cluster's master {id} has no address") from None
                masters.append(Master(id, place, slots))
    if covered < CLUSTER_SLOTS:
        raise Incomplete(f"only {covered} of the cluster's {CLUSTER_SLOTS} slots have a master; see --one-node")
    return sorted(masters, key=lambda master: master.id)


def _nodes(server: redis.Redis) -> list[list[str]]:
    text = server.execute_command("CLUSTER", "NODES")
    return [line.split() for line in text.decode(errors="replace").splitlines() if line.strip()]


def _is_replica_of_cell(info: dict[str, Any]) -> bool:
    # It gives the master's replies or an error, whatever its role and its own data.
    return "replica_role" in info


def _identity(info: dict[str, Any]) -> object:
    # Returns a value that stays the same as long as a cursor of SCAN is valid. Raises Incomplete.
    if _is_replica_of_cell(info):
        return info["cell_id"]
    if "sentinel" in (info.get("redis_mode"), info.get("server_mode")):
        raise Incomplete("this is a Sentinel, which has no keys: name the master")
    if info.get("loading") or info.get("async_loading"):
        raise Incomplete("it is still loading its keys")
    if info.get("role") != "slave":
        return info.get("run_id")
    if info.get("master_link_status") != "up":
        raise Incomplete(
            "this replica has no link to its master, so it may lack keys: import from the master, or promote the "
            "replica with REPLICAOF NO ONE")
    return info.get("run_id"), info.get("master_replid")


def _of_server(url: Url, tally: Tally, master: Master | None) -> Iterator[Entry | Compound]:
    with closing(_connect(url)) as server:
        info: Any = server.info()
        identity = _identity(info)
        _read_extras(server, info, tally)
        counts = {int(name[2:]): found["keys"] for name, found in info.items() if re.fullmatch("db[0-9]+", name)}
        if _is_replica_of_cell(info):
            counts = dict.fromkeys(range(DATABASES_MAX), 0) | counts
        if master:
            _check_node(server, master)
        for database, count in counts.items():
            if url.database in (None, database):
                yield from _of_database(url, database, identity, tally)
            elif count:
                tally.left[f"in db{database}"] += count
                tally._unselected += count
        _check_identity(server, identity)
        if master:
            _check_node(server, master)
    if url.database:  # a wrong number must not pass for an empty database
        with closing(_connect(url, url.database)) as server:
            server.dbsize()


def _read_extras(server: redis.Redis, info: dict[str, Any], tally: Tally) -> None:
    if info.get("number_of_libraries"):
        if tally._extras.libraries is None:
            tally.note_libraries()
        else:
            tally._extras.read_libraries(server)
    has_users = not re.match(r"[0-5]\.", str(info.get("redis_version")))
    if has_users and tally._extras.users is not None:
        tally._extras.read_users(server)


def _check_node(server: redis.Redis, master: Master) -> None:
    nodes = _nodes(server)
    if not any(id == master.id and "myself" in flags for id, _, flags, *_ in nodes):  # as through a tunnel to one node
        raise Incomplete(f"another server answers here, not the cluster's master {master.id}; see --one-node")
    if any(word.startswith("[") for node in nodes for word in node[8:]):
        raise Incomplete(f"the cluster is moving a slot, {AGAIN} afterwards")


def _check_identity(server: redis.Redis, identity: object) -> None:
    info: Any = server.info()
    if _identity(info) != identity:
        raise Incomplete(f"the server was restarted or replaced during the import, {AGAIN}")


def _of_database(url: Url, database: int, identity: object, tally: Tally) -> Iterator[Entry | Compound]:
    with closing(_connect(url, database)) as server, closing(_connect(url, database, DUMP_TIMEOUT_S)) as patient:
        patient.response_callbacks.clear()
        reader = _Reader(server, patient, database, tally)
        cursor = None
        while cursor != 0:
            step: Any = server.scan(cursor or 0, count=STEP_KEYS)
            cursor, keys = step
            for found in reader.read(keys) if database < tally._databases else _unread(keys, database):
                if tally.admits(found) and not isinstance(found, Other):
                    yield found
            _check_identity(server, identity)  # redis-py reconnects silently


def _unread(keys: list[bytes], database: int) -> Iterator[Found]:
    return (Other(key, "unknown", 0, database) for key in keys)


class _Reader:
    """Reads keys of one database. Each gets a value that it had at one instant. Each method raises RedisError."""

    def __init__(self, server: redis.Redis, patient: redis.Redis, database: int, tally: Tally) -> None:
        """`patient` is a client for single long values, which does not convert replies."""
        self._server, self._patient, self._database, self._tally = server, patient, database, tally

    def read(self, keys: list[bytes]) -> Iterator[Found]:
        """Yield these keys, except for those that are gone, and for long strings, which are counted."""
        pipeline = self._server.pipeline(transaction=False)
        for key in keys:
            pipeline.type(key)
        wanted = []
        for key, reply in zip(keys, pipeline.execute(), strict=True):
            type = reply.decode(errors="replace")
            if type == STRING or type in TYPES and self._tally.takes_collections:
                wanted.append((key, type))
                pipeline.execute_command(*(["STRLEN"] if type == STRING else ["MEMORY", "USAGE"]), key)
            elif type != "none":  # it is gone
                yield Other(key, type, 0, self._database)
        group: list[tuple[bytes, str]] = []
        total = 0
        for (key, type), reply in zip(wanted, pipeline.execute(raise_on_error=False), strict=True):
            if type == STRING and isinstance(reply, redis.RedisError) and code_of(reply) != "WRONGTYPE":
                raise _refusal(key, reply)
            size = reply if isinstance(reply, int) else UNKNOWN_BYTES
            if type == STRING and isinstance(reply, int) and size > self._tally.longest:
                self._tally._leave(TOO_LONG, self._database, key)
            elif type != STRING and size > DUMP_BYTES_MAX:
                yield from self._alone(key, may_dump=True)
            else:
                if total + size > STEP_BYTES:
                    yield from self._together(group)
                    group, total = [], 0
                group.append((key, type))
                total += size
        yield from self._together(group)

    def _together(self, keys: list[tuple[bytes, str]]) -> Iterator[Found]:
        pipeline = self._server.pipeline(transaction=False)
        for key, type in keys:
            pipeline.execute_command("GET" if type == STRING else "DUMP", key)
            pipeline.pttl(key)
        replies: list[Any] = pipeline.execute(raise_on_error=False)
        now = now_ms()  # after the replies: a key may live a little longer, but not shorter
        for (key, type), value, left_ms in zip(keys, replies[::2], replies[1::2], strict=True):
            if isinstance(left_ms, redis.RedisError):
                raise _refusal(key, left_ms)
            if value is None or left_ms == GONE:
                continue
            if isinstance(value, bytes) and type == STRING:
                yield Entry(key, value, _deadline(now, left_ms), self._database)
            elif isinstance(value, bytes) and (found := self._of_payload(key, value, _deadline(now, left_ms))):
                yield found
            elif type == STRING and code_of(value) != "WRONGTYPE":
                raise _refusal(key, value)
            else:
                yield from self._alone(key, may_dump=type == STRING)

    def _of_payload(self, key: bytes, payload: bytes, deadline: int) -> Found | None:
        # Returns None for an encoding that is not read here.
        reader = Rdb(BytesIO(payload), f"the DUMP of {shown(key)}")
        found = reader.payload(version_of(payload), key, deadline, self._database)
        return None if isinstance(found, Other) and (found.type == "unknown" or found.why == UNREAD) else found

    def _alone(self, key: bytes, may_dump: bool) -> Iterator[Found]:
        # Pages take little memory on both sides, but count only if the key has not changed meanwhile.
        for _ in range(PAGED_ATTEMPTS):
            try:
                return iter(self._paged(key))
            except redis.WatchError:
                pass
            except (redis.ResponseError, Malformed) as error:
                raise _refusal(key, error) from None
            if may_dump and (found := self._dumped(key)):
                return iter([found])
            may_dump = False
        raise Incomplete(f"key {shown(key)} keeps changing, and DUMP does not return it: import while it rests")

    def _dumped(self, key: bytes) -> Found | None:
        with suppress(redis.ResponseError):
            pipeline = self._patient.pipeline(transaction=False)
            pipeline.dump(key)
            pipeline.pttl(key)
            payload, left_ms = pipeline.execute()
            if payload is not None and left_ms != GONE:
                return self._of_payload(key, payload, _deadline(now_ms(), left_ms))
        return None

    def _paged(self, key: bytes) -> list[Found]:
        # Raises WatchError, Malformed.
        with self._patient.pipeline() as pipeline:
            pipeline.execute_command("WATCH", key)
            try:
                found = self._value(pipeline.execute_command, key)
            finally:  # after a change, that is the error
                pipeline.multi()
                pipeline.pttl(key)
                [left_ms] = pipeline.execute()
        return [] if left_ms == GONE else [found._replace(deadline=_deadline(now_ms(), left_ms))]

    def _value(self, ask: paging.Ask, key: bytes) -> Found:
        type = ask("TYPE", key).decode(errors="replace")
        if type == STRING:
            return Entry(key, ask("GET", key), 0, self._database)
        if type not in TYPES:
            return Other(key, type, 0, self._database)
        items = self._shown(key, paging.items_of(ask, key, type))
        try:
            return Compound(key, type, Items(sound_stream(items) if type == STREAM else items), 0, self._database)
        except paging.FieldsExpire:
            return Other(key, type, 0, self._database, FIELDS_EXPIRE)

    def _shown(self, key: bytes, items: Iterator[Item]) -> Iterator[Item]:
        for count, item in enumerate(items, 1):
            if count % paging.PAGE_ITEMS_MAX == 0:
                self._tally.show(f"reading {shown(key)}: {count} members")
            yield item


def _deadline(now: int, left_ms: int) -> int:
    return min(now + left_ms, DEADLINE_MAX) if left_ms >= 0 else 0


def _refusal(key: bytes, error: Exception) -> redis.RedisError:
    return redis.RedisError(f"key {shown(key)}: {error}")
