"""XPENDING and XINFO."""

from typing import NamedTuple

from ...codec import streams_records as records
from ...codec.collection import Collection
from ...codec.reply import array, bulk, integer, null_array, pairs
from ...codec.streams_records import Group
from ...spec.collections import TREE_EXTRA, TYPE_STREAM
from ...spec.errors import ERR_SYNTAX
from ...spec.levels import LEVEL_XNACK
from ...spec.operations import VISITED_MAX
from ...spec.types import streams as spec
from .call import Call
from .collections import collection
from .request import Encoded, Refused, Request
from .streams_args import afforded_bytes, edge_id, entry_replies, id_reply, limited, naming
from .streams_groups import is_claimable, named_group, subcommand, subcommand_group, visible_consumer, visible_consumers
from .streams_lag import Extent, extent_of

_ROW = spec.STREAM_ROW_VISITS
_XINFO = {  # the opcode and the arity
    b"STREAM": (spec.OP_XINFO_STREAM, -3), b"GROUPS": (spec.OP_XINFO_GROUPS, 3),
    b"CONSUMERS": (spec.OP_XINFO_CONSUMERS, 4),
}  # fmt: skip


def _bytes_of(c: Collection, ranks: range) -> int:
    return c.ordered_bytes(TREE_EXTRA, ranks.start, ranks.stop) if ranks else 0


def _afford_rows(call: Call, c: Collection, ranks: range) -> None:
    call.afford_read(_ROW * len(ranks), _bytes_of(c, ranks))


def _since(call: Call, time_ms: int) -> bytes:
    return integer(call.time_ms - min(max(time_ms, 0), call.time_ms))


def _map(call: Call, fields: dict[str, bytes]) -> bytes:
    return pairs([half for name, value in fields.items() for half in (bulk(name.encode()), value)], call.resp)


# --- XPENDING
class _Filter(NamedTuple):
    idle_ms: int
    low: int
    high: int
    rows: int  # at most
    consumer: bytes | None


def encode_xpending(request: Request) -> Encoded:
    return request.keyed(spec.OP_XPENDING if len(request.args) == 3 else spec.OP_XPENDING_RANGE, 0, 0, 1, 1)


def visits_xpending(call: Call) -> int:
    c, group = named_group(call)
    return _ROW * (1 + len(records.consumers(c, group.number)))


def run_xpending(call: Call) -> bytes:
    c, group = named_group(call)
    ranks, consumers = records.pendings(c, group.number), visible_consumers(call, c, group.number)
    if not ranks:
        return array([integer(0), call.null, call.null, null_array(call.resp)])
    _afford_rows(call, c, consumers)
    owners = []
    for rank in consumers:
        name, consumer = records.consumer_at(c, rank)
        if owned := records.pendings(c, group.number, consumer.number):
            owners.append(array([bulk(name), bulk(b"%d" % len(owned))]))
    ends = [id_reply(records.pending_id(c, rank)) for rank in (ranks[0], ranks[-1])]
    return array([integer(len(ranks)), *ends, array(owners)])


def _filter(call: Call) -> _Filter:
    words, idle_ms, at = call.words, 0, 1
    if not 4 <= len(words) <= 7:
        raise Refused(ERR_SYNTAX)
    if call.word_is(1, b"IDLE"):
        idle_ms, at = call.integer(2), 3
        if len(words) < 6:
            raise Refused(ERR_SYNTAX)
    rows = max(call.integer(at + 2), 0)
    low, high = edge_id(words[at], False), edge_id(words[at + 1], True)
    return _Filter(idle_ms, low, high, rows, words[at + 3] if at + 3 < len(words) else None)


def _candidates(call: Call, c: Collection, group: Group, wanted: _Filter) -> range:
    consumer = None if wanted.consumer is None else visible_consumer(call, c, group.number, wanted.consumer)
    if not wanted.rows or (wanted.consumer is not None and consumer is None):
        return range(0)
    ranks = records.pendings(c, group.number, consumer.number if consumer else 0, wanted.low, wanted.high)
    return ranks if wanted.idle_ms > 0 else ranks[: wanted.rows]


def _idle_of(call: Call, name: bytes, pending: records.Pending) -> bytes:
    is_released = not name and not pending.delivered_ms and call.all.level >= LEVEL_XNACK
    return integer(-1) if is_released else _since(call, pending.delivered_ms)


def visits_xpending_range(call: Call) -> int:
    wanted = _filter(call)
    if wanted.idle_ms <= 0 and wanted.rows <= spec.STREAM_FEW:
        return _ROW * wanted.rows
    return _ROW * len(_candidates(call, *named_group(call), wanted))


def run_xpending_range(call: Call) -> bytes:
    wanted = _filter(call)
    c, group = named_group(call)
    found, visited, size = [], 0, 0
    for rank in _candidates(call, c, group, wanted):
        id, pending = records.pending_at(c, rank, group.number)
        visited += _ROW
        if is_claimable(call, pending, wanted.idle_ms):
            name = records.consumer_name(c, group.number, pending.consumer)
            found.append((id, name, pending))
            size += len(name)
        if len(found) == wanted.rows or visited > VISITED_MAX:
            break
    call.afford(visited, 0, size)
    return array([
        array([id_reply(id), bulk(name), _idle_of(call, name, pending), integer(pending.deliveries)])
        for id, name, pending in found
    ])  # fmt: skip


# --- XINFO
def encode_xinfo(request: Request) -> Encoded:
    return subcommand(request, _XINFO)


def _existing(call: Call) -> Collection:
    c = collection(call, 0, TYPE_STREAM)
    if not c.exists:
        raise Refused(spec.ERR_STREAM_MISSING)
    return c


def visits_xinfo_consumers(call: Call) -> int:
    c, group = subcommand_group(call, spec.ERR_STREAM_MISSING)
    return _ROW * len(records.consumers(c, group.number))


def run_xinfo_consumers(call: Call) -> bytes:
    c, group = subcommand_group(call, spec.ERR_STREAM_MISSING)
    ranks = visible_consumers(call, c, group.number)
    _afford_rows(call, c, ranks)
    return array([
        _map(call, {
            "name": bulk(name), "pending": integer(len(records.pendings(c, group.number, consumer.number))),
            "idle": _since(call, consumer.seen_ms),
            "inactive": integer(-1) if consumer.active_ms < 0 else _since(call, consumer.active_ms),
        })
        for name, consumer in (records.consumer_at(c, rank) for rank in ranks)
    ])  # fmt: skip


def _progress(call: Call, extent: Extent, group: Group) -> dict[str, bytes]:
    lag = extent.lag(group)
    return {
        "last-delivered-id": id_reply(group.last), "entries-read": call.null if group.read < 0 else integer(group.read),
        "lag": call.null if lag is None else integer(lag),
    }  # fmt: skip


def visits_xinfo_groups(call: Call) -> int:
    return _ROW * len(records.groups(_existing(call)))


def run_xinfo_groups(call: Call) -> bytes:
    c = _existing(call)
    ranks, extent = records.groups(c), extent_of(c)
    _afford_rows(call, c, ranks)
    return array([
        _map(call, {
            "name": bulk(name), "consumers": integer(len(visible_consumers(call, c, group.number))),
            "pending": integer(len(records.pendings(c, group.number))), **_progress(call, extent, group),
        })
        for name, group in (records.group_at(c, rank) for rank in ranks)
    ])  # fmt: skip


def _full_count(call: Call) -> int:
    # COUNT of FULL, where 0 is no limit; -1 without FULL.
    if len(call.words) == 1:
        return -1
    has_count = len(call.words) == 4 and call.word_is(2, b"COUNT")
    if not call.word_is(1, b"FULL") or (len(call.words) > 2 and not has_count):
        raise naming(spec.ERR_XINFO_SYNTAX, call.words[0])
    count = call.integer(3) if has_count else -1
    return spec.STREAM_SHOWN if count < 0 else count


def _weigh_full(c: Collection, count: int) -> tuple[int, int]:
    # The visits and the bytes of FULL. It stops when the visits are too many.
    shown, groups = limited(range(c.count), count), records.groups(c)
    visited, size = len(shown) + _ROW * len(groups), afforded_bytes(c, shown) + _bytes_of(c, groups)
    for at in groups:
        if visited > VISITED_MAX:
            break
        group = records.group_at(c, at)[1].number
        consumers, pendings = records.consumers(c, group), records.pendings(c, group)
        owned = min(len(pendings), len(consumers) * min(count, VISITED_MAX)) if count else len(pendings)
        pendings = limited(pendings, count)
        visited, size = visited + _ROW * (len(consumers) + len(pendings) + owned), size + _bytes_of(c, consumers)
        for rank in pendings if visited <= VISITED_MAX else ():
            size += len(records.consumer_name(c, group, records.pending_at(c, rank, group)[1].consumer))
    return visited, size


def _pending_fields(call: Call, c: Collection, group: int, consumer: int, count: int) -> dict[str, bytes]:
    ranks, rows = records.pendings(c, group, consumer), []
    for rank in limited(ranks, count):
        id, pending = records.pending_at(c, rank, group)
        owner = [] if consumer else [bulk(records.consumer_name(c, group, pending.consumer))]
        delivered = integer(call.to_wall(pending.delivered_ms))
        rows.append(array([id_reply(id), *owner, delivered, integer(pending.deliveries)]))
    return {"pel-count": integer(len(ranks)), "pending": array(rows)}


def _full_group(call: Call, c: Collection, rank: int, extent: Extent, count: int) -> bytes:
    group_name, group = records.group_at(c, rank)
    consumers = [
        _map(call, {
            "name": bulk(name), "seen-time": integer(call.to_wall(consumer.seen_ms)),
            "active-time": integer(call.to_wall(consumer.active_ms)),
            **_pending_fields(call, c, group.number, consumer.number, count),
        })
        for name, consumer in (records.consumer_at(c, at) for at in visible_consumers(call, c, group.number))
    ]  # fmt: skip
    return _map(call, {
        "name": bulk(group_name), **_progress(call, extent, group), **_pending_fields(call, c, group.number, 0, count),
        "consumers": array(consumers),
    })  # fmt: skip


def visits_xinfo_stream(call: Call) -> int:
    count = _full_count(call)
    return 3 * _ROW + (0 if count < 0 else _weigh_full(_existing(call), count)[0])  # the first for its own fields


def run_xinfo_stream(call: Call) -> bytes:
    c = _existing(call)
    count, extent, groups = _full_count(call), extent_of(c), records.groups(c)
    nodes = -(-c.count // spec.STREAM_NODE_ENTRIES)
    fields = {
        "length": integer(c.count), "radix-tree-keys": integer(nodes), "radix-tree-nodes": integer(nodes + 1),
        "last-generated-id": id_reply(extent.head.last), "max-deleted-entry-id": id_reply(extent.head.max_deleted),
        "entries-added": integer(extent.head.added), "recorded-first-entry-id": id_reply(extent.first),
    }  # fmt: skip
    if count < 0:
        fields["groups"] = integer(len(groups))
        for name, rank in ("first-entry", 0), ("last-entry", c.count - 1):
            fields[name] = entry_replies(c, range(rank, rank + 1))[0] if c.count else call.null
    else:
        visited, size = _weigh_full(c, count)
        call.afford(visited, 0, size)
        fields["entries"] = array(entry_replies(c, limited(range(c.count), count)))
        fields["groups"] = array([_full_group(call, c, rank, extent, count) for rank in groups])
    return _map(call, fields)
