"""No test is left out of the make targets, and no failure out of their results."""

import os
import re
import subprocess
import sys
import tomllib

import pytest
from tests import long
from tests.kit import ROOT, rest
from tests.kit.sampling import is_compiled, spread

PYTEST = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "-p", "tests.conftest"]
CASES = ["cython-master", "cython-follower", "python-master", "python-follower", "7-reference"]


def test_each_directory_is_in_make_test_and_make_test_long() -> None:
    directories = {f"tests/{path.relative_to(ROOT).parts[1]}" for path in ROOT.glob("tests/*/**/test_*.py")}
    quick = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["pytest"]["ini_options"]["testpaths"]
    words = [word for part in long.PARTS.values() for word in part.command]
    assert directories - set(quick) == {"tests/lint"}  # `make lint` runs that
    assert sorted(directories) == sorted(word for word in words if word.startswith("tests/") and ".py" not in word)


def python(text, kind=long.Kind.WAITS):
    return long.Part([sys.executable, "-c", text], kind=kind)


@pytest.mark.parametrize("workers", [0, 1])
def test_the_long_tests_go_on_after_a_failure_and_resume_with_what_has_not_passed(tmp_path, capsys, workers):
    (file := tmp_path / "test_it.py").write_text("""import pathlib, pytest
HERE = pathlib.Path(__file__).parent
@pytest.fixture(autouse=True)
def noted(request, fresh_seed): print(request.node.name, fresh_seed, file=(HERE / "ran").open("a"), flush=True)
@pytest.fixture
def spoiled():
    yield
    assert (HERE / "fixed").exists()
def test_green(): pass
def test_red(): assert (HERE / "fixed").exists()
def test_late(spoiled): pass
def test_tool(): pytest.skip("no helm")
""")
    parts = {
        "first": long.Part([*PYTEST, "-p", "xdist", f"-n{workers}", str(file)]),
        "second": python(f"print('second', file=open('{tmp_path}/ran', 'a'), flush=True)"),
        "third": long.Part(["false"], needs="no-such-program"),
    }

    def ran(code, *words):
        (tmp_path / "ran").write_text("")
        assert long.main(words, parts, tmp_path / "long") == code
        return (tmp_path / "ran").read_text().splitlines()

    green, *left, second = ran(1)
    said = capsys.readouterr().out
    for row in ("first: FAILED .*test_red", "first.*FAILED.*1: no helm", "second.*passed", "third.*skipped.*no-such"):
        assert re.search(row, said), said
    assert ran(0, "second,third") == [second]
    (tmp_path / "fixed").touch()
    assert ran(0) == left  # with the same seed
    assert len(ran(0)) == 5
    with pytest.raises(SystemExit):
        ran(2, "fourth")
    assert "there are: first, second, third" in capsys.readouterr().err


@pytest.mark.parametrize("variable", ["FPL_SIM_SEED", "FPL_ALL_CASES", "MINUTES"])
def test_nothing_counts_as_passed_for_other_inputs(tmp_path, monkeypatch, variable):
    assert long.main([], {"first": python(""), "second": python("assert 0")}, tmp_path) == 1
    monkeypatch.setenv(variable, "77")
    assert long.main([], {"first": python("assert 0"), "second": python("")}, tmp_path) == 1


def test_parts_that_wait_and_compute_run_together_and_timed_ones_alone(tmp_path, capsys):
    os.mkfifo(pipe := tmp_path / "pipe")  # it opens only if both have begun
    parts = {
        "waits": python(f"import signal; signal.alarm(60); open('{pipe}')"),
        "timed": python("", long.Kind.TIMED),
        "computes": python(
            f"import os, signal; signal.alarm(60); open('{pipe}', 'w'); assert os.nice(0)", long.Kind.COMPUTES),
    }
    assert long.main([], parts, tmp_path) == 0
    assert re.findall(r"min  (\w+)", capsys.readouterr().out)[4:] == ["timed", "timed"]


def test_ctrl_c_ends_the_running_part_and_keeps_the_finished_ones(tmp_path, capsys):
    stop = "import os, signal; os.kill(os.getppid(), signal.SIGINT); signal.pause()"
    parts = {"first": python(""), "second": python(stop), "third": python("")}
    assert long.main([], parts, tmp_path) == 1
    assert re.search("first.*passed.*\n.*second.*interrupted.*\n.*third.*not run", capsys.readouterr().out)
    assert "KeyboardInterrupt" in (tmp_path / "second.log").read_text()
    assert long.main([], parts | {"first": python("assert 0"), "second": python("")}, tmp_path) == 0


def test_a_part_that_hangs_fails(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(long, "PART_S_MAX", 0)
    assert long.main([], {"first": python("import signal; signal.pause()")}, tmp_path) == 1
    assert re.search("first has not ended(.*\n)*.*first.*FAILED", capsys.readouterr().out)


@pytest.mark.parametrize("count", [1, 2, 9])
def test_the_quick_cases_have_the_compiled_core(count: int) -> None:
    for quick in spread(CASES, count), spread(CASES[::-1], count):
        assert len(quick) == min(count, len(CASES)) and any(map(is_compiled, quick))


def test_the_rest_has_the_slowest_cases_and_each_file_keeps_one():
    times = {"a::quick": [0.01] * 10, "a::many": [0.125] * 20, "a::slow": [3], "b::slow": [4, 4], "b::slower": [5]}
    kept = rest.divide(times, 1)
    assert kept == {"a::quick": 10, "a::many": 4, "a::slow": 0, "b::slow": 1, "b::slower": 0}
    cases = {"a::quick": ["1"], "a::slow": [""], "a::new": ["1", "2"], "b::slow": ["python", "cython"]}
    assert rest.left_out(cases, kept) == [("a::slow", ""), ("b::slow", "python")]
    assert rest.left_out({"b::slower": ["1", "2"]}, kept) == [("b::slower", "2")]  # the one that it kept is gone


def test_no_test_that_make_test_must_keep_is_left_to_the_rest():
    assert [test for test in rest.read() if test.startswith(rest.WHOLE)] == []
    for file, _, name in (start.partition("::") for start in rest.WHOLE):
        assert (ROOT / file).is_dir() or f"def {name}" in (ROOT / file).read_text()


def test_the_quick_cases_are_always_the_same_and_the_long_tests_have_the_others(tmp_path):
    (tmp_path / "pytest.ini").write_text("[pytest]\ntestpaths = test_it.py\n")
    (tmp_path / "test_it.py").write_text("""from pytest import mark, param
pytestmark = mark.parametrize("number", range(50))
@mark.parametrize("core", ["cython", "python"])
def test_repeated(core, number): pass
@mark.parametrize("core", [param("cython", marks=mark.long), "python"])
def test_alone(core, number): pass
@mark.parametrize("cores", ["cython-cython", "cython-python"])
def test_mixed(cores, number): pass
@mark.long(but=3)
@mark.parametrize("size", ["small", param("large", marks=mark.long)])
def test_some(size, number): pass
@mark.long(only=4)
@mark.parametrize("size", ["huge"])
def test_drawn(size, number): pass
""")

    def chosen(seed, *words):
        done = subprocess.run(
            [*PYTEST, "--collect-only", "-q", "-m", "not long", *words], cwd=tmp_path, capture_output=True, text=True,
            env=os.environ | {"FPL_SIM_SEED": seed, "FPL_ALL_CASES": "0", "PYTHONPATH": str(ROOT)}, check=True)
        return set(re.findall(r"::test_(\w+)\[([a-z-]+)-(\d+)\]", done.stdout))

    quick, of_file = chosen("1"), chosen("1", "test_it.py")
    assert len(of_file) == 253 and of_file == chosen("1", "-k", "test") == chosen("1", "--lf")
    assert {case[:2] for case in of_file - quick} == {("repeated", "python")} and 25 < len(of_file - quick) < 50
    assert {case[1:] for case in quick if case[0] == "some"} == {("small", "0"), ("small", "24"), ("small", "49")}
    assert quick == chosen("2")
    assert {case[:2] for case in quick ^ chosen("2", "--draw")} == {("some", "small")}
    tenths = [chosen(seed, "--one-in=10", "test_it.py", "-m", "") for seed in "112"]
    assert tenths[0] == tenths[1] != tenths[2] and len(tenths[0]) == 41
    others = chosen("2", "-m", long.SELECTED, "--reference=some", "test_it.py")
    assert len(quick | others) == len(quick) + len(others) == 404
