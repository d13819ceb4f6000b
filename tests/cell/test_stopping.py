"""A stop by a signal: each client of the cell can tell what became of each of its requests."""

import signal
import socket
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from threading import Event

import pytest
from tests.kit import CORES

from fastpaxos_live.client import Client
from fastpaxos_live.host.limits import HostLimits
from fastpaxos_live.spec.limits import SLOTS
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, Closed, Connection, listens, request, wait_until

STOPPING = b"-TRYAGAIN this replica is stopping, nothing was done"
LEASE = {"replica_ms": 1000, "election_timeout_ms": 3000}  # no election but those that the test causes
BATCH = 8


def count_up(port: int, done: Event, replies: Counter[bytes]) -> None:
    """Send pipelines of INCR without a pause, and count the replies by their first word. Reconnect when told."""
    while not done.is_set():
        try:
            connection = Connection(port)
        except ConnectionRefusedError:
            done.wait(0.02)
            continue
        with connection:
            last = b""
            try:
                while not done.is_set() and last != STOPPING:
                    connection.send(BATCH * request(b"INCR", b"n"))
                    for _ in range(BATCH):
                        last = connection.reply()
                        replies[b":" if last.startswith(b":") else last.split()[0]] += 1
            except ConnectionError:
                replies[b"no reply"] += 1


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_a_rolling_restart_leaves_no_outcome_unknown(tmp_path: Path, core: str) -> None:
    done = Event()
    with Cell(tmp_path, core=core, lease=LEASE) as cell, ThreadPoolExecutor(4) as pool:
        counts = {i: Counter[bytes]() for i in cell.ids}

        def with_the_library() -> int:
            sent = 0
            with Client(*(f"{HOST}:{port}" for port in cell.ports.values())) as client:
                while not done.is_set():
                    sent += 1
                    assert client.incr("library") == sent
            return sent

        def wait_for_writes() -> None:
            before = {i: counts[i][b":"] for i in cell.ids}
            wait_until(lambda: all(counts[i][b":"] > before[i] for i in cell.ids), "writes at each replica")

        clients = [pool.submit(count_up, cell.ports[i], done, counts[i]) for i in cell.ids]
        library = pool.submit(with_the_library)
        try:
            for is_master in (False, True, True, False, True):
                wait_for_writes()
                i = cell.master() if is_master else cell.master() % 3 + 1
                assert cell.stop(i) == 0
                cell.start(i)
                wait_until(lambda i=i: cell.info(i)["ready"], "a replica that has caught up")
        finally:
            done.set()
        assert [client.result() for client in clients] and library.result()
        replies = sum(counts.values(), Counter[bytes]())
        assert replies.keys() == {b":", b"-TRYAGAIN"}, replies
        assert int(cell.client(cell.master()).get("n")) == replies[b":"]


@pytest.mark.long(but=1)
@pytest.mark.parametrize("core", CORES)
def test_requests_in_the_kernel_are_answered(tmp_path: Path, core: str) -> None:
    """Also those of connections that were not accepted yet."""
    with Cell(tmp_path, replicas=1, core=core) as cell:
        cell.pause(1)
        connections = [Connection(cell.ports[1]) for _ in range(100)]
        for connection in connections:
            connection.send(20 * request(b"INCR", b"n"))
        signal_to(cell, 1)
        cell.resume(1)
        assert cell.wait_end(1) == 0
        done = 0
        for connection in connections:
            with connection:
                replies = [connection.reply() for _ in range(20)]
                executed = sum(reply.startswith(b":") for reply in replies)
                assert replies[executed:] == (20 - executed) * [STOPPING]
                assert connection.socket.recv(1) == b""  # a reset would raise
                done += executed
        cell.start()
        cell.wait_ready()
        assert int(cell.client(1).get("n") or 0) == done


def signal_to(cell: Cell, i: int, how: signal.Signals = signal.SIGTERM) -> None:
    cell._processes[i].send_signal(how)


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_a_slow_reader_that_never_stops_sending_gets_all_its_replies(tmp_path: Path, core: str) -> None:
    """At the close its socket has both unread requests and undelivered replies."""
    with Cell(tmp_path, replicas=1, core=core) as cell, ThreadPoolExecutor(1) as pool:
        connection = Connection(cell.ports[1], receive_buffer=4096)
        value = b"v" * 400_000
        assert connection.ask(b"SET", b"k", value) == b"+OK"
        connection.send(request(b"GET", b"k"))
        assert connection.socket.recv(1, socket.MSG_PEEK) == b"$"
        signal_to(cell, 1)

        def send_on() -> None:
            with suppress(OSError):
                while True:
                    connection.send(request(b"GET", b"k"))
                    time.sleep(0.005)

        wait_until(lambda: not listens(cell.ports[1]), "the stop")
        pool.submit(send_on)
        closing = f":{cell.ports[1]:04X} 0100007F:{connection.socket.getsockname()[1]:04X} 01 "
        wait_until(lambda: closing not in Path("/proc/net/tcp").read_text(), "the replica's end of the connection")
        try:
            assert connection.reply() == value
            with pytest.raises(Closed):
                while (reply := connection.reply()) == value:  # it stops listening a moment before it refuses requests
                    pass
                while True:
                    assert reply == STOPPING
                    reply = connection.reply()
        finally:
            with suppress(OSError):
                connection.socket.shutdown(socket.SHUT_WR)
        assert cell.wait_end(1) == 0


@pytest.mark.long
@pytest.mark.parametrize("signals", [1, 2])
def test_a_write_without_an_outcome_holds_up_the_stop_until_the_limit_or_a_second_signal(
    tmp_path: Path, signals: int
) -> None:
    with Cell(tmp_path, lease=LONG_LEASE, limits={"write_timeout_ms": 60_000}) as cell:
        master = cell.master()
        before = cell.info(master)["log_position"]
        for i in set(cell.ids) - {master}:
            cell.pause(i)
        with Connection(cell.ports[master]) as connection:
            connection.send(request(b"SET", b"k", b"v"))
            wait_until(lambda: cell.info(master)["log_position"] > before, "the write in the master's log")
            began = time.monotonic()
            signal_to(cell, master, signal.SIGINT)
            wait_until(lambda: "event='stopping'" in cell.log(master).read_text(), "the stop")
            if signals == 2:
                signal_to(cell, master, signal.SIGINT)
            assert cell.wait_end(master) == 0
            assert (time.monotonic() - began >= HostLimits().drain_s) == (signals == 1)
            assert connection.reply().startswith(b"-UNKNOWN ")
            with pytest.raises(Closed):
                connection.reply()
        assert "some requests get no reply" in cell.log(master).read_text()


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_the_restart_after_a_snapshot_leaves_no_outcome_unknown(tmp_path: Path, core: str) -> None:
    """Under load this follows a rolling restart, while the replica already forwards its clients' requests."""
    done = Event()
    limits = {"segment_bytes": 1 << 20, "snapshot_log_bytes": 1 << 20}
    with Cell(tmp_path, core=core, lease=LEASE, limits=limits, restarts=True) as cell, ThreadPoolExecutor(4) as pool:
        master = cell.master()
        late, client = master % 3 + 1, cell.client(master)
        assert cell.stop(late) == 0

        def is_compacted() -> bool:
            for _ in range(20):
                client.set("k", b"v" * 20_000)
            return all(cell.info(i)["instance_compacted"] > SLOTS for i in cell.running())

        wait_until(is_compacted, "compacted logs")
        counts = [Counter[bytes]() for _ in range(4)]
        clients = [pool.submit(count_up, cell.ports[late], done, count) for count in counts]
        try:
            cell.start(late)
            wait_until(lambda: "event='restarting'" in cell.log(late).read_text(), "the restart")
            wait_until(lambda: cell.info(late)["ready"], "a replica that has caught up")
        finally:
            done.set()
        assert [each.result() for each in clients]
        replies = sum(counts, Counter[bytes]())
        assert replies.keys() == {b":", b"-TRYAGAIN"}, replies
        assert int(client.get("n")) == replies[b":"]
        assert cell.log(late).read_text().count("snapshot installed") == 1
