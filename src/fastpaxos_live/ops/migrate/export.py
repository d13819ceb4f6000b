"""The keys of snapshots, for `export`."""

from collections.abc import Iterator
from functools import cache

from ...disk.snapshots import Entry
from ...disk.tools.slots import share_of
from ...disk.tools.walk import time_of
from .. import feedback
from ..files import ReadFile
from .compound import Compound
from .entries import found_of
from .libraries import LEFT_OUT, keys_in


def keys_of(files: list[ReadFile]) -> Iterator[Entry | Compound]:
    note_libraries = cache(lambda: feedback.warn(LEFT_OUT))  # once, though each cell has them
    for file in files:
        share, time_ms = share_of(file), time_of(file)
        own = (entry for entry in keys_in(file, note_libraries) if share.has(entry.database, entry.key))
        yield from (found_of(entry, time_ms) for entry in own)
