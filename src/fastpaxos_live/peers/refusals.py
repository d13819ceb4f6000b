"""The processes that a replica has refused lately: a misspelled name or a wrong secret shows nowhere else."""

from collections.abc import Callable
from typing import NamedTuple

REFUSALS_MAX = 32


class Refusal(NamedTuple):
    """A process that was refused in the handshake, whichever side dialled."""

    name: str  # that it claimed; "": it did not prove that it knows the secret
    id: int  # that it claimed, or 0
    address: str  # that was dialled, or the host from which it called
    reason: str  # the last one
    count: int  # type: ignore[assignment]
    first_at: float  # seconds of the monotonic clock
    last_at: float


class Refusals:
    """The last REFUSALS_MAX refused processes. Those without the secret can't displace the others."""

    def __init__(self, now: Callable[[], float] = lambda: 0.0) -> None:
        self._now = now
        self._known: dict[tuple[str, str], Refusal] = {}  # by name and address, the latest last

    def add(self, name: str, id: int, address: str, reason: str) -> None:
        """Note a refusal."""
        now, before = self._now(), self._known.pop((name, address), None)
        count, first_at = (before.count + 1, before.first_at) if before else (1, now)
        self._known[name, address] = Refusal(name, id, address, reason, count, first_at, now)
        if len(self._known) > REFUSALS_MAX:
            del self._known[min(self._known, key=lambda key: bool(key[0]))]

    def clear(self, name: str | None, address: str) -> None:
        """Forget those that a proof from this address has outdated, or a connection with the replica of this name."""
        self._known = {key: each for key, each in self._known.items() if key[0] != name and key != ("", address)}

    def recent(self) -> list[Refusal]:
        """Return the refusals, the latest last."""
        return list(self._known.values())
