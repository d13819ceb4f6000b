"""Transactions at each replica while the master is killed: each is executed once and as a whole, or not at all."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

import pytest
import redis

from fastpaxos_live.testing import Cell, wait_until


class Counter:
    """A client that counts up with WATCH, in two keys that always change together."""

    def __init__(self, cell: Cell, replica: int) -> None:
        self.client = cell.client(replica)
        self.done = self.unknown = self.refused = 0

    def run(self, over: Event) -> None:
        while not over.is_set():
            try:
                self.count()
                self.done += 1
            except redis.WatchError as error:  # also if the connection broke meanwhile
                self.refused += "occurred" not in str(error)
                self.unknown += "occurred" in str(error)
            except redis.ResponseError as error:
                self.unknown += not str(error).startswith(("TRYAGAIN", "CLUSTERDOWN"))
            except redis.ConnectionError:
                self.unknown += 1

    def count(self) -> None:
        with self.client.pipeline() as pipe:
            pipe.watch("n", "twice")
            n, twice = (int(text or 0) for text in pipe.mget("n", "twice"))
            assert twice == 2 * n
            pipe.multi()
            pipe.set("n", n + 1)
            pipe.incrby("twice", 2)
            assert pipe.execute() == [True, 2 * n + 2]


@pytest.mark.long(but=1)
@pytest.mark.parametrize("core", ["cython", "python"])
def test_no_transaction_is_lost_or_done_twice(tmp_path: Path, core: str) -> None:
    with Cell(tmp_path, core=core) as cell:
        cell.wait_ready()
        counters = [Counter(cell, i) for i in cell.ids]
        over = Event()
        with ThreadPoolExecutor() as pool:
            running = [pool.submit(counter.run, over) for counter in counters]
            try:
                wait_until(lambda: all(counter.done > 2 for counter in counters), "transactions at each replica")
                master = cell.master()
                cell.kill(master)
                cell.start(master)
                before = [counter.done for counter in counters]
                wait_until(lambda: all(c.done > n + 2 for c, n in zip(counters, before, strict=True)), "more of them")
            finally:
                over.set()
            for one in running:
                one.result()
        done = sum(counter.done for counter in counters)
        with cell.client(cell.master()) as client:
            n, twice = (int(text) for text in client.mget("n", "twice"))
        assert twice == 2 * n
        assert done <= n <= done + sum(counter.unknown for counter in counters)
        assert any(counter.refused for counter in counters)
        cell.wait_equal()
