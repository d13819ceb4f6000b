"""The commands on collections do in a whole cell what they do in a redis-server, however they are sent."""

import time
from collections.abc import Callable, Iterator
from itertools import islice
from random import Random

import pytest
from tests.kit.examples import has_twin
from tests.kit.feed import Watched
from tests.redis_server.served import Served
from tests.redis_server.test_events import notified
from tests.redis_server.types.beside import NAMES, agree, generator, known_to
from tests.redis_server.types.ways import WAYS, Both, from_scripts, is_write
from tests.redis_server.witness import Redis, shown

from fastpaxos_live.codec.users import command_of
from fastpaxos_live.spec import events
from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.types import GROUPS

SIZES = [  # core, requests of each type, RESP, whether the collections are large
    ("cython", 50, 2, False),
    *(pytest.param(*size, marks=pytest.mark.long)
      for size in [("cython", 400, 2, False), ("cython", 250, 3, True), ("python", 60, 3, False)]),
]  # fmt: skip


def some(name: str, seed: str, count: int, large: bool = False) -> Iterator[list[bytes]]:
    return islice(generator(name).requests(Random(seed), large), count)


@pytest.fixture(autouse=True)
def _settings(redis: Redis) -> None:
    # It notices time-outs that often.
    redis.ask(b"CONFIG", b"SET", b"hz", b"500", b"maxmemory", b"0", b"notify-keyspace-events", b"")


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(("core", "count", "resp", "large"), SIZES)
def test_at_a_follower(redis: Redis, way: Callable[..., None], core: str, count: int, resp: int, large: bool) -> None:
    served = Served(core, level_stored=LEVEL_MAX)
    for name in known_to(redis.version):
        both = Both(served, redis, generator(name), 2 if way is from_scripts else resp)
        way(both, some(name, way.__name__, count, large))
        both.clients.close()
    served.run(200)
    assert len({replica.glance().state_sum for replica in served.replicas.values()}) == 1


@pytest.mark.parametrize(
    ("core", "count", "has_all"),
    [("cython", 120, False), pytest.param("cython", 1500, True, marks=pytest.mark.long),
     pytest.param("python", 200, False, marks=pytest.mark.long)],
)  # fmt: skip
def test_the_events_are_those_of_redis(redis: Redis, port: int, core: str, count: int, has_all: bool) -> None:
    redis.ask(b"CONFIG", b"SET", b"notify-keyspace-events", b"EAn")
    listener, cell = Redis(port), Watched(core, 1)
    listener.ask(b"PSUBSCRIBE", b"__keyevent@*")
    cell.ahead_ms[1] = int(time.time() * 1000) - cell.wall_ms(1)
    cell.ready().replicas[1].listen_to_changes(True)
    seen = set()
    for name in known_to(redis.version):
        assert cell.do(1, b"FLUSHALL") == redis.ask(b"FLUSHALL")
        for args in filter(is_write, some(name, "events", count)):
            length = redis.ask(b"LLEN", args[1]) if args[0] == b"LTRIM" else b""
            replies = cell.do(1, *args), redis.ask(*args)
            changes = [one for one in cell.changes(1) if events.CLASSES[one.event]]
            ours = [(f"__keyevent@{one.database}__:{events.NAMES[one.event]}".encode(), one.key) for one in changes]
            is_idle = length and length == redis.ask(b"LLEN", args[1])  # such an LTRIM has no event here
            theirs = notified(redis, listener)
            is_reordered = args[0] == b"MSETEX" and sorted(ours) == sorted(theirs)  # Redis has `expire` before `set`
            assert ours == theirs or is_idle and not ours or is_reordered, args
            agree(redis, generator(name), args, *replies, shown(args)[:500])
            notified(redis, listener)  # of the requests with which it has caught up
            seen |= {one.event for one in changes}
    listener.close()
    of_types = {event for event, letter in enumerate(events.CLASSES) if letter in set("hlszt")} | {events.EVENT_PFADD}
    of_types -= {events.EVENT_HEXPIRE, events.EVENT_HPERSIST, events.EVENT_HEXPIRED}  # see ../test_fields.py
    if "sort" not in known_to(redis.version):
        of_types -= {events.EVENT_SORTSTORE}
    assert [events.NAMES[event] for event in of_types - seen] == [] if has_all else len(seen & of_types) > 20


def test_each_command_has_requests() -> None:
    sent = {command_of(args) for name in NAMES for args in some(name, "all", 700)}
    rows = [COMMANDS[row.name] for group in GROUPS.values() for row in group if has_twin(row.name)]
    missing = [one.name for row in rows for one in row.subcommands or [row] if one not in sent]
    assert [name for name in missing if not name.endswith("|help")] == []
