"""When a request has waited for too long (docs/internals/protocol.md, "Replies").

Each wait ends after `write_timeout_us`. But many clients send a request again after 5 s, and it would then count twice.
So in an *outage*, when this replica knows of no majority, a request is answered `wait_majority_us` after its arrival.

An outage begins when the replica has had no word of a majority, or of a master, for as long as a master takes to
resign. An announced long step and a long entry that is being taken count as word, and a pause of its own process does
not count as silence. Each wait then ends 3.8 s after the request's arrival, and later waits of that connection end at
once. While the log stands still, the time before a write's batch counts towards its timeout, too.
"""

from ...spec.limits import INSTANCE_MAX, OUTAGE_LOOKS
from ..log.paxos import PaxosLog
from . import connection as machine
from .batch import Batches
from .client import Client
from .clock import Clock
from .forward import Forwarding
from .replies import NO_MAJORITY, TIMED_OUT


class Deadlines:
    """Those of one replica's requests."""

    def __init__(self, config: dict, clock: Clock, log: PaxosLog, batches: Batches, forwarding: Forwarding) -> None:
        self._config, self._clock, self._log = config, clock, log
        self._batches, self._forwarding, self._replies = batches, forwarding, forwarding.replies
        self._wait_us = config.get("wait_majority_us", 0)
        self._period_us = self._wait_us // OUTAGE_LOOKS
        self._look_at = 0 if self._wait_us else INSTANCE_MAX
        self.heard_at = 0  # when this replica last had word of a majority, later by the pauses of this process since
        self._is_silent = False  # at the last look, that was longer ago than the look before
        self.outage_at = 0  # when the outage was noticed; 0: there is none

    def has_passed(self, client: Client, since: int) -> bool:
        """Return whether a request of the client that has waited since then must be answered now."""
        return self._clock.now - since > self._config["write_timeout_us"] or self.is_cut_short(client, since)

    def is_cut_short(self, client: Client, since: int) -> bool:
        """Return whether an outage ends that wait. It then ends the client's later waits at once."""
        if not self.outage_at:
            return False
        if not client.peer and client.waiter is None:  # a blocking request may be of any age
            since = min(since, client.arrived_at)
        if self._clock.now - since > self._wait_us:
            client.cut_short_at = self._clock.now
        return client.cut_short_at >= self.outage_at

    def reason_for(self, client: Client) -> int:
        """Return why a deadline has passed. The origin of a stream knows only one reason."""
        return NO_MAJORITY if self.outage_at and not client.peer else TIMED_OUT

    def turn(self) -> bool:
        """Look for an outage, and answer the requests under way that it cuts short. Return whether to retry others."""
        now = self._clock.now
        if now < self._look_at and not self.outage_at:
            return False
        is_due = now >= self._look_at
        # After a pause of this process, the others may only not have been heard yet.
        self.heard_at += max(0, now - self._look_at - self._period_us)
        self.heard_at = min(now, max(self.heard_at, self._log.majority_at()))
        if now - self.heard_at < min(self._log.give_up_us(), self._wait_us // 2):  # a usual failover is shorter
            self.outage_at = 0
        elif not self.outage_at:
            self.outage_at = now
        if is_due:
            self._look_at, self._is_silent = now + self._period_us, now - self.heard_at > self._period_us
            if self.outage_at:
                self._answer_begun()
        return is_due and self.outage_at > 0

    def wakeup(self, is_masterless: bool) -> int:
        """Return when `turn` has something to do."""
        return self._look_at if self._is_silent or is_masterless else INSTANCE_MAX

    def _answer_begun(self) -> None:
        batches, now = self._batches, self._clock.now
        for _, batch in sorted(batches.in_flight.items()):
            for _, client, _, _ in batch.hooks:
                if machine.connection_hears(client) and self.is_cut_short(client, batch.opened_us or now):
                    self._replies.fail_unknown(client, self.reason_for(client))
        if any(self.is_cut_short(client, batches.open.opened_us) for _, client, _, _ in batches.open.hooks):
            batches.fail_open(NO_MAJORITY)
        for client in self._replies.clients.by_id():
            if client.away() and self.is_cut_short(client, client.stream.progress_at):
                self._forwarding.end(client, NO_MAJORITY)
