"""Tells the operator how fast a copy goes, and how far it is behind."""

import time

from ... import feedback

RATE_S = 1.0  # over which writes are counted


class Progress:
    """Counts the writes of one copy."""

    def __init__(self) -> None:
        self._counted_at = time.monotonic()
        self._writes = 0  # since `_counted_at`
        self.task = "following"

    def close(self) -> None:
        feedback.state(None)

    def follow(self, writes: int, waiting_bytes: int) -> None:
        """Count some writes, and show the rate and the lag."""
        self._writes += writes
        if (elapsed := time.monotonic() - self._counted_at) >= RATE_S:
            feedback.state(f"{self.task}: {self._writes / elapsed:.0f} writes/s, {waiting_bytes} bytes behind")
            self._writes, self._counted_at = 0, self._counted_at + elapsed
