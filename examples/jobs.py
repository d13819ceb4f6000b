"""A job queue that loses no job: the master is killed under 10,000 of them.

It runs a cell of three replicas in a temporary directory. Producers and workers use plain redis-py, and a stream with a
consumer group, in which a job stays pending until its worker has finished it.

    .venv/bin/python examples/jobs.py
"""

import sys
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle
from tempfile import TemporaryDirectory
from threading import Event
from typing import Any

from redis import Redis, RedisError
from rich.progress import Progress

from fastpaxos_live.testing import HOST, Cell

JOBS = 10_000
PRODUCERS = 8
WORKERS = 4
ABANDONED_MS = 2000  # after this time, any worker takes over a pending job
PATIENCE_S = 120


class Connection:
    """A client that repeats a failed request at the next replica."""

    def __init__(self, ports: list[int], first: int, over: Event) -> None:
        self._clients = cycle([Redis(HOST, port, retry=None) for port in ports[first:] + ports[:first]])
        self._client, self._over = next(self._clients), over

    def ask(self, request: Callable[..., Any], *args: Any, **options: Any) -> Any:
        """Return the reply to a method of Redis."""
        while True:
            try:
                return request(self._client, *args, **options)
            except RedisError:
                if self._over.wait(0.05):
                    raise
                self._client = next(self._clients)


def produce(connection: Connection, numbers: range, acknowledged: set[int]) -> None:
    """Enqueue jobs. One whose reply was lost may be in the queue twice."""
    for number in numbers:
        connection.ask(Redis.xadd, "jobs", {"number": number})
        acknowledged.add(number)


def work(connection: Connection, name: str, done: list[int], over: Event) -> None:
    """Do new jobs; if there are none, those that were given to a worker and never finished."""
    while not over.is_set():
        new = connection.ask(Redis.xreadgroup, "workers", name, {"jobs": ">"}, count=10, block=200)
        jobs = new[0][1] if new else connection.ask(Redis.xautoclaim, "jobs", "workers", name, ABANDONED_MS)[1]
        for id, fields in jobs:
            done.append(int(fields[b"number"]))
            connection.ask(Redis.xack, "jobs", "workers", id)


def run(cell: Cell) -> tuple[set[int], list[int]]:
    """Return the jobs that were acknowledged, and those that were done."""
    acknowledged: set[int] = set()
    done: list[int] = []
    over, ports, deadline = Event(), list(cell.ports.values()), time.monotonic() + PATIENCE_S
    cell.client(cell.master()).xgroup_create("jobs", "workers", mkstream=True)
    with ThreadPoolExecutor(PRODUCERS + WORKERS) as threads, Progress() as progress:
        bars = progress.add_task("acknowledged", total=JOBS), progress.add_task("done", total=JOBS)
        try:
            for i in range(PRODUCERS):
                threads.submit(produce, Connection(ports, i % 3, over), range(i, JOBS, PRODUCERS), acknowledged)
            for i in range(WORKERS):
                threads.submit(work, Connection(ports, i % 3, over), f"worker{i}", done, over)
            while min(len(acknowledged), len(set(done))) < JOBS and time.monotonic() < deadline:
                if len(acknowledged) > JOBS // 2 and len(cell.running()) == 3:
                    cell.kill(master := cell.master())
                    print(f"killed the master, r{master}, with {len(acknowledged) - len(done):,} jobs waiting")
                time.sleep(0.05)
                progress.update(bars[0], completed=len(acknowledged))
                progress.update(bars[1], completed=len(set(done)))
        finally:
            over.set()
    return acknowledged, done


def main() -> int:
    """Print what became of the jobs, and return the exit code."""
    with TemporaryDirectory() as folder, Cell(folder) as cell:
        acknowledged, done = run(cell)
    lost, repeated = acknowledged - set(done), sum(count > 1 for count in Counter(done).values())
    print(f"{len(acknowledged):,} acknowledged, {len(lost):,} lost, {repeated:,} done more than once")
    return int(len(acknowledged) < JOBS or bool(lost))


if __name__ == "__main__":
    sys.exit(main())
