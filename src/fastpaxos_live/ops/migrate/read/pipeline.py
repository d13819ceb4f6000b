"""A pipeline for commands on one key each. That of redis-py takes five times as long for their short replies."""

from collections.abc import Sequence
from typing import IO, Any

import redis

LINE_BYTES_MAX = 1 << 16


def ask_each(server: redis.Redis, requests: Sequence[tuple[str, bytes]]) -> list[Any]:
    """Send commands, each with its key; return bytes, a number, None or a ResponseError for each. Raises RedisError."""
    heads = {command: _head(command) for command in {command for command, _ in requests}}
    data = b"".join([b"%b$%d\r\n%b\r\n" % (heads[command], len(key), key) for command, key in requests])
    with server.client() as client:
        connection: Any = client.connection
        try:
            connection.send_packed_command([data])
            with connection._sock.makefile("rb") as file:
                return [_reply(file) for _ in requests]
        except BaseException as error:
            connection.disconnect()  # the next request must not get the rest of these replies
            if isinstance(error, OSError | ValueError):
                raise redis.ConnectionError(f"can't read a reply: {error}") from None
            raise


def _head(command: str) -> bytes:
    words = command.encode().split()
    return b"*%d\r\n" % (len(words) + 1) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)


def _reply(file: IO[bytes]) -> Any:
    line = file.readline(LINE_BYTES_MAX)
    kind = line[:1] if line[-2:] == b"\r\n" else b""
    if kind == b":":
        return int(line[1:])
    if kind == b"+":
        return line[1:-2]
    if kind == b"-":
        return redis.ResponseError(line[1:-2].decode(errors="replace").removeprefix("ERR "))
    if kind == b"$":
        if (size := int(line[1:])) < 0:
            return None
        value = file.read(size)
        if file.read(2) == b"\r\n":
            return value
    raise ValueError("it is malformed" if file.read(1) else "the server has closed the connection")
