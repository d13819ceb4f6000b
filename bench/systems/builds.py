"""The kinds of builds: benchmarks refuse the quick one, and compare only two of the same kind."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from sysconfig import get_config_var

import fastpaxos_live

from ..load.errors import LoadError
from . import commits
from .commits import CommitError

QUICK_SYMBOL = b"fastpaxos_quick_build"  # setup.py links it into each library of such a build
UNITS_SYMBOL = b"fastpaxos_built_in_units"  # and this into a core that it has compiled in units
IN_UNITS, ONE_UNIT = "in units", "as one unit"
PACKAGE = Path(fastpaxos_live.__file__).parent
SERVING = ("_core", "server/edge/_edge", "scripts/lua/_lua", "host/pushes/_compiled")


def require_optimised(package: Path = PACKAGE) -> None:
    """Raise CommitError if a replica of that package would load a library of `make quick`."""
    for name in SERVING:
        library = package / f"{name}{get_config_var('EXT_SUFFIX')}"
        if library.exists() and QUICK_SYMBOL in library.read_bytes():
            raise CommitError(
                f"{package} has the quick build, which is not optimised: "
            "run `make build` without FPL_QUICK in its checkout")


def kind(package: Path = PACKAGE) -> str:
    """Return how the core of that package was compiled: IN_UNITS or ONE_UNIT. Their counts differ a little."""
    library = package / f"_core{get_config_var('EXT_SUFFIX')}"
    return IN_UNITS if library.exists() and UNITS_SYMBOL in library.read_bytes() else ONE_UNIT


def doubts(root: Path = PACKAGE.parents[1]) -> list[str]:
    """Return why the libraries of a checkout may differ from a commit's in other ways than its sources do."""
    stamp, variant, package = root / ".venv/extensions", root / ".venv/variant", root / "src/fastpaxos_live"
    if not (stamp.exists() and variant.exists()):  # make has not built it
        return []
    sources = [*package.rglob("*.p[xy][dix]"), *package.glob("spec/**/*.py")]
    compiled = (path for path in sources if path.suffix != ".pyi" and "generated" not in path.parts)
    edited = [path.name for path in compiled if path.stat().st_mtime > stamp.stat().st_mtime]
    flags = sorted({"FPL_DEBUG", "FPL_NATIVE"}.intersection(variant.read_text().split()))
    found = [f"{name} has changed since the checkout was built, so that edit is not measured" for name in edited[:1]]
    return found + [f"this checkout is built with {flag}, and the commit is not" for flag in flags]


@contextmanager
def alike(commit: str, note: Callable[[str], None]) -> Iterator[tuple[Path, Path]]:
    """Yield the directories of this package and of a commit's, in builds of the same kind. Raises CommitError."""
    in_units = kind() == IN_UNITS
    for doubt in doubts():
        note(f"warning: {doubt}")
    note(f"building {commit[:12]}, unless it is cached")
    that = commits.built(commit, in_units=in_units).resolve()
    if in_units and not commits.has_units(commit):
        note("its core is one unit: building this checkout like that, unless it is cached")
        with commits.as_one_unit() as this:
            yield this, that
    else:
        yield PACKAGE.resolve().parent, that


def is_checkout(against: str) -> bool:
    """Return whether this is the directory of a checkout, rather than the name of a commit."""
    return Path(against, "src/fastpaxos_live").is_dir()


@contextmanager
def pair(against: str, note: Callable[[str], None]) -> Iterator[tuple[str, Path, Path]]:
    """Yield the name of a commit or built checkout, and the directories of this package and of that one.

    Raises CommitError.
    """
    if is_checkout(against):
        that = Path(against, "src").resolve()
        if not any(that.glob("fastpaxos_live/_core.*.so")):
            raise CommitError(f"{against} is not built: run `make build` in that checkout")
        require_optimised(that / "fastpaxos_live")
        yield str(that.parent), PACKAGE.resolve().parent, that
    else:
        with alike(commit := commits.resolve(against), note) as sources:
            yield commit, *sources


def variables(source: Path | None) -> dict[str, str]:
    """Return the variables of a process that is to run the package below `source`; none without one."""
    places = filter(None, [str(source), os.environ.get("PYTHONPATH")])
    return {"PYTHONPATH": os.pathsep.join(places)} if source else {}


def require_running(source: Path, pid: int, name: str) -> None:
    """Raise LoadError unless a replica has loaded the core below `source`."""
    if f"{source}/fastpaxos_live/_core." not in Path(f"/proc/{pid}/maps").read_text():
        raise LoadError(f"{name} does not run the code in {source}")


def described(sources: dict[str, Path]) -> dict[str, str]:
    """Return the kinds of the packages below these directories, by their names."""
    return {name: kind(source / "fastpaxos_live") for name, source in sources.items()}


def remark(kinds: dict[str, str]) -> list[str]:
    """Return a line about what `described` has returned; none for a result that is older than that."""
    if len(set(kinds.values())) == 1:
        return [f"{'both cores' if len(kinds) > 1 else 'the core'} compiled {min(kinds.values())}"]
    return [f"{name}: compiled {how}" for name, how in kinds.items()]
