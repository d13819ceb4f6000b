"""The counters of INFO that the core does not keep."""

from collections import Counter
from dataclasses import dataclass, field

from ..interfaces import Counts as CoreCounts
from .refusals import Refusals


@dataclass(slots=True)
class Counters:
    """Counters outside of the core, and the core's counters at the last CONFIG RESETSTAT."""

    started: float  # by the runtime's clock
    run_id: str
    connections: int = 0
    rejected: int = 0  # connections
    memory_faults: int = 0  # found by earlier processes of this replica
    # The next three count the commands that Python answers, each subcommand by itself. The core counts the others.
    calls: Counter[str] = field(default_factory=Counter)
    dropped_handshakes: int = field(default=0, kw_only=True)  # of clients with TLS
    rejected_calls: Counter[str] = field(default_factory=Counter)
    failed_calls: Counter[str] = field(default_factory=Counter)
    base: CoreCounts | None = None
    base_connections: int = 0
    refusals: Refusals = field(default_factory=Refusals, kw_only=True)

    def reset(self, counts: CoreCounts) -> None:
        """Reset the counters for CONFIG RESETSTAT. The numbering of connections continues."""
        self.base = counts
        self.base_connections = self.connections
        self.rejected = self.dropped_handshakes = 0
        for counter in (self.calls, self.rejected_calls, self.failed_calls, self.refusals.counts):
            counter.clear()

    def since(self, counts: CoreCounts) -> CoreCounts:
        """Return the core's counters since the last reset."""
        base = self.base
        if base is None:
            return counts
        now = CoreCounts(**counts)
        now["requests"] -= base["requests"]
        now["hits"] -= base["hits"]
        now["misses"] -= base["misses"]
        now["expired"] -= base["expired"]
        now["expired_fields"] = now.get("expired_fields", 0) - base.get("expired_fields", 0)
        now["evicted"] = now.get("evicted", 0) - base.get("evicted", 0)
        now["bytes_in"] -= base["bytes_in"]
        now["bytes_out"] -= base["bytes_out"]
        now["calls"] = _less(counts["calls"], base["calls"])
        now["rejected"] = _less(counts["rejected"], base["rejected"])
        now["failed"] = _less(counts["failed"], base["failed"])
        now["errors"] = _less(counts["errors"], base["errors"])
        return now


def _less(counts: dict[str, int], base: dict[str, int]) -> dict[str, int]:
    # A call that is refused later does not count any more.
    return {name: more for name, count in counts.items() if (more := count - base.get(name, 0)) > 0}
