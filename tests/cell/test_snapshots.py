"""Snapshots of real replicas: taken under load, used after kill -9, and no obstacle to a stop."""

import errno
import os
import shutil
from pathlib import Path
from threading import Event, Thread

import pytest
from bench.systems.disks import FOREVER_MS, SNAPSHOTS, Call, Disks, Fault

from fastpaxos_live.cli.application import run
from fastpaxos_live.disk.files import OBSOLETE, UNFINISHED
from fastpaxos_live.disk.names import snapshot_instance
from fastpaxos_live.disk.segments import file_name, file_number
from fastpaxos_live.disk.snapshots import KEPT, snapshot_name
from fastpaxos_live.host.exits import AGAIN
from fastpaxos_live.host.limits import HostLimits
from fastpaxos_live.spec.limits import SLOTS
from fastpaxos_live.testing import Cell, Connection, request, wait_until

STEP_BYTES, ROOM_BYTES = HostLimits().free_step_bytes, HostLimits().free_at_once_bytes
KEYS = 3000
VALUE = b"x" * 1000


@pytest.fixture
def cell(tmp_path: Path) -> Cell:
    return Cell(tmp_path, 3)


def snapshots(cell: Cell, i: int) -> list[str]:
    return [path.name for path in cell.data(i).iterdir() if snapshot_instance(path.name) is not None]


def fill(cell: Cell, mark: bytes) -> None:
    client = cell.client(cell.master())
    for begin in range(0, KEYS, 500):
        client.mset({b"key %d" % key: mark + VALUE for key in range(begin, begin + 500)})


@pytest.mark.parametrize("replicas", [1, pytest.param(3, marks=pytest.mark.long)])
def test_a_start_uses_the_snapshot_and_the_log_after_it(tmp_path: Path, replicas: int) -> None:
    with Cell(tmp_path, replicas) as cell:
        cell.wait_ready()
        fill(cell, b"1")
        ends = Event()

        def write() -> None:
            while not ends.is_set():
                fill(cell, b"2")

        writer = Thread(target=write)
        writer.start()
        try:
            for i in cell.ports:
                assert cell.client(i).bgsave()
            wait_until(lambda: all(cell.info(i)["rdb_saves"] for i in cell.ports), "a snapshot of each replica")
        finally:
            ends.set()
            writer.join()
        fill(cell, b"3")
        cell.client(cell.master()).set("last", "4")
        cell.kill(*cell.ports)
        assert all(snapshots(cell, i) for i in cell.ports)
        cell.start(*cell.ports)
        cell.wait_ready()
        cell.wait_equal()
        client = cell.client(cell.master())
        assert client.get("last") == b"4"
        assert client.mget([b"key %d" % key for key in range(200)]) == [b"3" + VALUE] * 200
        for i in cell.ports:
            loaded = [line for line in cell.log(i).read_text().splitlines() if "log replayed" in line][-1]
            assert "snapshot=0 " not in loaded


def test_a_stop_does_not_wait_for_a_snapshot(cell: Cell) -> None:
    with cell:
        cell.wait_ready()
        fill(cell, b"1")
        one = next(iter(cell.ports))
        cell.client(one).bgsave()
        wait_until(lambda: list(cell.data(one).glob("snapshot.*")), "its beginning")
        assert cell.stop(one) == 0
        assert list(cell.data(one).glob("*.new")) == []


SMALL = {"segment_bytes": 1 << 16, "snapshot_log_bytes": 1 << 16}


@pytest.mark.long
@pytest.mark.parametrize("core", ["cython", "python"])
def test_replicas_take_turns(tmp_path: Path, core: str) -> None:
    """A replica whose snapshot hangs holds up the others, but only until their logs have grown twice as much."""
    disks, every = Disks(tmp_path), 1 << 20
    with Cell(tmp_path / "cell", core=core, limits={"snapshot_log_bytes": every}, env=disks.env) as cell:
        client = cell.client(cell.wait_ready())
        first, *others = cell.ids
        cell.wait_counting()
        disks.strike(Fault(SNAPSHOTS, Call.SYNC, delay_ms=FOREVER_MS), first)
        cell.client(first).bgsave()
        wait_until(lambda: disks.struck(first), "a snapshot that hangs")
        client.set("key", bytes(every))
        for i in others:
            wait_until(lambda i=i: "waits for that of another replica" in cell.log(i).read_text(), f"r{i} waiting")
        assert not any(cell.info(i)["total_forks"] for i in others)
        client.set("key", bytes(every))
        wait_until(lambda: all(cell.info(i)["rdb_saves"] for i in others), "snapshots of the others")


@pytest.mark.parametrize("replicas", [1, pytest.param(3, marks=pytest.mark.long)])
def test_a_snapshot_that_is_cancelled_leaves_nothing(tmp_path: Path, replicas: int) -> None:
    disks = Disks(tmp_path, replicas)
    with Cell(tmp_path / "cell", replicas, env=disks.env) as cell:
        one = cell.wait_ready()
        fill(cell, b"1")
        disks.strike(Fault(SNAPSHOTS, Call.SYNC, delay_ms=FOREVER_MS), one)
        with Connection(cell.ports[one]) as waiting, Connection(cell.ports[one]) as other:
            waiting.send(request(b"SAVE"))
            wait_until(lambda: disks.struck(one), "a snapshot that hangs")
            assert other.ask(b"BGSAVE", b"CANCEL") == b"+Background saving cancelled"
            disks.release()
            assert waiting.reply() == b"-ERR no snapshot was taken: a client has cancelled it"
            wait_until(lambda: "a client has cancelled it" in cell.log(one).read_text(), "a line in the log")
            wait_until(lambda: not list(cell.data(one).glob("snapshot.*")), "the removal of its file")
            assert cell.info(one)["rdb_last_bgsave_status"] == "ok"
            assert waiting.ask(b"SAVE") == b"+OK"


def log_files(cell: Cell, i: int) -> list[int]:
    numbers = [file_number(path.name) for path in cell.data(i).iterdir()]
    return sorted(number for number in numbers if number is not None)


@pytest.mark.long
@pytest.mark.parametrize("core", ["cython", "python"])
def test_a_replica_that_was_away_for_long_gets_a_snapshot(tmp_path: Path, core: str) -> None:
    """It asks again if its disk is full at first."""
    disks = Disks(tmp_path)
    with Cell(tmp_path / "cell", core=core, limits=SMALL, env=disks.env) as cell:
        cell.wait_ready()
        away, *others = cell.ids
        cell.kill(away)
        client = cell.client(cell.master())

        def cut() -> bool:
            client.mset({b"key %d" % key: VALUE for key in range(100)})
            return all(cell.info(i)["instance_compacted"] > SLOTS for i in others)  # else all is still in memory

        wait_until(cut, "compacted logs")
        disks.strike(Fault(SNAPSHOTS, Call.WRITE, errno.ENOSPC), away)
        cell.start(away)
        wait_until(lambda: "a snapshot did not arrive" in cell.log(away).read_text(), "a transfer to a full disk")
        disks.release()
        assert cell.wait_end(away) == AGAIN
        assert "got a snapshot" in cell.log(away).read_text()
        cell.start(away)
        cell.wait_ready()
        cell.wait_equal()
        assert len(snapshots(cell, away)) == 1
        cell.kill(others[0])  # its vote is needed now
        cell.client(cell.master()).set("last", 1)


@pytest.mark.long
def test_the_log_does_not_grow_for_ever(tmp_path: Path) -> None:
    with Cell(tmp_path, limits=SMALL) as cell:
        for _ in range(3):  # a restart does not put off the next snapshot
            before = {i: set(snapshots(cell, i)) for i in cell.ids}
            client = cell.client(cell.master())
            for _ in range(40):
                client.mset({b"key %d" % key: VALUE for key in range(20)})
            for i in cell.ids:
                wait_until(lambda i=i, old=before: set(snapshots(cell, i)) - old[i], "its next snapshot")
            cell.kill(*cell.ids)
            cell.start(*cell.ids)
            cell.wait_ready()
        for i in cell.ids:
            wait_until(lambda i=i: len(snapshots(cell, i)) == 2 and log_files(cell, i)[0], "a compacted log")
        cell.wait_equal()


@pytest.mark.long
def test_the_past_stays_as_long_as_wanted(tmp_path: Path) -> None:
    limits = {"segment_bytes": 1 << 16, "snapshot_log_bytes": 1 << 16, "retention_s": 3600}
    with Cell(tmp_path, 1, limits=limits) as cell:
        client = cell.client(1)
        client.set("key", "first")
        first = cell.info(1)["instance_applied"]
        for taken in range(5):
            wait_until(
                lambda taken=taken: client.set("key", VALUE) and cell.info(1)["rdb_saves"] > taken, "the next snapshot")
        assert cell.info(1)["instance_compacted"] == 0
        assert len(snapshots(cell, 1)) == KEPT + 1
        assert cell.stop(1) == 0
    assert run(["replay", str(cell.data(1)), "--until", str(first), "--get", "key"]) == 0


@pytest.mark.long
def test_large_files_that_snapshots_replace_are_removed_also_after_a_kill(tmp_path: Path) -> None:
    with Cell(tmp_path, 1, limits={"segment_bytes": 2 * STEP_BYTES, "snapshot_log_bytes": 0, "undo_s": 0}) as cell:
        first = os.open(cell.data(1) / file_name(0), os.O_PATH)  # shows the last size, and does not count as open
        for mark in (b"1", b"2"):
            fill(cell, mark)
            assert cell.client(1).save()
        wait_until(lambda: not os.fstat(first).st_nlink, "a shorter log")
        fill(cell, b"3")
        assert cell.client(1).save()
        wait_until(lambda: not any(cell.data(1).glob(f"*{OBSOLETE}")), "the end of all removals")
        assert os.fstat(first).st_size <= STEP_BYTES or shutil.disk_usage(tmp_path).free < ROOM_BYTES
        os.close(first)
        assert len(snapshots(cell, 1)) == KEPT
        cell.kill(1)
        for name in (file_name(0), snapshot_name(1), snapshot_name(2) + UNFINISHED):
            (cell.data(1) / (name + OBSOLETE)).write_bytes(b"the rest")
        assert run(["verify", str(cell.data(1))]) == 0
        cell.start(1)
        assert cell.client(cell.wait_ready()).get("key 7") == b"3" + VALUE
        assert not any(cell.data(1).glob(f"*{OBSOLETE}"))
