"""Millions of writes: the disks do not fill up, and a replica that missed them comes back while others follow."""

import threading
from pathlib import Path

import pytest
from bench.systems.contestants import SHIPPED

from fastpaxos_live.disk.names import snapshot_instance
from fastpaxos_live.disk.segments import file_number
from fastpaxos_live.disk.snapshots import KEPT
from fastpaxos_live.testing import Cell, Connection, request, wait_until

BLOCK = 2000  # writes that are sent at once
RESTARTS = 25
WRITES_BETWEEN = 200_000
LOG_FILES_MAX = 3  # what two snapshots need, and the next one
WRITES_MISSED = 1_000_000
LONG_S = 600.0

pytestmark = [pytest.mark.long, pytest.mark.unforked]


def write(port: int, block: bytes, count: int) -> None:
    """Send these SETs at once, and again until the reply to each is OK."""

    def done() -> bool:
        with Connection(port) as connection:
            connection.send(block)
            return all(connection.reply() == b"+OK" for _ in range(count))

    wait_until(done, "OK to each write")


def numbered(begin: int, value: bytes) -> bytes:
    """Return a block that writes the keys from that number on."""
    return b"".join(request(b"SET", b"key %d" % key, value) for key in range(begin, begin + BLOCK))


def test_the_disk_does_not_fill_up(tmp_path: Path) -> None:
    """The replicas are killed again and again before their logs are long enough for a snapshot."""
    with Cell(tmp_path, limits=SHIPPED) as cell:
        for turn in range(RESTARTS):
            block = request(b"SET", b"key", b"%080d" % turn) * BLOCK
            for _ in range(WRITES_BETWEEN // BLOCK):
                write(cell.ports[1], block, BLOCK)
            cell.restart()
            with cell.client(cell.wait_ready()) as client:
                assert client.get("key") == b"%080d" % turn

        def bounded(i: int) -> bool:
            names = [path.name for path in cell.data(i).iterdir()]
            logs = [name for name in names if file_number(name) is not None]
            return len(logs) <= LOG_FILES_MAX and len(list(filter(snapshot_instance, names))) <= KEPT

        for i in cell.ids:
            wait_until(lambda i=i: bounded(i), f"few files of r{i}")


class Writer(threading.Thread):
    """Writes all keys again and again until `finish`."""

    def __init__(self, port: int) -> None:
        super().__init__()
        self.blocks = 0  # acknowledged
        self._port = port
        self._ends = threading.Event()

    def run(self) -> None:
        while not self._ends.is_set():
            write(self._port, numbered(self.blocks * BLOCK % WRITES_MISSED, b"later"), BLOCK)
            self.blocks += 1

    def finish(self) -> None:
        self._ends.set()
        self.join()


def test_a_replica_that_missed_a_million_writes_comes_back(tmp_path: Path) -> None:
    with Cell(tmp_path, limits={"snapshot_log_bytes": 4 << 20}) as cell:
        master = cell.master()
        away, other = (i for i in cell.ids if i != master)
        cell.kill(away)
        for begin in range(0, WRITES_MISSED, BLOCK):
            write(cell.ports[master], numbered(begin, b"x" * 100), BLOCK)
        wait_until(lambda: all(cell.info(i)["instance_compacted"] for i in (master, other)), "compacted logs")
        writer = Writer(cell.ports[master])
        writer.start()
        try:
            cell.start(away)

            def follows() -> bool:
                cell.revive()  # its process ends when it has got a snapshot
                applied = cell.info(master)["instance_applied"]
                return cell.info(away)["instance_applied"] >= applied

            wait_until(follows, "a replica that follows", LONG_S)
            assert "got a snapshot" in cell.log(away).read_text()
            cell.kill(other)  # its vote is needed now
            blocks = writer.blocks
            wait_until(lambda: writer.blocks > blocks + 10, "writes that it accepts")
            cell.start(other)
        finally:
            writer.finish()
        cell.wait_ready()
        cell.wait_equal()
