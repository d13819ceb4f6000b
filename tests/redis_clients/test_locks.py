"""Libraries of locks, unmodified: at any replica, and while the master is killed."""

import asyncio
import signal
import sqlite3
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from threading import Event
from typing import Any, NamedTuple

import pytest
import redis
from aiocache import Cache, cached_stampede
from aiocache.lock import OptimisticLock, OptimisticLockError, RedLock
from django_redis.cache import RedisCache
from dogpile.cache import make_region
from pottery import Redlock
from redis.exceptions import LockNotOwnedError
from tests.kit import ROOT
from tests.redis_clients.test_caches import AIOCACHE, NAME, Django, documented, first  # noqa: F401

from fastpaxos_live.client import Client
from fastpaxos_live.testing import HOST, Cell, wait_until

# ruff: noqa: F811
RETRYING = documented("")["RETRYING"]
URL = f"redis://{NAME}:7001"


class Lock(NamedTuple):
    """One client's handle of the lock "job". `acquire` does not wait; `release` raises if it does not hold it."""

    acquire: Callable[[], bool]
    release: Callable[[], object]
    extend: Callable[[], object] | None = None


def of_redis_py() -> Lock:
    lock = redis.Redis.from_url(URL, **RETRYING).lock("job", timeout=100, blocking=False)
    return Lock(lock.acquire, lock.release, lambda: lock.extend(100) and lock.reacquire())


def django_cache() -> RedisCache:
    Django().close()  # configures Django
    return RedisCache(URL, {"OPTIONS": {"CONNECTION_POOL_KWARGS": RETRYING}})


def of_django_redis() -> Lock:
    lock = django_cache().lock("job", timeout=100)
    return Lock(lambda: lock.acquire(blocking=False), lock.release, lambda: lock.extend(100))


def dogpile_region() -> Any:
    pool = redis.ConnectionPool.from_url(URL, **RETRYING)
    arguments = {"connection_pool": pool, "distributed_lock": True, "thread_local_lock": False, "lock_timeout": 100}
    return make_region().configure("dogpile.cache.redis", arguments=arguments)


def of_dogpile() -> Lock:
    mutex = dogpile_region().backend.get_mutex("job")
    return Lock(lambda: mutex.acquire(False), mutex.release)


def of_pottery() -> Lock:
    lock = Redlock(key="job", masters={redis.Redis.from_url(URL, **RETRYING)}, auto_release_time=100)
    return Lock(lambda: lock.acquire(blocking=False), lock.release, lock.extend)


LIBRARIES = [of_redis_py, of_django_redis, of_dogpile, of_pottery]


@pytest.fixture(autouse=True)
def empty(cell: Cell) -> None:
    with cell.client(cell.wait_ready()) as client:
        client.flushall()


def hand_on(library: Callable[[], Lock], meanwhile: Callable[[], object]) -> None:
    holder, rival = library(), library()
    assert holder.acquire() and not rival.acquire()
    holder.release()  # its script is stored now
    assert holder.acquire()
    meanwhile()
    assert not rival.acquire()
    if holder.extend:
        holder.extend()
    holder.release()
    assert rival.acquire() and not holder.acquire()
    rival.release()


@pytest.mark.parametrize("library", LIBRARIES)
def test_one_holder_at_a_time(first: int, library: Callable[[], Lock]) -> None:
    hand_on(library, lambda: None)


def test_a_former_holder_does_not_release_the_next(first: int) -> None:
    client = redis.Redis.from_url(URL)
    late, next_one = client.lock("job", timeout=0.01), client.lock("job", timeout=100)
    assert late.acquire() and next_one.acquire(sleep=0.01)
    with pytest.raises(LockNotOwnedError):
        late.release()
    assert next_one.owned()


def test_the_other_scripts_of_django_redis_and_dogpile(first: int) -> None:
    cache = django_cache()
    cache.set("n", 1)
    assert cache.incr("n", 4) == 5 and cache.decr("n") == 4 and cache.incr("new", ignore_key_check=True) == 1
    with pytest.raises(ValueError, match="not found"):
        cache.incr("none")
    region = dogpile_region()
    assert [region.get_or_create("page", lambda n=n: n) for n in (1, 2)] == [1, 1]


def use_aiocache(meanwhile: Callable[[], object]) -> None:
    async def use() -> None:
        cache, calls = documented(AIOCACHE)["cache"], []
        async with RedLock(cache, "job", lease=100):
            meanwhile()
            assert await cache.exists("job-lock")
        assert not await cache.exists("job-lock")

        await cache.set("n", 1)
        async with OptimisticLock(cache, "n") as lock:
            assert await lock.cas(2)
            with pytest.raises(OptimisticLockError):
                await lock.cas(3)

        @cached_stampede(lease=100, cache=Cache.REDIS, endpoint=NAME)
        async def page() -> str:
            calls.append(1)
            is_inside.set()
            await may_end.wait()
            return "page"

        # The library lets a rival pass that hears of the lock before its holder does, so the rivals come later.
        is_inside, may_end = asyncio.Event(), asyncio.Event()
        holder = asyncio.create_task(page())
        await asyncio.wait_for(is_inside.wait(), 60)
        rivals = [asyncio.create_task(page()) for _ in range(2)]
        assert not (await asyncio.wait(rivals, timeout=0.1))[0]
        may_end.set()
        assert await asyncio.gather(holder, *rivals) == ["page"] * 3 and calls == [1]
        await cache.client.aclose()
        await page.cache.client.aclose()

    asyncio.run(use())


def test_aiocache(first: int) -> None:
    use_aiocache(lambda: None)


@pytest.mark.long
class TestFailover:
    @pytest.fixture(scope="class")
    @classmethod
    def cell(cls, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cell]:
        with Cell(tmp_path_factory.mktemp("locks")) as cell:
            yield cell

    @pytest.fixture
    def fail_over(self, cell: Cell, first: int) -> Iterator[Callable[[], object]]:
        master = cell.master()
        yield lambda: (cell.kill(master), cell.master())
        cell.restart(master)

    @pytest.mark.parametrize("library", LIBRARIES)
    def test_a_lock_outlives_the_master(self, library: Callable[[], Lock], fail_over: Callable[[], object]) -> None:
        hand_on(library, fail_over)

    def test_aiocache(self, fail_over: Callable[[], object]) -> None:
        use_aiocache(fail_over)

    def test_rivals_while_masters_die(self, cell: Cell) -> None:
        """In sessions no retry takes or releases a lock twice, so it needs no time to live. No count is lost."""
        stop, counted = Event(), []

        def work(client: Client) -> None:
            while not stop.is_set():
                with client.lock("job", sleep=0.002, blocking_timeout=30):
                    client.set("n", int(client.get("n") or 0) + 1)
                    counted.append(1)

        with Client(*cell.addresses().split(",")) as client, ThreadPoolExecutor(4) as pool:
            workers = [pool.submit(work, client) for _ in range(4)]
            try:
                for _ in range(3):
                    goal = len(counted) + 20
                    wait_until(lambda goal=goal: len(counted) > goal or any(map(Future.done, workers)), "holders")
                    cell.restart(cell.wait_ready())
            finally:
                stop.set()
            assert [one.result() for one in workers] == [None] * 4
            assert int(client.get("n")) == len(counted)


@pytest.fixture
def start_holder(cell: Cell, tmp_path: Path) -> Iterator[Callable[[], subprocess.Popen[str]]]:
    started: list[subprocess.Popen[str]] = []
    address = f"{HOST}:{cell.ports[cell.master()]}"
    command = [sys.executable, str(ROOT / "examples/sequencers.py"), address, str(tmp_path / "report.db"), "300"]

    def start() -> subprocess.Popen[str]:
        started.append(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1))
        return started[-1]

    yield start
    for process in started:
        process.kill()
        process.communicate()


@pytest.mark.long
def test_a_paused_holder_is_refused(
    cell: Cell, start_holder: Callable[[], subprocess.Popen[str]], tmp_path: Path
) -> None:
    def write(holder: subprocess.Popen[str], text: str) -> str:
        print(text, file=holder.stdin)
        return holder.stdout.readline().strip()

    paused = start_holder()
    old = int(paused.stdout.readline().split()[1])
    assert write(paused, "first") == "key written, file written"
    paused.send_signal(signal.SIGSTOP)
    later = start_holder()
    assert int(later.stdout.readline().split()[1]) > old
    assert write(later, "second") == "key written, file written"
    paused.send_signal(signal.SIGCONT)
    assert write(paused, "stale") == "key refused, file refused"
    with cell.client(cell.master()) as client, closing(sqlite3.connect(tmp_path / "report.db")) as file:
        assert (client.get("report"), file.execute("SELECT text FROM report").fetchall()) == (b"second", [("second",)])
