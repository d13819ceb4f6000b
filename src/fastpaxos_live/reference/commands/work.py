"""The work of applied writes that the log does not show: the bytes of stored values that they read or make.

Both cores count the same, since a turn ends by it. It is the work of the compiled one.
"""

from xxhash import xxh64_intdigest

from ...codec.ops import gives_value, op_code, op_database, op_decode
from ...spec.limits import CHECKED_BYTES
from ...spec.operations import CONTAINERS, COPIES, GIVES_VALUE, LENGTHENS, TAKES_LONG
from ..store.databases import Databases
from .bounds import reply_bound
from .growth import longest, made_bytes


def note_work(all: Databases, operation: bytes) -> None:
    """Count a write, or a part of one, before it runs."""
    opcode = op_code(operation, 0)
    if opcode not in CONTAINERS and (opcode in TAKES_LONG or opcode in GIVES_VALUE or gives_value(operation)):
        in_place = opcode in LENGTHENS and opcode not in COPIES
        all.handled += _in_place(all, operation) if in_place else reply_bound(all, operation)


def _in_place(all: Databases, operation: bytes) -> int:
    # A long value is hashed once for a series of changes, unless too many others change in between.
    key = op_decode(operation, 0)[3][0][0]
    size = longest(all, operation, key, ())
    work = 2 * min(size, CHECKED_BYTES) + max(made_bytes(operation) - size, 0)
    hash = xxh64_intdigest(key, op_database(operation, 0))
    if size <= CHECKED_BYTES or hash in all.changed:
        return work
    all.changed.append(hash)
    return work + 2 * size
