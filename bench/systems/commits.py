"""Another commit of this repository, built next to the checkout with the same interpreter and packages.

Dependencies that are not installed here go into the folder of that build.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib.metadata import PackageNotFoundError, distribution
from pathlib import Path

from ..places import BUILD

ROOT = Path(__file__).parents[2]
BUILDS = BUILD / "against"  # a directory for each commit, named by it
KEPT = 6  # builds, of some 20 MB each; the least recently used is deleted first
PLACE = re.compile(r"^\S+:\d+:\d+: .+|^\S*error.*|^fastpaxos_live: .+", re.M | re.I)  # an error, as a build reports it
SHOWN = 300
BUILT_FROM = ("src", "tests/mutants", "setup.py", "pyproject.toml", "README.md", "LICENSE")
SERVING = r'"(core|edge|lua)": "fastpaxos_live\.'  # what a replica needs, among the EXTENSIONS of a setup.py


class CommitError(Exception):
    """The commit does not exist or can't be built; the text is one line."""


def resolve(name: str, root: Path = ROOT) -> str:
    """Return the full name of a commit, given its beginning, a branch or a tag. Raises CommitError."""
    try:
        return _git(root, "rev-parse", "--verify", "--quiet", "--end-of-options", f"{name}^{{commit}}").strip()
    except CommitError:
        raise CommitError(f"{name!r} is not a commit of {root}") from None


def has_units(commit: str, root: Path = ROOT) -> bool:
    """Return whether that commit can compile its core in units. Raises CommitError."""
    return bool(_git(root, "ls-tree", "--name-only", commit, "tools/units.py"))


def built(
    commit: str, root: Path = ROOT, builds: Path = BUILDS, in_units: bool = True, keeps_all: bool = False
) -> Path:
    """Return the directory to import that commit's package from; build it if necessary. Raises CommitError.

    What the checkout has compiled already is not compiled again. Without `keeps_all`, only KEPT builds stay.
    """
    target = builds / (commit if in_units or not has_units(commit, root) else f"{commit}-one-unit")
    if not target.exists():
        with _worktree(root, builds, commit) as tree:
            _compile(tree, root, in_units)
            _complete(tree)
            _move(tree / "src", target)
    os.utime(target)
    if not keeps_all:
        _forget(builds)
    return target


@contextmanager
def as_one_unit(root: Path = ROOT, builds: Path = BUILDS) -> Iterator[Path]:
    """Yield the directory of a copy of the checkout's package, with the core as one unit. Raises CommitError."""
    builds.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="tree-", dir=builds) as directory:
        tree = Path(directory).resolve()
        for name in _git(root, "ls-files", "-z", "--cached", "--others", "--exclude-standard", *BUILT_FROM).split("\0"):
            if (root / name).is_file():  # git also lists those that have been deleted
                (tree / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(root / name, tree / name)
        _compile(tree, root, in_units=False)
        yield tree / "src"


@contextmanager
def _worktree(root: Path, builds: Path, commit: str) -> Iterator[Path]:
    """Check out the commit in a temporary worktree. Git forgets it afterwards, and those that killed runs left."""
    builds.mkdir(parents=True, exist_ok=True)
    _git(root, "worktree", "prune")
    with tempfile.TemporaryDirectory(prefix="tree-", dir=builds) as directory:
        tree = Path(directory) / "tree"
        try:
            _git(root, "worktree", "add", "--quiet", "--detach", str(tree), commit)
            yield tree
        finally:
            shutil.rmtree(tree, ignore_errors=True)
            _git(root, "worktree", "prune")


def _compile(tree: Path, root: Path, in_units: bool) -> None:
    # As `make build` does, but without the build variables of this shell: -O0 or -march=native on one side only would
    # distort the comparison.
    environment = {key: value for key, value in os.environ.items() if not key.startswith(("FPL_", "FASTPAXOS_"))}
    command = [sys.executable, "setup.py", "--quiet", "build_ext", "--inplace", f"--parallel={os.cpu_count()}"]
    with suppress(FileNotFoundError):  # the command below reports that
        if names := re.findall(SERVING, (tree / "setup.py").read_text()):
            environment["FPL_EXTENSIONS"] = ",".join(names)
    environment["FPL_UNITS"] = str(int(in_units))
    environment["FPL_CACHE"] = str((root / (os.environ.get("FPL_CACHE") or "build/cache")).resolve())
    environment["PYTHONPATH"] = str(tree / "src")
    done = subprocess.run(command, cwd=tree, env=environment, capture_output=True, text=True)
    if done.returncode != 0:
        said = done.stdout + done.stderr
        reasons = PLACE.findall(said) or said.strip().splitlines()[-1:] or ["no reason given"]
        raise CommitError(f"it does not compile: {reasons[0][:SHOWN]}")


def _complete(tree: Path) -> None:
    lacking = [text for text in _dependencies(tree) if not _is_installed(text)]
    if lacking:
        command = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        done = subprocess.run([*command, "--target", str(tree / "src"), *lacking], capture_output=True, text=True)
        if done.returncode != 0:
            reasons = PLACE.findall(done.stderr) or ["no reason given"]
            raise CommitError(f"it needs {', '.join(lacking)}: {reasons[0][:SHOWN]}")


def _dependencies(tree: Path) -> list[str]:
    try:
        project = tomllib.loads((tree / "pyproject.toml").read_text())["project"]
        return list(project["dependencies"])
    except (OSError, KeyError, tomllib.TOMLDecodeError):
        return []


def _is_installed(requirement: str) -> bool:
    # In any version: the checkout decides which.
    try:
        distribution(re.match(r"[\w.-]*", requirement)[0])  # type: ignore[index] -- matches always
    except (PackageNotFoundError, ValueError):
        return False
    return True


def _move(made: Path, target: Path) -> None:
    """Move a finished build to its place; another run may have been quicker."""
    try:
        made.rename(target)
    except OSError:
        if not target.exists():
            raise


def _forget(builds: Path) -> None:
    found = [path for path in builds.iterdir() if not path.name.startswith("tree-")]
    for path in sorted(found, key=lambda path: path.stat().st_mtime)[:-KEPT]:
        shutil.rmtree(path, ignore_errors=True)


def _git(root: Path, *arguments: str) -> str:
    try:
        done = subprocess.run(["git", "-C", str(root), *arguments], capture_output=True, text=True)
    except OSError as error:
        raise CommitError(f"git: {error.strerror}") from None
    if done.returncode != 0:
        said = done.stderr.strip().splitlines()[-1:] or ["no reason given"]
        raise CommitError(f"git {arguments[0]}: {said[0]}")
    return done.stdout
