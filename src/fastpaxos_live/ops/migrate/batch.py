"""Keys travel in batches if they are short, and else one by one.

A batch takes strings, hashes, lists, sets and sorted sets of up to about 256 KiB. A compiled reader stops before any
other record, and before one that is damaged or names a member twice; Python reads that one. Lines of JSON are read in
this way, too, with msgspec. Python reads all of CSV and of other JSON.

Larger collections, streams and hashes with fields that expire travel alone, as a `Compound` of Python objects. Except
in JSON, a stream's messages stay packed in runs of up to 100, which become XADDs or the nodes of a dump.
"""

from collections.abc import Callable, Iterable, Iterator

from ...disk.snapshots import Entry
from ...disk.tools.dumps._dumps import Batch as Batch
from .compound import Compound, Items


def count_of(found: object) -> int:
    """Return the number of keys in a batch, or 1 for a single key."""
    return found.count if isinstance(found, Batch) else 1


def grouped[P](parts: Iterable[P], size_of: Callable[[P], int], keys_max: int, bytes_max: int) -> Iterator[list[P]]:
    """Yield batches and single keys in lists, each of which ends as soon as it has that many keys or bytes."""
    group: list[P] = []
    count = size = 0
    for part in parts:
        group.append(part)
        count, size = count + count_of(part), size + size_of(part)
        if count >= keys_max or size >= bytes_max:
            yield group
            group, count, size = [], 0, 0
    if group:
        yield group


def keys_of(batch: Batch) -> list[Entry | Compound]:
    """Return the keys of a batch. This takes far longer than anything else that is done with one."""
    return [
        Entry(key, value, deadline, batch.database) if isinstance(value, bytes)
        else Compound(key, type, Items(value), deadline, batch.database)
        for key, type, value, deadline in batch.rows()]


def singly[T](keys: Iterable[Batch | T]) -> Iterator[Entry | Compound | T]:
    """Yield all keys one by one."""
    for found in keys:
        if isinstance(found, Batch):
            yield from keys_of(found)
        else:
            yield found
