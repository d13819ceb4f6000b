"""The entries of streams: adding, trimming, deleting, and ranges. The files streams_* have the rest."""

from dataclasses import dataclass

from ...codec.collection import Collection
from ...codec.reply import OK, array, integer, null_array
from ...codec.streams_fields import stored
from ...codec.streams_records import (
    ID_MAX,
    SEQUENCES,
    Head,
    all_pendings,
    entries,
    groups,
    head_of,
    id_at,
    id_key,
    put_entry,
    put_head,
)
from ...spec.collections import TREE_MAIN, TYPE_STREAM
from ...spec.errors import ERR_SYNTAX
from ...spec.events import EVENT_XADD, EVENT_XDEL, EVENT_XSETID, EVENT_XTRIM
from ...spec.operations import CHANGED_MAX
from ...spec.types import streams as spec
from .call import Call
from .collections import collection, commit, report
from .encodings import LIMITS
from .options import Options
from .request import Encoded, Refused, Request, option_of
from .streams_args import afforded_bytes, edge_id, entry_replies, id_reply, limited, one_more, parse_id, strict_id
from .streams_refs import REFS, all_groups, release


@dataclass
class _Trim:
    """The options of XADD and XTRIM."""

    length: int | None = None  # MAXLEN
    low: int | None = None  # MINID
    is_rough: bool = False  # ~
    limit: int | None = None
    creates: bool = True  # no NOMKSTREAM
    end: int = 0  # the word after them
    refs: int = spec.REFS_UNSAID
    looks: int = 0  # with REFS_DELETE and REFS_ACKED: at so many entries, at most


def encode_trimming(request: Request) -> Encoded:
    opcode, options = request.row.opcode, Options(request.args, 2)
    while options.left:  # only far enough to choose the operation, which checks them
        if options.take(b"MAXLEN", 1) or options.take(b"MINID", 1):
            options.skip(2 if option_of(request.args[options.at]) in (b"~", b"=") else 1)
        elif options.take(b"LIMIT", 1):
            options.skip()
        elif any(map(options.take, REFS)):
            opcode = spec.OP_XADD_REFS if request.row.opcode == spec.OP_XADD else spec.OP_XTRIM_REFS
        elif request.row.opcode == spec.OP_XADD and (options.take(b"IDMP", 2) or options.take(b"IDMPAUTO", 1)):
            raise Refused(spec.ERR_XADD_IDEMPOTENT)
        elif not options.take(b"NOMKSTREAM"):
            break
    return request.keyed(opcode, 0, LIMITS.stream_entries, 1, 1)


def _threshold(call: Call, trim: _Trim) -> None:
    if trim.length is not None or trim.low is not None:
        raise Refused(spec.ERR_XTRIM_BOTH)
    is_length = call.word_is(trim.end, b"MAXLEN")
    trim.end += 1
    if trim.end + 1 < len(call.words):
        trim.is_rough = call.word_is(trim.end, b"~")
        trim.end += trim.is_rough or call.word_is(trim.end, b"=")
    if not is_length:
        trim.low = strict_id(call.words[trim.end])
        return
    trim.length = call.integer(trim.end)
    if trim.length < 0:
        raise Refused(spec.ERR_XTRIM_MAXLEN)


def _trim_options(call: Call, adds: bool) -> _Trim:
    trim, minds_refs = _Trim(), call.opcode in (spec.OP_XADD_REFS, spec.OP_XTRIM_REFS)
    while trim.end < len(call.words):
        has_value = trim.end + 1 < len(call.words)
        if has_value and (call.word_is(trim.end, b"MAXLEN") or call.word_is(trim.end, b"MINID")):
            _threshold(call, trim)
        elif has_value and call.word_is(trim.end, b"LIMIT"):
            trim.end += 1
            trim.limit = call.integer(trim.end)
            if trim.limit < 0:
                raise Refused(spec.ERR_XTRIM_LIMIT)
        elif adds and call.word_is(trim.end, b"NOMKSTREAM"):
            trim.creates = False
        elif minds_refs and not trim.refs and option_of(call.words[trim.end]) in REFS:
            trim.refs = REFS[option_of(call.words[trim.end])]
        elif adds:
            break
        else:
            raise Refused(ERR_SYNTAX)
        trim.end += 1
    return trim


def _check_trim(trim: _Trim, adds: bool) -> None:
    if trim.length is None and trim.low is None and (trim.limit or not adds):
        raise Refused(spec.ERR_XTRIM_LIMIT_ALONE if trim.limit else spec.ERR_XTRIM_NEITHER)
    if trim.limit is not None and not trim.is_rough:
        raise Refused(spec.ERR_XTRIM_LIMIT_EXACT)


def _within_limit(surplus: int, limit: int | None, setting: int) -> int:
    if limit is None:
        limit = (setting if setting > 0 else spec.STREAM_NODE_ENTRIES) * spec.STREAM_TRIM_NODES
        limit = min(limit, spec.STREAM_TRIM_MAX)
    return min(surplus, limit or surplus)


def _whole_nodes(c: Collection, surplus: int, setting: int, added: int) -> int:
    # How many of the surplus entries `~` removes. Nodes are counted from the first entry ever added, so they need no
    # record, and the oldest one may be partly gone.
    if surplus == c.count:
        return surplus
    node = max(spec.STREAM_NODE_BYTES * c.count // max(c.bytes_of(0, c.count), 1), 1)
    if setting > 0:
        node = min(node, setting)
    return max(surplus - (added - c.count + surplus) % node, 0)


def _surplus(call: Call, c: Collection, trim: _Trim, coming: bool) -> int:
    # `coming`: at most, after one more entry.
    surplus = 0
    if trim.length is not None:
        surplus = max(c.count + coming - trim.length, 0)
    elif trim.low is not None:
        surplus = entries(c, trim.low).start + coming
    return _within_limit(surplus, trim.limit, call.arg) if trim.is_rough else surplus


def _plan_looks(call: Call, c: Collection, trim: _Trim, adds: bool) -> int:
    # Sets `looks`, and returns the look-ups for them. A backlog goes in several requests, since a refusal would last.
    each = 1 + len(groups(c))
    trim.looks = _surplus(call, c, trim, adds)
    if trim.looks and trim.refs == spec.REFS_ACKED and each <= CHANGED_MAX:  # it passes over pending entries
        delivered = entries(c, 0, min((group.last for group in all_groups(c)), default=ID_MAX))
        trim.looks = min(trim.looks + len(all_pendings(c)), len(delivered) + adds)
    trim.looks = min(trim.looks, CHANGED_MAX // each)
    return min(max(trim.looks, 1) * each, CHANGED_MAX)


def visits_trim_refs(call: Call) -> int:
    adds = call.opcode == spec.OP_XADD_REFS
    trim = _trim_options(call, adds)
    return _plan_looks(call, collection(call, 0, TYPE_STREAM), trim, adds) if trim.refs > spec.REFS_KEEP else 0


def _trim_each(c: Collection, trim: _Trim, surplus: int) -> int:
    kept = removed = 0
    while kept + removed < trim.looks and removed < surplus and kept < c.count:
        id = id_at(c, kept)
        if trim.low is not None and id >= trim.low:
            break
        if release(c, id, trim.refs):
            removed += c.ordered_delete(TREE_MAIN, id_key(id))
        else:
            kept += 1
    return removed


def _trim(call: Call, c: Collection, trim: _Trim, head: Head) -> int:
    removed = _surplus(call, c, trim, False)
    if trim.refs > spec.REFS_KEEP:
        removed = _trim_each(c, trim, removed)
    elif removed and (removed := _whole_nodes(c, removed, call.arg, head.added) if trim.is_rough else removed):
        c.remove(0, removed)
    if removed:
        put_head(c, head)
    return removed


def _wanted_id(call: Call, at: int) -> tuple[int, int]:
    # The lowest and the highest ID that XADD may give its entry.
    if at == len(call.words) or call.word_is(at, b"*"):
        return call.wall_ms * SEQUENCES, ID_MAX
    text = call.words[at]
    if text.endswith(b"-*") and (low := parse_id(text[:-1] + b"0")) is not None:
        return low, low + SEQUENCES - 1
    return strict_id(text), strict_id(text)


def run_xadd(call: Call) -> bytes:
    trim = _trim_options(call, True)
    low, high = _wanted_id(call, trim.end)
    _check_trim(trim, True)
    fields = call.words[trim.end + 1 :]
    if not fields or len(fields) % 2:
        return spec.ERR_XADD_ARITY
    if not high:
        return spec.ERR_XADD_ZERO
    c = collection(call, 0, TYPE_STREAM)
    if not c.exists and not trim.creates:
        return call.null
    head = head_of(c)
    if head.last >= high:
        return spec.ERR_XADD_EXHAUSTED if head.last == ID_MAX else spec.ERR_XADD_SMALL
    if trim.refs > spec.REFS_KEEP:
        call.afford(0, _plan_looks(call, c, trim, True), 0)
    head.last, head.added = max(low, head.last + 1), one_more(head.added)
    put_entry(c, head.last, stored(c, fields, call.all.level))
    if not c.exists:
        put_head(c, head)
    trimmed = _trim(call, c, trim, head)
    commit(call, c, EVENT_XADD)
    if trimmed:
        report(call, 0, EVENT_XTRIM)
    call.changed()
    return id_reply(head.last)


def run_xtrim(call: Call) -> bytes:
    trim = _trim_options(call, False)
    _check_trim(trim, False)
    c = collection(call, 0, TYPE_STREAM)
    if trim.refs > spec.REFS_KEEP:
        call.afford(0, _plan_looks(call, c, trim, False), 0)
    trimmed = _trim(call, c, trim, head_of(c))
    commit(call, c, EVENT_XTRIM)
    call.changed(trimmed)
    return integer(trimmed)


def run_xdel(call: Call) -> bytes:
    c = collection(call, 0, TYPE_STREAM)
    ids = [strict_id(word) for word in call.words] if c.exists else []
    call.afford(0, len(ids), 0)
    head = head_of(c)
    deleted = [id for id in ids if c.ordered_delete(TREE_MAIN, id_key(id))]
    if deleted:
        head.max_deleted = max(head.max_deleted, *deleted)
        put_head(c, head)
        commit(call, c, EVENT_XDEL)
        call.changed(len(deleted))
    return integer(len(deleted))


def run_xsetid(call: Call) -> bytes:
    last, added, max_deleted = strict_id(call.words[0]), -1, 0
    options = Options(call.words, 1)
    while options.left:
        if options.take(b"ENTRIESADDED", 1):
            if (added := options.integer()) < 0:
                return spec.ERR_XSETID_ADDED
        elif options.take(b"MAXDELETEDID", 1):
            if (max_deleted := strict_id(options.text())) > last:
                return spec.ERR_XSETID_GIVEN
        else:
            return ERR_SYNTAX
    c = collection(call, 0, TYPE_STREAM)
    if not c.exists:
        return spec.ERR_STREAM_MISSING
    head = head_of(c)
    if last < head.max_deleted:
        return spec.ERR_XSETID_DELETED
    if last < id_at(c, c.count - 1):
        return spec.ERR_XSETID_SMALL
    if 0 <= added < c.count:
        return spec.ERR_XSETID_LENGTH
    put_head(c, Head(last, max_deleted or head.max_deleted, head.added if added < 0 else added, head.numbers))
    commit(call, c, EVENT_XSETID)
    call.changed()
    return OK


def run_xlen(call: Call) -> bytes:
    return integer(collection(call, 0, TYPE_STREAM).count)


def _range_options(call: Call) -> tuple[int, int, int]:
    # The lowest ID, the highest, and COUNT or -1.
    is_reverse = bool(call.flags & spec.XRANGE_REVERSE)
    low, high, count = edge_id(call.words[is_reverse], False), edge_id(call.words[not is_reverse], True), -1
    options = Options(call.words, 2)
    while options.take(b"COUNT", 1):
        count = max(options.integer(), 0)
    if options.left:
        raise Refused(ERR_SYNTAX)
    return low, high, count


def visits_xrange(call: Call) -> int:
    low, high, count = _range_options(call)
    if 0 <= count <= spec.STREAM_FEW:
        return count
    return len(limited(entries(collection(call, 0, TYPE_STREAM), low, high), count))


def run_xrange(call: Call) -> bytes:
    low, high, count = _range_options(call)
    c = collection(call, 0, TYPE_STREAM)
    if c.exists and count == 0:
        return null_array(call.resp)
    step = -1 if call.flags & spec.XRANGE_REVERSE else 1
    ranks = limited(entries(c, low, high)[::step], count)[::step]
    call.afford(len(ranks), 0, afforded_bytes(c, ranks))
    return array(entry_replies(c, ranks)[::step])
