"""Finds the last write of a client in a history. A cell that nobody uses has entries, too."""

from collections.abc import Sequence
from typing import NamedTuple

from ...codec.frames import value_header
from ...codec.ops import op_code, op_size
from ...codec.times import shifted
from ...spec.formats import OPERATIONS, VALUE_BYTES
from ...spec.operations import OF_HOST, OP_EVICT, OP_USERS, WRITES
from .generation import Generation, Note
from .objects import Damaged

# The cell itself changes the table of users and settings, as when a trial ends.
OF_CLIENTS = frozenset(WRITES - OF_HOST - {OP_EVICT, OP_USERS})


class Written(NamedTuple):
    """Bounds for the wall time of the last write. They differ if only a base has that part of the log."""

    least_ms: int
    most_ms: int


def has_write(value: bytes) -> bool:
    """Return whether a log entry has a client's write."""
    at = VALUE_BYTES if value_header(value).kind == OPERATIONS else len(value)
    while at < len(value):
        if op_code(value, at) in OF_CLIENTS:
            return True
        at += op_size(value, at) or len(value)
    return False


def last_write(
    generation: Generation, notes: Sequence[Note], instance: int, time_ms: int, after_ms: int = 0
) -> Written:
    """Search backwards from an instance, and leave out what is later than `time_ms`. Raises StoreFailed.

    The search ends at `after_ms`, with bounds.
    """
    until_ms = time_ms
    for note in reversed([note for note in notes if note.head.last <= instance and note.head.time_ms <= until_ms]):
        firsts = generation.firsts(note.head.last) if instance > note.head.last else []
        for result in generation.fetch_spans([first for first in reversed(firsts) if first <= instance]):
            try:
                head, span = result.result()
            except Damaged:
                break
            if span.last < instance:
                break
            for entry in reversed([*span.split(instance)[0].entries()]):
                if 0 < (entry_ms := shifted(value_header(entry.value).time_ms, head.offset_ms)) <= until_ms:
                    time_ms = entry_ms
                    if has_write(entry.value):
                        return Written(time_ms, time_ms)
                    if time_ms <= after_ms:
                        return Written(0, time_ms)
            if (instance := span.first - 1) <= note.head.last:
                break
        if instance > note.head.last:
            break
        if note.about.written is not None:
            return Written(*note.about.written)
        time_ms = min(time_ms, note.head.time_ms)
    return Written(0, time_ms)
