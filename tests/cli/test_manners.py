"""The help, the default address, and a local cell in the background."""

import os
import shlex
import signal
import socket
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest
import typer
from tests.kit import programs

from fastpaxos_live.cli.application import COMMANDS, application, run
from fastpaxos_live.cli.catalog import EXAMPLES, FIRST_STEPS
from fastpaxos_live.config.cell import load_config
from fastpaxos_live.ops.local.cell import lock_directory, open_cell
from fastpaxos_live.testing import HOST, Cell, connect, free_ports, listens, wait_until

DATA = Path("fastpaxos-data")


@pytest.fixture(autouse=True)
def port(tmp_path, monkeypatch):
    """Change to an empty directory, and return a free port that stands for the default one."""
    first = free_ports(3, (0, 1000, 2000))[0]
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("FASTPAXOS_CELL", raising=False)
    monkeypatch.setenv("FASTPAXOS_SEGMENT_BYTES", "1MB")
    monkeypatch.setattr("fastpaxos_live.cli.access.LOCAL_ADDRESSES", f"{HOST}:{first}")
    Path("keys.json").write_text('{"key": "k", "value": "v"}\n')
    return first


@contextmanager
def detached(port, *options):
    try:
        done = programs.run("up", "--detach", "--replicas", 1, "--port", port, *options)
        assert done.returncode == 0 and "ready: " in done.stdout and "fastpaxos-live down" in done.stdout, done
        yield
    finally:
        assert run(["down"]) == 0


@pytest.mark.parametrize(("line", "same"), [
    ("help", "--help"), ("help backup", "backup -h"), ("help member add", "member -h"), ("version", "--version"),
    ("help -- down --data", "down -h")])
def test_help_and_version_are_commands(line, same, capsys):
    assert run(line.split()) == 0 and (said := capsys.readouterr().out)
    assert run(same.split()) == 0 and capsys.readouterr().out == said


def test_each_command_has_examples_that_parse(capsys):
    assert set(COMMANDS) - set(EXAMPLES) == {"bench", "version"}
    commands = typer.main.get_command(application([])).commands
    for line in (*FIRST_STEPS, *(f"{name} {each}" for name, lines in EXAMPLES.items() for each in lines)):
        name, *words = shlex.split(line.partition(">")[0])
        commands[name].make_context(name, words)
    assert run(["help", "backup"]) == 0
    said = capsys.readouterr().out
    assert "backup [OPTIONS] [HOST:PORT] FILE\n" in said and "Examples:\n  fastpaxos-live backup nightly.fpl\n" in said


def test_by_default_another_cell_is_read_but_not_changed(tmp_path, monkeypatch, capsys):
    with Cell(tmp_path / "server", 1) as cell:
        monkeypatch.setattr("fastpaxos_live.cli.access.LOCAL_ADDRESSES", cell.addresses())
        for line in ("backup x.fpl", "compare x.fpl", "member list", "upgrade status"):
            assert run(line.split()) == 0, line
        for _ in ("without a local cell", "with a stopped one that has the same port"):
            for line in ("import keys.json", "undo --before 1s", "upgrade finish", "member transfer", "cluster add",
                         "config set fsync never 127.0.0.1:1"):
                assert run(line.split()) == 2 and "give the cell's address" in (said := capsys.readouterr().err)
                assert "before the names" in said or not line.startswith("config")
            DATA.mkdir(exist_ok=True)
            open_cell(DATA, 1, cell.ports[1], None)
        monkeypatch.setenv("FASTPAXOS_CELL", f' "{cell.addresses()}"\n')
        assert run(["import", "keys.json"]) == 0 and cell.client(1).get("k") == b"v"
        assert run(["import", cell.addresses()]) == 2
        assert run(["import", "--abandon", elsewhere := f"{HOST}:{free_ports(1)[0]}"]) == 1
        assert elsewhere in capsys.readouterr().err


def test_standalone_is_a_flag(port):
    for name, flags in {"plain": [], "alone": ["--standalone"]}.items():
        assert run(["init", "--out", name, "a=localhost", *flags]) == 0
        assert load_config(f"{name}/cell.toml").is_standalone == bool(flags)
    for line in ("init --out both a=localhost", f"up --data both --port {port}"):
        assert run([*line.split(), "--standalone", "--cells", "2"]) == 2 and not os.path.exists("both")
    DATA.mkdir()
    assert [open_cell(DATA, 1, port, None, flag).is_standalone for flag in (False, True, False)] == [False, True, True]


@pytest.mark.long
@pytest.mark.parametrize("option", ["--standalone", "--cells=2"])
def test_a_cell_in_the_background(option, port, capsys):
    with detached(port, option):
        assert connect(port).info()["cluster_enabled"] == (option != "--standalone")
        for line in ("import keys.json", "status", "snapshot", "export", "deletions", "backup x.fpl"):
            assert run(line.split()) == 0, line
        programs.assert_one_line(programs.run("up", "--detach"), 1, "another `up`")
    assert not listens(port) and not (DATA / "up.pid").exists()
    assert run(["down"]) == 0 and "no `up` runs" in capsys.readouterr().out
    with socket.create_server((HOST, port)):
        programs.assert_one_line(programs.run("up", "--detach"), 1, "in use")
    with detached(port):
        assert run(["compare", "keys.json"]) == 0
        os.kill(int((DATA / "up.pid").read_text()), signal.SIGKILL)
        wait_until(lambda: not listens(port), "the replica ends, too")


def test_down_ends_only_what_it_has_identified(port, capsys, monkeypatch):
    monkeypatch.setattr("fastpaxos_live.ops.local.background.FREE_S", 0)
    assert run(["down"]) == 1 and "--data" in capsys.readouterr().err and not DATA.exists()
    lock = lock_directory(DATA)
    open_cell(DATA, 1, port, None)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as bystander:
        (DATA / "up.pid").write_text(f"{bystander.pid}\n")
        assert run(["down"]) == 1 and "is in use" in capsys.readouterr().err
        os.close(lock)
        assert run(["down"]) == 0
    assert bystander.returncode == 0
