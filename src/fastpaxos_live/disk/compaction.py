"""Log compaction, and the retention of older snapshots and log for point-in-time recovery (PML 5.5, 7).

A snapshot replaces the log's first part. `meta.json` records the new beginning of the log before any of its files is
removed. So a start never loads an older snapshot, after which entries would be missing. The same holds for a snapshot
from another replica: the log then begins where its entries above that snapshot are.

`replay` can reach any moment since the oldest snapshot that the log goes back to. Retention also keeps a few later
snapshots, so that one of them can become the oldest.
"""

from collections.abc import Sequence
from typing import Annotated, NamedTuple, Protocol

import msgspec

from .files import Directory
from .snapshots import KEPT, BadSnapshot, Handle, read_handle, snapshots

SPACES = 2  # retained snapshots are at least this fraction of `time_ms`, or of `log_bytes`, apart
TIME_MAX = (1 << 63) - 1

U64 = Annotated[int, msgspec.Meta(ge=0)]  # msgspec's bounds end at 2^63


class Beginning(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The beginning of a log, as `meta.json` has it. In a new log all fields are empty."""

    position: U64 = 0  # of the first write group
    instance: U64 = 0  # all entries up to this one are only in snapshots
    history: U64 = 0  # the log hash up to there
    members: str = ""  # the membership entry in force then, in hexadecimal digits


class Needs(Protocol):
    """The part of a running replica that a new beginning depends on."""

    def delivered(self) -> int: ...

    def needs_from(self, instance: int) -> int: ...


def next_compaction(
    directory: Directory, cell_id: int, begins: Beginning, keep: int = KEPT, since_ms: int = TIME_MAX
) -> Handle | None:
    """Return the handle of the oldest snapshot if the log can be compacted up to it now, and has not been yet.

    There must be `keep` snapshots, and its log time must be at most `since_ms`. Raises BadSnapshot, OSError.
    """
    known = snapshots(directory)
    if len(known) < keep or known[-1] <= begins.instance:
        return None
    handle = read_handle(directory, cell_id, known[-1])
    return handle if handle.time_ms <= since_ms else None


def log_end(replica: Needs) -> int:
    """Return the position in the log up to which all entries are applied and durable."""
    return replica.needs_from(replica.delivered())


def beginning_after(replica: Needs, handle: Handle) -> Beginning:
    """Return where the log of a running replica may begin once the snapshot with this handle is durable."""
    return Beginning(
        replica.needs_from(handle.instance), handle.instance, handle.history, handle.members.hex())


class Retention(NamedTuple):
    """How far back an operator wants to be able to replay; the tighter limit applies."""

    time_ms: int = 0
    log_bytes: int = 0


NO_RETENTION = Retention()


class RecoveryPoint(NamedTuple):
    """A snapshot from which a replay can begin."""

    instance: int
    time_ms: int  # its log time
    log_bytes: int  # of the log after it


def readable_snapshots(directory: Directory, cell_id: int) -> list[Handle]:
    """Return the handles of all snapshots that can be read, the oldest first. Raises OSError (TRANSIENT)."""
    found = []
    for instance in reversed(snapshots(directory)):
        try:
            found.append(read_handle(directory, cell_id, instance))
        except BadSnapshot:
            continue
    return found


def retention_start(points: Sequence[RecoveryPoint], now_ms: int, retention: Retention) -> int:
    """Return the time since which `replay` should reach any moment. `points` has all snapshots, the oldest first."""
    fitting = [point.time_ms for point in points if point.log_bytes <= retention.log_bytes]
    if len(fitting) == len(points):
        return now_ms - retention.time_ms
    return max(now_ms - retention.time_ms, fitting[0] if fitting else now_ms)


def retained(points: Sequence[RecoveryPoint], since_ms: int, retention: Retention) -> set[int]:
    """Return the instances of the snapshots to keep besides the newest ones."""
    before = [point for point in points if point.time_ms <= since_ms]
    kept: list[RecoveryPoint] = []
    for point in (*before[-1:], *points[len(before) :])[:-KEPT]:
        if not kept or _are_apart(kept[-1], point, retention):
            kept.append(point)
    return {point.instance for point in kept}


def _are_apart(earlier: RecoveryPoint, later: RecoveryPoint, retention: Retention) -> bool:
    # Either limit may drop the oldest snapshot; retention then begins at the next one.
    return (
        later.time_ms - earlier.time_ms >= retention.time_ms // SPACES
        or earlier.log_bytes - later.log_bytes >= retention.log_bytes // SPACES)
