"""The lower bounds in pyproject.toml are true: the package builds and works with exactly those versions.

The build is the quick one, which benchmarks must refuse.
"""

import shutil
import subprocess
import sys
import tomllib

import pytest
from tests.kit import ROOT
from tests.packaging.test_package import clean, run

pytestmark = pytest.mark.long
TESTS = (
    "tests/client/test_client.py", "tests/server/test_config.py", "tests/server/test_admin.py",
    "tests/releases/test_manual.py", "tests/releases/test_stored.py", "tests/cell/test_environment.py",
    "tests/client/test_lines.py",
)  # fmt: skip


def test_the_oldest_dependencies(tmp_path):
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    extras = project["project"]["optional-dependencies"]
    bounds = [*project["build-system"]["requires"], *project["project"]["dependencies"], *extras["archive"]]
    assert all(">=" in bound for bound in bounds)
    tree, python = tmp_path / "tree", tmp_path / "venv/bin/python"
    shutil.copytree(ROOT, tree, ignore=shutil.ignore_patterns(".*", "build", "generated", "*.so", "__pycache__"))
    run(sys.executable, "-m", "venv", tmp_path / "venv")
    oldest = [bound.replace(">=", "==") for bound in bounds]
    of_tests = "pytest-timeout", "PyYAML", *extras["bench"]
    run(python, "-m", "pip", "install", "--quiet", "--no-compile", *oldest, *of_tests)
    run("env", "FPL_QUICK=1", python, "-m", "pip", "install", "-q", "--no-build-isolation", "--no-deps", "-e", tree)
    done = subprocess.run([python, "-m", "pytest", *TESTS], cwd=tree, env=clean(), capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr

    for words in (["bench", "table1"], ["pytest", "bench/test_hotpath.py"]):
        done = subprocess.run([python, "-m", *words], cwd=tree, env=clean(), capture_output=True, text=True)
        assert done.returncode and "has the quick build" in done.stderr, done
