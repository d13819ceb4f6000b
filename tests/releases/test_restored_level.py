"""A restore lowers the level to that of its backup. The cell keeps all its voters, and can finish the upgrade."""

import json
from pathlib import Path

import pytest
from tests.releases.interface import called
from tests.releases.recorded import unpack
from tests.releases.test_stored import served, since

from fastpaxos_live.spec.levels import LEVEL_MAX, LEVEL_MIN
from fastpaxos_live.testing import Cell, wait_until

WITNESS = 3


@pytest.mark.long
@since("11d03f4")
def test_a_witness_outlasts_the_restore_of_an_older_backup(release: Path, tmp_path: Path) -> None:
    unpack(release, tmp_path)
    cell = Cell(tmp_path / "restored", witnesses=[WITNESS])
    for id in cell.ids:
        called("restore", tmp_path / "one.backup", "--config", cell.config, "--name", f"r{id}", "--generation", 1 << 41)
    with cell:
        assert served(cell) == json.loads((tmp_path / "one.json").read_text())
        wait_until(lambda: cell.info(WITNESS)["level"] >= LEVEL_MIN, "a level at which the witness serves")
        cell.wait_counting()
        cell.kill(master := cell.master())
        assert cell.client(cell.wait_ready()).set("with the witness", 1)
        cell.start(master)
        cell.wait_counting()
        called("upgrade", "finish", cell.addresses(), "--ignore-readers")
        wait_until(lambda: cell.info(WITNESS)["level"] == LEVEL_MAX, "the finished upgrade")
