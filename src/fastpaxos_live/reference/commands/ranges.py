"""Ranges within values, as Redis reads them."""

from ...spec.formats import RangeRecord, packing

_RANGE = packing(RangeRecord)


def span_bound(record: bytes, size: int) -> int:
    """Return an upper bound for the length of a range in a value of at most that size."""
    first, last = _RANGE.unpack(record.ljust(_RANGE.size, b"\0"))
    return min(max(last - first + 1, 0), size) if (first < 0) == (last < 0) else size


def span(record: bytes, size: int) -> tuple[int, int]:
    """Return the first index of a range and the one after its last; they are equal if nothing is in it.

    `size` is that of the value, in the range's unit.
    """
    first, last = (max(at + size if at < 0 else at, 0) for at in _RANGE.unpack(record.ljust(_RANGE.size, b"\0")))
    end = min(last + 1, size)
    return (first, end) if first < end else (0, 0)
