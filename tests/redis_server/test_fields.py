"""The deadlines of a hash's fields, beside the servers that have them."""

import time
from itertools import islice
from random import Random

import pytest
from tests.core.store.probes import KINDS
from tests.core.store.test_typed import new
from tests.kit.feed import Watched
from tests.redis_server.test_events import notified
from tests.redis_server.types import fields
from tests.redis_server.types.beside import agree, compare
from tests.redis_server.types.ways import is_write
from tests.redis_server.witness import Reader, Redis, redis_at_least, shown

from fastpaxos_live.spec import events
from fastpaxos_live.testing import request


@pytest.fixture(scope="module")
def port(tmp_path_factory):
    with redis_at_least(fields.SINCE, tmp_path_factory.mktemp("redis")) as free:
        yield free


@pytest.mark.parametrize("count", [400, pytest.param(8000, marks=pytest.mark.long)])
@pytest.mark.parametrize(("resp", "large"), [(2, False), (3, True)])
def test_generated_requests(redis, resp, large, count):
    compare(redis, "fields", count, count // (1 + 3 * large), resp, large)


def test_the_errors_of_hexpire_are_those_of_7_4(tmp_path):
    probe, now, compared = new("compiled"), int(time.time() * 1000), 0
    with redis_at_least((7, 4), tmp_path) as port:
        redis = Redis(port)
        if b"redis_version:7.4." not in redis.ask(b"INFO", b"server"):
            pytest.skip("FPL_REDIS names no Redis 7.4")
        for args in islice(fields.requests(Random(1), False), 1, 4000):
            if args[0].upper() in fields.EXPIRES and (reply := probe.feed(request(*args), now)).startswith(b"-"):
                assert reply == redis.ask(*args), shown(args)
                compared += 1
        redis.close()
    assert compared > 50


@pytest.mark.parametrize("core", ["cython", "python"])
def test_the_events_are_those_of_redis(redis, port, core):
    redis.ask(b"CONFIG", b"SET", b"notify-keyspace-events", b"EAn")
    listener, cell = Redis(port), Watched(core, 1)
    listener.ask(b"PSUBSCRIBE", b"__keyevent@*")
    cell.ahead_ms[1] = int(time.time() * 1000) - cell.wall_ms(1)
    cell.ready().replicas[1].listen_to_changes(True)
    for args in filter(is_write, islice(fields.requests(Random(2), False), 500)):
        replies = cell.do(1, *args), redis.ask(*args)
        ours = [(f"__keyevent@0__:{events.NAMES[one.event]}".encode(), one.key) for one in cell.changes(1)]
        assert ours == notified(redis, listener), shown(args)
        agree(redis, fields, args, *replies, shown(args))
    listener.close()


@pytest.mark.parametrize("core", KINDS)
@pytest.mark.parametrize("count", [3, 600])
@pytest.mark.parametrize(("product", "version"), [("Redis", (7, 4)), ("Redis", (8, 8)), ("Valkey", (9, 0))])
def test_dump_and_restore_keep_the_deadlines(tmp_path, core, count, product, version):
    names, probe, now = [b"f%d" % at for at in range(count)], new(core), int(time.time() * 1000)
    deadlines = b"HPEXPIRETIME", b"h", b"FIELDS", b"%d" % count, *names
    with redis_at_least(version, tmp_path, product=product) as port:
        redis = Redis(port)
        redis.ask(b"HSET", b"h", *(word for name in names for word in (name, name)))
        for at, name in enumerate(names[1:]):
            redis.ask(b"HPEXPIREAT", b"h", b"%d" % (now + 10**9 - at), b"FIELDS", b"1", name)
        expected = redis.ask(*deadlines)
        assert probe.feed(request(b"RESTORE", b"h", b"0", Reader(redis.ask(b"DUMP", b"h")).next()), now) == b"+OK\r\n"
        assert probe.feed(request(*deadlines), now) == expected
        if product == "Redis":  # Valkey reads no payloads of Redis 7.4
            payload = Reader(probe.feed(request(b"DUMP", b"h"), now)).next()
            assert redis.ask(b"RESTORE", b"h", b"0", payload, b"REPLACE") == b"+OK\r\n"
            assert redis.ask(*deadlines) == expected
        redis.close()
