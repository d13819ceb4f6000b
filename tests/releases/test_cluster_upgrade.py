"""A cluster of the last release, under load: upgrade, roll back, upgrade again, and finish. Slots move in between."""

from concurrent.futures import ThreadPoolExecutor
from itertools import cycle
from threading import Event

import pytest
from tests.kit.clusters import key_in, slots_of, tool
from tests.releases.test_rolling_upgrade import NEW, OLD, MixedCell

from fastpaxos_live.client import Client
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.testing import WAIT_S

pytestmark = pytest.mark.long
KEYS = [key_in(range(first, first + 1000)) for first in range(0, 16_000, 2000)]
PACE_S = 0.005


class Counters:
    """A client that increments keys all over the slots. Each reply shows whether a write was lost or repeated."""

    def __init__(self, pool, addresses):
        self.values, self.stopping = dict.fromkeys(KEYS, 0), Event()
        self.work = pool.submit(self._count, addresses)

    def _count(self, addresses):
        with Client(*addresses.split(","), retry_timeout=WAIT_S) as client:
            for key in cycle(KEYS):
                assert client.incr(key) == self.values[key] + 1, key
                self.values[key] += 1
                if self.stopping.wait(PACE_S):
                    return

    def rounds(self):
        assert not self.work.done(), self.work.result()
        return min(self.values.values())


class Shard(MixedCell):
    def __init__(self, folder, n):
        super().__init__(folder / f"c{n}", settings={"name": f"c{n}", "id": 4710 + n})
        self.counters = None

    def wait_served(self):
        before = self.counters.rounds()
        self.until(lambda: self.counters.rounds() > before + 1, "a write to each key")

    def switch_all(self, version):
        for i in self.ids:
            self.switch(i, version, is_clean=i != 2)

    def take_slots(self):
        assert 0 not in slots_of(self)
        tool("move", self, "0-2999")
        assert 0 in slots_of(self)
        self.wait_served()


def test_a_cluster_is_upgraded_rolled_back_and_finished(tmp_path):
    with Shard(tmp_path, 1) as one, Shard(tmp_path, 2) as two, ThreadPoolExecutor(1) as pool:
        one.run_old("cluster", "add", one.addresses(), two.addresses()).check_returncode()
        one.counters = two.counters = counters = Counters(pool, one.addresses())
        try:
            for cell, version, taker in ((one, NEW, two), (two, NEW, one), (one, OLD, two), (two, OLD, one)):
                cell.switch_all(version)
                taker.take_slots()
            for cell in one, two:
                cell.switch_all(NEW)
            for cell in one, two:
                assert cell.upgrade("finish")["level"] == LEVEL_MAX
                cell.survive(cell.master())
            two.take_slots()
        finally:
            counters.stopping.set()
        counters.work.result()
        for cell in one, two:
            cell.wait_equal()
