"""While scripts keep one batch in flight, the open batch waits for the clients that the last commit has answered.

Otherwise it would leave just before their next requests, and two groups would take turns: each waits for two commits.
Requests are counted, not connections, so pools, pipelines and followers count, too. The batch waits only if most have
come back in time after each of the last commits, which requests at random times seldom do.

It waits until as many requests have come as the last commit has answered, for at most five eighths of a commit. It does
so only if three quarters came in that time after each of the last four commits.
"""

from collections.abc import Iterable
from itertools import chain

from ...spec.limits import RETURNS_BYTES_MAX, RETURNS_COMMIT_US_MAX, RETURNS_EIGHTHS, RETURNS_MAX, RETURNS_STREAK
from ..log.paxos import PaxosLog
from .client import Batch, Client
from .clock import Clock


class Returns:
    """The requests that one replica expects."""

    def __init__(self, config: dict, clock: Clock, log: PaxosLog) -> None:
        self._config, self._clock, self._log = config, clock, log
        self.queues: list[Iterable[Client]] = []  # of the clients that wait for a batch
        self.proposed = 0  # requests in all batches so far
        self.answered = 0  # by the last commit; 0: none is expected any more
        self.until = 0
        self._arrived: int | None = 0  # requests before that commit
        self._streak = 0  # commits after which most have come back
        self._has_most = False

    def _count(self, batch: Batch) -> int | None:
        # Returns how many requests have come for the log so far; None if enough wait to fill a batch.
        count, size = batch.requests, 0
        for client in chain(*self.queues):
            size += len(client.input)
            if count >= RETURNS_MAX or size > RETURNS_BYTES_MAX:
                return None
            count += client.waiting_requests(RETURNS_MAX - count)
        return self.proposed + count if count < RETURNS_MAX else None

    def _eighths_us(self, eighths: int) -> int:
        return min(self._log.last_commit_us(), RETURNS_COMMIT_US_MAX) * eighths // 8

    def expect(self, answered: int, batch: Batch) -> None:
        """Take a commit that has answered so many requests, and the open batch."""
        if self.answered:
            self._end()
        self.answered, self._arrived, self._has_most = answered, self._count(batch), False
        self.until = self._clock.now + self._eighths_us(RETURNS_EIGHTHS)

    def _end(self) -> None:
        self.answered, self._streak = 0, min(self._streak + 1, RETURNS_STREAK) * self._has_most

    def holds(self, batch: Batch) -> bool:
        """Return whether the open batch, and the scripts that would join it, must wait until `until`."""
        now = self._clock.now
        if now >= self.until or (arrived := self._count(batch)) is None:
            self._end()
            return False
        returned = 0 if self._arrived is None else arrived - self._arrived
        if not self._has_most and 4 * returned >= 3 * self.answered:
            self._has_most, self.until = True, min(self.until, now + self._eighths_us(1))
        if returned >= self.answered or now >= self.until:
            self._end()
            return False
        if self._streak < RETURNS_STREAK or arrived == self.proposed or batch.is_full(self._config):
            return False
        return self._log.serving() and not self._log.is_paused()
