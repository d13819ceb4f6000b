"""A connection that Python serves, with or without TLS: during its handshakes, or at the admin port."""

import asyncio
import socket
import ssl
from concurrent.futures import Executor
from contextlib import suppress

from ...text.tls import HANDSHAKE, tls_reason
from ..linger import REFUSAL_S
from .certificates import Contexts
from .session import RECORD_BYTES, Session

RECORD_HEAD_BYTES = 5  # the last two are the length


class TlsError(OSError):
    """The text says in a few words what is wrong with the other side's TLS."""


class Unanswered(TlsError):
    """The other side has closed the connection without a byte."""


class Stream:
    """A non-blocking socket, and its session once `secure` has made one. Methods raise OSError."""

    def __init__(self, loop: asyncio.AbstractEventLoop, sock: socket.socket) -> None:
        self.sock = sock
        self.session: Session | None = None
        self._loop = loop

    async def begins_with_tls(self) -> bool:
        """Wait for the first bytes, and return whether they are those of a handshake. They stay unread."""
        return HANDSHAKE.startswith(await self.peek(len(HANDSHAKE)))

    async def peek(self, most: int) -> bytes:
        while True:
            with suppress(BlockingIOError):
                if not (first := self.sock.recv(most, socket.MSG_PEEK)):
                    raise ConnectionResetError
                return first
            is_readable = asyncio.Event()
            self._loop.add_reader(self.sock.fileno(), is_readable.set)
            try:
                await is_readable.wait()
            finally:
                self._loop.remove_reader(self.sock.fileno())

    async def secure_client(self, contexts: Contexts, thread: Executor) -> None:
        """Do the handshake at the client or admin port, with the certificate that suits the client."""
        hello = b""
        while contexts.public and len(hello) < RECORD_HEAD_BYTES + int.from_bytes(hello[3:RECORD_HEAD_BYTES]):
            if not (part := await self._loop.sock_recv(self.sock, RECORD_BYTES)):
                break
            hello += part
        await self.secure(contexts.for_client(hello), thread, hello)

    async def secure(self, context: ssl.SSLContext, thread: Executor, received: bytes = b"") -> None:
        """Do the handshake. It computes in `thread`, so that a flood of handshakes delays no heartbeat."""
        session, has_heard = Session(context), bool(received)
        session.feed(received)
        while True:
            if has_heard or not session.state.server_side:
                try:
                    is_done = await self._loop.run_in_executor(thread, session.shake)
                except ssl.SSLError as error:
                    await self.refuse(session.drain())
                    raise TlsError(f"TLS: {tls_reason(error)}") from None
                except RuntimeError:
                    raise TlsError("TLS: no thread for the handshake") from None
                with suppress(ConnectionError):  # a client may have sent its requests, and closed; a read shows that
                    await self._loop.sock_sendall(self.sock, session.drain())
                if is_done:
                    self.session = session
                    return
            data = b""
            with suppress(ConnectionError):
                data = await self._loop.sock_recv(self.sock, RECORD_BYTES)
            if not data and has_heard:
                raise TlsError("TLS: it closed the connection in the handshake")
            if not data:
                raise Unanswered("it does not answer TLS: it has no [cell] tls_dir, or is busy")
            has_heard = True
            session.feed(data)

    async def refuse(self, last: bytes) -> None:
        """Send these bytes as they are, and wait a moment for the end."""
        await self._end_with(last, REFUSAL_S)

    async def linger(self, seconds: float) -> None:
        """End the session, and wait that long at most for the other side's end. Only `close` may follow."""
        session, self.session = self.session, None
        await self._end_with(b"" if session is None else session.goodbye(), seconds)

    async def _end_with(self, last: bytes, seconds: float) -> None:
        # Unread input would reset the connection: see host/lingering.py.
        with suppress(OSError):
            async with asyncio.timeout(seconds):
                await self._loop.sock_sendall(self.sock, last)
                self.sock.shutdown(socket.SHUT_WR)
                while await self._loop.sock_recv(self.sock, 4 * RECORD_BYTES):
                    await asyncio.sleep(0)  # the input may never pause

    async def recv(self, size: int) -> bytes:
        """Return up to `size` bytes; none at the end. What came with them stays in the session."""
        if self.session is None:
            return await self._loop.sock_recv(self.sock, size)
        try:
            while (data := self.session.read(size)) is None:
                await asyncio.sleep(0)  # records without data may never end
                if not (records := await self._loop.sock_recv(self.sock, RECORD_BYTES)):
                    return b""
                self.session.feed(records)
        except ssl.SSLError as error:
            raise TlsError(f"TLS: {tls_reason(error)}") from None
        return data

    async def sendall(self, data: bytes) -> None:
        """Send all of the data."""
        await self._loop.sock_sendall(self.sock, data if self.session is None else self.session.encrypt(data))

    def close(self) -> None:
        """Close the connection."""
        if self.session is not None:
            with suppress(OSError):
                self.sock.send(self.session.goodbye())
        self.sock.close()
