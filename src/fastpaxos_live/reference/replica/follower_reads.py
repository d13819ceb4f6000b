"""Reads at a follower that holds a sub-lease (docs/internals/protocol.md, "Sub-leases").

The lease check comes before the read here, so that a read which fails it can still go to the master. A holder runs
its clients only in a turn, whose clock was sampled after all input. There a client gets a *read index* for the requests
that have arrived. They are answered once that instance is applied, however long that takes.
"""

from collections.abc import Callable

from ...codec.ops import op_has
from ...spec.operations import PUBLISHES
from ..commands.apply import reads_expired, shows_time_left
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from .admission import Admission
from .client import WAITS_TURN, Client, Scheduler, is_listing
from .clock import Clock
from .replies import Replies


class FollowerReads:
    """The reads that one replica answers while another one is master."""

    def __init__(
        self, config: dict, clock: Clock, log: PaxosLog, dbs: Databases, scheduler: Scheduler, replies: Replies,
        admission: Admission,
    ) -> None:
        self.clock, self.log, self.dbs, self.scheduler = clock, log, dbs, scheduler
        self.replies, self.admission = replies, admission
        self.wait_us = config["beat_us"]  # for a read index; after that the master may be quicker
        self.answered = 0
        self.must_forward: Callable[[], bool] = lambda: False  # `Eviction` decides that

    def read(self, client: Client) -> bool:
        """Answer a read, or route it; return False if it has to wait. The sub-lease lasts, by the present clock."""
        log = self.log
        if client.peer or client.pending or self._needs_master(client):
            return self.admission.route(client)
        if client.away():
            return self._follow(client)
        if not client.indexed_at or len(client.input) < client.unindexed:
            client.read_index, client.indexed_at, client.unindexed = log.read_index(), self.clock.now, 0
        if client.read_index > log.applied():
            is_late = self.clock.now >= client.indexed_at + self.wait_us
            if is_late or client.read_index > log.highest() or self.admission.masterless:
                return self.admission.route(client)
            return self.scheduler.park(client, WAITS_TURN)
        if self.must_forward():
            return self.admission.route(client)
        self.replies.read(client, client.command, client.data, self.clock.time_ms, hold=False)
        self.replies.clients.touch(client)
        self.answered += 1
        return True

    def _needs_master(self, client: Client) -> bool:
        # Only the master has the time, and the other cases get its redirection or refusal.
        read = client.data
        return bool(
            is_listing(self.dbs, client)
            or op_has(read, PUBLISHES)
            or self.admission.moved(client)
            or self.admission.admit_read(client)
            or shows_time_left(self.dbs, read, 0)
            or reads_expired(self.dbs, read, 0, self.log.horizon_ms())
        )

    def _follow(self, client: Client) -> bool:
        # A read behind a request for the master goes the same way, so that a pipeline takes one round trip. Behind
        # reads that only followed it waits, or a connection that always has requests under way would never return.
        followed = client.followed
        if client.stream.unanswered + client.stream.unsent <= followed:
            return False
        done = self.admission.route(client)
        client.followed = followed + done
        return done
