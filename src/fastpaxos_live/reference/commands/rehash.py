"""What a series of changes in place may cost (store/edit.pyx of the compiled core).

The first change of a long value counts all of it: a snapshot may copy it, and below LEVEL_PIECES it is hashed anew.
Each further one counts only the pieces that it touches. From LEVEL_CHANGES on this decides whether a MultiOp runs, so
it depends only on the operations and the lengths of values.
"""

from xxhash import xxh64_intdigest

from ...codec.ops import Operation, op_code, op_database, op_decode
from ...spec import operations as spec
from ...spec.formats import FIELD_BYTES
from ...spec.levels import LEVEL_LARGE_VALUES


def may_shorten(op: Operation) -> bool:
    """Return whether a write may remove or replace the values of its keys."""
    expires_later = op.opcode == spec.OP_EXPIRE and op.flags & spec.FLAG_RELATIVE and op.arg > 0
    return op.opcode not in spec.KEEPS_LENGTH and not expires_later


class Changes:
    """The long values that the operations so far have changed in place, and have not replaced since."""

    def __init__(self) -> None:
        self._lengths: dict[int, int] = {}  # by the hash of key and database: the length that was paid for
        self.total = 0  # of these lengths, also of values that were replaced

    def note(self, part: bytes, size: int, level: int = 1) -> int:
        """Note a change in place that leaves at most `size` bytes. Return how many of them it hashes, twice each."""
        if size <= spec.CHANGE_BYTES:
            return size
        [(key, value)] = op_decode(part, 0).items
        hash = xxh64_intdigest(key, op_database(part, 0))
        known = min(self._lengths.get(hash, 0), size)
        most = spec.LARGE_CHANGED_BYTES_MAX if level >= LEVEL_LARGE_VALUES else spec.CHANGED_BYTES_MAX
        if self.total + size - known > most:
            self.clear()
            known = 0
        self._lengths[hash] = size
        self.total += size - known
        is_fields = op_code(part, 0) == spec.OP_BITFIELD
        touched = spec.CHANGE_STEP * (1 + len(value) // FIELD_BYTES) if is_fields else spec.CHANGE_BYTES + len(value)
        return min(size - known + touched, size)

    def forget(self, part: bytes) -> None:
        """Forget the values that another operation may replace."""
        opcode = op_code(part, 0)
        if not self.total or opcode in spec.READS:
            return
        if opcode in spec.EMPTIES or opcode in spec.TO_DATABASE or opcode in spec.CONTAINERS:
            self.clear()
        elif may_shorten(op := op_decode(part, 0)):
            for key, _ in op.items:
                self._lengths.pop(xxh64_intdigest(key, op_database(part, 0)), None)

    def clear(self) -> None:
        """Forget all values."""
        self._lengths.clear()
        self.total = 0
