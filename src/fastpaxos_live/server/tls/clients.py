"""The handshakes at the client port. A connection reaches the edge only after its handshake.

Until its first bytes come, a connection has no TLS state, and only counts against the limit for clients. Then it queues
for one of HANDSHAKES_MAX places. Beyond that limit, further connections wait in the kernel's queue, and displace those
that have been silent for PATIENCE_S.
"""

import asyncio
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import structlog

from ...spec.errors import ERR_NEEDS_TLS
from ..logging import RateLimit
from ..sockets import address_text
from .certificates import Certificates
from .session import Session
from .stream import Stream, TlsError

log = structlog.get_logger()

HANDSHAKES_MAX = 256
HANDSHAKE_S = 10.0  # for the first bytes, and again for the handshake
POOL_S = 60.0  # for the first bytes, as long as other connections begin their handshakes late
PATIENCE_S = 2.0  # with `tls_optional`, a connection that is silent for so long counts as plain

_Task = asyncio.Task[Stream | None]


class ClientHandshakes:
    """Takes accepted connections, and passes them on with their sessions."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, certificates: Certificates,
        then: Callable[[socket.socket, tuple, Session | None], None], vacancies: Callable[[], int] = int,
        on_drop: Callable[[], None] = lambda: None,
    ) -> None:
        """`vacancies` returns how many more clients the replica takes."""
        self._loop = loop
        self._certificates = certificates
        self._then, self._vacancies, self._on_drop = then, vacancies, on_drop
        self._thread = ThreadPoolExecutor(1, "tls-clients")
        self._places = asyncio.Semaphore(HANDSHAKES_MAX)
        self._tasks: set[_Task] = set()
        self._silent: dict[socket.socket, tuple[_Task, tuple, float]] = {}  # with address and time, the oldest first
        self._late_at = 0.0  # when a handshake has last begun after a silence of PATIENCE_S
        self._lines = RateLimit("more clients were refused")

    def _is_full(self) -> bool:
        # Those beyond the vacancies are told that the replica is full, which takes a handshake, too.
        return len(self._tasks) >= max(0, self._vacancies()) + HANDSHAKES_MAX

    def has_room(self) -> bool:
        """Return whether another connection may be added."""
        oldest = next(iter(self._silent.values()), None)
        return not self._is_full() or oldest is not None and self._loop.time() - oldest[2] > PATIENCE_S

    def add(self, sock: socket.socket, address: tuple) -> None:
        """Begin the handshake of a connection."""
        if self._is_full() and self._silent:
            oldest, its_address, _ = self._silent.pop(next(iter(self._silent)))
            self._tasks.discard(oldest)
            oldest.cancel()
            self._drop(its_address, "it is silent, and the limit for clients is reached")
        task = self._loop.create_task(self._shake(Stream(self._loop, sock), address))
        self._tasks.add(task)
        self._silent[sock] = task, address, self._loop.time()
        task.add_done_callback(lambda _: self._end(task, sock, address))

    def close(self) -> None:
        """End the handshakes that are under way."""
        for task in self._tasks:
            task.cancel()

    async def _shake(self, stream: Stream, address: tuple) -> Stream | None:
        is_optional, is_tls = self._certificates.is_optional, None
        try:
            async with asyncio.timeout(PATIENCE_S if is_optional else POOL_S):
                is_tls = await self._begins_with_tls(stream)
            del self._silent[stream.sock]
            if is_tls:
                async with self._places, asyncio.timeout(HANDSHAKE_S):
                    await stream.secure_client(self._certificates.contexts, self._thread)
                # No reply acknowledges the client's last message, so Nagle's algorithm would delay its first request.
                with suppress(OSError):
                    stream.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
            elif not is_optional:
                await stream.refuse(ERR_NEEDS_TLS)
                raise TlsError("it does not use TLS")
        except TimeoutError:
            if is_optional and is_tls is None:
                return stream
            self._drop(address, "its TLS handshake takes too long" if is_tls else "it has not begun a TLS handshake")
            return None
        except OSError as error:
            if isinstance(error, TlsError):
                self._drop(address, str(error))
            return None
        return stream

    async def _begins_with_tls(self, stream: Stream) -> bool:
        # A pool may connect at once, and then make one handshake after the other. While that goes on, its last
        # connections are not idle. Raises TimeoutError.
        began_at = self._loop.time()
        while (until := max(began_at, self._late_at) + HANDSHAKE_S) > self._loop.time():
            with suppress(TimeoutError):
                async with asyncio.timeout_at(until):
                    is_tls = await stream.begins_with_tls()
                if is_tls and self._loop.time() > began_at + PATIENCE_S:
                    self._late_at = self._loop.time()
                return is_tls
        raise TimeoutError

    def _drop(self, address: tuple, reason: str) -> None:
        self._on_drop()
        if self._lines.allows():
            log.warning("client refused", address=address_text(address), reason=reason)

    def _end(self, task: _Task, sock: socket.socket, address: tuple) -> None:
        self._tasks.discard(task)
        self._silent.pop(sock, None)
        stream = None
        try:
            stream = None if task.cancelled() else task.result()
        finally:
            if stream is None:
                sock.close()
        if stream is not None:
            self._then(sock, address, stream.session)
