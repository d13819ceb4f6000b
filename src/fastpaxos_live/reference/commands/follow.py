"""FPL.FOLLOW: the position of a copy from a running Redis (docs/internals/following.md).

It is an entry of a database that no client can select. While it exists, the log time stands still.
If it begins with `replica:`, the cell also answers as a replica of Redis does: reads see the keys by the master's
clock, and only a script that has called FPL.FOLLOW may change keys.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from ...codec.ops import Operation
from ...codec.reply import bulk
from ...spec.errors import ERR_POSITION
from ...spec.limits import POSITION_BYTES_MAX, USERS_AT
from ..store.databases import POSITION_KEY, Databases
from ..store.store import Store
from .call import Call

REPLICA_PREFIX = b"replica:"


def is_replica(all: Databases) -> bool:
    return all.shared.is_time_held and (all.of(USERS_AT).get(POSITION_KEY) or b"").startswith(REPLICA_PREFIX)


@contextmanager
def seen_at(all: Databases, time_ms: int) -> Iterator[None]:
    """Hide the keys that have expired at that time, for a read."""
    log_ms, all.shared.time_ms = all.shared.time_ms, time_ms
    try:
        yield
    finally:
        all.shared.time_ms = log_ms


def run_follow(call: Call) -> bytes:
    """Replace the position if it is the expected one, and return what it was. An empty one is none."""
    store, [(expected, new)] = call.all.of(USERS_AT), call.items
    before = store.whole(POSITION_KEY) or b""
    if len(new) > POSITION_BYTES_MAX:
        return ERR_POSITION
    if before == expected and new:
        store.put(POSITION_KEY, new, 0)
    elif before == expected:
        store.delete(POSITION_KEY)
    call.all.note_position()
    return bulk(before)


def bound_follow(store: Store, op: Operation, growth: int) -> int:
    return POSITION_BYTES_MAX
