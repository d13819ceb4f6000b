"""Check the packages: the source distribution alone builds a wheel, and that wheel runs a cell without this tree.

A wheel's core is compiled as one unit, and that of a checkout in many. FPL_DIST may name the output of `make wheels`.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tarfile
from email import message_from_bytes
from email.message import Message
from pathlib import Path
from zipfile import ZipFile

import pytest
from bench.systems import builds
from tests.kit import ROOT
from tests.packaging.test_without_reference import check_without_reference
from tests.releases import test_rolling_upgrade as rolling

from fastpaxos_live.config.layout import ADMIN_OFFSET, PEER_OFFSET
from fastpaxos_live.testing import connect, free_ports

pytestmark = pytest.mark.long
BUILD_S = 1200.0
# `bench cost`, `bench failover --fault hang` and `bench peers` compile them.
C_FILES = sorted(f"fastpaxos_live/{path.relative_to(ROOT)}" for path in (ROOT / "bench").rglob("*.c"))


def run(*command: str | Path) -> str:
    """Return the output of a command; a failure shows all of it."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=BUILD_S, cwd="/", env=clean())
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def clean() -> dict[str, str]:
    """Return the environment without variables that lead to this tree."""
    return {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "PYTEST_", "FPL_"))}


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the directory of both packages; the wheel was built from the source distribution, in a new environment."""
    if given := os.environ.get("FPL_DIST"):
        return Path(given).absolute()
    out = tmp_path_factory.mktemp("dist")
    run(sys.executable, "-m", "build", "--outdir", out, ROOT)
    return out


@pytest.fixture(scope="module")
def installed(built: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the `bin` of an environment that has the wheel and its dependencies."""
    place = tmp_path_factory.mktemp("installed")
    run(sys.executable, "-m", "venv", place)
    (wheel,) = built.glob(f"*-cp3{sys.version_info.minor}-*.whl")
    run(place / "bin/pip", "install", "--quiet", "--disable-pip-version-check", wheel)
    return place / "bin"


@pytest.fixture(scope="module")
def package(installed: Path) -> Path:
    """Return the directory of the installed package."""
    (found,) = installed.parent.glob("lib/*/site-packages/fastpaxos_live")
    return found


def names_of_wheel(built: Path) -> list[str]:
    (wheel,) = built.glob(f"*-cp3{sys.version_info.minor}-*.whl")
    return ZipFile(wheel).namelist()


def metadata(built: Path) -> Message:
    (wheel,) = built.glob(f"*-cp3{sys.version_info.minor}-*.whl")
    with ZipFile(wheel) as file:
        (name,) = [name for name in file.namelist() if name.endswith(".dist-info/METADATA")]
        return message_from_bytes(file.read(name))


def test_the_source_distribution_is_the_tree(built: Path) -> None:
    (packed,) = built.glob("*.tar.gz")
    with tarfile.open(packed) as file:
        names = {name.partition("/")[2] for name in file.getnames()}
    listed = subprocess.run(["git", "ls-files"], cwd=ROOT, capture_output=True, text=True, check=True).stdout.split()
    assert {name for name in listed if not name.startswith(".")} <= names
    assert [name for name in names if re.search(r"\.(so|pyc|c|html)$|generated/", name) and name not in listed] == []


def test_the_wheel_has_no_code_of_tests(built: Path) -> None:
    names = names_of_wheel(built)
    of_tests = re.compile("probe|mutant|planted|catching|^tests|^bench|/generate\\.|/test_|conftest")
    assert [name for name in names if of_tests.search(name)] == []
    assert sorted(name for name in names if re.search(r"\.(pyx|pxd|pxi|c|h)$", name)) == C_FILES
    assert sorted(Path(name).name.partition(".")[0] for name in names if name.endswith(".so")) == (
        "_compiled _core _dumps _edge _explore _lua _proxy _relay _values clocked count_syncs loadgen no_delay "
        "own_disk".split())
    assert {"fastpaxos_live/py.typed", "fastpaxos_live/reference/replica/state.py"} <= set(names)
    assert "fastpaxos_live/bench/load/bullmq.cjs" in names
    assert {f"fastpaxos_live/server/admin/page.{suffix}" for suffix in ("html", "css", "js")} <= set(names)
    assert "fastpaxos_live/ops/profile/viewer.html" in names
    shipped = filter(Path.is_file, ROOT.glob("deploy/**/*"))
    assert {f"fastpaxos_live/{path.relative_to(ROOT)}" for path in shipped} <= set(names)


def test_what_a_registry_shows(built: Path) -> None:
    shown = metadata(built)
    assert shown["License-Expression"] == "Apache-2.0"
    assert shown["Description-Content-Type"] == "text/markdown"
    assert "paxos" in shown["Keywords"] and "redis" in shown["Keywords"]
    assert "\n" not in shown["Summary"]


def test_the_wheel_works_without_the_reference(package: Path, tmp_path: Path) -> None:
    check_without_reference(package, tmp_path)


def test_the_wheel_runs_a_cell(installed: Path, tmp_path: Path) -> None:
    port = free_ports(3, (0, PEER_OFFSET, ADMIN_OFFSET))[0]
    command = [installed / "fastpaxos-live", "up", "--port", str(port), "--data", tmp_path / "cell", "--plain"]
    process = subprocess.Popen(
        command, cwd=tmp_path, env=clean(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    try:
        for line in process.stdout:
            if line.startswith("ready: "):
                break
        with connect(port) as client:
            assert client.set("key", "value")
            assert client.get("key") in ("value", b"value")
        process.send_signal(signal.SIGINT)
        assert process.wait(30) == 0
    finally:
        process.kill()
        process.wait()


@pytest.mark.parametrize("plan", ["swarm", "collections", "queues", "scripts", "eviction", "pushes", "moves"])
def test_the_core_of_the_wheel_has_the_traces_of_the_units(installed: Path, plan: str) -> None:
    assert builds.kind(ROOT / "src/fastpaxos_live") == builds.IN_UNITS, "the checkout's core is one unit, too"
    words = ("-m", "fastpaxos_live", "sim", "--plan", plan, "--seeds", "0:2", "--seconds", "3", "--json")
    wheel, units = (json.loads(run(python, *words)) for python in (installed / "python", sys.executable))
    assert wheel["operations"] > 0
    assert wheel["trace_hash"] == units["trace_hash"]


def test_the_extensions_of_the_wheel_pass_the_tests_of_the_core(package: Path, tmp_path: Path) -> None:
    """They stand among the modules of the checkout, of which the tests need more than a wheel has."""
    copy = tmp_path / package.name
    shutil.copytree(ROOT / "src" / package.name, copy, ignore=shutil.ignore_patterns("*.so"))
    for library in package.rglob("*.so"):
        if (place := copy / library.relative_to(package)).parent.exists():
            shutil.copy(library, place)
    python = ("env", "-C", ROOT, f"PYTHONPATH={tmp_path}", "PYTHONHASHSEED=0", sys.executable)
    assert run(*python, "-c", "from fastpaxos_live import _core; print(_core.__file__)").startswith(str(copy))
    tests = ("tests/core/commands", "tests/core/collections", "tests/releases/test_frozen_levels.py")
    run(*python, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--reference=none", "-m", "not (long or rest)", *tests)


def test_a_cell_of_the_last_release_is_upgraded_to_the_wheel(package, tmp_path, monkeypatch):
    """Under load, with a rollback. The tools run from the wheel, too."""
    monkeypatch.setenv("PYTHONPATH", str(package.parent))
    with rolling.MixedCell(tmp_path / "cell") as cell, cell.under_load():
        assert {cell.info(i)["fastpaxos_version"] for i in cell.ids} == {rolling.OLD}
        rolling.test_upgrade_roll_back_upgrade_and_finish(cell, tmp_path)
        assert f"{package}/_core." in Path(f"/proc/{cell.pid(2)}/maps").read_text()


def test_planted_bugs_are_not_installed_is_one_line(installed: Path) -> None:
    for command in ("sim", "check"):
        done = subprocess.run(
            [installed / "fastpaxos-live", command, "--mutants"], capture_output=True, text=True, env=clean())
        assert done.returncode == 1
        assert re.fullmatch(r"fastpaxos-live: planted bugs are not installed: .*\n", done.stderr)
    assert "violations: 0" in run(installed / "fastpaxos-live", "sim", "--seeds", "0:2")


def bench(installed: Path, directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [installed / "fastpaxos-live", "bench", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=BUILD_S, cwd=directory, env=clean())


@pytest.mark.parametrize(
    "arguments",
    ["latency --rounds 1 --seconds 0.05", "failover --times 1", "cost --loads set:50x16 --seconds 0.2"],
    ids=lambda text: text.split()[0],
)
def test_the_wheel_runs_benchmarks(installed: Path, tmp_path: Path, arguments: str) -> None:
    """Between them they use both compiled modules, and start modules of bench as processes."""
    done = bench(installed, tmp_path, *arguments.split(), "--json")
    assert done.returncode == 0, done.stderr
    result = json.loads(done.stdout)
    assert result["rows"] and result["commit"] == ""
    assert json.loads((tmp_path / "fastpaxos-bench" / f"{result['kind']}.json").read_text()) == result


@pytest.mark.parametrize(
    ("arguments", "lacks"),
    [
        ("against HEAD", "checkout"), ("cost --against HEAD", "checkout"), ("stalls", "checkout"),
        ("hotpath", "checkout"), ("report", "pip install"),
    ],
)  # fmt: skip
def test_a_benchmark_says_what_it_lacks(installed: Path, tmp_path: Path, arguments: str, lacks: str) -> None:
    done = bench(installed, tmp_path, *arguments.split())
    assert done.returncode == 1
    assert re.fullmatch(f"bench: .*{lacks}.*\n", done.stderr)
