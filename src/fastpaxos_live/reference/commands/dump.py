"""DUMP and RESTORE, with the payloads of Redis."""

from contextlib import suppress

from ...codec import fields
from ...codec.collection import Collection
from ...codec.dump_items import (
    KINDS,
    NAMES,
    fields_of_words,
    fill,
    items_of,
    items_of_words,
    shifted_item,
    words_of,
    words_of_field,
)
from ...codec.integer import parse_integer
from ...codec.ops import Operation
from ...codec.rdb import RDB_END_BYTES, RDB_STRING, RDB_VALKEY, pack, unpack, version_of
from ...codec.rdb_packed import Malformed
from ...codec.rdb_read import RDB_ARRAY, RDB_OF_MODULES, Payload, TooLarge, has_expiring_fields, type_of
from ...codec.rdb_write import pack_collection
from ...codec.reply import OK, bulk
from ...codec.words import pack_words
from ...spec.collections import TREE_EXTRA, TYPE_HASH, TYPE_STREAM
from ...spec.errors import ERR_BUSY, ERR_DATA, ERR_SYNTAX
from ...spec.events import EVENT_RESTORE
from ...spec.limits import REQUEST_SLACK
from ...spec.operations import (
    CHANGED_MAX,
    FLAG_ABSOLUTE,
    FLAG_NX,
    FLAG_RELATIVE,
    MISTAKE_DATA,
    MISTAKE_INTEGER,
    MISTAKE_LENGTH,
    MISTAKE_TTL,
    OP_MISTAKE,
    OP_RESTORE,
    OP_SET,
)
from ...spec.types.dump import (
    ERR_RESTORE_ARRAY,
    ERR_RESTORE_LARGE,
    ERR_RESTORE_MODULE,
    OP_RESTORE_FIELDS,
    OP_RESTORE_WORDS,
    RESTORE_TYPE_AT,
    RESTORE_TYPE_MASK,
)
from .call import Call
from .collections import store, visible
from .options import Options
from .request import Encoded, Refused, Request, option_of
from .streams_args import afforded_bytes
from .strings import run_set


def run_dump(call: Call) -> bytes:
    key, [entry] = call.keys[0], call.find(0, 1)
    if entry is None or not entry.is_collection:
        value = call.store.whole(key)
        return call.null if value is None else bulk(pack(value))
    c = call.store.collection(key)
    if c is None:  # the memory is corrupt
        return call.null
    c = visible(call, c)
    if c.type == TYPE_STREAM:
        extra = c.ordered_count(TREE_EXTRA)
        call.afford(c.count + extra, 0, afforded_bytes(c, range(c.count)) + c.ordered_bytes(TREE_EXTRA, 0, extra))
    else:
        call.afford_read(c.count, c.bytes_of(0, c.count))
    return bulk(pack_collection(NAMES[c.type], items_of(c, call.all.shared.offset_ms, call.all.level)))


def _options(request: Request) -> set[bytes]:
    """Return the options of RESTORE. IDLETIME and FREQ have no effect: uses are not replicated."""
    options = Options(request.args, 4)
    found: set[bytes] = set()
    while options.left:
        found.add(option_of(request.args[options.at]))
        if b"FREQ" not in found and options.take(b"IDLETIME", 1):
            if options.integer() < 0:
                raise Refused(b"Invalid IDLETIME value, must be >= 0")
        elif b"IDLETIME" not in found and options.take(b"FREQ", 1):
            if not 0 <= options.integer() <= 255:
                raise Refused(b"Invalid FREQ value, must be >= 0 and <= 255")
        elif not options.take(b"REPLACE") and not options.take(b"ABSTTL"):
            raise Refused(ERR_SYNTAX)
    return found


def encode_restore(request: Request) -> Encoded:
    args, options, longest = request.args, _options(request), request.value_bytes_max
    ttl, value = parse_integer(args[2]), b""
    size_max = longest + REQUEST_SLACK - len(args[1])  # key and value are as long as in a request that is not packed
    nx = 0 if b"REPLACE" in options else FLAG_NX
    if ttl is None:
        mistake = MISTAKE_INTEGER
    elif ttl < 0:
        mistake = MISTAKE_TTL
    else:
        mistake, value = unpack(args[3], min(longest, size_max))
        if len(value) > longest:  # the parser allows a payload to be longer
            mistake = MISTAKE_LENGTH
    flags = 0 if not ttl else FLAG_ABSOLUTE if b"ABSTTL" in options else FLAG_RELATIVE
    if mistake == MISTAKE_DATA and args[3][0] != RDB_STRING:
        with suppress(Malformed):
            opcode, kind, value = _words(args[3], size_max)
            flags = nx | kind << RESTORE_TYPE_AT | flags & FLAG_RELATIVE
            return request.single(opcode, flags, ttl or 0, value)
    if ttl is None or mistake:
        return request.single(OP_MISTAKE, nx, mistake)
    return request.single(OP_RESTORE if nx else OP_SET, flags, ttl, value)


def _words(payload: bytes, size_max: int) -> tuple[int, int, bytes]:
    """Return the opcode for the collection in a sealed payload, its type and its words. Raises Malformed, Refused."""
    encoding, is_valkey = payload[0], version_of(payload) == RDB_VALKEY
    is_timed, reader = has_expiring_fields(encoding, is_valkey), Payload(payload[1:-RDB_END_BYTES], size_max)
    if encoding in RDB_OF_MODULES or encoding == RDB_ARRAY and not is_valkey:
        raise Refused(ERR_RESTORE_ARRAY if encoding == RDB_ARRAY else ERR_RESTORE_MODULE)
    if (name := NAMES[TYPE_HASH] if is_timed else type_of(encoding, is_valkey)) is None:
        raise Malformed("the type is unknown")
    words: list[bytes] = []
    size, items = 4, reader.timed_fields(encoding, is_valkey) if is_timed else reader.items(encoding)
    try:
        for count, item in enumerate(items, 1):
            more = words_of_field(*item) if is_timed else words_of(KINDS[name], item)
            words += more
            size += sum(map(len, more)) + 4 * len(more)
            if count > CHANGED_MAX or size > size_max:
                raise TooLarge
    except TooLarge:
        raise Refused(ERR_RESTORE_LARGE) from None
    if not words:
        raise Malformed("the collection is empty")
    return OP_RESTORE_FIELDS if is_timed else OP_RESTORE_WORDS, KINDS[name], pack_words(words)


def check_restore_words(op: Operation) -> bool:
    kind = op.flags >> RESTORE_TYPE_AT & RESTORE_TYPE_MASK
    return op.arg >= 0 and (kind == TYPE_HASH if op.opcode == OP_RESTORE_FIELDS else kind in NAMES)


def run_restore_words(call: Call) -> bytes:
    [key] = call.keys
    if call.flags & FLAG_NX and call.store.find(key) is not None:
        return ERR_BUSY
    c = Collection(call.flags >> RESTORE_TYPE_AT & RESTORE_TYPE_MASK)
    is_timed, offset_ms = call.opcode == OP_RESTORE_FIELDS, call.all.shared.offset_ms
    try:
        items = fields_of_words(call.words, offset_ms) if is_timed else items_of_words(c.type, call.words)
        fill(c, (shifted_item(item, -offset_ms) for item in items), call.all.level)
    except Malformed:
        return ERR_DATA
    deadline = call.deadline()
    if 0 < deadline <= call.time_ms:
        call.changed(call.store.delete(key))
    else:
        call.all.shared.timed_fields += fields.timed(c)
        store(call, 0, c, EVENT_RESTORE, deadline)
        call.changed()
    return OK


def run_restore(call: Call) -> bytes:
    return run_set(call) if call.store.find(call.keys[0]) is None else ERR_BUSY


def run_mistake(call: Call) -> bytes:
    return ERR_BUSY if call.flags & FLAG_NX and call.store.find(call.keys[0]) is not None else call.mistake()
