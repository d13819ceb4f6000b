"""The lower bounds in pyproject.toml are true: the package builds and works with exactly those versions."""

import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

from tests.long.test_package import clean, run

ROOT = Path(__file__).parents[2]
TESTS = (
    "tests/unit/test_client.py", "tests/unit/test_config.py", "tests/unit/test_admin.py", "tests/compat",
    "tests/cell/test_surroundings.py",
)  # fmt: skip


def test_the_oldest_dependencies(tmp_path):
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    bounds = [*project["build-system"]["requires"], *project["project"]["dependencies"]]
    assert all(">=" in bound for bound in bounds)
    tree, python = tmp_path / "tree", tmp_path / "venv/bin/python"
    shutil.copytree(ROOT, tree, ignore=shutil.ignore_patterns(".*", "build", "generated", "*.so", "__pycache__"))
    run(sys.executable, "-m", "venv", tmp_path / "venv")
    oldest = [bound.replace(">=", "==") for bound in bounds]
    extras = project["project"]["optional-dependencies"]
    run(python, "-m", "pip", "install", "--quiet", *oldest, "pytest", *extras["bench"])
    run(python, "-m", "pip", "install", "--quiet", "--no-build-isolation", "--no-deps", "--editable", tree)
    done = subprocess.run([python, "-m", "pytest", *TESTS], cwd=tree, env=clean(), capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
