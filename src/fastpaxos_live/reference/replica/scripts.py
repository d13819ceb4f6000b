"""When the master runs scripts: with every entry applied, into an empty batch, which it proposes in the same turn.

So a script sees exactly the state to which its writes are applied. Meanwhile other writes are held back, and then join
that batch behind the scripts. docs/internals/scripts.md has the argument.
"""

from collections import deque
from collections.abc import Callable

from ...codec.ops import op_counts, op_decode, op_places, op_size
from ...spec.limits import BATCH_REPLIES_MAX, HOOKED_BYTES_MAX
from ...spec.operations import SCRIPTS_COST_MAX
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from .admission import _ERR_OVERSHOOT, Admission
from .batch import Batches
from .client import _NEEDS_SCRIPT, _WAITS_SCRIPTS, SCRIPT_HOOK, Client, Scheduler, is_exec
from .clock import Clock
from .replies import ERR_NOT_DONE, TIMED_OUT
from .watch import renew
from .workspace import Workspace, _memory_after

GATHERING, RUNNING, ENDED, JOINING, _TRIED = range(5)  # the phases. Only the first one lasts beyond a turn


class Scripts:
    """The clients of one replica that wait for a batch of scripts."""

    def __init__(
        self, config: dict, clock: Clock, log: PaxosLog, dbs: Databases, scheduler: Scheduler, batches: Batches,
        admission: Admission, new_workspace: Callable[[], Workspace],
    ) -> None:
        self.config, self.clock, self.log, self.dbs, self.scheduler = config, clock, log, dbs, scheduler
        self.batches, self.admission, self.new_workspace = batches, admission, new_workspace
        self.waiting: deque[Client] = deque()  # clients with a script ...
        self.held_back: deque[Client] = deque()  # ... and with a write that must not delay these
        self.phase = GATHERING
        self.ran = 0  # requests in the open batch
        self.yields = False  # the last ones left no room for the writes, so these get the next batch
        self.workspace: Workspace | None = None
        admission.with_scripts, admission.with_trial = self.take, self._await_trial

    # --- requests
    def take(self, client: Client) -> bool | None:
        """Take a write that has a script, or would delay some. Return False if it waits; None for any other write."""
        if client.needs & _NEEDS_SCRIPT:
            return self._admit(client)
        # It may join other writes: those delay the scripts anyway.
        may_enter = self.phase >= JOINING or self.phase == GATHERING and self.batches.open.count
        if not self.waiting or may_enter:
            return None
        return self._admit(client) if client.awaits_trial else self._hold_back(client)

    def _await_trial(self, client: Client) -> bool | None:
        # Returns None for a write that needs no trial, or has passed it.
        if self.phase == _TRIED or not self.admission.may_overshoot(client.data):
            return None
        client.awaits_trial = True
        return self._admit(client)

    def _try(self, client: Client) -> bool:
        # Refuses a write that takes the memory far beyond the limit. Else it enters the batch; no script follows.
        admission, client.awaits_trial = self.admission, False
        # The bound may be lower by now, and its session may have executed another copy of it.
        if admission.may_overshoot(client.data) and admission.overshoots(
                self.dbs.shared.memory, _memory_after(self.config, self.dbs, client.data, admission.clock.master_ms())):
            done = admission.refuse(client, _ERR_OVERSHOOT)
            admission.refused_memory += done
        else:
            self.phase = _TRIED
            done = admission.admit_write(client)
        self.phase = ENDED
        return done

    def _admit(self, client: Client) -> bool:
        admission, batch = self.admission, self.batches.open
        if admission.is_over_memory() and not admission.is_memory_full():
            return admission.wait_for_expiry(client)
        if client.pending and client.hooked_bytes > HOOKED_BYTES_MAX:
            return False  # applying a batch can't pause for a client that does not read
        if self.phase == RUNNING and self.ran and (self._is_batch_full() or batch.count and _watches(client)):
            self.phase = ENDED
        if self.phase == RUNNING and not client.needs & _NEEDS_SCRIPT:
            if not batch.count:
                return self._try(client)
            self.phase = ENDED
        if self.phase == RUNNING:
            self._run(client)
            return True
        if (self.ran or not self._is_drained()) and admission.is_overdue(client):
            return admission.refuse(client, ERR_NOT_DONE[TIMED_OUT])
        if not client.awaits_script:
            client.awaits_script = True
            self.waiting.append(client)
        return self.scheduler.park(client, _WAITS_SCRIPTS)

    def _hold_back(self, client: Client) -> bool:
        if not self.ran and not self._is_drained() and self.admission.is_overdue(client):
            return self.admission.refuse(client, ERR_NOT_DONE[TIMED_OUT])
        if not client.is_held_back:
            client.is_held_back = True
            self.held_back.append(client)
        return self.scheduler.park(client, _WAITS_SCRIPTS)

    def _is_drained(self) -> bool:
        return self.log.may_propose() and self.log.applied() == self.log.proposed() and not self.log.is_late()

    def _is_batch_full(self) -> bool:
        assert self.workspace is not None
        return self.workspace.cost > SCRIPTS_COST_MAX or self._leave_no_room()

    def _leave_no_room(self) -> bool:
        batch = self.batches.open
        if batch.reply_bytes > BATCH_REPLIES_MAX:
            return True
        return len(batch.body) >= self.config["batch_bytes"] or self.admission.may_exceed_memory()

    def _run(self, client: Client) -> None:
        batch, first = self.batches.open, len(self.batches.open.body)
        if self.workspace is None:
            self.workspace = self.new_workspace()
        if not self.ran:
            self.workspace.open(batch, self.clock.master_ms())
        self.ran += 1
        data = renew(self.dbs, self.log, self.batches, client.data, True) if is_exec(client) else client.data
        before = self.workspace.memory()
        reply = self.workspace.run(client, data[: op_size(data, 0)], self.admission.is_over_memory())
        if self.admission.overshoots(before, self.workspace.memory()):
            reply = _ERR_OVERSHOOT
            self.workspace.undo()
            self.admission.refused_memory += 1
        writes = bytes(batch.body[first:])
        for at in op_places(writes, 0):
            batch.growth.note(self.dbs, writes[at : at + op_size(writes, at)], self.batches.growths())
        if not batch.hooks:
            batch.opened_us = self.clock.now
        batch.force = True  # also without writes: that the batch is chosen proves that the script saw the last state
        batch.reply_bytes += len(reply)
        client.hooked_bytes += len(reply)
        self.admission.admitted_at = self.clock.now
        batch.hook(SCRIPT_HOOK, client, client.command, len(writes).to_bytes(4, "little") + reply)

    # --- the turn
    def fill(self, run: Callable[[Client], None]) -> bool:
        """Run the waiting scripts if their time has come. Return whether the open batch may be sealed.

        If they have run, it must be sealed in this turn.
        """
        if not self.log.serving():
            self.release()
            return True
        if self.batches.open.count:
            return True
        if not self._is_drained():
            return self.log.is_late()  # entries that only advance the log time must not delay the scripts, either
        spent, self.scheduler.spent = self.scheduler.spent, 0
        if not self.yields or not self.held_back:
            self._run_scripts(run)
        self.yields = self.ran > 0 and self._leave_no_room()
        self.phase, self.scheduler.spent = JOINING, 0
        while self.held_back and not self.scheduler.is_busy():
            client = self.held_back.popleft()
            client.is_held_back = False
            run(client)
        if not self.ran or not self.waiting:
            self.release()
        self.phase, self.ran = GATHERING, 0
        self.scheduler.spent += spent
        return True

    def _run_scripts(self, run: Callable[[Client], None]) -> None:
        # A client that the batch has no room for stays the first, unless it has had its share.
        self.phase = RUNNING
        while self.waiting and self.phase == RUNNING and not self.scheduler.is_busy():
            client = self.waiting[0]
            ran, is_tried = self.ran, client.awaits_trial
            run(client)
            is_tried = is_tried and not client.awaits_trial
            if self.phase == RUNNING or is_tried and client.is_held_back:  # its next write comes after the others
                self.waiting.popleft().awaits_script = client.awaits_trial = False
            elif is_tried or self.ran > ran:
                self.waiting.rotate(-1)
        if self.ran:
            assert self.workspace is not None
            self.workspace.close()

    def release(self) -> None:
        """Let all these clients try again, so that they notice a timeout or another master."""
        for clients in (self.waiting, self.held_back):
            while clients:
                client = clients.popleft()
                client.awaits_script = client.awaits_trial = client.is_held_back = False
                self.scheduler.queue(client)  # it may wait for something else by now


def _watches(client: Client) -> bool:
    # The tests of watched keys need more than the copies have, so they run only on the real databases.
    return is_exec(client) and op_counts(op_decode(client.data, 0).arg)[0] > 0
