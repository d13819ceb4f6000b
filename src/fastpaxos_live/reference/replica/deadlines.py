"""When a request has waited for too long (docs/internals/protocol.md, "Replies").

Each wait ends after `write_timeout_us`. But many clients send a request again after 5 s, and it would then count twice.
So in an *outage* a request is answered `wait_majority_us` after its arrival, and later waits of that connection end at
once. While the log stands still, the time before a write's batch counts towards its timeout, too.

An outage begins when the replica has had no word of a majority, or of a master, for as long as a master takes to
resign. It also begins when the log has committed nothing for most of `wait_majority_us`, although this replica waits
for it. An announced long step and a long entry excuse both, and a pause of this process does not count.

A client that gives up sooner may be served elsewhere, and its first write would later overwrite what it has written
since. So a client is *doubted* if it has hung up by the end of an outage, or of a stall of this process. Its writes are
*given up*, and not begun, unless this replica has been the master all along. A FIN may wait behind unread bytes, so
a client with a backlog after a stall is doubted on trial: its writes wait until it hangs up, or the doubt ends.
"""

from ...spec.limits import ARRIVING_US, INSTANCE_MAX, OUTAGE_LOOKS
from ...spec.types.blocking import TRY_FIRST
from ..log.paxos import PaxosLog
from . import connection as machine
from .batch import Batches
from .client import Batch, Client
from .clock import Clock
from .forward import Forwarding
from .replies import LOG_STUCK, NO_MAJORITY, TIMED_OUT

_NO_EPOCH = 1  # the number of each master is higher


class Deadlines:
    """Those of one replica's requests."""

    def __init__(self, config: dict, clock: Clock, log: PaxosLog, batches: Batches, forwarding: Forwarding) -> None:
        self._config, self._clock, self._log = config, clock, log
        self._batches, self._forwarding, self._replies = batches, forwarding, forwarding.replies
        self._resuming = forwarding.resuming
        self._wait_us = config.get("wait_majority_us", 0)
        self._stall_us = log.give_up_us() // 2  # the election timeout
        self._period_us = min(self._wait_us // OUTAGE_LOOKS, self._stall_us // 4)
        self._look_at = 0 if self._wait_us else INSTANCE_MAX
        self.heard_at = 0  # when this replica last had word of a majority, later by the pauses of this process since
        self._is_silent = False  # at the last look, that was longer ago than the look before
        self.outage_at = 0  # when the outage was noticed; 0: there is none
        self._is_unheard = False  # the outage is one of a majority, and not only of the log
        self._applied = self._advanced_at = 0  # the last instance applied, and when nothing was last seen to wait
        self._doubts_until = 0  # a client that hangs up until then, or in an outage, is doubted
        self._doubted_in = 0  # what such a client gets as its `doubted_in`
        self._has_trials = False  # a client that has not hung up may be doubted
        self._agent: Client | None = None  # a connection of the driver, which writes for
        self._principal: Client | None = None  # this client

    def has_passed(self, client: Client, since: int) -> bool:
        """Return whether a request of the client that has waited since then must be answered now."""
        return self._clock.now - since > self._config["write_timeout_us"] or self.is_cut_short(client, since)

    def is_cut_short(self, client: Client, since: int) -> bool:
        """Return whether an outage ends that wait. It then ends the client's later waits at once."""
        if not self.outage_at or self._is_spared(client):
            return False
        if not client.peer and client.waiter is None:  # a blocking request may be of any age
            since = min(since, client.arrived_at)
        if self._clock.now - since > self._wait_us:
            client.cut_short_at = self._clock.now
        return client.cut_short_at >= self.outage_at

    def _is_spared(self, client: Client) -> bool:
        # While a majority is heard, reads go on, and a blocking request must not lose the element that it takes.
        is_blocking = client.waiter is not None or client.hint is not None or client.attempt != TRY_FIRST
        return not self._is_unheard and (is_blocking or client.sending == machine.SENDING_HELD and not client.pending)

    def _reason(self) -> int:
        return NO_MAJORITY if self._is_unheard else LOG_STUCK

    def reason_for(self, client: Client) -> int:
        """Return why a deadline has passed. The origin of a stream knows only one reason."""
        return self._reason() if self.outage_at and not client.peer else TIMED_OUT

    def turn(self) -> bool:
        """Look for an outage, and answer the requests under way that it cuts short. Return whether to retry others."""
        now = self._clock.now
        if now < self._look_at and not self.outage_at:
            return False
        is_due = now >= self._look_at
        self.note_stall()
        self._end_trials()
        # After a pause of this process, the others may only not have been heard yet.
        paused_us = max(0, now - self._look_at - self._period_us)
        self.heard_at = min(now, max(self.heard_at + paused_us, self._log.majority_at()))
        # A usual failover is shorter.
        self._is_unheard = now - self.heard_at >= min(self._log.give_up_us(), self._wait_us // 2)
        if not (self._is_log_stuck(paused_us) or self._is_unheard):
            self.outage_at = 0
        elif not self.outage_at:
            self._begin_doubt(now)
            self.outage_at = now
        if is_due:
            self._look_at, self._is_silent = now + self._period_us, now - self.heard_at > self._period_us
            if self.outage_at:
                self._answer_begun()
        return is_due and self.outage_at > 0

    def _is_log_stuck(self, paused_us: int) -> bool:
        # A follower leaves it to the master, unless its requests wait for the next epoch.
        log, now = self._log, self._clock.now
        last = log.proposed() if log.leads() else 0
        is_awaited = log.applied() < last or not log.may_propose() if log.leads() else self._resuming.has_undecided
        if not is_awaited or log.applied() != self._applied:
            self._applied, self._advanced_at = log.applied(), now
        self._advanced_at = min(now, max(self._advanced_at + paused_us, log.excused_until()))
        # Nearly all of a request's time, since a pipeline may be of any age, and a slow disk must not end it.
        over_us = now - self._advanced_at - self._wait_us * 3 // 4
        if over_us < 0:
            return False
        longest = max((len(log.value(instance)) for instance in range(log.applied() + 1, last + 1)), default=0)
        return over_us >= longest // log.given_settings().long_frame_bytes * ARRIVING_US

    def wakeup(self, is_masterless: bool) -> int:
        """Return when `turn` has something to do. A follower must not take its own sleep for a stall."""
        if self._is_silent or is_masterless:
            return self._look_at
        return INSTANCE_MAX if self._log.leads() else min(self._look_at + self._stall_us // 4, INSTANCE_MAX)

    def _answer_begun(self) -> None:
        batches = self._batches
        for _, batch in sorted(batches.in_flight.items()):
            self._answer_hooks(batch)
        hooked = [client for _, client, _, _ in batches.open.hooks]
        if any(map(self._is_spared, hooked)):  # a batch is dropped only as a whole
            self._answer_hooks(batches.open)
        elif any(self.is_cut_short(client, batches.open.opened_us) for client in hooked):
            batches.fail_open(self._reason())
        for client in self._replies.clients.by_id():
            if client.away() and self.is_cut_short(client, client.stream.progress_at):
                self._forwarding.end(client, self._reason())

    def _answer_hooks(self, batch: Batch) -> None:
        for _, client, _, _ in batch.hooks:
            if machine.connection_hears(client) and self.is_cut_short(client, batch.opened_us or self._clock.now):
                self._replies.fail_unknown(client, self.reason_for(client))

    # --- clients that have given up
    def is_given_up(self, client: Client) -> bool:
        """Return whether no write of this client may begin any more."""
        return self.is_doubted(client) and client.has_hung_up

    def is_doubted(self, client: Client) -> bool:
        """Return whether no write of this client may begin now."""
        return client.doubted_in > 0 and not (self._log.serving() and self._batches.opened == client.doubted_in)

    def note_hang_up(self, client: Client) -> None:
        """Note the client's FIN, which may have come before this process has had a turn."""
        self.note_stall()
        self._end_trials()
        client.has_hung_up = True
        if self._doubts():
            client.doubted_in = client.doubted_in or self._doubted_in
        if client is self._principal and self._agent is not None:
            self.note_hang_up(self._agent)

    def appoint(self, agent: Client, principal: Client) -> None:
        """Let a connection share the doubts about a client, in place of the last such pair."""
        self._agent, self._principal = agent, principal
        agent.has_hung_up, agent.doubted_in = principal.has_hung_up, principal.doubted_in

    def note_closed(self, client: Client) -> None:
        """Note that a connection is closed, which counts as a hang-up for its agent."""
        if client is self._principal or client is self._agent:
            agent, self._agent, self._principal = self._agent, None, None
            if agent is not None and agent is not client:
                self.note_hang_up(agent)

    def note_backlog(self, client: Client) -> None:
        """Note that the client has sent much at once."""
        self.note_stall()
        if self._clock.now <= self._doubts_until:
            client.doubted_in, self._has_trials = client.doubted_in or self._doubted_in, True

    def _end_trials(self) -> None:
        if self._has_trials and self._clock.now > self._doubts_until:
            self._has_trials = False
            for client in self._replies.clients.local.values():
                client.doubted_in *= client.has_hung_up

    def note_stall(self) -> None:
        """Look whether this process has had no turn for an election timeout."""
        now = self._clock.now
        # The driver needs some time to accept and read all that has arrived meanwhile.
        until = now + self._stall_us
        if self._look_at and now + self._period_us > self._look_at + self._stall_us and until > self._doubts_until:
            self._begin_doubt(until)

    def _doubts(self) -> bool:
        return self.outage_at > 0 or self._clock.now <= self._doubts_until

    def _begin_doubt(self, until: int) -> None:
        if not self._doubts():
            self._doubted_in = self._batches.opened if self._log.serving() else _NO_EPOCH
        self._doubts_until = max(self._doubts_until, until)
        for client in self._replies.clients.local.values():
            if client.has_hung_up:
                client.doubted_in = client.doubted_in or self._doubted_in
