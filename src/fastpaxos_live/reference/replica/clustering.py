"""The stage of a request in a cell of a cluster, and the steps that the master's host adds to its batches.

Most requests skip this stage, since their slot is tested where they are applied (`commands/ownership.py`). It is for
those that are never applied, WATCH and scripts, and for the moments in which a move or a restore holds requests up.
"""

from ...codec.check import sound_size
from ...codec.ops import op_code, op_decode, op_encode, op_places
from ...spec import cluster as spec
from ...spec.errors import ERR_SCRIPT_SLOT, ERR_SUSPENDED, ERR_UNSERVED
from ...spec.operations import OP_CLOCK, OP_CLUSTER, OP_REPLY, OP_SESSION, PARTS_BYTES_MAX
from ..commands.ownership import gone, is_elsewhere, refusal, slot_of
from ..commands.request import WRITE
from ..commands.steps import check_cluster
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from .client import NEEDS_COPIES, NEEDS_LONG_STEP, NEEDS_SCRIPT, Batch, Client


class Clustering:
    """That of one replica."""

    def __init__(self, config: dict, log: PaxosLog, dbs: Databases) -> None:
        self._log, self._dbs, self._cluster = log, dbs, dbs.shared.cluster
        self.needs_map = config.get("needs_map", False)
        self.holds_writes = False  # for the end of a move
        self._steps = b""  # for the next batch

    def is_alert(self) -> bool:
        """Return whether `outage` or `holds` may concern any request about data."""
        return self.holds_writes or self._cluster.record.phase == spec.PHASE_READY or bool(self._outage())

    def _outage(self) -> bytes:
        if not self._cluster.map:
            return ERR_UNSERVED if self.needs_map else b""
        return ERR_SUSPENDED if self._cluster.record.is_suspended else b""

    def outage(self, operation: bytes) -> bytes:
        """Return the error if it has keys, and the cell serves none."""
        return self._outage() if slot_of(operation) != spec.SLOT_NONE else b""

    def holds(self, client: Client) -> bool:
        """Return whether a request at the master has to wait for a move."""
        cluster, slot = self._cluster, slot_of(client.data)
        is_ready = cluster.record.phase == spec.PHASE_READY and bool(cluster.map) and slot < spec.SLOTS_OF_CLUSTER
        # Its owner may send it here already, and some clients follow only three redirections.
        is_early = is_ready and cluster.map[slot] & spec.OWNER_AWAITED > 0
        return is_early or self.holds_writes and client.kind == WRITE

    def holds_time(self, time_ms: int) -> bool:
        """Return whether no entry may be made just to reach that time: it would remove fields, which is a write."""
        return self.holds_writes and self._dbs.has_due_fields(time_ms)

    def refusal(self, operation: bytes) -> bytes:
        """Return the error that an operation would get if it were applied now, or nothing."""
        return refusal(self._cluster, operation) if self._cluster.map else b""

    def refuse_in_session(self, client: Client) -> bool:
        """Replace a session's request for the copies by the error that the session must keep, if it gets one."""
        if not self._cluster.map or op_code(client.data, 0) != OP_SESSION:
            return False
        _, flags, number, [(id, inner)] = op_decode(client.data, 0)
        if error := gone(self._cluster, slot_of(inner)) if self.is_foreign(inner) else self.refusal(inner):
            client.data = op_encode(OP_SESSION, flags, number, [(id, op_encode(OP_REPLY, 0, 0, [(b"", error)]))])
            client.needs &= ~(NEEDS_SCRIPT | NEEDS_COPIES | NEEDS_LONG_STEP)
        return bool(error)

    def is_foreign(self, operation: bytes) -> bool:
        """Return whether the keys of an operation are another cell's."""
        return bool(self._cluster.map) and is_elsewhere(self._cluster, slot_of(operation))

    def bar(self, operation: bytes) -> bytes:
        """Return the error for a command of a script, or nothing. After MOVED a client would run the script again."""
        if self._cluster.map:
            return ERR_SCRIPT_SLOT if self.is_foreign(operation) else self.refusal(operation)
        return ERR_SCRIPT_SLOT if self.needs_map and slot_of(operation) != spec.SLOT_NONE else b""

    # --- steps
    def propose(self, steps: bytes) -> None:
        at = 0
        while at < len(steps):
            if not (size := sound_size(steps, at, {OP_CLUSTER}, {OP_CLUSTER: check_cluster})):
                raise ValueError("these are no steps")
            at += size
        if self._log.serving():
            self._steps += steps

    def propose_offset(self, offset_ms: int) -> None:
        if self._log.serving() and not self._steps:
            self._steps = op_encode(OP_CLOCK, 0, offset_ms, [])

    def on_deposed(self) -> None:
        self._steps, self.holds_writes = b"", False

    def due_bytes(self, batch: Batch) -> int:
        """Return the size of the steps, if they can end this batch."""
        size = len(self._steps)
        if not size or self._log.is_paused() or self._log.full(len(batch.body) + batch.marks_bytes + size):
            return 0
        # A large value can't wait for an empty batch: under steady writes there is none.
        counted = min(size, PARTS_BYTES_MAX // 2)
        return 0 if batch.count and len(batch.body) + counted > PARTS_BYTES_MAX else size

    def add_steps(self, batch: Batch) -> None:
        """End a batch that is being sealed with the steps. So no script in it has run on an older map."""
        batch.body += self._steps
        batch.steps = len([*op_places(self._steps, 0)])
        batch.count += batch.steps
        self._steps = b""
