"""What guards the data of a running Redis, and would not guard it in a cell."""

import re
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from typing import Any

import redis

from ...client.login import Login
from ...spec.commands import COMMANDS
from ...text import Url
from .read.server import connect
from .write.target import TIMEOUT_S, Target

TEXTS = {
    "password": "the source demands a password, and the cell none: set one with `ACL SETUSER default >PASSWORD`",
    "tls": "the source is reached by TLS, and the cell takes connections without: see [cell] tls_dir and tls_optional",
    "appendfsync": "the source syncs each write, and the cell does not: see `fastpaxos-live config set fsync always`",
    "min-replicas-to-write": "the source refuses writes unless it has more replicas than a majority of the cell",
}
"""By the name in JSON."""


def release_of(version: str) -> list[int]:
    """Return the major and the minor number: a patch release brings no commands."""
    return [*map(int, re.findall("[0-9]+", version)[:2])]


def disabled_at(server: redis.Redis, version: str) -> list[str]:
    """Return the commands of a cell that `rename-command` has taken from a server. Raises RedisError.

    No setting shows that, and a try would run them. But COMMAND knows nothing of their names.
    """
    names = [
        name
        for name, command in COMMANDS.items()
        if release_of(command.since) <= release_of(version) and command.is_of_redis()
    ]
    try:
        rows = server.execute_command("COMMAND", "INFO", *names)
    except redis.ResponseError as error:
        return ["command"] if "unknown command" in str(error).lower() else []
    return [name for name, row in zip(names, rows, strict=False) if not row]


def disabled_text(names: Sequence[str]) -> str:
    return (
        f"the source has turned off or renamed {', '.join(names).upper()}, but in the cell only rights do that: "
        f"run `ACL SETUSER NAME {' '.join(f'-{name}' for name in names)}` for each user, also for `default`"
    )


def lacking(server: redis.Redis, url: Url, cell: Target) -> Iterator[str]:
    """Yield the keys of TEXTS that hold for a server, which gives raw replies, and a cell. Raises RedisError."""
    if url.password is not None and _demands_password(connect(url._replace(user=None, password=None))):
        anonymous = Login(trust=cell.login.trust).connect(cell.addresses[0], socket_timeout=TIMEOUT_S)
        if _demands_password(anonymous) is False:
            yield "password"
    if url.scheme == "rediss" and cell.info.get("tls", "off") != "required":
        yield "tls"
    if cell.info.get("fsync", "always") != "always":
        if (_setting(server, "appendonly"), _setting(server, "appendfsync")) == (b"yes", b"always"):
            yield "appendfsync"
    if int(_setting(server, "min-replicas-to-write") or 0) >= cell.info.get("quorum", 2):
        yield "min-replicas-to-write"


def _demands_password(anonymous: redis.Redis) -> bool | None:
    # None: that is unknown. A user with `nopass` takes any password, so that one was given proves nothing.
    try:
        with closing(anonymous):
            anonymous.ping()
    except redis.AuthenticationError, redis.exceptions.NoPermissionError:
        return True
    except redis.RedisError:
        return None
    return False


def _setting(server: redis.Redis, name: str) -> bytes:
    with suppress(redis.ResponseError):  # hosted services refuse CONFIG
        pair: Any = server.execute_command("CONFIG", "GET", name)
        return bytes(pair[1]) if pair else b""
    return b""
