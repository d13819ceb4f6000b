"""What `make wheels` decides before it compiles, and docs/contents.md, which is the navigation of `make site`."""

import os
import re
import sys
from pathlib import Path

import pytest
from tests.kit import ROOT
from tests.lint.tables import PAGES
from tools import wheels


def program(path: Path, script: str) -> str:
    path.parent.mkdir(exist_ok=True)
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)
    return str(path)


def test_the_first_usable_python_of_each_version_is_chosen(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program(tmp_path / "a/python3.10", "echo 3 10")
    program(tmp_path / "a/python3.14", "exit 127")
    program(tmp_path / "a/python3.14-config", "echo 3 14")
    newest = program(tmp_path / "a/python3", "echo 3 15")
    program(tmp_path / "b/python3.15", "echo 3 15")
    older = program(tmp_path / "b/python3.14", "echo 3 14")
    monkeypatch.setenv("PATH", os.pathsep.join(str(tmp_path / name) for name in ("a", "missing", "b")))
    assert wheels.choose([]) == {(3, 14): older, (3, 15): newest}


def test_a_named_python_must_be_usable(tmp_path: Path) -> None:
    assert wheels.choose([sys.executable]) == {sys.version_info[:2]: sys.executable}
    with pytest.raises(SystemExit, match="missing is no CPython"):
        wheels.choose([sys.executable, str(tmp_path / "missing")])


def test_a_wheel_is_not_tied_to_the_machine_that_builds_it() -> None:
    given = {"FPL_NATIVE": "1", "CFLAGS": "-march=native", "LDSHARED": "gcc -shared -Wl,-rpath,/opt", "CC": "gcc-14"}
    kept = wheels.portable(given)
    assert kept.keys() == {"CC", "LDSHARED", "PATH"}
    assert kept["LDSHARED"] == "gcc-14 -pthread -shared"


def linked(page: Path) -> set[Path]:
    return {(page.parent / name).resolve() for name in re.findall(r"\]\(([^)#]+)\)", page.read_text())}


def test_the_contents_list_each_page() -> None:
    contents = ROOT / "docs/contents.md"
    contributing = ROOT / "CONTRIBUTING.md"
    internals = set(ROOT.glob("docs/internals/*.md"))
    assert set(PAGES) - linked(contents) == {ROOT / "README.md", contents, contributing, *internals}
    assert internals <= linked(contributing)
