"""Checks that a store still has the newest base and its log. It reads only headers; `verify` reads everything.

The archiver looks for the newest base every 30 s, and for each object of its log every 10 minutes. It counts a loss as
a gap, and stores the object again or adds a base.
"""

from bisect import bisect_right
from collections.abc import Callable

from .generation import MANY_AHEAD, Generation, Note, fetched
from .objects import Damaged, Missing, name_of


class Audit:
    """Reads the header of each object once, and then watches its name. Its methods raise Damaged, StoreFailed."""

    def __init__(self, generation: Generation) -> None:
        self._generation = generation
        self._reached = 0  # the log leads from the base to this instance
        self._names = 0  # a hash of the base and the names up to there

    def check_base(self, note: Note) -> None:
        if note.head.last and self._generation.handle(note.base.name).history != note.head.after:
            raise Damaged(f"{note.base.name} is foreign: it is of another history")

    def check_log(self, note: Note, tip: int, go_on: Callable[[], None]) -> None:
        """Check that the objects lead from a base to that instance. `go_on` is called now and then."""
        base = note.head.last
        firsts = self._generation.firsts_from(base + 1) if tip > base else []

        def names(until: int) -> int:
            return hash((base, *(first for first in firsts if first <= until)))

        is_known = self._reached > base and names(self._reached) == self._names
        reached = self._reached if is_known else base
        # The last known object is read again: after a loss it may have been stored anew, with more entries.
        unread = firsts[max(0, bisect_right(firsts, reached) - 1) * is_known : bisect_right(firsts, tip)]
        try:
            for first, result in zip(unread, fetched(self._generation.head, unread, MANY_AHEAD), strict=True):
                go_on()
                if first > reached + 1:
                    break
                reached = max(reached, result.result().last)
        finally:
            self._reached, self._names = reached, names(reached)
        if reached < tip:
            raise Missing(f"log/{name_of(reached + 1)} is missing")
