"""What a source has besides its keys: function libraries, users and settings."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import redis

from ....scripts.lua.shebang import Refused, parse_library

LIBRARY, USER = "library", "user"
# The settings that change what a program sees, with their defaults in Redis.
SETTINGS = {
    "notify-keyspace-events": "", "maxmemory": "0", "maxmemory-policy": "noeviction", "maxmemory-clients": "0",
    "timeout": "0", "databases": "16", "proto-max-bulk-len": "536870912", "client-query-buffer-limit": "1073741824",
    "lua-time-limit": "5000", "tracking-table-max-keys": "1000000", "stream-node-max-entries": "100",
    "slowlog-log-slower-than": "10000", "slowlog-max-len": "128", "latency-monitor-threshold": "0",
}  # fmt: skip


class Loss(NamedTuple):
    """A library or a user that is not copied."""

    kind: str
    name: bytes | None  # None: the source does not even show the names
    cause: str


@dataclass
class Extras:
    """Collects them while a source is read. A field that is None is not wanted."""

    libraries: dict[bytes, bytes] | None = None  # the code of each
    users: dict[bytes, bytes] | None = None  # the rules of each, as in ACL LIST
    losses: list[Loss] = field(default_factory=list)
    tolerated: set[Loss] = field(default_factory=set)  # those that fail only a strict import
    settings: dict[str, str] | None = None  # of SETTINGS
    hides_settings: bool = False

    def lose(self, kind: str, name: bytes | None, cause: object, *, is_tolerated: bool = False) -> None:
        """Note a loss; once, though each node of a cluster may report it."""
        if (loss := Loss(kind, name, str(cause))) not in self.losses:
            self.losses.append(loss)
        if is_tolerated:
            self.tolerated.add(loss)

    def read_settings(self, server: redis.Redis) -> None:
        """Add the settings of a server. Raises RedisError if the connection fails."""
        assert self.settings is not None
        try:
            for name in SETTINGS:  # Redis 6 takes only one name, and "*" would fetch passwords
                found: Any = server.config_get(name)
                self.settings |= {name: found[name] or ""} if name in found else {}
        except redis.ResponseError:
            self.hides_settings = True

    def read_libraries(self, server: redis.Redis) -> None:
        """Add the libraries of a server. Raises RedisError if the connection fails."""
        assert self.libraries is not None
        try:
            self.merge(LIBRARY, self.libraries, libraries_of(server))
        except redis.ResponseError as error:
            self.lose(LIBRARY, None, f"the source refuses FUNCTION LIST: {error}", is_tolerated=True)

    def read_users(self, server: redis.Redis) -> None:
        """Add the users of a server. Raises RedisError if the connection fails."""
        assert self.users is not None
        try:
            self.merge(USER, self.users, users_of(server))
        except redis.ResponseError as error:
            self.lose(USER, None, f"the source refuses ACL LIST: {error}", is_tolerated=True)

    def merge(self, kind: str, known: dict[bytes, bytes], found: Mapping[bytes, bytes]) -> None:
        # A cluster does not replicate these between its masters, so no version is more right than another.
        for name, text in found.items():
            if not any(loss[:2] == (kind, name) for loss in self.losses) and known.setdefault(name, text) != text:
                del known[name]
                self.lose(kind, name, "the cluster's masters have different versions of it")


def libraries_of(server: redis.Redis) -> dict[bytes, bytes]:
    """Return the code of each library. Raises RedisError."""
    return libraries_in(server.execute_command("FUNCTION", "LIST", "WITHCODE"))


def libraries_in(replies: list[Any]) -> dict[bytes, bytes]:
    """Return the code of each library in the reply to FUNCTION LIST WITHCODE."""
    rows = (one if isinstance(one, dict) else dict(zip(one[::2], one[1::2], strict=True)) for one in replies)
    return {row[b"library_name"]: row[b"library_code"] for row in rows}


def users_of(server: redis.Redis) -> dict[bytes, bytes]:
    """Return the rules of each user. Raises RedisError."""
    return users_in(server.execute_command("ACL", "LIST"))


def users_in(reply: list[bytes]) -> dict[bytes, bytes]:
    """Return the rules of each user in the reply to ACL LIST."""
    lines = (line.split(b" ", 2) for line in reply)
    return {name: rules for _, name, rules in lines}


def library_name(code: bytes) -> bytes:
    """Return the name in the first line of a library. Raises ValueError."""
    try:
        return parse_library(code)[0]
    except Refused:
        raise ValueError("a library must begin with a line such as `#!lua name=NAME`") from None
