"""Keys travel in batches if they are short, and else one by one."""

from collections.abc import Iterable, Iterator

from ...disk.snapshots import Entry
from ...disk.tools.dumps._dumps import Batch as Batch
from .compound import Compound, Items


def count_of(found: object) -> int:
    """Return the number of keys in a batch, or 1 for a single key."""
    return found.count if isinstance(found, Batch) else 1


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
