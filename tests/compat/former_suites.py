"""The last two releases' own tests of the client and the command line pass with today's build.

The tests and their kits come from git. A failure is a break to mend, unless releases/not_passed.toml has its reason.
`make test-long PART=former` runs their quick tests, and with FPL_ALL_CASES=1 their long ones, too.
"""

import os
import subprocess
import sys
import tomllib
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path
from xml.etree import ElementTree

import pytest
from tests.compat.recorded import FOLDER, RELEASES
from tests.kit import ROOT
from tests.kit.sampling import ALL_CASES

pytestmark = pytest.mark.long

COMMITS = [release.name for release in RELEASES[-2:]]
FILES = [
    "tests/client/test_*.py", "tests/cli/test_*.py", "tests/tls/test_client_options.py", "tests/tls/test_renewal.py",
    "tests/compat/clients/test_multiop.py",
    *(f"tests/cell/test_{name}.py" for name in (
        "cluster_client", "like_redis_py", "refused_pipelines", "sessions", "watch", "blocking",  # the client
        "cluster_operating", "doctor", "import", "import_choices", "member_command", "secret", "settings", "slips",
        "tools", "tools_trouble", "undo", "up")),
]  # fmt: skip
TODAY = ("src", "bench", "deploy")  # the product; all else is the release's
NOT_PASSED = tomllib.loads((FOLDER / "not_passed.toml").read_text())


def git(*words: str) -> bytes:
    return subprocess.run(["git", "-C", ROOT, *words], capture_output=True, check=True).stdout


@cache
def files_of(commit: str) -> dict[str, str]:
    """Return the chosen files of a release, each with the hash of its text."""
    rows = (line.split() for line in git("ls-tree", "-r", commit, "tests").decode().splitlines())
    return {path: digest for _, _, digest, path in rows if any(fnmatchcase(path, pattern) for pattern in FILES)}


def cases() -> list[tuple[str, str]]:
    """Return the commits and files to run. A file that the later release has left unchanged runs only there."""
    earlier, later = COMMITS
    changed = files_of(earlier).items() - files_of(later).items()
    return sorted([*((earlier, path) for path, _ in changed), *((later, path) for path in files_of(later))])


def check_out(commit: str, tree: Path) -> None:
    """Fill a directory with a release's tests around today's product."""
    archive = git("archive", commit, "--", ".", *(f":!{name}" for name in TODAY))
    subprocess.run(["tar", "--extract", "--no-same-owner", "--directory", tree], input=archive, check=True)
    for name in TODAY:
        (tree / name).symlink_to(ROOT / name)
    for edit in NOT_PASSED.get("edit", ()):
        if edit["release"] == commit:
            text = (tree / edit["file"]).read_text()
            assert edit["old"] in text, edit
            (tree / edit["file"]).write_text(text.replace(edit["old"], edit["new"]))


def outcomes(tree: Path, file: str) -> dict[str, str | None]:
    """Run a file of tests. Return those that have run, each with its report if it has failed."""
    marks = "" if ALL_CASES else "not long"
    command = [sys.executable, "-m", "pytest", "-m", marks, "--tb=short", "--junit-xml=outcomes.xml", file]
    variables = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    variables["FPL_SIM_SEED"] = "2007"  # it draws the cases, and the list of failures must fit each run
    done = subprocess.run(command, cwd=tree, env=variables, capture_output=True, text=True)
    if done.returncode == pytest.ExitCode.NO_TESTS_COLLECTED:  # a file that can't be imported has another exit code
        pytest.skip("all its tests are long: FPL_ALL_CASES=1 runs them")
    assert done.returncode in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED), done.stdout + done.stderr
    found: dict[str, str | None] = {}
    for case in ElementTree.parse(tree / "outcomes.xml").iter("testcase"):
        test = f"{file}::{case.get('name')}"
        if reports := [*case.iter("failure"), *case.iter("error")]:
            found[test] = reports[0].text or "failed"
        elif case.find("skipped") is None:
            found.setdefault(test, None)
    assert any(found.values()) == bool(done.returncode), done.stdout + done.stderr
    return found


def is_covered(test: str, entry: str) -> bool:
    """Return whether an entry of not_passed.toml names this case, its function or its file."""
    return test == entry or test.startswith((f"{entry}[", f"{entry}::"))


@pytest.mark.parametrize(("commit", "file"), cases())
def test_a_release_s_tests_pass(commit: str, file: str, tmp_path: Path) -> None:
    entries = [
        f"tests/{name}" for group in NOT_PASSED.get("group", ()) if commit in group["releases"]
        for name in group["tests"] if is_covered(f"tests/{name}", file)]
    if file in entries:  # its group in the list gives the reason
        pytest.skip("not_passed.toml leaves out the whole file")
    check_out(commit, tmp_path)
    found = outcomes(tmp_path, file)
    breaks = [
        f"{test}\n{report}" for test, report in found.items()
        if report and not any(is_covered(test, entry) for entry in entries)]
    if breaks:
        pytest.fail("\n\n".join(breaks), pytrace=False)
    for entry in entries:
        reports = [report for test, report in found.items() if is_covered(test, entry)]
        assert not reports or any(reports), f"{entry} passes: take it out of not_passed.toml"
