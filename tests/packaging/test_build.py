"""setup.py in a checkout, with tiny modules in place of the core and the model checker."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from bench.systems import builds, commits
from tests.kit import ROOT
from tests.packaging.test_package import clean

CORE = """\
include "generated/limits.pxi"
include "toy.pxi"

def answer():
    return doubled(Pair(3, 4)), limit(), calls
"""
TOY = """\
cdef struct Pair:
    int left
    int right

cdef int calls = 10

# Unit: low
cdef inline int twice(int n) noexcept nogil:
    return 2 * n

cdef int first(Pair pair) noexcept nogil:
    global calls
    calls += 1
    return pair.left

# Unit: high
cdef int doubled(Pair pair) noexcept nogil:
    return twice(first(pair))

# Unit: apart
cdef int limit() noexcept nogil:
    return TOY_MAX
"""


class Checkout:
    def __init__(self, root: Path) -> None:
        self.root, self.package = root, root / "src/fastpaxos_live"
        ignored = shutil.ignore_patterns("*.so", "_core.p*", "__pycache__")
        for name in ("src", "tests/mutants", "tools"):
            shutil.copytree(ROOT / name, root / name, ignore=ignored)
        for name in ("setup.py", "pyproject.toml", "README.md", "LICENSE", ".gitignore"):
            shutil.copy(ROOT / name, root)
        small = "disk/tools/dumps/_dumps", "embed/_values", "host/pushes/_compiled", "check/_explore"
        (self.package / "proxy/_relay.pxd").unlink(missing_ok=True)
        for name in *small, "proxy/_relay", "server/edge/_proxy":
            (self.package / f"{name}.pyx").write_text("ANSWER = 42\n")
        (self.package / "_core.pyx").write_text(CORE)
        (self.package / "toy.pxi").write_text(TOY)
        with (self.package / "spec/limits.py").open("a") as limits:
            limits.write("TOY_MAX = 5\n")

    def python(self, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = clean() | {"PYTHONPATH": "src", "FPL_EXTENSIONS": "core"} | variables
        command = [sys.executable, *arguments]
        return subprocess.run(command, cwd=self.root, env=environment, capture_output=True, text=True)

    def build(self, **variables: str) -> subprocess.CompletedProcess[str]:
        return self.python("setup.py", "--quiet", "build_ext", "--inplace", **variables)

    def edit(self, file: str, old: str, new: str) -> None:
        path = self.package / file
        assert old in path.read_text()
        path.write_text(path.read_text().replace(old, new))

    def rebuilt(self) -> tuple[set[str], str]:
        """Build; return the units that were compiled, and what the core answers."""
        done = self.build()
        assert done.returncode == 0, done.stderr
        answer = self.python("-c", "from fastpaxos_live._core import answer; print(*answer())")
        return set(re.findall(r"^compiling _core\.(\w+)", done.stderr, re.M)), answer.stdout.strip() or answer.stderr


@pytest.fixture
def checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Checkout:
    monkeypatch.delenv("FPL_CACHE", raising=False)  # tests look into the checkout's own cache
    return Checkout(tmp_path)


@pytest.mark.parametrize(
    ("platform", "lack"), [("darwin", "del os.sched_getaffinity"), ("win32", "sys.modules['fcntl'] = None")]
)
def test_another_system_is_told_that_it_needs_linux(platform, lack):
    program = f"import os, sys, setuptools; sys.platform = '{platform}'; {lack}; exec(open('setup.py').read())"
    done = subprocess.run([sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 1 and "only on Linux" in done.stderr and "Traceback" not in done.stderr


@pytest.mark.long
def test_the_right_library_is_in_place_after_an_interruption_and_after_a_quick_build(checkout):
    (checkout.root / "dying").write_text('while [ "$1" != -o ]; do shift; done; touch "$2"; exit 1')

    def build(**variables):
        done = checkout.build(FPL_UNITS="0", **variables)
        library = b"".join(path.read_bytes() for path in checkout.package.glob("_core.*.so"))
        is_quick = builds.QUICK_SYMBOL in library
        return done.returncode, "linking _core" in done.stderr, b"PyInit__core" in library, is_quick

    assert build(LDSHARED="sh dying") == (1, True, False, False)
    assert list(checkout.root.glob("build/**/_core*.so")) == []
    assert build() == (0, True, True, False)
    assert build(FPL_QUICK="1") == (0, True, True, True)
    assert build() == (0, False, True, False)
    assert builds.kind(checkout.package) == builds.ONE_UNIT


@pytest.mark.long
def test_the_cache_serves_no_other_processor_and_no_empty_file(checkout):
    (checkout.root / "compiler").write_text('exec gcc "-DPROCESSOR=$PROCESSOR" "$@"')

    def compiles(processor):
        variables = {"FPL_EXTENSIONS": "pushes", "FPL_NATIVE": "1", "FPL_QUICK": "1", "CC": "sh compiler"}
        done = checkout.build(PROCESSOR=processor, **variables)
        assert done.returncode == 0, done.stderr
        return "compiling host.pushes" in done.stderr

    assert [compiles(processor) for processor in "112"] == [True, False, True]
    for path in checkout.root.glob("build/cache/*.o"):
        path.write_bytes(b"")
    assert compiles("2")


@pytest.mark.long
def test_an_edit_compiles_the_units_that_use_it(checkout):
    assert checkout.rebuilt() == ({"module", "low", "high", "apart"}, "6 5 11")
    assert builds.kind(checkout.package) == builds.IN_UNITS
    checkout.edit("toy.pxi", "calls += 1", "calls += 2")
    assert checkout.rebuilt() == ({"low"}, "6 5 12")
    checkout.edit("toy.pxi", "2 * n", "3 * n")
    assert checkout.rebuilt() == ({"low", "high"}, "9 5 12")
    checkout.edit("toy.pxi", "int left\n    int right", "int right\n    int left")
    assert checkout.rebuilt() == ({"module", "low", "high"}, "12 5 12")
    checkout.edit("spec/limits.py", "TOY_MAX = 5", "TOY_MAX = 6")
    assert checkout.rebuilt() == ({"module", "apart"}, "12 6 12")


@pytest.mark.long
@pytest.mark.parametrize(
    ("wrong", "said"),
    [
        ("return TOY_MAKS", r"^src/fastpaxos_live/toy.pxi:22:11: undeclared name not builtin: TOY_MAKS"),
        ("return 100 // calls", r"^error: src/fastpaxos_live/toy.pxi:22: this needs Python"),  # for ZeroDivisionError
    ],
    ids=["mistake", "python"],
)
def test_an_error_has_the_file_and_line_of_the_source(checkout, wrong, said):
    checkout.edit("toy.pxi", "return TOY_MAX", wrong)
    done = checkout.build(FPL_QUICK="1")
    assert done.returncode == 1 and re.search(said, done.stderr, re.M), done.stderr
    assert list(checkout.package.glob("_core.*.so")) == []


@pytest.mark.long
@pytest.mark.parametrize("expected", ["section: module_code", "__pyx_mstate"])
def test_the_core_is_one_unit_if_the_output_of_cython_is_unknown(checkout, expected):
    checkout.edit("../../tools/units.py", expected, "as_in_another_version")
    done = checkout.build()
    assert done.returncode == 0 and done.stderr.count("does not know the output of Cython") == 1, done.stderr
    assert builds.kind(checkout.package) == builds.ONE_UNIT
    assert checkout.python("-c", "from fastpaxos_live._core import answer; print(*answer())").stdout == "6 5 11\n"


@pytest.mark.long
def test_a_commit_is_built_from_the_units_of_the_checkout(checkout):
    for name in "server/edge/_edge", "scripts/lua/_lua":
        (checkout.package / f"{name}.pyx").write_text("ANSWER = 42\n")
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"]
    for arguments in ["init"], ["add", "."], ["commit", "--message", "Begin"]:
        subprocess.run([*git, *arguments], cwd=checkout.root, check=True, capture_output=True)
    checkout.edit("toy.pxi", "calls += 1", "calls += 2")
    assert checkout.build(FPL_EXTENSIONS="core,edge,lua").returncode == 0
    cache, others = checkout.root / "build/cache", checkout.root / "build/against"
    before = set(cache.glob("*.o"))
    that = commits.built(commits.resolve("HEAD", checkout.root), checkout.root, others)
    assert [path.name.partition("-")[0] for path in set(cache.glob("*.o")) - before] == ["_core.low"]
    with commits.as_one_unit(checkout.root, others) as this:
        assert builds.described({"this": this, "that": that}) == {"this": builds.ONE_UNIT, "that": builds.IN_UNITS}
        program = "from fastpaxos_live._core import answer; print(answer()[2])"
        assert [checkout.python("-c", program, PYTHONPATH=str(one)).stdout for one in (this, that)] == ["12\n", "11\n"]


@pytest.mark.long
def test_the_model_checker_is_compiled_when_it_is_first_imported(checkout):
    program = "from fastpaxos_live.check import _explore; print(_explore.ANSWER)"
    first, second = checkout.python("-c", program), checkout.python("-c", program)
    assert (first.stdout, "compiling check._explore" in first.stderr) == ("42\n", True), first.stderr
    assert (second.stdout, second.stderr) == ("42\n", "")
