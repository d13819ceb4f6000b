"""Pipelines whose requests and replies are handled by compiled code."""

import select
from collections.abc import Iterable, Sequence
from contextlib import nullcontext
from functools import cache
from typing import Any

import redis

from ....disk.tools.dumps._dumps import replies_in, requests_for

RECEIVE_BYTES = 1 << 16


def ask_each(server: redis.Redis, requests: Sequence[tuple[str, bytes]]) -> list[Any]:
    """Send commands, each with its key; return bytes, a number, None or a ResponseError for each. Raises RedisError."""
    return ask_about(server, [command for command, _ in requests], [key for _, key in requests])


def ask_about(server: redis.Redis, commands: Iterable[str], keys: Sequence[bytes]) -> list[Any]:
    """Do the same as `ask_each`, for the commands and the keys apart."""
    return exchange(server, requests_for(map(_head, commands), keys), len(keys))


def exchange(server: redis.Redis, requests: bytes, count: int) -> list[Any]:
    """Send that many requests, and return their replies. Raises RedisError.

    A client that has a single connection saves the work of its pool, which takes as long as some hundred keys.
    """
    if not count:
        return []
    with nullcontext(server) if server.connection else server.client() as client:
        connection: Any = client.connection
        try:
            _drop_if_closed(connection)
            connection.send_packed_command([requests])
            return _replies(connection._sock, count)
        except BaseException as error:
            connection.disconnect()  # the next request must not get the rest of these replies
            if isinstance(error, OSError | ValueError):
                raise redis.ConnectionError(f"can't read a reply: {error}") from None
            raise


def _drop_if_closed(connection: Any) -> None:
    # A server may close a connection that was idle. The next request then opens a new one, as with a pool.
    if connection._sock is not None:
        poll = select.poll()
        poll.register(connection._sock, select.POLLIN)
        if poll.poll(0):
            connection.disconnect()


@cache
def _head(command: str) -> bytes:
    words = command.encode().split()
    return b"*%d\r\n" % (len(words) + 1) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)


def _replies(socket: Any, count: int) -> list[Any]:
    replies: list[Any] = []
    data = bytearray()
    while len(replies) < count:
        if not (more := socket.recv(RECEIVE_BYTES)):
            raise ValueError("the server has closed the connection")
        data += more
        whole, size = replies_in(data, _error)
        replies += whole
        del data[:size]
    if data or len(replies) > count:
        raise ValueError("there are more replies than requests")
    return replies


def _error(line: bytes) -> redis.ResponseError:
    return redis.ResponseError(line.decode(errors="replace").removeprefix("ERR "))
