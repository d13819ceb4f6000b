"""When a source gave its slots away. The keys that had expired by then are its to report, the others the target's.

The source records the log time of the gift, and its answer has that time. The target keeps it with the slots as an
*arrival*, to remove the keys that had expired by then in silence. A ready target delays removals by 10 s, since it does
not know yet which are its to report. So a hand-over loses events only if it takes longer than that, or if the answer is
lost until the source has begun its next move.
"""

from ...disk.tools.slots import RECORD_KEY
from ...interfaces import ReplicaDriver
from ...spec.cluster import PHASE_IDLE, PHASE_SWEEPING, ClusterRecord
from ...spec.formats import packing
from ...spec.limits import USERS_AT


def last_gift_ms(replica: ReplicaDriver) -> int:
    """Return the log time at which the cell last gave slots away; if it does not know that, a later one."""
    state, record = replica.cluster_state(), replica.get(RECORD_KEY, USERS_AT)
    if not record or state.phase not in (PHASE_IDLE, PHASE_SWEEPING):
        return state.time_ms
    _, horizon_ms, *_ = packing(ClusterRecord).unpack(record)
    return int(horizon_ms) or state.time_ms
