"""Reads at the master, and the lease check before their replies leave (PML 5.2)."""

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
from .admission import Admission
from .batch import Batches
from .client import LATE_READ_HOOK, READ_HOOK, WAITS_TURN, Client, Clients, Scheduler, is_exec, is_listing
from .clock import Clock
from .forward import Forwarding
from .replies import MASTER_CHANGED, Replies
from .watched_keys import renew


def _publishes_after_tests(read: bytes) -> bool:
    # The lease check can hold back a reply, but not a message. So such tests must not see stale data.
    return op_code(read, 0) in MULTIOPS and op_counts(op_decode(read, 0).arg)[0] > 0 and op_has(read, PUBLISHES)


def awaits_heartbeat(client: Client) -> bool:
    # Whether replies of earlier reads do. Another read would need a later heartbeat, and delay them, too.
    return client.sending == machine.SENDING_HELD and client.held_since > 0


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
        self.early_beat_at = 0  # when a heartbeat was last sent early, for replies that wait

    def read(self, client: Client) -> bool:
        """Execute a read, or defer it behind the client's writes; return False if it has to wait."""
        if awaits_heartbeat(client):
            return self.scheduler.park(client, WAITS_TURN)
        what = machine.connection_read(client)
        if not what:
            return False
        if not self.clock.is_relied_on:
            self.clock.is_relied_on = shows_time_left(self.dbs, client.data, 0)
        if is_listing(self.dbs, client):
            return what == machine.DO_RUN and self._list_keys(client)
        if what == machine.DO_HOOK:
            assert client.batch is not None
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
        client.output += reply
        client.replies += 1
        client.counts.result(reply, client.command, b"", shared)
        client.counts.reads += 1
        client.listing = None
        self.replies.hold(client)
        return True

    def release(self) -> None:
        """Check the lease (PML 5.2): after the reads, with a clock sampled after them, before their replies leave.

        A reply that the lease does not cover waits for a heartbeat sent after the read. When a majority has answered
        that heartbeat at this master's number, no other replica can have been master at the time of the read. With
        `quorum_reads` the lease covers nothing, so no answer depends on clocks.
        """
        log, now = self.log, self.clock.now
        covered = not self.config.get("quorum_reads", False) and log.may_read()
        held, self.replies.held, wants_beat = self.replies.held, [], False
        for client in held:
            if client.sending != machine.SENDING_HELD or client.connection == machine.CONNECTION_GONE:
                continue
            is_published = not client.awaited_serial or self.replies.messages.is_confirmed(client)
            if not (covered and is_published) and not client.held_since:
                client.held_since = now
            is_current = client.reads_before_frame or covered or log.confirmed(client.held_since)
            if is_current and is_published:
                client.awaited_serial, client.reads_before_frame = 0, False
                machine.connection_covered(client)
                self.clients.touch(client)
                if client.connection == machine.CONNECTION_WAITING:
                    self.scheduler.queue(client)
            elif self.admission.deadlines.has_passed(client, client.held_since):  # as in a boost on slow disks
                self.replies.end(client, machine.connection_hears(client), self.admission.deadlines.reason_for(client))
            else:
                self.replies.held.append(client)
                wants_beat |= not is_current
        # If the last early heartbeat is confirmed, the replies that still wait came after it.
        beat_at = self.early_beat_at
        if wants_beat and (now >= beat_at + self.config["beat_us"] // 4 or log.confirmed(beat_at)):
            self.early_beat_at = now
            log.tick(nudge=True)

    def fail_held(self) -> None:
        """End the connections whose replies wait for a lease check: this replica is no longer the master."""
        held, self.replies.held = self.replies.held, []
        for client in held:
            if client.sending == machine.SENDING_HELD:
                self.replies.close(client, MASTER_CHANGED)
