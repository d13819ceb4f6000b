"""Operations on values as Redis stores them: `run_x` executes `OP_X`."""

from ...codec.integer import parse_integer
from ...codec.rdb import pack, packed_bytes
from ...codec.reply import ERR_BUSY, ERR_FREQ, ERR_NO_KEY, ERR_NO_TEXT, bulk, integer, line
from ...spec.operations import (
    FLAG_NX,
    FORM_RAW,
    FORM_SET,
    OBJECT_ALL,
    OBJECT_ENCODING,
    OBJECT_IDLETIME,
    OBJECT_MEMORY,
    OBJECT_REFCOUNT,
    SCAN_COUNT_BITS,
)
from .call import Call
from .scan import cursor_of
from .strings import run_set

EMBEDDED_BYTES_MAX = 44  # of a value that Redis stores next to its header
SHARED_NUMBERS = 10000  # from 0 on: Redis stores each of them once
SHARED_REFERENCES = 2147483647


def run_dump(call: Call) -> bytes:
    call.read()
    value = call.store.whole(call.items[0][0])
    return call.null if value is None else bulk(pack(value))


def run_restore(call: Call) -> bytes:
    return run_set(call) if call.store.get(call.items[0][0]) is None else ERR_BUSY


def run_mistake(call: Call) -> bytes:
    return ERR_BUSY if call.flags & FLAG_NX and call.store.get(call.items[0][0]) is not None else call.mistake()


def run_object(call: Call) -> bytes:
    key = call.items[0][0]
    if call.flags >= OBJECT_MEMORY:  # which Redis does not count as reads
        return _inspected(call, key)
    value = call.read()[0]
    if value is None:
        return call.null
    encoding, references = _stored(value, call.store.form(key))
    if call.flags == OBJECT_ENCODING:
        return bulk(encoding)
    if call.flags == OBJECT_REFCOUNT:
        return integer(references)
    return integer(0) if call.flags == OBJECT_IDLETIME else ERR_FREQ  # accesses are not recorded


def _stored(value: bytes, form: int) -> tuple[bytes, int]:
    # Returns Redis's encoding of a value, and its number of references.
    number = parse_integer(value) if form == FORM_SET else None
    if number is not None:
        return b"int", SHARED_REFERENCES if 0 <= number < SHARED_NUMBERS else 1
    return b"embstr" if len(value) <= EMBEDDED_BYTES_MAX and form != FORM_RAW else b"raw", 1


def _inspected(call: Call, key: bytes) -> bytes:
    # Returns the reply to MEMORY USAGE, DEBUG OBJECT or DEBUG SDSLEN.
    value = call.store.get(key)
    if value is None:
        return call.null if call.flags == OBJECT_MEMORY else ERR_NO_KEY
    memory, (encoding, references) = call.store.memory_of(key), _stored(value, call.store.form(key))
    if call.flags == OBJECT_MEMORY:
        return integer(memory)
    if call.flags == OBJECT_ALL:
        place = cursor_of(call.store.seed, call.store.rank(key)[0] >> SCAN_COUNT_BITS)
        return line(
            b"Value at:0x%x refcount:%d encoding:%b serializedlength:%d lru:0 lru_seconds_idle:0"
            % (place, references, encoding, packed_bytes(value)))
    if encoding == b"int":
        return ERR_NO_TEXT
    return line(
        b"key_sds_len:%d, key_sds_avail:0, key_zmalloc: %d, val_sds_len:%d, val_sds_avail:0, val_zmalloc: %d"
        % (len(key), len(key), len(value), memory - len(key)))
