"""The handshakes at the client port. A connection reaches the edge only after its handshake.

At most HANDSHAKES_MAX are under way. Further connections wait in the kernel's queue, and displace those that have had
PATIENCE_S: a burst of clients gets in one after the other, and silent connections can't hold the places.
"""

import asyncio
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import structlog

from ..logging import RateLimit
from ..sockets import address_text
from .certificates import Certificates
from .session import Session
from .stream import Stream, TlsError

log = structlog.get_logger()

HANDSHAKES_MAX = 256
HANDSHAKE_S = 10.0
PATIENCE_S = 2.0  # with `tls_optional`, a connection that is silent for so long counts as plain
NEEDS_TLS = b"-ERR this port needs TLS: use rediss://, or redis-cli --tls\r\n"


class ClientHandshakes:
    """Takes accepted connections, and passes them on with their sessions."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, certificates: Certificates,
        then: Callable[[socket.socket, tuple, Session | None], None],
    ) -> None:
        self._loop = loop
        self._certificates = certificates
        self._then = then
        self._thread = ThreadPoolExecutor(1, "tls-clients")
        self._began: dict[asyncio.Task[Stream | None], float] = {}  # the oldest first
        self._lines = RateLimit("more clients were refused")

    def has_room(self) -> bool:
        """Return whether another connection may be added."""
        return len(self._began) < HANDSHAKES_MAX or self._loop.time() - next(iter(self._began.values())) > PATIENCE_S

    def add(self, sock: socket.socket, address: tuple) -> None:
        """Begin the handshake of a connection."""
        if len(self._began) >= HANDSHAKES_MAX:
            oldest = next(iter(self._began))
            del self._began[oldest]
            oldest.cancel()
        task = self._loop.create_task(self._shake(Stream(self._loop, sock), address))
        self._began[task] = self._loop.time()
        task.add_done_callback(lambda _: self._end(task, sock, address))

    def close(self) -> None:
        """End the handshakes that are under way."""
        for task in self._began:
            task.cancel()

    async def _shake(self, stream: Stream, address: tuple) -> Stream | None:
        is_optional, is_tls = self._certificates.is_optional, None
        try:
            async with asyncio.timeout(PATIENCE_S if is_optional else HANDSHAKE_S) as limit:
                is_tls = await stream.begins_with_tls()
                if is_tls:
                    if is_optional:
                        limit.reschedule(self._loop.time() + HANDSHAKE_S)
                    await stream.secure(self._certificates.contexts.clients, self._thread)
                elif not is_optional:
                    await stream.refuse(NEEDS_TLS)
                    raise TlsError("it does not use TLS")
        except TimeoutError:
            return stream if is_optional and is_tls is None else None
        except OSError as error:
            if isinstance(error, TlsError) and self._lines.allows():
                log.warning("client refused", address=address_text(address), reason=str(error))
            return None
        return stream

    def _end(self, task: asyncio.Task[Stream | None], sock: socket.socket, address: tuple) -> None:
        self._began.pop(task, None)
        stream = None
        try:
            stream = None if task.cancelled() else task.result()
        finally:
            if stream is None:
                sock.close()
        if stream is not None:
            self._then(sock, address, stream.session)
