"""Gets a snapshot of a running replica with every write that was acknowledged before the command began (PML 7).

While the master is current, no other master has acknowledged a later write. So a snapshot that reaches the commit
index of that moment has them all.
"""

from collections.abc import Callable, Generator
from typing import NamedTuple, Protocol

from ..files import Readable
from ..snapshots import BadSnapshot, Handle, cell_of, check_snapshot

POLL_S = 0.1
ATTEMPTS = 4  # the cause of a failure may pass, and a busy replica of an earlier release abandons snapshots
RETRY_S = 1.0  # between two attempts: space may be free by then, and the log has recorded the commit index
TIMEOUT_S = 10.0  # for an election, and for a replica that lags or is overloaded


class Master(NamedTuple):
    """The status of a master."""

    name: str
    commit_index: int
    is_current: bool  # it had no successor when it said so


class Saving(NamedTuple):
    """The status of the replica that takes the snapshot."""

    applied: int  # the last instance that it has applied
    in_progress: bool  # a snapshot is scheduled or being written
    has_succeeded: bool  # the last attempt did not fail
    instance: int  # the last one in its newest snapshot


class Source(Protocol):
    """A running replica and its cell, as an operator reaches them. None means that there was no answer."""

    name: str

    def master(self) -> Master | None: ...

    def status(self) -> Saving | None: ...

    def schedule_snapshot(self) -> None: ...


class Unavailable(Exception):
    """The replica or the master did not get ready in time; the text is one line."""


class SnapshotFailed(Exception):
    """A replica that has applied the log up to `instance` could not write a snapshot."""

    def __init__(self, instance: int) -> None:
        self.instance = instance


class OtherCell(BadSnapshot):
    """The downloaded snapshot belongs to another cell."""


def take_snapshot(source: Source, now_s: Callable[[], float]) -> Generator[float, None, int]:
    """Have the replica take a snapshot, and return its last instance. Yields the seconds that the caller must sleep.

    Raises Unavailable, SnapshotFailed.
    """
    def wait[T](ask: Callable[[], T | None], is_ready: Callable[[T], bool], trouble: str) -> Generator[float, None, T]:
        deadline = now_s() + TIMEOUT_S
        while (answer := ask()) is None or not is_ready(answer):
            if now_s() > deadline:
                raise Unavailable(trouble)
            yield POLL_S
        return answer

    master = yield from wait(
        source.master, lambda master: master.is_current,
        "no replica serves as master at the cell's addresses and holds its lease, "
        "so the snapshot might lack acknowledged writes")
    wanted = master.commit_index
    yield from wait(
        source.status, lambda own: own.applied >= wanted, f"{source.name} lags {master.name}: take the snapshot there")
    for attempt in range(ATTEMPTS):
        if attempt:
            yield RETRY_S
        source.schedule_snapshot()
        while (status := (yield from wait(source.status, bool, f"{source.name} does not answer"))).in_progress:
            yield POLL_S
        if status.has_succeeded and status.instance >= wanted:  # a restarted replica reports no failure either
            return status.instance
    raise SnapshotFailed(wanted)


def check_download(file: Readable, cell_id: int, instance: int) -> Handle:
    """Check all of a downloaded snapshot, which must reach that instance. Raises BadSnapshot, OSError."""
    if cell_of(file) != cell_id:
        raise OtherCell("it belongs to another cell")
    handle = check_snapshot(file, cell_id)
    if handle.instance < instance:
        raise BadSnapshot("it is older than the one that was just taken")
    return handle
