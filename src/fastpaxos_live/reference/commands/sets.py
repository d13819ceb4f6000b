"""Commands on sets. hashes_sets.py has those that they share with hashes."""

from ...codec.collection import Collection
from ...codec.integer import INTEGER_MAX, parse_integer
from ...codec.reply import array, bulk, integer, set_head
from ...spec.collections import TYPE_NONE, TYPE_SET
from ...spec.errors import ERR_NUMKEYS, ERR_POSITIVE, ERR_SYNTAX
from ...spec.events import (
    EVENT_SADD,
    EVENT_SDIFFSTORE,
    EVENT_SINTERSTORE,
    EVENT_SPOP,
    EVENT_SREM,
    EVENT_SUNIONSTORE,
)
from ...spec.levels import LEVEL_UNIONS
from ...spec.operations import CHANGED_MAX, HANDLED_VISIT, LOOKUP_VISITS, REPLY_BYTES_MAX, UNION_APART_MIN, VISITED_MAX
from ...spec.types.hashes import SHOWS_MEMBERS
from ...spec.types.sets import ERR_SETS_LIMIT, ERR_SETS_NUMKEYS, OP_SINTERCARD, SETS_DIFF, SETS_INTER, SETS_UNION
from .call import Call
from .collections import collection, commit, store, type_at
from .hashes_sets import all_members
from .options import Options
from .request import Encoded, Refused, Request


def run_sadd(call: Call) -> bytes:
    c = collection(call, 0, TYPE_SET)
    added = sum(map(c.put, call.words))
    commit(call, c, EVENT_SADD)
    call.changed(added)
    return integer(added)


def run_smismember(call: Call) -> bytes:
    c = collection(call, 0, TYPE_SET)
    return array([integer(c.get(member) is not None) for member in call.words])


def run_smove(call: Call) -> bytes:
    source, member = collection(call, 0, TYPE_SET), call.words[0]
    if not source.exists:
        return integer(0)
    target = collection(call, 1, TYPE_SET)
    if source is target:
        return integer(source.get(member) is not None)
    if not source.delete(member):
        return integer(0)
    commit(call, source, EVENT_SREM)
    call.changed(1 + target.put(member))
    commit(call, target, EVENT_SADD)
    return integer(1)


def _pop(call: Call, c: Collection) -> bytes:
    member = c.at(call.random() % c.count).member
    c.delete(member)
    return bulk(member)


def run_spop(call: Call) -> bytes:
    if len(call.words) > 1:
        return ERR_SYNTAX
    wanted = parse_integer(call.words[0]) if call.words else 1
    if wanted is None or wanted < 0:
        return ERR_POSITIVE
    c = collection(call, 0, TYPE_SET)
    count = min(wanted, c.count)
    if not call.words:
        reply = _pop(call, c) if count else call.null
    elif count == c.count > 0:
        reply = all_members(call, c, SHOWS_MEMBERS)
        c.remove(0, count)
    else:
        call.afford(count, count, min(count * c.longest, c.total_bytes))
        reply = set_head(count, call.resp) + b"".join(_pop(call, c) for _ in range(count))
    commit(call, c, EVENT_SPOP)
    call.changed(count)
    return reply


def visits_spop(call: Call) -> int:
    return max(parse_integer(call.words[0]) or 0, 0) if call.words else 1


# --- intersections, unions and differences
def _sources(call: Call, first: int) -> list[Collection]:
    """Return the smallest set of an intersection, otherwise the first one, and then the others that have members."""
    base, others = collection(call, first, TYPE_SET), []
    for at in range(first + 1, len(call.keys)):
        c = collection(call, at, TYPE_SET)
        if call.flags == SETS_INTER and c.count < base.count:
            c, base = base, c
        if c.count:
            others.append(c)
    return [base, *others]


def _union(call: Call, sets: list[Collection], apart: Collection | None = None) -> Collection:
    """Return the union of the sets, without the members of `apart`."""
    call.afford(sum(c.count for c in sets), 0, sum(c.total_bytes for c in sets))
    union = Collection(TYPE_SET)
    for record in (record for c in sets if c is not apart for record in c.walk()):
        if apart is not None and apart.get(record.member) is not None:
            continue
        if union.put(record.member) and union.count > CHANGED_MAX:
            break
    call.afford(0, union.count, 0)
    return union


def _merges_first(base: Collection, others: list[Collection]) -> bool:
    """Return whether a difference is found sooner with the union of the others than with a look-up in each."""
    total = sum(c.count for c in others)
    return total <= CHANGED_MAX and base.count + total < base.count * len(others)


def _filtered(call: Call, sets: list[Collection], limit: int = 0) -> list[bytes]:
    """Return the members of an intersection or a difference; at most `limit` of them, unless that is 0."""
    is_diff = call.flags == SETS_DIFF
    base, *others = sets
    if is_diff and _merges_first(base, others):
        others = [_union(call, others)]
    found: list[bytes] = []
    visited = size = 0
    for member, _, _ in base.walk():
        looked, passes = 0, True
        while passes and looked < len(others) and size + looked * len(member) <= REPLY_BYTES_MAX:
            passes = (others[looked].get(member) is not None) != is_diff
            looked += 1
        visited, size = visited + max(LOOKUP_VISITS * looked, 1), size + max(looked, 1) * len(member)
        if passes:
            found.append(member)
        if visited > VISITED_MAX or size > REPLY_BYTES_MAX or 0 < limit == len(found):
            break
    if call.opcode == OP_SINTERCARD:
        call.all.searched = HANDLED_VISIT * visited + size
    call.afford(visited, 0, size)
    return found


def _apart(call: Call, sets: list[Collection]) -> Collection | None:
    """Return the largest set, if a copy of all members may exceed the limit. SUNION then merges only the others."""
    largest = max(sets, key=lambda c: c.count)
    is_large = sum(c.count for c in sets) > CHANGED_MAX and largest.count >= UNION_APART_MIN
    return largest if is_large and call.all.level >= LEVEL_UNIONS else None


def run_scombine(call: Call) -> bytes:
    sets = _sources(call, 0)
    if call.flags != SETS_UNION:
        members = _filtered(call, sets)
    elif (apart := _apart(call, sets)) is not None:
        members = [record.member for c in (apart, _union(call, sets, apart)) for record in c.walk()]
    else:
        return all_members(call, _union(call, sets), SHOWS_MEMBERS)
    return set_head(len(members), call.resp) + b"".join(map(bulk, members))


def run_scombinestore(call: Call) -> bytes:
    if call.flags == SETS_UNION:
        made, event = _union(call, _sources(call, 1)), EVENT_SUNIONSTORE
    else:
        members = _filtered(call, _sources(call, 1))
        call.afford(0, len(members), 0)
        made, event = Collection(TYPE_SET), EVENT_SDIFFSTORE if call.flags == SETS_DIFF else EVENT_SINTERSTORE
        for member in members:
            made.put(member)
    count = made.count
    call.changed(count > 0 or type_at(call, 0) != TYPE_NONE)
    store(call, 0, made, event)
    return integer(count)


def encode_sintercard(request: Request) -> Encoded:
    args, limit = request.args, 0
    count = parse_integer(args[1]) or 0
    if count < 1:
        raise Refused(ERR_NUMKEYS)
    if count > len(args) - 2:
        raise Refused(ERR_SETS_NUMKEYS)
    options = Options(args, 2 + count)
    while options.take(b"LIMIT", 1):
        limit = options.integer(ERR_SETS_LIMIT, 0)
    if options.left:
        raise Refused(ERR_SYNTAX)
    return request.keyed(request.row.opcode, request.row.flags, limit, 2, count)


def run_sintercard(call: Call) -> bytes:
    call.all.searched = 0
    return integer(len(_filtered(call, _sources(call, 0), call.arg)))


def _visits(call: Call, first: int) -> int:
    try:
        base, *others = _sources(call, first)
    except Refused:
        return INTEGER_MAX  # a key of the wrong type may be gone by then
    if call.flags == SETS_UNION or call.flags == SETS_DIFF and _merges_first(base, others):
        return min(base.count + sum(c.count for c in others), VISITED_MAX)
    return min(base.count * max(len(others), 1), VISITED_MAX)


def visits_scombine(call: Call) -> int:
    return _visits(call, 0)


def visits_scombinestore(call: Call) -> int:
    return _visits(call, 1)
