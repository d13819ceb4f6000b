"""Planted bugs that only make catch-up slow: a distant replica then falls further behind."""

from fastpaxos_live.mutants.core_mutant import Mutant

MUTANTS = (
    Mutant(
        "send one read of the log in each round trip", "reference/log/catchup",
        "FETCH_AHEAD_MAX * self.settings.fetch_bytes", "0", "distant",
    ),
    Mutant(
        "ask for one part of a snapshot in each round trip", "disk/transfer",
        "min(self._parts + 1, PARTS_MAX)", "1", "distant",
    ),
)
