"""What the program imports when it starts."""

import shutil
import subprocess
import sys
from pathlib import Path

from tests.kit import ROOT
from tests.kit.programs import assert_one_line

from fastpaxos_live.testing import Cell


def test_a_checkout_that_is_not_built_says_what_to_run(tmp_path: Path) -> None:
    built = shutil.ignore_patterns("generated", "*.so")
    shutil.copytree(ROOT / "src/fastpaxos_live", tmp_path / "fastpaxos_live", ignore=built)
    command = [sys.executable, "-m", "fastpaxos_live", "sim"]
    assert_one_line(subprocess.run(command, capture_output=True, text=True, cwd=tmp_path), 1, "make build")


def test_a_replica_starts_without_the_libraries_of_other_commands(tmp_path: Path) -> None:
    """Each would delay every restart."""
    with Cell(tmp_path, 1, env={1: {"PYTHONPROFILEIMPORTTIME": "1"}}) as cell:
        lines = cell.log(1).read_text().splitlines()
    imported = {line.rpartition("|")[2].strip() for line in lines if line.startswith("import time:")}
    assert "structlog" in imported
    assert not [name for name in imported if name.startswith(("rich.", "pygments.", "numpy.", "redis."))]
