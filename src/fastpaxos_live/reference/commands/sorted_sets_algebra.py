"""Sorted sets: union, intersection and difference. A plain set counts as one whose scores are 1."""

import math
import operator
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from ...codec.collection import Collection
from ...codec.integer import INTEGER_MAX
from ...codec.reply import integer
from ...spec.collections import TYPE_SET, TYPE_ZSET
from ...spec.errors import ERR_SYNTAX
from ...spec.events import EVENT_ZDIFFSTORE, EVENT_ZINTERSTORE, EVENT_ZUNIONSTORE
from ...spec.levels import LEVEL_AGGREGATE_COUNT
from ...spec.operations import CHANGED_MAX, LOOKUP_VISITS, REPLY_BYTES_MAX, SCORE_VISITS, VISITED_MAX
from ...spec.types.sorted_sets import (
    ERR_ZSET_LIMIT,
    ERR_ZSET_WEIGHT,
    OP_ZCOMBINE,
    OP_ZCOMBINESTORE,
    OP_ZINTERCARD,
    ZSET_DIFF,
    ZSET_INTER,
)
from .call import Call
from .collections import collection, type_at
from .options import Options
from .request import Encoded, Refused, Request, option_of
from .sorted_sets import members_reply, store_result, word_score

_AGGREGATES: dict[bytes, Callable[[float, float], float]] = {b"SUM": operator.add, b"MIN": min, b"MAX": max}


def _number(score: float) -> float:
    return 0.0 if math.isnan(score) else score


@dataclass
class _Source:
    members: Collection
    weight: float = 1.0
    _counts: bool = False  # each of its scores is 1, as in a plain set

    def __iter__(self) -> Iterator[tuple[bytes, float]]:
        """Yield the members with their weighted scores, in the order of their hashes."""
        is_plain = self._counts or self.members.type == TYPE_SET
        for _, record in self.members.scan(0):
            yield record.member, _number(self.weight * (1.0 if is_plain else record.score))

    def score_of(self, member: bytes) -> float | None:
        """Return the weighted score, which may be NaN, or None."""
        if self.members.type == TYPE_SET:
            return None if self.members.get(member) is None else self.weight
        found = self.members.score_of(member)
        return None if found is None else self.weight * (1.0 if self._counts else found)


class _Combination:
    """The sources and options of a request, and its work so far. The result is detached, so it may end at a limit."""

    def __init__(self, call: Call) -> None:
        self.call = call
        self.stores = call.opcode == OP_ZCOMBINESTORE
        self.sources = [
            _Source(collection(call, at, TYPE_SET if type_at(call, at) == TYPE_SET else TYPE_ZSET))
            for at in range(self.stores, len(call.keys))
        ]
        self.aggregate = _AGGREGATES[b"SUM"]
        self.with_scores = self._counts = False
        self.limit = self.visited = self.changed = self.size = 0
        options = Options(call.words, 1)  # after numkeys
        while options.left:
            self._read_option(options)
        for source in self.sources:
            source._counts = self._counts
        if not call.flags & ZSET_DIFF:
            self.sources.sort(key=lambda source: source.members.count)  # Redis adds in this order, which rounding shows

    def _read_option(self, options: Options) -> None:
        call = self.call
        weighs = call.opcode != OP_ZINTERCARD and not call.flags & ZSET_DIFF
        if weighs and options.take(b"WEIGHTS", len(self.sources)):
            for source in self.sources:
                source.weight = word_score(call, options.skip(), ERR_ZSET_WEIGHT)
        elif weighs and options.take(b"AGGREGATE", 1):
            self._counts = call.all.level >= LEVEL_AGGREGATE_COUNT and options.take(b"COUNT")
            if (name := b"SUM" if self._counts else option_of(options.text())) not in _AGGREGATES:
                raise Refused(ERR_SYNTAX)
            self.aggregate = _AGGREGATES[name]
        elif call.opcode == OP_ZCOMBINE and options.take(b"WITHSCORES"):
            self.with_scores = True
        elif call.opcode == OP_ZINTERCARD and options.take(b"LIMIT", 1):
            self.limit = options.integer(ERR_ZSET_LIMIT, 0)
        else:
            raise Refused(ERR_SYNTAX)

    def _spend(self, visited: int, changed: int, size: int) -> None:
        self.visited += visited
        self.changed += changed
        self.size += size
        if self.visited > VISITED_MAX or self.changed > CHANGED_MAX or self.size > REPLY_BYTES_MAX:
            self.call.afford(self.visited, self.changed, self.size)

    def _spend_puts(self, count: int, size: int = 0) -> None:
        self._spend(count * (SCORE_VISITS if self.with_scores else LOOKUP_VISITS), count, size)

    def _put(self, result: Collection, member: bytes, score: float) -> None:
        self._spend_puts(1)
        self._store(result, member, score)

    def _store(self, result: Collection, member: bytes, score: float) -> None:
        result.put_score(member, score + 0.0 if self.stores else score)  # no key gets a -0

    def _look_up(self, source: _Source, member: bytes) -> float | None:
        self._spend(LOOKUP_VISITS, 0, len(member))
        return source.score_of(member)

    def common(self) -> Iterator[tuple[bytes, float]]:
        """Yield the members of the intersection with their scores."""
        smallest, *others = self.sources
        for member, score in smallest:
            self._spend(1, 0, len(member))
            for source in others:
                other = self._look_up(source, member)
                if other is None:
                    break
                score = _number(self.aggregate(score, other))
            else:
                yield member, score

    def intersect(self, result: Collection) -> None:
        """Fill the result with the intersection."""
        for member, score in self.common():
            self._put(result, member, score)

    def unite(self, result: Collection) -> None:
        """Fill the result with the union."""
        every = [source.members for source in self.sources]
        self._spend_puts(sum(one.count for one in every), sum(one.bytes_of(0, one.count) for one in every))
        for source in self.sources:
            for member, score in source:
                old = result.score_of(member)
                self._store(result, member, score if old is None else _number(self.aggregate(old, score)))

    def subtract(self, result: Collection) -> None:
        """Fill the result with the difference. Large sources are searched, and small ones removed from the result."""
        first, *others = self.sources
        large = [source for source in others if 2 * source.members.count >= first.members.count]
        for member, score in first:
            self._spend(1, 0, len(member))
            if all(self._look_up(source, member) is None for source in large):
                self._put(result, member, score)
        for source in sorted(others, key=lambda source: source.members.count):
            if 2 * source.members.count < first.members.count:
                for member, _ in source:
                    self._spend(LOOKUP_VISITS, result.delete(member), len(member))


def encode_zcombine(request: Request) -> Encoded:
    row = request.row
    stores = int(row.opcode == OP_ZCOMBINESTORE)
    keys = request.integer(1 + stores)
    if keys < 1:
        raise Refused(b"at least 1 input key is needed for '%b' command" % request.args[0].lower())
    if keys > len(request.args) - 2 - stores:
        raise Refused(ERR_SYNTAX)
    return request.keyed(row.opcode, row.flags, 0, 2 + stores, keys, stores)


def visits_zcombine(call: Call) -> int:
    try:
        counts = [source.members.count for source in _Combination(call).sources]
    except Refused:
        return INTEGER_MAX  # a key of the wrong type may be gone by then
    if call.flags & ZSET_DIFF:
        return min(sum(counts[0] if 2 * count >= counts[0] else count for count in counts), VISITED_MAX)
    return min(counts[0] * len(counts) if call.flags & ZSET_INTER else sum(counts), VISITED_MAX)


def run_zcombine(call: Call) -> bytes:
    combination = _Combination(call)
    result = Collection(TYPE_ZSET)
    if call.flags & ZSET_DIFF:
        combination.subtract(result)
        event = EVENT_ZDIFFSTORE
    elif call.flags & ZSET_INTER:
        combination.intersect(result)
        event = EVENT_ZINTERSTORE
    else:
        combination.unite(result)
        event = EVENT_ZUNIONSTORE
    call.afford(combination.visited, combination.changed, combination.size)
    if combination.stores:
        return store_result(call, 0, result, event, 1)
    return members_reply(call, result.slice(0, result.count), combination.with_scores, call.resp == 3)


def run_zintercard(call: Call) -> bytes:
    combination = _Combination(call)
    count = 0
    for _ in combination.common():
        count += 1
        if count == combination.limit:
            break
    call.afford(combination.visited, 0, combination.size)
    return integer(count)
