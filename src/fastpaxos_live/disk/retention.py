"""The past that a replica keeps beyond what a start needs, so that it can be replayed (PML 7).

Any moment since a time can be replayed if the log goes back to a snapshot that was taken before. Of the later snapshots
some are kept, so that one of them can take its place.
"""

from collections.abc import Sequence
from typing import NamedTuple

from .files import Directory
from .snapshots import KEPT, BadSnapshot, Handle, read_handle, snapshots

SPACES = 2  # the snapshots kept are at least this part of `time_ms`, or of `log_bytes`, apart


class Retention(NamedTuple):
    """The past that an operator wants to keep; the shorter one counts."""

    time_ms: int = 0
    log_bytes: int = 0


NOTHING = Retention()


class Mark(NamedTuple):
    """A snapshot as a place in the past."""

    instance: int
    time_ms: int  # the time in force
    log_bytes: int  # of the log after it


def readable(directory: Directory, cell_id: int) -> list[Handle]:
    """Return the handles of all snapshots that can be read, the oldest first. Raises OSError (PASSES)."""
    found = []
    for instance in reversed(snapshots(directory)):
        try:
            found.append(read_handle(directory, cell_id, instance))
        except BadSnapshot:
            continue
    return found


def past_begins(marks: Sequence[Mark], now_ms: int, retention: Retention) -> int:
    """Return the time since which each moment should be there. `marks` has all snapshots, the oldest first."""
    fitting = [mark.time_ms for mark in marks if mark.log_bytes <= retention.log_bytes]
    if len(fitting) == len(marks):
        return now_ms - retention.time_ms
    return max(now_ms - retention.time_ms, fitting[0] if fitting else now_ms)


def retained(marks: Sequence[Mark], since_ms: int, retention: Retention) -> set[int]:
    """Return the instances of the snapshots to keep besides the newest ones."""
    before = [mark for mark in marks if mark.time_ms <= since_ms]
    kept: list[Mark] = []
    for mark in (*before[-1:], *marks[len(before) :])[:-KEPT]:
        if not kept or _are_apart(kept[-1], mark, retention):
            kept.append(mark)
    return {mark.instance for mark in kept}


def _are_apart(earlier: Mark, later: Mark, retention: Retention) -> bool:
    # Either limit may end the past, which then begins at the next snapshot.
    return (
        later.time_ms - earlier.time_ms >= retention.time_ms // SPACES
        or earlier.log_bytes - later.log_bytes >= retention.log_bytes // SPACES)
