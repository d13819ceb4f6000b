"""Commands that hashes share with sets, and some with sorted sets. The flags of the operation are the type."""

from collections.abc import Iterator
from typing import NamedTuple

from ...codec import fields
from ...codec.collection import Collection, Record
from ...codec.glob import Glob, PatternTooLong, pattern_work
from ...codec.integer import INTEGER_MAX, INTEGER_MIN, parse_integer
from ...codec.reply import array, bulk, integer, pairs, set_head
from ...codec.score import score
from ...spec.collections import TYPE_HASH, TYPE_SET, TYPE_ZSET
from ...spec.errors import ERR_PATTERN, ERR_SYNTAX, ERR_WORK
from ...spec.events import EVENT_HDEL, EVENT_SREM
from ...spec.levels import LEVEL_FIELDS
from ...spec.limits import FRAME_BYTES_MAX, SCAN_BYTES_MAX, SCAN_KEYS_MAX
from ...spec.operations import REPLY_BYTES_MAX, SCORE_VISITS
from ...spec.types.hashes import (
    ERR_MEMBERS_CURSOR,
    ERR_NOVALUES,
    ERR_RANDOM_COUNT,
    ERR_RANDOM_MANY,
    ERR_RANDOM_PAIRS,
    RANDOM_MEMBERS_MAX,
    SHOWS_BOTH,
    SHOWS_MEMBERS,
    SHOWS_VALUES,
)
from .call import Call
from .collections import collection, commit, remove_hidden, visible
from .options import Options
from .request import Refused
from .scan import SCAN_COUNT, parse_cursor


def _map_of(call: Call) -> Collection:
    return collection(call, 0, TYPE_HASH if call.flags == TYPE_HASH else TYPE_SET)


def _members_of(call: Call) -> Collection:
    return collection(call, 0, TYPE_ZSET) if call.flags == TYPE_ZSET else _map_of(call)


def _shown(call: Call, c: Collection, record: Record, shows: int, resp: int) -> list[bytes]:
    """Return the member, its value or score, or both, as replies."""
    parts = [bulk(record.member)] if shows & SHOWS_MEMBERS else []
    if shows & SHOWS_VALUES:
        parts.append(score(record.score, resp, call.all.level) if c.type == TYPE_ZSET else bulk(record.value))
    return parts


def _shown_bytes(call: Call, c: Collection, shows: int) -> int:
    """Return the bytes that a reply with all members counts for."""
    size = c.bytes_of(0, c.count)
    if shows == SHOWS_MEMBERS and size > REPLY_BYTES_MAX and c.count <= SCAN_KEYS_MAX and call.all.is_lone_read:
        size = sum(len(record.member) for record in c.walk())  # a few large values must not keep their names back
    return size


def all_members(call: Call, c: Collection, shows: int) -> bytes:
    """Return all of a hash or set as a reply. Raises Refused if that is too much."""
    call.afford_read(c.count, _shown_bytes(call, c, shows))
    parts = [part for record in c.walk() for part in _shown(call, c, record, shows, call.resp)]
    if c.type == TYPE_SET:
        return set_head(c.count, call.resp) + b"".join(parts)
    return pairs(parts, call.resp) if shows == SHOWS_BOTH else array(parts)


def run_members_count(call: Call) -> bytes:
    c = _map_of(call)
    return integer(c.count - fields.hidden(c, call.all.shared.time_ms))


def run_members_exist(call: Call) -> bytes:
    return integer(fields.get(_map_of(call), call.words[0], call.all.shared.time_ms) is not None)


def run_members_delete(call: Call) -> bytes:
    c = _map_of(call)
    remove_hidden(call, c, call.words)
    deleted = sum(fields.delete(c, member) for member in call.words)
    commit(call, c, EVENT_HDEL if c.type == TYPE_HASH else EVENT_SREM)
    call.changed(deleted)
    return integer(deleted)


def run_members_all(call: Call) -> bytes:
    c = visible(call, _map_of(call))
    return all_members(call, c, call.arg if c.type == TYPE_HASH and 0 < call.arg <= SHOWS_BOTH else SHOWS_MEMBERS)


# --- HSCAN, SSCAN and ZSCAN. A cursor is the hash of the next member, so it is valid after any change, at any replica.
class _Page(NamedTuple):
    records: list[Record]
    size: int  # bytes of these
    next: int  # the cursor after them


def _scan_options(call: Call) -> tuple[bytes, int, int]:
    """Return the pattern, the COUNT, and what to show."""
    pattern, count, options = b"*", SCAN_COUNT, Options(call.words, 1)
    shows = SHOWS_BOTH if call.flags in (TYPE_HASH, TYPE_ZSET) else SHOWS_MEMBERS
    while options.left:
        if options.take(b"MATCH", 1):
            pattern = options.text()
        elif call.all.level >= LEVEL_FIELDS and options.take(b"NOVALUES"):
            if call.flags != TYPE_HASH:
                raise Refused(ERR_NOVALUES)
            shows = SHOWS_MEMBERS
        elif call.all.level >= LEVEL_FIELDS and call.flags == TYPE_ZSET and options.take(b"NOSCORES"):
            shows = SHOWS_MEMBERS
        elif not options.take(b"COUNT", 1) or (count := options.integer()) < 1:
            raise Refused(ERR_SYNTAX)
    return pattern, min(count, SCAN_KEYS_MAX), shows


def _page(c: Collection, cursor: int, count: int) -> _Page:
    # It ends only between members with different hashes. Those of a packed collection all have 0.
    records: list[Record] = []
    size = last = 0
    for position, record in c.scan(cursor):
        if position != last and (len(records) >= count or size >= SCAN_BYTES_MAX):
            return _Page(records, size, position)
        records.append(record)
        size += len(record.member) + len(record.value)
        last = position
    return _Page(records, size, 0)


def run_members_scan(call: Call) -> bytes:
    cursor = parse_cursor(call.words[0], call.all.level)
    if cursor is None:
        return ERR_MEMBERS_CURSOR
    c = _members_of(call)
    pattern, count, shows = _scan_options(call) if c.exists else (b"*", SCAN_COUNT, SHOWS_MEMBERS)
    page = _page(c, cursor, count)
    # No client can ask for less than a page. So a read by itself gets past a large value, whatever the setting is now.
    call.afford(len(page.records), 0, 0 if call.all.is_lone_read and page.size <= FRAME_BYTES_MAX else page.size)
    try:
        glob = Glob(pattern)
    except PatternTooLong:
        return ERR_PATTERN
    glob.work = pattern_work(len(pattern), page.size)
    records = (record for record in page.records if not fields.is_hidden(c, record.member, call.all.shared.time_ms))
    matching = (record for record in records if glob.matches(record.member))
    parts = [part for record in matching for part in _shown(call, c, record, shows, 2)]
    return ERR_WORK if glob.work < 0 else array([bulk(b"%d" % page.next), array(parts)])


def visits_members_scan(call: Call) -> int:
    cursor = parse_cursor(call.words[0], call.all.level)
    if cursor is None:
        return 0
    c = _members_of(call)
    count = _scan_options(call)[1] if c.exists else SCAN_COUNT
    return max(len(_page(c, cursor, count).records), min(count, c.count))


# --- HRANDFIELD, SRANDMEMBER and ZRANDMEMBER
def _random_options(call: Call) -> tuple[int, int]:
    """Return the count, and what to show."""
    most = 2 if call.flags in (TYPE_HASH, TYPE_ZSET) else 1
    if most == 1 < len(call.words):
        raise Refused(ERR_SYNTAX)
    count = call.integer(0)
    if count == INTEGER_MIN:
        raise Refused(ERR_RANDOM_COUNT)
    if len(call.words) == 1:
        return count, SHOWS_MEMBERS
    if len(call.words) > most or not call.word_is(1, b"WITHVALUES" if call.flags == TYPE_HASH else b"WITHSCORES"):
        raise Refused(ERR_SYNTAX)
    if abs(count) > INTEGER_MAX // 2:
        raise Refused(ERR_RANDOM_PAIRS)
    return count, SHOWS_BOTH


def _distinct_ranks(call: Call, size: int, count: int) -> Iterator[int]:
    """Yield the first ranks of a Fisher-Yates shuffle, of which only the displaced ones are kept."""
    moved: dict[int, int] = {}
    for at in range(count):
        other = at + call.random() % (size - at)
        yield moved.get(other, other)
        moved[other] = moved.get(at, at)


def run_random_members(call: Call) -> bytes:
    if not call.asked:
        return b""
    count, shows = _random_options(call) if call.words else (1, SHOWS_MEMBERS)
    c = visible(call, _members_of(call))
    if not call.words:
        return bulk(c.at(call.random() % c.count).member) if c.count else call.null
    each = SCORE_VISITS if shows == SHOWS_BOTH and call.flags == TYPE_ZSET else 1
    ranks: Iterator[int]
    if count >= c.count or not c.count:
        call.afford_read(each * c.count, _shown_bytes(call, c, shows))
        ranks = iter(range(c.count))
    elif abs(count) > RANDOM_MEMBERS_MAX:
        return ERR_RANDOM_MANY
    else:
        call.afford_read(each * abs(count), 0)
        ranks = _distinct_ranks(call, c.count, count) if count > 0 else (call.random() % c.count for _ in range(-count))
    parts, size = [], 0
    for record in map(c.at, ranks):
        size += len(record.member) + len(record.value) * (shows == SHOWS_BOTH)
        if call.exceeds_reply(size):
            return call.reply_refusal(b"\r\n")
        shown = _shown(call, c, record, shows, call.resp)
        parts += [array(shown)] if shows == SHOWS_BOTH and call.resp == 3 else shown
    return array(parts)


def visits_random_members(call: Call) -> int:
    # Any field with a deadline may be hidden when this runs, and `visible` visits each hidden one.
    may_hide = call.flags == TYPE_HASH and call.store.next_field
    return max(_picks(call), fields.timed(_members_of(call)) if may_hide else 0)


def _picks(call: Call) -> int:
    count = parse_integer(call.words[0]) or 0 if call.words else 1
    if count <= 1:
        return abs(count) if count >= -RANDOM_MEMBERS_MAX else 0
    return min(count, _members_of(call).count)  # more would count as repetitions
