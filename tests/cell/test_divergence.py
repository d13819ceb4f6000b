"""A replica whose log diverges from its master's exits, stays down, and keeps its files."""

import shutil
from pathlib import Path

import pytest
from tests.cell.test_rebuild import wait_whole

from fastpaxos_live.disk.datadir import read_meta
from fastpaxos_live.host.exits import STAY_DOWN
from fastpaxos_live.server.files import OsDirectory
from fastpaxos_live.testing import Cell


def incarnation(path: Path) -> int:
    directory = OsDirectory(path)
    directory.enter(make=False)
    try:
        return read_meta(directory).incarnation
    finally:
        directory.close()


@pytest.mark.long
@pytest.mark.parametrize("core", ["cython", "python"])
def test_a_majority_that_forgot_acknowledged_writes(tmp_path: Path, core: str) -> None:
    with Cell(tmp_path, core=core) as cell:
        wait_whole(cell)
        odd, *others = cell.ids
        cell.kill(*cell.ids)
        for id in others:
            shutil.copytree(cell.data(id), tmp_path / f"backup{id}")
        cell.start(*cell.ids)
        with cell.client(cell.master()) as client:
            for i in range(5):
                client.set(f"acknowledged {i}", i)
        cell.wait_equal()
        cell.kill(*cell.ids)
        for id in others:
            shutil.rmtree(cell.data(id))
            (tmp_path / f"backup{id}").rename(cell.data(id))
        (cell.data(odd) / "peers.json").unlink(missing_ok=True)  # or it may notice that the others' disks were put back
        cell.start(*others)
        with cell.client(cell.master()) as client:
            for i in range(5):
                client.set(f"other {i}", i)
        for _ in range(2):  # another start does not help
            cell.start(odd)
            assert cell.wait_end(odd) == STAY_DOWN
            line = cell.log(odd).read_text().splitlines()[-1]
            assert f"log divergence: r{odd} and the master r" in line and str(cell.data(odd)) in line
            assert incarnation(cell.data(odd)) == 1 and not list(cell.data(odd).glob("lost.*"))
        shutil.rmtree(cell.data(odd))  # what the line suggests
        cell.data(odd).mkdir()
        cell.start(odd)
        wait_whole(cell)
