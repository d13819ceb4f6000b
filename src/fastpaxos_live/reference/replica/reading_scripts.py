"""Which scripts and functions have only read so far. That chooses the way of a request, and never its result."""

from xxhash import xxh3_64_intdigest

from ...codec.ops import op_code, op_decode, op_request
from ...spec.operations import OP_SCRIPT, READERS_SLOTS

_READER = 1
_WRITER = 2
_KINDS = _READER | _WRITER


def _routine_of(operation: bytes) -> int:
    # Returns a hash of the source or name in an EVAL, EVALSHA or FCALL_RO, without the bits of _KINDS; 0 for all else.
    # FCALL never runs early: a dropped run would lose its writes, but leave the variables of its library changed.
    if op_code(operation, at := op_request(operation)) != OP_SCRIPT:
        return 0
    words = [word for word, _ in op_decode(operation, at).items[:2]]
    if len(words) < 2 or not words[0].lower().startswith((b"eval", b"fcall_ro")):
        return 0
    return xxh3_64_intdigest(words[1]) & ~_KINDS


class Readers:
    """A table with one routine in each slot. A routine that another one displaces is unknown again."""

    def __init__(self) -> None:
        self._slots: dict[int, int] = {}  # a hash with its kind

    def has(self, operation: bytes) -> bool:
        """Return whether a request runs a routine that has only read so far."""
        routine = _routine_of(operation)
        return self._slots.get((routine >> 2) % READERS_SLOTS) == routine | _READER

    def note(self, operation: bytes, is_reader: bool, has_written: bool) -> None:
        """Remember a run. A writer stays one until the libraries change, so that it wastes only one early run."""
        routine = _routine_of(operation)
        if (
            has_written
            and op_code(operation, 0) == OP_SCRIPT
            and op_decode(operation, 0).items[0][0][:2].lower() == b"fu"
        ):
            self._slots.clear()
        slot = (routine >> 2) % READERS_SLOTS
        if routine and self._slots.get(slot) != routine | _WRITER:
            self._slots[slot] = routine | (_READER if is_reader else _WRITER)
