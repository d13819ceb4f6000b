"""Cells that go on after a restore, after a recovery, or with more replicas."""

import shutil

import pytest
from tests.cell.test_rebuild import wait_whole
from tests.cell.test_tools import asked

from fastpaxos_live.host.exits import AGAIN
from fastpaxos_live.testing import HOST, Cell, wait_until


def is_whole(cell):
    cell.revive()
    return all(cell.info(i)["voting"] for i in cell.ids)


@pytest.mark.long
def test_a_backup_wins_with_a_majority_only(tmp_path, capsys):
    def restore(i):
        asked(capsys, "restore", backup, "--config", cell.config, "--name", f"r{i}", "--discard-newer")

    backup = tmp_path / "backup"
    with Cell(tmp_path) as cell:
        wait_whole(cell)
        cell.client(1).set("k", "old")
        asked(capsys, "backup", f"{HOST}:{cell.ports[1]}", backup)
        cell.client(1).set("k", "new")
        epoch, text = cell.info(cell.master())["epoch"], cell.config.read_text()
        cell.kill(3)
        restore(3)
        cell.start(3)
        assert cell.wait_end(3) == AGAIN
        assert "a majority of the cell was not" in cell.log(3).read_text()
        assert cell.client(cell.master()).get("k") == b"new"
        assert not list(tmp_path.glob("r[12]/lost.*"))
        cell.kill()
        for i in cell.ids:  # as on three machines
            shutil.rmtree(cell.data(i))
            restore(i)
        cell.start()
        wait_whole(cell)
        assert cell.client(cell.master()).get("k") == b"old" and cell.config.read_text() == text
        assert cell.info(cell.master())["epoch"] > epoch + 1000


@pytest.mark.long
def test_a_disk_that_was_not_restored_follows_the_majority(tmp_path, capsys):
    with Cell(tmp_path) as cell:
        wait_whole(cell)
        cell.client(1).set("k", "old")
        asked(capsys, "backup", f"{HOST}:{cell.ports[1]}", tmp_path / "backup")
        cell.client(1).set("k", "new")
        cell.kill()
        asked(capsys, "recover", cell.data(3), "--yes")
        for i in (1, 2):
            shutil.rmtree(cell.data(i))
            asked(capsys, "restore", tmp_path / "backup", "--config", cell.config, "--name", f"r{i}")
        cell.start()
        assert cell.wait_end(3) == AGAIN
        cell.start(3)
        wait_until(lambda: is_whole(cell), "three votes")
        assert cell.client(3).get("k") == b"old"


@pytest.mark.long
def test_a_cell_of_one_grows_to_three(tmp_path, capsys):
    """Until another replica votes, the first one is the only member, as after a recovery: a backup waits for none."""
    with Cell(tmp_path, 1) as small:
        small.client(1).set("k", "v")
        assert small.stop(1) == 0
    cell = Cell(tmp_path, 3)
    try:
        cell.start(1)
        wait_until(lambda: cell.info(1)["serving"], "a master")
        asked(capsys, "backup", f"{HOST}:{cell.ports[1]}", tmp_path / "backup")
        for i in (2, 3):
            cell.data(i).mkdir()
            (cell.data(i) / "lock").touch()  # or the test's cell would start it with --new
            cell.start(i)
        wait_until(lambda: is_whole(cell), "three votes")
        cell.kill(1)
        assert cell.client(cell.master()).get("k") == b"v"
    finally:
        cell.kill()
