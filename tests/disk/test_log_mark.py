"""The mark of how far a log was synced: zeroes before it are a loss, and nothing else ever makes it stop a replica."""

import asyncio
import errno
import select
import shutil
from contextlib import closing
from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from bench.systems.disks import FOREVER_MS, LOGS, Call, Disks, Fault
from msgspec.structs import replace
from tests.kit import CORES
from tests.kit.programs import run

from fastpaxos_live.disk.datadir import FORMAT, Meta, read_meta
from fastpaxos_live.disk.log_mark import MARK_BLOCK_BYTES, begin_mark, has_mark, read_mark
from fastpaxos_live.disk.names import LOCK
from fastpaxos_live.host.log_mark import keep_mark
from fastpaxos_live.server.files import ReadOnlyDirectory
from fastpaxos_live.sim.cell.disk import Died, Disk
from fastpaxos_live.spec.formats import GROUP_MAGIC
from fastpaxos_live.spec.limits import UNSYNCED_BYTES
from fastpaxos_live.testing import Cell, Closed, Connection, request, wait_until

META = Meta(
    format=FORMAT, cell_id=7, cell="main", replica_id=1, replica="r1", disk_id=9, incarnation=1, segment_bytes=8192,
    fsync="always", boots=0, boot_id="", clean=False,
)  # fmt: skip
FIRST, SECOND = (1, 0), (2, 30)
PAID = Random(1).randbytes(2000).hex().encode()


def during(*runs):
    return replace(META, boots=len(runs), lives=runs)


@pytest.fixture
def disk():
    disk = Disk("disk")
    disk.lock(LOCK)
    disk.sync()
    return disk


def test_an_empty_log_has_a_mark(disk):
    """Otherwise the restart after its first snapshot would count as a crash."""
    assert not has_mark(disk, during(FIRST))
    begin_mark(disk, META, FIRST, 0)
    assert has_mark(disk, during(FIRST)) and not has_mark(disk, during(FIRST, SECOND))


def test_a_mark_holds_only_for_its_disk_and_its_run(disk):
    begin_mark(disk, META, FIRST, 0).write(640)
    assert read_mark(disk, during(FIRST)) == 640
    others = [during(FIRST, SECOND), during((1, 5)), META, replace(during(FIRST), disk_id=10)]
    assert [read_mark(disk, meta) for meta in [*others, replace(during(FIRST), cell_id=8)]] == [0] * 5


def test_a_damaged_block_leaves_the_mark_before(disk):
    mark = begin_mark(disk, META, FIRST, 0)
    for position in (64, 128, 192):
        mark.write(position)
        lock = disk.files[LOCK]
        for bit in range(16 * 8):
            lock.flip((1 - mark.block) * MARK_BLOCK_BYTES + bit // 8, 1 << bit % 8)
            assert read_mark(disk, during(FIRST)) == position - 64
            lock.flip((1 - mark.block) * MARK_BLOCK_BYTES + bit // 8, 1 << bit % 8)


@pytest.mark.parametrize("writes", [1, 2])
def test_a_start_keeps_the_last_mark_until_its_run_is_counted(disk, writes):
    mark = begin_mark(disk, META, FIRST, 0)
    for count in range(writes):
        mark.write(640 + 64 * count)
    begin_mark(disk, during(FIRST), SECOND, 1024)
    disk.power_cut(Random(0))
    assert (read_mark(disk, during(FIRST)), read_mark(disk, during(FIRST, SECOND))) == (mark.position, 1024)


def test_a_backup_that_is_restored_again_does_not_meet_the_mark_of_its_first_life(disk):
    mark = begin_mark(disk, META, FIRST, 64)
    mark.write(6400)
    mark.write(12800)
    disk.trouble = lambda operation: OSError(errno.ENOSPC, "full") if operation == "write" else None
    with pytest.raises(OSError, match="full"):
        begin_mark(disk, META, FIRST, 64)
    disk.trouble = None
    begin_mark(disk, META, FIRST, 64)
    assert read_mark(disk, during(FIRST)) == 64


def test_a_full_disk_costs_only_the_mark_unless_it_must_be_synced(disk):
    disk.capacity = 1
    mark = begin_mark(disk, META, FIRST, 0)
    mark.write(64)
    assert (mark.failure, read_mark(disk, during(FIRST))) == ("No space left on device", 0)
    mark.syncs_each = True
    with pytest.raises(OSError, match="No space"):
        mark.write(128)
    disk.capacity = 0
    mark.write(192)
    assert read_mark(disk, during(FIRST)) == 192
    disk.trouble = lambda operation: Died()
    with pytest.raises(Died):
        mark.write(256)


@pytest.mark.parametrize(("syncs_each", "syncs"), [(False, 1), (True, 0)])
def test_no_other_thread_takes_the_error_of_a_writer_that_syncs_the_mark(disk, syncs_each, syncs):
    mark = begin_mark(disk, META, FIRST, 0)
    mark.syncs_each = syncs_each
    stopping = SimpleNamespace(wait=AsyncMock(side_effect=[False, False, True]))
    context = SimpleNamespace(stopping=stopping, limits=SimpleNamespace(mark_s=1), run=AsyncMock())
    asyncio.run(keep_mark(context, mark, lambda: 64))
    assert context.run.await_count == syncs


def mark_of(cell):
    with closing(ReadOnlyDirectory(cell.data(1))) as directory:
        directory.enter(make=False)
        return read_mark(directory, read_meta(directory))


def zero(directory, what):
    (path,) = (path for path in directory.glob(LOGS) if PAID in path.read_bytes())
    data = bytearray(path.read_bytes())
    at = data.find(PAID)
    if what == "sector":
        begins, ends = (at // 512 + 2) * 512, (at // 512 + 3) * 512
    else:
        begins, ends = data.rfind(GROUP_MAGIC.to_bytes(4, "little"), 0, at) - 8, len(data)
    data[begins:ends] = bytes(ends - begins)
    path.write_bytes(data)


def single(directory, core, **options):
    return Cell(directory, replicas=1, core=core, **{"limits": {"segment_bytes": 1 << 16}} | options)


@pytest.mark.long(but=1)
@pytest.mark.parametrize("what", ["end", "sector"])
@pytest.mark.parametrize("core", CORES)
def test_zeroes_in_an_acknowledged_write_are_noticed_after_a_kill(tmp_path, core, what):
    with single(tmp_path, core) as cell:
        cell.client(1).set("before", 1)
        cell.client(1).set("paid", PAID)
        cell.kill()
        zero(cell.data(1), what)
        cell.start()
        assert cell.wait_end(1) != 0
        said = cell.log(1).read_text()
        assert "was synced up to position" in said or "says it was durable" in said  # an idle log is sealed soon
        assert run("verify", cell.data(1)).returncode == 1
        assert run("recover", cell.data(1), "--yes").returncode == 0
        cell.start()
        cell.wait_ready()
        assert cell.client(1).mget("before", "paid") == [b"1", None]


@pytest.mark.long
def test_a_restore_voids_the_mark_that_it_finds(tmp_path):
    with single(tmp_path / "cell", "cython") as cell:
        cell.client(1).set("k", "v")
        assert run("backup", cell.addresses(), tmp_path / "backup").returncode == 0
        cell.kill()
        for path in cell.data(1).iterdir():
            if path.name != LOCK:
                path.unlink()
        done = run("restore", tmp_path / "backup", "--config", cell.config_of(1), "--name", cell.name_of(1))
        assert (done.returncode, (cell.data(1) / LOCK).read_bytes()) == (0, b""), done


@pytest.mark.long
def test_a_replica_without_room_for_its_mark_serves_and_does_not_promise_a_synced_one(tmp_path):
    disks = Disks(tmp_path, 1)
    disks.strike(Fault(LOCK, Call.WRITE, errno.ENOSPC))
    with single(tmp_path / "cell", "cython", env=disks.env) as cell, Connection(cell.ports[1]) as client:
        assert b"no space for the mark" in client.ask(b"CONFIG", b"SET", b"sync-mark", b"yes")
        disks.release()
        assert [client.ask(b"SET", b"k", b"v") for _ in range(2)] == [b"+OK"] * 2
        assert client.ask(b"CONFIG", b"SET", b"sync-mark", b"yes") == b"+OK"


@pytest.mark.long
def test_a_copy_of_a_running_directory_is_recovered(tmp_path):
    with single(tmp_path / "cell", "cython") as cell:
        cell.client(1).set("before", 1)
        shutil.copytree(cell.data(1), tmp_path / "copy")
        cell.client(1).set("later", 1)
        cell.kill()
        shutil.copy(cell.data(1) / LOCK, tmp_path / "copy")  # as if the backup had come to this file last
        shutil.rmtree(cell.data(1))
        shutil.move(tmp_path / "copy", cell.data(1))
        assert "copied while it was in use" in run("verify", cell.data(1)).stderr
        assert run("recover", cell.data(1), "--yes").returncode == 0
        cell.start()
        cell.wait_ready()
        assert cell.client(1).mget("before", "later") == [b"1", None]


@pytest.mark.long(but=1)
@pytest.mark.parametrize("core", CORES)
def test_the_mark_follows_the_sync_and_precedes_the_reply(tmp_path, core):
    disks = Disks(tmp_path, 1)
    with single(tmp_path / "cell", core, env=disks.env) as cell, Connection(cell.ports[1]) as writer:

        def held_write(fault):
            disks.strike(fault)
            writer.send(request(b"SET", b"k", b"v"))
            wait_until(lambda: disks.struck(1), "the call")
            assert not select.select([writer.socket], [], [], 0.05)[0]
            held = mark_of(cell)
            disks.release()
            assert writer.reply() == b"+OK"
            return held

        assert held_write(Fault(LOGS, Call.SYNC, delay_ms=FOREVER_MS)) < mark_of(cell)
        assert held_write(Fault(LOCK, Call.WRITE, delay_ms=FOREVER_MS)) < mark_of(cell)

        disks.strike(Fault(LOCK, Call.SYNC, delay_ms=FOREVER_MS))
        wait_until(lambda: writer.ask(b"SET", b"k", b"v") and disks.struck(1), "a sync in the background")
        assert writer.ask(b"SET", b"k", b"v") == b"+OK"
        disks.strike(Fault(LOCK, Call.WRITE, errno.EIO))
        assert writer.ask(b"SET", b"k", b"v") == b"+OK"

        disks.release()
        assert cell.client(1).config_set("sync-mark", "yes")
        held_write(Fault(LOCK, Call.SYNC, delay_ms=FOREVER_MS))
        disks.strike(Fault(LOCK, Call.SYNC, errno.EIO))
        with pytest.raises((Closed, OSError)):
            while writer.ask(b"SET", b"k", b"v") != b"+OK":
                pass
        assert cell.wait_end(1) != 0


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_under_never_a_sync_begins_long_before_a_file_is_full(tmp_path, core):
    disks = Disks(tmp_path, 1)
    limits = {"segment_bytes": 16 * UNSYNCED_BYTES}
    with single(tmp_path / "cell", core, env=disks.env, fsync="never", limits=limits) as cell:
        client, before = cell.client(1), mark_of(cell)
        client.set("k", bytes(UNSYNCED_BYTES // 2))
        assert mark_of(cell) == before
        if core == "cython":  # the reference pauses for a sync
            disks.strike(Fault(LOGS, Call.SYNC, delay_ms=FOREVER_MS))
        for _ in range(6):
            client.set("k", bytes(UNSYNCED_BYTES // 2))
        disks.release()
        wait_until(lambda: mark_of(cell) > before + 2 * UNSYNCED_BYTES, "two syncs")


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_under_an_interval_the_mark_ends_where_the_sync_began(tmp_path, core):
    disks = Disks(tmp_path, 1)
    with single(tmp_path / "cell", core, env=disks.env, fsync="interval:400") as cell:
        client = cell.client(1)
        disks.strike(Fault(LOGS, Call.SYNC, delay_ms=FOREVER_MS))
        client.set("k", "v")
        wait_until(lambda: disks.struck(1), "a sync")
        before = mark_of(cell)
        covered = cell.info(1)["log_position"]
        if core == "cython":  # the reference pauses for a sync
            client.set("paid", PAID)
        disks.strike(Fault(LOGS, Call.SYNC, delay_ms=FOREVER_MS))  # ends that sync, and holds the next one
        wait_until(lambda: mark_of(cell) > before, "the mark")
        assert mark_of(cell) <= covered
        disks.release()
