"""The cell to which `import` writes, through failovers."""

import time
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Any, NamedTuple

import redis

from ..client import code_of
from ..codec.rdb_write import pack_collection
from ..disk.snapshots import Entry
from ..login import Login
from ..spec.operations import LEVELS
from ..spec.types.dump import OP_RESTORE_FIELDS, OP_RESTORE_WORDS
from ..text import Address
from .compound import Compound, distinct
from .errors import CommandFailed
from .query import Asker, find_master, members_of

TIMEOUT_S = 30.0
LOOK_S = 0.5  # of silence, after which another replica may be the master
RETRY_S = 30.0  # while the cell elects a master
PAUSE_S = 0.1  # between two attempts
TRANSIENT = {"TRYAGAIN", "CLUSTERDOWN", "UNKNOWN", "MOVED"}  # errors after which a write may be repeated


class TryAgain(CommandFailed):
    """The cell is electing a master."""


class Packed(NamedTuple):
    """A key with a collection that one RESTORE can carry."""

    key: bytes
    value: bytes  # the payload
    deadline: int
    database: int


Single = Entry | Packed


class Target:
    """The cell that gets the keys. `client` is connected to one of its replicas."""

    def __init__(self, address: Address) -> None:
        """Begin with the replica at that address. Raises CommandFailed."""
        with closing(Asker()) as asker:
            info = asker.ask(address)
        if info is None:
            raise CommandFailed(asker.no_answer(address))
        self._info = info
        self.takes_collections = int(info.get("level", 1)) >= LEVELS[OP_RESTORE_WORDS]
        self._takes_timed = int(info.get("level", 1)) >= LEVELS[OP_RESTORE_FIELDS]
        self._connect(address)

    def _connect(self, address: Address) -> None:
        self._address = address
        self.client = Login.of_environment().connect(address, socket_timeout=TIMEOUT_S)

    def follow_master(self) -> None:
        """Connect to the master, if one answers."""
        with closing(Asker()) as asker:
            master = asker.ask_master(self._info)
        if master is not None:
            self.client.close()
            self._connect(next(member.client for member in members_of(master) if member.name == master["replica"]))

    def _await_reply(self, connection: Any) -> None:
        """Wait until a reply begins. A master that hangs closes no connection, so this raises ConnectionError then."""
        until = time.monotonic() + TIMEOUT_S
        try:
            while not connection.can_read(LOOK_S):
                if (self._has_other_master() or time.monotonic() > until) and not connection.can_read(0):
                    raise redis.ConnectionError(f"{self._address} does not answer")
        except BaseException:
            connection.disconnect()  # or the next request would get this reply
            raise

    def _has_other_master(self) -> bool:
        with closing(Asker(LOOK_S)) as asker:
            infos = asker.ask_all([member for member in members_of(self._info) if member.client != self._address])
        return find_master([info for info in infos if info and info["cell_id"] == self._info["cell_id"]]) is not None

    @property
    def _policy(self) -> str:
        """The policy by which the cell evicted at the beginning, or "" for none."""
        return str(self._info.get("maxmemory_policy", "")).replace("noeviction", "")

    def _evictions(self) -> dict[str, int]:
        """Return how many keys each process of the cell has seen evicted; any one may be gone at the next call."""
        if not self._policy:
            return {}
        with closing(Asker()) as asker:
            infos = [asker.ask(self._address), *asker.ask_all(members_of(self._info))]
        return {
            info["run_id"]: int(info["evicted_keys"]) for info in infos
            if info and "evicted_keys" in info and info["cell_id"] == self._info["cell_id"]}

    def _evicted_since(self, before: dict[str, int]) -> int:
        """Return how many keys the cell has evicted since `_evictions` returned that."""
        return max([0, *(count - before[id] for id, count in self._evictions().items() if id in before)])


def packed(entry: Entry | Compound, longest: int) -> Single | Compound:
    """Return a key in the form in which it is written: a short collection as a payload of at most that length."""
    if isinstance(entry, Compound) and entry.items.is_short:
        payload = pack_collection(entry.type, distinct(entry.type, entry.items), for_7_2=True)
        if len(payload) <= longest:
            return Packed(entry.key, payload, entry.deadline, entry.database)
    return entry


def longest_value(target: redis.Redis) -> int:
    """Return how long the values of a cell may be. Raises CommandFailed."""
    try:
        setting: Any = target.config_get("proto-max-bulk-len")
        return int(setting["proto-max-bulk-len"])
    except (redis.RedisError, KeyError) as error:
        raise CommandFailed(f"can't read the cell's limit for values: {error}") from None


def _ask(target: Target, *request: Any) -> Any:
    return repeated(target, partial(_once, target, *request))


def _once(target: Target, *request: Any) -> Any:
    try:
        with target.client.client() as client:
            connection: Any = client.connection
            connection.send_command(*request)
            target._await_reply(connection)
            return client.parse_response(connection, request[0])
    except redis.ResponseError as error:
        if code_of(error) in TRANSIENT:
            raise redis.ConnectionError(str(error)) from None
        raise


def repeated(target: Target, attempt: Callable[[], Any]) -> Any:
    """Return the result of an attempt, which is repeated while the cell elects a master. Raises as `write`."""
    retry_until = 0.0
    while True:
        try:
            return attempt()
        except (redis.ConnectionError, redis.TimeoutError, TryAgain):
            retry_until = retry_until or time.monotonic() + RETRY_S  # a time-out alone takes that long
            if time.monotonic() > retry_until:
                raise
            time.sleep(PAUSE_S)
            target.follow_master()
