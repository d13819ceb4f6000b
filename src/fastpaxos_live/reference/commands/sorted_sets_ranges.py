"""Sorted sets: ranges of ranks, scores or members. Each becomes a range of ranks first."""

from bisect import bisect_left, bisect_right
from dataclasses import dataclass

from ...codec.collection import Collection
from ...codec.integer import INTEGER_MAX
from ...codec.reply import integer
from ...codec.score import parse_bound
from ...spec.collections import TYPE_ZSET
from ...spec.errors import ERR_SYNTAX
from ...spec.events import EVENT_ZRANGESTORE, EVENT_ZREMRANGEBYLEX, EVENT_ZREMRANGEBYRANK, EVENT_ZREMRANGEBYSCORE
from ...spec.levels import LEVEL_BACKLOGS
from ...spec.operations import CHANGED_MAX
from ...spec.types.sorted_sets import (
    ERR_ZRANGE_LEX,
    ERR_ZRANGE_LIMIT,
    ERR_ZRANGE_SCORE,
    ERR_ZRANGE_WITHSCORES,
    OP_ZRANGESTORE,
    ZRANGE_SHORT,
    ZSET_BY_LEX,
    ZSET_BY_RANK,
    ZSET_BY_SCORE,
    ZSET_REVERSE,
)
from .call import Call
from .collections import collection, commit
from .options import Options
from .request import Refused
from .sorted_sets import afford_range, members_reply, store_result

_BY_VALUE = ZSET_BY_SCORE | ZSET_BY_LEX


@dataclass
class _Options:
    flags: int
    with_scores: bool = False
    offset: int = 0
    limit: int = -1  # negative: none


def _options(call: Call) -> _Options:
    found, options = _Options(call.flags), Options(call.words, 2)
    is_open = not call.flags & (ZSET_BY_RANK | _BY_VALUE)
    while options.left:
        if call.opcode != OP_ZRANGESTORE and options.take(b"WITHSCORES"):
            found.with_scores = True
        elif options.take(b"LIMIT", 2):
            found.offset, found.limit = options.integer(), options.integer()
        elif is_open and not found.flags & ZSET_REVERSE and options.take(b"REV"):
            found.flags |= ZSET_REVERSE
        elif is_open and not found.flags & _BY_VALUE and options.take(b"BYSCORE"):
            found.flags |= ZSET_BY_SCORE
        elif is_open and not found.flags & _BY_VALUE and options.take(b"BYLEX"):
            found.flags |= ZSET_BY_LEX
        else:
            raise Refused(ERR_SYNTAX)
    if found.limit != -1 and not found.flags & _BY_VALUE:
        raise Refused(ERR_ZRANGE_LIMIT)
    if found.with_scores and found.flags & ZSET_BY_LEX:
        raise Refused(ERR_ZRANGE_WITHSCORES)
    return found


def _score_bound(word: bytes) -> tuple[float, bool]:
    """Return a score, and whether it is excluded."""
    number = parse_bound(word.removeprefix(b"("))
    if number is None:
        raise Refused(ERR_ZRANGE_SCORE)
    return number, word.startswith(b"(")


def _rank_of_member(members: Collection, bound: bytes, is_upper: bool) -> int:
    """Return how many members come before a bound; they are taken to be in lexicographic order."""
    if bound[:1] in (b"-", b"+"):
        return members.count if bound[:1] == b"+" else 0
    search = bisect_right if (bound[:1] == b"[") == is_upper else bisect_left
    return search(range(members.count), bound[1:], key=lambda rank: members.at(rank).member)


def _find(call: Call, options: _Options) -> tuple[Collection, int, int]:
    """Return the sorted set, the first rank of the range, and the one after its last."""
    source, reverse = int(call.opcode == OP_ZRANGESTORE), options.flags & ZSET_REVERSE
    low, high = call.words[1::-1] if reverse else call.words[:2]
    if options.flags & ZSET_BY_SCORE:
        (least, without_least), (most, without_most) = _score_bound(low), _score_bound(high)
        members = collection(call, source, TYPE_ZSET)
        first, end = members.rank_of_score(least, without_least), members.rank_of_score(most, not without_most)
    elif options.flags & ZSET_BY_LEX:
        if not all(bound[:1] in (b"(", b"[") or bound.partition(b"\0")[0] in (b"-", b"+") for bound in (low, high)):
            raise Refused(ERR_ZRANGE_LEX)
        members = collection(call, source, TYPE_ZSET)
        first, end = _rank_of_member(members, low, False), _rank_of_member(members, high, True)
    else:
        start, stop = call.integer(0), call.integer(1)
        members = collection(call, source, TYPE_ZSET)
        first, end = 0, members.count
        options.offset = max(start + end, 0) if start < 0 else start
        options.limit = max((stop + end if stop < 0 else stop) - options.offset + 1, 0)
    size = end - first - options.offset
    if options.offset < 0 or size <= 0:
        return members, 0, 0
    if options.limit >= 0:
        size = min(size, options.limit)
    first = end - options.offset - size if reverse else first + options.offset
    return members, first, first + size


def _has_two_scores(members: Collection) -> bool:
    """Then its members are in no lexicographic order, and after any change such a range may be quite another."""
    return members.count > 0 and members.rank_of_score(members.at(0).score, True) < members.count


def visits_zrange(call: Call) -> int:
    try:
        options = _options(call)
        most = options.limit
        if not options.flags & _BY_VALUE and (call.integer(0) < 0) == (call.integer(1) < 0):
            most = max(call.integer(1) - call.integer(0) + 1, 0)
        if 0 <= most <= ZRANGE_SHORT:
            return most
        if not options.flags & _BY_VALUE and call.integer(0) < 0 <= call.integer(1):
            return min(-call.integer(0), call.integer(1) + 1, INTEGER_MAX)  # it grows when members are removed
        members, first, end = _find(call, options)
    except Refused:
        return 0
    return members.count if options.flags & ZSET_BY_LEX and _has_two_scores(members) else end - first


def run_zcount(call: Call) -> bytes:
    _, first, end = _find(call, _options(call))
    return integer(end - first)


def run_zrange(call: Call) -> bytes:
    options = _options(call)
    members, first, end = _find(call, options)
    afford_range(call, members, first, end, options.with_scores, False)
    records = members.slice(first, end)[:: -1 if options.flags & ZSET_REVERSE else 1]
    return members_reply(call, records, options.with_scores, call.resp == 3)


def run_zrangestore(call: Call) -> bytes:
    members, first, end = _find(call, _options(call))
    afford_range(call, members, first, end, False, True)
    result = Collection(TYPE_ZSET)
    for record in members.slice(first, end):
        result.put_score(record.member, record.score)
    return store_result(call, 0, result, EVENT_ZRANGESTORE, 1)


def run_zremrange(call: Call) -> bytes:
    members, first, end = _find(call, _options(call))
    if first < end:
        changed = end - first if call.all.level < LEVEL_BACKLOGS else min(end - first, CHANGED_MAX)
        call.afford(end - first if changed < end - first else 0, changed, 0)
        members.remove(first, end)
        by_value = EVENT_ZREMRANGEBYSCORE if call.flags & ZSET_BY_SCORE else EVENT_ZREMRANGEBYLEX
        commit(call, members, by_value if call.flags & _BY_VALUE else EVENT_ZREMRANGEBYRANK)
        call.changed(end - first)
    return integer(end - first)
