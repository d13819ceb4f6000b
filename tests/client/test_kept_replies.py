"""The replies that sessions keep have their own bound, and displace no data."""

import pytest

from fastpaxos_live.client import Client
from fastpaxos_live.testing import Cell

PAGE = bytes(50 << 10)


@pytest.mark.parametrize("policy", ["allkeys-lru", "noeviction"])
def test_they_neither_evict_keys_nor_refuse_writes(tmp_path, policy):
    with Cell(tmp_path, 1, fsync="never") as cell, Client(cell.addresses()) as client:
        client.execute_command("CONFIG SET", "maxmemory", "8mb", "maxmemory-policy", policy)
        for number in range(100):
            client.set(number, PAGE)
        for number in range(1000):  # each request has the session of another process
            assert client.getex(number % 100, ex=3600) == PAGE
            last = client._seed.sessions.pop()
        assert client.set(0, PAGE) and client.dbsize() == 100
        info = cell.info(1)
        assert info["used_memory"] - info["mem_not_counted_for_evict"] < 8 << 20
        assert info["used_memory_dataset"] < 30 << 20
        assert cell.client(1).execute_command("FPL.SESSION", last.id, last.number, "GETDEL", "none") == PAGE
