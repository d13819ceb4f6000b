"""The keys of a source that do not reach the cell, and the rules that all sources share."""

import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from ...codec.rdb_items import TYPES
from ...disk.snapshots import Entry
from ...spec.limits import DATABASES_MAX
from ...text import quoted
from ..compound import Compound
from ..libraries import LEFT_OUT

DEADLINE_MIN = 10**12  # ms since 1970: September 2001. In seconds it is 30,000 years ahead, as a duration 31 years
PASSED = "deadline has passed"
TOO_LONG = "longer than the cell allows"
FIELDS_EXPIRE = "with fields that expire"
ONLY_STRINGS = "the cell takes only strings until `fastpaxos-live upgrade finish` has raised its level"


class Other(NamedTuple):
    """A key of Redis whose value no cell can take."""

    key: bytes
    type: str
    deadline: int
    database: int
    why: str = ""  # if the type is one that a cell has


Found = Entry | Compound | Other


@dataclass
class Tally:
    """Decides which keys the cell gets, and counts the others by reason."""

    longest: int  # bytes of a key or a value
    left: Counter[str] = field(default_factory=Counter)
    notes: list[str] = field(default_factory=list)  # for the operator, about the source
    takes_collections: bool = False
    show: Callable[[str], None] = lambda text: None  # tells the operator how far the work is

    def admits(self, found: Found) -> bool:
        """Return whether the key is to be written now; count it otherwise."""
        if 0 < found.deadline <= now_ms():
            reason = PASSED  # writing it would delete a key of that name
        elif found.database >= DATABASES_MAX:
            reason = f"in db{found.database}"
        elif not isinstance(found, Entry) and not self.takes_collections:
            reason = f"of type {found.type}"
            if found.type in TYPES and ONLY_STRINGS not in self.notes:
                self.notes.append(ONLY_STRINGS)
        elif isinstance(found, Other):
            reason = f"of type {found.type} {found.why}".rstrip()
        elif longest_of(found) > self.longest:
            reason = TOO_LONG
        else:
            return True
        self.left[reason] += 1
        return False

    def note_libraries(self) -> None:
        """Note that the source has function libraries; once, though each node of a cluster has them."""
        if LEFT_OUT not in self.notes:
            self.notes.append(LEFT_OUT)


def longest_of(found: Entry | Compound) -> int:
    """Return the least `value_bytes_max` with which a cell takes a key."""
    return max(len(found.key), len(found.value) if isinstance(found, Entry) else found.items.longest)


def now_ms() -> int:
    """Return the current time in ms since 1970."""
    return time.time_ns() // 1_000_000


def check_deadline(deadline: int, name: str) -> int:
    """Return a deadline in ms since 1970. Raises ValueError for one that can't be meant so."""
    if deadline < DEADLINE_MIN:
        raise ValueError(
            f"{name} {deadline} lies before 2001: it is in seconds, or a duration, but must be milliseconds since 1970")
    return deadline


def shown(key: bytes) -> str:
    """Return a key for a message."""
    return quoted(key[:200].decode(errors="replace"))
