"""Batches: propose the open one, apply chosen log entries, and answer the clients that wait for them (PML 4.2)."""

from collections.abc import Callable

from ...codec.frames import value_encode, value_header
from ...codec.ops import op_code, op_encode, op_has, op_places, op_size
from ...spec.errors import ERR_DISK_FULL, ERR_DISK_LOST, ERR_NOT_DONE
from ...spec.formats import EPOCH, FEATURE_VERSIONS, FEATURES, MEMBERS, NOOP, OPERATIONS, VALUE_BYTES
from ...spec.levels import LEVEL_LAG, LEVEL_PRIMARY_ORDER, LEVEL_RECEIPTS, LEVEL_WATCHES
from ...spec.limits import FLIGHT_BYTES_MAX, LEFT_BY_WRITES, PACED_BYTES_MAX, SCRIPTS_PACE_US, SHOWN_AHEAD_MS
from ...spec.operations import CLOCK_LAG, OP_CLOCK, PUBLISHES, SETS_TABLE
from ...spec.pushes import MARK_TRACKED
from ..commands.apply import EPOCH_BYTES, epoch_fields, epoch_serial, reads_expired, run
from ..commands.bounds import Growth
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from .client import (
    LATE_READ_HOOK,
    LITERAL_HOOK,
    MARKED_READ_HOOK,
    MARKED_WRITE_HOOK,
    READ_HOOK,
    SCRIPT_HOOK,
    WRITE_HOOK,
    Batch,
    Client,
)
from .clock import Clock
from .clustering import Clustering
from .connection import connection_hears
from .counts import Counts
from .marks import Applier, marks_of
from .outcomes import Outcomes
from .replies import DISK_FULL, MASTER_CHANGED, TIMED_OUT, Replies
from .returns import Returns


class Batches:
    """The open batch of one replica, and those in flight."""

    def __init__(
        self, config: dict, clock: Clock, log: PaxosLog, dbs: Databases, counts: Counts, replies: Replies
    ) -> None:
        self.config, self.clock, self.log, self.dbs = config, clock, log, dbs
        self.counts, self.replies = counts, replies
        self.outcomes = Outcomes(config, log, dbs, replies.messages)
        self._applier = Applier(dbs, replies.clients, replies.messages, self.outcomes)
        self.open = Batch()
        self.in_flight: dict[int, Batch] = {}  # by instance
        self.flight_memory = 0  # bytes by which the batches in flight may enlarge the store
        self.timed_out = Growth()  # growth of the batches that have timed out, but can still be chosen
        self.timed_out_until = 0  # the last instance of a batch that has timed out
        self._awaited = 0  # the last instance proposed as of the last check for timeouts
        self.is_stalled = False  # an entry stayed in flight between the last two checks for timeouts
        self.seal_at = 0  # the open batch waits for the window until then; 0: it does not
        self._spares_until = 0  # until then few entries are kept in flight, since a script had to wait for them
        self.returns = Returns(config, clock, log)
        self.expire_at = 0  # until then no batch is sealed only to expire keys
        self.opened = 0  # the sequence number at which the current epoch began
        self._owes_lag = False  # the epoch began below LEVEL_LAG, so its entry lacks the bound of the clock's lag
        self._lag_at = 0  # the instance of the entry that logs the bound of the clock's lag later
        self.operations = 0  # the number of operations applied
        self.is_disk_lost = False  # the log takes no entries because its files are lost, not because the disk is full
        self.evict: Callable[[Batch], None] = lambda batch: None  # `Eviction` sets it
        self.clustering = Clustering(config, log, dbs)

    # --- writes under way
    def is_disk_full(self, more: int = 0, left: int = LEFT_BY_WRITES) -> bool:
        """Return whether the disks lack space for the open batch with `more` bytes."""
        return self.log.full(len(self.open.body) + self.open.marks_bytes + more, left)

    def disk_error(self) -> bytes:
        """Return the reply to a request that the log can't take."""
        return ERR_DISK_LOST if self.is_disk_lost else ERR_DISK_FULL

    def growths(self) -> list[Growth]:
        """Return the growth of each batch that may be applied before the next operation; the open one is last."""
        timed_out = [self.timed_out] if self.log.applied() < self.timed_out_until else []
        return [*timed_out, *(batch.growth for batch in self.in_flight.values()), self.open.growth]

    def _account(self) -> None:
        self.flight_memory = sum(growth.memory for growth in self.growths()[:-1])

    # --- proposing
    def seal(self) -> bool:
        """Propose the open batch if it has content and the window is not full; return whether it was proposed."""
        batch, log, clock = self.open, self.log, self.clock
        self.seal_at = 0
        steps = self.clustering.due_bytes(batch)
        if not (batch.count or batch.force or steps or log.wants_value()) or not log.may_propose():
            return False
        # Writes wait until the bound of the clock's lag is applied: a master that takes them over must know that bound.
        if log.applied() < self._lag_at:
            return False
        flying, size = log.in_flight()
        if flying and size + VALUE_BYTES + len(batch.body) + batch.marks_bytes + steps > FLIGHT_BYTES_MAX:
            return False
        is_sparing = clock.now < self._spares_until or size >= PACED_BYTES_MAX
        opens_at = log.window_opens_at(self.config["window"], is_sparing, batch.is_full(self.config))
        if opens_at is None or clock.now < opens_at:
            self.seal_at = opens_at or 0
            return False
        # The disk may have filled up since the batch's writes were admitted.
        if (batch.count or batch.force) and self.is_disk_full(left=0):
            self.fail_open(DISK_FULL)
            return False
        self.evict(batch)
        if steps:
            self.clustering.add_steps(batch)
        clock.sealed_ms = clock.stamp_ms()
        value = value_encode(
            self.config["cell_id"], clock.sealed_ms, self.dbs.shared.epoch, batch.count, OPERATIONS,
            bytes(batch.body) + marks_of(batch), self.log.level())
        batch.checksum = value_header(value).checksum
        batch.sealed_us = clock.now
        batch.body.clear()
        self.returns.proposed += batch.requests
        self.open = Batch()
        if batch.hooks or batch.evicted_bytes or batch.steps:
            self.in_flight[log.proposed() + 1] = batch
            self.flight_memory += batch.growth.memory
        log.propose(value)
        return True

    def await_drain(self) -> None:
        """Hold back the open batch, even if the window has room: a script waits for the entries in flight."""
        self.seal_at, self._spares_until = 0, self.clock.now + SCRIPTS_PACE_US

    def await_returns(self, has_scripts: bool) -> None:
        """Hold back the open batch for the clients that the last commit has answered."""
        if has_scripts:
            self.await_drain()
        self.seal_at = self.returns.until

    def log_lag(self) -> None:
        """Propose the bound of the clock's lag, once the cell has reached LEVEL_LAG.

        The epoch's entry lacks that bound if the epoch began at a lower level, as it does in a new cell.
        """
        log, clock = self.log, self.clock
        if not self._owes_lag or log.level() < LEVEL_LAG or not log.may_propose() or log.is_paused():
            return
        if log.applied() == log.proposed() and not self.is_disk_full(left=0):
            self._owes_lag, self._lag_at, clock.sealed_ms = False, log.proposed() + 1, clock.stamp_ms()
            operation, epoch = op_encode(OP_CLOCK, CLOCK_LAG, clock.lag_ms, []), self.dbs.shared.epoch
            log.propose(
                value_encode(self.config["cell_id"], clock.sealed_ms, epoch, 1, OPERATIONS, operation, log.level()))

    def force_expiry(self) -> None:
        """Let an idle master advance the log time, so that expired keys disappear on every replica."""
        if self.clock.now < self.expire_at or not self.log.serving() or self.log.full():
            return
        if 0 < self.dbs.next_deadline <= self.clock.master_ms() and not self.holds_time():
            self.expire_at = self.clock.now + self.config["beat_us"]
            self.open.force = True

    def holds_time(self) -> bool:
        return self.clustering.holds_time(self.clock.master_ms())

    def gap_value(self, before: bytes) -> bytes:
        """Return a no-op for a gap in the log, with the time of the entry before it."""
        time_ms = value_header(before).time_ms if before else self.clock.time_ms
        return value_encode(self.config["cell_id"], time_ms, 0, 0, NOOP, b"")

    def epoch_value(self, number: int) -> bytes:
        """Return the log entry that begins the epoch of a new master."""
        payload = number.to_bytes(EPOCH_BYTES, "little") + FEATURES.to_bytes(8, "little")
        self._owes_lag, self._lag_at = self.clock.lag_ms > 0 and self.log.level() < LEVEL_LAG, 0
        if (last := self.log.last_serial())[0] and self.log.level() >= LEVEL_RECEIPTS:
            payload += b"".join(field.to_bytes(8, "little") for field in (self.clock.lag_ms, *last))
        elif self.clock.lag_ms and not self._owes_lag:
            payload += self.clock.lag_ms.to_bytes(8, "little")
        return value_encode(self.config["cell_id"], self.clock.stamp_ms(), 0, 0, EPOCH, payload)

    # --- applying
    def apply(self, instance: int, value: bytes) -> None:
        """Apply a chosen log entry.

        A batch of another epoch is skipped, and from LEVEL_PRIMARY_ORDER on ends the epoch.
        """
        header, clock, dbs = value_header(value), self.clock, self.dbs
        if header.kind == EPOCH:
            dbs.shared.least_ms = clock.time_ms + SHOWN_AHEAD_MS
        if not dbs.shared.is_time_held:
            clock.time_ms = max(clock.time_ms, header.time_ms)
        dbs.shared.feed.begin_entry(instance)
        self.counts.expired += dbs.expire(clock.time_ms)
        batch = self.in_flight.pop(instance, None)
        if header.kind == EPOCH:
            self._open_epoch(value[VALUE_BYTES:])
        elif header.kind == MEMBERS:
            dbs.leap(header.epoch)
        elif header.kind == OPERATIONS and header.epoch == dbs.shared.epoch:
            self.operations += header.operations
            if batch is not None and batch.checksum == header.checksum:
                self._apply_with_hooks(value, batch)
                if clock.now < self._spares_until and batch.requests:
                    self.returns.expect(batch.requests, self.open)
                batch = None
            elif self.log.is_witness():
                self._apply_at_witness(value)
            else:
                publish, dbs.publish = dbs.publish, self.replies.messages.take_logged
                self._applier.apply(value, clock.time_ms)
                dbs.publish = publish
        elif dbs.level >= LEVEL_PRIMARY_ORDER:  # a no-op or stale batch may displace one that later batches need
            dbs.shared.epoch += 1
        dbs.expire_fields()
        self.outcomes.end_entry(clock.time_ms)
        if batch is not None:
            self._fail(batch)
        self._account()
        self.log.note_work(dbs.handled)

    def _apply_at_witness(self, value: bytes) -> None:
        # A witness keeps no keys. It applies only the users, the settings stored with them, and the clock offset, which
        # its promises need.
        for at in op_places(value, VALUE_BYTES):
            if op_code(value, at) == OP_CLOCK or op_has(value[at : at + op_size(value, at)], SETS_TABLE):
                run(self.dbs, value, at, self.clock.time_ms, 2, None)

    def _open_epoch(self, payload: bytes) -> None:
        shared = self.dbs.shared
        shared.epoch += 1
        self.opened, features, lag_ms = epoch_fields(payload)
        if features & FEATURE_VERSIONS:
            self.dbs.count_versions()
        # The bound of the log time's lag is stored as a key. That write needs a new stamp, by which a running snapshot
        # recognizes newer data.
        shared.stamp += lag_ms > 0 and shared.stamp > 0
        self.dbs.store_lag(lag_ms)
        if self.dbs.level < LEVEL_WATCHES:
            shared.created.begin(shared.stamp)
        else:
            shared.created.forget_watched()
        self.replies.messages.open_epoch(epoch_serial(payload))

    def _apply_with_hooks(self, value: bytes, batch: Batch) -> None:
        at, replies = VALUE_BYTES, self.replies
        if batch.has_steps:
            self.outcomes.begin(value)
        for kind, client, command, data in batch.hooks:
            if kind == WRITE_HOOK:
                client.round = 0  # this entry proves that no other master came after the client's earlier reads
                replies.execute(client, command, value, at, data, self.clock.time_ms)
                at += op_size(value, at)
            elif kind == LITERAL_HOOK:
                client.write(replies.local.renewed(command, data))
            elif kind == SCRIPT_HOOK:
                client.round = 0
                at = self._apply_script(client, command, data, value, at)
            elif kind in (MARKED_WRITE_HOOK, MARKED_READ_HOOK):
                at = self._apply_marked(kind, client, command, data, value, at)
            elif not self.log.serving() and (kind == LATE_READ_HOOK or op_has(data, PUBLISHES)):
                client.write(ERR_NOT_DONE[MASTER_CHANGED])  # another master may have newer values, or later messages
            else:  # a late read's reply is held for a check of the lease, which may have ended
                replies.read(client, command, data, self.clock.time_ms, hold=kind == LATE_READ_HOOK, is_late=True)
            client.pending -= 1
            replies.wake(client)
        if batch.has_steps:
            self.outcomes.seek()
        for _ in range((batch.evicted_bytes > 0) + batch.steps):
            run(self.dbs, value, at, self.clock.time_ms, 2, None)
            at += op_size(value, at)

    def _apply_marked(self, kind: int, client: Client, command: str, data: bytes, value: bytes, at: int) -> int:
        # Run the next marked request, as each replica does, and send its reply. Return where the writes go on.
        replies, hears, is_read = self.replies, connection_hears(client), kind == MARKED_READ_HOOK
        operation = data[: op_size(data, 0)] if is_read else value[at : at + op_size(value, at)]
        client.round = 0
        self.outcomes.seek()
        if hears and client.marks:
            replies.pushes.take_changes()
        reply = self.outcomes.run(operation, self.clock.time_ms)
        if not hears:
            self.dbs.shared.failures.clear()
        else:
            client.counts.reads += is_read
            replies.deliver(client, command, operation, reply, data[len(operation) :] if is_read else data)
        return at if is_read else at + len(operation)

    def _apply_script(self, client: Client, command: str, data: bytes, value: bytes, at: int) -> int:
        # Apply a script's writes and send its reply. Return the offset in `value` at which these writes end.
        end, reply = at + int.from_bytes(data[:4], "little"), data[4:]
        is_tracked = client.marks & MARK_TRACKED and at < end
        if is_tracked:
            self.replies.pushes.take_changes()
        while at < end:
            run(self.dbs, value, at, self.clock.time_ms, 2, None)
            at += op_size(value, at)
        if is_tracked:
            self.replies.pushes.note_writes(client)
        self.replies.write_result(client, command, reply)
        return end

    # --- failures
    def _fail(self, batch: Batch) -> None:
        # Fail a batch whose instance went to another entry, or whose epoch has ended: it was definitely not applied.
        if self.replies.close_bound(batch):
            self.fail_open(MASTER_CHANGED)  # the marks of a step must have no gap
        for kind, client, _, data in batch.hooks:
            client.write(data if kind == LITERAL_HOOK else ERR_NOT_DONE[MASTER_CHANGED])
            client.pending -= 1
            self.replies.wake(client)

    def fail_open(self, reason: int) -> None:
        """Answer the clients of the open batch, which will not be proposed.

        A client that still waits for batches in flight gets these replies after theirs.
        """
        last = self.in_flight[max(self.in_flight)] if self.in_flight else None
        batch, self.open = self.open, Batch()
        self.replies.close_bound(batch)
        error = self.disk_error() if reason == DISK_FULL else ERR_NOT_DONE[reason]
        for kind, client, _, _ in batch.hooks:
            client.pending -= 1
            if kind in (WRITE_HOOK, SCRIPT_HOOK) and client.writes:
                client.writes -= 1
            # A dismissed client is disconnected instead of getting an error, at which many clients give up.
            self.replies.let_go(client)
        for kind, client, command, data in batch.hooks:
            reply = data if kind == LITERAL_HOOK else error
            if reason == DISK_FULL and kind == READ_HOOK:
                self._read_despite_full_disk(client, command, last, data)
            elif client.pending and last is not None:
                last.hook(LITERAL_HOOK, client, command, reply)
            else:
                client.write(reply)
        for _, client, _, _ in batch.hooks:  # after all replies are written, because a connection may end here
            self.replies.wake(client)

    def _read_despite_full_disk(self, client: Client, command: str, last: Batch | None, data: bytes) -> None:
        if client.pending and last is not None:
            last.hook(LATE_READ_HOOK, client, command, data)
        elif reads_expired(self.dbs, data, 0, self.clock.master_ms()):
            client.write(self.disk_error())  # the read's key has expired, and the log time can't advance
        else:
            self.replies.read(client, command, data, self.clock.shown_ms(), hold=True, is_late=True)

    def time_out(self, limit: int) -> None:
        """Answer the clients that have waited for `limit` us.

        A batch in flight can still be chosen afterwards; the open batch is dropped.
        """
        self.is_stalled, self._awaited = self.log.applied() < self._awaited, self.log.proposed()
        for instance in sorted(self.in_flight):
            if self.clock.now - self.in_flight[instance].sealed_us > limit:
                batch = self.in_flight.pop(instance)
                if self.log.applied() >= self.timed_out_until:
                    self.timed_out = Growth()
                self.timed_out_until = max(self.timed_out_until, instance)
                self.timed_out.join(batch.growth)
                for _, client, _, _ in batch.hooks:
                    self.replies.fail_unknown(client, TIMED_OUT)
                self._account()
            else:
                for client in self._overdue_in(self.in_flight[instance], limit):
                    self.replies.fail_unknown(client, TIMED_OUT)
        if self.open.hooks and (self.clock.now - self.open.opened_us > limit or self._overdue_in(self.open, limit)):
            self.fail_open(TIMED_OUT)

    def _overdue_in(self, batch: Batch, limit: int) -> list[Client]:
        # A request's wait for admission counts towards its timeout, but only while the log is stalled. Otherwise the
        # outcome is near, and more useful than an error.
        return [client for client, since in batch.waits if self.is_stalled and self.clock.now - since > limit]
