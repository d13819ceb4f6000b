"""Reads at the master. Their replies are held (held.py)."""

from ...codec.ops import asks_time, op_code, op_counts, op_database, op_decode, op_has
from ...spec.limits import LEFT_BY_READS, SHOWN_AHEAD_MS
from ...spec.operations import DUE_TAKES_LONG, MULTIOPS, OP_KEYS, PUBLISHES
from ..commands.apply import reads_expired, shows_time_left
from ..commands.follow import is_replica
from ..commands.reply_bounds import reply_bound
from ..commands.scan import Listing, list_step
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from . import connection as machine
from . import proxied
from .admission import Admission
from .batch import Batches
from .client import (
    LATE_READ_HOOK,
    MARKED_READ_HOOK,
    READ_HOOK,
    Client,
    Clients,
    Scheduler,
    is_exec,
    is_listing,
)
from .clock import Clock
from .forward import Forwarding
from .replies import Replies
from .watched_keys import renew


def _publishes_after_tests(read: bytes) -> bool:
    # The lease check can hold back a reply, but not a message. So such tests must not see stale data.
    return op_code(read, 0) in MULTIOPS and op_counts(op_decode(read, 0).arg)[0] > 0 and op_has(read, PUBLISHES)


class Reads:
    """The reads of one replica's clients."""

    def __init__(
        self, config: dict, clock: Clock, log: PaxosLog, dbs: Databases, clients: Clients, scheduler: Scheduler,
        replies: Replies, batches: Batches, forwarding: Forwarding, admission: Admission,
    ) -> None:
        self.config, self.clock, self.log, self.dbs, self.clients = config, clock, log, dbs, clients
        self.scheduler, self.replies, self.batches = scheduler, replies, batches
        self.forwarding, self.admission = forwarding, admission
        replies.stamp_ms = clock.stamp_ms

    def read(self, client: Client) -> bool:
        """Execute a read, or defer it behind the client's writes; return False if it has to wait."""
        what = machine.connection_read(client)
        if not what:
            return False
        if not self.clock.is_relied_on:
            self.clock.is_relied_on = shows_time_left(self.dbs, client.data, 0)
        if is_listing(self.dbs, client):
            return what == machine.DO_RUN and self._list_keys(client)
        if what == machine.DO_HOOK:
            assert client.batch is not None
            if proxied.wants_mark(client) and not self.batches.is_disk_full(len(client.data), LEFT_BY_READS):
                return self._log_read(client)
            if client.batch is self.batches.open:
                return self.admission.admit_deferred_read(client, client.batch, READ_HOOK)
            if asks_time(client.data, 0) or _publishes_after_tests(client.data):
                return self._read_through_log(client)
            return self.admission.admit_deferred_read(client, client.batch, LATE_READ_HOOK)
        if self.admission.admit_read(client):
            return self.admission.take_costly(client)
        if reads_expired(self.dbs, client.data, 0, self.clock.master_ms()) or self._is_ahead(client.data):
            return self._read_through_log(client)
        if _publishes_after_tests(client.data):
            return self._read_through_log(client)
        data = renew(self.dbs, self.log, self.batches, client.data, True) if is_exec(client) else client.data
        self.replies.read(client, client.command, data, self.clock.shown_ms(), hold=True)
        return True

    def publish_marked(self, client: Client) -> bool:
        """Log a read that publishes, since its proxy must learn whether that has happened."""
        if not machine.connection_read(client):
            return False
        if self.batches.is_disk_full(len(client.data), LEFT_BY_READS):
            return self.admission.refuse(client, self.batches.disk_error())
        if not client.pending and self.admission.admit_read(client):
            return self.admission.take_costly(client)
        return self._log_read(client)

    def _log_read(self, client: Client) -> bool:
        batch = self.batches.open
        has_room = len(batch.body) + batch.marks_bytes < self.config["batch_bytes"]
        if not has_room or not self.admission.admit_deferred_read(client, batch, MARKED_READ_HOOK):
            return False if client.pending else self.admission.wait(client)
        self.admission.admitted_at = self.clock.now
        return True

    def _is_ahead(self, read: bytes) -> bool:
        # Whether the read would show a time that a new master does not know of. While the disk is full, it shows an
        # earlier one.
        return (
            self.clock.master_ms() > self.clock.time_ms + SHOWN_AHEAD_MS
            and shows_time_left(self.dbs, read, 0)
            and not self.batches.is_disk_full()
        )

    def _read_through_log(self, client: Client) -> bool:
        # Answers the read after a log entry that advances the log time.
        if self.batches.is_disk_full(left=LEFT_BY_READS):
            return self.admission.refuse(client, self.batches.disk_error())
        if self.batches.holds_time() or not self.admission.admit_deferred_read(client, self.batches.open, READ_HOOK):
            if op_code(client.data, 0) in DUE_TAKES_LONG:  # `reads_expired` has listed its keys
                self.scheduler.charge(reply_bound(self.dbs, client.data))
            return False if client.pending else self.admission.wait(client)
        self.admission.admitted_at = self.clock.now
        self.batches.open.force = True
        return True

    def _list_keys(self, client: Client) -> bool:
        """Take the next step of the client's KEYS; return whether it has its reply.

        KEYS walks the table in the order of SCAN, and other clients run between its steps. It lists the keys that
        existed at its first step (store/journal.py). All steps belong to one epoch, so the lease check after the last
        one covers them all.
        """
        listing, shared, now = client.listing, self.dbs.shared, self.clock.now
        store = self.dbs.of(op_database(client.data, 0))
        if listing is None or listing.epoch != shared.epoch:  # steps of another epoch may have been stale
            listing = client.listing = Listing(shared.epoch, self.clock.master_ms(), now)
        elif listing.is_broken(store):
            listing.restarts += 1
            listing.next, listing.count, listing.keys = 0, 0, bytearray()
        if not listing.next:
            if reads_expired(self.dbs, client.data, 0, listing.clock_ms):
                if self.batches.is_disk_full(left=LEFT_BY_READS):
                    return self.admission.refuse(client, self.batches.disk_error())
                return self.admission.wait_for_expiry(client)
            listing.time_ms = self.clock.stamp_ms() if is_replica(self.dbs) else shared.time_ms
        is_count = op_code(client.data, 0) != OP_KEYS
        error, work = list_step(self.dbs, store, b"*" if is_count else op_decode(client.data, 0).items[0][0], listing)
        if is_count:
            listing.keys.clear()
        self.scheduler.charge(work)
        if not error and listing.next:
            silent = client.peer and now - listing.keepalive_at > self.config["write_timeout_us"] // 4
            if silent and self.forwarding.keep_alive(client):
                listing.keepalive_at = now
            self.scheduler.queue(client)
            return False
        reply = error or (b":%d\r\n" if is_count else b"*%d\r\n") % listing.count + listing.keys
        before = len(client.output)
        client.output += reply
        client.replies += 1
        client.counts.result(reply, client.command, b"", shared)
        client.counts.reads += 1
        client.listing = None
        self.replies.hold(client, before, b"")
        return True
