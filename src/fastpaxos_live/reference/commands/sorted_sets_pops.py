"""Sorted sets: taking the lowest or highest members."""

from ...codec.collection import Collection, Record
from ...codec.integer import parse_integer
from ...codec.reply import array, bulk, null_array
from ...codec.score import score
from ...spec.collections import TYPE_ZSET
from ...spec.errors import ERR_COUNT, ERR_NUMKEYS, ERR_POSITIVE, ERR_SYNTAX
from ...spec.events import EVENT_ZPOPMAX, EVENT_ZPOPMIN
from ...spec.properties import FLAG_BLOCKS
from ...spec.types.sorted_sets import OP_BZMPOP, ZSET_COUNTED, ZSET_REVERSE
from .blocking import is_woken, nothing
from .call import Call
from .collections import collection, commit, type_at
from .options import Options
from .request import Encoded, Refused, Request
from .sorted_sets import afford_range, members_reply


def _take(call: Call, members: Collection, count: int) -> list[Record]:
    count, reverse = min(count, members.count), call.flags & ZSET_REVERSE
    if not count:
        return []
    first = members.count - count if reverse else 0
    afford_range(call, members, first, first + count, True, True)
    taken = members.slice(first, first + count)
    members.remove(first, first + count)
    commit(call, members, EVENT_ZPOPMAX if reverse else EVENT_ZPOPMIN)
    call.changed(count)
    return taken[::-1] if reverse else taken


def _first_with_members(call: Call) -> tuple[bytes, Collection] | None:
    for at, key in enumerate(call.keys):
        if not is_woken(call) or type_at(call, at) == TYPE_ZSET:
            members = collection(call, at, TYPE_ZSET)
            if members.count:
                return key, members
    return None


def _last_count(call: Call) -> int:
    """Return the last word as a count, or -1."""
    count = parse_integer(call.words[-1])
    return -1 if count is None else max(count, -1)


def visits_zpop(call: Call) -> int:
    return max(_last_count(call), 0) if call.words else 1


def run_zpop(call: Call) -> bytes:
    if len(call.words) > 1:
        return ERR_SYNTAX
    count = _last_count(call) if call.words else 1
    if count < 0:
        return ERR_POSITIVE
    taken = _take(call, collection(call, 0, TYPE_ZSET), count)
    return members_reply(call, taken, True, call.resp == 3 and bool(call.words))


def run_bzpop(call: Call) -> bytes:
    found = _first_with_members(call)
    if found is None:
        return nothing(call, null_array(call.resp))
    [record] = _take(call, found[1], 1)
    return array([bulk(found[0]), bulk(record.member), score(record.score, call.resp, call.all.level)])


def encode_zmpop(request: Request) -> Encoded:
    args, blocks = request.args, request.row.opcode == OP_BZMPOP
    first = 3 if blocks else 2
    keys = parse_integer(args[first - 1]) or 0
    if keys < 1:
        raise Refused(ERR_NUMKEYS)
    options = Options(args, first + keys)
    flags = ZSET_REVERSE if options.take(b"MAX") else 0
    if not flags and not options.take(b"MIN"):
        raise Refused(ERR_SYNTAX)
    if options.take(b"COUNT", 1):
        options.integer(ERR_COUNT, 1)
        flags |= ZSET_COUNTED
    if options.left:
        raise Refused(ERR_SYNTAX)
    if blocks:
        return request.keyed(OP_BZMPOP, flags | FLAG_BLOCKS, request.timeout(1, 1000), first, keys)
    return request.keyed(request.row.opcode, flags, 0, first, keys)


def visits_zmpop(call: Call) -> int:
    return max(_last_count(call), 1) if call.flags & ZSET_COUNTED else 1


def run_zmpop(call: Call) -> bytes:
    found = _first_with_members(call)
    if found is None:
        return nothing(call, null_array(call.resp))
    return array([bulk(found[0]), members_reply(call, _take(call, found[1], visits_zmpop(call)), True, True)])
