"""Real replicas with full disks: none dies, no acknowledged write is lost, and all continue afterwards."""

import contextlib
import errno
import os
import resource
import signal
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis
from bench.systems.disks import NEW_LOGS, Call, Disks, Fault
from tests.kit import CORES, PATIENT

from fastpaxos_live.testing import Cell, Connection, request, wait_until

SEGMENT_BYTES = 1 << 17
VALUE_BYTES = 5000
WRITES_MAX = 500
IDLE = 300  # connections that send nothing, to each port

pytestmark = pytest.mark.parametrize("core", CORES)


def no_new_logs(error: int) -> Fault:
    return Fault(NEW_LOGS, Call.WRITE, error)


@contextlib.contextmanager
def full_cell(directory: Path, core: str, replicas: int) -> Iterator[tuple[Cell, Disks]]:
    disks = Disks(directory, replicas)
    limits = {"segment_bytes": SEGMENT_BYTES}
    with Cell(directory / "cell", replicas=replicas, core=core, limits=limits, lease=PATIENT, env=disks.env) as cell:
        yield cell, disks


def write_until_refused(client: redis.Redis, said: dict[str, bytes]) -> str:
    for _ in range(WRITES_MAX):
        key, value = f"k{len(said)}", os.urandom(VALUE_BYTES)
        try:
            client.set(key, value)
        except redis.ResponseError as error:
            assert client.get(key) is None
            return str(error)
        said[key] = value
    raise AssertionError("nothing is refused")


def disk_full(cell: Cell, i: int) -> bool:
    return bool(cell.info(i)["disk_full"])


def test_full_disks(tmp_path: Path, core: str) -> None:
    with full_cell(tmp_path, core, 3) as (cell, disks):
        said: dict[str, bytes] = {}
        with cell.client(cell.wait_ready()) as client:
            client.set("before", "1")
        disks.strike(no_new_logs(errno.ENOSPC))
        master = cell.wait_ready()
        with cell.client(master) as client:
            assert "disk full, nothing was done" in write_until_refused(client, said)
            assert {key: client.get(key) for key in said} == said
            assert disk_full(cell, master)
            wait_until(lambda: all(disk_full(cell, i) for i in cell.ids), "the followers to find their disks full")
            with pytest.raises(redis.ResponseError, match="disk full"):
                client.set("large", b"x" * (2 * SEGMENT_BYTES))
            cell.check_alive()
            wait_until(lambda: "no new log file can be made" in cell.log(master).read_text(), "a line in the log")
            log = cell.log(master).read_text()
            assert log.count("no new log file can be made") == 1
            assert "No space left on device" in log
        disks.release()
        wait_until(lambda: not any(disk_full(cell, i) for i in cell.ids), "space")
        with cell.client(cell.wait_ready()) as client:
            client.set("after", "1")
        cell.wait_equal()
        cell.kill(*cell.ids)
        cell.start()
        with cell.client(cell.wait_ready()) as client:
            assert {key: client.get(key) for key in said} == said
            assert client.get("after") == b"1"


def test_a_master_whose_disk_alone_is_full_hands_over(tmp_path, core):
    with full_cell(tmp_path, core, 3) as (cell, disks):
        said, full = {}, cell.wait_ready()
        disks.strike(no_new_logs(errno.ENOSPC), full)
        with cell.client(full) as client:
            assert "disk full" in write_until_refused(client, said)
            wait_until(lambda: "the mastership was handed over" in cell.log(full).read_text(), "a hand-over")
            assert client.set("after", bytes(VALUE_BYTES))
            assert {key: client.get(key) for key in said} == said
        disks.release()
        cell.wait_equal()


def test_a_write_that_nobody_could_refuse_waits(tmp_path: Path, core: str) -> None:
    """It needs new files, which can't be made; the replica learns that only on the way to the disk."""
    with full_cell(tmp_path, core, 1) as (cell, disks):
        disks.strike(no_new_logs(errno.ENOSPC))
        with Connection(cell.ports[1]) as client, Connection(cell.ports[1]) as other:
            client.send(request(b"SET", b"large", b"x" * (3 * SEGMENT_BYTES)))
            wait_until(lambda: disk_full(cell, 1), "a full disk")
            assert other.ask(b"SET", b"small", b"1").startswith(b"-ERR disk full")
            disks.release()
            assert client.reply() == b"+OK"
            wait_until(lambda: not disk_full(cell, 1), "space")
            assert other.ask(b"SET", b"small", b"1") == b"+OK"
        cell.kill(1)
        cell.start(1)
        cell.wait_ready()
        with Connection(cell.ports[1]) as client:
            assert client.ask(b"STRLEN", b"large") == b":%d" % (3 * SEGMENT_BYTES)


@pytest.mark.long
def test_a_clean_stop_drops_writes_that_wait_for_space(tmp_path: Path, core: str) -> None:
    """No client got an acknowledgement for it."""
    with full_cell(tmp_path, core, 1) as (cell, disks):
        with Connection(cell.ports[1]) as client:
            assert client.ask(b"SET", b"small", b"1") == b"+OK"
            disks.strike(no_new_logs(errno.ENOSPC))
            client.send(request(b"SET", b"large", b"x" * (3 * SEGMENT_BYTES)))
            wait_until(lambda: disk_full(cell, 1), "a full disk")
            assert cell.stop(1) == 0
        assert "FATAL" not in cell.log(1).read_text()
        disks.release()
        cell.start(1)
        cell.wait_ready()
        with Connection(cell.ports[1]) as client:
            assert client.ask(b"GET", b"small") == b"1"
            assert client.ask(b"EXISTS", b"large") == b":0"


def test_an_io_error_is_not_taken_for_a_full_disk(tmp_path: Path, core: str) -> None:
    with full_cell(tmp_path, core, 1) as (cell, disks):
        disks.strike(no_new_logs(errno.EIO))
        with cell.client(1) as client, pytest.raises(redis.RedisError):
            for i in range(WRITES_MAX):
                client.set(f"k{i}", b"x" * VALUE_BYTES)
        assert cell.wait_end(1) == 1
        assert "FATAL" in cell.log(1).read_text()


def idle_sockets(stack: contextlib.ExitStack, port: int) -> None:
    for _ in range(IDLE):
        sock = stack.enter_context(socket.socket())
        sock.setblocking(False)
        with contextlib.suppress(BlockingIOError):
            sock.connect(("127.0.0.1", port))


@pytest.mark.parametrize("replicas", [1, pytest.param(3, marks=pytest.mark.long)])
def test_no_descriptor_left(tmp_path: Path, core: str, replicas: int) -> None:
    """The log continues from file to file, and connected clients are served."""
    with Cell(tmp_path, replicas, core=core, limits={"segment_bytes": SEGMENT_BYTES}) as cell:
        master = cell.wait_ready()
        pid = cell.pid(master)
        limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
        with cell.client(master) as client, contextlib.ExitStack() as stack:
            client.set("before", "1")
            files = len(list(Path(f"/proc/{pid}/fd").iterdir()))
            resource.prlimit(pid, resource.RLIMIT_NOFILE, (files + 4, limits[1]))
            for port in (cell.ports[master], cell.peer_ports[master], cell.admin_ports[master]):
                idle_sockets(stack, port)
            for i in range(200):  # a megabyte: several files
                assert client.set(f"k{i}", b"x" * VALUE_BYTES)
            assert client.info()["disk_full"] == 0
            cell.check_alive()
            resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)
        wait_until(lambda: cell.info(master)["connected_clients"] == 1, "the idle clients to be gone")
        with Connection(cell.ports[master]) as late:
            assert late.ask(b"GET", b"before") == b"1"
        assert cell.master() == master
        assert cell.stop(master, signal.SIGTERM) == 0
