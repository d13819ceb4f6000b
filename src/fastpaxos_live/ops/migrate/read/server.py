"""The keys of a running redis-server, of all masters of a Redis Cluster, or of all cells of a cluster.

SCAN returns each key that a server holds from its first step to its last. That says nothing about a server that was
restarted meanwhile, or that holds only some of the keys. So each step also checks which server answers, and its role.
"""

import os
import re
from bisect import bisect_right
from collections import deque
from collections.abc import Generator, Iterable, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass, field
from io import BytesIO
from itertools import accumulate, compress, repeat
from typing import Any, NamedTuple
from urllib.parse import urlencode

import redis
from redis.backoff import NoBackoff
from redis.connection import parse_url
from redis.exceptions import ClusterCrossSlotError, NoPermissionError
from redis.retry import Retry

from ....client import code_of
from ....client.login import Login, refusal_of
from ....client.password import Password
from ....codec.ops import DEADLINE_MAX
from ....codec.rdb import version_of
from ....codec.rdb_items import STREAM, TYPES, Item, sound_stream
from ....codec.rdb_packed import Malformed
from ....disk.snapshots import Entry
from ....disk.tools.dumps._dumps import from_replies
from ....spec.collections import FIELD_DEADLINE_MAX
from ....spec.limits import DATABASES_MAX
from ....text import Address, InputError, Url, parse_address
from ... import feedback
from ...cluster.cells import REPAIR, Remote
from ...cluster.layout import check_has_map, is_in_cluster, layout_of, only_one, owners_in, surveyed
from ...errors import CommandFailed
from ...remote.query import Asker, Info, parse_info
from .. import compound
from ..batch import Batch, singly
from ..compound import Compound, Items
from ..entries import encoded
from . import paging
from .dump import Dump
from .pipeline import ask_about, ask_each, exchange
from .rdb import UNREAD
from .sizes import may_exceed, measure
from .tally import STRING, Found, Other, Tally, now_ms, shown

STEP_KEYS = 1000
STEP_BYTES = 1 << 20
DUMP_BYTES_MAX = 32 << 20  # of memory for a collection; DUMP of a larger one holds the server up for too long
UNKNOWN_BYTES = STEP_BYTES // 16  # assumed for a collection if the server refuses MEMORY USAGE
PAGED_ATTEMPTS = 3
EMPTY_MASTER_S = 2.0  # for the reply of a cluster's master without slots
TIMEOUT_S = 30.0
DUMP_TIMEOUT_S = 600.0
GONE = -2  # the reply to PTTL or PEXPIRETIME: the key was removed meanwhile
CLUSTER_SLOTS = 16384
PASSWORD_VARIABLES = ("REDISCLI_AUTH", "VALKEYCLI_AUTH")
AGAIN = "so keys may be missing: try again"
_SIZES = {b"string": "STRLEN"} | {type.encode(): "MEMORY USAGE" for type in TYPES}  # the command for each type
_VALUES = {b"string": "GET"} | {type.encode(): "DUMP" for type in TYPES}
# The fields of INFO that `identity_of` needs. To parse all of them would take as long as the keys of a step.
_OF_IDENTITY = re.compile(
    rb"\n((?:replica_role|cell_id|cluster_\w+|redis_mode|server_mode|loading|async_loading|role|run_id"
    rb"|master_link_status|master_replid):.*)")
_SKEW_MS_MAX = 500  # between the server's clock and ours, up to which its deadlines are taken as they are


class Incomplete(redis.RedisError):
    """The server can't show all keys."""


class Master(NamedTuple):
    """A node of a cluster that has slots."""

    id: str
    address: Address | None  # None: the node that was asked, which may not know its address
    slots: tuple[str, ...]


class CellUrl(Url):
    """Addresses that are reached with the password and the CA that all tools use for a cell."""

    @classmethod
    def of(cls, text: str) -> Url:
        """Parse a list of them. Raises InputError."""
        return cls("redis", tuple(Login.of_environment().addresses(text)), "", None, None, None, {})

    def __str__(self) -> str:
        return ",".join(map(str, self.addresses))


class FromFile(str):
    """The password of a URL that was read from a file. It goes along to the URLs of the other nodes."""

    renewable: Password


@dataclass(frozen=True)
class _UrlLogin(Login):
    """Reaches the cells of a cluster with the user and the TLS of a URL."""

    url: Url = field(kw_only=True, repr=False)

    def connect(self, address: Address, **options: Any) -> redis.Redis:
        return connect(self.url._replace(addresses=(address,)), timeout_s=options["socket_timeout"])


def entries(url: Url, tally: Tally, one_node: bool = False) -> Iterator[Entry | Compound]:
    """Yield the keys that fit the cell, and count the other keys. Raises CommandFailed."""
    return singly(tally.admitted(all_keys(url, tally, one_node)))


def all_keys(url: Url, tally: Tally, one_node: bool) -> Iterator[Batch | Found]:
    # Yields the selected keys but strings above `tally.longest`, which it counts. Raises CommandFailed.
    place = url
    try:
        url = reachable(url)
        if (info := _cell_in_cluster(url)) is not None:
            yield from _of_cells(url, info, tally, one_node)
            return
        masters = None if one_node else masters_of(url)
        for master in masters or (None,):
            place = url._replace(addresses=(master.address,)) if master and master.address else url
            if place != url and url.scheme == "unix":
                place = place._replace(scheme="redis", path="")
            yield from _of_server(place, tally, master)
        place = url
        if masters:
            if masters_of(url) != masters:
                raise Incomplete(f"the cluster has moved slots or changed a master meanwhile, {AGAIN}")
            tally.notes.append(f"{url} is a cluster: read all {len(masters)} of its masters")
    except (redis.RedisError, ValueError, TypeError) as error:  # TypeError: an option in the URL that no client has
        raise CommandFailed(f"{place}: {reason_of(url, error)}") from None


def announce_setting(urls: Iterable[Url], tally: Tally, one_node: bool) -> None:
    """Warn of the setting that the largest key needs, after a pass over the sizes. The copy reports any failure."""
    first = Tally(tally.longest, selection=tally.selection, only_measures=True)
    with feedback.progress() as bar, suppress(CommandFailed):
        task = bar.add_task("checking the sizes of keys", total=None)
        first.show = lambda text: bar.update(task, description=text)
        for url in urls:
            deque(all_keys(url, first, one_node), 0)
    if advice := first.advice():
        feedback.warn(advice)
        tally.advised = first.needed


def _cell_in_cluster(url: Url) -> Info | None:
    # Returns INFO of a replica whose cell is in a cluster. Raises CommandFailed for one that waits for its cluster.
    with closing(connect(url)) as server:
        server.set_response_callback("INFO", parse_info)
        info: Any = server.info()
        check_has_map(info)
        if not is_replica_of_cell(info):
            return None
        if not is_in_cluster(info) and not info.get("ready", 1) and _refuses_two_slots(server):
            raise Incomplete("this replica has not caught up, and its cell may be in a cluster: name another one")
    return info if is_in_cluster(info) else None


def _refuses_two_slots(server: redis.Redis) -> bool:
    # Unlike INFO, which a replica answers from what it has applied, a read shows the present state of the cell.
    try:
        server.exists("a", "b")
    except redis.ResponseError as error:
        return isinstance(error, ClusterCrossSlotError | NoPermissionError) or code_of(error) == "CROSSSLOT"
    return False


def _of_cells(url: Url, info: Info, tally: Tally, one_node: bool) -> Iterator[Batch | Found]:
    if info["cluster_suspended"]:
        raise Incomplete(f"the cell was restored or recovered, and shows no keys until {REPAIR} has run")
    if one_node:
        yield from _of_server(url, tally, None)
        tally.notes.append(only_one(url, info["cluster_slots_owned"]))
        return
    url = url._replace(scheme=url.scheme.replace("unix", "redis"), path="")
    with closing(surveyed([Remote.around(info, _UrlLogin(url=url))])) as cluster:
        cells = owners_in(cluster)
        layout = layout_of(cells)

        def check_layout() -> None:
            for cell in cells:
                cell.look()
            if layout_of(cells) != layout:
                raise Incomplete(f"the cluster has moved slots meanwhile, {AGAIN}")

        for cell in cells:
            cell.look()
            try:
                yield from _of_server(url._replace(addresses=(cell.addresses[0],)), tally, None)
            except redis.RedisError as error:
                check_layout()  # the better reason
                raise CommandFailed(f"{cell}: {reason_of(url, error)}") from None
        check_layout()
    tally.notes.append(f"{url} is in a cluster: read all {len(cells)} of its cells")


def reason_of(url: Url, error: Exception) -> str:
    is_login = isinstance(error, redis.AuthenticationError)
    if isinstance(url, CellUrl):
        return (refusal_of(error) or str(error)) + "; if it is no cell, write redis://HOST:PORT" * is_login
    return str(error) + " A password comes from --password-file or REDISCLI_AUTH" * is_login


def connect(url: Url, database: int = 0, timeout_s: float = TIMEOUT_S) -> redis.Redis:
    options: dict[str, Any] = {"socket_timeout": timeout_s, "socket_connect_timeout": TIMEOUT_S, "protocol": 2}
    if isinstance(url, CellUrl):
        return Login.of_environment().connect(url.addresses[0], db=database, **options)
    options |= parse_url(f"redis://?{urlencode(url.options)}")  # gives them their types
    if url.scheme == "unix":
        options["unix_socket_path"] = url.path
    else:
        options |= {"host": url.addresses[0].host, "port": url.addresses[0].port, "ssl": url.scheme == "rediss"}
    options |= {"username": url.user, "password": url.password, "db": database}
    if isinstance(url.password, FromFile):
        options["redis_connect_func"] = url.password.renewable.log_in
    options |= {"decode_responses": False, "protocol": 2}  # whatever the URL says: the replies are read in that form
    return redis.Redis(**options, retry=Retry(NoBackoff(), 0))


def reachable(url: Url) -> Url:
    # Returns the URL with one address that answers, and with the password of the environment if the server wants one.
    variable = next(filter(None, map(os.environ.get, PASSWORD_VARIABLES)), None)
    if url.user and url.password is None:
        url = url._replace(password=variable)
    first = url._replace(addresses=url.addresses[:1])
    try:
        with closing(connect(first)) as server:
            info: Any = server.info("server")
    except redis.AuthenticationError:
        if url.password is None and variable is not None:
            return reachable(first._replace(password=variable))
        if url.password is None and url.user:  # redis-cli takes redis://WORD@HOST for a password
            return reachable(first._replace(user=None, password=url.user))
        raise
    except (redis.ConnectionError, redis.TimeoutError):
        if len(url.addresses) < 2:
            raise
        return reachable(url._replace(addresses=url.addresses[1:]))
    return _past_witness(first) if "fastpaxos_version" in info else first


def _past_witness(url: Url) -> Url:
    # Returns the URL of a full replica, if this one is of a witness. Raises CommandFailed.
    with closing(connect(url)) as server:
        server.set_response_callback("INFO", parse_info)
        info: Any = server.info()
    if not info.get("witness"):
        return url
    url = url._replace(scheme=url.scheme.replace("unix", "redis"), path="")
    with closing(Asker(login=_UrlLogin(url=url))) as asker:
        return url._replace(addresses=(asker.full_replica(info),))


def masters_of(url: Url) -> list[Master] | None:
    # Returns None for a server that is not a cluster node.
    with closing(connect(url)) as server:
        info: Any = server.info()
        if not info.get("cluster_enabled") or is_replica_of_cell(info):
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
            elif "master" in flags.split(",") and not {"fail", "fail?", "noaddr", "handshake"} & {*flags.split(",")}:
                _check_empty_master(url, Master(id, None, ()), None if "myself" in flags else address.partition("@")[0])
    if covered < CLUSTER_SLOTS:
        raise Incomplete(f"only {covered} of the cluster's {CLUSTER_SLOTS} slots have a master; see --one-node")
    return sorted(masters, key=lambda master: master.id)


def _check_empty_master(url: Url, master: Master, address: str | None) -> None:
    # It has keys while its first slot is on the way, which only it may show. One that is down is probably a former one.
    with suppress(InputError, redis.ConnectionError, redis.TimeoutError):
        if address is not None:
            url = url._replace(addresses=(parse_address(address),), scheme=url.scheme.replace("unix", "redis"), path="")
        with closing(connect(url, timeout_s=EMPTY_MASTER_S)) as server:
            check_node(server, master)


def _nodes(server: redis.Redis) -> list[list[str]]:
    text = server.execute_command("CLUSTER", "NODES")
    return [line.split() for line in text.decode(errors="replace").splitlines() if line.strip()]


def is_replica_of_cell(info: dict[str, Any]) -> bool:
    # It gives the master's replies or an error, whatever its role and its own data.
    return "replica_role" in info


def identity_of(info: dict[str, Any]) -> object:
    # Returns a value that stays the same as long as a cursor of SCAN is valid. Raises Incomplete.
    if is_replica_of_cell(info):
        return info["cell_id"], is_in_cluster(info)
    if "sentinel" in (info.get("redis_mode"), info.get("server_mode")):
        raise Incomplete("this is a Sentinel, which has no keys: name the master")
    if info.get("loading") or info.get("async_loading"):
        raise Incomplete("it is still loading its keys")
    if info.get("role") != "slave":
        return info.get("run_id")
    if info.get("master_link_status") != "up":
        raise Incomplete(
            "this replica has no link to its master, so it may lack keys: name the master, or promote the "
            "replica with REPLICAOF NO ONE")
    return info.get("run_id"), info.get("master_replid")


def _of_server(url: Url, tally: Tally, master: Master | None) -> Iterator[Batch | Found]:
    with closing(connect(url)) as server:
        info: Any = server.info()
        identity = identity_of(info)
        if tally.only_measures and not may_exceed(info, tally):
            return
        _read_extras(server, info, tally)
        tally.is_lone_redis = not info.get("cluster_enabled")
        counts = {int(name[2:]): found["keys"] for name, found in info.items() if re.fullmatch("db[0-9]+", name)}
        if is_replica_of_cell(info):
            counts = dict.fromkeys(range(DATABASES_MAX), 0) | counts
        if master:
            check_node(server, master)
        for database, count in counts.items():
            if tally.selection.database_for(database) is None:
                tally.excluded += count
            elif url.database in (None, database):
                yield from _of_database(url, database, identity, tally)
            elif count:
                tally.left[f"in db{database}"] += count
                tally.unselected += count
        _check_identity(server, identity)
        if master:
            check_node(server, master)
    if url.database:  # a wrong number must not pass for an empty database
        with closing(connect(url, url.database)) as server:
            server.dbsize()


def _read_extras(server: redis.Redis, info: dict[str, Any], tally: Tally) -> None:
    if info.get("number_of_libraries"):
        if tally.extras.libraries is None:
            tally.note_libraries()
        else:
            tally.extras.read_libraries(server)
    has_users = not re.match(r"[0-5]\.", str(info.get("redis_version")))
    if has_users and tally.extras.users is not None:
        tally.extras.read_users(server)
    if tally.extras.settings is not None:
        tally.extras.read_settings(server)


def check_node(server: redis.Redis, master: Master) -> tuple[str, ...]:
    # Returns the slots that the node itself says it has.
    nodes = _nodes(server)
    own = next((node for node in nodes if node[0] == master.id and "myself" in node[2]), None)
    if own is None:  # as through a tunnel to one node
        raise Incomplete(f"another server answers here, not the cluster's master {master.id}; see --one-node")
    if any(word.startswith("[") for node in nodes for word in node[8:]):
        raise Incomplete(f"the cluster is moving a slot, {AGAIN} afterwards")
    return (*own[8:],)


def _ask(server: redis.Redis, *words: bytes) -> Any:
    [reply] = exchange(server, encoded([*words]), 1)
    if isinstance(reply, redis.RedisError):
        raise reply
    return reply


def _check_identity(server: redis.Redis, identity: object) -> None:
    lines = _OF_IDENTITY.findall(_ask(server, b"INFO"))
    parse: Any = server.response_callbacks["INFO"]
    if identity_of(parse(b"\n".join(lines))) != identity:
        raise Incomplete(f"the server was restarted or replaced meanwhile, {AGAIN}")


def _of_database(url: Url, database: int, identity: object, tally: Tally) -> Iterator[Batch | Found]:
    selection = tally.selection
    place = selection.databases.get(database, database)
    with (
        closing(connect(url, database)) as pool, pool.client() as server,
        closing(connect(url, database, DUMP_TIMEOUT_S)) as patient,
    ):
        patient.response_callbacks.clear()
        reader = KeyReader(server, patient, place, tally)
        cursor, seen = b"", 0
        while cursor != b"0":
            cursor, found = _ask(server, b"SCAN", cursor or b"0", b"COUNT", b"%d" % STEP_KEYS)
            keys = [*filter(selection.patterns.has, found)] if selection.has_patterns else found
            tally.excluded += len(found) - len(keys)
            if tally.only_measures:
                if keys and place < tally.databases:
                    measure(server, patient, keys, tally)
                tally.show(f"checking the sizes in db{database}: {(seen := seen + len(found))} keys")
            elif keys:
                yield from reader.batches(keys) if place < tally.databases else _unread(keys, place)
            _check_identity(server, identity)  # redis-py reconnects silently


def _unread(keys: list[bytes], database: int) -> Iterator[Found]:
    return (Other(key, "unknown", 0, database) for key in keys)


class KeyReader:
    """Reads keys of one database. Each gets a value that it had at one instant. Each method raises RedisError."""

    def __init__(self, server: redis.Redis, patient: redis.Redis, database: int, tally: Tally) -> None:
        """`patient` is a client for single long values, which does not convert replies."""
        self._server, self._patient, self._database, self._tally = server, patient, database, tally
        self._expiry = ""  # the command for a key's deadline
        self._skew_ms = 0  # how far the server's clock is ahead of ours, if that is too far

    def read(self, keys: list[bytes]) -> Iterator[Found]:
        """Yield the keys of `batches` one by one."""
        return singly(self.batches(keys))

    def batches(self, keys: list[bytes]) -> Iterator[Batch | Found]:
        """Yield these keys, except for those that are gone, and for long strings, which are counted."""
        self._expiry = self._expiry or self._choose_expiry(keys[0])
        types = ask_about(self._server, repeat("TYPE"), keys)
        known = {b"string"} if self._tally.only_measures else {*_SIZES}
        if not known.issuperset(types):
            wanted = [*map(known.__contains__, types)]
            for key, reply in zip(keys, types, strict=True):
                if isinstance(reply, redis.RedisError):
                    raise _refusal(key, reply)
                if reply not in known and reply != b"none":  # else it is gone
                    yield Other(key, reply.decode(errors="replace"), 0, self._database)
            keys, types = [*compress(keys, wanted)], [*compress(types, wanted)]
        sizes = ask_about(self._server, map(_SIZES.__getitem__, types), keys)
        if {*map(type, sizes)} != {int} or max(sizes) > min(self._tally.longest, DUMP_BYTES_MAX):
            keys, types, sizes = yield from self._without_large(zip(keys, types, sizes, strict=True))
        first, totals = 0, [0, *accumulate(sizes)]
        while first < len(keys):
            end = max(first + 1, bisect_right(totals, totals[first] + STEP_BYTES) - 1)
            yield from self._together(keys[first:end], types[first:end])
            first = end

    def _without_large(
        self, sized: Iterable[tuple[bytes, bytes, Any]]
    ) -> Generator[Found, None, tuple[list[bytes], list[bytes], list[int]]]:
        # Yields the collections that are read alone, and returns the keys, types and sizes of what is left to read.
        keys, types, sizes = [], [], []
        for key, type, reply in sized:
            is_string, size = type == b"string", reply if isinstance(reply, int) else UNKNOWN_BYTES
            if is_string and isinstance(reply, redis.RedisError) and code_of(reply) != "WRONGTYPE":
                raise _refusal(key, reply)
            if is_string and isinstance(reply, int) and size > self._tally.longest:
                self._tally.leave_string(self._database, key, size)
            elif not is_string and size > DUMP_BYTES_MAX:
                yield from self._alone(key, may_dump=True)
            else:
                keys.append(key)
                types.append(type)
                sizes.append(size)
        return keys, types, sizes

    def _choose_expiry(self, key: bytes) -> str:
        # PEXPIRETIME is exact. But Redis 6 lacks it, and by a clock that is wrong keys would expire early or late.
        info: Any = self._server.info("server")
        skew_ms = info.get("server_time_usec", 0) // 1000 - now_ms()
        is_in_step = abs(skew_ms) <= _SKEW_MS_MAX or self._tally.is_verbatim
        self._skew_ms = 0 if is_in_step or "server_time_usec" not in info else skew_ms
        is_exact = is_in_step and isinstance(ask_each(self._server, [("PEXPIRETIME", key)])[0], int)
        return "PEXPIRETIME" if is_exact else "PTTL"

    def _deadline(self, now: int, expiry: int) -> int:
        return 0 if expiry < 0 else min(now + expiry if self._expiry == "PTTL" else max(1, expiry), DEADLINE_MAX)

    def _together(self, keys: list[bytes], types: list[bytes]) -> Iterator[Batch | Found]:
        commands, twice = [self._expiry] * (2 * len(keys)), 2 * keys
        commands[::2], twice[::2], twice[1::2] = map(_VALUES.__getitem__, types), keys, keys
        replies = ask_about(self._server, commands, twice)
        now = now_ms()  # after the replies: a key may live a little longer, but not shorter
        since = now if self._expiry == "PTTL" else 0
        batch, others = from_replies(keys, types, replies, since, self._database, compound.PIECE_BYTES)
        if batch.count:
            yield batch
        for at in others:
            key, type, value, expiry = keys[at], types[at].decode(), replies[2 * at], replies[2 * at + 1]
            if isinstance(expiry, redis.RedisError):
                raise _refusal(key, expiry)
            if value is None or expiry == GONE:
                continue
            if isinstance(value, bytes) and type == STRING:
                yield Entry(key, value, self._deadline(now, expiry), self._database)
            elif isinstance(value, bytes) and (found := self._of_payload(key, value, self._deadline(now, expiry))):
                yield found
            elif type == STRING and code_of(value) != "WRONGTYPE":
                raise _refusal(key, value)
            else:
                yield from self._alone(key, may_dump=type == STRING)

    def _of_payload(self, key: bytes, payload: bytes, deadline: int) -> Found | None:
        # Returns None for an encoding that is not read here.
        reader = Dump(BytesIO(payload), f"the DUMP of {shown(key)}")
        found = self._by_our_clock(reader.payload(version_of(payload), key, deadline, self._database))
        return None if isinstance(found, Other) and (found.type == "unknown" or found.why == UNREAD) else found

    def _alone(self, key: bytes, may_dump: bool) -> Iterator[Found]:
        # Pages take little memory on both sides, but count only if the key has not changed meanwhile.
        for _ in range(PAGED_ATTEMPTS):
            try:
                return iter(self._paged(key))
            except redis.WatchError:
                pass
            except (redis.ResponseError, Malformed) as error:
                if may_dump and (found := self._dumped(key)):  # a user with only +@read lacks WATCH and MULTI
                    return iter([found])
                raise _refusal(key, error) from None
            if may_dump and (found := self._dumped(key)):
                return iter([found])
            may_dump = False
        raise Incomplete(f"key {shown(key)} keeps changing, and DUMP does not return it: try again while it rests")

    def _dumped(self, key: bytes) -> Found | None:
        with suppress(redis.ResponseError):
            pipeline = self._patient.pipeline(transaction=False)
            pipeline.dump(key)
            pipeline.execute_command(self._expiry, key)
            payload, expiry = pipeline.execute()
            if payload is not None and expiry != GONE:
                return self._of_payload(key, payload, self._deadline(now_ms(), expiry))
        return None

    def _paged(self, key: bytes) -> list[Found]:
        # Raises WatchError, Malformed.
        with self._patient.pipeline() as pipeline:
            pipeline.execute_command("WATCH", key)
            try:
                found = self._value(pipeline.execute_command, key)
            finally:  # after a change, that is the error
                pipeline.multi()
                pipeline.execute_command(self._expiry, key)
                [expiry] = pipeline.execute()
        return [] if expiry == GONE else [found._replace(deadline=self._deadline(now_ms(), expiry))]

    def _value(self, ask: paging.Ask, key: bytes) -> Found:
        type = ask("TYPE", key).decode(errors="replace")
        if type == STRING:
            return Entry(key, ask("GET", key), 0, self._database)
        if type not in TYPES:
            return Other(key, type, 0, self._database)
        items = self._shown(key, paging.items_of(ask, key, type))
        items = sound_stream(items) if type == STREAM else items
        return self._by_our_clock(Compound(key, type, Items(items), 0, self._database))

    def _by_our_clock(self, found: Found) -> Found:
        # The deadlines of fields always come as times of the server's clock.
        if not (self._skew_ms and isinstance(found, Compound) and found.items.timed):
            return found
        return found._replace(items=Items(
            (name, value, *(max(1, min(time - self._skew_ms, FIELD_DEADLINE_MAX)) for time in deadline))
            for name, value, *deadline in found.items))

    def _shown(self, key: bytes, items: Iterator[Item]) -> Iterator[Item]:
        for count, item in enumerate(items, 1):
            if count % paging.PAGE_ITEMS_MAX == 0:
                self._tally.show(f"reading {shown(key)}: {count} members")
            yield item


def _refusal(key: bytes, error: Exception) -> redis.RedisError:
    return redis.RedisError(f"key {shown(key)}: {error}")
