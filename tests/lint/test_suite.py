"""No test is left out of the make targets, and no failure out of their results."""

import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from tests import long
from tests.kit import ROOT
from tests.kit.sampling import UNEVEN, draw, is_compiled

CASES = ["cython-master", "cython-follower", "python-master", "python-follower", "7-reference"]


def test_each_directory_is_in_make_test_and_make_test_long() -> None:
    directories = {f"tests/{path.relative_to(ROOT).parts[1]}" for path in ROOT.glob("tests/*/**/test_*.py")}
    quick = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["pytest"]["ini_options"]["testpaths"]
    words = [word for part in long.PARTS.values() for word in part.command]
    assert directories - set(quick) == {"tests/lint"}  # `make lint` runs that
    assert sorted(directories) == sorted(word for word in words if word.startswith("tests/"))


def test_the_long_tests_go_on_after_a_failure_and_name_what_was_skipped(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (file := tmp_path / "test_it.py").write_text(
        "import pytest\ndef test_red(): assert 0\ndef test_tool(): pytest.skip('no helm')\n"
    )
    parts = {
        "first": long.Part([sys.executable, "-m", "pytest", "--disable-plugin-autoload", str(file)]),
        "second": long.Part(["true"]),
        "third": long.Part(["false"], needs="no-such-program"),
    }
    assert long.main([], parts) == 1
    said = capsys.readouterr().out
    for row in ("first: FAILED .*test_red", "first.*FAILED.*1: no helm", "second.*passed", "third.*skipped.*no-such"):
        assert re.search(row, said), said
    assert long.main(["second,third"], parts) == 0
    with pytest.raises(SystemExit):
        long.main(["fourth"], parts)
    assert "there are: first, second, third" in capsys.readouterr().err


@pytest.mark.parametrize("count", [1, 2, 9])
def test_a_sample_has_the_compiled_core_and_varies_with_the_seed(count: int) -> None:
    samples = [draw("test", CASES, count, seed) for seed in range(40)]
    assert samples == [draw("test", CASES[::-1], count, seed) for seed in range(40)]
    assert all(len(sample) == min(count, len(CASES)) and any(map(is_compiled, sample)) for sample in samples)
    assert set().union(*samples) == set(CASES if count > 1 else CASES[:2])


@pytest.mark.parametrize("test", sorted(UNEVEN))
def test_an_uneven_test_exists_and_keeps_its_cases(test: str) -> None:
    file, name = test.split("::")
    assert f"def {name}(" in (ROOT / file).read_text()
    assert all(draw(test, CASES, 2, seed) == {CASES[0], CASES[-1]} for seed in range(9))


def test_only_cases_that_repeat_a_quick_one_on_the_reference_core_are_left_to_the_long_tests(tmp_path):
    (tmp_path / "pytest.ini").write_text("[pytest]\ntestpaths = test_it.py\n")
    (tmp_path / "test_it.py").write_text("""from pytest import mark, param
pytestmark = mark.parametrize("number", range(50))
@mark.parametrize("core", ["cython", "python"])
def test_repeated(core, number): pass
@mark.parametrize("core", [param("cython", marks=mark.long), "python"])
def test_alone(core, number): pass
@mark.parametrize("cores", ["cython-cython", "cython-python"])
def test_mixed(cores, number): pass
""")

    def chosen(seed, *words):
        options = ["--disable-plugin-autoload", "-p", "tests.conftest", "--collect-only", "-q", "-m", "not long"]
        done = subprocess.run(
            [sys.executable, "-m", "pytest", *options, *words], cwd=tmp_path, capture_output=True, text=True,
            env=os.environ | {"FPL_SIM_SEED": seed, "PYTHONPATH": str(ROOT)}, check=True)
        return set(re.findall(r"::test_(\w+)\[([a-z-]+)-(\d+)\]", done.stdout))

    quick, of_file = chosen("1"), chosen("1", "test_it.py")
    assert len(of_file) == 250 and of_file == chosen("1", "-k", "test") == chosen("1", "--lf")
    assert {case[:2] for case in of_file - quick} == {("repeated", "python")} and 25 < len(of_file - quick) < 50
    assert quick != chosen("2")
    assert len(quick | chosen("2", "-m", long.SELECTED, "test_it.py")) == 300
