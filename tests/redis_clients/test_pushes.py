"""redis-py's subscriptions and its client-side cache, with real processes."""

import pytest
import redis
from redis.cache import CacheConfig
from redis.cluster import RedisCluster

from fastpaxos_live.testing import HOST, Cell, wait_until


def ports(cell: Cell) -> tuple[int, int, int]:
    """Return the port of the master, and those of two followers."""
    master = cell.ports[cell.master()]
    one, other = (port for port in cell.ports.values() if port != master)
    return master, one, other


def next_message(subscriber: redis.client.PubSub) -> tuple[str, object]:
    message = subscriber.get_message(timeout=30)
    return message["type"], message["data"]


@pytest.mark.parametrize("protocol", [2, 3])
def test_subscriptions_at_a_follower(cell: Cell, protocol: int) -> None:
    master, one, other = ports(cell)
    with redis.Redis(HOST, one, protocol=protocol) as client, client.pubsub() as subscriber:
        client.config_set("notify-keyspace-events", "Ex")
        subscriber.subscribe(f"news{protocol}")
        subscriber.psubscribe("__keyevent@0__:*")
        assert [next_message(subscriber) for _ in range(2)] == [("subscribe", 1), ("psubscribe", 2)]
        long = b"x" * (2 << 20)
        for port in (master, other):
            with redis.Redis(HOST, port) as publisher:
                assert publisher.publish(f"news{protocol}", long) >= 0
                assert next_message(subscriber) == ("message", long)
        client.set("brief", 1, px=1)
        assert next_message(subscriber) == ("pmessage", b"brief")
        subscriber.ping("alive")
        assert next_message(subscriber) == ("pong", b"alive")
        client.config_set("notify-keyspace-events", "")


def test_shard_channels_of_a_cluster_client(cell: Cell) -> None:
    with RedisCluster(HOST, ports(cell)[1]) as cluster:
        subscriber = cluster.pubsub()
        subscriber.ssubscribe("shard")
        assert wait_until(lambda: subscriber.get_sharded_message(timeout=1), "a confirmation")["type"] == "ssubscribe"
        assert cluster.spublish("shard", "m") == 1
        assert wait_until(lambda: subscriber.get_sharded_message(timeout=1), "a message")["data"] == b"m"
        subscriber.close()


@pytest.mark.parametrize("place", [0, 1])
def test_the_client_side_cache(cell: Cell, place: int) -> None:
    *places, other = ports(cell)
    with redis.Redis(HOST, places[place], protocol=3, cache_config=CacheConfig()) as client:
        with redis.Redis(HOST, other) as writer:
            for value in (b"1", b"2", b"3"):
                writer.set("cached", value)
                wait_until(lambda value=value: client.get("cached") == value, "the new value")
        assert client.get_cache().size == 1
