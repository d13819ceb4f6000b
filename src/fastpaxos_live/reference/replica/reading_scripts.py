"""Which scripts and functions have only read so far. That chooses the way of a request, and never its result.

The master remembers such a *reader* by a hash of its source or name. Each of its commands is tested for due keys at the
log time, as a GET is. Otherwise it would miss a lock whose renewal is in flight, and a later GET would find that lock.
If a key is due, or the script writes or sees a time after all, it runs to its end, since stopping it would cost the
interpreter with all compiled scripts. Then its writes and its reply are dropped, and it waits like any script. Except
for a due key, that happens once for each script, until the libraries change. A dropped run of a function costs its
library the variables. So FCALL never runs early, and a function of FCALL_RO stops being a reader when any of its runs
is dropped.

Readers also wait like any script once they have had 10 ms of a turn, while a client monitors, and while the store is
over its memory limit. In the first case the waiting scripts get the next turn to themselves, so that no turn holds two
whole steps.
"""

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
