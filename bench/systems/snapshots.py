"""Snapshots that replicas take while a benchmark measures their cell, with the figures that they log."""

import re
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from itertools import cycle
from threading import Event

from redis import ResponseError

from fastpaxos_live.disk.files import OBSOLETE, UNFINISHED
from fastpaxos_live.testing import Cell, wait_until

from ..load.errors import LoadError

LIMIT_S = 1800.0  # for one snapshot
POLL_S = 0.2  # for its end: looking more often takes time from the clients, in the windows with snapshots only
ENDED = re.compile(
    r"event='snapshot taken' .*size=(\d+) seconds=([\d.]+) longest_step_ms=([\d.]+)|event='no snapshot was taken'"
)
SETTLE_S = 0.3  # after a snapshot, until the removal of the files that it replaces has begun
ONLY_ASKED = {"snapshot_log_bytes": 0}  # a limit of cells that take snapshots only for BGSAVE


@dataclass(frozen=True)
class Snapshot:
    """A snapshot as the replica logs it."""

    size: int
    seconds: float
    longest_step_ms: float  # processor time for which it held the replica's loop


def take(cell: Cell, i: int) -> Snapshot | None:
    """Have replica i take a snapshot, and wait for its end; return None if it was aborted."""
    log = cell.log(i)
    offset = log.stat().st_size

    def ended() -> re.Match[str] | None:
        time.sleep(POLL_S)
        cell.check_alive()
        if i not in cell.running():
            raise LoadError(f"replica {i} was killed during its snapshot")
        with log.open("rb") as file:
            file.seek(offset)
            return ENDED.search(file.read().decode(errors="replace"))

    with cell.client(i) as client:
        client.bgsave()
    size, seconds, longest_step_ms = wait_until(ended, f"a snapshot of replica {i}", LIMIT_S).groups()
    return None if size is None else Snapshot(int(size), float(seconds), float(longest_step_ms))


def taken(cell: Cell, i: int) -> Snapshot:
    """Have replica i take a snapshot, and return it. Raises LoadError if it was aborted."""
    found = take(cell, i)
    if found is None:
        raise LoadError(f"replica {i} aborted its snapshot: see its log")
    return found


@contextmanager
def _threads(count: int) -> Iterator[ThreadPoolExecutor]:
    """Run threads that wait for snapshots. After an error or a signal they end when their cell is killed."""
    pool = ThreadPoolExecutor(count)
    try:
        yield pool
    except BaseException:
        pool.shutdown(wait=False, cancel_futures=True)
        raise
    pool.shutdown()


def taken_by_all(cell: Cell) -> list[Snapshot]:
    """Have all running replicas take a snapshot at once. Raises LoadError if one was aborted."""
    with _threads(len(cell.ids)) as pool:
        return list(pool.map(lambda i: taken(cell, i), cell.running()))


def settle(cell: Cell) -> None:
    """Wait until the files are gone that snapshots have replaced, so that no window without snapshots pays for them."""
    time.sleep(SETTLE_S)

    def are_gone() -> bool:
        time.sleep(POLL_S)
        return not is_busy(cell)

    wait_until(are_gone, "the removal of old files", LIMIT_S)


@contextmanager
def whole(cell: Cell, i: int) -> Iterator[Future[Snapshot]]:
    """Have replica i take a snapshot. It is done when the files that it replaces are gone, too.

    Raises LoadError if it was aborted.
    """

    def work() -> Snapshot:
        found = taken(cell, i)
        settle(cell)
        return found

    with _threads(1) as pool:
        working = pool.submit(work)
        yield working
        working.result()


@contextmanager
def under_way(cell: Cell, i: int) -> Iterator[None]:
    """Have replica i begin a snapshot, and cancel it when the context ends. One that ends earlier is repeated."""
    stop = Event()

    def work() -> None:
        while not stop.wait(POLL_S):
            client.execute_command("BGSAVE", "SCHEDULE")

    with cell.client(i) as client, _threads(1) as pool:
        client.bgsave(schedule=False)
        working = pool.submit(work)
        try:
            yield
        finally:
            stop.set()
        working.result()
        with suppress(ResponseError):  # it has just ended
            client.execute_command("BGSAVE", "CANCEL")


def is_busy(cell: Cell) -> bool:
    """Return whether a replica writes a snapshot, or removes files."""
    cell.check_alive()
    patterns = f"snapshot.*{UNFINISHED}", f"*{OBSOLETE}"
    return any(any(cell.data(i).glob(pattern)) for i in cell.running() for pattern in patterns)


@dataclass
class Snapshots:
    """The snapshots of several windows."""

    taken: list[Snapshot] = field(default_factory=list)
    given_up: int = 0
    elapsed_s: float = 0.0  # of the windows

    @contextmanager
    def in_turn(self, cell: Cell) -> Iterator[None]:
        """Have the replicas take snapshots one after the other, without a pause, until the context ends.

        It begins with the first one, and ends after the last one. The master is first: its snapshot delays clients
        most, and a large one lasts longer than the context.
        """
        master = cell.master()
        order = [master, *(i for i in cell.ids if i != master)]
        stop, before = Event(), len(self.taken) + self.given_up

        def work() -> None:
            for i in cycle(order):
                if (found := take(cell, i)) is None:
                    self.given_up += 1
                else:
                    self.taken.append(found)
                if stop.is_set():
                    return

        def begun() -> bool:
            return len(self.taken) + self.given_up > before or any(cell.data(master).glob(f"snapshot.*{UNFINISHED}"))

        with _threads(1) as pool:
            working = pool.submit(work)
            try:
                wait_until(begun, "the beginning of a snapshot")
                began = time.monotonic()
                yield
            finally:
                stop.set()
            working.result()
            self.elapsed_s += time.monotonic() - began

    def figures(self) -> dict[str, float]:
        """Return the figures for a row of a result."""
        found = {
            "snapshots": len(self.taken),
            "snapshots_given_up": self.given_up,
            "snapshot_share": min(1.0, sum(one.seconds for one in self.taken) / self.elapsed_s),
        }
        if self.taken:
            found["snapshot_bytes"] = self.taken[-1].size
            found["snapshot_seconds"] = statistics.median(one.seconds for one in self.taken)
            steps = [one.longest_step_ms for one in self.taken]
            found["longest_step_ms"], found["median_longest_step_ms"] = max(steps), statistics.median(steps)
        return found
