"""The function libraries among the entries of a snapshot."""

from collections.abc import Callable, Iterator

from ...disk.snapshots import Entry, Readable, cell_of, entries_in
from ...scripts.catalog import holds_libraries
from ...spec.limits import SESSIONS_AT

LEFT_OUT = "the source's function libraries are left out: `import` and `export --format rdb` copy them"


def keys_in(file: Readable, on_libraries: Callable[[], None]) -> Iterator[Entry]:
    """Yield the keys of a snapshot, and call `on_libraries` if it has some. Raises BadSnapshot, OSError."""
    for entry in entries_in(file, cell_of(file), sessions=True):
        if entry.database < SESSIONS_AT:
            yield entry
        elif holds_libraries(entry.database, entry.key):
            on_libraries()
