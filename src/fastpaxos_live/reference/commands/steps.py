"""The steps of a cell in a cluster (spec/cluster.py), and the writes that it keeps for another cell.

No request encodes a step. What it may change is decided by `host/cluster/`; here it only has its conditions tested.
"""

from typing import NamedTuple

from xxhash import xxh64_intdigest

from ...codec.check import sound_size
from ...codec.chunks import entries_of
from ...codec.ops import DEADLINE_MAX, Operation, op_database, op_decode, op_encode
from ...codec.reply import OK
from ...codec.slots import key_slot
from ...codec.times import shifted
from ...spec import cluster as spec
from ...spec.collections import FIELD_DEADLINE_MAX, TYPE_HASH, TYPE_NONE, TYPE_STREAM
from ...spec.events import EVENT_SLOTS
from ...spec.formats import ITEM_BYTES, packing
from ...spec.levels import LEVEL_ARRIVALS, LEVEL_CLOCK_OFFSET
from ...spec.limits import FAR_MS, SHOWN_AHEAD_MS, USERS_AT
from ...spec.operations import OP_DEL, REPLAYED
from ..store.cluster import ARRIVALS_KEY, MAP_KEY, Cluster, Record
from ..store.databases import Databases
from ..store.entry import type_of
from ..store.store import Store
from .call import Call
from .ownership import slot_of

_STEP, _WRITE = packing(spec.StepRecord), packing(spec.WriteRecord)
_ALL_OWN = bytes([spec.OWNER_SELF]) * spec.SLOTS_OF_CLUSTER


class _Step(NamedTuple):
    steps: int
    stamp: int
    phase: int
    level: int
    next_phase: int
    is_suspended: int
    least_stamp: int
    epoch: int
    shown_ms: int


def check_cluster(op: Operation) -> bool:
    [(record, value)] = op.items
    if op.flags > spec.STEP_SWEEP or len(record) != spec.STEP_BYTES:
        return False
    is_short = op.flags == spec.STEP_MAP and 0 < len(value) < spec.SLOTS_OF_CLUSTER
    return _Step(*_STEP.unpack(record)).next_phase <= spec.PHASE_SWEEPING and not is_short


def run_cluster(call: Call) -> bytes:
    """Execute a step if its conditions hold. A part that can't be loaded ends its move."""
    shared, [(head, value)] = call.all.shared, call.items
    step, record = _Step(*_STEP.unpack(head)), shared.cluster.record
    if step.steps != record.steps:
        return OK
    is_fenced = step.stamp and step.stamp != shared.stamp - 1
    if not is_fenced and step.phase == record.phase:
        shared.stamp = max(shared.stamp, step.least_stamp + 1)
        if step.shown_ms:
            shared.least_ms = max(shared.least_ms, step.shown_ms + SHOWN_AHEAD_MS)
        if call.flags == spec.STEP_MAP and call.all.level >= LEVEL_ARRIVALS:
            _note_arrival(call.all, step.shown_ms)
        phase = step.next_phase if _take(call, value, step.level) else spec.PHASE_SWEEPING
        horizon_ms = _next_horizon(call.all, phase)
        record = Record(record.steps, horizon_ms, max(record.epoch, step.epoch), phase, step.is_suspended)
    call.all.store_record(record._replace(steps=record.steps + 1))
    return OK


def _next_horizon(all: Databases, phase: int) -> int:
    record = all.shared.cluster.record
    if all.level < LEVEL_ARRIVALS:
        return record.horizon_ms if phase == spec.PHASE_LOADING else 0
    if phase == spec.PHASE_READY:
        return max(record.horizon_ms, 1)  # 0 is that of a lower level, and holds nothing
    if record.phase == spec.PHASE_IDLE and phase == spec.PHASE_SWEEPING:
        return all.shared.time_ms
    stays = phase == record.phase or record.phase == spec.PHASE_SWEEPING and phase == spec.PHASE_IDLE
    return record.horizon_ms if stays else 0


def _note_arrival(all: Databases, given_ms: int) -> None:
    # Adds the awaited slots, if they were given at that time. An arrival is kept only while keys from before it are.
    cluster = all.shared.cluster
    arrivals = cluster.each_arrival()
    if given_ms and cluster.map:
        bits = sum(1 << slot for slot in range(spec.SLOTS_OF_CLUSTER) if cluster.map[slot] & spec.OWNER_AWAITED)
        arrivals.append((given_ms, (bits << 64 | given_ms).to_bytes(spec.ARRIVAL_BYTES, "little")))
    kept = [arrival for time_ms, arrival in arrivals if 0 < all.next_deadline <= time_ms][-spec.ARRIVALS_MAX :]
    if kept:
        all.of(USERS_AT).put(ARRIVALS_KEY, b"".join(kept), 0)
    elif cluster.arrivals:
        all.of(USERS_AT).delete(ARRIVALS_KEY)
    cluster.arrivals = b"".join(kept)


def _take(call: Call, value: bytes, level: int) -> bool:
    # Returns False for a part that is invalid, or has another effect here.
    shared = call.all.shared
    if call.flags == spec.STEP_MAP:
        _replace_map(call.all, value)
    elif call.flags == spec.STEP_SWEEP:
        _sweep(call.store, value)
    elif level != call.all.level:
        return False
    else:
        time_ms, shared.time_ms = shared.time_ms, 0  # so no key is hidden
        try:
            return _load_keys(call, value) if call.flags == spec.STEP_KEYS else _replay(call, value, time_ms)
        finally:
            shared.time_ms = time_ms
    return True


def _replace_map(all: Databases, new: bytes) -> None:
    shared = all.shared
    before, after = (
        {slot for slot, owner in enumerate(one[: spec.SLOTS_OF_CLUSTER] or _ALL_OWN) if owner == spec.OWNER_SELF}
        for one in (shared.cluster.map, new))
    if new:
        all.of(USERS_AT).put(MAP_KEY, new, 0)
    else:
        all.of(USERS_AT).delete(MAP_KEY)
    shared.cluster.map = new
    if after - before:  # a watched key may have come and gone elsewhere
        shared.created.begin(shared.stamp)
    if after != before:  # other keys are foreign
        all.end_journals()
    if after != before or not new:  # a cell without a map keeps no writes
        shared.cluster.break_export()
    if after != before and shared.feed.is_on:
        shared.feed.add(EVENT_SLOTS, 0)


def _sweep(store: Store, items: bytes) -> None:
    cluster, at = store.shared.cluster, 0
    while cluster.record.phase == spec.PHASE_SWEEPING and at + ITEM_BYTES <= len(items):
        size = int.from_bytes(items[at : at + 4], "little")
        at += ITEM_BYTES + size
        if at <= len(items) and cluster.is_foreign(key := items[at - size : at]):
            store.discard(key)


def _is_awaited(cluster: Cluster, slot: int) -> bool:
    is_loading = cluster.record.phase == spec.PHASE_LOADING and bool(cluster.map)
    return is_loading and slot < spec.SLOTS_OF_CLUSTER and cluster.map[slot] & spec.OWNER_AWAITED > 0


def _load_keys(call: Call, chunk: bytes) -> bool:
    try:
        for entry in entries_of(chunk, call.arg):
            if entry.deadline > DEADLINE_MAX or entry.is_piece and (entry.deadline or entry.version):
                return False
            if not _is_awaited(call.all.shared.cluster, key_slot(entry.key)) or not call.store.take_moved(entry):
                return False
            call.changed()
    except ValueError:
        return False
    return True


def _replay(call: Call, writes: bytes, own_ms: int) -> bool:
    shared, cluster, at = call.all.shared, call.all.shared.cluster, 0
    while at < len(writes):
        begin = at + spec.WRITE_BYTES
        size = sound_size(writes, begin, REPLAYED, call.engine.checks or {}) if begin < len(writes) else 0
        write = writes[begin : begin + size]
        if not size or not _is_awaited(cluster, slot_of(write)):
            return False
        time_ms, stamp, digest, _ = _WRITE.unpack_from(writes, at)
        if time_ms > FIELD_DEADLINE_MAX:  # the commands compute with it in signed numbers
            return False
        time_ms = call.to_log(time_ms)
        shared.time_ms, cluster.replayed = time_ms, max(stamp, 1)
        call.engine.execute(call.all, write, 0, time_ms, 2, False)
        cluster.replayed = 0
        cluster.record = cluster.record._replace(horizon_ms=min(time_ms, own_ms))
        if _digest(call.all, write) != digest:
            return False
        at = begin + size
    return True


def _digest(all: Databases, write: bytes) -> int:
    store, digest = all.of(op_database(write, 0)), 0
    for key, _ in op_decode(write, 0).items:
        if (entry := store.peek(key)) and type_of(entry) not in (TYPE_NONE, TYPE_HASH):
            deadline, size = shifted(entry.deadline, all.shared.offset_ms), min(len(entry.value), spec.DIGESTED_BYTES)
            if all.level >= LEVEL_CLOCK_OFFSET:
                deadline = min(deadline, FAR_MS)
                size -= 8 * (type_of(entry) == TYPE_STREAM)  # its sum covers log times
            seed = (digest + deadline + len(entry.value)) % (1 << 64)
            digest = xxh64_intdigest(entry.value[:size], seed)
    return digest


def export_write(all: Databases, write: bytes, work: int) -> None:
    """Keep a write of REPLAYED that was just applied, if its slot is being copied."""
    shared, export = all.shared, all.shared.cluster.export
    if export is not None and not export.is_broken and export.has(op_decode(write, 0).items[0][0]):
        wall_ms = shifted(shared.time_ms, shared.offset_ms)
        shared.cluster.queue(_WRITE.pack(wall_ms, shared.stamp, _digest(all, write), work) + write)


def export_eviction(all: Databases, database: int, key: bytes) -> None:
    """Do the same for a key that was just evicted."""
    if all.shared.cluster.export is not None:
        export_write(all, op_encode(OP_DEL, 0, 0, [(key, b"")], database), 0)
