"""Real replicas whose disks fail: a failed snapshot is aborted; a failed log sync stops that replica."""

import errno
import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest
import redis
from bench.systems.disks import FOREVER_MS, LOGS, META, SNAPSHOTS, Call, Disks, Fault
from tests.kit import CORES, PATIENT

from fastpaxos_live.config.cell import parse_address
from fastpaxos_live.ops.backup.snapshot import take
from fastpaxos_live.testing import HOST, Cell, wait_until

VALUE_BYTES = 5000
LIMITS = {"segment_bytes": 1 << 17}  # a few writes need the next file


@pytest.fixture(scope="module", params=CORES)
def shared(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[tuple[Cell, Disks]]:
    directory = tmp_path_factory.mktemp(f"disks-{request.param}")
    disks = Disks(directory)
    with Cell(directory / "cell", core=request.param, limits=LIMITS, lease=PATIENT, env=disks.env) as cell:
        yield cell, disks


@pytest.fixture
def disks(shared: tuple[Cell, Disks]) -> Disks:
    return shared[1]


@pytest.fixture
def cell(shared: tuple[Cell, Disks]) -> Iterator[Cell]:
    """Yield a cell whose replicas all run and agree after the test, too."""
    cell, disks = shared
    yield cell
    disks.release()
    cell.show_logs()
    assert cell.running() == list(cell.ids)
    cell.wait_ready()
    cell.wait_equal()


def write(cell: Cell, count: int = 60) -> dict[str, bytes]:
    """Write new values, for which the log needs more files, and return them."""
    said = {f"k{number}": os.urandom(VALUE_BYTES) for number in range(count)}
    with cell.client(cell.master()) as client:
        for key, value in said.items():
            assert client.set(key, value)
    return said


def check(cell: Cell, said: dict[str, bytes]) -> None:
    with cell.client(cell.wait_ready()) as client:
        assert {key: client.get(key) for key in said} == said


def save(cell: Cell, i: int) -> str:
    """Have replica i take a snapshot, and return the status of that."""
    with cell.client(i) as client:
        client.bgsave()
        wait_until(lambda: not client.info()["rdb_bgsave_in_progress"], f"the end of r{i}'s snapshot")
        return str(client.info()["rdb_last_bgsave_status"])


@pytest.mark.long(but=1)
@pytest.mark.parametrize(
    ("error", "calls"),
    [(errno.EIO, [Call.WRITE, Call.SYNC, Call.READ]), (errno.ENOSPC, [Call.WRITE, Call.SYNC])],
    ids=["EIO", "ENOSPC"])
def test_a_snapshot_that_fails_is_aborted(cell: Cell, disks: Disks, error: int, calls: list[Call]) -> None:
    """Each replica has another fault: as it writes the file, syncs it, or reads it back."""
    said = write(cell)
    for i, call in enumerate(calls, 1):
        disks.strike(Fault(SNAPSHOTS, call, error), i)
        assert save(cell, i) == "err"
        assert disks.struck(i)
        wait_until(lambda i=i: os.strerror(error) in cell.log(i).read_text(), "a line in the log")
        assert list(cell.data(i).glob("snapshot.*.new")) == []
    said |= write(cell)
    cell.check_alive()
    disks.release()
    assert [save(cell, i) for i in cell.ids] == ["ok"] * 3
    check(cell, said)


def test_a_snapshot_whose_syncs_are_lost_replaces_nothing(cell: Cell, disks: Disks) -> None:
    write(cell)
    before = sorted(cell.data(1).glob(SNAPSHOTS))
    disks.strike(Fault(SNAPSHOTS, Call.WRITE | Call.SYNC, lost=True), 1)
    assert save(cell, 1) == "err"
    assert sorted(cell.data(1).glob(SNAPSHOTS)) == before


@pytest.mark.long
def test_a_replica_whose_syncs_were_lost_rebuilds(tmp_path: Path) -> None:
    disks = Disks(tmp_path)
    with Cell(tmp_path / "cell", env=disks.env) as cell:
        write(cell, 5)
        master = cell.master()
        disks.strike(Fault(LOGS, Call.WRITE | Call.SYNC, lost=True), master)
        said = write(cell, 5)
        cell.wait_equal()
        cell.kill(master)
        assert not any(said["k4"] in path.read_bytes() for path in cell.data(master).glob(LOGS))
        disks.release()
        cell.start(master)

        def votes_again() -> bool:
            cell.revive()
            return "lost state" in cell.log(master).read_text() and bool(cell.info(master)["voting"])

        wait_until(votes_again, "a replica that has noticed its loss, and votes again")
        cell.wait_equal()
        check(cell, said)


def test_a_snapshot_that_an_operator_wants_is_tried_again(cell: Cell, disks: Disks) -> None:
    i = cell.master()
    disks.strike(Fault(SNAPSHOTS, Call.WRITE, errno.EIO), i)
    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(take, parse_address(f"{HOST}:{cell.ports[i]}"))
        wait_until(lambda: disks.struck(i), "the first attempt")
        disks.release()
        assert done.result().replica == f"r{i}"
    assert cell.log(i).read_text().count("no snapshot was taken") > 0


@pytest.mark.long
def test_a_start_removes_what_a_new_snapshot_replaces(cell: Cell, disks: Disks) -> None:
    """The replica is killed when the snapshot has its name, and before anything else is removed."""
    i = cell.master()

    def snapshots() -> int:
        return len(list(cell.data(i).glob("snapshot.*[!w]")))

    for _ in range(2):
        write(cell)
        assert save(cell, i) == "ok"
    write(cell)
    cell.wait_equal()
    begins = cell.info(i)["instance_compacted"]
    disks.strike(Fault(cell.data(i).name, Call.SYNC, delay_ms=FOREVER_MS), i)
    with cell.client(i) as client:
        client.bgsave()
    wait_until(lambda: snapshots() == 3, "a third snapshot")
    cell.kill(i)
    disks.release()
    cell.start(i)
    wait_until(lambda: cell.info(i)["instance_compacted"] > begins, "a compacted log")
    assert snapshots() == 2


def test_a_log_that_cannot_be_compacted_is_kept(cell: Cell, disks: Disks) -> None:
    """`meta.json` has its first index."""
    i = cell.master()

    def save_after_writes() -> int:
        write(cell)
        assert save(cell, i) == "ok"
        return int(cell.info(i)["instance_compacted"])

    save_after_writes()
    disks.strike(Fault(META, Call.SYNC, errno.EIO), i)
    begins = save_after_writes()
    wait_until(lambda: "the log was not compacted" in cell.log(i).read_text(), "an attempt to compact the log")
    assert cell.info(i)["instance_compacted"] == begins
    disks.release()
    wait_until(lambda: save_after_writes() > begins, "a compacted log")


@pytest.mark.long
def test_a_snapshot_that_hangs_stops_nothing(cell: Cell, disks: Disks) -> None:
    """Not even the replica's clean end."""
    master = cell.master()
    disks.strike(Fault(SNAPSHOTS, Call.SYNC, delay_ms=FOREVER_MS), master)
    with cell.client(master) as client:
        client.bgsave()
    wait_until(lambda: disks.struck(master), "a sync that hangs")
    said = write(cell)
    assert cell.stop(master) == 0
    disks.release()
    cell.start(master)
    check(cell, said)


@pytest.mark.long
def test_a_disk_that_hangs_at_the_last_write_does_not_prevent_the_end(cell: Cell, disks: Disks) -> None:
    master = cell.master()
    disks.strike(Fault(META, Call.SYNC, delay_ms=FOREVER_MS), master)
    assert cell.stop(master) == 1
    assert "FATAL the disk did not finish" in cell.log(master).read_text()
    disks.release()
    cell.start(master)


def test_a_log_that_fails_ends_its_replica_only(cell: Cell, disks: Disks) -> None:
    said = write(cell)
    master = cell.master()
    before = cell.log(master).stat().st_size
    disks.strike(Fault(LOGS, Call.SYNC, errno.EIO), master)
    with cell.client(master) as client, suppress(redis.RedisError):  # unless the others were faster than its disk
        client.set("unknown", "1")
    assert cell.wait_end(master) == 1
    errors = [line for line in cell.log(master).read_text()[before:].splitlines() if "Input/output error" in line]
    assert len(errors) == 1 and "FATAL" in errors[0]
    check(cell, said)
    said |= write(cell)
    disks.release()
    cell.start(master)
    check(cell, said)


@pytest.mark.long
def test_short_writes_are_completed(cell: Cell, disks: Disks) -> None:
    disks.strike(Fault("*", Call.WRITE, bytes_max=1000))
    said = write(cell)
    assert [save(cell, i) for i in cell.ids] == ["ok"] * 3
    said |= write(cell, 20)
    cell.restart()
    check(cell, said)
    assert all(disks.struck(i) for i in cell.ids)
