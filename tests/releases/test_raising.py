"""A cell below the lowest live level is raised when a majority runs this release, and not touched before."""

import json
import os
import shutil
import subprocess
import threading

import pytest
from tests.kit.programs import command
from tests.kit.releases import release_env
from tests.releases.interface import called
from tests.releases.recorded import FOLDER, RELEASED_LEVELS, unpack
from tests.releases.test_stored import served

from fastpaxos_live.disk.datadir import format_of
from fastpaxos_live.embed import Log
from fastpaxos_live.peers.handshake import Hello, Inquiry, Terms
from fastpaxos_live.peers.roll_call import RollCall
from fastpaxos_live.peers.seats import Seat
from fastpaxos_live.spec.levels import LEVEL_MAX, LEVEL_MIN
from fastpaxos_live.testing import HOST, Cell, free_ports, listens, wait_until


def files_of(directory):
    return {path.name: path.read_bytes() for path in directory.iterdir()}


def formats(cell):
    return [json.loads((cell.data(i) / "meta.json").read_text())["format"] for i in cell.ids]


class Stopped(Cell):
    """A cell whose replicas the test starts."""

    def __enter__(self):
        return self


def stored(folder, level, **options):
    """Return a stored cell of three that was killed, and its keys."""
    unpack(FOLDER / RELEASED_LEVELS[level], folder)
    return Stopped(folder / "three", **options), json.loads((folder / "three.json").read_text())


def test_a_lone_replica_waits_and_changes_no_file(tmp_path):
    cell, keys = stored(tmp_path, 3)
    with cell:
        before = files_of(cell.data(2))
        cell.start(2)
        wait_until(lambda: "waiting for r1 or r3 to run this release" in cell.log(2).read_text(), "the reason")
        assert cell.stop(2) == 0 and files_of(cell.data(2)) == before
        cell.start(2, 3)
        assert served(cell) == keys and formats(cell) == [format_of(3), *[format_of(LEVEL_MIN)] * 2]
        cell.client(2).hset("new", "field", 1)
        cell.start(1)  # a peer that has risen is enough
        cell.wait_equal()
        assert formats(cell) == [format_of(LEVEL_MIN)] * 3 and not [*cell.directory.glob("r*/lost.*")]


@pytest.mark.parametrize("has_data", [False, True])
def test_a_member_that_joined_unnoticed_ends_the_roll_call_once_it_runs(has_data):
    seats = [Seat(id, f"r{id}") for id in (1, 2, 3)]
    roll = RollCall(Terms(77, ("r1", "r2", "r3"), b"key", {}), seats[2], seats)
    with pytest.raises(Inquiry):
        roll.accept(Hello(77, 4, "r4", 1, {}, begun=has_data, level=5, level_max=LEVEL_MAX))
    assert roll.has_majority() == has_data


def test_a_lost_disk_counts_for_the_roll_call_and_rebuilds(tmp_path):
    cell, keys = stored(tmp_path, 1, restarts=True)
    shutil.rmtree(cell.data(1))
    with cell:
        cell.start()
        assert served(cell) == keys
        cell.wait_counting()
        assert {cell.info(i)["level"] for i in cell.ids} == {LEVEL_MIN}


def test_a_recovered_replica_is_raised_alone(tmp_path):
    cell, keys = stored(tmp_path, 1)
    called("recover", cell.data(1), "--yes")
    assert formats(cell) == [format_of(1)] * 3  # no tool raises
    with cell:
        cell.start(1)
        assert served(cell) == keys and cell.info(1)["level"] == LEVEL_MIN
        cell.start(2, 3)
        wait_until(lambda: cell.revive() or cell.info(1)["failures_tolerated"] == 1, "three votes")
        assert served(cell) == keys


@pytest.mark.long
def test_what_the_first_release_has_restored_outranks_no_raised_cell(tmp_path):
    """Its generation looks like that of a recovery, which a single replica may impose on the others."""
    cell, keys = stored(tmp_path, 1)
    with cell:
        cell.start()
        cell.client(cell.master()).set("later", 1)
        cell.wait_equal()
        cell.kill(3)
        shutil.rmtree(cell.data(3))
        first = release_env(RELEASED_LEVELS[1])
        (elsewhere := tmp_path / "elsewhere").mkdir()
        (elsewhere / "cell.toml").write_text(cell.config.read_text().replace(str(cell.directory), str(elsewhere)))
        words = "restore", tmp_path / "one.backup", "--data", elsewhere, "--discard-newer"
        subprocess.run(command(*words), env=os.environ | first, check=True)
        shutil.move(next(elsewhere.glob("r3*")), cell.data(3))
        cell.start(3)
        wait_until(lambda: cell.revive() or [*cell.data(3).glob("lost.*")], "r3 to give way")
        wait_until(lambda: cell.revive() or cell.info(3)["voting"], "its vote")
        assert cell.client(3).get("later") == b"1" and not [*cell.directory.glob("r[12]/lost.*")]


@pytest.mark.long
@pytest.mark.parametrize("program", [1, 5, 7])
@pytest.mark.parametrize("restarted", [1, 3])
def test_a_replica_beside_older_peers_ends_and_its_release_starts_again(tmp_path, program, restarted):
    envs = dict.fromkeys((1, 2, 3), old := release_env(RELEASED_LEVELS[program]))
    cell, keys = stored(tmp_path, min(program, LEVEL_MIN - 1), env=envs)
    with cell:
        cell.start()
        assert served(cell) == keys
        assert cell.stop(restarted) == 0
        before, envs[restarted] = files_of(cell.data(restarted)), {}
        cell.start(restarted)
        assert cell.wait_end(restarted) == os.EX_DATAERR and files_of(cell.data(restarted)) == before
        said = cell.log(restarted).read_text().splitlines()[-1]
        assert "finish the upgrade with 0.8.0" in said and "stop all replicas" in said
        envs[restarted] = old
        cell.start(restarted)
        cell.client(cell.master()).set("again", 1)
        cell.wait_equal()
        assert not [*cell.directory.glob("r*/lost.*")]

        cell.kill(restarted)  # on an empty disk it has nothing to keep, but must not raise the cell
        shutil.rmtree(cell.data(restarted))
        envs[restarted], lines = {}, len(cell.log(restarted).read_text())
        cell.start(restarted)
        wait_until(lambda: "stop all replicas" in cell.log(restarted).read_text()[lines:], "the refusal")
        assert cell.info(restarted)["instance_applied"] == 0


def test_an_embedded_member_waits_for_its_peers_and_can_be_stopped(tmp_path):
    unpack(FOLDER / RELEASED_LEVELS[3], tmp_path)
    members = {name: f"{HOST}:{port}" for name, port in zip("abc", free_ports(3), strict=True)}
    before = files_of(tmp_path / "embedded")
    log = Log(members, "a", tmp_path / "embedded", lambda *_: None, on_snapshot=lambda *_: None, cell=77)
    thread = threading.Thread(target=log.run)
    thread.start()
    try:
        wait_until(lambda: listens(int(members["a"].rpartition(":")[2])), "the roll call")
    finally:
        log.stop()
        thread.join()
    assert files_of(tmp_path / "embedded") == before
