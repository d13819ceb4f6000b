"""TLS between replicas. Both sides show a certificate of the cell's CA, which must name the replica of their HELLO."""

from concurrent.futures import ThreadPoolExecutor

from ...text.tls import ALERT, REPLICA_URI
from .certificates import Certificates, replica_names
from .session import Session
from .stream import Stream, TlsError

NEEDS_TLS = ALERT + b"\x03\x00\x02\x02\x46"  # a fatal `protocol_version`, which tells a plain caller the cause


class PeerHandshakes:
    """Secures the connections of `Links`. Methods raise OSError."""

    def __init__(self, certificates: Certificates) -> None:
        self.is_optional = certificates.is_optional
        self._certificates = certificates
        self._thread = ThreadPoolExecutor(1, "tls-peers")  # not that of the clients, who may be many

    async def call(self, stream: Stream) -> None:
        """Do the handshake of a connection that this replica has dialled."""
        await stream.secure(self._certificates.contexts.calling, self._thread)
        check_name(stream.session)

    async def answer(self, stream: Stream) -> None:
        """Do the handshake of a connection that another host has dialled, unless that may do without."""
        if await stream.begins_with_tls():
            await stream.secure(self._certificates.contexts.called, self._thread)
            check_name(stream.session)
        elif not self.is_optional:
            await stream.refuse(NEEDS_TLS)
            raise TlsError("it does not use TLS, which this replica demands")


def check_name(session: Session | None, name: str | None = None) -> None:
    """Raise TlsError unless the other side's certificate is that of this replica; without a name, of any."""
    if session is None:
        return
    if not (names := replica_names(session)):
        raise TlsError(f"TLS: its certificate is not that of a replica: it has no name {REPLICA_URI}NAME")
    if name is not None and name not in names:
        raise TlsError(f"TLS: it says that it is {name}, but its certificate is for {', '.join(map(repr, names))}")
