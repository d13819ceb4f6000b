"""What a subscriber reads from its connection, once redis-py has made it and logged in.

redis-py's parsers can't read *parcels*: pushes of a position, and of a string with the pushes before it
(docs/internals/proxy.md). Nothing here is decoded, and nothing connects again.
"""

import asyncio
import select
import socket
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import hiredis
import redis

from .lines import CLOSED, INCOMPLETE, reader_for
from .routing import Args

_READ_BYTES = 64 << 10
_RAW = {"decode_responses": False, "encoding_errors": "strict"}


def is_push(value: object) -> bool:
    """Return whether a value has come as a push of RESP3."""
    return isinstance(value, hiredis.PushNotification)


def _values_in(reader: hiredis.Reader, data: bytes) -> Iterator[Any]:
    reader.feed(data)
    while (value := reader.gets()) is not INCOMPLETE:
        yield value


class Pushes:
    """The replies and pushes of one connection, in their order. Errors are among them."""

    def __init__(self, connection: Any) -> None:
        self.values: deque[Any] = deque()
        self.position = b""  # after the last of them; empty: it is not known
        self.has_parcels = False
        self.unwanted = 0  # replies OK that are still to come, and are left out
        self._connection, self._outer, self._inner = connection, reader_for(_RAW), reader_for(_RAW)
        self._is_parsing = False

    def _packed(self, requests: tuple[Args, ...]) -> bytes:
        return b"".join(part for words in requests for part in self._connection.pack_command(*words))

    def _check(self) -> None:
        if self._is_parsing:  # a signal's handler has raised, and the rest of the stream makes no sense
            raise redis.ConnectionError("An earlier read of this connection was interrupted")

    def _parse(self, data: bytes) -> None:
        if not data:
            raise redis.ConnectionError(CLOSED)
        self._is_parsing = True
        values, position = list[Any](), self.position
        for value in _values_in(self._outer, data):
            if is_push(value) and len(value) == 2 and isinstance(value[1], bytes):
                position = value[0]
                values += _values_in(self._inner, value[1])
            elif self.unwanted and value == b"OK":
                self.unwanted -= 1
            else:
                values.append(value)
        self.values += [value for value in values if not is_push(value) or value[0] != b"invalidate"]
        self.position, self._is_parsing = position, False


class SocketPushes(Pushes):
    """For threads. One may send while another receives."""

    def __init__(self, connection: Any) -> None:
        super().__init__(connection)
        self._sock = connection._sock

    def send(self, *requests: Args) -> None:
        """Send requests. If that fails, `receive` raises, after it has got all that has arrived."""
        packed = self._packed(requests)
        try:
            self._sock.sendall(packed)
        except BaseException as error:
            with suppress(OSError):  # that of TLS would go on without decrypting
                socket.socket.shutdown(self._sock, socket.SHUT_RDWR)
            if not isinstance(error, OSError):
                raise

    def receive(self, timeout_s: float | None) -> bool:
        """Read what has arrived, or return False after that time. Raises redis.ConnectionError."""
        self._check()
        try:
            if not self._is_readable(timeout_s):
                return False
            data = self._sock.recv(_READ_BYTES)
        except (OSError, ValueError) as error:  # the latter if it was closed here
            raise redis.ConnectionError(f"Error while reading pushes: {error}") from error
        self._parse(data)
        return True

    def _is_readable(self, timeout_s: float | None) -> bool:
        if not hasattr(select, "poll"):  # eventlet removes it
            return bool(select.select([self._sock], [], [], timeout_s)[0])
        poller = select.poll()
        poller.register(self._sock, select.POLLIN)
        return bool(poller.poll(timeout_s and 1000 * timeout_s))


class StreamPushes(Pushes):
    """For asyncio. A `receive` that is cancelled loses nothing."""

    def __init__(self, connection: Any) -> None:
        super().__init__(connection)
        self._reader, self._writer = connection._reader, connection._writer

    async def send(self, *requests: Args) -> None:
        """Do the same as `SocketPushes`."""
        packed = self._packed(requests)
        if not self._writer.is_closing():
            self._writer.write(packed)

    async def receive(self, timeout_s: float | None) -> bool:
        """Do the same as `SocketPushes`."""
        self._check()
        try:
            async with asyncio.timeout(timeout_s) as timeout:
                data = await self._reader.read(_READ_BYTES)
        except OSError as error:
            if timeout.expired():
                return False
            raise redis.ConnectionError(f"Error while reading pushes: {error}") from error
        self._parse(data)
        return True
