"""Lists. The blocking forms only try once: the replica does the waiting."""

from itertools import islice
from typing import NamedTuple

from ...codec.collection import Collection
from ...codec.integer import INTEGER_MAX, parse_integer
from ...codec.reply import OK, array, bulk, integer, null_array
from ...spec import events
from ...spec.collections import TYPE_LIST
from ...spec.errors import ERR_COUNT, ERR_NO_KEY, ERR_NUMKEYS, ERR_POSITIVE, ERR_SYNTAX
from ...spec.operations import CHANGED_MAX, FLAG_BLOCKS, HANDLED_VISIT, VISITED_MAX
from ...spec.types import lists as spec
from .blocking import is_woken, nothing
from .call import Call
from .collections import collection, commit, report, type_at
from .options import Options
from .request import Encoded, Refused, Request, encode_words

_PUSHED = events.EVENT_LPUSH, events.EVENT_RPUSH  # by `right`
_POPPED = events.EVENT_LPOP, events.EVENT_RPOP


class _Search(NamedTuple):
    """Which equal elements a command looks for."""

    backward: bool = False
    skipped: int = 0  # matches before the first one that counts
    wanted: int = 1
    visited: int = INTEGER_MAX  # elements, at most


# --- encoding
def encode_list_pop(request: Request) -> Encoded:
    if len(request.args) > 3:
        raise request.bad_arity()
    return encode_words(request)


def encode_lmpop(request: Request) -> Encoded:
    row = request.row
    first = 3 if row.flags & spec.LIST_TIMED else 2
    keys = _at_least(request.args[first - 1], 1, ERR_NUMKEYS)
    if first + keys >= len(request.args):
        raise Refused(ERR_SYNTAX)
    if row.flags & spec.LIST_TIMED:
        return request.keyed(row.opcode, row.flags | FLAG_BLOCKS, request.timeout(1, 1000), first, keys)
    return request.keyed(row.opcode, row.flags, 0, first, keys)


# --- arguments. These raise Refused.
def _at_least(word: bytes, least: int, error: bytes) -> int:
    number = parse_integer(word)
    if number is None or number < least:
        raise Refused(error)
    return number


def _is_right(call: Call, at: int) -> bool:
    if not call.word_is(at, b"LEFT") and not call.word_is(at, b"RIGHT"):
        raise Refused(ERR_SYNTAX)
    return call.word_is(at, b"RIGHT")


def _range(start: int, stop: int, length: int) -> tuple[int, int]:
    first = max(start + length, 0) if start < 0 else start
    end = min(stop + length + 1 if stop < 0 else stop + 1, length)
    return (first, end) if first < end else (0, 0)


def _rank(call: Call, c: Collection) -> int | None:
    index = call.integer(0)
    return index % c.count if -c.count <= index < c.count else None


def _number_at(call: Call, at: int, otherwise: int) -> int:
    # For bounds: they need not know whether the request is right.
    number = parse_integer(call.words[at]) if 0 <= at < len(call.words) else None
    return otherwise if number is None else number


# --- the ends
def run_list_push(call: Call) -> bytes:
    c, right = collection(call, 0, TYPE_LIST), call.flags & spec.LIST_RIGHT
    if call.flags & spec.LIST_EXISTING and not c.count:
        return integer(0)
    for word in call.words:
        c.insert(c.count if right else 0, word)
    call.changed(len(call.words))
    reply = integer(c.count)
    commit(call, c, _PUSHED[right])
    return reply


def _pop(call: Call, c: Collection, right: bool, most: int) -> list[bytes]:
    count = min(most, c.count)
    first = c.count - count if right else 0
    call.afford(count, 0, c.bytes_of(first, first + count))
    taken = [bulk(record.member) for record in c.slice(first, first + count)]
    c.remove(first, first + count)
    call.changed(count)
    commit(call, c, _POPPED[right])
    return taken[::-1] if right else taken


def run_list_pop(call: Call) -> bytes:
    count = _at_least(call.words[0], 0, ERR_POSITIVE) if call.words else 1
    c = collection(call, 0, TYPE_LIST)
    if not c.count:
        return null_array(call.resp) if call.words else call.null
    taken = _pop(call, c, bool(call.flags & spec.LIST_RIGHT), count)
    return array(taken) if call.words else taken[0]


def visits_list_pop(call: Call) -> int:
    return max(_number_at(call, 0, 1), 0)


def _source(call: Call, keys: int) -> tuple[int, Collection] | None:
    # Returns the first list among that many keys. A client that has waited goes on waiting while one has another type.
    for at in range(keys):
        kind = type_at(call, at)
        if kind == TYPE_LIST or kind and not is_woken(call):
            return at, collection(call, at, TYPE_LIST)
    return None


def run_list_bpop(call: Call) -> bytes:
    if (source := _source(call, len(call.keys))) is None:
        return nothing(call, null_array(call.resp))
    at, c = source
    return array([bulk(call.keys[at]), *_pop(call, c, bool(call.flags & spec.LIST_RIGHT), 1)])


def run_lmpop(call: Call) -> bytes:
    options = Options(call.words, 2 if call.flags & spec.LIST_TIMED else 1)
    right = _is_right(call, options.skip())
    count = options.integer(ERR_COUNT, 1) if options.take(b"COUNT", 1) else 1
    if options.left:
        raise Refused(ERR_SYNTAX)
    if (source := _source(call, len(call.keys))) is None:
        return nothing(call, null_array(call.resp))
    at, c = source
    return array([bulk(call.keys[at]), array(_pop(call, c, right, count))])


def visits_lmpop(call: Call) -> int:
    return max(_number_at(call, len(call.words) - 1, 1), 0)


def run_lmove(call: Call) -> bytes:
    from_right, to_right = (True, False) if call.flags & spec.LIST_RIGHT else (_is_right(call, 0), _is_right(call, 1))
    if (found := _source(call, 1)) is None:
        return nothing(call, call.null)
    source, target = found[1], collection(call, 1, TYPE_LIST)
    rank = source.count - 1 if from_right else 0
    element = source.at(rank).member
    source.remove(rank, rank + 1)
    target.insert(target.count if to_right else 0, element)
    call.changed()
    commit(call, target, _PUSHED[to_right])
    if source is target:
        report(call, 0, _POPPED[from_right])
    else:
        commit(call, source, _POPPED[from_right])
    return bulk(element)


# --- by index
def run_llen(call: Call) -> bytes:
    return integer(collection(call, 0, TYPE_LIST).count)


def run_lindex(call: Call) -> bytes:
    c = collection(call, 0, TYPE_LIST)
    rank = _rank(call, c) if c.count else None
    return call.null if rank is None else bulk(c.at(rank).member)


def run_lset(call: Call) -> bytes:
    c = collection(call, 0, TYPE_LIST)
    if not c.count:
        return ERR_NO_KEY
    if (rank := _rank(call, c)) is None:
        return spec.ERR_LIST_INDEX
    c.replace(rank, call.words[1])
    call.changed()
    commit(call, c, events.EVENT_LSET)
    return OK


def run_lrange(call: Call) -> bytes:
    start, stop = call.integer(0), call.integer(1)
    c = collection(call, 0, TYPE_LIST)
    first, end = _range(start, stop, c.count)
    call.afford_read(end - first, c.bytes_of(first, end))
    return array([bulk(record.member) for record in c.slice(first, end)])


def visits_lrange(call: Call) -> int:
    # This holds for any length, so also after the writes that come first.
    start, stop = _number_at(call, 0, INTEGER_MAX), _number_at(call, 1, 0)
    if (start < 0) == (stop < 0):
        return min(max(stop - start + 1, 0), INTEGER_MAX)
    return min(min(-start, stop + 1), INTEGER_MAX) if start < 0 else INTEGER_MAX


def run_ltrim(call: Call) -> bytes:
    start, stop = call.integer(0), call.integer(1)
    c = collection(call, 0, TYPE_LIST)
    first, end = _range(start, stop, c.count)
    call.changed(c.count - (end - first))
    c.remove(end, c.count)
    c.remove(0, first)
    commit(call, c, events.EVENT_LTRIM)
    return OK


# --- by value
def _find(call: Call, c: Collection, element: bytes, search: _Search) -> list[int]:
    # Returns the ranks in the order in which they were found. Raises Refused.
    ranks: list[int] = []
    visited = compared = matches = 0
    records = c.walk(c.count - 1 if search.backward else 0, search.backward)
    for record in islice(records, min(search.visited, VISITED_MAX + 1)):
        visited += 1
        compared += len(element) if len(record.member) == len(element) else 0
        if call.opcode == spec.OP_LPOS:
            call.all.searched = HANDLED_VISIT * visited + compared // spec.LIST_COMPARED_SHARE
        call.afford(visited, 0, compared // spec.LIST_COMPARED_SHARE)
        matches += record.member == element
        if matches > search.skipped + len(ranks):
            ranks.append(c.count - visited if search.backward else visited - 1)
            if len(ranks) == search.wanted:
                break
    return ranks


def run_linsert(call: Call) -> bytes:
    after = call.word_is(0, b"AFTER")
    if not after and not call.word_is(0, b"BEFORE"):
        return ERR_SYNTAX
    c = collection(call, 0, TYPE_LIST)
    if not (ranks := _find(call, c, call.words[1], _Search())):
        return integer(-1 if c.count else 0)
    c.insert(ranks[0] + after, call.words[2])
    call.changed()
    reply = integer(c.count)
    commit(call, c, events.EVENT_LINSERT)
    return reply


def run_lrem(call: Call) -> bytes:
    count = call.integer(0)
    c = collection(call, 0, TYPE_LIST)
    wanted = abs(count) if 0 < abs(count) <= CHANGED_MAX else CHANGED_MAX + 1
    ranks = _find(call, c, call.words[1], _Search(backward=count < 0, wanted=wanted))
    call.afford(0, len(ranks), 0)
    for rank in sorted(ranks, reverse=True):
        c.remove(rank, rank + 1)
    call.changed(len(ranks))
    commit(call, c, events.EVENT_LREM)
    return integer(len(ranks))


def _lpos_options(call: Call) -> tuple[_Search, bool]:
    # Also returns whether COUNT is among them. Raises Refused.
    search, is_counted, options = _Search(), False, Options(call.words, 1)
    while options.left:
        if options.take(b"RANK", 1):
            rank = options.integer()
            if not 0 < abs(rank) <= INTEGER_MAX:
                raise Refused(spec.ERR_LPOS_RANGE if rank else spec.ERR_LPOS_RANK)
            search = search._replace(backward=rank < 0, skipped=abs(rank) - 1)
        elif options.take(b"COUNT", 1):
            search = search._replace(wanted=options.integer(spec.ERR_LPOS_COUNT, 0) or INTEGER_MAX)
            is_counted = True
        elif options.take(b"MAXLEN", 1):
            search = search._replace(visited=options.integer(spec.ERR_LPOS_MAXLEN, 0) or INTEGER_MAX)
        else:
            raise Refused(ERR_SYNTAX)
    return search, is_counted


def run_lpos(call: Call) -> bytes:
    call.all.searched = 0
    search, is_counted = _lpos_options(call)
    found = [integer(rank) for rank in _find(call, collection(call, 0, TYPE_LIST), call.words[0], search)]
    if is_counted:
        return array(found)
    return found[0] if found else call.null


def visits_lpos(call: Call) -> int:
    try:
        return _lpos_options(call)[0].visited
    except Refused:
        return 0
