"""The far end of a tunnel (service/commands/tunnel.py): a connection to a port of a member."""

import asyncio
import os
import socket
from collections.abc import Callable
from contextlib import suppress

from ..service.system import DumpSink
from ..text import parse_address
from .rdb.converter import PART_BYTES, NotSent, pass_on

CONNECT_S = 5.0


class OsTunnel:
    """Implements `System.open_tunnel`, and the `Tunnel` that it returns."""

    def __init__(self, address: str, sink: DumpSink, then: Callable[[str], None]) -> None:
        self._writer: asyncio.StreamWriter | None = None
        self._receiving = asyncio.create_task(self._receive(address, sink, then))
        self._sending: asyncio.Task[None] | None = None

    def send(self, data: bytes, then: Callable[[], None]) -> None:
        self._sending = asyncio.create_task(self._send(data, then))

    def close(self) -> None:
        self._receiving.cancel()
        if self._sending is not None:
            self._sending.cancel()

    async def _send(self, data: bytes, then: Callable[[], None]) -> None:
        if self._writer is not None and not self._writer.is_closing():
            with suppress(OSError):  # `_receive` reports the end, after all that came before it
                self._writer.write(data)
                await self._writer.drain()
        then()

    async def _receive(self, address: str, sink: DumpSink, then: Callable[[str], None]) -> None:
        try:
            async with asyncio.timeout(CONNECT_S):
                reader, self._writer = await asyncio.open_connection(*parse_address(address), limit=PART_BYTES)
        except socket.gaierror:
            return then("its name can't be resolved")
        except OSError as error:
            return then(os.strerror(error.errno) if error.errno else "no connection")
        then("")
        try:
            with suppress(OSError, NotSent):
                while part := await reader.read(PART_BYTES):
                    await pass_on(sink, part)
            sink.end("")
        finally:
            self._writer.transport.abort()
