"""Admission: every reason to refuse or delay a request, in the order in which a request meets them.

1. `admit_request`, after parsing: the request is too large, has too many keys, or is large but stores no large value.
   Before that, `admit_large` lets large requests take turns.
2. `admit_queued`, after MULTI: the memory is full. `transaction.py` has the rules of MULTI itself.
3. `admit_level`, if the request is above the cell's known level: refuse it, wait, or let the master decide.
   Then `route`, at a replica that is not the master: redirect it, forward it, or wait for a master.
4. `admit_write`, at the master: `_judge_write` has each reason, and `_defer_write` what follows from it. A delayed
   write waits at most until its deadline (`deadlines.py`). An admitted one enters the open batch through `_append`,
   unless it would change nothing and `futile.py` answers it.
5. `admit_read`, `admit_deferred_read`: the read is too costly, or its batch has no room for the reply.

A request's bounds (upper estimates of its time, bytes and memory) are often far too high, so they alone refuse nothing.
A request whose bounds exceed a limit runs on the copies, the master's scratch databases, as a script does. There a
meter counts what it really does.

Only the master checks the memory limit, before a write gets into the log: a log entry has its effect on every replica,
whatever that replica's limit is. The log and the clients' buffers do not count, as deleting keys would not shrink them.
`ClientLimits` has the limits for these buffers.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto

from ...codec.ops import gives_value, op_code, op_count, op_has, op_keys, op_parts, op_places, op_size
from ...codec.slots import slot
from ...interfaces import CROWDED, UNTAKEN
from ...spec import refusals
from ...spec.errors import (
    ERR_COST,
    ERR_EXEC_MEMORY,
    ERR_HUGE,
    ERR_MANY_KEYS,
    ERR_MEMORY,
    ERR_NO_LONG_STEP,
    ERR_NO_MASTER,
    ERR_NO_TURN,
    ERR_NOT_DONE,
    ERR_NOT_FREED,
    ERR_NOT_LARGE,
    ERR_REPLICA,
    ERR_STILL_MOVING,
    ERR_TOO_LARGE,
    ERR_WITNESS,
)
from ...spec.eviction import EVICT_ROOM_SHARE
from ...spec.formats import HEADER_BYTES, ITEM_BYTES
from ...spec.limits import (
    CLIENT_BYTES_MAX,
    EVICTIONS_MAX,
    GROWN_LEEWAY,
    GROWN_SHARE,
    HOOKED_BYTES_MAX,
    HUGE_ARGUMENT_COPIES,
    HUGE_BYTES,
    HUGE_COPIES,
    INSTANCE_MAX,
    LEFT_BY_DELETIONS,
    LEFT_BY_FLUSHES,
    LEFT_BY_READS,
    LEFT_BY_WRITES,
    PIPELINE_PAUSE_US,
    REQUEST_KEYS_MAX,
    USUAL_REQUEST_BYTES_MAX,
    USUAL_VALUE_BYTES_MAX,
    WORK_HEAVY,
)
from ...spec.operations import (
    BRINGS_NO_RELIEF,
    CHANGES_KEYS,
    CONTAINERS,
    COST_FREE_KEYS,
    COST_MAX,
    DELETES,
    FIELD_ALONE,
    FILLS,
    FLUSHES,
    HANDLED_BYTES_MAX,
    IN_PLACE,
    MAY_OUTGROW,
    MULTIPLIES,
    NEEDS_MEMORY,
    ON_HISTORY,
    OP_BITFIELD,
)
from ...spec.pushes import MARK_LISTENS
from ..commands.bounds import Growth, handled_bytes, made_bytes
from ..commands.cost import cost, is_cheap
from ..commands.follow import is_replica
from ..commands.reply_bounds import change_bound, giving_bound, reply_bound, takes_long
from ..commands.request import NOTHING, READ, WRITE
from ..commands.sessions import is_settled
from ..commands.sizes import is_oversized
from ..commands.weights import has_long_outlier
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from . import connection as machine
from . import proxied
from .batch import Batches
from .client import (
    MARKED_READ_HOOK,
    NEEDS_COPIES,
    NEEDS_LONG_STEP,
    NEEDS_SCRIPT,
    NEEDS_TRIES,
    WAITS_TURN,
    WRITE_HOOK,
    Batch,
    Client,
    Clients,
    Scheduler,
    is_exec,
)
from .clock import Clock
from .deadlines import Deadlines
from .forward import Forwarding
from .marks import mark_write
from .replies import CLOSED, MASTER_CHANGED, NOT_READ, Replies
from .room import RoomQueue
from .watched_keys import renew

AUTO, MOVED, ALWAYS_FORWARD = range(3)  # values of `redirect`
LEVEL_PASSED_ON, LEVEL_AWAITED, LEVEL_LACKING = range(3)  # verdicts of `admit_level`
IDLE_US = 1_000_000  # interval between two checks for idle clients



class _Write(Enum):
    """The verdict on a write."""

    ADMITTED = auto()
    AT_REPLICA = auto()
    LACKS_DISK = auto()
    LACKS_MEMORY = auto()
    TOO_HUGE = auto()
    AT_CEILING = auto()
    LACKS_ROOM = auto()
    ON_COPIES = auto()
    BEHIND_SCRIPTS = auto()
    BEHIND_OWN = auto()
    COSTLY = auto()
    MAY_FLOOD = auto()


@dataclass(slots=True)
class _WriteBounds:
    work_bytes: int = 0  # the most bytes that applying the write may handle; counts against the batch's limit
    reply_bytes: int = 0  # the longest possible reply, or 0 if it is short; counts against the client's limit


def _left_by(operation: bytes) -> int:
    if op_has(operation, BRINGS_NO_RELIEF):
        return LEFT_BY_WRITES
    if op_has(operation, FLUSHES):
        return LEFT_BY_FLUSHES
    return LEFT_BY_DELETIONS if op_has(operation, DELETES) else LEFT_BY_READS


class Admission:
    """The checks of one replica. Unless noted, a method returns False if the request has to wait and be retried."""

    def __init__(
        self, config: dict, clock: Clock, log: PaxosLog, dbs: Databases, scheduler: Scheduler, replies: Replies,
        batches: Batches, forwarding: Forwarding,
    ) -> None:
        self.config, self.clock, self.log, self.dbs = config, clock, log, dbs
        self.scheduler, self.replies, self.batches, self.forwarding = scheduler, replies, batches, forwarding
        self.addresses = dict(enumerate(config["clients"], 1))  # each replica's client address, for MOVED
        self.memory_max = config.get("memory_bytes_max", 0) or INSTANCE_MAX  # the store's memory limit
        self.used_max = INSTANCE_MAX  # limit for all of the core's memory, including the copies of a huge write
        self.memory_used: Callable[[], int] = int  # `ReplicaState` sets it
        self.refused_memory = 0  # requests refused for lack of memory
        self.masterless = 0  # since when no master is known; 0: one is known
        self.deadlines = Deadlines(config, clock, log, batches, forwarding)
        self.is_stranded = False  # this replica has not kept up with a master for too long (stranded.py)
        self.outage = b""  # the driver's error in place of ERR_NO_MASTER
        self.admitted_at = 0  # when a request last got into the open batch
        self.with_scripts: Callable[[Client], bool | None]  # `Scripts` sets it
        self.delays_scripts: Callable[[Client], bool]  # `Scripts` sets it
        self.may_evict: Callable[[], bool] = lambda: False  # `Eviction` sets it
        self.meets_ceiling: Callable[[Client], bool] = lambda client: False  # `Eviction` sets it
        self.passes_ceiling: Callable[[Client, list[int], list[int]], bool] = lambda *_: False  # `Eviction` sets it
        self.lacks_slots: Callable[[Client], bool] = lambda client: False  # `Eviction` sets it
        self.wait_at_ceiling: Callable[[Client], bool]  # `Eviction` sets it
        self.answer_futile: Callable[[Client], bool] = lambda client: False  # `Futile` sets it
        self.clustering = batches.clustering
        self._large_at = 0  # when a large request was last allowed to proceed
        self.room = RoomQueue(scheduler, batches)

    # --- 1. after parsing
    def admit_request(self, client: Client, oversized: bool = False) -> bool:
        """Return False if the request is rejected, and replaced by its error.

        `oversized` means that the parser has skipped the request for its size.
        """
        if oversized:
            client.reject(ERR_TOO_LARGE % (client.parser.value_bytes_max, client.parser.request_bytes_max))
            return False
        is_long = len(client.data) > ITEM_BYTES * REQUEST_KEYS_MAX
        if is_long and client.kind in (READ, WRITE) and op_keys(client.data) > REQUEST_KEYS_MAX:
            client.reject(ERR_MANY_KEYS)
            return False
        clients, is_operation = self.replies.clients, client.kind in (READ, WRITE)
        is_large = min(len(client.data), clients.request_bytes_max) > USUAL_REQUEST_BYTES_MAX
        is_large |= is_operation and min(len(client.data), clients.value_bytes_max) > USUAL_VALUE_BYTES_MAX
        if is_large and (not is_operation or is_oversized(client.data)):
            client.reject(ERR_NOT_LARGE)
            return False
        return True

    def admit_large(self, client: Client) -> bool:
        """Return whether to go on parsing a large request.

        Encoding and logging copy a request several times. To bound memory, a large request waits while another one has
        such copies at this replica, unless no large request has proceeded within write_timeout.
        """
        now, since = self.clock.now, max(client.waiting_since, self._large_at)
        if client.peer or (client.waiting_since and self.deadlines.has_passed(client, since)):
            return True
        sizes = [self.batches.flight_memory + self.batches.open.growth.memory]
        for other in self.replies.clients.local.values():
            if other is not client:
                sizes += len(other.data) * (other.kind != NOTHING), len(other.stream.outbox), other.stream.kept_bytes
        if max(sizes) <= USUAL_REQUEST_BYTES_MAX:
            client.waiting_since, self._large_at = 0, now
            return True
        client.waiting_since = client.waiting_since or now
        machine.connection_stuck(client)
        return self.scheduler.park(client, WAITS_TURN)

    # --- 2. after MULTI
    def admit_queued(self, client: Client) -> bool:
        """Return False if a request after MULTI is rejected for lack of memory.

        Only the master checks this, so a follower's client gets the error at EXEC.
        """
        if not self.is_memory_full() or not self.log.serving():
            return True
        if client.kind != WRITE or not op_has(client.data, NEEDS_MEMORY) or self.clustering.is_foreign(client.data):
            return True
        self.refused_memory += 1
        client.reject(ERR_MEMORY)
        return False

    # --- 3. above the cell's level, and at a replica that is not the master
    def admit_level(self, client: Client, level: int) -> int:
        """Return the verdict on a request of a higher level than `PaxosLog.level_served`.

        A follower may not have applied a rise of the level yet. So it lets the master decide, unless the master's
        release does not know the request.
        """
        if level > self.log.level_supported():
            return LEVEL_LACKING
        if self.log.serving():
            return LEVEL_AWAITED if level <= self.log.level_needed() else LEVEL_LACKING
        master = self._remote_master(client)
        if not master:
            return LEVEL_PASSED_ON  # `route` waits for a master
        if not self.log.may_send(master, 1, HEADER_BYTES):
            return LEVEL_AWAITED  # a request queued now may later reach a master of another release
        return LEVEL_PASSED_ON if level <= self.log.peer_level(master) else LEVEL_LACKING

    def route(self, client: Client) -> bool:
        """Redirect, forward or refuse a request about data."""
        if not machine.connection_pass(client):
            return False
        if client.peer and not self.log.opening():
            return self.refuse(client, ERR_NOT_DONE[MASTER_CHANGED])
        # A witness can't forward: failover marks and pushes need the writes to be applied at the forwarding replica.
        if self.log.is_witness():
            master = self.addresses.get(self.log.master()) or "unknown"
            return self.refuse(client, ERR_WITNESS + master.encode() + b"\r\n")
        # EXEC is never redirected, since the commands that it executes are queued at this replica.
        if not is_exec(client) and (moved := self.moved(client)):
            return self.refuse(client, moved)
        if master := self._remote_master(client):
            return self.forwarding.forward(client, master)
        return self._wait_for_master(client)

    def _wait_for_master(self, client: Client) -> bool:
        is_late = self.masterless and self.clock.now - self.masterless > self.config["wait_master_us"]
        if is_late or self.deadlines.is_cut_short(client, self.deadlines.heard_at):
            return self.refuse(client, self.outage or ERR_NO_MASTER)
        return self.scheduler.park(client, WAITS_TURN)

    def _remote_master(self, client: Client) -> int:
        return 0 if client.peer or self.log.serving() or self.log.opening() else self.log.master()

    def moved(self, client: Client) -> bytes:
        """Return the request's -MOVED reply, or nothing if it gets none, for example because it has no keys."""
        redirect = self.config["redirect"]
        master = self._remote_master(client) if redirect == MOVED or redirect == AUTO and client.redirect else 0
        if not master or client.readonly and client.kind != WRITE or not op_keys(client.data):
            return b""
        return b"-MOVED %d %b\r\n" % (slot(client.data, 0), self.addresses.get(master, "").encode())

    # --- 4. writes at the master
    def admit_write(self, client: Client) -> bool:
        """Add a write to the open batch, or refuse it."""
        # The write waits if its reply would overtake one that another replica still owes the client.
        if not machine.connection_write(client):
            return False
        self.clock.is_relied_on = True
        bounds = _WriteBounds()
        verdict = self._judge_write(client, bounds)
        if verdict is not _Write.ADMITTED:
            return self._defer_write(client, verdict)
        if not self.answer_futile(client):
            self._append(client, bounds)
        return True

    def _judge_write(self, client: Client, bounds: _WriteBounds) -> _Write:
        """Return the first reason to keep a write out of the open batch. If there is none, fill in `bounds`."""
        batch, operation = self.batches.open, client.data
        if is_replica(self.dbs) and not client.needs & NEEDS_SCRIPT and op_has(operation, CHANGES_KEYS):
            return _Write.AT_REPLICA  # the cell replicates a Redis server, and must keep the same keys
        if self.lacks_disk(client):
            return _Write.LACKS_DISK  # the rest of the disk is kept for deletions and snapshots
        if self._lacks_memory(operation):
            return _Write.LACKS_MEMORY  # the store is above `maxmemory`, and this write may add to it
        if self._is_too_huge(client):
            return _Write.TOO_HUGE  # the write's copies in buffers and log would exceed the container's memory
        if self.meets_ceiling(client):
            return _Write.AT_CEILING  # keys must be evicted first, or a cache's hash table would grow
        if client.needs & (NEEDS_SCRIPT | NEEDS_COPIES):
            return _Write.ON_COPIES  # the log gets the request's effects, and not the request itself
        if self.delays_scripts(client):
            return _Write.BEHIND_SCRIPTS  # scripts wait until the log is applied; steady writes would starve them
        is_full = batch.is_full(self.config) or self.log.is_late() or self.may_exceed_memory()
        is_full = is_full or self.room.is_ahead(self.is_over_memory())
        if client.reply_bound and (is_full or batch.lacks_space(client.reply_bound, client.waiting_since)):
            return _Write.LACKS_ROOM  # judged by the last attempt's bound, which is costly to compute again
        # A costly write could hold up the cell. The client's pending writes go first, as they may make it cheaper.
        if self._is_too_costly(operation):
            return _Write.BEHIND_OWN if client.pending else _Write.COSTLY
        verdict = self._judge_bounds(client, is_full, bounds)
        if verdict is not _Write.ADMITTED:
            self._leave_out(operation)
        return verdict

    def _judge_bounds(self, client: Client, is_full: bool, bounds: _WriteBounds) -> _Write:
        """Compute a write's bounds on work and reply size, and judge it by them. Both are 0 for a plain SET."""
        operation, work, reply = client.data, 0, 0
        if gives_value(operation):
            work, reply = giving_bound(self.dbs, operation, self.batches.growths())
        elif takes_long(operation) or op_count(operation) > COST_FREE_KEYS:
            work = self._work_bound(operation)
            if op_code(operation, 0) == OP_BITFIELD and not operation[17] & FIELD_ALONE:
                reply = len(operation)  # each subcommand of BITFIELD is longer than its result
        if reply and client.pending and client.hooked_bytes + reply > HOOKED_BYTES_MAX:
            return _Write.MAY_FLOOD  # applying a batch can't pause until the client has read its replies
        if work and not is_full and self._may_be_too_large(operation, work) and self._may_use_copies(client):
            return _Write.COSTLY  # only a run on the copies shows whether the write stays within the limits
        if is_full or self.batches.open.lacks_space(work, client.waiting_since):
            client.reply_bound = work
            return _Write.LACKS_ROOM  # the batch is full, the disk is behind, or others have waited longer
        bounds.work_bytes, bounds.reply_bytes = work, reply
        return _Write.ADMITTED

    def _defer_write(self, client: Client, verdict: _Write) -> bool:
        """Refuse a write that is not admitted, let it wait, or run it on the copies."""
        match verdict:
            case _Write.AT_REPLICA:
                return self.refuse(client, ERR_REPLICA)
            case _Write.LACKS_DISK:
                return self.refuse(client, self.clustering.refusal(client.data) or self.batches.disk_error())
            case _Write.LACKS_MEMORY:
                return self._refuse_memory(client)
            case _Write.TOO_HUGE:
                return self._refuse_huge(client)
            case _Write.AT_CEILING:
                return self.wait_at_ceiling(client)
            case _Write.LACKS_ROOM:
                return self.wait_for_room(client)
            case _Write.ON_COPIES:
                if error := self.clustering.refusal(client.data):
                    return self.refuse(client, error)
                if self.clustering.refuse_in_session(client):
                    return self.admit_write(client)
                return bool(self.with_scripts(client))
            case _Write.BEHIND_SCRIPTS:
                return bool(self.with_scripts(client))
            case _Write.COSTLY:
                return self.take_costly(client)
            case _Write.MAY_FLOOD:
                return self._take_overestimated(client)
        assert verdict is _Write.BEHIND_OWN, "each verdict has its consequence"
        return False  # the replies to its earlier writes wake the client

    def _append(self, client: Client, bounds: _WriteBounds) -> None:
        """Add an admitted write to the open batch, with the hook that replies to it once the batch is applied."""
        batch, operation = self.batches.open, client.data
        self.admitted_at = self.clock.now
        size = op_size(operation, 0)
        batch.reply_bytes += bounds.work_bytes
        batch.body += self._enter(client, batch, bounds.reply_bytes)[:size]
        batch.count += 1
        batch.requests += 1
        client.takes_long |= bounds.work_bytes >= WORK_HEAVY
        batch.growth.note(self.dbs, operation, self.batches.growths())
        kind = WRITE_HOOK
        if client.step is not None:
            kind = proxied.mark_write(batch, client, len(batch.body) - size)
        elif client.peer and client.stream.number:
            mark_write(batch, client, len(batch.body) - size)
        batch.hook(kind, client, client.command, operation[size:])

    def lacks_disk(self, client: Client) -> bool:
        size = len(client.data)
        return self.batches.is_disk_full(size) and self.batches.is_disk_full(size, _left_by(client.data))

    def lacks_disk_for(self, writes: bytes) -> bool:
        """Return whether the disks lack space for the writes that a script has added to the open batch."""
        parts = (writes[at : at + op_size(writes, at)] for at in op_places(writes, 0))
        return self.batches.is_disk_full() and any(self.batches.is_disk_full(0, _left_by(each)) for each in parts)

    def _take_overestimated(self, client: Client) -> bool:
        # Handle a request whose reply bound, added to those of the client's pending replies, exceeds the limit. Usually
        # it waits, since applying a batch can't pause until the client reads. But if a few long members of a collection
        # inflate the bound, the request runs on the copies, which show the real size.
        if client.needs or not has_long_outlier(self.dbs, client.data) or self.lacks_disk(client):
            return False
        return self.take_costly(client)

    def take_costly(self, client: Client) -> bool:
        """Run a request with too large an estimated cost or reply on scratch copies, like a script, or refuse it."""
        if not self._may_use_copies(client):
            return self.refuse(client, ERR_COST)
        client.needs |= NEEDS_COPIES
        return self.admit_write(client)

    def _may_use_copies(self, client: Client) -> bool:
        # A blocking request needs no copies: each try is one command, whose own limits keep it short. Requests about
        # the history of changes can't use the copies, which lack that history.
        return not (client.needs & NEEDS_TRIES or op_has(client.data, ON_HISTORY))

    def suits_copies(self, client: Client) -> bool:
        # Whether a write may run on the copies merely so that eviction learns how many keys it adds. The copies refuse
        # any write that overshoots the memory limit, while plain admission checks that only for those in MULTIPLIES.
        if not self._may_use_copies(client):
            return False
        return op_has(client.data, MULTIPLIES) or not self._bound_overshoots(client.data)

    def _may_be_too_large(self, operation: bytes, bound: int) -> bool:
        return self.may_overshoot(operation) or bound > HANDLED_BYTES_MAX and self._may_outgrow(operation)

    def _may_outgrow(self, operation: bytes) -> bool:
        # Whether the request may handle more than HANDLED_BYTES_MAX, in which case its logged MultiOp would do nothing.
        if op_code(operation, 0) not in MAY_OUTGROW or is_settled(self.dbs, operation):
            return False
        return handled_bytes(self.dbs, op_parts(operation), self.batches.growths()) > HANDLED_BYTES_MAX

    def is_over_memory(self) -> bool:
        return self.dbs.shared.memory > self.memory_max

    def is_memory_full(self) -> bool:
        # A store above its limit is not full while expired keys await removal, or while eviction can free memory.
        is_full = self.is_over_memory() and not self.dbs.frees_soon()
        return is_full and not self.may_evict()

    def _lacks_memory(self, operation: bytes) -> bool:
        # A session's retry needs no memory, as it only gets its first reply again. Nor does a write for another cell.
        needed = self.is_over_memory() and op_has(operation, NEEDS_MEMORY)
        return needed and not is_settled(self.dbs, operation) and not self.clustering.is_foreign(operation)

    def _refuse_memory(self, client: Client) -> bool:
        if not self.is_memory_full():
            return self.wait_for_memory(client)
        done = self.refuse(client, ERR_EXEC_MEMORY if is_exec(client) else ERR_MEMORY)
        self.refused_memory += done
        return done

    def lacks_room(self, size: int, copies: int) -> bool:
        """Return whether a write of `size` bytes is huge, and `copies` copies of it exceed the container's memory."""
        return size >= HUGE_BYTES and self.memory_used() + copies * size > self.used_max

    def _is_too_huge(self, client: Client) -> bool:
        operation, has_script = client.data, bool(client.needs & NEEDS_SCRIPT)
        if not self.lacks_room(op_size(operation, 0), HUGE_ARGUMENT_COPIES if has_script else HUGE_COPIES):
            return False
        may_grow = has_script or op_has(operation, NEEDS_MEMORY)
        return may_grow and not is_settled(self.dbs, operation) and not self.clustering.is_foreign(operation)

    def _refuse_huge(self, client: Client) -> bool:
        done = self.refuse(client, ERR_HUGE)
        self.refused_memory += done
        return done

    def may_exceed_memory(self) -> bool:
        # Whether the writes under way may take the store far beyond its memory limit. They often need much less than
        # their bounds, if they replace values or do nothing. So further writes wait for the outcome, and are not
        # refused.
        most = self.dbs.shared.memory + self.batches.flight_memory + self.batches.open.growth.memory
        return not self.is_over_memory() and most > self.memory_max + self.memory_max // GROWN_SHARE

    def overshoots(self, before: int, after: int) -> bool:
        """Return whether growing from `before` to `after` bytes takes the store too far beyond its memory limit."""
        return after > self.memory_allowed(before)

    def memory_allowed(self, before: int) -> int:
        share = EVICT_ROOM_SHARE if self.may_evict() else GROWN_SHARE
        return max(before, self.memory_max) + self.memory_max // share + GROWN_LEEWAY

    def may_overshoot(self, operation: bytes) -> bool:
        """Return whether a write may take the store too far beyond its memory limit, by a pessimistic bound."""
        return op_has(operation, MULTIPLIES) and self._bound_overshoots(operation)

    def _bound_overshoots(self, operation: bytes) -> bool:
        memory, growth = self.dbs.shared.memory, Growth()
        if op_code(operation, 0) in FILLS:
            return self.overshoots(memory, memory + made_bytes(operation))
        growth.note(self.dbs, operation, [*self.batches.growths(), growth])
        return self.overshoots(memory, memory + growth.memory) and not is_settled(self.dbs, operation)

    def _is_too_costly(self, operation: bytes) -> bool:
        # Whether the request may block the cell for too long. A session's retry can't: it only repeats a reply.
        return not is_cheap(operation) and cost(self.dbs, operation) > COST_MAX and not is_settled(self.dbs, operation)

    def _reply_bound(self, operation: bytes) -> int:
        # Return an upper bound for the size of the request's reply, whichever pending writes are applied first.
        return reply_bound(self.dbs, operation, self.batches.growths())

    def _work_bound(self, operation: bytes) -> int:
        # Return an upper bound for the bytes that a write with a short reply may handle.
        batch = self.batches.open
        if op_code(operation, 0) not in IN_PLACE:
            return self._reply_bound(operation)
        since = bytes(batch.body[batch.changes_at :])
        # Update the batch's `changes` only on demand, so that other writes pay nothing for them.
        for at in op_places(since, 0):
            batch.changes.forget(since[at : at + op_size(since, at)])
        batch.changes_at = len(batch.body)
        return change_bound(self.dbs, operation, self.batches.growths(), batch.changes)

    def _leave_out(self, operation: bytes) -> None:
        # Computing a write's bound has noted the write in the batch's `changes`. Clear them, as the write stays out.
        if op_code(operation, 0) in IN_PLACE:
            self.batches.open.changes.clear()

    def _enter(self, client: Client, batch: Batch, replied: int) -> bytes:
        # Note that an admitted request enters the batch, and return its operation, with an EXEC's WATCH tests renewed.
        if not batch.hooks:
            batch.opened_us = self.clock.now
        client.hooked_bytes += replied
        return renew(self.dbs, self.log, self.batches, client.data, False) if is_exec(client) else client.data

    # --- 5. reads at the master
    def admit_read(self, client: Client) -> bytes:
        """Return nothing if a read can run at once; otherwise its error in case it can't run on the copies."""
        read = client.data
        may_outgrow = op_code(read, 0) in CONTAINERS and self._may_use_copies(client) and self._may_outgrow(read)
        return ERR_COST if may_outgrow or self._is_too_costly(read) else b""

    def admit_deferred_read(self, client: Client, batch: Batch, kind: int) -> bool:
        """Defer a read until a batch is applied, if the limits of both the client and the batch allow for its reply."""
        if client.reply_bound and batch.lacks_space(client.reply_bound, client.waiting_since):
            return False  # judged by the last attempt's bound, which is costly to compute again
        bound = self._reply_bound(client.data) + len(client.data)
        if client.pending and client.hooked_bytes + bound > HOOKED_BYTES_MAX:
            return self._take_overestimated(client)
        if not batch.reserve(bound, client.waiting_since):
            client.reply_bound = bound
            return False
        read = self._enter(client, batch, bound)
        if kind == MARKED_READ_HOOK:
            proxied.mark_read(batch, client, read[: op_size(read, 0)])
        batch.hook(kind, client, client.command, read)
        return True

    # --- refusing and waiting
    def refuse(self, client: Client, error: bytes) -> bool:
        """Reply that the request is not executed."""
        done = self.replies.reply(client, error)
        if done and not client.peer:
            client.counts.refuse(client.command)
        return done

    def wait(self, client: Client) -> bool:
        """Retry the request in the next turn, or refuse it at its deadline, even if the disk or the majority hangs."""
        if self.is_overdue(client):
            return self.refuse_overdue(client)
        return self.scheduler.park(client, WAITS_TURN)

    def wait_for_room(self, client: Client) -> bool:
        if self.is_overdue(client):
            return self.refuse_overdue(client)
        if client.batch is not self.batches.open:  # a client with a request in the open batch has had its share
            self.room.join(client)
        return self.scheduler.park(client, WAITS_TURN)

    def wait_for_memory(self, client: Client) -> bool:
        self.force_entry()  # each log entry removes some expired keys, or evicts some
        self.room.awaits_memory = True
        return self.wait_for_room(client)

    def force_entry(self) -> None:
        self.batches.open.force |= not self.batches.holds_time()

    def refuse_overdue(self, client: Client) -> bool:
        if client.step is None or not self._is_stuck():
            return self.refuse(client, self._overdue_error(client))
        # In an outage a proxy has its own deadlines. It learns of one from the end of its connection.
        if client.waiter is not None:
            return self.scheduler.park(client, WAITS_TURN)
        if machine.connection_quiet(client):  # otherwise its outstanding replies wake the client later
            self.replies.close(client, CLOSED)
        return False

    def _is_stuck(self) -> bool:
        return self.batches.is_stalled or self.deadlines.outage_at > 0 or not self.log.serving()

    def _overdue_error(self, client: Client) -> bytes:
        if client.needs & NEEDS_LONG_STEP:
            return ERR_NO_LONG_STEP
        if self._is_stuck():
            # A stalled log is the first reason to name, since slot moves and eviction wait for the log, too.
            return ERR_NOT_DONE[self.deadlines.reason_for(client)]
        if self.clustering.is_alert():
            return ERR_STILL_MOVING
        return ERR_NOT_FREED if self.is_over_memory() and not self.is_memory_full() else ERR_NO_TURN

    def is_overdue(self, client: Client) -> bool:
        """Note that a request waits; return whether it has done so for too long.

        After such a timeout the client's next requests fail at once, until any request is admitted again.
        """
        now = self.clock.now
        if client.waiting_since and self.deadlines.has_passed(client, client.waiting_since):
            client.timed_out_at = now
        if client.timed_out_at and self.admitted_at <= client.timed_out_at:
            return True
        client.timed_out_at = 0
        client.waiting_since = client.waiting_since or now
        return False

    def wait_for_successor(self, client: Client) -> bool:
        """Retry the request after the pause for a hand-over, whose length the log limits."""
        # A client with outstanding replies needs no parking, since these replies wake it.
        return machine.connection_quiet(client) and self._wait_for_master(client)

    def wait_for_expiry(self, client: Client) -> bool:
        """Retry the request after a log entry has advanced the log time."""
        self.force_entry()
        return self.wait(client)


class ClientLimits:
    """Ends the connections that buffer too much, are idle, or are dismissed.

    Many clients write a whole pipeline before they read a reply, and would wait forever if the replica stopped reading.
    So the replica buffers their requests, up to client_bytes_max, but stops executing them once their replies exceed
    OUTPUT_BYTES_MAX. Apart from that, a client can make a replica buffer only as much as it has sent.
    """

    def __init__(self, config: dict, clock: Clock, clients: Clients, replies: Replies, forwarding: Forwarding) -> None:
        self.clock, self.clients, self.replies, self.forwarding = clock, clients, replies, forwarding
        self.client_bytes_max = config.get("client_bytes_max", CLIENT_BYTES_MAX)
        self.clients_bytes_max = config.get("clients_bytes_max", INSTANCE_MAX)
        self.idle_us = 0  # how long a client may be idle; 0: forever
        self.idle_at = 0  # when to check that next
        self.is_dismissing = False

    def limit_input(self, client: Client) -> None:
        """End the connection of a client that neither reads its replies nor stops sending requests."""
        if len(client.input) <= self.client_bytes_max or client.connection == machine.CONNECTION_CALLING:
            return
        if not machine.connection_hears(client):
            return
        self.clients.complain(client, UNTAKEN)
        client.counts.refusals[refusals.NUMBERS["client_memory"]] += 1
        self.forwarding.hang_up(client)
        if client.open_requests() or client.writes:
            self.replies.fail_unknown(client, NOT_READ)
        else:
            if client.sending == machine.SENDING_FREE:
                client.write(ERR_NOT_DONE[NOT_READ])
            self.replies.close(client, NOT_READ)
        client.drop_requests()
        self.clients.account(client)

    def evict(self) -> None:
        """End the connections that buffer most, until all together are within clients_bytes_max."""
        for _ in range(EVICTIONS_MAX):
            if self.clients.bytes <= self.clients_bytes_max:
                return
            every = (table[id] for table in (self.clients.local, *self.clients.forwarded) for id in sorted(table))
            largest = max(every, key=lambda client: client.accounted)
            self.clients.complain(largest, CROWDED)
            largest.counts.refusals[refusals.NUMBERS["clients_memory"]] += 1
            if not machine.connection_hears(largest):
                largest.drop_replies()  # the connection is closing, but the client does not read its last replies
            self.cut(largest)

    def cut(self, client: Client) -> None:
        """End a connection at once, whatever its client waits for."""
        self.forwarding.hang_up(client)
        self.replies.close(client, CLOSED, drops_replies=machine.connection_hears(client))
        client.drop_requests()
        self.clients.account(client)

    def dismiss(self, is_on: bool, keeps_subscribers: bool) -> None:
        """See `interfaces.ReplicaDriver.dismiss_clients`."""
        self.is_dismissing = is_on
        for client in self.clients.local.values():
            client.is_dismissed = is_on and not client.packs and not (keeps_subscribers and client.marks & MARK_LISTENS)
        self.end_dismissed()

    def end_dismissed(self) -> None:
        """Close the dismissed clients that wait or are idle. The others follow once they have read their replies."""
        for client in self.clients.by_id() if self.is_dismissing else ():
            if client.is_idle() and self.clock.now > client.active_at + PIPELINE_PAUSE_US:
                client.may_continue = False
            self.replies.let_go(client)

    def end_idle(self) -> None:
        """Close clients that neither send nor read anything, and wait for nothing, like Redis's `timeout`."""
        now = self.clock.now
        if not self.idle_us or now < self.idle_at:
            return
        self.idle_at = now + IDLE_US
        for client in self.clients.by_id():
            is_idle = now - client.active_at > self.idle_us and not client.marks & MARK_LISTENS
            if is_idle and machine.connection_finish(client):
                self.clients.touch(client)
