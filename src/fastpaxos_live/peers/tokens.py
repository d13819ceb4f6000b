"""Tokens: the proof that a process of a replica will never run again (docs/internals/failover.md).

Each process draws one, and its HELLO has only the hash. The token itself is sent when the process has died. So it needs
no handshake: nobody can forge it, and a replay is still true.

Each of these simpler rules would allow a stale read:

* A reset, an EOF or a refused connection is a proof. A proxy or firewall makes these while the master serves reads.
* The proof names a replica, and no number. The replica restarts and is elected, and the late proof ends the new grants.
* The grant ends at once, though the master has lent sub-leases. A write then commits while a holder still answers
  reads.
* The number comes from a PREVOTE. That is not durable, so the next run may reign at it.
* The grants of earlier masters end too, as by RELEASE. The dead one may never have served, and an earlier one still has
  its lease.
* A later HELLO, or the directory's lock, is a proof. A copy of the directory has both.
* The watcher finds the master stopped or slow. It may go on.
"""

from collections.abc import Mapping
from hashlib import sha256
from typing import NamedTuple

from ..codec.frames import frame_encode
from ..spec.formats import HEADER_BYTES, TOKEN
from ..spec.limits import SPAN_US_MAX

TOKEN_BYTES = 32
MESSAGE_BYTES = HEADER_BYTES + TOKEN_BYTES
_HASH, _WAIT = "token_sha256", "token_wait_us"


class Death(NamedTuple):
    """The arguments of the log's `note_death`."""

    peer: int
    wait_us: int


def message_of(token: bytes) -> bytes:
    """Return all that is sent on a connection which brings a token."""
    return frame_encode(0, TOKEN, 0, 0, payload=token)


def token_in(data: bytes) -> bytes | None:
    """Return the token if these are the first bytes of such a connection."""
    token = data[HEADER_BYTES:]
    return token if len(data) == MESSAGE_BYTES and data == message_of(token) else None


class Tokens:
    """What one process says of its own token, and what its peers have said of theirs."""

    def __init__(self) -> None:
        self.lines: dict[str, str] = {}  # for its HELLO
        self._peers: dict[int, tuple[str, int]] = {}  # the hash and the wait

    def announce(self, token: bytes, wait_us: int) -> None:
        """Have a token from now on. `wait_us`: how long this process waits for the end of a sub-lease, or 0."""
        self.lines = {_HASH: sha256(token).hexdigest(), _WAIT: str(wait_us)}

    def meet(self, peer: int, lines: Mapping[str, str]) -> bool:
        """Note a peer's HELLO when the log opens its channel 0. Return whether its program knows tokens."""
        wait = lines.get(_WAIT, "")
        self._peers.pop(peer, None)
        if _HASH in lines and wait.isdecimal() and len(wait) < 20 and int(wait) <= SPAN_US_MAX:
            self._peers[peer] = lines[_HASH], int(wait)
        return peer in self._peers

    def take(self, token: bytes) -> Death | None:
        """Return whose death the token proves, once. That of a process which a later one has replaced proves none."""
        hash = sha256(token).hexdigest()
        peer = next((peer for peer, (said, _) in self._peers.items() if said == hash), None)
        return None if peer is None else Death(peer, self._peers.pop(peer)[1])
