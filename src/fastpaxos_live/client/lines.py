"""Lines: connections that redis-py has made and logged in, on which hiredis alone packs and parses.

Nothing here repeats a request. The lines of asyncio are in `async_lines`.
"""

import select
from collections.abc import Callable, Sequence
from typing import Any

import hiredis
import redis
from redis._parsers import BaseParser

INCOMPLETE = object()
CLOSED = "Connection closed by server."
_READ_BYTES = 64 << 10
_TEXTS = frozenset({bytes, str})


def reader_for(given: dict[str, Any]) -> hiredis.Reader:
    """Return a parser that gives the replies of redis-py with these arguments of a connection, and returns errors."""
    return hiredis.Reader(
        protocolError=redis.InvalidResponse,
        replyError=BaseParser.parse_error,
        encoding=given["encoding"] if given["decode_responses"] else None,
        errors=given["encoding_errors"],
        notEnoughData=INCOMPLETE,
    )


def pack(words: Sequence[Any], encode: Callable[[Any], Any]) -> bytes:
    """Return a request. Texts become UTF-8, and `encode` converts other types. Raises what that does, UnicodeError."""
    # hiredis crashes if the `repr` of a number raises, as it does for a huge one or at a signal, and likewise for the
    # buffer of a subclass of bytes. Some releases ignore the strides of a memoryview.
    if not _TEXTS.issuperset(map(type, words)):
        words = [
            one if (kind := type(one)) in _TEXTS else repr(one) if kind is int else b"%b" % encode(one) for one in words
        ]
    return hiredis.pack_command(tuple(words))


class Packer:
    """The `command_packer` of redis-py's connections. Its own gives numbers to hiredis in older releases."""

    def __init__(self, encode: Callable[[Any], Any]) -> None:
        self._encode = encode

    def pack(self, name: str | bytes, *words: Any) -> list[bytes]:
        """Return a request, whose name may have several words."""
        return [pack([*name.split(), *map(self._encode, words)], self._encode)]


def address_in(given: dict[str, Any]) -> str:
    """Return the address in the arguments of a connection."""
    return str(given.get("path") or f"{given['host']}:{given['port']}")


class Line:
    """The socket of a connection, for one thread at a time. Between requests, redis-py may use it, too."""

    def __init__(self, sock: Any, given: dict[str, Any]) -> None:
        self.sock, self._given = sock, given
        self._reader, self._room = reader_for(given), bytearray(_READ_BYTES)
        poller = select.poll()
        poller.register(sock, select.POLLIN)
        self.poll = poller.poll

    def exchange(self, packed: bytes) -> Any:
        """Return the reply to a request, which may be an error. After an exception, close the connection."""
        sock, reader, room = self.sock, self._reader, self._room
        try:
            sock.sendall(packed)
            while count := sock.recv_into(room):
                reader.feed(room, 0, count)  # type: ignore[arg-type]  # it takes any buffer
                if (reply := reader.gets()) is not INCOMPLETE:
                    return reply
        except TimeoutError:
            raise redis.TimeoutError(f"Timeout reading from {address_in(self._given)}") from None
        except OSError as error:
            raise redis.ConnectionError(f"Error while reading from {address_in(self._given)} : {error.args}") from error
        raise redis.ConnectionError(CLOSED)
