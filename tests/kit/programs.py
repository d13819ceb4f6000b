"""Programs that tests run: the command line, and tools that a machine may lack."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from fastpaxos_live.testing import WAIT_S


def children_of(pid: int) -> list[int]:
    return [int(one) for task in Path(f"/proc/{pid}/task").iterdir() for one in (task / "children").read_text().split()]


def waiting_watcher(pid: int) -> int:
    """Return the process id of a replica's watcher once that waits for the mutex, and 0 before."""
    return next((one for one in children_of(pid) if "futex" in Path(f"/proc/{one}/wchan").read_text()), 0)


def require_tool(name: str) -> str:
    """Return the path of a program; skip the test if it is not installed."""
    path = shutil.which(name)
    if path is None:
        # With FPL_REQUIRE_REDIS, as in .ci/run, the test fails instead: see tests/conftest.py.
        pytest.skip(f"{name} is not installed")
    return path


def command(*arguments: object) -> list[str]:
    return [sys.executable, "-m", "fastpaxos_live", *map(str, arguments)]


def run(*arguments: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command(*arguments), capture_output=True, text=True, timeout=WAIT_S)


def assert_one_line(done: subprocess.CompletedProcess[str], code: int, *words: str) -> None:
    """Check that the command failed with this code, and that one line on stderr has all the words."""
    assert done.returncode == code, done
    assert "Traceback" not in done.stderr
    lines = done.stderr.strip().splitlines()
    assert len(lines) == 1, done.stderr
    for word in words:
        assert word in lines[0]
