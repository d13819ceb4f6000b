"""One TLS session without I/O: bytes go in and out through memory, so that its owner keeps the socket to itself."""

import ssl
from contextlib import suppress

# What a session may have to send that no write has asked for. A client can provoke alerts, and never read them.
UNASKED_BYTES_MAX = 4096
RECORD_BYTES = 16 << 10


class Session:
    """A session of either side. Its methods raise ssl.SSLError, after which it is useless."""

    def __init__(self, context: ssl.SSLContext, host: str | None = None) -> None:
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        is_server = context.protocol == ssl.PROTOCOL_TLS_SERVER
        self.state = context.wrap_bio(self._incoming, self._outgoing, is_server, host)

    def feed(self, data: bytes) -> None:
        """Take received bytes."""
        self._incoming.write(data)

    def drain(self) -> bytes:
        """Return the bytes to send."""
        return self._outgoing.read()

    def shake(self) -> bool:
        """Continue the handshake, and return whether it is complete. This computes for about a millisecond."""
        try:
            self.state.do_handshake()
        except ssl.SSLWantReadError:
            return False
        return True

    def read(self, size: int = RECORD_BYTES) -> bytes | None:
        """Return up to `size` decrypted bytes; none at the end, and None if more must be fed first."""
        if self._outgoing.pending > UNASKED_BYTES_MAX:
            raise ssl.SSLError("too many alerts")
        try:
            return self.state.read(size)
        except ssl.SSLWantReadError:
            return None
        except ssl.SSLZeroReturnError:
            return b""

    def encrypt(self, data: bytes) -> bytes:
        """Return the bytes to send for this data."""
        rest = memoryview(data)
        while rest:
            rest = rest[self.state.write(rest) :]
        return self.drain()

    def goodbye(self) -> bytes:
        """Return the last bytes to send, which tell an end from a cut."""
        with suppress(ssl.SSLError):  # it would wait for the other side's
            self.state.unwrap()
        return self.drain()
