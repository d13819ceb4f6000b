"""FAILOVER and SIGTERM at real processes: the mastership moves, and clients notice nothing."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event
from typing import Any

import pytest
from tests.kit import CORES

from fastpaxos_live.client import Client
from fastpaxos_live.embed import Log
from fastpaxos_live.testing import HOST, Cell, Connection, connect, free_ports, request, wait_until

LEASE = {"replica_ms": 2000, "election_timeout_ms": 6000}  # no election but those that the test causes
DEPTH = 500


def pipeline(port: int, turns: Iterator[int]) -> None:
    with Connection(port) as connection:
        for turn in turns:
            connection.send(DEPTH * request(b"INCR", b"pipeline%d" % port))
            assert [connection.reply() for _ in range(DEPTH)] == [b":%d" % (turn * DEPTH + n + 1) for n in range(DEPTH)]


def watch(port: int, turns: Iterator[int]) -> None:
    key = f"watch{port}"
    with connect(port) as client, client.pipeline() as transaction:
        client.set(key, 0)
        for turn in turns:
            transaction.watch(key)
            assert int(transaction.get(key)) == turn
            transaction.multi()
            transaction.incr(key)
            assert transaction.execute() == [turn + 1]  # nobody else writes the key, so no WatchError


def session(port: int, turns: Iterator[int]) -> None:
    with Client(f"{HOST}:{port}") as client:
        for turn in turns:
            assert client.incr(f"session{port}") == turn + 1


@contextmanager
def load(ports: list[int]) -> Iterator[Callable[[], None]]:
    """Run each kind of client at these replicas; yield a function that waits until all have made progress."""
    done, counts = Event(), {(work, port): 0 for work in (pipeline, watch, session) for port in ports}

    def turns(client: tuple[object, int]) -> Iterator[int]:
        while not done.is_set():
            yield counts[client]
            counts[client] += 1

    def wait() -> None:
        before = dict(counts)
        wait_until(
            lambda: any(one.done() for one in running) or all(counts[one] > before[one] + 1 for one in counts),
            "progress of all clients")

    with ThreadPoolExecutor(len(counts)) as pool:
        running = [pool.submit(work, port, turns((work, port))) for work, port in counts]
        try:
            wait()
            yield wait
        finally:
            done.set()
            for one in running:
                one.result()


def ready(cell: Cell) -> int:
    wait_until(lambda: all(cell.info(i)["ready"] for i in cell.ids), "a ready cell")
    return cell.master()


def failover(cell: Cell, i: int, *words: object) -> bytes:
    with Connection(cell.ports[i]) as connection:
        return connection.ask(b"FAILOVER", *(str(word).encode() for word in words))


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_no_client_notices_failover(tmp_path: Path, core: str) -> None:
    with Cell(tmp_path, core=core, lease=LEASE) as cell:
        master = ready(cell)
        with load(list(cell.ports.values())) as wait:
            for _ in range(6):
                to = master % 3 + 1
                assert failover(cell, master, "TO", HOST, cell.ports[to], "TIMEOUT", 20_000) == b"+OK"
                wait_until(lambda to=to: cell.info(to)["serving"], "the successor")
                wait()
                master = to
        for i in cell.ids:
            said = cell.log(i).read_text()
            assert "master stepped down" in said and "master lost" not in said


@pytest.mark.long
def test_no_client_of_another_replica_notices_that_the_master_stops(tmp_path: Path) -> None:
    with Cell(tmp_path, lease=LEASE) as cell:
        master = ready(cell)
        with load([port for i, port in cell.ports.items() if i != master]) as wait:
            assert cell.stop(master) == 0
            wait()
        assert "the mastership was handed over" in cell.log(master).read_text()


@pytest.mark.long
def test_failover_says_why_it_does_nothing(tmp_path: Path) -> None:
    with Cell(tmp_path, lease=LEASE) as cell:
        master = ready(cell)
        dead, other = (i for i in cell.ids if i != master)
        cell.kill(dead)
        wait_until(lambda: b"is not online" in failover(cell, master, "TO", HOST, cell.ports[dead]), "a refusal")
        assert failover(cell, other) == b"-ERR FAILOVER is not valid when server is a replica."
        assert failover(cell, master, "ABORT") == b"-ERR No failover in progress."
        assert failover(cell, master, "TIMEOUT", 0) == b"-ERR FAILOVER timeout must be greater than 0"
        assert failover(cell, master, "TO", HOST) == failover(cell, master, "ABORT", "ABORT") == b"-ERR syntax error"
        assert failover(cell, master, "FORCE").startswith(b"-ERR FAILOVER has no FORCE")
        assert b"%d" % cell.ports[other] in failover(cell, master, "TO", "elsewhere", 1)

        assert failover(cell, master, "to", HOST, cell.ports[dead], "timeout", 60_000) == b"+OK"
        assert cell.info(master)["master_failover_state"] == "waiting-for-sync"
        assert failover(cell, master) == b"-ERR FAILOVER already in progress."
        assert cell.client(other).set("k", "v")
        assert failover(cell, master, "ABORT") == b"+OK"
        wait_until(lambda: cell.info(master)["master_failover_state"] == "no-failover", "the end of the failover")

        assert failover(cell, master, "TO", HOST, cell.ports[dead], "TIMEOUT", 100) == b"+OK"
        wait_until(lambda: "not connected" in cell.info(master)["failover_error"], "the reason")
        assert failover(cell, master, "TO", HOST, cell.ports[dead], "TIMEOUT", 60_000) == b"+OK"
        cell.start(dead)
        wait_until(lambda: cell.info(dead)["serving"], "the successor, once it is back")


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_the_master_of_an_embedded_log_hands_over_when_it_stops(tmp_path: Path, core: str) -> None:
    members = {f"m{i}": f"{HOST}:{port}" for i, port in enumerate(free_ports(3), 1)}
    seen: dict[str, list[bytes]] = {name: [] for name in members}
    logs = [
        Log(members, name, tmp_path / name, lambda _, value, name=name: seen[name].append(value), cell=5, new=True,
            core=core)
        for name in members]

    def states() -> list[Any]:
        return [getattr(log._session, "member", None) for log in logs]

    with ThreadPoolExecutor(3) as pool:
        running = [pool.submit(log.run) for log in logs]
        try:
            logs[0].submit(b"first").result(30)
            wait_until(lambda: all(one and one.rows()["acceptor.end_silence"] for one in states()), "all to vote")
            master = wait_until(states()[0].master, "a master") - 1
            other = (master + 1) % 3
            values = [b"%d" % n for n in range(200)]
            futures = [logs[other].submit(value) for value in values]
            logs[master].stop()
            running[master].result(30)
            assert all(future.result(30) for future in futures)
        finally:
            for log in logs:
                log.stop()
    assert seen[f"m{other + 1}"] == [b"first", *values]
    assert states()[master].rows()["handover.resign"] == 1
