"""The keys of snapshots, for `export`."""

from collections.abc import Iterator
from functools import cache

from ...disk.snapshots import Entry, time_of
from .. import feedback
from ..files import ReadFile
from .batch import Batch
from .compound import Compound
from .read.snapshot import own_keys
from .read.tally import LEFT_OUT


def keys_of(files: list[ReadFile]) -> Iterator[Batch | Entry | Compound]:
    """Yield the keys that each snapshot has at its time. Raises BadSnapshot."""
    note_libraries = cache(lambda: feedback.warn(LEFT_OUT))  # once, though each cell has them
    for file in files:
        yield from own_keys(file, lambda _: note_libraries(), time_of(file))
