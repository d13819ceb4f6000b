"""The clock offset: wall time less log time. It is an entry of a database that no client can select."""

from ...codec.ops import Operation
from ...codec.reply import OK
from ...codec.times import OFFSET_KEY
from ...spec.cluster import PHASE_LOADING
from ...spec.limits import FAR_MS, USERS_AT
from ...spec.operations import CLOCK_LAG
from .call import Call


def check_clock(op: Operation) -> bool:
    return abs(op.arg) < FAR_MS


def run_clock(call: Call) -> bytes:
    """Replace the offset, which ends any lag. A move of slots translates all its deadlines by the same two offsets."""
    shared = call.all.shared
    if call.flags & CLOCK_LAG:
        call.all.store_lag(max(call.arg, 0))
        return OK
    if shared.cluster.record.phase != PHASE_LOADING:
        call.all.of(USERS_AT).put(OFFSET_KEY, call.arg.to_bytes(8, "little", signed=True), 0)
        shared.offset_ms = call.arg
        shared.cluster.break_export()
    if shared.offset_ms == call.arg:
        call.all.store_lag(0)
    return OK
