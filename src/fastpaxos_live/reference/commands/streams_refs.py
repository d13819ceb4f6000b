"""Deletions that mind the references of groups to an entry (XDELEX, XACKDEL, and trimming), and XNACK.

A group refers to an entry that it has yet to deliver, or has pending. No index leads from an entry to its groups, so
each entry costs a look-up in each group.
"""

from ...codec import streams_records as records
from ...codec.collection import Collection
from ...codec.integer import INTEGER_MAX
from ...codec.reply import array, integer
from ...codec.streams_records import Consumer, Group, Pending
from ...spec.collections import TREE_MAIN, TYPE_STREAM
from ...spec.errors import ERR_SYNTAX
from ...spec.events import EVENT_XACK, EVENT_XCLAIM, EVENT_XDEL
from ...spec.levels import LEVEL_RELEASED
from ...spec.types import streams as spec
from .call import Call
from .collections import collection, commit
from .options import Options
from .request import Refused, option_of
from .streams_args import naming, strict_id
from .streams_groups import named_group

REFS = {b"KEEPREF": spec.REFS_KEEP, b"DELREF": spec.REFS_DELETE, b"ACKED": spec.REFS_ACKED}
_MISSING, _DELETED, _REFERENCED = -1, 1, 2  # the replies for an ID


def all_groups(c: Collection) -> list[Group]:
    """Return the groups of a stream."""
    return [records.group_at(c, rank)[1] for rank in records.groups(c)]


def release(c: Collection, id: int, refs: int) -> bool:
    """Do what `refs` asks for before an entry is deleted. Return False if it has to stay."""
    for group in all_groups(c) if refs > spec.REFS_KEEP else ():
        pending = records.pending_of(c, group.number, id)
        if refs == spec.REFS_ACKED and (pending or id > group.last):
            return False
        if pending:
            records.delete_pending(c, group.number, id, pending.consumer)
    return True


# --- XDELEX and XACKDEL
def _id_words(options: Options, not_positive: bytes, too_many: bytes) -> range:
    count = options.integer(not_positive, 1)
    if count > options.left:
        raise Refused(too_many)
    return range(options.skip(count), options.at)


def _delete_options(call: Call, at: int) -> tuple[int, range]:
    refs, places, options = spec.REFS_UNSAID, range(0), Options(call.words, at)
    while options.left:
        if options.take(b"IDS", 1):
            places = _id_words(options, spec.ERR_XDELEX_COUNT, spec.ERR_XDELEX_IDS)
        elif refs or not (refs := REFS.get(option_of(options.text()), spec.REFS_UNSAID)):
            raise Refused(ERR_SYNTAX)
    return refs, places


def _delete(call: Call, c: Collection, refs: int, places: range, group: Group | None) -> bytes:
    # With a group, only the entries that it has pending count, and are acknowledged first.
    ids = [strict_id(call.words[at]) for at in places]
    call.afford(0, len(ids) * (1 + len(records.groups(c)) * (refs > spec.REFS_KEEP)), 0)
    head, length, results = records.head_of(c), c.count, []
    for id in ids:
        if group:
            if not (pending := records.pending_of(c, group.number, id)):
                results.append(_MISSING)
                continue
            records.delete_pending(c, group.number, id, pending.consumer)
            call.changed()
        if not release(c, id, refs):
            results.append(_REFERENCED)
        elif c.ordered_delete(TREE_MAIN, records.id_key(id)):
            head.max_deleted = max(head.max_deleted, id)
            results.append(_DELETED)
        else:
            results.append(_DELETED if group else _MISSING)
    if c.count < length:
        records.put_head(c, head)
    commit(call, c, EVENT_XDEL if c.count < length else EVENT_XACK)
    call.changed(length - c.count)
    return array([*map(integer, results)])


def run_xdelex(call: Call) -> bytes:
    c = collection(call, 0, TYPE_STREAM)
    refs, places = _delete_options(call, 0)
    return _delete(call, c, refs, places, None) if c.exists else array([integer(_MISSING)] * len(places))


def run_xackdel(call: Call) -> bytes:
    c = collection(call, 0, TYPE_STREAM)
    refs, places = _delete_options(call, 1)
    group = records.group_of(c, call.words[0])
    return _delete(call, c, refs, places, group) if group else array([integer(_MISSING)] * len(places))


def visits_xdelex(call: Call) -> int:
    return len(call.words) * (1 + len(records.groups(collection(call, 0, TYPE_STREAM))))


# --- XNACK. A released entry belongs to the inner consumer (codec/streams_records.py), and was delivered at the time 0.
def _nack_options(call: Call) -> tuple[range, int, bool]:
    # The places of the IDs, the count that the entries get or -1, and FORCE.
    if not any(call.word_is(1, mode) for mode in (b"SILENT", b"FAIL", b"FATAL")):
        raise Refused(spec.ERR_XNACK_MODE)
    count = INTEGER_MAX if call.word_is(1, b"FATAL") else -1
    places, is_forced, options = range(0), False, Options(call.words, 2)
    while options.left:
        if options.take(b"IDS", 1):
            places = _id_words(options, spec.ERR_XNACK_COUNT, spec.ERR_XNACK_IDS)
        elif options.take(b"FORCE"):
            is_forced = True
        elif not options.take(b"RETRYCOUNT", 1):
            raise naming(spec.ERR_XNACK_OPTION, options.text())
        elif (count := options.integer()) < 0:
            raise Refused(spec.ERR_XNACK_RETRYCOUNT)
    if not places:
        raise Refused(spec.ERR_XNACK_NO_IDS)
    return places, count, is_forced


def _nobody(call: Call, c: Collection, group: Group) -> int:
    consumer = records.consumer_of(c, group.number, b"")
    if consumer is None:
        consumer = Consumer(records.new_number(c), 0)
        records.add_consumer(c, group.number, b"", consumer)
    return records.released_owner(consumer) if call.all.level >= LEVEL_RELEASED else consumer.number


def run_xnack(call: Call) -> bytes:
    c, group = named_group(call)
    places, count, is_forced = _nack_options(call)
    ids, done = [strict_id(call.words[at]) for at in places], 0
    call.afford(0, len(ids), 0)
    for id in ids:
        pending = records.pending_of(c, group.number, id)
        if pending or is_forced and records.entry(c, id) is not None:
            left = max(pending.deliveries - call.word_is(1, b"SILENT"), 0) if pending else 0
            released = Pending(_nobody(call, c, group), 0, left if count < 0 else count)
            records.put_pending(c, group.number, id, released)
            done += 1
    commit(call, c, EVENT_XCLAIM)
    call.changed(done)
    return integer(done)
