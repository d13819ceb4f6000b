"""The writes to sorted sets report the events of a redis-server."""

from itertools import islice
from random import Random

import pytest
from tests.compat.redis_server.test_events import notified
from tests.compat.redis_server.types import geo, sorted_sets
from tests.compat.redis_server.witness import Redis
from tests.kit.feed import Watched

from fastpaxos_live.spec import events
from fastpaxos_live.spec.commands import COMMANDS


@pytest.mark.long
def test_the_events_are_those_of_redis(redis: Redis, port: int) -> None:
    if b"redis_version:7.0." not in redis.ask(b"INFO", b"server"):
        pytest.skip("later versions have other events")
    redis.ask(b"CONFIG", b"SET", b"notify-keyspace-events", b"EAn")
    listener, cell = Redis(port), Watched("cython", 1)
    listener.ask(b"PSUBSCRIBE", b"__keyevent@*")
    cell.ready().replicas[1].listen_to_changes(True)
    seen = set()
    for module, count in (sorted_sets, 2500), (geo, 600):
        for args in islice(module.requests(Random(0), False), count):
            if "write" in COMMANDS[args[0].decode().lower()].flags:
                redis.ask(*args)
                cell.do(1, *args)
                changes = cell.changes(1)
                ours = [(f"__keyevent@0__:{events.NAMES[one.event]}".encode(), one.key) for one in changes]
                assert ours == notified(redis, listener), args
                seen |= {one.event for one in changes}
    listener.close()
    redis.ask(b"CONFIG", b"SET", b"notify-keyspace-events", b"")
    assert seen >= {event for event, letter in enumerate(events.CLASSES) if letter == "z"}
