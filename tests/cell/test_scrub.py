"""A running replica finds damage on its disk, and heals it."""

import json
import os
import shutil
from contextlib import closing
from random import Random

import pytest
from tests.kit import CORES
from tests.kit.programs import run
from tests.kit.sickness import causes

from fastpaxos_live.disk.datadir import read_meta
from fastpaxos_live.disk.scrub import Damaged, check_log
from fastpaxos_live.disk.segments import SEGMENT_HEADER_BYTES
from fastpaxos_live.server.files import OsDirectory
from fastpaxos_live.testing import Cell, wait_until

LAST = b"x" * 10_000  # the writer writes the last block of the log again, which would undo a damage


def flip(path, at):
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, at)[0] ^ 1]), at)


def damage(cell, id, pattern, value):
    path = min(path for path in cell.data(id).glob(pattern) if value in path.read_bytes())
    flip(path, path.read_bytes().index(value))


def wait_idle(cell):
    """Wait for the two seals that end the log of an idle replica."""
    began = cell.info(1)["uptime_in_seconds"]
    wait_until(lambda: cell.info(1)["uptime_in_seconds"] > began + 3, "the last write")


def wait_healed(cell, id, times=1):
    wait_until(lambda: cell.log(id).read_text().count("is healed") >= times, "the cure")


@pytest.mark.long(but=1)
@pytest.mark.parametrize("core", CORES)
def test_two_damaged_logs_do_not_stop_the_cell(tmp_path, core):
    with Cell(tmp_path, core=core) as cell:
        values = {id: os.urandom(500) for id in cell.ids}
        for id, value in values.items():
            cell.client(cell.wait_ready()).set(id, value)
        cell.client(cell.master()).set("last", LAST)
        for id in cell.ids:
            wait_until(lambda id=id: LAST in min(cell.data(id).glob("log.*")).read_bytes(), "the write")
            damage(cell, id, "log.*[0-9]", values[id])
        for id in cell.ids:
            wait_healed(cell, id)
        assert "disk_healed" in causes(cell, 1)
        cell.kill(*cell.ids)
        assert run("verify", cell.data(1)).returncode == 0
        cell.start(*cell.ids)
        assert cell.client(cell.wait_ready()).mget(*values) == [*values.values()]
        assert not [*tmp_path.glob("r?/lost.*")]


@pytest.mark.long
@pytest.mark.parametrize("what", ["older snapshot", "newer snapshot", "header", "meta.json", "log after the snapshot"])
def test_each_kind_of_file_is_healed(tmp_path, what):
    with Cell(tmp_path, 1) as cell:
        client = cell.client(1)
        for key in "older snapshot", "newer snapshot":
            client.set(key, LAST)
            client.save()
        wait_idle(cell)
        if what in ("header", "meta.json"):
            flip(min(cell.data(1).glob("log.*" if what == "header" else what)), 20)
        elif what.startswith("log"):  # twice: the second cure has no new instance
            damage(cell, 1, "log.*[0-9]", b"newer snapshot")
            wait_healed(cell, 1)
            wait_idle(cell)
            with closing(OsDirectory(cell.data(1))) as directory:
                directory.enter(make=False)
                flip(min(cell.data(1).glob("log.*")), SEGMENT_HEADER_BYTES + read_meta(directory).begins.position)
        else:
            damage(cell, 1, "snap*", what.encode())
        wait_healed(cell, 1, 1 + what.startswith("log"))
        cell.kill(1)
        assert run("verify", cell.data(1)).returncode == 0
        cell.start(1)
        assert cell.client(cell.wait_ready()).dbsize() == 2


@pytest.mark.long
@pytest.mark.parametrize("files", ["snap*", "meta.json", "log.*"])
def test_deleted_files_are_replaced(tmp_path, files):
    with Cell(tmp_path, 1, limits={"segment_bytes": 1 << 20}) as cell:
        client = cell.client(1)
        for key in "ab":
            client.set(key, 1)
            client.save()
        wait_idle(cell)
        for path in cell.data(1).glob(files):
            path.unlink()
        wait_healed(cell, 1)
        cell.restart(1)
        assert cell.client(cell.wait_ready()).dbsize() == 2


@pytest.mark.long
@pytest.mark.parametrize("what", ["log", "older snapshot"])
def test_a_mistake_before_the_damage_can_still_be_undone(tmp_path, what):
    with Cell(tmp_path, 1, limits={"segment_bytes": 1 << 17}) as cell:
        client, value = cell.client(1), os.urandom(20)
        client.mset(dict.fromkeys(range(500), 1))
        client.flushall()
        [deletion] = json.loads(run("deletions", cell.addresses(), "--json").stdout)["deletions"]
        for key in "older snapshot", "newer snapshot":
            client.set(key, bytes(300_000))
            client.save()
        wait_until(lambda: not (cell.data(1) / "log.00000001").exists(), "the compaction")
        client.set("damaged", value)
        client.set("last", bytes(300_000))
        damage(cell, 1, *(("log.*[0-9]", value) if what == "log" else ("snap*", what.encode())))
        wait_healed(cell, 1)
        assert run("undo", cell.addresses(), "--before", deletion["instance"]).returncode == 0
        assert client.exists(*range(500)) == 500


def test_small_writes_count_by_their_bytes(tmp_path):
    with Cell(tmp_path, 1, fsync="never") as cell:
        client = cell.client(1)
        for number in range(400):
            client.set("k", number)
        end = cell.info(1)["log_position"]
        cell.stop(1)
    with closing(OsDirectory(cell.data(1))) as directory:
        directory.enter(make=False)
        steps = list(check_log(directory, read_meta(directory), 0, end))
    assert len(steps) > 4, "each step is short"
    assert end // 2 < sum(steps) <= end


@pytest.mark.long
def test_damage_behind_many_small_writes_is_found_soon(tmp_path):
    with Cell(tmp_path, 1) as cell:
        client, value = cell.client(1), os.urandom(20)
        for number in range(20_100):
            client.set(number % 100, value if number == 20_000 else number)
        damage(cell, 1, "log.*[0-9]", value)
        wait_until(lambda: "is damaged" in cell.log(1).read_text(), "the damage in 5 MiB", 30)


def test_any_flipped_bit_of_the_log_is_found(tmp_path):
    with Cell(tmp_path / "cell", 1, limits={"segment_bytes": 1 << 17}) as cell:
        for size in 10, 1000, 300_000:
            cell.client(1).set(size, bytes(size))
        end = cell.info(1)["log_position"]
        cell.stop(1)
    shutil.copytree(cell.data(1), tmp_path / "copy")
    logs = sorted((tmp_path / "copy").glob("log.*"))
    with closing(OsDirectory(tmp_path / "copy")) as directory:
        directory.enter(make=False)
        meta = read_meta(directory)
        assert sum(check_log(directory, meta, 0, end)) > 300_000
        for position in (*range(0, 2500, 23), *Random(0).sample(range(end), 10)):
            place = logs[position >> 17], SEGMENT_HEADER_BYTES + position % (1 << 17)
            flip(*place)
            with pytest.raises(Damaged) as found:
                sum(check_log(directory, meta, 0, end))
            assert found.value.position <= position
            flip(*place)
