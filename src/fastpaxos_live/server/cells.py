"""Connections to the client ports of other cells of the cluster: `host.cluster.calls.Send` on sockets."""

import asyncio
import socket
import ssl
from collections.abc import Callable

import hiredis

from ..codec.reply import array, bulk
from ..host.cluster.calls import NO_KEY, NOT_MASTER
from ..spec.limits import FRAME_BYTES_MAX
from ..spec.rights import CELL_USER
from ..text import InputError, parse_address
from ..text.tls import tls_reason
from .tls.certificates import Certificates

IDLE_S = 5.0  # after which a connection that nothing uses is closed
_BUFFER_BYTES = 1 << 20
_HEAD_BYTES_MAX = 32  # that RESP adds to a string

_Line = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class _Refused(Exception):
    """The replica has replied with an error."""


class Lines:
    """Each request has a connection to itself, which the next request to that address may use again."""

    def __init__(self, certificates: Certificates | None, is_tls_optional: bool) -> None:
        self._certificates, self._is_tls_optional = certificates, is_tls_optional
        self._idle: dict[tuple[str, str], dict[_Line, asyncio.TimerHandle]] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    def __call__(self, address: str, key: str, request: bytes, then: Callable[[bytes], None]) -> Callable[[], object]:
        async def run() -> None:
            try:
                reply = b"+" + await self._ask((address, key), request)
            except _Refused as error:
                reply = f"-{error}".encode()
            except (OSError, EOFError, ValueError, InputError) as error:
                reply = f"-TRYAGAIN {address}: {_reason(error)}".encode()
            then(reply)

        task = asyncio.get_running_loop().create_task(run())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task.cancel

    async def _ask(self, place: tuple[str, str], request: bytes) -> bytes:
        line = self._take(place) or await self._open(*place)
        try:
            reply = await _exchange(line, b"FPL.CLUSTER", b"CALL", request)
        except _Refused as error:
            if str(error).startswith(NOT_MASTER):
                self._keep(place, line)
            else:
                line[1].close()
            raise
        except BaseException:
            line[1].transport.abort()
            raise
        self._keep(place, line)
        return reply

    async def _open(self, address: str, key: str) -> _Line:
        host, port = parse_address(address)
        # As between peers, the CA and then the key say who answers, not a host name.
        context = self._certificates.contexts.calling if self._certificates else None
        try:
            line = await asyncio.open_connection(host, port, ssl=context, limit=_BUFFER_BYTES)
        except (ssl.SSLError, ConnectionResetError):
            if not self._is_tls_optional:
                raise
            line = await asyncio.open_connection(host, port, limit=_BUFFER_BYTES)
        try:
            await _exchange(line, b"AUTH", CELL_USER, key.encode())
        except BaseException as error:
            line[1].transport.abort()
            if isinstance(error, _Refused):
                raise _Refused(f"TRYAGAIN {address} {NO_KEY}") from None
            raise
        return line

    def _take(self, place: tuple[str, str]) -> _Line | None:
        while lines := self._idle.get(place):
            line = next(reversed(lines))
            self._forget(place, line)
            if not line[0].at_eof() and not line[1].is_closing():
                return line
            line[1].close()
        return None

    def _keep(self, place: tuple[str, str], line: _Line) -> None:
        def close() -> None:
            self._forget(place, line)
            line[1].close()

        self._idle.setdefault(place, {})[line] = asyncio.get_running_loop().call_later(IDLE_S, close)

    def _forget(self, place: tuple[str, str], line: _Line) -> None:
        self._idle[place].pop(line).cancel()
        if not self._idle[place]:
            del self._idle[place]


async def _exchange(line: _Line, *words: bytes) -> bytes:
    reader, writer = line
    writer.write(array([*map(bulk, words)]))
    parser, size = hiredis.Reader(protocolError=ValueError, replyError=_Refused), 0
    while (reply := parser.gets()) is False:
        if not (part := await reader.read(_BUFFER_BYTES)):
            raise EOFError
        # hiredis would make room for an array of any length.
        if not size and part[0] not in b"+-$" or (size := size + len(part)) > FRAME_BYTES_MAX + _HEAD_BYTES_MAX:
            raise ValueError
        parser.feed(part)
    if not isinstance(reply, bytes):
        raise reply if isinstance(reply, _Refused) else ValueError
    return reply


def _reason(error: Exception) -> str:
    if isinstance(error, ssl.SSLError):
        return tls_reason(error)
    if isinstance(error, socket.gaierror):
        return "its name can't be resolved"
    if isinstance(error, OSError):
        return "no connection"
    return "the connection was closed" if isinstance(error, EOFError) else "this is no replica of a cell"
