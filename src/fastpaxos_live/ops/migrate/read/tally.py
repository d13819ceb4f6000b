"""The keys of a source that do not reach the cell, and the rules that all sources share."""

import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from ....codec.rdb_items import HASH
from ....disk.snapshots import Entry
from ....spec.limits import DATABASES_MAX, LARGE_VALUE_BYTES_MAX, USUAL_VALUE_BYTES_MAX
from ....text import escape, quoted
from ..batch import Batch, count_of, keys_of
from ..compound import Compound, end_of
from ..selection import ALL, Selection
from .extras import Extras

DEADLINE_MIN = 10**12  # ms since 1970: September 2001. In seconds it is 30,000 years ahead, as a duration 31 years
PASSED = "deadline has passed"
TOO_LONG = "longer than the cell allows"
LEFT_OUT = "the source's function libraries are left out: `import` and `export --format rdb` copy them"
STRING = "string"
MODULE = "module"  # the type of a module's value in a file
NAMED_MAX = 20  # keys, for each reason
_SHOWN_BYTES = 200  # of a key


class Other(NamedTuple):
    """A key of Redis whose value no cell can take."""

    key: bytes
    type: str
    deadline: int
    database: int
    why: str = ""  # if the type is one that a cell has; for a module's value, the name of its type if that is known


Found = Entry | Compound | Other


@dataclass
class Tally:
    """Decides which keys the cell gets, counts the others by reason, and names the first of them."""

    longest: int  # bytes of a key or a value
    left: Counter[str] = field(default_factory=Counter)
    notes: list[str] = field(default_factory=list)  # for the operator, about the source
    show: Callable[[str], None] = lambda text: None  # tells the operator how far the work is
    selection: Selection = field(default=ALL, kw_only=True)
    takes_far_expiry: bool = field(default=False, kw_only=True)  # also times that look like a finer unit
    excluded: int = field(default=0, init=False)  # keys that the selection lacks; they are not in `left`
    is_lone_redis: bool = field(default=False, init=False)  # the source is a server that is in no cluster
    extras: Extras = field(default_factory=Extras, kw_only=True)
    databases: float = field(default=DATABASES_MAX, kw_only=True)  # from this number on, values are of no use
    is_verbatim: bool = field(default=False, kw_only=True)  # no clock changes a deadline, or makes it pass
    only_measures: bool = field(default=False, kw_only=True)  # a server yields no keys, and only sets `needed`
    # By reason: the database, the key, and the name of a module's type.
    named: dict[str, list[tuple[int, bytes, str]]] = field(default_factory=dict, init=False)
    unselected: int = field(default=0, init=False)  # of `left`: in other databases than that of the URL
    needed: int = field(default=0, init=False)  # the setting for the longest key that was left out, and could be taken
    advised: int = field(default=0, init=False)  # the same, when `new_advice` was last called

    def selected(self, keys: Iterable[Batch | Found]) -> Iterator[Batch | Found]:
        """Yield the keys of the selection, in their new databases; count the others."""
        selection = self.selection
        for found in keys:
            if (database := selection.database_for(found.database)) is None:
                self.excluded += count_of(found)
            elif isinstance(found, Batch):
                batch = found.matching(selection.patterns) if selection.has_patterns else found
                self.excluded += found.count - batch.count
                if batch.count:
                    yield batch.moved_to(database)
            elif selection.patterns.has(found.key):
                yield found if database == found.database else found._replace(database=database)
            else:
                self.excluded += 1

    def admitted(self, keys: Iterable[Batch | Found]) -> Iterator[Batch | Entry | Compound]:
        """Yield the keys that `admits` takes."""
        for found in keys:
            if not isinstance(found, Batch):
                if self.admits(found) and not isinstance(found, Other):
                    yield found
            elif self._fits(found):
                batch = found if self.is_verbatim else found.living(now_ms())
                if batch.count < found.count:
                    self.left[PASSED] += found.count - batch.count
                if batch.count:
                    yield batch
            else:
                yield from filter(self.admits, keys_of(found))

    def _fits(self, batch: Batch) -> bool:
        is_short = batch.longest <= min(self.longest, USUAL_VALUE_BYTES_MAX)
        return is_short and batch.database < self.databases

    def admits(self, found: Found) -> bool:
        """Return whether the key is to be written now; count it otherwise."""
        module = found.why if isinstance(found, Other) and found.type == MODULE else ""
        end = end_of(found) if isinstance(found, Compound) else found.deadline
        if 0 < end <= now_ms() and not self.is_verbatim:
            reason = PASSED  # writing it would delete a key of that name
        elif found.database >= self.databases:
            reason = f"in db{found.database}"
        elif isinstance(found, Other):
            reason = f"of type {found.type} {'' if module else found.why}".rstrip()
        elif is_too_long(found, self.longest):
            reason = TOO_LONG
            self.note_length(found.key, found.type if isinstance(found, Compound) else STRING, longest_of(found))
        else:
            return True
        self._leave(reason, found.database, found.key, module)
        return False

    def _leave(self, reason: str, database: int, key: bytes, module: str = "") -> None:
        self.left[reason] += 1
        if reason != PASSED and self.left[reason] <= NAMED_MAX:
            self.named.setdefault(reason, []).append((database, key, module))

    def leave_string(self, database: int, key: bytes, size: int) -> None:
        """Count a string that is too long, and was not read."""
        self._leave(TOO_LONG, database, key)
        self.note_length(key, STRING, size)

    def note_length(self, key: bytes, type: str, longest: int) -> None:
        """Note the length of a string, or of the longest member of a collection, for `advice`."""
        size = max(len(key), longest)
        may_be_large = type in (STRING, HASH) and len(key) <= USUAL_VALUE_BYTES_MAX
        if self.longest < size <= (LARGE_VALUE_BYTES_MAX if may_be_large else USUAL_VALUE_BYTES_MAX):
            self.needed = max(self.needed, size)

    def advice(self) -> str:
        """Return with which setting the cell would take keys that were too long, or "" if none would help."""
        if not self.needed:
            return ""
        return f"the largest key needs [limits] value_bytes_max = {self.needed} at all replicas"

    def new_advice(self) -> str:
        """Return `advice` if it has changed since the last call, and else ""."""
        before, self.advised = self.advised, max(self.advised, self.needed)
        return self.advice() if self.needed > before else ""

    def take_libraries(self, libraries: Mapping[bytes, bytes]) -> None:
        if self.extras.libraries is not None:
            self.extras.libraries.update(libraries)
        elif libraries:
            self.note_libraries()

    def note_libraries(self) -> None:
        """Note that the source has function libraries; once, though each node of a cluster has them."""
        if LEFT_OUT not in self.notes:
            self.notes.append(LEFT_OUT)


def longest_of(found: Entry | Compound) -> int:
    """Return the least `value_bytes_max` with which a cell takes a key."""
    return max(len(found.key), len(found.value) if isinstance(found, Entry) else found.items.longest)


def is_too_long(found: Entry | Compound, longest: int) -> bool:
    """Return whether a cell with that `value_bytes_max` refuses a key. Only strings and hashes may be large there."""
    size = longest_of(found)
    if size <= USUAL_VALUE_BYTES_MAX or size > longest or longest > LARGE_VALUE_BYTES_MAX:
        return size > longest
    return len(found.key) > USUAL_VALUE_BYTES_MAX or (isinstance(found, Compound) and found.type != HASH)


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
    return quoted(key[:_SHOWN_BYTES].decode(errors="replace"))


def key_text(database: int, key: bytes) -> str:
    """Return a key for a list, in the quotes that redis-cli reads."""
    text = escape(key[:_SHOWN_BYTES].replace(b"\\", b"\\\\").replace(b'"', b'\\"'))
    return f'db{database} "{text}"{"..." * (len(key) > _SHOWN_BYTES)}'
