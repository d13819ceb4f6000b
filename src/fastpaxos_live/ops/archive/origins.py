"""Where a history comes from: the founding of its cell, and the time at which it began (peers/lineage.py).

A note states both. Those of release 0.5.0 don't, so they also follow from the bases and the log. 0 means unknown.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from ...codec.frames import value_header
from ...codec.stamps import EPOCHS
from ...disk.tools.past import Gap, Past, Span, handle_of
from ...peers.lineage import RANDOM_BITS, founding_of, is_recovered
from ...spec.formats import FIRST_GENERATION, MEMBERS, OPERATIONS
from .generation import Generation, Note, fetched

FOUNDING_ENTRIES = 64  # a new cell states its founding within so many
LEAP_OBJECTS = 64  # of the log, which are searched for an epoch
LEAP_S_MIN = 10**9  # an epoch below that of this time was not set by a clock


class Origin(NamedTuple):
    """What an archiver knows of the history that it stores."""

    founding: int = 0
    began_ms: int = 0


def is_other_founding(one: int, other: int) -> bool:
    """Return whether these are two foundings. An unknown one fits any."""
    return bool(one and other and one != other)


def founded_ms(founding: int) -> int:
    return founding >> RANDOM_BITS


def _founding_in(spans: Iterable[Span]) -> int:
    entries = islice((entry for span in spans for entry in span.entries()), FOUNDING_ENTRIES)
    members = (entry.value for entry in entries if value_header(entry.value).kind == MEMBERS)
    return next(filter(None, map(founding_of, members)), 0)


def founding_of_replica(past: Past) -> int:
    """Return the founding of a running replica's log. Raises Unreadable."""
    if past.meta.begins.members and (founding := founding_of(bytes.fromhex(past.meta.begins.members))):
        return founding
    for base in reversed(past.manifest.files.bases):
        with suppress(Gap):
            handle = handle_of(past, base)
            founding = founding_of(handle.members) if handle else _founding_in(past.spans(base, None, lambda *_: None))
            if founding:
                return founding
    return 0


def founding_of_base(generation: Generation, note: Note) -> int:
    """Return the founding of the cell that a base is of. Raises StoreFailed."""

    def first_spans() -> Iterator[Span]:
        first = 1
        while True:
            yield (span := generation.span(first)[1])
            first = span.last + 1

    if note.about.founding:
        return note.about.founding
    with suppress(Gap):
        return founding_of(generation.handle(note.base.name).members) if note.head.last else _founding_in(first_spans())
    return 0


def last_founding(generation: Generation, notes: Sequence[Note]) -> tuple[int, int]:
    """Return the founding of the newest bases, and how many bases come before them. Raises StoreFailed.

    Those have another founding: release 0.5.0 has taken a cell that was founded anew for the old one after a gap.
    """
    latest = 0
    for count, result in enumerate(fetched(lambda note: founding_of_base(generation, note), reversed(notes))):
        if is_other_founding(latest, founding := result.result()):
            return latest, len(notes) - count
        latest = latest or founding
    return latest, 0


def leap_ms(epoch: int) -> int:
    """Return the time of the restore or recovery that has set an epoch to the end of its second (codec/stamps.py)."""
    return 1000 * (epoch // EPOCHS) if epoch // EPOCHS >= LEAP_S_MIN else 0


def began_at_replica(past: Past, epoch: int) -> int:
    """Return when the generation of a running replica began, at the latest. `epoch` is that of its master, or 0."""
    meta, now_ms = past.meta, past.manifest.now_ms + past.manifest.offset_ms
    recovered_ms = meta.origin or meta.generation >> RANDOM_BITS if is_recovered(meta.generation) else 0
    return min(filter(None, (now_ms, recovered_ms, leap_ms(epoch))), default=0)


def began_in_archive(generation: Generation, number: int, notes: Sequence[Note], founding: int, entry_ms: int) -> int:
    """Return when a history began. `number` is the cell's own for its generation, and `entry_ms` its last entry's time.

    Raises StoreFailed.
    """
    if number == FIRST_GENERATION:
        return founded_ms(founding)
    if stated := [note.about.began_ms for note in notes if note.about.began_ms]:
        return min(stated)
    recovered_ms = number >> RANDOM_BITS if is_recovered(number) else 0
    return min(filter(None, (entry_ms, recovered_ms, leap_ms(_last_epoch(generation, notes[-1])))), default=0)


def _last_epoch(generation: Generation, note: Note) -> int:
    # Of all entries, only operations and some members entries have the epoch. Those of a restore are among the first.
    firsts = [first for first in generation.firsts(note.head.last) if first > note.head.last]
    for result in fetched(generation.span, [*reversed(firsts[-LEAP_OBJECTS:]), *firsts[:1]]):
        with suppress(Gap):
            headers = (value_header(entry.value) for entry in result.result()[1].entries())
            if epoch := max((each.epoch for each in headers if each.kind in (OPERATIONS, MEMBERS)), default=0):
                return epoch
    with suppress(Gap):
        return generation.handle(note.base.name).epoch if note.head.last else 0
    return 0
