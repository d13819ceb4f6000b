"""What a source has besides its keys: function libraries and users."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

import redis

from ....scripts.lua.shebang import Refused, parse_library

LIBRARY, USER = "library", "user"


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

    def lose(self, kind: str, name: bytes | None, cause: object) -> None:
        """Note a loss; once, though each node of a cluster may report it."""
        if (loss := Loss(kind, name, str(cause))) not in self.losses:
            self.losses.append(loss)

    def read_libraries(self, server: redis.Redis) -> None:
        """Add the libraries of a server. Raises RedisError if the connection fails."""
        assert self.libraries is not None
        try:
            self._merge(LIBRARY, self.libraries, libraries_of(server))
        except redis.ResponseError as error:
            self.lose(LIBRARY, None, f"the source refuses FUNCTION LIST: {error}")

    def read_users(self, server: redis.Redis) -> None:
        """Add the users of a server. Raises RedisError if the connection fails."""
        assert self.users is not None
        try:
            self._merge(USER, self.users, users_of(server))
        except redis.ResponseError as error:
            self.lose(USER, None, f"the source refuses ACL LIST: {error}")

    def _merge(self, kind: str, known: dict[bytes, bytes], found: Mapping[bytes, bytes]) -> None:
        # A cluster does not replicate these between its masters, so no version is more right than another.
        for name, text in found.items():
            if not any(loss[:2] == (kind, name) for loss in self.losses) and known.setdefault(name, text) != text:
                del known[name]
                self.lose(kind, name, "the cluster's masters have different versions of it")


def libraries_of(server: redis.Redis) -> dict[bytes, bytes]:
    """Return the code of each library. Raises RedisError."""
    replies = server.execute_command("FUNCTION", "LIST", "WITHCODE")
    rows = (one if isinstance(one, dict) else dict(zip(one[::2], one[1::2], strict=True)) for one in replies)
    return {row[b"library_name"]: row[b"library_code"] for row in rows}


def users_of(server: redis.Redis) -> dict[bytes, bytes]:
    """Return the rules of each user. Raises RedisError."""
    lines = (line.split(b" ", 2) for line in server.execute_command("ACL", "LIST"))
    return {name: rules for _, name, rules in lines}


def library_name(code: bytes) -> bytes:
    """Return the name in the first line of a library. Raises ValueError."""
    try:
        return parse_library(code)[0]
    except Refused:
        raise ValueError("a library must begin with a line such as `#!lua name=NAME`") from None
