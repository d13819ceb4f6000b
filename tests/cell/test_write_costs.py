"""What a steady load of large values costs in the kernel, by its counts."""

import os
from pathlib import Path

import pytest

from fastpaxos_live.server.files import allocates_safely
from fastpaxos_live.server.peers.links import BAD_FRAMES
from fastpaxos_live.testing import LONG_LEASE, Cell, Connection, request, wait_until

MIB = 1 << 20
LIMITS = {"snapshot_log_bytes": 0, "segment_bytes": 16 * MIB}


def page_faults(pid: int) -> int:
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[7])


def disk_bytes(pid: int) -> int:
    return int(dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())["write_bytes"])


def write(client: Connection, count: int) -> None:
    for number in range(count):
        assert client.ask(b"SET", b"%d" % (number % 2), bytes([number]) * MIB) == b"+OK"


@pytest.mark.long
@pytest.mark.parametrize("replicas", [1, pytest.param(3, marks=pytest.mark.long)])
def test_large_values_reuse_memory_and_are_written_once(tmp_path: Path, replicas: int) -> None:
    count = 64
    with Cell(tmp_path, replicas, limits=LIMITS, lease=LONG_LEASE) as cell:
        with Connection(cell.ports[cell.wait_ready()]) as client:
            write(client, 16)
            before = {i: (page_faults(cell.pid(i)), disk_bytes(cell.pid(i))) for i in cell.ids}
            write(client, count)
        cell.wait_equal()
        for i, (faults, written) in before.items():
            # A buffer that is mapped anew for each request faults all its pages in.
            assert page_faults(cell.pid(i)) - faults < count * MIB // os.sysconf("SC_PAGE_SIZE") // 2
            if allocates_safely(str(tmp_path)):
                assert disk_bytes(cell.pid(i)) - written < 1.15 * count * MIB


def test_the_memory_of_buffers_is_returned_when_idle(tmp_path: Path) -> None:
    with Cell(tmp_path, 1, fsync="never", limits=LIMITS) as cell:
        clients = [Connection(cell.ports[cell.wait_ready()]) for _ in range(30)]
        echo = request(b"ECHO", bytes(MIB))
        before = cell.memory(1)
        for client in clients:
            client.send(echo[:-2])
        wait_until(lambda: cell.memory(1) > before + 25 * MIB, "buffered requests")
        for client in clients:
            client.send(echo[-2:])
            assert len(client.reply()) == MIB
        wait_until(lambda: cell.memory(1) < before + 8 * MIB, "memory to be returned")
        for client in clients:
            client.close()


@pytest.mark.long
def test_a_follower_that_pauses_in_an_entry_gets_the_rest_of_it(tmp_path: Path) -> None:
    with Cell(tmp_path, limits=LIMITS, lease=LONG_LEASE) as cell:
        master = cell.wait_ready()
        follower = master % 3 + 1
        cell.pause(follower)
        with Connection(cell.ports[master]) as client:
            write(client, 24)  # more than the sockets buffer, and than the master's slots keep
        cell.resume(follower)
        cell.wait_equal()
        assert BAD_FRAMES not in cell.log(follower).read_text()
