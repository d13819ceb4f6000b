"""The keys of a snapshot or a backup."""

from collections.abc import Callable, Iterator

from ....codec.rdb_items import STREAM
from ....disk.files import Readable
from ....disk.snapshots import BadSnapshot, Entry, Members
from ....disk.tools.dumps.snapshot import Single, batches_in, stream_items
from ....scripts.catalog import holds_libraries, unpack
from ....spec.collections import TREE_EXTRA, TREE_MAIN, TYPE_STREAM
from ....spec.limits import DATABASES_MAX
from .. import compound
from ..batch import Batch
from ..compound import Compound, Items
from ..entries import found_of


def own_keys(
    file: Readable, on_libraries: Callable[[dict[bytes, bytes]], object], time_ms: int = 0, *, alone: bool = False
) -> Iterator[Batch | Entry | Compound]:
    """Yield those of its cell's slots, without fields that have expired at that time. Raises BadSnapshot, OSError.

    `on_libraries` gets the code of each function library, by its name. With `alone` the file must have nothing else.
    """
    try:
        for found in batches_in(file, room=compound.PIECE_BYTES, alone=alone):
            if found.database < DATABASES_MAX or isinstance(found, Batch):
                yield key_of(found, time_ms)
            elif holds_libraries(found.database, found.entry.key):
                on_libraries(unpack(found.entry.value))
    except ValueError as error:
        raise BadSnapshot(str(error)) from None


def key_of(found: Batch | Single, time_ms: int = 0) -> Batch | Entry | Compound:
    """Return a key without the fields that have expired at that time, or a batch. Raises ValueError, OSError."""
    if isinstance(found, Batch):
        return found
    database, entry, pieces = found
    if pieces is None:
        return Entry(entry.key, entry.value, entry.deadline, database)
    extra = [*pieces.records(TREE_EXTRA)]
    if entry.value[0] == TYPE_STREAM:  # its messages need not be in memory at once
        items = Items(stream_items(pieces.lists(TREE_MAIN), extra, compound.PIECE_BYTES))
        return Compound(entry.key, STREAM, items, entry.deadline, database)
    members = Members(entry.value[0], [*pieces.records(TREE_MAIN)], extra)
    return found_of(Entry(entry.key, b"", entry.deadline, database, collection=members), time_ms)
