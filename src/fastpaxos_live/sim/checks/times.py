"""TIME in scripts never repeats, and rises in the order of their requests, unless the clock offset has changed."""

from itertools import islice
from typing import NamedTuple

from ...codec import ops
from ...codec.frames import value_header
from ...spec.formats import OPERATIONS, VALUE_BYTES
from ...spec.operations import OP_CLOCK
from .history import applied_values
from .invariants import CellCheck, Violation


def offset_step_ms(written: list[list[bytes]], check: CellCheck, since: int) -> int:
    """Return by how much a new clock offset may have moved wall times since then. It reads the whole log."""
    offsets, has_changed = [0], False
    for value, at in zip(applied_values(written, check.values), check.applied_at, strict=True):
        header = value_header(value)
        for place in islice(ops.op_places(value, VALUE_BYTES), header.operations * (header.kind == OPERATIONS)):
            if ops.op_code(value, place) == OP_CLOCK:
                offsets.append(ops.op_decode(value, place).arg)
                has_changed = at >= since
    return max(offsets) - min(offsets) if has_changed else 0


class Reading(NamedTuple):
    """What a script has seen."""

    us: int
    asked: int  # the true time of its request


class Readings:
    """Those of all clients of a run."""

    def __init__(self, written: list[list[bytes]], check: CellCheck) -> None:
        self._written, self._check = written, check
        self.latest: Reading | None = None  # the highest since the last step back
        self._all: dict[int, Reading] = {}

    def add(self, reading: Reading, earlier: Reading | None) -> None:
        """Take a reply. `earlier` was answered before its request, or on its connection. Raises Violation."""
        for other in self._all.get(reading.us), earlier:
            if other is not None and other.us >= reading.us:
                since = min(other.asked, reading.asked)
                if other.us - reading.us >= 1000 * offset_step_ms(self._written, self._check, since):
                    raise Violation(f"TIME in scripts does not rise: {reading.us} follows {other.us}")
                self.latest = None
        self._all[reading.us] = reading
        self.latest = max(reading, self.latest or reading)
