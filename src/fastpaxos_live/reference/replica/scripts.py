"""When the master runs scripts: with every entry applied, into the open batch, which it proposes in the same turn.

So a script sees exactly the state to which its writes are applied. Meanwhile other writes are held back, and then join
that batch behind the scripts. A script that has only read so far runs at once, like a read.
docs/internals/scripts.md has the argument.

Even if they only read, long steps, transactions, sessions and the scripts of clients with tracking go through the log.
If scripts are left when the batch's budget is spent, an entry is proposed even without writes: applying it gives them
their next turn.

The batch gets, in this order: the writes that it had, the scripts, the writes that have waited, the scripts behind
those in their pipelines, more writes, and the pops for whatever all these have pushed. If the scripts fill their batch,
the writes get the next one to themselves, so neither kind starves. A write that follows a script in a pipeline enters
the batch at once, with its ordinary admission, hook and mark. Without scripts, a write pays for one test of a flag.

Before each script, the copies run the writes that have entered the batch since the last one, at most 256, within the
batch's budget. That includes writes to other keys, since each takes a version, on which SPOP and the like depend. The
copies can't show the effect of a session's request, a watched transaction, a change of users, or a write whose slot has
moved away meanwhile. A batch with one of these leaves without waiting, and the scripts begin the next one. So does the
script of a tracked client behind its own writes, which tracking would see in the wrong order.

Once the scripts of a batch have taken 10 ms (`SCRIPTS_COST_MAX`), the next one waits for the next batch. As in any
batch, the first changes of 16 MiB of long strings come on top.

If the store goes over its memory limit while scripts wait, by writes in flight or by a lower limit, the scripts keep
their place until keys are evicted, for at most a tenth of `write_timeout_ms`. Meanwhile they also hold back writes that
need no memory.

A request draws the microseconds of TIME from a counter when it first asks. The counter spans all batches of one log
millisecond. It begins at a hash of that millisecond and the cell's id, below 900. Otherwise lone scripts would all end
in 000, and cells would draw the same. The clock offset is added afterwards. While FPL.FOLLOW holds the time there is no
counter. A spent counter stops all scripts but readers: only a run shows which ones ask, and a function should not run
twice. If a new master's clock is behind the log time, it moves that past a spent millisecond, at most once in each
millisecond of its clock.
"""

from collections import deque
from collections.abc import Callable

from ...codec.ops import op_code, op_counts, op_decode, op_has, op_places, op_request, op_size
from ...codec.refusals import limit_of
from ...spec.errors import ADVICE_PIPELINE, ERR_HUGE, ERR_OVERSHOOT
from ...spec.limits import BATCH_REPLIES_MAX, HOOKED_BYTES_MAX, READ_MARKED_BYTES_MAX, SHOWN_AHEAD_MS
from ...spec.operations import (
    CAUGHT_UP_MAX,
    COST_MAX,
    COST_TIMED,
    ENDS_SCRIPTS,
    MULTIOP_PLAIN,
    OP_MULTIOP,
    OP_SCRIPT,
    PARTS,
    SCRIPTS,
    SCRIPTS_COST_MAX,
)
from ..commands.follow import is_replica
from ..commands.request import NOTHING
from ..commands.sessions import unrecorded
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from . import proxied
from .admission import Admission
from .batch import Batches
from .client import (
    NEEDS_COPIES,
    NEEDS_LONG_STEP,
    NEEDS_SCRIPT,
    SCRIPT_HOOK,
    WAITS_SCRIPTS,
    WAITS_TURN,
    Client,
    Scheduler,
    is_exec,
)
from .clock import Clock
from .connection import DO_RUN, connection_hears, connection_read
from .long_steps import ANNOUNCED, READY, LongSteps
from .marks import mark_script, mark_write
from .reading_scripts import Readers
from .watched_keys import renew
from .workspace import Driver, Workspace

GATHERING, RUNNING, ENDED, JOINING = range(4)  # the phases. Only the first one lasts beyond a turn
FIRST_US_MAX = 900  # the first script of a millisecond gets a microsecond below this, which leaves 100 to later ones
_GOLDEN = 0x9E3779B97F4A7C15


class Scripts:
    """The clients of one replica that wait for a batch of scripts. A request that needs the copies counts as one."""

    def __init__(
        self, config: dict, clock: Clock, log: PaxosLog, dbs: Databases, scheduler: Scheduler, batches: Batches,
        admission: Admission, new_workspace: Callable[[], Workspace],
    ) -> None:
        self.config, self.clock, self.log, self.dbs, self.scheduler = config, clock, log, dbs, scheduler
        self.batches, self.admission, self.new_workspace = batches, admission, new_workspace
        self.waiting: deque[Client] = deque()  # clients with a script, or a request that needs the copies
        self.held_back = admission.room.clients  # there a write waits that must not delay those in `waiting`
        self.phase = GATHERING
        self.ran = 0  # requests in the open batch
        self.yields = False  # the last ones left no room for the writes, so these get the next batch
        self.workspace: Workspace | None = None
        self.driver: Driver | None = None  # answers the commands of `drain_calls`
        self.long_steps = LongSteps(config, clock, log)
        self._readers = Readers()
        self.early_cost = 0  # of the scripts that have run at once in this turn
        self._is_deferred = False  # those have taken a turn from the waiting scripts, which get the next one
        self._epoch = 0  # in which scripts have run last
        self._last_us = 0  # the log time that a request may have seen as TIME, with its microseconds
        self._moved_at = 0  # the master's clock when `_leave_spent_ms` last moved the log time
        admission.with_scripts, admission.delays_scripts = self.take, self._are_delayed_by

    # --- requests
    def take(self, client: Client) -> bool | None:
        """Take a write that has a script, or would delay some. Return False if it waits; None for any other write."""
        if client.needs & (NEEDS_SCRIPT | NEEDS_COPIES):
            return self._read_early(client) or self._admit(client)
        return self._hold_back(client) if self._are_delayed_by(client) else None

    def _are_delayed_by(self, client: Client) -> bool:
        if not self.waiting:
            return False
        if self.phase == RUNNING:
            return not (self.ran and self._may_follow(client))
        if self.phase == GATHERING:
            return self._may_join_batch()  # if not, that batch delays the scripts anyway
        return self.phase != JOINING

    def _may_follow(self, client: Client) -> bool:
        # Whether a write may enter the batch between scripts, since its client may have another one. Tracking would
        # note the reads of that script before this write.
        return not client.needs and not client.marks and bool(client.input) and self._can_show(client.data)

    def _can_show(self, write: bytes) -> bool:
        # Whether the copies can show the effect of a write to the scripts behind it.
        _, flags, arg, _ = op_decode(write, 0)
        is_transaction = op_code(write, 0) == OP_MULTIOP and flags & MULTIOP_PLAIN and not op_counts(arg)[0]
        if op_code(write, 0) not in PARTS and not is_transaction or op_has(write, ENDS_SCRIPTS):
            return False
        return not self.admission.clustering.refusal(write)

    def _can_show_from(self, first: int) -> bool:
        writes = bytes(self.batches.open.body[first:])
        for count, at in enumerate(op_places(writes, 0)):
            if count == CAUGHT_UP_MAX or not self._can_show(writes[at : at + op_size(writes, at)]):
                return False
        return True

    def _may_join_batch(self) -> bool:
        # Whether the waiting scripts can follow the writes of the open batch, so that it should wait for them.
        batch = self.batches.open
        if batch.count != batch.shown_count and not batch.is_opaque:
            batch.shown_count = batch.count
            batch.is_opaque = not self._can_show_from(0)
        return not batch.count or not (batch.is_opaque or self._leave_no_room())

    def _read_early(self, client: Client) -> bool:
        # Runs a reader on the applied store, and returns whether it has its reply. Otherwise nothing has happened.
        if self.phase != GATHERING or client.awaits_script or self.early_cost > SCRIPTS_COST_MAX or self._is_deferred:
            return False
        if not self._readers.has(client.data) or not self._may_read(client):
            return False
        assert self.workspace is not None
        # A run that is dropped would show twice in a monitor, and one over the limit could refuse too early.
        if self.workspace.is_monitored() or self.admission.is_over_memory() or is_replica(self.dbs):
            return False
        workspace = self._open(len(self.batches.open.body))
        reply = self._execute(client, workspace)
        has_only_read = workspace.has_run_reader() and not workspace.has_written()  # EVAL may have stored its source
        is_read = bool(reply) and has_only_read and not workspace.needs_entry()
        self.early_cost += workspace.cost
        workspace.drop_writes()
        workspace.close()
        if is_read:
            self._answer_read(client, reply)
        elif workspace.unload_called():  # so a library loses its variables only once in this way
            self._readers.note(client.data, False, False)
        return is_read

    def _open(self, base: int = 0) -> Workspace:
        if self.workspace is None:
            self.workspace = self.new_workspace()
            self.workspace.next_us = self._next_us
        if not self.workspace.is_open:
            if self._epoch != self.dbs.shared.epoch:
                self._begin_epoch(self.workspace)
            self._leave_spent_ms()
            self.workspace.open(self.batches.open, self.clock.master_ms(), base)
        return self.workspace

    def _close(self) -> None:
        if self.workspace is not None and self.workspace.is_open:
            self.workspace.close()

    def _admit(self, client: Client) -> bool:
        admission, batch, is_long = self.admission, self.batches.open, client.needs & NEEDS_LONG_STEP
        if self._awaits_memory():
            return admission.wait_for_memory(client)
        if client.pending and client.hooked_bytes > HOOKED_BYTES_MAX:
            return False  # applying a batch can't pause for a client that does not read
        if is_long and self.long_steps.must_wait():
            return admission.wait(client)
        if admission.lacks_slots(client):
            return admission.wait_at_ceiling(client)
        if self.phase == RUNNING and (self.ran or batch.count):
            if is_long or batch.count and _watches(client) or not self._catch_up():
                self.phase = ENDED
        if self.phase == RUNNING and client.needs & NEEDS_SCRIPT and self._is_spent(self._open().time_ms):
            self.phase, batch.force = ENDED, True  # applying that entry gives it its next turn
        if self.phase == RUNNING and is_long and self.long_steps.phase != READY:
            self._announce()
        if self.phase == RUNNING:
            if self._run(client):
                return True
            if self.long_steps.must_wait():  # behind those that need one, too
                return admission.wait(client)
            if client.new_keys:
                return admission.wait_at_ceiling(client)
        if (self.ran or not self.is_drained()) and admission.is_overdue(client):
            return admission.refuse_overdue(client)
        if not client.awaits_script:
            client.awaits_script = True
            self.waiting.append(client)
        return self.scheduler.park(client, WAITS_SCRIPTS)

    def _announce(self) -> None:
        self.long_steps.announce()
        self.phase = ENDED
        # Their origins would time out those that wait for a long step, and could not say that they have done nothing.
        forwarding = self.admission.forwarding
        for table in forwarding.clients.forwarded:
            for _, client in sorted(table.items()):
                if client.kind != NOTHING and client.needs & NEEDS_LONG_STEP and connection_hears(client):
                    forwarding.keep_alive(client)

    def _hold_back(self, client: Client) -> bool:
        if not self.ran and not self.is_drained() and self.admission.is_overdue(client):
            return self.admission.refuse_overdue(client)
        self.admission.room.join(client)
        return self.scheduler.park(client, WAITS_SCRIPTS)

    def _awaits_memory(self) -> bool:
        return self.admission.is_over_memory() and not self.admission.is_memory_full()

    def is_drained(self) -> bool:
        return self.log.may_propose() and self.log.applied() == self.log.proposed() and not self.log.is_late()

    def _catch_up(self) -> bool:
        # Shows the copies all writes of the batch. Returns False if the batch takes no more scripts.
        workspace = self._open()
        if workspace.is_long or workspace.cost > workspace.budget() or self._leave_no_room():
            return False
        return self._can_show_from(workspace.shown) and workspace.catch_up()  # the slots may have moved meanwhile

    def _leave_no_room(self) -> bool:
        batch = self.batches.open
        if batch.reply_bytes > BATCH_REPLIES_MAX:
            return True
        return batch.is_full(self.config) or self.admission.may_exceed_memory()

    def _execute(self, client: Client, workspace: Workspace) -> bytes:
        # Returns the reply, or nothing if the request has done nothing, and needs a long step or room for its keys.
        batch, first, before = self.batches.open, len(self.batches.open.body), workspace.memory()
        self._allow(client, workspace, before)
        workspace.reader_ms = self.clock.stamp_ms() if is_replica(self.dbs) else 0
        cost, gained = workspace.cost, workspace.begin_peaks()
        reply = workspace.run(client, client.data[: op_size(client.data, 0)], self.admission.is_over_memory())
        client.takes_long |= bool(reply) and workspace.cost >= cost + COST_TIMED
        if not reply:
            client.needs |= NEEDS_LONG_STEP
        elif self.admission.overshoots(before, workspace.memory()):
            reply = ERR_OVERSHOOT
            workspace.undo()
        elif self.admission.lacks_disk_for(bytes(batch.body[first:])):
            reply = self.batches.disk_error()
            workspace.undo()
        elif self.phase == RUNNING and self.admission.passes_ceiling(client, gained, workspace.peaks()):
            reply = b""
            workspace.undo()
        if reply[:1] != b"-" or not workspace.has_run_reader():  # after -NOSCRIPT, nothing is known
            self._readers.note(client.data, workspace.has_run_reader(), workspace.has_written())
        self.admission.refused_memory += reply in (ERR_OVERSHOOT, ERR_HUGE)
        if reply and workspace.reading and (keys := workspace.reading.keys()):
            self.admission.forwarding.undeclared.tell(client, keys)
        is_limited = reply.startswith(b"-ERR") and is_exec(client) and limit_of(reply)
        return reply[:-2] + ADVICE_PIPELINE if is_limited else reply

    def _answer_read(self, client: Client, reply: bytes) -> None:
        before = len(client.output)
        self.admission.replies.write_result(client, client.command, reply)
        client.counts.reads += 1
        self.admission.replies.hold(client, before, b"")

    def _run(self, client: Client) -> bool:
        # Returns False if it has done nothing, and must run again.
        batch, first, workspace = self.batches.open, len(self.batches.open.body), self._open()
        if is_exec(client):
            client.data = renew(self.dbs, self.log, self.batches, client.data, True)
        data = client.data
        if not (reply := self._execute(client, workspace)):
            self.phase = ENDED
            if workspace.is_long:  # it has taken its time, so the step ends like any other
                self.long_steps.note_run()
                batch.force = True
            return False
        self.ran += 1
        if client.needs & NEEDS_LONG_STEP:
            self.long_steps.note_run()
        self.admission.admitted_at = self.clock.now
        if not batch.count and self._may_read(client) and not workspace.needs_entry():
            self._answer_read(client, reply)
            return True
        if client.marks and client.has_read:  # its writes come later
            self.admission.replies.pushes.note_operation(client, client.data, is_executed=False)
        writes = bytes(batch.body[first:])
        for at in op_places(writes, 0):
            batch.growth.note(self.dbs, writes[at : at + op_size(writes, at)], self.batches.growths())
        if not batch.hooks:
            batch.opened_us = self.clock.now
        batch.force = True  # also without writes: that the batch is chosen proves that the script saw the last state
        batch.reply_bytes += len(reply)
        client.hooked_bytes += len(reply)
        if client.step is not None:
            proxied.mark_script(batch, client, reply, bool(writes))
        elif client.peer and client.stream.number:
            if writes and op_code(data, 0) in PARTS and op_code(data, 0) not in SCRIPTS:
                mark_write(batch, client, first)  # the origin can make its reply, however long that is
            # Without a mark, a script that only read gets an error there if the master dies after a later write.
            elif writes or batch.count and len(reply) <= READ_MARKED_BYTES_MAX:
                mark_script(batch, client, first, reply)
        batch.requests += 1
        batch.hook(SCRIPT_HOOK, client, client.command, len(writes).to_bytes(4, "little") + reply)
        return True

    def _may_read(self, client: Client) -> bool:
        # Whether this script can be answered as a read, if it sees no more than a read would now.
        if op_code(unrecorded(self.dbs, client.data), 0) != OP_SCRIPT or client.needs & NEEDS_LONG_STEP or client.marks:
            return False
        return connection_read(client) == DO_RUN

    def _allow(self, client: Client, workspace: Workspace, memory: int) -> None:
        # Gives the request its budget. Without long steps, one that has no script may cost as much as a logged one.
        long_steps = self.long_steps
        workspace.is_long, workspace.may_be_long = client.needs & NEEDS_LONG_STEP > 0, long_steps.are_possible()
        if workspace.is_long:
            workspace.cost_max, workspace.time_us_max = long_steps.long_cost_max, long_steps.us_max
        else:
            least = 0 if workspace.may_be_long or client.needs & NEEDS_SCRIPT else COST_MAX
            workspace.cost_max = max(long_steps.cost_max, least)
            workspace.time_us_max = (workspace.cost_max + long_steps.cost_max) // 1000
        workspace.driver, workspace.bar_slots = self.driver, self.admission.clustering.bar
        workspace.memory_max = self.admission.memory_allowed(memory)
        workspace.lacks_room = self.admission.lacks_room

    # --- the microseconds of TIME
    def _begin_epoch(self, workspace: Workspace) -> None:
        # Earlier masters may have used all microseconds of the log time before this epoch's entry.
        shared = self.dbs.shared
        self._epoch, self._last_us = shared.epoch, 1000 * (shared.least_ms - SHOWN_AHEAD_MS) + 999
        self._moved_at = 0
        workspace.restart()

    def _is_spent(self, time_ms: int) -> bool:
        return self._last_us >= 1000 * time_ms + 999 and not self.dbs.shared.is_time_held

    def _leave_spent_ms(self) -> None:
        # A master whose clock is behind the entries that it has inherited would let scripts wait until it has caught
        # up. So the log time moves on, no faster than that clock.
        steady_ms, stamp_ms = self.clock.steady_ms(), self.clock.stamp_ms()
        if self._moved_at < steady_ms < stamp_ms and self._is_spent(stamp_ms):
            self._moved_at, self.clock.sealed_ms = steady_ms, stamp_ms + 1

    def _next_us(self, time_ms: int) -> int:
        # Returns the microseconds for the next request. The first ones vary, since programs use them as a seed, and
        # differ between cells.
        if self.dbs.shared.is_time_held:
            return 0
        if self._last_us < 1000 * time_ms:
            drawn = (time_ms ^ self.config["cell_id"]) * _GOLDEN % (1 << 64) >> 32
            self._last_us = 1000 * time_ms + drawn % FIRST_US_MAX
        elif not self._is_spent(time_ms):  # else this is a reader, whose run is dropped
            self._last_us += 1
        return self._last_us % 1000

    # --- the turn
    def fill(self, run: Callable[[Client], None], serve_waiters: Callable[[], None] = lambda: None) -> bool:
        """Run the waiting scripts if their time has come. Return whether the open batch may be sealed.

        If they have run, it must be sealed in this turn.
        """
        if not self.log.serving():
            self.release()
            return True
        if not self._may_join_batch():
            return True
        if not self.is_drained():
            return self.log.is_late()  # entries that only advance the log time must not delay the scripts, either
        if self._awaits_memory():  # they keep their place, or the writes before them would take the memory each time
            self.admission.force_entry()
            return True
        self._is_deferred = self.early_cost > SCRIPTS_COST_MAX
        if self._is_deferred:  # one turn must not hold two whole steps
            self.release()
            return False
        batch = self.batches.open
        spent, self.scheduler.spent = self.scheduler.spent, 0
        if not self.yields or not self.held_back:
            self._run_scripts(run)
        self.yields = self.ran > 0 and self._leave_no_room()
        if self.ran and self.waiting:  # the others keep their order, and go on when this entry is applied
            batch.force = True
        is_announced = self.long_steps.phase == ANNOUNCED  # then nothing may come before its run
        if not is_announced:
            self.scheduler.spent = 0
            self._add_held_writes(run, serve_waiters)
            if not self.waiting or not (self.ran or batch.count):  # else they keep their order behind the entry
                self.release()
        self._close()
        self.phase, self.ran = GATHERING, 0
        self.scheduler.spent += spent
        return not is_announced

    def _add_held_writes(self, run: Callable[[Client], None], serve_waiters: Callable[[], None]) -> None:
        # The scripts behind these writes in their pipelines, and the pops for all pushes, share the batch, too.
        takes_scripts, self.phase = self.phase == RUNNING, JOINING
        self.admission.room.serve(run)
        if takes_scripts and self.waiting and self.batches.open.count:
            self._run_scripts(run)
            self.phase = JOINING
            self.admission.room.serve(run)
        if self.batches.open.count:
            serve_waiters()

    def _run_scripts(self, run: Callable[[Client], None]) -> None:
        # A client that the batch has no room for stays the first, unless it has had its share.
        self.phase, self.admission.room.is_behind_scripts = RUNNING, True
        while self.waiting and self.phase == RUNNING and not self.scheduler.is_busy():
            client = self.waiting[0]
            if client.marks and client.pending and client.batch is self.batches.open:
                self.phase = ENDED  # tracking would note the reads of its script before its earlier writes
                break
            ran = self.ran
            run(client)
            if self.phase == RUNNING or client.waits == WAITS_TURN:
                self.waiting.popleft().awaits_script = False
            elif self.ran > ran:
                self.waiting.rotate(-1)
        self.admission.room.is_behind_scripts = False

    def release(self) -> None:
        """Let all these clients try again, so that they notice a timeout or another master."""
        while self.waiting:
            client = self.waiting.popleft()
            client.awaits_script = False
            self.scheduler.queue(client)  # it may wait for something else by now
        for client in self.held_back:
            self.scheduler.queue(client)


def _watches(client: Client) -> bool:
    # The tests of watched keys need more than the copies have, so they run only on the real databases.
    return is_exec(client) and op_counts(op_decode(client.data, op_request(client.data)).arg)[0] > 0
