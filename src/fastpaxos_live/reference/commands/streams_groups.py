"""Consumer groups: XGROUP, and the commands that acknowledge and claim pending entries."""

from dataclasses import dataclass

from ...codec import streams_records as records
from ...codec.collection import Collection
from ...codec.integer import INTEGER_MAX
from ...codec.reply import OK, array, integer
from ...codec.streams_records import Consumer, Group, Pending
from ...spec import events
from ...spec.collections import TYPE_STREAM
from ...spec.errors import ERR_SYNTAX
from ...spec.levels import LEVEL_ENTRIES_READ, LEVEL_PAGES, LEVEL_RELEASED, LEVEL_REPLICA
from ...spec.limits import TIME_MS_MAX
from ...spec.operations import REPLY_BYTES_MAX
from ...spec.types import streams as spec
from .call import Call
from .collections import collection, commit
from .follow import is_replica
from .options import Options
from .request import Encoded, Refused, Request, encode_call
from .streams_args import (
    edge_id,
    entry_reply,
    id_reply,
    loose_id,
    naming,
    one_more,
    parse_id,
    strict_id,
)

_XGROUP = {  # the opcode and the arity
    b"CREATE": (spec.OP_XGROUP_CREATE, -5), b"SETID": (spec.OP_XGROUP_SETID, -5),
    b"DESTROY": (spec.OP_XGROUP_DESTROY, 4), b"CREATECONSUMER": (spec.OP_XGROUP_CREATECONSUMER, 5),
    b"DELCONSUMER": (spec.OP_XGROUP_DELCONSUMER, 5),
}  # fmt: skip


def subcommand(request: Request, known: dict[bytes, tuple[int, int]]) -> Encoded:
    """Encode a subcommand that begins with its key. Python answers HELP, and wrong names and arities."""
    opcode, arity = known.get(request.args[1].upper(), (0, 0))
    if not opcode or not request.row._replace(arity=arity).fits(len(request.args)):
        return encode_call(request)
    return request.keyed(opcode, 0, 0, 2, 1)


def named_group(call: Call) -> tuple[Collection, Group]:
    """Return the stream, and the group that the first word names. Raises Refused."""
    c = collection(call, 0, TYPE_STREAM)
    group = records.group_of(c, call.words[0])
    if group is None:
        raise naming(spec.ERR_STREAM_KEY_OR_GROUP, call.keys[0], call.words[0])
    return c, group


def subcommand_group(call: Call, missing: bytes) -> tuple[Collection, Group]:
    """Return the same for a subcommand, whose name comes first. `missing` is its error if there is no key."""
    c = collection(call, 0, TYPE_STREAM)
    group = records.group_of(c, call.words[1])
    if group is None:
        raise naming(spec.ERR_STREAM_GROUP, call.words[1], call.keys[0]) if c.exists else Refused(missing)
    return c, group


def _is_hidden(call: Call, name: bytes, consumer: Consumer) -> bool:
    return records.is_inner(name, consumer) and call.all.level >= LEVEL_RELEASED


def visible_consumer(call: Call, c: Collection, group: int, name: bytes) -> Consumer | None:
    """Return the consumer that a client means by this name, or None. That is never the inner one."""
    consumer = records.consumer_of(c, group, name)
    return None if consumer is None or _is_hidden(call, name, consumer) else consumer


def visible_consumers(call: Call, c: Collection, group: int) -> range:
    """Return the ranks of a group's consumers without the inner one, whose name is the first."""
    ranks = records.consumers(c, group)
    return ranks[1:] if ranks and _is_hidden(call, *records.consumer_at(c, ranks[0])) else ranks


def attend(call: Call, c: Collection, group: Group, name: bytes) -> tuple[Consumer, bool]:
    """Return a consumer that is seen now, and whether it was created. The caller stores the times."""
    consumer = records.consumer_of(c, group.number, name)
    if consumer is not None and not _is_hidden(call, name, consumer):
        consumer.seen_ms = call.time_ms
        return consumer, False
    number = records.new_number(c) if consumer is None else consumer.number ^ spec.STREAM_OTHER_OWNER
    consumer = Consumer(number, call.time_ms)
    records.add_consumer(c, group.number, name, consumer)
    call.changed()
    return consumer, True


# --- XGROUP
def encode_xgroup(request: Request) -> Encoded:
    return subcommand(request, _XGROUP)


def _group_options(call: Call, may_make: bool) -> tuple[int, bool]:
    # ENTRIESREAD and MKSTREAM.
    read, makes, options = -1, False, Options(call.words, 3)
    while options.left:
        if may_make and options.take(b"MKSTREAM"):
            makes = True
        elif options.take(b"ENTRIESREAD", 1):
            if (read := options.integer()) < -1:
                raise Refused(spec.ERR_XGROUP_READ)
        else:
            raise naming(spec.ERR_XGROUP_SYNTAX, call.words[0])
    return read, makes


def _within_added(call: Call, c: Collection, read: int) -> int:
    # A group can't have read more entries than there have been: its lag would be negative.
    return min(read, records.head_of(c).added) if call.all.level >= LEVEL_ENTRIES_READ else read


def run_xgroup_create(call: Call) -> bytes:
    read, makes = _group_options(call, True)
    c = collection(call, 0, TYPE_STREAM)
    if not c.exists and not makes:
        return spec.ERR_XGROUP_KEY
    if len(call.words) > 6:
        raise naming(spec.ERR_XGROUP_SYNTAX, call.words[0])
    last = records.head_of(c).last if call.word_is(2, b"$") else strict_id(call.words[2])
    if records.group_of(c, call.words[1]):
        return spec.ERR_XGROUP_BUSY
    records.put_group(c, call.words[1], Group(records.new_number(c), last, _within_added(call, c, read)))
    commit(call, c, events.EVENT_XGROUP_CREATE)
    call.changed()
    return OK


def run_xgroup_setid(call: Call) -> bytes:
    read, _ = _group_options(call, False)
    c, group = subcommand_group(call, spec.ERR_XGROUP_KEY)
    if len(call.words) > 5:
        raise naming(spec.ERR_XGROUP_SYNTAX, call.words[0])
    last = records.head_of(c).last if call.word_is(2, b"$") else loose_id(call.words[2])
    records.put_group(c, call.words[1], Group(group.number, last, _within_added(call, c, read)))
    commit(call, c, events.EVENT_XGROUP_SETID)
    call.changed()
    return OK


def run_xgroup_destroy(call: Call) -> bytes:
    c = collection(call, 0, TYPE_STREAM)
    group = records.group_of(c, call.words[1])
    if group is None:
        return integer(0) if c.exists else spec.ERR_XGROUP_KEY
    records.delete_group(c, call.words[1], group.number)
    commit(call, c, events.EVENT_XGROUP_DESTROY)
    call.changed()
    return integer(1)


def run_xgroup_createconsumer(call: Call) -> bytes:
    c, group = subcommand_group(call, spec.ERR_XGROUP_KEY)
    _, is_new = attend(call, c, group, call.words[2])
    commit(call, c, events.EVENT_XGROUP_CREATECONSUMER)
    return integer(is_new)


def visits_xgroup_delconsumer(call: Call) -> int:
    c, group = subcommand_group(call, spec.ERR_XGROUP_KEY)
    consumer = visible_consumer(call, c, group.number, call.words[2])
    return spec.STREAM_ROW_VISITS * len(records.pendings(c, group.number, consumer.number)) if consumer else 0


def run_xgroup_delconsumer(call: Call) -> bytes:
    c, group = subcommand_group(call, spec.ERR_XGROUP_KEY)
    consumer = visible_consumer(call, c, group.number, call.words[2])
    if consumer is None:
        return integer(0)
    owned = len(records.pendings(c, group.number, consumer.number))
    call.afford(0, owned, 0)
    records.delete_consumer(c, group.number, call.words[2], consumer.number)
    commit(call, c, events.EVENT_XGROUP_DELCONSUMER)
    call.changed()
    return integer(owned)


# --- pending entries
def run_xack(call: Call) -> bytes:
    c = collection(call, 0, TYPE_STREAM)
    group = records.group_of(c, call.words[0])
    if group is None:
        return integer(0)
    ids, done = [strict_id(word) for word in call.words[1:]], 0
    call.afford(0, len(ids), 0)
    for id in ids:
        if pending := records.pending_of(c, group.number, id):
            records.delete_pending(c, group.number, id, pending.consumer)
            done += 1
    commit(call, c, events.EVENT_XACK)
    call.changed(done)
    return integer(done)


@dataclass
class _Claim:
    """The options of XCLAIM and XAUTOCLAIM."""

    idle_ms: int  # an entry must have been idle for so long
    delivered_ms: int  # the time that it gets
    deliveries: int = -1  # the count that it gets; negative: one more
    is_forced: bool = False
    just_ids: bool = False
    last: int = 0  # LASTID


def is_idle(call: Call, pending: Pending, idle_ms: int) -> bool:
    """Return whether an entry was last delivered at least so long ago."""
    return idle_ms <= 0 or pending.delivered_ms <= call.time_ms - idle_ms


def is_claimable(call: Call, pending: Pending, idle_ms: int) -> bool:
    """Return whether an entry is idle for so long, or released: XNACK sets its time to 0."""
    return is_idle(call, pending, idle_ms) or not pending.delivered_ms and call.all.level >= LEVEL_RELEASED


def _take(call: Call, c: Collection, group: Group, consumer: Consumer, claim: _Claim, id: int, count: int) -> bytes:
    # Give a consumer an entry that was delivered `count` times, and return its part of the reply.
    if claim.deliveries >= 0:
        count = claim.deliveries
    elif not claim.just_ids:
        count = one_more(count)
    records.put_pending(c, group.number, id, Pending(consumer.number, claim.delivered_ms, count))
    consumer.active_ms = call.time_ms
    call.changed()
    return id_reply(id) if claim.just_ids else entry_reply(id, records.entry(c, id) or b"")


def _end_claim(call: Call, c: Collection, group: Group, consumer: Consumer, is_new: bool) -> None:
    records.put_consumer(c, group.number, call.words[1], consumer)
    commit(call, c, events.EVENT_XGROUP_CREATECONSUMER if is_new else events.EVENT_XCLAIM)


def _claim_options(call: Call, at: int, claim: _Claim) -> None:
    options = Options(call.words, at)
    while options.left:
        if options.take(b"FORCE"):
            claim.is_forced = True
        elif options.take(b"JUSTID"):
            claim.just_ids = True
        elif options.take(b"IDLE", 1):
            claim.delivered_ms = call.time_ms - options.integer(spec.ERR_XCLAIM_IDLE)
        elif options.take(b"TIME", 1):
            claim.delivered_ms = call.to_log(options.integer(spec.ERR_XCLAIM_TIME))
        elif options.take(b"RETRYCOUNT", 1):
            claim.deliveries = options.integer(spec.ERR_XCLAIM_RETRYCOUNT)
        elif options.take(b"LASTID", 1):
            claim.last = strict_id(options.text())
        else:
            raise naming(spec.ERR_XCLAIM_OPTION, options.text())
    if call.all.level >= LEVEL_REPLICA and is_replica(call.all) and 0 <= claim.delivered_ms <= TIME_MS_MAX:
        return  # the log time stands still
    if not 0 <= claim.delivered_ms <= call.time_ms:  # the client's clock may differ
        claim.delivered_ms = call.time_ms


def run_xclaim(call: Call) -> bytes:
    c, group = named_group(call)
    claim = _Claim(call.integer(2, spec.ERR_XCLAIM_MIN_IDLE), call.time_ms)
    ids = []
    for word in call.words[3:]:
        if (id := parse_id(word)) is None:
            break
        ids.append(id)
    _claim_options(call, 3 + len(ids), claim)
    call.afford(0, len(ids), 0)
    call.afford(0, 0, 0 if claim.just_ids else sum(len(records.entry(c, id) or b"") for id in ids))
    if claim.last > group.last:
        group.last = claim.last
        records.put_group(c, call.words[0], group)
        call.changed()
    consumer, is_new = attend(call, c, group, call.words[1])
    taken = []
    for id in ids:
        pending = records.pending_of(c, group.number, id)
        if records.entry(c, id) is None:
            if pending:
                records.delete_pending(c, group.number, id, pending.consumer)
                call.changed()
        elif is_claimable(call, pending, claim.idle_ms) if pending else claim.is_forced:
            taken.append(_take(call, c, group, consumer, claim, id, pending.deliveries if pending else 1))
    _end_claim(call, c, group, consumer, is_new)
    return array(taken)


def _search_options(call: Call) -> tuple[_Claim, int, int]:
    # With the lowest ID, and how many entries XAUTOCLAIM claims or drops at most.
    claim = _Claim(call.integer(2, spec.ERR_XAUTOCLAIM_MIN_IDLE), call.time_ms)
    low, count, options = edge_id(call.words[3], False), spec.STREAM_CLAIMS, Options(call.words, 4)
    while options.left:
        if options.take(b"COUNT", 1):
            count = options.integer(spec.ERR_XAUTOCLAIM_COUNT, 1, INTEGER_MAX // records.ID_BYTES)
        elif options.take(b"JUSTID"):
            claim.just_ids = True
        else:
            raise Refused(ERR_SYNTAX)
    return claim, low, min(count, spec.STREAM_CLAIMS_MAX)


def _pendings_from(call: Call, low: int) -> tuple[Collection, Group, range]:
    c, group = named_group(call)
    return c, group, records.pendings(c, group.number, 0, low)


def visits_xautoclaim(call: Call) -> int:
    tries = _search_options(call)[2] * spec.STREAM_CLAIM_TRIES
    return tries if tries <= spec.STREAM_FEW else min(tries, len(_pendings_from(call, 0)[2]))


def run_xautoclaim(call: Call) -> bytes:
    claim, low, count = _search_options(call)
    c, group, ranks = _pendings_from(call, low)
    idle: list[tuple[int, Pending]] = []
    gone: list[tuple[int, Pending]] = []
    tries = size = 0
    while tries < min(len(ranks), count * spec.STREAM_CLAIM_TRIES) and len(idle) + len(gone) < count:
        id, pending = records.pending_at(c, ranks[tries], group.number)
        if (fields := records.entry(c, id)) is None:
            gone.append((id, pending))
        elif is_claimable(call, pending, claim.idle_ms):
            if size + len(fields) > REPLY_BYTES_MAX and not claim.just_ids and call.all.level >= LEVEL_PAGES:
                break  # the cursor leads to the rest
            idle.append((id, pending))
            size += len(fields)
        tries += 1
    call.afford(0, 0, 0 if claim.just_ids else size)
    cursor = records.pending_id(c, ranks[tries]) if tries < len(ranks) else 0
    consumer, is_new = attend(call, c, group, call.words[1])
    taken = [_take(call, c, group, consumer, claim, id, pending.deliveries) for id, pending in idle]
    for id, pending in gone:
        records.delete_pending(c, group.number, id, pending.consumer)
    call.changed(len(gone))
    _end_claim(call, c, group, consumer, is_new)
    return array([id_reply(cursor), array(taken), array([id_reply(id) for id, _ in gone])])
