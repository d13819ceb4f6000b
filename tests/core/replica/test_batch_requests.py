"""The limit of a batch in requests counts what clients send, and splits none of it."""

import pytest
from tests.core.replica.test_eviction import Cache, named
from tests.core.replica.test_pipelines import together
from tests.kit.hand import Cell

SCRIPT = "EVAL \"for i = 1, 5 do redis.call('INCR', 'n') end return redis.call('GET', 'n')\" 0"
REQUESTS = {
    "write": ["INCR n"],
    "transaction": ["MULTI", "INCR n", "INCR m", "SET k v", "EXEC"],
    "script": [SCRIPT],
    "write and read": ["INCR n", "GET n"],
}


@pytest.mark.parametrize("where", ["master", "follower"])
@pytest.mark.parametrize("kind", REQUESTS)
def test_a_batch_takes_that_many_requests(core, kind, where):
    found = {}
    for limit in (0, 1, 4):
        cell = Cell(core, redirect=2, batch_requests=limit).ready()
        me = cell.master() if where == "master" else cell.others(cell.master())[0]
        together(cell, me, [SCRIPT, "SET n 0"])  # the first run stores its source
        found[limit] = together(cell, me, REQUESTS[kind] * 12)
    assert found[0][0] == found[1][0] == found[4][0]
    assert (found[0][1], found[1][1], found[4][1]) == (1, 12, 3)


def test_scripts_and_writes_count_together(core):
    cell = Cell(core, batch_requests=3).ready()
    together(cell, cell.master(), [SCRIPT])
    assert together(cell, cell.master(), ["INCR n", SCRIPT] * 6)[1] == 4


def test_the_limit_changes_while_the_cell_serves(core):
    cell = Cell(core).ready()
    master = cell.replicas[cell.master()]
    for limit, entries in (2, 5), (0, 1):
        master.limit_batches(1 << 20, 0, limit)
        assert together(cell, cell.master(), ["INCR n"] * 10)[1] == entries


def test_the_request_of_a_session_counts_once(core):
    for limit, entries in (1, 6), (3, 2):
        cell = Cell(core, batch_requests=limit).ready()
        sessions = [together(cell, cell.master(), ["FPL.SESSION OPEN"])[0].split()[1].decode() for _ in range(6)]
        lines = [f"FPL.SESSION {session} 1 FPL.MULTIOP THEN 2 INCR n THEN 2 INCR n" for session in sessions]
        assert together(cell, cell.master(), lines)[1] == entries and cell.get(cell.master(), b"n") == b"12"


def test_evictions_do_not_count(core):
    cache = Cache(core, "allkeys-lru", limit=2_000_000, batch_requests=4)
    cache.put(old := named("old", 2200))
    kept, before = cache.count(old), cache.replicas[1].status()["instance_applied"]
    cache.put(named("new", 40))
    entries = cache.replicas[1].status()["instance_applied"] - before
    assert entries in (10, 11) and cache.count(old) < kept - 20  # a lack of room ends one batch early
