"""OBJECT, MEMORY USAGE and DEBUG: they describe a value as Redis would store it. Python answers other subcommands."""

from ...codec.crc64 import crc64
from ...codec.integer import parse_integer
from ...codec.rdb import packed_bytes
from ...codec.reply import OK, array, bulk, integer, line
from ...spec import operations as spec
from ...spec.errors import ERR_FREQ, ERR_IDLETIME, ERR_NO_KEY, ERR_NO_TEXT, ERR_REPLY, ERR_SYNTAX
from ...spec.limits import REQUEST_KEYS_MAX
from ..store.entry import Entry, weight
from .call import Call
from .encodings import encoding_of
from .options import Options
from .request import REPLY, Encoded, Refused, Request, encode_call, on_keys, operation, option_of
from .scan import cursor_of
from .strings import fit_reply

EMBEDDED_BYTES_MAX = 44  # of a value that Redis stores next to its header
SHARED_NUMBERS = 10000  # from 0 on: Redis stores each of them once
SHARED_REFERENCES = 2147483647
POPULATED_BYTES = 32  # that a key needs at most besides the prefix, with a value of no given length

_OBJECT = {
    b"ENCODING": spec.OBJECT_ENCODING, b"REFCOUNT": spec.OBJECT_REFCOUNT, b"IDLETIME": spec.OBJECT_IDLETIME,
    b"FREQ": spec.OBJECT_FREQ,
}  # fmt: skip


def encode_object(request: Request) -> Encoded:
    args = request.args
    if len(args) != 3 or args[1].upper() not in _OBJECT:
        return encode_call(request)
    return on_keys(spec.OP_OBJECT, _OBJECT[args[1].upper()], 0, args[2:])


def encode_memory(request: Request) -> Encoded:
    args = request.args
    if len(args) < 3 or args[1].upper() != b"USAGE":
        return encode_call(request)
    options = Options(args, 3)
    while options.left:  # the memory is counted, so nothing is sampled
        if not options.take(b"SAMPLES", 1) or options.integer() < 0:
            raise Refused(ERR_SYNTAX)
    return on_keys(spec.OP_OBJECT, spec.OBJECT_MEMORY, 0, args[2:3])


def encode_debug(request: Request) -> Encoded:
    args, word = request.args, option_of(request.args[1])
    if len(args) == 3 and word in (b"OBJECT", b"SDSLEN"):
        return on_keys(spec.OP_OBJECT, spec.OBJECT_ALL if word == b"OBJECT" else spec.OBJECT_LENGTHS, 0, args[2:])
    if len(args) >= 3 and word == b"DIGEST-VALUE":
        return on_keys(spec.OP_DIGEST, 0, 0, args[2:])
    if 3 <= len(args) <= 5 and word == b"POPULATE":
        return populate(args, request.value_bytes_max)
    return encode_call(request)


def populate(args: list[bytes], value_bytes_max: int) -> Encoded:
    """Encode DEBUG POPULATE as a write of the missing keys."""
    count = parse_integer(args[2])
    prefix = args[3] if len(args) > 3 else b"key"
    size = parse_integer(args[4]) if len(args) > 4 else 0
    if count is None or count < 0 or size is None or size < 0:
        raise Refused(b"value is out of range, must be positive")
    if count > REQUEST_KEYS_MAX or count * (POPULATED_BYTES + len(prefix) + size) > value_bytes_max:
        raise Refused(b"too many keys, or too long ones, for one request")
    items = []
    for number in range(count):
        value = b"value:%d" % number
        items.append((b"%b:%d" % (prefix, number), value[:size].ljust(size, b"\0") if size else value))
    return operation(spec.OP_MSET, spec.FLAG_NX, 0, items) if items else Encoded(REPLY, OK)


def run_object(call: Call) -> bytes:
    key = call.items[0][0]
    if call.flags >= spec.OBJECT_MEMORY:  # which Redis does not count as reads
        return _inspected(call, key)
    entry = call.find()[0]
    if entry is None:
        return call.null
    encoding, references = _stored(call, key, entry)
    if call.flags == spec.OBJECT_ENCODING:
        return bulk(encoding)
    if call.flags == spec.OBJECT_REFCOUNT:
        return integer(references)
    uses, hash = call.all.uses, call.store.hash(key) + call.store.number
    if uses and uses.by_frequency:
        return ERR_IDLETIME if call.flags == spec.OBJECT_IDLETIME else integer(uses.frequency(hash))
    idle_ms = uses.idle_ms(hash) if uses else 0
    return integer(idle_ms // 1000) if call.flags == spec.OBJECT_IDLETIME else ERR_FREQ


def _stored(call: Call, key: bytes, entry: Entry) -> tuple[bytes, int]:
    # Returns Redis's encoding of a value, and its number of references.
    if (c := call.store.collection(key)) is not None:
        encoding = encoding_of(c)
        call.all.shared.check_used()
        return encoding, 1
    value, form = entry.value, entry.form
    number = parse_integer(value) if form == spec.FORM_SET else None
    if number is not None:
        return b"int", SHARED_REFERENCES if 0 <= number < SHARED_NUMBERS else 1
    return b"embstr" if len(value) <= EMBEDDED_BYTES_MAX and form != spec.FORM_RAW else b"raw", 1


def _inspected(call: Call, key: bytes) -> bytes:
    # Returns the reply to MEMORY USAGE, DEBUG OBJECT or DEBUG SDSLEN.
    entry = call.store.find(key)
    if entry is None:
        return call.null if call.flags == spec.OBJECT_MEMORY else ERR_NO_KEY
    value, memory = entry.value, call.store.memory_of(key)
    if call.flags == spec.OBJECT_MEMORY:
        return integer(memory)
    encoding, references = _stored(call, key, entry)
    if call.flags == spec.OBJECT_ALL:
        place = cursor_of(call.store.seed, call.store.rank(key)[0] >> spec.SCAN_COUNT_BITS)
        return line(
            b"Value at:0x%x refcount:%d encoding:%b serializedlength:%d lru:0 lru_seconds_idle:0"
            % (place, references, encoding, weight(entry).bytes if entry.is_collection else packed_bytes(value)))
    if call.flags != spec.OBJECT_LENGTHS:  # no request has such flags
        return ERR_FREQ
    if encoding == b"int" or entry.is_collection:
        return ERR_NO_TEXT
    return line(
        b"key_sds_len:%d, key_sds_avail:0, key_zmalloc: %d, val_sds_len:%d, val_sds_avail:0, val_zmalloc: %d"
        % (len(key), len(key), len(value), memory - len(key)))


def run_digest(call: Call) -> bytes:
    if not fit_reply([call.store.find(key) for key, _ in call.items], call):  # Redis does not count these as reads
        return ERR_REPLY
    entries = [call.store.checked(key) for key, _ in call.items]
    return array([line(b"%040x" % (0 if entry is None else (1 << 64) - 1 - crc64(entry.value))) for entry in entries])
