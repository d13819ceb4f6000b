"""Operations as bytes: spec/operations.py lists them, spec/formats.py defines their layout."""

from collections.abc import Iterator
from typing import NamedTuple

from ..spec.formats import ITEM_BYTES, OP_BYTES, ItemHead, OperationHead, packing
from ..spec.levels import LEVEL_MANY_PARTS, LEVEL_PIPELINED, LEVEL_SETTLING
from ..spec.operations import (
    CONTAINERS,
    FLAG_ABSOLUTE,
    FLAG_GET,
    GIVES_VALUE,
    KEYLESS,
    LEVELS,
    MULTIOP_PIPELINED,
    MULTIOPS,
    OP_MULTIOP,
    OP_MULTIOP_RO,
    OP_SCRIPT,
    OP_SESSION,
    OP_SET,
    OP_TEST,
    OP_TTL,
    PARTS_COUNT_BITS,
    PARTS_MAX,
    READS,
    SESSION_ONCE,
    SHOWS_IDLE,
    TEST_EPOCH,
    WORDS,
)
from ..spec.types.hashes import FIELDS_ABSOLUTE, OP_HTTL
from .integer import parse_integer

DEADLINE_MAX = (1 << 63) - 1  # later ones are cut to this, so that a reply can show them

Items = list[tuple[bytes, bytes]]
"""The key and the value of each item."""

_HEADER = packing(OperationHead)
_ITEM = packing(ItemHead)


class Operation(NamedTuple):
    """A decoded operation."""

    opcode: int
    flags: int
    arg: int
    items: Items


def op_encode(opcode: int, flags: int, arg: int, items: Items, database: int = 0) -> bytes:
    """Return a whole operation; each item is (key, value)."""
    parts, size = [b""], OP_BYTES
    for key, value in items:
        parts += _ITEM.pack(len(key), len(value)), key, value
        size += ITEM_BYTES + len(key) + len(value)
    parts[0] = _HEADER.pack(size, len(items), arg, opcode, flags, database, 0)
    return b"".join(parts)


def op_decode(data: bytes | memoryview, at: int) -> Operation:
    """Return the operation at `at`."""
    _, count, arg, opcode, flags, _, _ = _HEADER.unpack_from(data, at)
    items = []
    at += OP_BYTES
    for _ in range(count):
        key_size, value_size = _ITEM.unpack_from(data, at)
        middle = at + ITEM_BYTES + key_size
        items.append((bytes(data[at + ITEM_BYTES : middle]), bytes(data[middle : middle + value_size])))
        at = middle + value_size
    return Operation(opcode, flags, arg, items)


def op_size(data: bytes | memoryview, at: int) -> int:
    """Return the size in bytes of the operation at `at`."""
    return int.from_bytes(data[at : at + 4], "little")


def op_count(data: bytes | memoryview) -> int:
    """Return the number of items of an operation."""
    return int.from_bytes(data[4:8], "little")


def op_words(part: bytes) -> int:
    """Return the number of words of an operation; only those of WORDS have any."""
    return int.from_bytes(op_decode(part, 0).items[0][1][:4], "little") if op_code(part, 0) in WORDS else 0


def op_code(data: bytes | memoryview, at: int) -> int:
    """Return the opcode of the operation at `at`."""
    return data[at + 16]


def op_database(data: bytes | memoryview, at: int) -> int:
    """Return the database of the keys of the operation at `at`."""
    return data[at + 18]


def op_place(operation: bytes, database: int) -> bytes:
    """Return the operation for keys of that database."""
    return operation[:18] + bytes([database]) + operation[19:]


def op_places(data: bytes | memoryview, at: int) -> Iterator[int]:
    """Yield the positions of the operations from `at` to the end."""
    while at < len(data):
        yield at
        at += op_size(data, at)


def op_multiop(tests: list[bytes], then: list[bytes], otherwise: list[bytes], flags: int = 0) -> bytes:
    """Return a MultiOp (PML 5.6): `then` runs if all tests succeed, else `otherwise`."""
    return op_join(b"".join([*tests, *then, *otherwise]), [len(tests), len(then), len(otherwise)], flags)


def op_join(parts: bytes, counts: list[int], flags: int) -> bytes:
    """Return a MultiOp of these parts; `counts` has the lengths of its three lists."""
    opcode = OP_MULTIOP_RO if all(is_read(op_code(parts, at)) for at in op_places(parts, 0)) else OP_MULTIOP
    arg = counts[0] | counts[1] << PARTS_COUNT_BITS | counts[2] << 2 * PARTS_COUNT_BITS
    return op_encode(opcode, flags, arg, [(b"", parts)])


def op_counts(arg: int) -> tuple[int, int, int]:
    """Return the lengths of the three lists of a MultiOp with this `arg`."""
    most = (1 << PARTS_COUNT_BITS) - 1
    return arg & most, arg >> PARTS_COUNT_BITS & most, arg >> 2 * PARTS_COUNT_BITS


def op_inner(data: bytes | memoryview, at: int) -> int:
    """Return the position of the operation in the request of a session at `at`."""
    return at + OP_BYTES + ITEM_BYTES + int.from_bytes(data[at + OP_BYTES : at + OP_BYTES + 4], "little")


def op_request(operation: bytes) -> int:
    """Return the position of what an operation is about: of itself, or of the operation in a session's request."""
    return op_inner(operation, 0) if op_code(operation, 0) == OP_SESSION else 0


def op_parts(data: bytes | memoryview, at: int = 0) -> Iterator[bytes]:
    """Yield what the operation at `at` consists of: the parts of a MultiOp, or the operation itself."""
    if op_code(data, at) == OP_SESSION:
        at = op_inner(data, at)
    end = at + op_size(data, at)
    if op_code(data, at) in CONTAINERS:
        at += OP_BYTES + ITEM_BYTES
    while at < end:
        size = op_size(data, at)
        yield bytes(data[at : at + size])
        at += size


def part_keys(part: bytes) -> int:
    """Return the number of keys in an operation without parts."""
    opcode = op_code(part, 0)
    return 0 if opcode in KEYLESS or opcode == OP_TEST and part[17] & TEST_EPOCH else op_count(part)


def op_keys(operation: bytes) -> int:
    """Return the number of keys in an operation, with those of its parts."""
    return sum(map(part_keys, op_parts(operation)))


def declared_keys(operation: bytes) -> list[bytes]:
    """Return the keys that the scripts of an operation name as such."""
    keys: list[bytes] = []
    for part in op_parts(operation):
        words = [word for word, _ in op_decode(part, 0).items] if op_code(part, 0) == OP_SCRIPT else []
        if len(words) > 3 and words[0].upper().startswith((b"EVAL", b"FCALL")):
            keys += words[3 : 3 + max(parse_integer(words[2]) or 0, 0)]
    return keys


def op_has(operation: bytes, opcodes: set[int]) -> bool:
    """Return whether this is one of those operations, or has one as a part."""
    return any(op_code(part, 0) in opcodes for part in op_parts(operation))


def op_level(data: bytes | memoryview, at: int = 0) -> int:
    """Return the level that the operation at `at` needs, with its parts."""
    levels = [LEVELS[op_code(part, 0)] for part in op_parts(data, at)]
    least = LEVEL_PIPELINED if is_pipelined(data, at) else LEVEL_SETTLING if is_sent_once(data, at) else 1
    return max([LEVEL_MANY_PARTS if len(levels) > PARTS_MAX else 1, least, *levels])


def is_sent_once(data: bytes | memoryview, at: int = 0) -> bool:
    """Return whether this is the request of a session, and its client sends no second copy."""
    return op_code(data, at) == OP_SESSION and data[at + 17] & SESSION_ONCE > 0


def is_pipelined(data: bytes | memoryview, at: int = 0) -> bool:
    """Return whether this is a MultiOp with MULTIOP_PIPELINED, or the request of a session with one."""
    at = op_inner(data, at) if op_code(data, at) == OP_SESSION else at
    return op_code(data, at) in MULTIOPS and data[at + 17] & MULTIOP_PIPELINED > 0


def is_read(opcode: int) -> bool:
    """Return whether operations of this kind leave the store unchanged."""
    return opcode in READS


def gives_value(operation: bytes) -> bool:
    """Return whether this is a write whose reply is a value."""
    opcode = op_code(operation, 0)
    return not is_read(opcode) and opcode in GIVES_VALUE or opcode == OP_SET and bool(operation[17] & FLAG_GET)


def part_asks_time(part: bytes) -> bool:
    """Return whether the reply to an operation without parts depends on the time: a TTL, or an idle time."""
    if op_code(part, 0) == OP_HTTL:
        return not part[17] & FIELDS_ABSOLUTE
    return op_code(part, 0) in SHOWS_IDLE or op_code(part, 0) == OP_TTL and not part[17] & FLAG_ABSOLUTE


def asks_time(data: bytes | memoryview, at: int) -> bool:
    """Return the same for the operation at `at`, or for any of its parts."""
    return any(map(part_asks_time, op_parts(data, at)))
