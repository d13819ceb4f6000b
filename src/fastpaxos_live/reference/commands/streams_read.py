"""XREAD and XREADGROUP. The last words are the IDs, one for each key."""

from typing import NamedTuple

from ...codec import streams_records as records
from ...codec.collection import Collection
from ...codec.integer import INTEGER_MAX, parse_integer
from ...codec.reply import array, bulk, integer, null_array, pairs
from ...codec.streams_records import ID_MAX, Consumer, Group, Pending
from ...spec.collections import TYPE_STREAM
from ...spec.errors import ERR_SYNTAX
from ...spec.events import EVENT_XGROUP_CREATECONSUMER, EVENT_XREADGROUP
from ...spec.levels import LEVEL_BACKLOGS, LEVEL_PAGES, LEVEL_REDIS_7_4
from ...spec.operations import CHANGED_MAX, FLAG_BLOCKS, REPLY_BYTES_MAX, VISITED_MAX
from ...spec.types import streams as spec
from ...spec.types.blocking import TRY_FIRST
from .blocking import is_woken, nothing
from .call import Call
from .collections import collection, commit, type_at
from .options import Options
from .request import Encoded, Refused, Request
from .streams_args import (
    entry_bytes,
    entry_replies,
    entry_reply,
    exact_bytes,
    id_reply,
    id_text,
    limited,
    naming,
    one_more,
    strict_id,
)
from .streams_groups import attend, visible_consumer
from .streams_idle import find_idle, reclaim, searched
from .streams_lag import extent_of


class _Options(NamedTuple):
    most: int = 0  # COUNT, for each stream; not positive: no limit
    group: bytes = b""
    consumer: bytes = b""
    tracks: bool = True  # no NOACK
    idle_ms: int = -1  # of CLAIM; -1: none


class _Part(NamedTuple):
    """What a read takes from one stream."""

    ranks: range = range(0)  # of entries, or of the consumer's pending ones
    size: int = 0  # their bytes
    is_history: bool = False  # the ranks are of pending entries
    is_cut: bool = False  # this or an earlier part has left some for the next request
    claims: tuple[int, ...] = ()  # the IDs of idle entries, which come before the ranks; `size` has them, too
    looks: int = 0  # pending entries that are searched for these

    @property
    def taken(self) -> int:
        """The number of entries."""
        return len(self.claims) + len(self.ranks)


def encode_xread(request: Request) -> Encoded:
    options, is_group = Options(request.args, 1), request.row.opcode == spec.OP_XREADGROUP
    opcode, flags, timeout, has_group = request.row.opcode, 0, 0, False
    while not options.take(b"STREAMS", 1):
        if options.take(b"BLOCK", 1):
            flags, timeout = FLAG_BLOCKS, request.timeout(options.skip(), 1)
        elif options.take(b"COUNT", 1):
            options.integer()
        elif options.take(b"NOACK"):
            if not is_group:
                raise Refused(spec.ERR_XREAD_NOACK)
        elif options.take(b"CLAIM", 1):
            if not is_group:
                raise Refused(spec.ERR_XREAD_CLAIM)
            if options.integer(spec.ERR_XREADGROUP_IDLE) < 0:
                raise Refused(spec.ERR_XREADGROUP_NEGATIVE)
            opcode = spec.OP_XREADGROUP_CLAIM
        elif options.take(b"GROUP", 2):
            if not is_group:
                raise Refused(spec.ERR_XREAD_GROUP)
            has_group = True
            options.skip(2)
        else:
            raise Refused(ERR_SYNTAX)
    if options.left % 2:
        raise Refused(spec.ERR_XREADGROUP_UNBALANCED if is_group else spec.ERR_XREAD_UNBALANCED)
    if is_group and not has_group:
        raise Refused(spec.ERR_XREADGROUP_OPTION)
    return request.keyed(opcode, flags, timeout, options.at, options.left // 2)


def read_options(call: Call) -> _Options:
    # The encoder has checked them.
    found, options = _Options(), Options(call.words, 0)
    while options.left > 1 + len(call.keys):  # STREAMS and the IDs
        if options.take(b"NOACK"):
            found = found._replace(tracks=False)
        elif options.take(b"COUNT", 1):
            found = found._replace(most=parse_integer(options.text()) or 0)
        elif options.take(b"GROUP", 2):
            found = found._replace(group=options.text(), consumer=options.text())
        elif call.opcode == spec.OP_XREADGROUP_CLAIM and options.take(b"CLAIM", 1):
            found = found._replace(idle_ms=max(parse_integer(options.text()) or 0, 0))
        else:
            options.skip(2)  # BLOCK
    return found


def xread_group(call: Call) -> bytes:
    """Return the name of the group of an XREADGROUP."""
    return read_options(call).group


def stream_unread(c: Collection, name: bytes) -> int:
    """Return how many entries a group has yet to deliver, or -1 if there is no such group."""
    group = records.group_of(c, name)
    return -1 if group is None else len(records.entries_after(c, group.last))


def _id_word(call: Call, at: int) -> int:
    return len(call.words) - len(call.keys) + at


def _wants_newest(call: Call, at: int) -> bool:
    return call.all.level >= LEVEL_REDIS_7_4 and call.word_is(_id_word(call, at), b"+")


def _has_lost(call: Call) -> bool:
    # Whether a missing stream or group is one that a waiter has lost. In Redis 7.4, XREADGROUP fails as a new one does.
    return is_woken(call) and (call.opcode == spec.OP_XREAD or call.all.level < LEVEL_REDIS_7_4)


def _after(call: Call, at: int, c: Collection) -> int:
    # The ID after which it reads a stream; ID_MAX for the new entries of a group.
    word, is_group = _id_word(call, at), call.opcode != spec.OP_XREAD
    if call.word_is(word, b"$"):
        if is_group:
            raise Refused(spec.ERR_XREADGROUP_LAST)
        return records.head_of(c).last
    if _wants_newest(call, at):
        if is_group:
            raise Refused(spec.ERR_XREADGROUP_NEWEST)
        return records.id_at(c, c.count - 2)
    if call.word_is(word, b">"):
        if not is_group:
            raise Refused(spec.ERR_XREAD_NEW)
        return ID_MAX
    return strict_id(call.words[word])


def _stream(call: Call, at: int) -> Collection:
    if _has_lost(call) and type_at(call, at) != TYPE_STREAM:
        if call.opcode != spec.OP_XREAD:
            raise Refused(spec.ERR_XREADGROUP_KEY_GONE)
        return Collection(TYPE_STREAM)
    return collection(call, at, TYPE_STREAM)


def _group(call: Call, at: int, c: Collection, options: _Options) -> Group:
    group = records.group_of(c, options.group)
    if group is None:
        raise Refused(spec.ERR_XREADGROUP_GONE) if _has_lost(call) else naming(
            spec.ERR_XREADGROUP_MISSING, call.keys[at], options.group)
    return group


def _part(call: Call, at: int, options: _Options) -> _Part:
    c = _stream(call, at)
    group = _group(call, at, c, options) if call.opcode != spec.OP_XREAD else None
    after = _after(call, at, c)
    if group is None or after == ID_MAX:
        ranks = limited(records.entries_after(c, group.last if group else after), options.most)
        return _Part(ranks, entry_bytes(c, ranks))
    consumer = visible_consumer(call, c, group.number, options.consumer)
    ranks = records.pendings(c, group.number, consumer.number, after + 1) if consumer else range(0)
    return _Part(limited(ranks, options.most), 0, True)


def _weighed(call: Call, at: int, options: _Options, taken: int, size: int, is_cut: bool) -> _Part:
    # With the bytes of pending entries, too, unless these and `taken` others are too many anyway.
    part = _part(call, at, options)
    if options.idle_ms < 0 or part.is_history:
        return _weigh_ranks(call, at, options, part, taken, size, is_cut)
    c = _stream(call, at)
    group = _group(call, at, c, options).number
    most = min(options.most if options.most > 0 else INTEGER_MAX, spec.STREAM_CLAIMS_MAX)
    most = 0 if is_cut else min(most, max(CHANGED_MAX // 2 - taken, 0))
    room = REPLY_BYTES_MAX - size - spec.STREAM_FRAMING_BYTES * (taken + most)
    ids, used = find_idle(call, c, group, options.idle_ms, most, room)
    ranks = part.ranks[: options.most - len(ids)] if options.most > 0 else part.ranks
    part = _weigh_ranks(call, at, options, _Part(ranks, entry_bytes(c, ranks)), taken + len(ids), size + used, is_cut)
    return part._replace(size=part.size + used, claims=tuple(ids), looks=len(searched(c, group, len(call.keys))))


def _weigh_ranks(call: Call, at: int, options: _Options, part: _Part, taken: int, size: int, is_cut: bool) -> _Part:
    c, is_group = _stream(call, at), call.opcode != spec.OP_XREAD
    # Nothing follows a cut, so that the entries that are looked up stay within a few times the limit.
    most = 0 if is_cut else (CHANGED_MAX // 2 if is_group else VISITED_MAX) - taken
    if not (is_group and options.most <= 0 and call.all.level >= LEVEL_BACKLOGS):
        if not part.is_history and len(part.ranks) <= most:
            part = part._replace(size=exact_bytes(c, part.ranks))
        if part.is_history and not is_cut and taken + len(part.ranks) <= CHANGED_MAX:
            part = part._replace(size=_bytes_of(c, part.ranks, True))
        if call.all.level < LEVEL_PAGES or len(part.ranks) <= most and size + part.size <= REPLY_BYTES_MAX:
            return part._replace(is_cut=is_cut)
    part = _fitted(c, part, most, max(REPLY_BYTES_MAX - size - spec.STREAM_FRAMING_BYTES * taken, 0))
    return part._replace(is_cut=is_cut or part.is_cut)


def _fitted(c: Collection, part: _Part, most: int, room: int) -> _Part:
    # A backlog comes in several replies: a refusal would leave it there for ever.
    ranks = part.ranks[:most]
    while (size := _bytes_of(c, ranks, part.is_history)) + spec.STREAM_FRAMING_BYTES * len(ranks) > room:
        ranks = ranks[: len(ranks) // 2]
    is_cut = len(ranks) < len(part.ranks)
    return _Part(ranks, size, part.is_history and (bool(ranks) or not is_cut), is_cut)  # an empty history is finished


def _bytes_of(c: Collection, ranks: range, is_history: bool) -> int:
    if is_history:
        return sum(len(records.entry(c, records.pending_id(c, rank)) or b"") for rank in ranks)
    return exact_bytes(c, ranks)


def _looks(call: Call, at: int, options: _Options) -> int:
    try:
        c = _stream(call, at)
        return len(searched(c, _group(call, at, c, options).number, len(call.keys)))
    except Refused:
        return 0


def visits_xread(call: Call) -> int:
    options, keys = read_options(call), len(call.keys)
    if len(call.words) <= keys:
        return 0
    visits = keys + 2 * sum(_looks(call, at, options) for at in range(keys) if options.idle_ms >= 0)  # and claims
    if 0 < options.most <= spec.STREAM_FEW:
        return visits + keys * options.most
    try:
        return visits + sum(len(_part(call, at, options).ranks) for at in range(keys))
    except Refused:  # an earlier part of a transaction may remove the cause
        return INTEGER_MAX


def _deliver(call: Call, c: Collection, group: Group, consumer: Consumer, ranks: range, options: _Options) -> None:
    extent = extent_of(c)
    for rank in ranks:
        extent.advance(group, records.id_at(c, rank))
        if options.tracks:
            records.put_pending(c, group.number, group.last, Pending(consumer.number, call.time_ms, 1))
            consumer.active_ms = call.time_ms
    records.put_group(c, options.group, group)


def _deliver_again(call: Call, c: Collection, group: Group, rank: int) -> bytes:
    id, pending = records.pending_at(c, rank, group.number)
    fields = records.entry(c, id)
    if fields is not None:
        records.put_pending(c, group.number, id, Pending(pending.consumer, call.time_ms, one_more(pending.deliveries)))
    return entry_reply(id, null_array(call.resp) if fields is None else fields)


def _never_idle(c: Collection, ranks: range) -> list[bytes]:
    return [array([id_reply(id), fields, integer(0), integer(0)]) for id, fields in records.entries_at(c, ranks)]


def _serve_group(call: Call, at: int, part: _Part, options: _Options) -> list[bytes]:
    c, is_served = _stream(call, at), bool(part.taken) or part.is_history
    if not is_served and is_woken(call):  # a change would wake the other waiters, and theirs this one
        return []
    group = _group(call, at, c, options)
    consumer, is_new = attend(call, c, group, options.consumer)
    replies = [reclaim(call, c, group.number, consumer, id) for id in part.claims]
    if part.is_history:
        replies = [_deliver_again(call, c, group, rank) for rank in part.ranks]
    elif part.ranks:
        replies += entry_replies(c, part.ranks) if options.idle_ms < 0 else _never_idle(c, part.ranks)
        _deliver(call, c, group, consumer, part.ranks, options)
    records.put_consumer(c, group.number, options.consumer, consumer)
    commit(call, c, EVENT_XGROUP_CREATECONSUMER if is_new else EVENT_XREADGROUP)
    call.changed(is_served)
    return replies


def _nothing(call: Call) -> bytes:
    if call.opcode == spec.OP_XREAD and call.arg == -1 - TRY_FIRST:  # its next tries must not take `$` anew
        return b"?%b\r\n" % b" ".join(
            b"+" if _wants_newest(call, at) else id_text(_after(call, at, _stream(call, at)))
            for at in range(len(call.keys)))
    return nothing(call, null_array(call.resp))


def run_xread(call: Call) -> bytes:
    if len(call.words) <= len(call.keys):
        return ERR_SYNTAX
    options, is_group = read_options(call), call.opcode != spec.OP_XREAD
    if is_group:
        call.afford(0, 0, len(call.keys) * (len(options.group) + len(options.consumer)))
    part, taken, size, looks = _Part(), 0, 0, 0
    for at in range(len(call.keys)):
        part = _weighed(call, at, options, taken, size, part.is_cut)
        taken, size, looks = taken + part.taken, size + part.size, looks + part.looks
    call.afford(taken + looks, 2 * taken if is_group else 0, size)  # pending for the group and the consumer
    served, part, taken, size = [], _Part(), 0, 0
    for at, key in enumerate(call.keys):
        part = _weighed(call, at, options, taken, size, part.is_cut)
        taken, size = taken + part.taken, size + part.size
        if is_group and (2 * taken > CHANGED_MAX or size > REPLY_BYTES_MAX):  # a key named again has changed
            break
        replies = _serve_group(call, at, part, options) if is_group else entry_replies(_stream(call, at), part.ranks)
        if replies or part.is_history:
            served.append([bulk(key), array(replies)])
    if not served:
        return _nothing(call)
    return pairs([half for both in served for half in both], 3) if call.resp == 3 else array(list(map(array, served)))
