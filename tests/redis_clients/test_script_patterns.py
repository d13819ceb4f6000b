"""Patterns of public scripts that rely on time, chance or order: from 50 clients and in pipelines, through a failover.

The same run on a redis-server shows that each judge asks for no more than Redis gives.
"""

import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from pathlib import Path
from threading import Barrier
from typing import Any, NamedTuple

import pytest
import redis
from tests.redis_server.witness import redis_at_least

from fastpaxos_live.testing import Cell, connect

pytestmark = pytest.mark.long

CLIENTS, ROUNDS, PIPELINE = 50, 10, 500  # each half of a run has CLIENTS * ROUNDS single requests, and a pipeline
HALF = CLIENTS * ROUNDS + PIPELINE
LIMIT = HALF + 200  # so that it is reached under the second master
NOW = "local time = redis.call('TIME') local us = time[1] * 1e6 + time[2] local ms = math.floor(us / 1000) "


class Run(NamedTuple):
    """What the clients have seen."""

    by_client: list[list[Any]]  # the replies
    unknown: int  # requests that got an error or no reply, and may have run
    seconds: float

    @property
    def replies(self) -> list[Any]:
        return [reply for replies in self.by_client for reply in replies if reply is not None]


def lets_the_limit_pass(run: Run) -> None:
    assert LIMIT - run.unknown <= sum(run.replies) <= LIMIT + 2  # even Redis may run two scripts in a microsecond


def refills_ten_a_second(run: Run) -> None:
    assert LIMIT - run.unknown <= sum(run.replies) <= LIMIT + 10 * (run.seconds + 1)


def never_repeats(run: Run) -> None:
    assert len(set(run.replies)) == len(run.replies) > HALF // 10


def seldom_repeats(run: Run) -> None:
    assert len(set(run.replies)) > 0.7 * len(run.replies)


def takes_each_once_in_no_order(run: Run) -> None:
    never_repeats(run)
    numbers = [*map(int, run.replies)]
    assert len(numbers) >= 2 * HALF - run.unknown
    assert 0.3 < sum(one < other for one, other in pairwise(numbers)) / len(numbers) < 0.7


def draws_evenly(run: Run) -> None:
    counts = Counter(run.replies)
    assert len(counts) == 8 and min(counts.values()) > len(run.replies) / 16


def rises_for_each_client(run: Run) -> None:
    never_repeats(run)
    for replies in run.by_client:
        ids = [tuple(map(int, reply.split(b"-"))) for reply in replies]
        assert ids == sorted(ids)


class Pattern(NamedTuple):
    """A script, whose argument differs from request to request."""

    judge: Callable[[Run], None]
    source: str
    setup: str = "return"


WINDOW = f"""{NOW} redis.call('ZREMRANGEBYSCORE', 'hits', 0, us - 600e6)
    if redis.call('ZCARD', 'hits') >= {LIMIT} then return 0 end
    redis.call('ZADD', 'hits', us, %s) return 1"""
PATTERNS = {
    "window named by time": Pattern(lets_the_limit_pass, WINDOW % "us"),
    "window named by chance": Pattern(lets_the_limit_pass, WINDOW % "time[1] .. ':' .. math.random(1e9)"),
    "token bucket": Pattern(refills_ten_a_second, f"""{NOW}
        local left, at = unpack(redis.call('HMGET', 'bucket', 'left', 'at'))
        left = left and math.min({LIMIT}, left + (us - at) / 1e5) or {LIMIT}
        local taken = left >= 1 and 1 or 0
        redis.call('HSET', 'bucket', 'left', left - taken, 'at', us) return taken"""),
    "semaphore in the order of arrival": Pattern(lets_the_limit_pass, f"""{NOW} redis.call('ZADD', 'line', us, ARGV[1])
        if redis.call('ZRANK', 'line', ARGV[1]) < {LIMIT} then return 1 end
        redis.call('ZREM', 'line', ARGV[1]) return 0"""),
    "ids that pause when their sequence wraps": Pattern(never_repeats, f"""
        if redis.call('EXISTS', 'pause') == 1 then return end
        local number = redis.call('INCR', 'sequence')
        if number == 256 then redis.call('DEL', 'sequence') redis.call('SET', 'pause', 1, 'PX', 1) end
        {NOW} return ms .. '-' .. number"""),
    "ids whose sequence expires": Pattern(never_repeats, f"""local number = redis.call('INCR', 'sequence')
        if number == 1 then redis.call('PEXPIRE', 'sequence', 1) end
        {NOW} return ms .. '-' .. number % 1024"""),
    "ids seeded by the microseconds": Pattern(
        seldom_repeats, "math.randomseed(redis.call('TIME')[2]) return math.random(1e6) * 1e6 + math.random(1e6)"),
    "a shard chosen by the microseconds": Pattern(draws_evenly, "return redis.call('TIME')[2] % 8"),
    "a sample of a union": Pattern(
        draws_evenly, """redis.call('SUNIONSTORE', 'both', 'a', 'b')
        local member = redis.call('SRANDMEMBER', 'both') redis.call('DEL', 'both') return member""",
        "redis.call('SADD', 'a', 1, 2, 3, 4, 5) redis.call('SADD', 'b', 4, 5, 6, 7, 8)"),
    "prizes from a set": Pattern(
        takes_each_once_in_no_order, "return redis.call('SPOP', 'prizes')",
        f"for i = 1, {2 * HALF} do redis.call('SADD', 'prizes', i) end"),
    "jobs as random keys": Pattern(
        takes_each_once_in_no_order, "local job = redis.call('RANDOMKEY') redis.call('DEL', job) return job",
        f"for i = 1, {2 * HALF} do redis.call('SET', i, 'job') end"),
    "a queue on a stream": Pattern(rises_for_each_client, """
        if redis.call('SADD', 'known', ARGV[1]) == 0 then return end
        return redis.call('XADD', 'jobs', '*', 'job', ARGV[1])"""),
}  # fmt: skip


def play(pattern: Pattern, ports: list[int], disturb: Callable[[], None], recover: Callable[[], object]) -> Run:
    """Run two halves. `disturb` comes near the end of the first one, and `recover` between the two."""
    admin, began, halfway = connect(ports[0]), time.monotonic(), Barrier(CLIENTS + 1, recover)
    admin.flushall()
    admin.eval(pattern.setup, 0)
    sha = admin.script_load(pattern.source)

    def talk(number: int) -> list[Any]:
        client, replies = connect(ports[number % len(ports)]), []
        sizes = [1] * ROUNDS if number else [PIPELINE]
        for at, size in enumerate(sizes * 2):
            if at == len(sizes):
                halfway.wait(120)
            if (number, at) == (1, ROUNDS // 2):
                disturb()
            pipeline = client.pipeline(transaction=False)
            for each in range(size):
                pipeline.evalsha(sha, 0, f"{-number}.{-at}.{-each}")
            try:
                replies += pipeline.execute(raise_on_error=False)
            except redis.ConnectionError as error:
                replies += [error] * size
        client.close()
        return replies

    with ThreadPoolExecutor(CLIENTS + 1) as pool:
        by_client = [*pool.map(talk, range(CLIENTS + 1))]
    admin.close()
    errors = [reply for replies in by_client for reply in replies if isinstance(reply, Exception)]
    assert len(errors) < HALF and not any("script" in str(error) for error in errors), errors[:3]
    answered = [[reply for reply in replies if not isinstance(reply, Exception)] for replies in by_client]
    return Run(answered, len(errors), time.monotonic() - began)


@pytest.fixture(scope="module")
def cell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cell]:
    with Cell(tmp_path_factory.mktemp("patterns")) as cell:
        yield cell


@pytest.mark.parametrize("name", PATTERNS)
def test_in_a_cell(cell: Cell, name: str) -> None:
    if killed := set(cell.ids) - set(cell.running()):
        cell.start(*killed)
    cell.wait_counting()
    master = cell.wait_ready()
    ports = [cell.ports[id] for id in cell.ids if id != master]
    PATTERNS[name].judge(play(PATTERNS[name], ports, lambda: cell.kill(master), cell.wait_ready))


@pytest.mark.parametrize("name", PATTERNS)
def test_in_redis(tmp_path: Path, name: str) -> None:
    with redis_at_least((7, 2), tmp_path) as port:  # before, TIME goes on in a script while deadlines stand still
        PATTERNS[name].judge(play(PATTERNS[name], [port], lambda: None, lambda: None))
