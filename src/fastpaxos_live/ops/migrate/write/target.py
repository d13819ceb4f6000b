"""The cell to which `import` writes, through failovers."""

import time
from contextlib import closing
from functools import partial
from typing import Any, NamedTuple

import redis

from ....client.requests import means
from ....disk.snapshots import Entry
from ....spec.limits import VALUE_BYTES_MAX
from ....spec.outcomes import Outcome
from ....text import Address
from ... import feedback
from ...errors import CommandFailed
from ...remote.cell import RemoteCell
from ...remote.identity import stranger
from ...remote.query import Asker, Info, find_master, members_of
from ..compound import Compound
from ..compound_requests import payload_of
from ..entries import as_bulks

TIMEOUT_S = 30.0
LOOK_S = 0.5  # of silence, after which another replica may be the master


class Packed(NamedTuple):
    """A key with a collection that one RESTORE can carry."""

    key: bytes
    value: bytes  # the payload
    deadline: int
    database: int


Single = Entry | Packed


class Bulks(NamedTuple):
    """The last words of a request, encoded: redis-py would take longer for many than the cell to execute them."""

    words: int
    data: bytes


class Target(RemoteCell):
    """The cell that gets the keys."""

    def __init__(self, address: Address) -> None:
        """Begin with the replica at that address. Raises CommandFailed."""
        super().__init__([address], TIMEOUT_S)
        with closing(Asker()) as asker:
            info = asker.ask(address)
        if info is None:
            raise CommandFailed(asker.no_answer(address))
        self.info = self.named = info
        self.note_members([address, *_master_first(info)])

    @property
    def client(self) -> redis.Redis:
        """The client of the replica that was named, or has last answered as master."""
        return self.connection()

    def follow_master(self) -> None:
        """Turn to the master, if one answers."""
        self.close()
        with closing(Asker()) as asker:
            for address in self.candidates():
                if (info := asker.ask(address)) and not self.stranger(address, info):
                    self.note_members([address] * (not info.get("witness")) + _master_first(info))
                    if find_master([info]) and info["lease_held"]:
                        return

    def after_failure(self, failure: Exception) -> None:
        super().after_failure(failure)
        self.follow_master()

    def ask(self, *request: Any) -> Any:
        """Return the reply to a request that may be repeated. Raises RedisError."""
        return self.at_master(partial(self.once, *request))

    def once(self, *request: Any) -> Any:
        """Send a request, and return its reply. Raises RedisError: ConnectionError if it is worth repeating."""
        try:
            with self.client.client() as client:
                connection: Any = client.connection
                if isinstance(last := request[-1], Bulks):
                    head = as_bulks(bytes(connection.encoder.encode(word)) for word in request[:-1])
                    connection.send_packed_command([b"*%d\r\n%b%b" % (len(request) - 1 + last.words, head, last.data)])
                else:
                    connection.send_command(*request)
                self.await_reply(connection)
                return client.parse_response(connection, request[0])
        except redis.ResponseError as error:
            if means(error, Outcome.TRANSIENT):
                raise redis.ConnectionError(str(error)) from None
            raise

    def await_reply(self, connection: Any) -> None:
        """Wait until a reply begins. A master that hangs closes no connection, so this raises ConnectionError then."""
        until = time.monotonic() + TIMEOUT_S
        try:
            while not connection.can_read(LOOK_S):
                if (self._has_other_master() or time.monotonic() > until) and not connection.can_read(0):
                    raise redis.ConnectionError(f"{self.addresses[0]} does not answer")
        except BaseException:
            connection.disconnect()  # or the next request would get this reply
            raise

    def _has_other_master(self) -> bool:
        with closing(Asker(LOOK_S)) as asker:
            infos = asker.ask_all([member for member in members_of(self.info) if member.client != self.addresses[0]])
        return find_master([info for info in infos if info and not stranger(info, self.info)]) is not None

    @property
    def policy(self) -> str:
        """The policy by which the cell evicted at the beginning, or "" for none."""
        return str(self.info.get("maxmemory_policy", "")).replace("noeviction", "")

    def evictions(self) -> dict[str, int]:
        """Return how many keys each process of the cell has seen evicted; any one may be gone at the next call."""
        if not self.policy:
            return {}
        with closing(Asker()) as asker:
            infos = [asker.ask(self.addresses[0]), *asker.ask_all(members_of(self.info))]
        return {
            info["run_id"]: int(info["evicted_keys"]) for info in infos
            if info and "evicted_keys" in info and not stranger(info, self.info)}

    def evicted_since(self, before: dict[str, int]) -> int:
        """Return how many keys the cell has evicted since `evictions` returned that."""
        return max([0, *(count - before[id] for id, count in self.evictions().items() if id in before)])


def _master_first(info: Info) -> list[Address]:
    members = sorted(members_of(info), key=lambda member: (member.name != info.get("master"), member.is_witness))
    return [member.client for member in members]


def packed(entry: Entry | Compound, longest: int) -> Single | Compound:
    """Return a key in the form in which it is written: a short collection as a payload of at most that length."""
    if isinstance(entry, Compound) and entry.items.is_short:
        payload = payload_of(entry)
        if len(payload) <= longest:
            return Packed(entry.key, payload, entry.deadline, entry.database)
    return entry


def longest_value(target: redis.Redis) -> int:
    """Return how long the values of a cell may be. Raises CommandFailed."""
    try:
        setting: Any = target.config_get("proto-max-bulk-len")
        return int(setting["proto-max-bulk-len"])
    except redis.exceptions.NoPermissionError:
        feedback.warn(f"the cell refuses CONFIG GET, so its limit for values is taken to be {VALUE_BYTES_MAX} bytes")
        return VALUE_BYTES_MAX
    except (redis.RedisError, KeyError) as error:
        raise CommandFailed(f"can't read the cell's limit for values: {error}") from None
