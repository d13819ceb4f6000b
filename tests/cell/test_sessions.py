"""Writes through `fastpaxos_live.client` are executed exactly once, while masters are killed and paused."""

import asyncio
import threading
from collections.abc import Callable
from pathlib import Path

import pytest
import redis
from tests.kit import sampling

from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.testing import HOST, Cell, wait_until

RETRY_S = 60.0
MORE = 30  # writes of each client between two faults


def addresses(cell: Cell) -> list[str]:
    return [f"{HOST}:{port}" for port in cell.ports.values()]


class Counter:
    """A client that increments its own counter until `stop`; each reply must be one more than the last."""

    def __init__(self, name: str, stop: threading.Event) -> None:
        self.name = name
        self.stop = stop
        self.count = 0
        self.error: BaseException | None = None

    def check(self, reply: int) -> None:
        self.count += 1
        assert reply == self.count, self.name

    def run(self, client: Client) -> None:
        """Count with a client that several threads share."""
        try:
            while not self.stop.is_set():
                self.check(client.incr(self.name))
        except BaseException as error:
            self.error = error

    async def run_async(self, client: AsyncClient) -> None:
        while not self.stop.is_set():
            self.check(await client.incr(self.name))


def run_tasks(counters: list[Counter], cell: Cell) -> None:
    async def main() -> None:
        async with AsyncClient(*addresses(cell), retry_timeout=RETRY_S) as client:
            await asyncio.gather(*(counter.run_async(client) for counter in counters))

    try:
        asyncio.run(main())
    except BaseException as error:
        counters[0].error = error


def kill(cell: Cell) -> Callable[[], None]:
    """Kill the master, and return what starts it again."""
    master = cell.master()
    cell.kill(master)
    return lambda: cell.start(master)


def pause(cell: Cell) -> Callable[[], None]:
    master = cell.master()
    cell.pause(master)
    return lambda: cell.resume(master)


def kill_all(cell: Cell) -> Callable[[], None]:
    cell.kill()
    cell.start()
    return lambda: None


@pytest.mark.long
def test_counters_that_are_incremented_through_all_faults(tmp_path: Path) -> None:
    rounds, stop = 3 * sampling.MORE, threading.Event()
    counters = [Counter(f"n{number}", stop) for number in range(6)]
    with Cell(tmp_path) as cell, Client(*addresses(cell), retry_timeout=RETRY_S) as client:
        threads = [threading.Thread(target=counter.run, args=[client]) for counter in counters[:3]]
        threads.append(threading.Thread(target=run_tasks, args=[counters[3:], cell]))
        for thread in threads:
            thread.start()
        try:
            for fault in (kill, pause, kill_all) * rounds:
                for end in (fault(cell), lambda: None):
                    before = [counter.count for counter in counters]
                    wait_until(
                        lambda before=before: any(counter.error for counter in counters) or all(
                            counter.count >= count + MORE for counter, count in zip(counters, before, strict=True)),
                        f"clients that go on after {fault.__name__}")
                    end()
        finally:
            stop.set()
            for thread in threads:
                thread.join()
        assert [counter.error for counter in counters] == [None] * len(counters)
        assert [int(client.get(counter.name)) for counter in counters] == [counter.count for counter in counters]
        cell.wait_ready()
        cell.wait_equal()
        assert cell.info(1)["sessions"] > 0


@pytest.mark.parametrize("replicas", [1, pytest.param(3, marks=pytest.mark.long)])
def test_sessions_survive_in_snapshots(tmp_path: Path, replicas: int) -> None:
    with Cell(tmp_path, replicas) as cell:
        with cell.client(cell.master()) as client:
            id = client.execute_command("FPL.SESSION", "OPEN")
            once = "FPL.SESSION", id, 1, "INCR", "n"
            assert client.execute_command(*once) == 1
        for me in cell.ids:
            with cell.client(me) as client:
                client.save()
        cell.restart()
        cell.wait_ready()
        with cell.client(cell.master()) as client:
            assert client.execute_command(*once) == 1
            assert client.get("n") == b"1"


def test_a_client_is_one_of_redis_py(tmp_path: Path) -> None:
    """It has the usual methods and results; pipelines are transactions."""
    with Cell(tmp_path, replicas=1) as cell:
        for options in ({}, {"protocol": 2}, {"protocol": 3, "decode_responses": True}):
            text = str if "decode_responses" in options else str.encode
            with Client(*addresses(cell), **options) as client:
                client.flushall()
                assert client.set("k", "v") is True
                assert client.set("k", "w", nx=True) is None
                assert client.set("k", "w", get=True) == text("v")
                assert client.mset({"a": 1, "b": 2}) is True
                assert (client.incr("a"), client.delete("b"), client.expire("a", 100)) == (2, 1, True)
                assert client.incrbyfloat("f", 0.5) == 0.5
                assert sorted(client.scan_iter()) == [text(name) for name in "afk"]
                assert client.info("keyspace")["db0"]["keys"] == 3
                with pytest.raises(redis.ResponseError, match="not an integer"):
                    client.incr("k")
                with client.pipeline() as pipeline:
                    assert pipeline.incr("a").set("k", "x").incr("k").get("k").execute(False)[::3] == [3, text("x")]
                    with pytest.raises(redis.ResponseError, match="not an integer"):
                        pipeline.incr("k").execute()
                assert client.transaction(lambda pipe: pipe.incr("a")) == [4]
                session = client._seed.sessions[-1]  # type: ignore[attr-defined]
                assert client.execute_command("FPL.SESSION", "CLOSE", session.id) == 1
                assert client.incr("a") == 5  # nothing was done in the session that is gone


def test_the_client_for_asyncio_is_one_of_redis_py(tmp_path: Path) -> None:
    async def main(cell: Cell) -> None:
        async with AsyncClient(*addresses(cell)) as client:
            assert await client.set("k", "v") is True
            assert sorted(await asyncio.gather(*(client.incr("n") for _ in range(20)))) == [*range(1, 21)]
            async with client.pipeline() as pipeline:
                assert await pipeline.incr("n").get("k").execute() == [21, b"v"]

    with Cell(tmp_path, replicas=1) as cell:
        asyncio.run(main(cell))


def test_an_error_says_whether_a_write_may_have_been_done(tmp_path: Path) -> None:
    with Cell(tmp_path, replicas=1) as cell:
        with Client(*addresses(cell), retry_timeout=0.2, socket_timeout=0.1) as client:
            wait_until(lambda: client.set("n", 1), "a session, and a write that is answered in so short a time")
            cell.pause(1)
            with pytest.raises(redis.TimeoutError):
                client.incr("n")
            cell.resume(1)
        with Client(*addresses(cell)) as client:
            assert client.incr("n") in (2, 3)


def test_the_client_works_with_a_cell_that_looks_like_one_server(tmp_path):
    async def incremented(address):
        async with AsyncClient(address) as client:
            return await client.incr("n")

    with Cell(tmp_path, replicas=1, env={1: {"FASTPAXOS_REDIRECT": "standalone"}}) as cell:
        with Client(cell.addresses()) as client:
            assert client.incr("n") == 1
        assert asyncio.run(incremented(cell.addresses())) == 2
