"""What a blocking operation waits for, and what would serve it (docs/internals/blocking.md)."""

from typing import cast

from ...codec.integer import INTEGER_MAX
from ...codec.ops import op_code, op_decode
from ...codec.words import unpack_words
from ...spec.collections import TYPE_LIST, TYPE_STREAM, TYPE_ZSET
from ...spec.limits import INSTANCE_MAX
from ...spec.operations import MOVES
from ...spec.types.blocking import AWAITS_ENTRIES, AWAITS_GROUP, AWAITS_LIST, AWAITS_ZSET, WANTED_MAX
from ...spec.types.lists import OP_BLMPOP, OP_LIST_PUSH
from ...spec.types.sorted_sets import OP_BZMPOP, OP_BZPOP, OP_ZADD
from ...spec.types.streams import OP_XADD, OP_XADD_REFS, OP_XREAD, OP_XREADGROUP, OP_XREADGROUP_CLAIM
from ..store.databases import Databases
from ..store.store import Store
from .call import Call, Engine
from .lists import visits_lmpop
from .sorted_sets_pops import visits_zmpop
from .streams_idle import longest_idle
from .streams_read import read_options, stream_unread, xread_group

_OF_GROUPS = OP_XREADGROUP, OP_XREADGROUP_CLAIM
_AWAITS = {OP_BZPOP: AWAITS_ZSET, OP_BZMPOP: AWAITS_ZSET, OP_XREAD: AWAITS_ENTRIES}
_AWAITS |= dict.fromkeys(_OF_GROUPS, AWAITS_GROUP)


def awaited(all: Databases, pop: bytes) -> tuple[int, bytes, list[bytes]]:
    """Return what an operation of BLOCKS waits for (AWAITS_LIST and so on), its consumer group, and the keys."""
    op = op_decode(pop, 0)
    keys = [key for key, _ in op.items]
    group = xread_group(Call(cast(Engine, None), all, 0, op, 0, 2, False)) if op.opcode in _OF_GROUPS else b""
    return _AWAITS.get(op.opcode, AWAITS_LIST), group, keys[:1] if op.opcode in MOVES else keys


def elements_wanted(all: Databases, pop: bytes) -> int:
    """Return how many elements an operation of BLOCKS takes from a key that has enough, up to WANTED_MAX."""
    call, count = Call(cast(Engine, None), all, 0, op_decode(pop, 0), 0, 2, False), 1
    if call.opcode in _OF_GROUPS:
        count = max(read_options(call).most, 0) or WANTED_MAX
    elif call.opcode in (OP_BLMPOP, OP_BZMPOP):
        count = visits_lmpop(call) if call.opcode == OP_BLMPOP else visits_zmpop(call)
    return min(max(count, 1), WANTED_MAX)


def claims_after_ms(all: Databases, pop: bytes) -> int:
    """Return the idle time after which an operation of BLOCKS takes a pending entry; -1: it takes none."""
    if op_code(pop, 0) != OP_XREADGROUP_CLAIM:
        return -1
    return read_options(Call(cast(Engine, None), all, 0, op_decode(pop, 0), 0, 2, False)).idle_ms


def longest_idle_in(store: Store, key: bytes, group: bytes) -> tuple[int, int]:
    """See `longest_idle`."""
    found = store.peek_collection(key)
    return longest_idle(found, group) if found is not None and found.type == TYPE_STREAM else (INTEGER_MAX, 0)


def offered(write: bytes) -> tuple[bytes, int]:
    """Return the key to which a write probably adds elements, and their number. This is a guess: 0 is always right."""
    opcode = op_code(write, 0)
    if opcode not in (OP_LIST_PUSH, OP_ZADD, OP_XADD, OP_XADD_REFS) and opcode not in MOVES:
        return b"", 0
    items = op_decode(write, 0).items
    if opcode in MOVES:
        return items[1][0], 1
    words = len(unpack_words(items[0][1]))
    return items[0][0], words if opcode == OP_LIST_PUSH else words // 2 if opcode == OP_ZADD else 1


def servable(store: Store, key: bytes, awaits: int, group: bytes) -> int:
    """Return at most how many such waiters of a key would get a reply now."""
    found = store.peek_collection(key)
    kind = TYPE_LIST if awaits == AWAITS_LIST else TYPE_ZSET if awaits == AWAITS_ZSET else TYPE_STREAM
    if found is None or found.type != kind:
        return INSTANCE_MAX if awaits == AWAITS_GROUP else 0  # its consumers get an error
    if awaits != AWAITS_GROUP:
        return found.count
    unread = stream_unread(found, group)
    return INSTANCE_MAX if unread < 0 else unread
