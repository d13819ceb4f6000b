"""The reference core's `interfaces.ReplicaCluster`."""

from ...interfaces import CellClock, ClusterState, MessageState, SnapshotStep
from ...spec import cluster as spec
from ...spec.formats import SNAPSHOT_LAST, SNAPSHOT_MORE, ItemHead, packing
from ...spec.limits import DATABASES_MAX, FAR_MS, SCAN_BYTES_MAX, SCAN_SLOTS_MAX
from ...spec.operations import PUBLISH_RELAYED
from ..replica.state import ReplicaState
from ..store.cluster import Export
from ..store.store import FOREIGN_KEYS, scan

_ITEM, _WRITE = packing(ItemHead), packing(spec.WriteRecord)


class ReplicaCluster(ReplicaState):
    """The methods of `Replica` for a cell in a cluster."""

    def cluster_state(self) -> ClusterState:
        shared = self.dbs.shared
        record, export = shared.cluster.record, shared.cluster.export
        kept = shared.snapshot.kept_bytes if export and export.is_copying and shared.snapshot else 0
        return ClusterState(
            record.steps, record.phase, bool(record.is_suspended), max(record.epoch, shared.epoch), shared.stamp,
            shared.time_ms, self.times.master_ms(), export is not None and not export.is_broken,
            export.bytes if export else 0, kept, shared.is_time_held)

    def cell_clock(self) -> CellClock:
        return CellClock(self.times.base_ms, self.times.base_us, self.dbs.shared.offset_ms)

    def copy_clock(self, base_ms: int, base_us: int, number: int = 0) -> bool:
        if self.log.leads():
            return False
        self.times.base_ms, self.times.base_us, self.times.is_used = base_ms, base_us, base_ms > 0
        self.times.number = number
        self.clock(base_us, self._wall_ms)
        return True

    def advance_clock(self, ms: int) -> bool:
        if not 0 <= ms < FAR_MS - self.times.base_ms:
            raise ValueError("no clock reaches that time")
        if not self.log.serving() or self.log.applied() < self.log.proposed():
            return False
        self.times.base_ms += ms
        self.clock(self.times.now, self._wall_ms)
        self.log.note_master_clock(self.times.ahead_ms())
        return True

    def propose_offset(self, offset_ms: int) -> None:
        if abs(offset_ms) >= FAR_MS:
            raise ValueError("this is no clock offset")
        self.clustering.propose_offset(offset_ms)

    def cluster_map(self) -> bytes:
        return self.dbs.shared.cluster.map

    def propose_steps(self, steps: bytes) -> None:
        self.clustering.propose(steps)

    def require_map(self, is_on: bool) -> bool:
        is_on, self.clustering.needs_map = self.clustering.needs_map, is_on
        return is_on

    def hold_writes(self, is_on: bool) -> None:
        self.clustering.holds_writes = is_on and self.log.serving()

    def begin_export(self, slots: bytes, bytes_max: int) -> bool:
        if len(slots) != spec.SLOTS_OF_CLUSTER:
            raise ValueError("there must be a byte for each slot")
        cluster, export = self.dbs.shared.cluster, Export(slots, bytes_max)
        if cluster.export is not None or not self.dbs.begin_export(export):
            return False
        cluster.export = export
        return True

    def step_export(self) -> SnapshotStep:
        export = self.dbs.shared.cluster.export
        if export is None or not export.is_copying:
            return SnapshotStep(SNAPSHOT_LAST, 0, 0, 0, b"")
        step = SnapshotStep(*self.dbs.step_snapshot())
        if step[0] != SNAPSHOT_MORE:
            export.is_copying = False
            self.dbs.end_snapshot()
        return step

    def take_writes(self, bytes_max: int) -> bytes:
        export, writes, weight = self.dbs.shared.cluster.export, [], 0
        while export is not None and export.writes and weight < bytes_max:
            writes.append(export.writes.popleft())
            export.bytes -= len(writes[-1])
            weight += len(writes[-1]) + _WRITE.unpack_from(writes[-1])[3]
        return b"".join(writes)

    def end_export(self) -> None:
        cluster = self.dbs.shared.cluster
        if cluster.export is not None and cluster.export.is_copying:
            self.dbs.end_snapshot()
        cluster.export = None

    def foreign_keys(self, database: int, cursor: int) -> tuple[int, bytes]:
        store = self.dbs.of(database % DATABASES_MAX)
        cursor, keys = scan(store, cursor, spec.SWEPT_KEYS, SCAN_BYTES_MAX, SCAN_SLOTS_MAX, FOREIGN_KEYS)
        return cursor, b"".join(_ITEM.pack(len(key), 0) + key for key in keys)

    def publish(self, channel: bytes, message: bytes) -> None:
        if self.log.serving():
            self.messages.publish(channel, message, PUBLISH_RELAYED)

    def skip_messages(self) -> None:
        if self.log.serving():
            self.messages.skip()

    def message_state(self) -> MessageState:
        receipts = self.messages.receipts
        return MessageState(receipts.awaited, receipts.confirmed, *self.messages.arrivals.last_relay)
