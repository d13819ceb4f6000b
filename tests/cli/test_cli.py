"""The command line in this process: its errors for wrong use and wrong files; tests/cell has the running cells."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from fastpaxos_live import __version__
from fastpaxos_live.cli.application import COMMANDS, run
from fastpaxos_live.cli.choices import Core
from fastpaxos_live.cli.serve import choose_core
from fastpaxos_live.config.cell import load_config
from fastpaxos_live.config.fsync import FsyncPolicy
from fastpaxos_live.ops.local.cell import CONFIG, DRAFT, config_text, create_cell, lock_directory, open_cell
from fastpaxos_live.testing import HOST, free_ports

CELL = config_text(3, 7001, FsyncPolicy("always"))
WRONG_USE = {
    "dance": "dance",
    "up --dance": "--dance",
    "up now": "now",
    "up --replicas 0": "replicas",
    "up --replicas 10": "replicas",
    "up --replicas many": "valid integer",
    "up --port 0": "port",
    "up --port 65000": "port",
    "up --fsync sometimes": "always, interval:MS or never",
    "up --fsync interval:0": "1 to 60000",
    "up --fsync interval:x": "interval",
    "up --core rust": "rust",
    "serve": "--name",
    "serve --name r1": "--config",
    "serve --config cell.toml": "--name",
    "status no/sense": "host:port",
    "status 127.0.0.1:0": "1 to 65535",
    "status [::1": "host:port",
    "status ,": "host:port",
    "status 127.0.0.1:7001,a..b:7001": "a..b:7001' is not an address",
    "profile .:7001": "'.:7001' is not an address",
    "sim --seeds none": "none",
    "sim --core rust": "rust",
    "sim --plan rust": "rust",
    "sim --seed 1 --rows": "--trace",
    "sim --trace": "--seed",
    "sim --shrink": "--seed",
    "sim --seed 1 --shrink --trace": "--trace",
    "sim --soak --mutants": "--soak",
    "sim --mutant rust": "rust",
    "sim --only rust": "rust",
    "sim --without loss,rust": "rust",
    "sim --set rust=1": "rust",
    "sim --set clients=many": "many",
    "sim --set clients=2.5": "2.5",
    "sim --set clients=-1": "negative",
    "sim --seconds 1e300": "100000",
    "sim --set delay_us=3": "delay_us",
}  # fmt: skip


def failed(capsys: pytest.CaptureFixture[str], code: int, *args: str) -> str:
    """Run the command, which must exit with that code and give the reason in one line on stderr."""
    assert run(list(args)) == code
    out, err = capsys.readouterr()
    assert out == ""
    assert err.startswith("fastpaxos-live: ")
    assert err.count("\n") == 1
    return err


@pytest.mark.parametrize("line", WRONG_USE)
def test_wrong_use(capsys: pytest.CaptureFixture[str], line: str, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert WRONG_USE[line] in failed(capsys, 2, *line.split())
    assert list(tmp_path.iterdir()) == []


def test_an_unknown_core_is_reported_before_anything_starts(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FASTPAXOS_CORE", "zzz")
    assert "FASTPAXOS_CORE=zzz: choose one of" in failed(capsys, 2, "up", "--data", str(tmp_path / "cell"))


def test_a_wrong_choice_is_named_plainly(capsys: pytest.CaptureFixture[str]) -> None:
    text = failed(capsys, 2, "inspect", "file", "x")
    assert text.endswith("Invalid value for 'kind': 'file' is not one of 'log', 'snapshot', 'meta'.\n")


def test_output_that_can_not_be_written() -> None:
    for args in (["--version"], ["--help"]):
        with Path("/dev/full").open("w") as full:
            done = subprocess.run(
                [sys.executable, "-m", "fastpaxos_live", *args], stdout=full, stderr=subprocess.PIPE, text=True)
        assert (done.returncode, done.stderr) == (1, "fastpaxos-live: standard output: No space left on device\n")


def test_an_interrupt_before_the_command_begins() -> None:
    """The imports take a while."""
    script = """if True:
        import sys
        class Finder:
            def find_spec(self, name, path, target=None):
                if name == "typer":
                    raise KeyboardInterrupt
        sys.meta_path.insert(0, Finder())
        from fastpaxos_live.cli import main
        main()
    """
    done = subprocess.run([sys.executable, "-c", script, "status"], capture_output=True, text=True)
    assert (done.returncode, done.stdout, done.stderr) == (1, "", "fastpaxos-live: interrupted\n")


def test_without_arguments_the_help_is_shown(capsys: pytest.CaptureFixture[str]) -> None:
    assert run([]) == 2
    out, err = capsys.readouterr()
    assert "Run a cell:" in out and err == ""


def test_version(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["--version"]) == 0
    assert capsys.readouterr().out == f"fastpaxos-live {__version__} (level 9)\n"


@pytest.mark.parametrize("command", COMMANDS)
def test_help(capsys: pytest.CaptureFixture[str], command: str) -> None:
    assert run([command, "--help"]) == 0
    out = capsys.readouterr().out
    assert f"fastpaxos-live {command}" in out


@pytest.mark.parametrize(
    ("old", "new", "word"),
    [
        ("fsync =", "fsink =", "did you mean 'fsync'?"),
        ("[cell]", "[cell", "cell.toml"),
        ("127.0.0.1:7002", "a..b:7002", "1 to 63 characters"),
        ("127.0.0.1:8002", ".:8002", "1 to 63 characters"),
    ],
)
def test_serve_with_a_wrong_file(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, old: str, new: str, word: str
) -> None:
    path = tmp_path / "cell.toml"
    path.write_text(CELL.replace(old, new, 1))
    line = failed(capsys, 2, "serve", "--config", str(path), "--name", "r1")
    assert word in line
    assert str(path) in line


def test_serve_without_its_file(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    path = tmp_path / "cell.toml"
    assert str(path) in failed(capsys, 2, "serve", "--config", str(path), "--name", "r1")


def test_serve_with_an_unknown_name(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    path = tmp_path / "cell.toml"
    path.write_text(CELL)
    assert "r1, r2, r3" in failed(capsys, 2, "serve", "--config", str(path), "--name", "sirius")
    assert "did you mean 'r1'?" in failed(capsys, 2, "serve", "--config", str(path), "--name", "r1x")


@pytest.mark.parametrize(
    ("spelling", "core"), [("cython", "cython"), ("compiled", "cython"), ("python", "python"), ("reference", "python")])
def test_each_core_has_two_names(spelling: str, core: str, capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    (tmp_path / "cell.toml").write_text(CELL)
    assert choose_core(Core(spelling), load_config(tmp_path / "cell.toml")) == core
    for command in ("up", "serve", "sim", "bench sweep", "bench profile"):
        assert run([*command.split(), "--core", "rust"]) == 2 and repr(spelling) in capsys.readouterr().err


def test_an_unknown_core_from_the_environment(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "cell.toml"
    path.write_text(CELL)
    monkeypatch.setenv("FASTPAXOS_CORE", "rust")
    assert "cython, python" in failed(capsys, 2, "serve", "--config", str(path), "--name", "r1")


@pytest.mark.parametrize("option", [["--replicas", "5"], ["--port", "7101"], ["--fsync", "never"]])
def test_a_cell_is_not_changed_by_options(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, option: list[str]
) -> None:
    (tmp_path / "cell").mkdir()
    create_cell(tmp_path / "cell", 3, 7001, FsyncPolicy("always"))
    line = failed(capsys, 2, "up", "--data", str(tmp_path / "cell"), *option)
    assert option[0] in line
    assert option[1] in line


def test_up_takes_no_foreign_directory(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    (tmp_path / "letter.txt").write_text("Dear")
    assert "neither empty nor" in failed(capsys, 1, "up", "--data", str(tmp_path))
    assert "letter.txt" in failed(capsys, 1, "up", "--data", str(tmp_path / "letter.txt"))
    assert [path.name for path in tmp_path.iterdir()] == ["letter.txt"]


def test_up_runs_once_on_a_directory(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    lock = lock_directory(tmp_path / "cell")
    try:
        assert "another `up`" in failed(capsys, 1, "up", "--data", str(tmp_path / "cell"))
    finally:
        os.close(lock)


def test_a_first_start_that_was_cut_short_is_completed(tmp_path: Path) -> None:
    whole = tmp_path / "whole"
    whole.mkdir()
    create_cell(whole, 3, 7001, FsyncPolicy("always"))
    (whole / CONFIG).rename(whole / DRAFT)  # the state just before the end
    before = load_config(whole / DRAFT).id
    cell = open_cell(whole, None, None, None)
    assert cell.id == before
    assert [replica.client.port for replica in cell.replicas] == [7001, 7002, 7003]
    assert not (whole / DRAFT).exists()


@pytest.mark.parametrize(("args", "unneeded"), [
    (["--help"], "typer"), (["version"], "typer"), (["stauts"], "typer"), (["status", "--help"], "structlog"),
])  # fmt: skip
def test_a_quick_answer_needs_few_imports(args: list[str], unneeded: str) -> None:
    program = f"import sys; from fastpaxos_live.cli.application import run; run({args}); print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert {unneeded, "numpy", "fastpaxos_live._core"}.isdisjoint(done.stdout.splitlines()[-1].split())


def test_a_replica_imports_only_what_it_runs() -> None:
    """This includes the modules that answer requests: none of these is imported later."""
    program = (
        "import sys; from fastpaxos_live.cli.application import application; application(['serve']); "
        "import fastpaxos_live.server.main, fastpaxos_live.service.dispatch, fastpaxos_live.server.edge._edge; "
        "print(*sys.modules)"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    imported = set(done.stdout.split())
    assert "fastpaxos_live._core" in imported
    strangers = ("numpy", "redis", "fastpaxos_live.sim", "fastpaxos_live.check", "fastpaxos_live.smc",
                 "fastpaxos_live.generated.machines", "fastpaxos_live.cli.up")  # fmt: skip
    assert [name for name in strangers if name in imported] == []


@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize("command", ["status", "profile", "snapshot", "backup", "export", "import"])
def test_each_command_says_why_no_replica_answers(tmp_path, capsys, command, count):
    addresses = ",".join(f"{HOST}:{port}" for port in free_ports(count))
    keys = tmp_path / "keys.jsonl"
    keys.write_text('{"key": "a", "value": "1"}\n')
    words = {"backup": [addresses, str(tmp_path / "backup")], "import": [str(keys), addresses]}
    assert run([command, *words.get(command, [addresses])]) == 1
    assert f"no replica answers at {addresses}: Connection refused" in capsys.readouterr().err
