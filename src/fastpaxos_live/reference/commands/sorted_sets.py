"""Sorted sets: single members. Ranges, pops and combinations have their own files."""

import math
from collections.abc import Sequence

from ...codec.collection import Collection, Record
from ...codec.reply import array, bulk, integer, null_array
from ...codec.score import parse_score, score
from ...spec.collections import TYPE_NONE, TYPE_ZSET
from ...spec.errors import ERR_REAL, ERR_SYNTAX
from ...spec.events import EVENT_ZADD, EVENT_ZINCR, EVENT_ZREM
from ...spec.limits import CHECKED_BYTES
from ...spec.operations import SCORE_VISITS
from ...spec.types.sorted_sets import (
    ERR_ZADD_GT_LT,
    ERR_ZADD_INCR,
    ERR_ZADD_NAN,
    ERR_ZADD_NX_XX,
    ZADD_CH,
    ZADD_GT,
    ZADD_INCR,
    ZADD_LT,
    ZADD_NX,
    ZADD_XX,
    ZRANGE_SHORT,
    ZSET_REVERSE,
)
from .call import Call
from .collections import collection, commit, store, type_at
from .request import Refused, option_of

_OPTIONS = {b"NX": ZADD_NX, b"XX": ZADD_XX, b"GT": ZADD_GT, b"LT": ZADD_LT, b"INCR": ZADD_INCR, b"CH": ZADD_CH}


def word_score(call: Call, at: int, error: bytes = ERR_REAL) -> float:
    """Return a word as a score. Raises Refused."""
    number = parse_score(call.words[at])
    if number is None:
        raise Refused(error)
    return number


def afford_range(call: Call, members: Collection, first: int, end: int, with_scores: bool, changes: bool) -> None:
    """Raise Refused unless a command may return a range of ranks, or copy or remove it. A short one has no bytes."""
    count = end - first
    is_long = count > ZRANGE_SHORT or count * members.longest > ZRANGE_SHORT * CHECKED_BYTES
    size = members.bytes_of(first, end) if is_long else 0
    visited = SCORE_VISITS * count if with_scores else count
    if changes:
        call.afford(visited, count, size)
    else:
        call.afford_read(visited, size)


def members_reply(call: Call, records: Sequence[Record], with_scores: bool, paired: bool) -> bytes:
    """Return members as an array. With scores each is an array of two if `paired`; otherwise they alternate."""
    if not with_scores:
        return array([bulk(record.member) for record in records])
    rows = [[bulk(record.member), score(record.score, call.resp, call.all.level)] for record in records]
    return array([array(row) for row in rows] if paired else [part for row in rows for part in row])


def store_result(call: Call, at: int, result: Collection, event: int, changes: int) -> bytes:
    """Give a key a new sorted set, and return the reply of a STORE form."""
    count = result.count
    call.changed(changes if count else int(type_at(call, at) != TYPE_NONE))
    store(call, at, result, event)
    return integer(count)


def add_options(call: Call, allowed: int) -> tuple[int, int]:
    """Return the options with which the words of ZADD or GEOADD begin, and their number."""
    options = at = 0
    while at < len(call.words) and (option := _OPTIONS.get(option_of(call.words[at]), 0) & allowed):
        options |= option
        at += 1
    return options, at


def add_members(call: Call, options: int, given: list[tuple[float, bytes]]) -> bytes:
    """Add scores and members as ZADD does."""
    members = collection(call, 0, TYPE_ZSET)
    added = updated = 0
    last = None
    for new, member in given:
        old = members.score_of(member)
        if options & (ZADD_XX if old is None else ZADD_NX):
            continue
        if old is not None:
            if options & ZADD_INCR:
                new += old
                if math.isnan(new):
                    raise Refused(ERR_ZADD_NAN)  # INCR has only one member, so nothing has changed
            if (options & ZADD_GT and new <= old) or (options & ZADD_LT and new >= old):
                continue
        last = new
        if new != old:
            members.put_score(member, new + 0.0)  # -0 becomes 0
            added += old is None
            updated += old is not None
    commit(call, members, EVENT_ZINCR if options & ZADD_INCR else EVENT_ZADD)
    call.changed(added + updated)
    if options & ZADD_INCR:
        return _score_or_null(call, last)
    return integer(added + updated if options & ZADD_CH else added)


def _score_or_null(call: Call, number: float | None) -> bytes:
    return call.null if number is None else score(number, call.resp, call.all.level)


def run_zadd(call: Call) -> bytes:
    options, first = add_options(call, sum(_OPTIONS.values()))
    options |= call.flags
    left = len(call.words) - first
    if left % 2 or not left:
        return ERR_SYNTAX
    if options & ZADD_NX and options & ZADD_XX:
        return ERR_ZADD_NX_XX
    if (options & (ZADD_NX | ZADD_GT | ZADD_LT)).bit_count() > 1:
        return ERR_ZADD_GT_LT
    if options & ZADD_INCR and left > 2:
        return ERR_ZADD_INCR
    given = [(word_score(call, at), call.words[at + 1]) for at in range(first, len(call.words), 2)]
    return add_members(call, options, given)


def run_zrem(call: Call) -> bytes:
    members = collection(call, 0, TYPE_ZSET)
    removed = sum(members.delete(member) for member in call.words)
    commit(call, members, EVENT_ZREM)
    call.changed(removed)
    return integer(removed)


def run_zcard(call: Call) -> bytes:
    return integer(collection(call, 0, TYPE_ZSET).count)


def run_zscore(call: Call) -> bytes:
    return _score_or_null(call, collection(call, 0, TYPE_ZSET).score_of(call.words[0]))


def run_zmscore(call: Call) -> bytes:
    members = collection(call, 0, TYPE_ZSET)
    return array([_score_or_null(call, members.score_of(member)) for member in call.words])


def run_zrank(call: Call) -> bytes:
    if len(call.words) > 2:
        name = b"zrevrank" if call.flags & ZSET_REVERSE else b"zrank"
        raise Refused(b"wrong number of arguments for '%b' command" % name)
    with_score = len(call.words) == 2
    if with_score and not call.word_is(1, b"WITHSCORE"):
        return ERR_SYNTAX
    members = collection(call, 0, TYPE_ZSET)
    found = members.score_of(call.words[0])
    if found is None:
        return null_array(call.resp) if with_score else call.null
    rank = members.rank(found, call.words[0])
    reply = integer(members.count - 1 - rank if call.flags & ZSET_REVERSE else rank)
    return array([reply, score(found, call.resp, call.all.level)]) if with_score else reply
