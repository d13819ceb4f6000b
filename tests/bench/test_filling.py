"""The data of a benchmark gets written, also if the master loses its lease meanwhile, as on a busy machine."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from bench.load import redis_benchmark, writes
from bench.load.errors import LoadError
from bench.runs import collections
from tests.kit.programs import require_tool

from fastpaxos_live.testing import Cell, wait_until

# How to fill, and the range of the keys that exist then.
FILLS = {
    "each key": (lambda port: writes.fill(port, 2000, 10), range(2000, 2001)),
    "random keys": (redis_benchmark.fill, range(60_000, 100_000)),
    "collections": (lambda port: collections._fill(port, collections._hashes(2000)), range(2000, 2001)),
}


@pytest.fixture(scope="module")
def cell(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("cell"), limits={"write_timeout_ms": 1000, "wait_master_ms": 1000}) as started:
        yield started


@pytest.mark.parametrize("name", ["each key", *(pytest.param(one, marks=pytest.mark.long) for one in [*FILLS][1:])])
def test_a_fill_goes_on_after_the_master_has_lost_its_lease(cell, name):
    fill, keys = FILLS[name]
    if name == "random keys":
        require_tool("redis-benchmark")
    master = cell.wait_ready()
    client, followers = cell.client(master), [i for i in cell.ids if i != master]
    client.flushall()
    errors = client.info("stats")["total_error_replies"]
    with ThreadPoolExecutor(1) as pool:
        for i in followers:
            cell.pause(i)
        try:
            filled = pool.submit(fill, cell.ports[master])
            wait_until(lambda: client.info("stats")["total_error_replies"] > errors, "a failed write")
        finally:
            for i in followers:
                cell.resume(i)
        filled.result()
    assert cell.client(cell.wait_ready()).dbsize() in keys


def test_a_fill_ends_at_another_error(cell):
    master = cell.wait_ready()
    cell.client(master).set(collections.KEY, "a string")
    with pytest.raises(LoadError, match="WRONGTYPE"):
        collections._fill(cell.ports[master], collections._sorted_set(10))
