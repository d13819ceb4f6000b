"""Which requests may be large, if `value_bytes_max` is above USUAL_VALUE_BYTES_MAX."""

from ...codec.ops import op_decode, op_parts
from ...codec.words import unpack_words
from ...spec.collections import TYPE_HASH
from ...spec.limits import LARGE_WORDS_MAX, REQUEST_SLACK, USUAL_REQUEST_BYTES_MAX, USUAL_VALUE_BYTES_MAX
from ...spec.operations import PARTS_BYTES_MAX, TAKES_LARGE, WORDS
from ...spec.types.dump import OP_RESTORE_FIELDS, OP_RESTORE_WORDS, RESTORE_TYPE_AT, RESTORE_TYPE_MASK


def parts_bytes_max(value_bytes_max: int) -> int:
    """Return the limit for the parts of a MultiOp or transaction, and for a script's writes. Any one value must fit."""
    return value_bytes_max + REQUEST_SLACK if value_bytes_max > USUAL_VALUE_BYTES_MAX else PARTS_BYTES_MAX


def is_oversized(operation: bytes) -> bool:
    """Return whether an operation, or one of its parts, is large as only those that store large values may be."""
    return not all(_is_of_usual_size(part) or _stores_large(part) for part in op_parts(operation))


def _is_of_usual_size(part: bytes) -> bool:
    # Whether the usual limits would allow it. A request may be a little longer than any of its keys and words.
    if not USUAL_VALUE_BYTES_MAX < len(part) <= USUAL_REQUEST_BYTES_MAX:
        return len(part) <= USUAL_VALUE_BYTES_MAX
    opcode, _, _, items = op_decode(part, 0)
    words = unpack_words(items[0][1]) if opcode in WORDS else []
    return all(len(text) <= USUAL_VALUE_BYTES_MAX for text in (*words, *(key for key, _ in items)))


def _stores_large(part: bytes) -> bool:
    # Whether nothing but strings and values of hashes can be large in it. A hash's values end its words.
    opcode, flags, _, items = op_decode(part, 0)
    is_payload = opcode in (OP_RESTORE_WORDS, OP_RESTORE_FIELDS)
    if opcode not in TAKES_LARGE or (is_payload and flags >> RESTORE_TYPE_AT & RESTORE_TYPE_MASK != TYPE_HASH):
        return False
    words = unpack_words(items[0][1]) if opcode in WORDS else []
    if not is_payload and (len(words) + 1 if words else 2 * len(items)) > LARGE_WORDS_MAX:
        return False
    each = 3 if opcode == OP_RESTORE_FIELDS else 2
    names = [word for at, word in enumerate(words) if (len(words) - at) % each != each - 1]
    return all(len(name) <= USUAL_VALUE_BYTES_MAX for name in (*names, *(key for key, _ in items)))
