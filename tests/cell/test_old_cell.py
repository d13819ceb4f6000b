"""The tools of this release, and a cell that runs below LEVEL_MIN."""

from pathlib import Path

import pytest
from tests.kit.releases import release_env
from tests.releases.recorded import RELEASED_LEVELS

from fastpaxos_live.cli.application import run
from fastpaxos_live.testing import Cell


@pytest.mark.long
@pytest.mark.parametrize("level", [1, 5])
def test_a_backup_works_and_the_other_tools_name_both_cures(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], level: int
) -> None:
    with Cell(tmp_path / "cell", env=dict.fromkeys((1, 2, 3), release_env(RELEASED_LEVELS[level]))) as cell:
        assert cell.client(cell.master()).set("k", 1)
        at, backup = cell.addresses().split(",")[0], str(tmp_path / "backup.fpl")
        assert run(["backup", at, backup]) == 0
        for line in (
            "status AT", "doctor AT", "snapshot AT", "export AT", "import FILE AT",
            "member list AT", "member transfer AT", "cluster add AT", "upgrade status AT",
            "upgrade finish AT", "profile AT", "deletions AT", "config get AT", "config set AT timeout=1",
            "undo AT --deleted 10m..",
        ):  # fmt: skip
            capsys.readouterr()
            assert run([{"AT": at, "FILE": backup}.get(word, word) for word in line.split()]) == 1, line
            said = capsys.readouterr().err
            assert "finish the upgrade with" in said and "stop all replicas" in said, line
            assert said.count("\n") == 1, line


@pytest.mark.long
def test_one_forgotten_replica_does_not_make_a_raised_cell_an_old_one(tmp_path, capsys):
    envs = dict.fromkeys((1, 2, 3), release_env(RELEASED_LEVELS[1]))
    with Cell(tmp_path / "cell", env=envs) as cell:
        assert cell.client(cell.master()).set("k", 1)
        for i in cell.ids:
            cell.stop(i)
        envs[2] = envs[3] = {}
        cell.start(2, 3)
        master = cell.master()
        cell.start(1)
        run(["status", cell.addresses().split(",")[master - 1]])
        said = "".join(capsys.readouterr())
        assert "tolerates 0 of 1" in said and "stop all replicas" not in said
