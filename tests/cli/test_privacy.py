"""No other user can read a file into which a command has written a cell's data, whatever the umask."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.kit.archives import Archiver, Tools
from tests.kit.programs import command

from fastpaxos_live.testing import Cell


@pytest.fixture
def out(tmp_path: Path) -> Iterator[Path]:
    before = os.umask(0)
    (tmp_path / "out").mkdir()
    yield tmp_path / "out"
    os.umask(before)


def open_to_others(directory: Path) -> list[str]:
    """Return the files that the group or anyone can reach and read."""
    paths = [path for path in directory.iterdir() if path.stat().st_mode & 0o077]
    return [name for path in paths for name in (open_to_others(path) if path.is_dir() else [str(path)])]


def test_the_files_of_the_tools_are_private(out: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    tool = Tools(capsys)

    def redirect(*words: object) -> None:
        with (out / f"printed by {words[0]}").open("wb") as file:
            subprocess.run(command(*words), stdout=file, check=True)

    with Cell(tmp_path / "cell", 1) as cell:
        client = cell.client(1)
        client.set("card", "old"), client.delete("card"), client.set("card", "new")
        with Archiver(cell, out / "archive") as archiver:
            archiver.wait_for(cell)
        tool("backup", cell, out / "backup.fpl")
        tool("undo", cell, "--deleted", "1..", "--save", out / "old.json")
        redirect("backup", cell.addresses(), "-")
        redirect("export", cell.addresses())
    redirect("replay", cell.data(1), "--dump")
    tool("replay", cell.data(1), "--save", out / "replayed.fpl")
    tool("restore", out / "backup.fpl", "--data", out / "restored")
    assert [name for name in open_to_others(out) if not name.endswith(".toml")] == []
