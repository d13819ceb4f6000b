"""A real cell as a cache: its hit rate beside Redis's, and its memory, also across a failover and a restart."""

import numpy as np
import pytest
from tests.redis_server.witness import redis_server

from fastpaxos_live.testing import Cell, connect, wait_until

MIB = 1 << 20
AT_ONCE = 100  # keys in a request


def zipfian(keys, count, seed=0):
    weights = 1 / np.arange(1, keys + 1) ** 0.99
    return np.random.default_rng(seed).choice(keys, (count // AT_ONCE, AT_ONCE), p=weights / weights.sum())


def hit_rate(client, requests, value):
    """Read keys, and write the missing ones. Return the share of hits in the second half."""
    misses = []
    for numbers in requests:
        names = [b"key:%d" % number for number in numbers]
        missing = [name for name, found in zip(names, client.mget(names), strict=True) if found is None]
        assert not missing or client.mset(dict.fromkeys(missing, value))
        misses.append(len(missing))
    return 1 - np.mean(misses[len(misses) // 2 :]) / AT_ONCE


def test_the_policy_and_its_limit_outlive_masters_and_restarts(tmp_path):
    value, requests = b"v" * 1000, zipfian(10_000, 6000)
    with Cell(tmp_path) as cell:
        master = cell.wait_ready()
        with cell.client(master % 3 + 1) as client:
            client.config_set("maxmemory", MIB, "maxmemory-policy", "allkeys-lru")
            hit_rate(client, requests[:20], value)
            client.save()
            cell.kill(master)
            hit_rate(client, requests[20:40], value)
        cell.restart(*cell.running())
        cell.start(master)
        with cell.client(cell.wait_ready()) as client:
            hit_rate(client, requests[40:], value)
            wait_until(lambda: 900 < client.dbsize() < 1000, "a store within its limit")
        cell.wait_equal()
        assert {(info["maxmemory"], info["maxmemory_policy"]) for info in map(cell.info, cell.ids)} == {
            (MIB, "allkeys-lru")}
        with cell.client(1) as client:
            client.config_set("maxmemory-policy", "noeviction", "maxmemory", 2 * MIB)
        wait_until(lambda: {cell.info(id)["maxmemory"] for id in cell.ids} == {2 * MIB}, "the last limit of the cell")


@pytest.mark.long
@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu"])
def test_the_hit_rate_is_at_least_that_of_redis(tmp_path, policy):
    value, requests = b"v" * 200, zipfian(200_000, 1_000_000)
    with redis_server(tmp_path, "--maxmemory", "7mb", "--maxmemory-policy", policy) as port, connect(port) as redis:
        theirs, keys = hit_rate(redis, requests, value), redis.dbsize()
    with Cell(tmp_path / "cell", 1) as cell, cell.client(cell.wait_ready()) as client:
        client.mset({b"key:%d" % number: value for number in range(200_000 - keys, 200_000)})
        memory = client.info("memory")
        client.flushall()
        limit = memory["used_memory"] - memory["mem_not_counted_for_evict"]
        client.config_set("maxmemory", limit, "maxmemory-policy", policy)
        ours = hit_rate(client, requests, value)
        print(f"{policy}: {ours:.4f} with {client.dbsize()} keys; Redis has {theirs:.4f} with {keys}")
        assert client.dbsize() <= keys and ours >= theirs


@pytest.mark.long
@pytest.mark.parametrize("size", [100, 4000])
def test_resident_memory_stays_within_four_thirds_of_the_limit(tmp_path, size):
    limit, value = 512 * MIB, b"v" * size
    count = min(1000, MIB // size)
    with Cell(tmp_path) as cell:
        master, peak = cell.wait_ready(), 0
        with cell.client(master % 3 + 1) as client:
            client.config_set("maxmemory", limit, "maxmemory-policy", "allkeys-lfu")
            firsts = range(0, 2 * limit // (size + 50), count)
            for first in firsts:
                assert client.mset({b"key:%d" % number: value for number in range(first, first + count)})
                if first == firsts[3 * len(firsts) // 4]:
                    cell.kill(master)
                peak = max(peak, *map(cell.memory, cell.running()))
            print(f"values of {size} bytes: at most {peak / limit:.2f} of the limit is resident")
            assert client.info("stats")["evicted_keys"] > 0 and peak <= limit * 4 // 3
