"""Sets of slots, and who owns each slot."""

from collections.abc import Callable, Iterable, Iterator
from itertools import groupby

from msgspec import Struct

from ...spec.cluster import SLOTS_OF_CLUSTER

Slots = tuple[tuple[int, int], ...]
"""The first and the last slot of each run, in order."""

ALL_SLOTS: Slots = ((0, SLOTS_OF_CLUSTER - 1),)
NOBODY = 0  # in place of a cell's id


class Range(Struct, frozen=True, array_like=True):
    """Neighbouring slots with the same owner."""

    first: int
    last: int
    owner: int = NOBODY
    revision: int = 0  # rises with each move of a slot


Ranges = tuple[Range, ...]
"""They have each slot once, in order."""

UNKNOWN: Ranges = (Range(*ALL_SLOTS[0]),)


def runs(slots: Iterable[int]) -> Slots:
    """Return these slots as runs."""
    groups = ([slot for _, slot in run] for _, run in groupby(enumerate(sorted({*slots})), lambda at: at[1] - at[0]))
    return tuple((run[0], run[-1]) for run in groups)


def each(slots: Slots) -> Iterator[int]:
    return (slot for first, last in slots for slot in range(first, last + 1))


def count(slots: Slots) -> int:
    return sum(last + 1 - first for first, last in slots)


def are_runs(slots: Slots) -> bool:
    """Return whether these are slots, in order."""
    bounds = [0, *(bound for first, last in slots for bound in (first, last + 1)), SLOTS_OF_CLUSTER]
    return bounds == sorted(bounds) and all(first <= last for first, last in slots)


def covers_all(ranges: Ranges) -> bool:
    slots = tuple((one.first, one.last) for one in ranges)
    return are_runs(slots) and count(slots) == SLOTS_OF_CLUSTER


def slots_text(slots: Slots, most: int = SLOTS_OF_CLUSTER) -> str:
    """Return up to that many runs, as in "0-99,200"."""
    shown = ",".join(str(first) if first == last else f"{first}-{last}" for first, last in slots[:most])
    return shown + ",..." * (len(slots) > most)


def owned(ranges: Ranges, owner: int) -> Slots:
    """Return the slots of a cell."""
    found: list[tuple[int, int]] = []
    for one in ranges:
        if one.owner == owner:
            found.append((found.pop()[0] if found and found[-1][1] + 1 == one.first else one.first, one.last))
    return tuple(found)


def owners(ranges: Ranges, slots: Slots = ALL_SLOTS) -> set[int]:
    """Return the cells that have any of these slots."""
    return {one.owner for one in ranges if any(first <= one.last and one.first <= last for first, last in slots)}


def shared(ours: Slots, theirs: Slots) -> Slots:
    """Return the slots that are in both sets."""
    return runs({*each(ours)} & {*each(theirs)})


def last_revision(ranges: Ranges) -> int:
    return max(one.revision for one in ranges)


def later(ours: Range, theirs: Range) -> Range:
    """Return the one that counts. Only two histories, as after a restore, can give two owners the same revision."""
    return theirs if (theirs.revision, theirs.owner) > (ours.revision, ours.owner) else ours


def combined(ours: Ranges, theirs: Ranges, choose: Callable[[Range, Range], Range]) -> Ranges:
    """Return for each slot the owner and the revision of the chosen one of its two ranges."""
    found: list[Range] = []
    left, right, first = 0, 0, 0
    while first < SLOTS_OF_CLUSTER:
        chosen, last = choose(ours[left], theirs[right]), min(ours[left].last, theirs[right].last)
        if found and (found[-1].owner, found[-1].revision) == (chosen.owner, chosen.revision):
            first = found.pop().first
        found.append(Range(first, last, chosen.owner, chosen.revision))
        left, right, first = left + (ours[left].last == last), right + (theirs[right].last == last), last + 1
    return tuple(found)


def assigned(ranges: Ranges, slots: Slots, owner: int, revision: int) -> Ranges:
    """Return the ranges with that owner for these slots."""
    marks: list[Range] = []
    at = 0
    for first, last in slots:
        marks += [Range(at, first - 1)] * (at < first) + [Range(first, last, owner, revision + 1)]
        at = last + 1
    marks += [Range(at, SLOTS_OF_CLUSTER - 1)] * (at < SLOTS_OF_CLUSTER)
    return combined(ranges, tuple(marks), lambda old, mark: Range(0, 0, owner, revision) if mark.revision else old)
