"""A cell's secret, what follows from it, and how a running cell changes it.

Two things follow: the key of the handshake, and the seed of the table's hash. Running replicas must agree on the seed,
since the state checksum, SCAN's cursors and the order of a snapshot depend on it. So a change keeps the seed, and the
new secret's key covers it: replicas with different seeds never connect.

| after the step | a replica dials with | it also accepts |
|---|---|---|
| begin | the old secret | the new one, as `next` |
| switch | the new secret | the old one, as `previous` |
| finish | the new secret | |

So replicas connect if they are at most one step apart.

The key is HMAC-SHA256(secret, `handshake`), or without a secret SHA-256 of `cell ` and the decimal id. The seed is the
first 8 bytes of HMAC-SHA256(secret, `table hash`). If the seed is not the secret's own, its 8 bytes follow `handshake`
in the key. During a change, a callee tries two keys on the PROOF, and goes on with the one that fits. The log, and the
loading of a snapshot or backup, do not depend on the seed.
"""

import re
from hmac import digest

_TEXT = re.compile(
    r"(?P<own>[0-9a-f]{64})(\s+(?P<role>next|previous)=(?P<other>[0-9a-f]{64}))?(\s+seed=(?P<seed>[0-9a-f]{16}))?",
    re.IGNORECASE | re.ASCII)


def _seed_of(secret: bytes) -> int:
    return int.from_bytes(digest(secret, b"table hash", "sha256")[:8], "little")


class Secret(bytes):
    """The secret with which a replica dials, and what else its file says."""

    seed: int  # u64
    next: bytes | None
    previous: bytes | None

    def __new__(
        cls, own: bytes, seed: int | None = None, *, next: bytes | None = None, previous: bytes | None = None
    ) -> Secret:
        """Without `seed`, it follows from the secret."""
        self = super().__new__(cls, own)
        self.seed, self.next, self.previous = _seed_of(own) if seed is None else seed, next, previous
        return self

    def __repr__(self) -> str:
        return "Secret(***)"

    @classmethod
    def of(cls, secret: bytes) -> Secret:
        """Return plain bytes as a secret that was never changed, and a Secret as it is."""
        return secret if isinstance(secret, cls) else cls(secret)

    @classmethod
    def parse(cls, text: str) -> Secret | None:
        """Return the secret that a text spells, or None if it is none."""
        if (found := _TEXT.fullmatch(text)) is None:
            return None
        other = {found["role"].lower(): bytes.fromhex(found["other"])} if found["role"] else {}
        return cls(bytes.fromhex(found["own"]), int(found["seed"], 16) if found["seed"] else None, **other)

    def text(self) -> str:
        """Return the content of its file."""
        others = {"next": self.next, "previous": self.previous}
        lines = [self.hex(), *(f"{role}={other.hex()}" for role, other in others.items() if other)]
        lines += [f"seed={self.seed:016x}"] * self.was_changed
        return "\n".join(lines) + "\n"

    @property
    def was_changed(self) -> bool:
        """Whether the seed is that of an earlier secret."""
        return self.seed != _seed_of(self)

    @property
    def step(self) -> str | None:
        """The last step of a change that is under way."""
        return "begin" if self.next else "switch" if self.previous else None

    @property
    def key(self) -> bytes:
        """The key of the proofs in a handshake."""
        return self._key_of(self)

    @property
    def other_key(self) -> bytes | None:
        """The key that a caller may use instead, during a change."""
        other = self.next or self.previous
        return None if other is None else self._key_of(other)

    def _key_of(self, secret: bytes) -> bytes:
        kept = b"" if self.seed == _seed_of(secret) else self.seed.to_bytes(8, "little")
        return digest(secret, b"handshake" + kept, "sha256")
