"""The keys of a snapshot or a backup."""

from collections.abc import Callable, Iterator

from ....disk.files import Readable
from ....disk.snapshots import BadSnapshot, Entry, Members
from ....disk.tools.dumps.snapshot import Single, batches_in
from ....scripts.catalog import holds_libraries, unpack
from ....spec.collections import TREE_EXTRA, TREE_MAIN
from ....spec.limits import DATABASES_MAX
from .. import compound
from ..batch import Batch
from ..compound import Compound
from ..entries import found_of


def own_keys(
    file: Readable, on_libraries: Callable[[dict[bytes, bytes]], object], time_ms: int = 0
) -> Iterator[Batch | Entry | Compound]:
    """Yield those of its cell's slots, without fields that have expired at that time. Raises BadSnapshot, OSError.

    `on_libraries` gets the code of each function library, by its name.
    """
    try:
        for found in batches_in(file, room=compound.PIECE_BYTES):
            if isinstance(found, Batch):
                yield found
            elif found.database < DATABASES_MAX:
                yield found_of(_entry_of(found), time_ms)
            elif holds_libraries(found.database, found.entry.key):
                on_libraries(unpack(found.entry.value))
    except ValueError as error:
        raise BadSnapshot(str(error)) from None


def _entry_of(found: Single) -> Entry:
    database, entry, pieces = found
    if pieces is None:
        return Entry(entry.key, entry.value, entry.deadline, database)
    members = Members(entry.value[0], [*pieces.records(TREE_MAIN)], [*pieces.records(TREE_EXTRA)])
    return Entry(entry.key, b"", entry.deadline, database, collection=members)
