"""A replica frees disk space without an operator."""

import errno
import subprocess
from pathlib import Path

import pytest
import redis
from bench.systems.disks import SNAPSHOTS, Call, Disks, Fault
from tests.kit import CORES

from fastpaxos_live.cli.application import run
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, wait_until

MIB = 1 << 20
DISK_BYTES = 24 * MIB
KEYS, VALUE_BYTES = 20, 200_000  # a sixth of the disk, and more than a file of the log
LIMITS = {"segment_bytes": 2 * MIB}

DATA_MIB, DISK_MIB = 16, 38
TIGHT_LIMITS = {"segment_bytes": MIB // 4}  # the data is as large as many files of the log, as in a large store


def disk_bytes(cell: Cell, i: int) -> int:
    return sum(path.stat().st_size for path in cell.data(i).iterdir())


def small_disk(directory: Path, disks: Disks, i: int) -> dict[int, dict[str, str]]:
    """Return the environment of a cell in `directory`/cell whose replica i has a small disk that can fail, too."""
    library, source = directory / "small_disk.so", Path(__file__).with_name("small_disk.c")
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
    return {i: disks.env[i] | {
        "LD_PRELOAD": f"{disks.env[i]['LD_PRELOAD']} {library}", "FPL_SMALL_BYTES": str(DISK_BYTES),
        "FPL_SMALL_DISK": str((directory / "cell" / f"r{i}").resolve()),
    }}  # fmt: skip


class Writer:
    """Overwrites the same keys again and again, and knows their values."""

    def __init__(self, client: redis.Redis) -> None:
        self.client, self.count, self.said = client, 0, {}

    def write(self) -> bool:
        """Return whether the next write was taken."""
        key, value = f"key {self.count % KEYS}", (b"%8d" % self.count).ljust(VALUE_BYTES)
        try:
            self.client.set(key, value)
        except redis.ResponseError as error:
            assert "disk full" in str(error)
            return False
        self.said[key] = value
        self.count += 1
        return True

    def write_bytes(self, size: int) -> None:
        for _ in range(size // VALUE_BYTES):
            wait_until(self.write, "space for a write")


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_a_disk_that_the_log_has_filled_is_freed(tmp_path: Path, core: str) -> None:
    disks = Disks(tmp_path, 1)
    with Cell(tmp_path / "cell", 1, core, limits=LIMITS, env=small_disk(tmp_path, disks, 1)) as cell:
        writer = Writer(cell.client(1))
        writer.write_bytes(KEYS * VALUE_BYTES)
        disks.strike(Fault(SNAPSHOTS, Call.WRITE, errno.EIO))
        wait_until(lambda: not writer.write(), "a full disk")
        disks.release()
        writer.write_bytes(DISK_BYTES // 2)
        cell.restart(1)
        client = cell.client(cell.wait_ready())
        assert {key: client.get(key) for key in writer.said} == writer.said


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_a_log_without_regular_snapshots_never_fills_its_disk_for_good(tmp_path: Path, core: str) -> None:
    env, limits = small_disk(tmp_path, Disks(tmp_path, 1), 1), LIMITS | {"snapshot_log_bytes": 0}
    with Cell(tmp_path / "cell", 1, core, limits=limits, env=env) as cell:
        Writer(cell.client(1)).write_bytes(5 * DISK_BYTES)
        assert cell.info(1)["rdb_saves"] >= 4


@pytest.mark.long
def test_a_follower_whose_log_has_filled_its_disk_catches_up(tmp_path: Path) -> None:
    """It lags, so no other replica can confirm its snapshot. The others have all entries in their logs."""
    disks, limits = Disks(tmp_path), LIMITS | {"snapshot_log_bytes": 0}
    with Cell(tmp_path / "cell", limits=limits, lease=LONG_LEASE, env=small_disk(tmp_path, disks, 3)) as cell:
        cell.kill(3)
        writer = Writer(cell.client(cell.wait_ready()))
        cell.start(3)
        writer.write_bytes(KEYS * VALUE_BYTES)
        cell.wait_equal()
        disks.strike(Fault(SNAPSHOTS, Call.WRITE, errno.EIO), 3)
        wait_until(lambda: writer.write() and cell.info(3)["disk_full"], "a full disk")
        writer.write_bytes(DISK_BYTES // 4)
        disks.release()
        cell.wait_equal()
        assert "no peer has confirmed" in cell.log(3).read_text()


@pytest.mark.long
def test_each_way_to_ask_for_a_snapshot_says_why_it_failed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    disks = Disks(tmp_path, 1)
    with Cell(tmp_path / "cell", 1, env=disks.env) as cell:
        client = cell.client(1)
        disks.strike(Fault(SNAPSHOTS, Call.WRITE, errno.EIO))
        with pytest.raises(redis.ResponseError, match="no snapshot was taken: Input/output error"):
            client.save()
        assert cell.info(1)["snapshot_error"] == "Input/output error"
        assert run(["backup", f"{HOST}:{cell.ports[1]}", str(tmp_path / "backup")]) == 0  # from its memory
        assert "could not take a snapshot: Input/output error" in capsys.readouterr().err
        disks.release()
        assert client.save()
        assert cell.info(1)["snapshot_error"] == ""


@pytest.mark.long
@pytest.mark.parametrize("way", ["SAVE", pytest.param("further writes", marks=pytest.mark.long)])
def test_the_space_of_deleted_data_is_freed(tmp_path: Path, way: str) -> None:
    limits = {"snapshot_log_bytes": 0, "retention_s": 0} if way == "SAVE" else {"undo_s": 2}
    with Cell(tmp_path, 1, limits=limits) as cell:
        client = cell.client(1)
        for key in range(50):
            client.setrange(f"key {key}", MIB, "x")
        wait_until(client.save, "a snapshot")
        assert disk_bytes(cell, 1) > 50 * MIB
        client.flushall()
        for _ in range(2 * (way == "SAVE")):
            client.save()
        wait_until(lambda: (way == "SAVE" or client.set("key", 1)) and disk_bytes(cell, 1) < 10 * MIB, "the space")
        client.set("last", "kept")
        cell.restart(1)
        assert cell.client(cell.wait_ready()).mget("last", "key 1") == [b"kept", None]


@pytest.mark.long
@pytest.mark.parametrize("saves", [
    pytest.param(1, id="the log stops early, since the data may grow"),
    pytest.param(2, id="the older snapshot takes the space of the next one"),
])  # fmt: skip
def test_a_disk_for_little_more_than_twice_the_data_never_stays_full(tmp_path: Path, saves: int) -> None:
    env = small_disk(tmp_path, Disks(tmp_path, 1), 1)
    env[1]["FPL_SMALL_BYTES"] = str(DISK_MIB * MIB)
    with Cell(tmp_path / "cell", 1, limits=TIGHT_LIMITS, env=env) as cell:
        client = cell.client(1)
        for key in range(DATA_MIB):
            client.setrange(f"long {key}", MIB, "x")
        for number in range(saves):
            client.set("key", number)
            client.save()

        def write() -> bool:
            return bool(client.set("key", bytes(100_000)))

        wait_until(lambda: write() and cell.info(1)["rdb_saves"] > saves, "a snapshot that frees space")
        for _ in range(5):
            wait_until(write, "space for a write")
