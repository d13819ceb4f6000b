"""FPL.FOLLOW: the position of a copy from a running Redis (docs/internals/following.md).

It is an entry of a database that no client can select. While it exists, the log time stands still.
"""

from ...codec.ops import Operation
from ...codec.reply import bulk
from ...spec.errors import ERR_POSITION
from ...spec.limits import POSITION_BYTES_MAX, USERS_AT
from ..store.databases import _POSITION_KEY
from ..store.store import Store
from .call import Call


def run_follow(call: Call) -> bytes:
    """Replace the position if it is the expected one, and return what it was. An empty one is none."""
    store, [(expected, new)] = call.all.of(USERS_AT), call.items
    before = store.whole(_POSITION_KEY) or b""
    if len(new) > POSITION_BYTES_MAX:
        return ERR_POSITION
    if before == expected and new:
        store.put(_POSITION_KEY, new, 0)
    elif before == expected:
        store.delete(_POSITION_KEY)
    call.all._note_position()
    return bulk(before)


def bound_follow(store: Store, op: Operation, growth: int) -> int:
    return POSITION_BYTES_MAX
