"""Whether a cell in a cluster may execute an operation: all its keys are in one slot, and the cell's map gives it that.

The test runs where operations are applied. So giving a slot away is ordered like a write of all its keys.
"""

from collections.abc import Iterator

from ...codec.integer import parse_integer
from ...codec.ops import op_code, op_decode, op_has, op_parts, part_keys
from ...codec.slots import key_slot
from ...spec import cluster as spec
from ...spec import errors
from ...spec.operations import EMPTIES, ON_OTHER_KEYS, OP_PUBLISH, OP_SCRIPT, OP_SESSION, PUBLISH_SHARD, SWAPS
from ..store.cluster import Cluster


def _keys(part: bytes) -> Iterator[bytes]:
    # With the declared keys of a script, and a shard channel.
    opcode, flags, _, items = op_decode(part, 0)
    first, count = 0, part_keys(part)
    if opcode == OP_PUBLISH:
        count = flags & PUBLISH_SHARD
    elif opcode == OP_SCRIPT and len(items) > 3 and items[0][0].upper() not in (b"SCRIPT", b"FUNCTION"):
        first, count = 3, max(parse_integer(items[2][0]) or 0, 0)
    return (key for key, _ in items[first : first + count])


def slot_of(operation: bytes) -> int:
    """Return the slot of all keys of an operation, SLOT_NONE or SLOT_SEVERAL."""
    slots = {key_slot(key) for part in op_parts(operation) for key in _keys(part)}
    return spec.SLOT_SEVERAL if len(slots) > 1 else min(slots, default=spec.SLOT_NONE)


def is_elsewhere(cluster: Cluster, slot: int) -> bool:
    """Return whether this is a slot that the cell does not serve."""
    if not cluster.map or slot >= spec.SLOTS_OF_CLUSTER:
        return False
    return cluster.map[slot] != spec.OWNER_SELF or cluster.record.is_suspended > 0


def _owner(cluster: Cluster, slot: int) -> bytes:
    line = (cluster.map[slot] & ~spec.OWNER_AWAITED) - spec.OWNER_FIRST
    return cluster.address(line) if line >= 0 and not cluster.record.is_suspended else b""


def gone(cluster: Cluster, slot: int) -> bytes:
    """Return what a session keeps for a slot that is elsewhere. After MOVED a client would repeat the number."""
    return b"-GONE %d %b\r\n" % (slot, _owner(cluster, slot))


def refusal(cluster: Cluster, operation: bytes) -> bytes:
    """Return the error if a cell with a map does not execute this, else nothing. A session decides for its request."""
    if op_code(operation, 0) == OP_SESSION:
        return b""
    slot = slot_of(operation)
    if slot == spec.SLOT_SEVERAL:
        return errors.ERR_CROSSSLOT
    if is_elsewhere(cluster, slot):
        if owner := _owner(cluster, slot):
            return b"-MOVED %d %b\r\n" % (slot, owner)
        return errors.ERR_SUSPENDED if cluster.record.is_suspended else errors.ERR_UNSERVED
    if op_has(operation, SWAPS):
        return errors.ERR_CLUSTER_SWAPDB
    if op_has(operation, ON_OTHER_KEYS):
        return errors.ERR_CLUSTER_SORT
    if op_has(operation, EMPTIES) and cluster.record.phase in (spec.PHASE_LOADING, spec.PHASE_READY):
        return errors.ERR_CLUSTER_FLUSH
    return b""
