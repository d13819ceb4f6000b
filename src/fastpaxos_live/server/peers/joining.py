"""A replica that joins a cell: its first look at a peer, and the lines about its progress."""

import shlex
import socket
import ssl
import time
from contextlib import ExitStack
from secrets import token_bytes

from ...config.cell import CellConfig, ReplicaConfig
from ...interfaces import Status
from ...peers.handshake import NONCE_BYTES, Handshake, Hello, Refused
from ...text import Address
from ...text.tls import tls_reason
from ..loggers import log
from ..tls.certificates import Certificates
from .links import HANDSHAKE_S

PROGRESS_S = 2.0  # between two lines about a learner that catches up


def hello_of(peer: Address, key: bytes, certificates: Certificates | None = None) -> Hello:
    """Return what the replica at this peer address says of itself, and say nothing in return. This blocks.

    Raises OSError, and Refused if it is no replica of the cell with this key.
    """
    if certificates is not None:
        try:
            return _hello_of(peer, key, certificates.contexts.calling)
        except (ssl.SSLError, ConnectionResetError) as error:
            if not certificates.is_optional:
                raise Refused(f"TLS: {tls_reason(error)}") from None
    return _hello_of(peer, key, None)


def _hello_of(peer: Address, key: bytes, context: ssl.SSLContext | None) -> Hello:
    handshake = Handshake(key, Hello(0, 0, "", 0, {}), token_bytes(NONCE_BYTES), calls=True)
    with ExitStack() as stack:
        sock = stack.enter_context(socket.create_connection(peer, HANDSHAKE_S))
        if context is not None:
            sock = stack.enter_context(context.wrap_socket(sock))
        said = handshake.begin()
        while handshake.peer is None:
            sock.sendall(said)
            try:
                data = sock.recv(handshake.wanted)
            except ConnectionError:
                data = b""
            if not data:
                raise Refused(handshake.end_text())
            said = handshake.feed(data)
    return handshake.peer


class LearnerLog:
    """Logs how far a learner has come, and what to run when it has caught up."""

    def __init__(self) -> None:
        self._logged_at = time.monotonic()
        self._has_told = False

    def poll(self, cell: CellConfig, me: ReplicaConfig, status: Status) -> None:
        """Log a line if one is due. Call this only for a learner."""
        master = cell.by_id(status["master"])
        if self._has_told:
            return
        if status["caught_up"] and master is not None:
            self._has_told = True
            learners = [each.name for each in cell.replicas if each not in cell.voters]
            is_odd = len(cell.replicas) % 2
            command = f"fastpaxos-live member promote {master.client} {' '.join(learners) if is_odd else me.name}"
            for option, path in (("--password-file", cell.password_file), ("--tls-dir", cell.tls_dir)):
                command += f" {option} {shlex.quote(str(path))}" if path is not None else ""
            advice = "" if is_odd or len(cell.voters) % 2 == 0 else (
                "; the voters would be an even number, so join another replica and name both, or use `member replace`")
            log.info(f"this learner has caught up; to let it vote, run `{command}`{advice}", keys=status["keys"])
        elif time.monotonic() - self._logged_at >= PROGRESS_S:
            self._logged_at = time.monotonic()
            log.info(
                "joining", applied=status["instance_applied"], behind=status["instances_behind"], keys=status["keys"],
                peers=[id for id in status["linked"] if id != me.id])
