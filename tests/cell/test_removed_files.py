"""The files of running replicas are removed: the cell notices, and heals from memory, or refuses writes."""

import json
import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count
from threading import Event

import pytest
import redis
from bench.systems.disks import Disks
from tests.cell.test_disk_space import DISK_BYTES, LIMITS, small_disk
from tests.kit import CORES
from tests.kit.programs import run
from tests.kit.sickness import causes

from fastpaxos_live.testing import LONG_LEASE, Cell, wait_until

MIB = 1 << 20
NOTICED_S = 15  # a second on an idle machine


def remove_files(cell, *ids):
    for id in ids:
        for path in [*cell.data(id).iterdir()]:
            path.unlink(missing_ok=True)


def remove_directories(cell, *ids):
    for id in ids:
        wait_until(lambda id=id: not shutil.rmtree(cell.data(id)), "the removal")


def wait_noticed(cell, id, words="a file is damaged"):
    wait_until(lambda: words in cell.log(id).read_text(), f"r{id} to notice", NOTICED_S)


def wait_sound(cell, *ids):
    for id in ids:
        wait_until(lambda id=id: "the damage is healed" in cell.log(id).read_text(), f"the cure of r{id}")
    wait_until(lambda: not {"disk_damaged", "disk_lost"} & causes(cell, cell.master()), "sound disks")


@contextmanager
def writing(cell, id):
    """Write new keys through a replica meanwhile, and yield the list of those that got OK."""
    acknowledged, is_over = [], Event()

    def write():
        with cell.client(id) as client:
            for number in count():
                if is_over.wait(0.002):
                    return
                with suppress(redis.RedisError):
                    client.set(f"key:{number}", number)
                    acknowledged.append(f"key:{number}")

    with ThreadPoolExecutor(1) as thread:
        writer = thread.submit(write)
        try:
            wait_until(lambda: acknowledged, "a write")
            yield acknowledged
        finally:
            is_over.set()
        writer.result()


def outlasts_a_kill(cell, keys):
    cell.kill()
    for id in cell.members():
        assert (verified := run("verify", cell.data(id))).returncode == 0, verified.stdout
    cell.start()
    assert cell.client(cell.wait_ready()).exists(*keys) == len(keys)
    assert not [*cell.directory.glob("r?/lost.*")], "no replica had to rebuild"


@pytest.mark.long(but=1)
@pytest.mark.parametrize("fsync", ["always", "interval:100"])
@pytest.mark.parametrize("ids", [(1, 2, 3), (1,)], ids=["all", "one"])
@pytest.mark.parametrize("core", CORES)
def test_a_cell_that_writes_heals_and_outlasts_a_kill(tmp_path, core, ids, fsync):
    with Cell(tmp_path, core=core, fsync=fsync) as cell:
        with writing(cell, 2) as acknowledged:
            cell.client(1).save()
            assert not any("is healed" in cell.log(id).read_text() for id in cell.ids)
            remove_files(cell, *ids)
            for id in ids:
                wait_noticed(cell, id)
            wait_sound(cell, *ids)
            healed = len(acknowledged)
            wait_until(lambda: len(acknowledged) > healed + 10, "more writes")
        wait_until(lambda: cell.info(cell.master())["failures_tolerated"] == 1, "the full tolerance")
        outlasts_a_kill(cell, acknowledged)


def limited(directory, program):
    """Return the variables with which the first replica runs this program first."""
    (directory / "sitecustomize.py").write_text(program)
    return {1: {"PYTHONPATH": str(directory)}}


def wait_for_looks(cell, id, seconds=1):
    began = cell.info(id)["uptime_in_seconds"]
    wait_until(lambda: cell.info(id)["uptime_in_seconds"] > began + seconds, "a look at the files")


# In a large directory the scrubber needs hours.
NO_SCRUBBER = """
from functools import partialmethod
from fastpaxos_live.host.limits import HostLimits
HostLimits.__init__ = partialmethod(HostLimits.__init__, scrub_bytes_per_s=0)
"""
# The watch sleeps, and the file goes after the scrubber has looked at the names.
SCRUBBER_FIRST = """
from functools import partialmethod
from fastpaxos_live.disk import scrub
from fastpaxos_live.host.limits import HostLimits
HostLimits.__init__ = partialmethod(HostLimits.__init__, files_check_s=3600)
scrub.check_files = lambda *_: iter(())
"""


@pytest.mark.long
def test_a_loss_that_the_scrubber_finds_first_is_healed_as_well(tmp_path):
    with Cell(tmp_path / "cell", 1, env=limited(tmp_path, SCRUBBER_FIRST)) as cell:
        with writing(cell, 1) as acknowledged:
            (cell.data(1) / "log.00000000").unlink()
            wait_sound(cell, 1)
        assert "is lost" not in cell.log(1).read_text().partition("a file is damaged")[2].partition("\n")[0]
        outlasts_a_kill(cell, acknowledged)


def cut_short(path):
    os.truncate(path, 0)


def replace_by_a_copy(path):
    shutil.copy(path, path.with_name(".copy")).rename(path)


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
@pytest.mark.parametrize("spoil", [os.unlink, cut_short, replace_by_a_copy], ids=lambda spoil: spoil.__name__)
def test_the_open_file_and_the_next_one_of_an_idle_replica_are_replaced(tmp_path, core, spoil):
    with Cell(tmp_path, 1, core, limits={"segment_bytes": MIB}) as cell:
        cell.client(1).set("first", bytes(MIB * 3 // 4))
        wait_until(lambda: (cell.data(1) / "log.00000001").exists(), "the next file")
        cell.restart(1)  # so an earlier process has made both
        cell.wait_ready()
        wait_for_looks(cell, 1)
        for path in sorted(cell.data(1).glob("log.*")):
            spoil(path)
        wait_noticed(cell, 1)
        wait_sound(cell, 1)
        cell.client(1).set("last", 1)
        outlasts_a_kill(cell, ["first", "last"])


@pytest.mark.long(but=1)
@pytest.mark.parametrize("is_inherited", [False, True], ids=["own", "inherited"])
@pytest.mark.parametrize("core", CORES)
@pytest.mark.parametrize("spoil", [os.unlink, cut_short, replace_by_a_copy], ids=lambda spoil: spoil.__name__)
def test_a_prepared_file_is_made_again_before_its_first_write(tmp_path, core, spoil, is_inherited):
    with Cell(tmp_path, 1, core, limits={"segment_bytes": MIB}) as cell:
        cell.client(1).set("first", bytes(MIB * 3 // 4))
        wait_until(lambda: (cell.data(1) / "log.00000001").exists(), "the next file")
        if is_inherited:
            cell.client(1).set("second", 1)  # or the next master would write the long value again
            cell.restart(1)
            cell.wait_ready()
        spoil(cell.data(1) / "log.00000001")
        cell.client(1).set("last", bytes(MIB // 2))
        outlasts_a_kill(cell, ["first", "last"])
        assert "damaged" not in cell.log(1).read_text()


def put_back(path, stale):
    path.with_name(".copy").write_bytes(stale)
    path.with_name(".copy").rename(path)


@pytest.mark.long(but=1)
@pytest.mark.parametrize("core", CORES)
@pytest.mark.parametrize("spoil", [replace_by_a_copy, cut_short, put_back], ids=lambda spoil: spoil.__name__)
def test_a_file_is_spoiled_while_the_log_passes_through_it(tmp_path, core, spoil):
    with Cell(tmp_path / "cell", 1, core, limits={"segment_bytes": MIB}, env=limited(tmp_path, NO_SCRUBBER)) as cell:
        client, path, keys = cell.client(1), cell.data(1) / "log.00000002", [f"key:{n}" for n in range(14)]
        for key in keys[:9]:
            client.set(key, bytes(MIB // 4))
        stale = path.read_bytes()
        if spoil is not put_back:
            spoil(path)
        for key in keys[9:]:
            client.set(key, bytes(MIB // 4))
        if spoil is put_back:
            wait_for_looks(cell, 1)
            put_back(path, stale)
        wait_noticed(cell, 1, "log.00000002 is lost")
        wait_sound(cell, 1)
        outlasts_a_kill(cell, keys)


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_equal_copies_of_finished_files_are_no_loss(tmp_path, core):
    with Cell(tmp_path, 1, core, limits={"segment_bytes": MIB}) as cell:
        keys = [f"key:{number}" for number in range(9)]
        for key in keys:
            cell.client(1).set(key, bytes(MIB // 4))
        for name in "log.00000000", "log.00000001":
            replace_by_a_copy(cell.data(1) / name)
        wait_for_looks(cell, 1, 3)
        assert "damaged" not in cell.log(1).read_text()
        outlasts_a_kill(cell, keys)


@pytest.mark.long
def test_a_look_that_fails_is_a_finding_and_harms_no_file(tmp_path):
    with Cell(tmp_path / "cell", 1, env=limited(tmp_path, NO_SCRUBBER)) as cell:
        path = cell.data(1) / "log.00000000"
        cell.client(1).set("key", 1)
        os.link(path, tmp_path / "kept")
        (tmp_path / "loop").symlink_to(path.name)  # stat(2) fails with ELOOP
        (tmp_path / "loop").rename(path)
        wait_until(lambda: "can't be checked" in cell.info(1).get("not_ready_reason", ""), "the finding", NOTICED_S)
        with pytest.raises(redis.ResponseError, match="disk lost"):
            cell.client(1).set("refused", 1)
        (tmp_path / "kept").rename(path)
        wait_until(lambda: cell.client(1).set("last", 1), "a write")
        assert "damaged" not in cell.log(1).read_text()
        outlasts_a_kill(cell, ["key", "last"])


@pytest.mark.long(but=1)
@pytest.mark.parametrize("replicas", [1, 3])
def test_a_stop_just_after_a_removal_heals_first(tmp_path, replicas):
    with Cell(tmp_path, replicas) as cell:
        cell.client(1).set("key", 1)
        cell.wait_equal()
        remove_files(cell, *cell.ids)
        with ThreadPoolExecutor(replicas) as threads:
            assert [*threads.map(cell.stop, cell.ids)] == [0] * replicas
        outlasts_a_kill(cell, ["key"])


def test_a_directory_that_a_start_would_not_find_takes_no_write(tmp_path):
    with Cell(tmp_path, 1) as cell:
        client = cell.client(cell.master())
        moved = cell.data(1).rename(tmp_path / "moved")
        shutil.copytree(moved, cell.data(1))
        wait_until(lambda: "disk_moved" in causes(cell, 1), "the cause", NOTICED_S)
        with pytest.raises(redis.ResponseError, match="disk lost"):
            client.set("refused", 1)
        shutil.rmtree(cell.data(1))
        moved.rename(cell.data(1))
        assert run("status", cell.addresses(), "--wait", 30).returncode == 0 and client.set("key", 1)
        outlasts_a_kill(cell, ["key"])


@pytest.mark.long
def test_a_directory_that_was_renamed_counts_for_no_failure_until_it_is_back(tmp_path):
    with Cell(tmp_path) as cell:
        master = cell.master()
        moved = cell.data(master).rename(tmp_path / "moved")
        wait_until(lambda: "disk_moved" in causes(cell, master), "the cause", NOTICED_S)
        cell.data(master).mkdir()
        status = run("status", cell.addresses(), "--check")
        assert status.returncode == 3 and "no longer at its path" in status.stdout
        assert cell.client(master).set("key", 1) and not cell.info(cell.master())["failures_tolerated"]
        moved.rename(cell.data(master))
        assert run("status", cell.addresses(), "--wait", 30).returncode == 0
        outlasts_a_kill(cell, ["key"])


@pytest.mark.long
def test_a_disk_counts_for_no_failure_until_it_is_healed(tmp_path):
    with Cell(tmp_path, lease=LONG_LEASE) as cell:
        master = cell.master()
        follower = master % 3 + 1
        (cell.data(follower) / "log.00000000").unlink()
        # Its next snapshot has the name of one of these directories, and so fails.
        applied = cell.info(master)["instance_applied"]
        obstacles = [cell.data(follower) / f"snapshot.{applied + more:016x}.new" for more in range(20)]
        for path in obstacles:
            path.mkdir()
        wait_until(lambda: "disk_damaged" in causes(cell, master), "the cause", NOTICED_S)
        assert cell.info(master)["failures_tolerated"] == 0 and cell.info(follower)["ready"]
        assert run("status", cell.addresses(), "--check").returncode == 3
        for path in obstacles:
            path.rmdir()
        wait_sound(cell, follower)
        assert run("status", cell.addresses(), "--wait", 30).returncode == 0


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_a_new_lock_keeps_others_out_and_gets_the_mark(tmp_path, core):
    with Cell(tmp_path, 1, core) as cell:
        lock = cell.data(1) / "lock"
        lock.unlink()
        wait_noticed(cell, 1, "is healed")
        assert "in use" in run("verify", cell.data(1)).stderr
        before = lock.read_bytes()
        cell.client(1).set("key", 1)
        assert lock.read_bytes() != before and not cell.info(1)["snapshot_instance"]
        outlasts_a_kill(cell, ["key"])


@pytest.mark.long
def test_a_replica_that_has_joined_gets_its_records_back(tmp_path):
    with Cell(tmp_path, 1) as cell:
        joined = cell.join(2)
        cell.member("promote", "r2", "r3")
        cell.client(1).set("key", 1)
        cell.wait_equal()
        wait_for_looks(cell, 3)
        remove_files(cell, 1, *joined)
        wait_sound(cell, 1, *joined)
        assert all((cell.data(id) / name).exists() for id in joined for name in ("members.json", "cell.json"))
        outlasts_a_kill(cell, ["key"])


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_a_master_without_a_directory_hands_over_and_the_cell_goes_on(tmp_path, core):
    with Cell(tmp_path, core=core, limits={"segment_bytes": MIB // 4}) as cell:
        master = cell.master()
        with writing(cell, master % 3 + 1) as acknowledged:
            remove_directories(cell, master)
            cell.client(master).set("large", bytes(MIB // 6))  # so the writer wants the next file
            wait_until(lambda: cell.master() != master, "the hand-over")
            handed = len(acknowledged)
            wait_until(lambda: len(acknowledged) > handed + 10, "more writes")
        assert "disk_lost" in causes(cell, cell.master()) and not cell.info(cell.master())["failures_tolerated"]
        assert cell.info(master)["not_ready_reason"] == "files are lost: its data directory is gone"
        assert cell.client(master).exists(*acknowledged) == len(acknowledged)
        assert not cell.data(master).exists()


@pytest.mark.long(but=1)
@pytest.mark.parametrize("core", CORES)
def test_writes_wait_while_a_master_without_a_directory_hands_over(tmp_path, core):
    with Cell(tmp_path, core=core, lease=LONG_LEASE) as cell:
        master = cell.master()
        wait_until(lambda: cell.info(master)["failures_tolerated"] == 1, "fit successors")
        client, replies = cell.client(master), []

        def has_handed_over():
            try:
                replies.append(client.incr("n"))
            except redis.ResponseError as error:
                replies.append(error)
            return client.info()["role"] != "master"

        remove_directories(cell, master)
        wait_until(has_handed_over, "the hand-over")
        assert [*replies, client.incr("n")] == [*range(1, len(replies) + 2)]


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_the_error_names_the_lost_files_of_the_followers(tmp_path, core):
    with Cell(tmp_path, core=core, lease=LONG_LEASE, limits={"write_timeout_ms": 2000}) as cell:
        master = cell.master()
        remove_directories(cell, *{*cell.ids} - {master})

        def is_refused():
            with pytest.raises(redis.ResponseError) as raised:
                while True:
                    cell.client(master).set("key", 1)
            return "disk lost, nothing was done" in str(raised.value)

        wait_until(is_refused, "the error", NOTICED_S)


@pytest.mark.long(but=1)
@pytest.mark.parametrize("replicas", [3, 1])
@pytest.mark.parametrize("core", CORES)
def test_without_any_directory_writes_are_refused_and_a_backup_has_all(tmp_path, core, replicas):
    with Cell(tmp_path / "cell", replicas, core, limits={"write_timeout_ms": 2000}) as cell:
        with writing(cell, cell.master()) as acknowledged:
            remove_directories(cell, *cell.ids)
            for id in cell.ids:
                wait_noticed(cell, id, "can't be made again")
        for id in cell.ids:
            for write in ("SET", "later", 1), ("DEL", acknowledged[0]):
                with pytest.raises(redis.ResponseError):
                    cell.client(id).execute_command(*write)
            assert wait_until(lambda id=id: cell.client(id).exists(*acknowledged), "a read") == len(acknowledged)
        status = run("status", cell.addresses(), "--check")
        assert status.returncode == 3 and "its data directory is gone" in status.stdout and "full" not in status.stdout
        for id in cell.ids:
            done = run("backup", f"127.0.0.1:{cell.ports[id]}", tmp_path / f"backup-{id}")
            if done.returncode and id != cell.master():  # it has noticed first, and lacks the last entries
                assert f"lags r{cell.master()}: take the snapshot there" in done.stderr
                continue
            assert done.returncode == 0, done.stderr
            saved = run("export", tmp_path / f"backup-{id}").stdout
            assert {json.loads(line).get("key") for line in saved.splitlines()} >= {*acknowledged}
        cell.check_alive()
        assert cell.stop(1) == 1 and "were lost: its data directory is gone" in cell.log(1).read_text()
        assert not any(cell.data(id).exists() for id in cell.ids)


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_a_cell_with_full_disks_and_no_log_elects_a_master_and_heals_once_there_is_space(tmp_path, core):
    disks = Disks(tmp_path, 3)
    env = {id: small_disk(tmp_path, disks, id)[id] for id in (1, 2, 3)}
    with Cell(tmp_path / "cell", core=core, limits=LIMITS, env=env) as cell:
        master = cell.master()
        cell.client(master).set("first", 1)
        cell.wait_equal()
        for id in cell.ids:
            (cell.data(id) / "filler").write_bytes(bytes(DISK_BYTES - LIMITS["segment_bytes"] // 2))
            for path in cell.data(id).glob("log.*"):
                path.unlink()
        for id in cell.ids:
            wait_noticed(cell, id, "no room for a new file")
        cell.pause(master)
        others = {*cell.ids} - {master}
        wait_until(lambda: any(cell.info(id)["role"] == "master" for id in others), "another master")
        cell.resume(master)
        for id in cell.ids:
            assert wait_until(lambda id=id: cell.client(id).get("first"), "a read") == b"1"
        for id in cell.ids:
            (cell.data(id) / "filler").unlink()
        wait_sound(cell, *cell.ids)
        wait_until(lambda: cell.client(1).set("last", 1), "a write")
        outlasts_a_kill(cell, ["first", "last"])


@pytest.mark.long
def test_a_gigabyte_that_has_been_idle_is_healed(tmp_path):
    with Cell(tmp_path, lease=LONG_LEASE) as cell:
        client, keys = cell.client(cell.master()), [f"key:{number}" for number in range(1024)]
        for key in keys:
            client.set(key, os.urandom(MIB))
        cell.wait_equal()
        for id in cell.ids:
            wait_until(lambda id=id: cell.client(id).save(), "a snapshot, which the scrubber reads for a long time")
        remove_files(cell, *cell.ids)
        for id in cell.ids:
            wait_noticed(cell, id)
        for id in cell.ids:
            wait_until(lambda id=id: "the damage is healed" in cell.log(id).read_text(), "the cure", 300)
        outlasts_a_kill(cell, keys)
    shutil.rmtree(tmp_path)
