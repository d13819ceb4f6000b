"""Which keys an undo is about, and in which groups it writes them."""

from collections.abc import Collection, Iterable, Iterator, Sequence

from ...codec.glob import Glob, PatternTooLong
from ...codec.slots import key_slot
from ...disk.snapshots import Entry
from ...disk.tools.dumps._dumps import Batch, Patterns
from ...spec.cluster import SLOTS_OF_CLUSTER
from ...spec.limits import PATTERN_BYTES_MAX
from ...text import InputError
from ..migrate.batch import grouped

BATCH_KEYS, BATCH_BYTES = 5000, 1 << 20  # of a group, which is one pipeline
RECORD_BYTES = 100  # that Python takes for a member of a collection, besides its text


class Selection:
    """The keys that match any of the patterns, in any of the databases. Where none is given, all count."""

    def __init__(self, patterns: Sequence[bytes] = (), databases: Collection[int] = ()) -> None:
        """Read the patterns. Raises InputError."""
        try:
            for pattern in patterns:
                Glob(pattern)
        except PatternTooLong:
            raise InputError(f"a pattern has at most {PATTERN_BYTES_MAX} bytes") from None
        self._patterns = Patterns([*patterns], []) if patterns else None
        self._databases = databases
        self.slots: set[int] | None = None  # None: all

    def has(self, entry: Entry) -> bool:
        if self._databases and entry.database not in self._databases:
            return False
        if self.slots is not None and key_slot(entry.key) not in self.slots:
            return False
        return self._patterns is None or self._patterns.has(entry.key)

    def among(self, parts: Iterable[Batch | Entry]) -> Iterator[Batch | Entry]:
        """Yield the chosen keys."""
        chosen = None if self.slots is None else [int(slot in self.slots) for slot in range(SLOTS_OF_CLUSTER)]
        for part in parts:
            if not isinstance(part, Batch):
                yield from filter(self.has, [part])
            elif not self._databases or part.database in self._databases:
                batch = part if self._patterns is None else part.matching(self._patterns)
                own = batch if chosen is None else batch.divided(chosen).get(1)
                if own is not None and own.count:
                    yield own


def groups(parts: Iterable[Batch | Entry]) -> Iterator[list[Batch | Entry]]:
    """Yield the keys in lists with a limited size."""
    return grouped(parts, _size_of, BATCH_KEYS, BATCH_BYTES)


def _size_of(part: Batch | Entry) -> int:
    if isinstance(part, Batch):
        return part.size
    records = part.collection.records if part.collection else ()
    return len(part.key) + len(part.value) + sum(RECORD_BYTES + len(key) + len(value) for key, value in records)
