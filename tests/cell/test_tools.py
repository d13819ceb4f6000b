"""The operator's commands on the files and the replicas of a real cell."""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from importlib import import_module
from itertools import count
from pathlib import Path

import pytest
from tests.kit import PATIENT

from fastpaxos_live.cli.application import run
from fastpaxos_live.config.cell import load_config
from fastpaxos_live.ops.local.cell import open_cell
from fastpaxos_live.testing import Cell, connect, free_ports, wait_until

restoring = import_module("fastpaxos_live.ops.backup.restore")
Capture = pytest.CaptureFixture[str]


def asked(capsys: Capture, *words: object, code: int = 0) -> str:
    """Run a command, and return its output, or its error if it should fail."""
    capsys.readouterr()
    assert run([str(word) for word in words]) == code, capsys.readouterr()
    said = capsys.readouterr()
    assert code == 0 or len(said.err.splitlines()) == 1
    return said.err if code else said.out


@pytest.fixture(scope="module")
def left(tmp_path_factory: pytest.TempPathFactory) -> tuple[Cell, Path]:
    """Return a cell that has ended, and a backup made before its last writes."""
    directory = tmp_path_factory.mktemp("cell")
    cell, backup = Cell(directory, lease=PATIENT), directory / "backup"
    with cell:
        cell.wait_ready()
        client = cell.client(cell.master())
        client.mset({f"key {i}": i for i in range(1000)})
        client.set(b"\xff", b"\xfe", px=1 << 40)
        follower = next(i for i in cell.ids if i != cell.master())
        assert run(["backup", f"127.0.0.1:{cell.ports[follower]}", str(backup)]) == 0
        client.set("key 1", "later")
        client.set("last", "1")
        client.set("end", "1")
        cell.wait_equal()
        for i in cell.ids:
            assert cell.stop(i) == 0
    return cell, backup


def test_a_backup_has_each_write_before_it(left: tuple[Cell, Path], capsys: Capture) -> None:
    _, backup = left
    found = [json.loads(line) for line in asked(capsys, "export", backup).splitlines()]
    texts = {each["key"]: each["value"] for each in found if "key" in each}
    assert texts == {f"key {i}": str(i) for i in range(1000)}
    (binary,) = (each for each in found if "key" not in each)
    assert binary["key_base64"] == "/w==" and binary["value_base64"] == "/g==" and binary["expires_ms"] > 1 << 40
    assert json.loads(asked(capsys, "inspect", "snapshot", backup, "--json"))["keys"] == 1001
    assert asked(capsys, "export", backup, "--json") == asked(capsys, "export", backup)
    asked(capsys, "export", backup, "--json", "--format", "resp", code=2)


def test_a_damaged_backup_is_refused(left: tuple[Cell, Path], capsys: Capture, tmp_path: Path) -> None:
    data = bytearray(left[1].read_bytes())
    for at in (3, 20, 100, len(data) // 2, len(data) - 1):
        damaged = tmp_path / "damaged"
        damaged.write_bytes(data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :])
        for command in (["export", damaged], ["restore", damaged, "--data", tmp_path / "cell"]):
            assert str(damaged) in asked(capsys, *command, code=1)
    os.mkfifo(tmp_path / "pipe")
    assert "not a snapshot" in asked(capsys, "restore", tmp_path / "pipe", "--data", tmp_path / "cell", code=1)
    assert not (tmp_path / "cell" / "cell.toml").exists()


def test_point_in_time_recovery(left: tuple[Cell, Path], capsys: Capture, tmp_path: Path) -> None:
    cell, backup = left
    one, other = cell.data(1), cell.data(2)
    instance = json.loads(asked(capsys, "inspect", "snapshot", backup, "--json"))["instance"]
    assert asked(capsys, "replay", one, "--get", "key 1") == "later\n"
    assert asked(capsys, "replay", one, "--until", instance, "--get", "key 1") == "1\n"
    assert "no key 'last'" in asked(capsys, "replay", one, "--until", instance, "--get", "last", code=1)
    assert len(asked(capsys, "replay", one, "--until", instance, "--dump").splitlines()) == 1001
    assert asked(capsys, "replay", one, "--diff", other) == ""
    for later in (1_000_000, 1 << 70):
        assert "leads only to" in asked(capsys, "replay", one, "--until", later, code=1)
    saved = tmp_path / "saved"
    asked(capsys, "replay", one, "--until", instance, "--save", saved)
    assert sorted(asked(capsys, "export", saved)) == sorted(asked(capsys, "export", backup))
    assert "exists" in asked(capsys, "replay", one, "--save", saved, code=1)


def test_a_name_that_is_no_text(left: tuple[Cell, Path], tmp_path: Path) -> None:
    name = os.fsencode(tmp_path) + b"/\xff"
    subprocess.run(["cp", "-r", left[0].data(1), name], check=True)
    command = [sys.executable, "-m", "fastpaxos_live", "verify", name]
    done = subprocess.run(command, env={**os.environ, "PYTHONIOENCODING": "utf-8:strict"}, capture_output=True)
    assert done.returncode == 0 and b"no damage found" in done.stdout


def test_a_look_into_the_log(left: tuple[Cell, Path], capsys: Capture) -> None:
    data = left[0].data(1)
    lines = asked(capsys, "inspect", "log", data / "log.00000000", "--json").splitlines()
    groups = [json.loads(line) for line in lines]
    operations = [what for group in groups for each in group.get("records", ()) for what in each.get("first", ())]
    assert "SET last" in operations
    assert groups[-1]["what"] == "unused"
    assert json.loads(asked(capsys, "inspect", "meta", data / "meta.json", "--json"))["replica"] == "r1"


@pytest.mark.long
def test_a_restored_cell_replaces_a_lost_disk(left: tuple[Cell, Path], capsys: Capture, tmp_path: Path) -> None:
    """The new disk gets the snapshot of the backup, which names more members than the cell has."""
    backup, data, first = tmp_path / "backup", tmp_path / "new", free_ports(3, (0, 1000, 2000))[0]
    asked(capsys, "replay", left[0].data(1), "--save", backup)
    asked(capsys, "restore", backup, "--data", data, "--port", first)
    shutil.rmtree(places(data)[2])
    command = [sys.executable, "-m", "fastpaxos_live", "up", "--data", data, "--plain"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as up:
        try:
            wait_until(lambda: connect(first + 2).info()["incarnation"], "a rebuilt replica that votes")
            assert connect(first + 2).get("key 1") == b"later"
        finally:
            up.terminate()


@pytest.mark.long
def test_a_restored_cell(left: tuple[Cell, Path], capsys: Capture, tmp_path: Path) -> None:
    """All its replicas vote at once, and writes are taken, also with one of them gone."""
    _, backup = left
    first = free_ports(3, (0, 1000, 2000))[0]
    asked(capsys, "restore", backup, "--data", tmp_path / "new", "--port", first)
    command = [sys.executable, "-m", "fastpaxos_live", "up", "--data", tmp_path / "new", "--plain", "--no-restart"]
    up = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    try:
        assert up.stdout is not None
        assert any(line.startswith("ready: ") for line in up.stdout)
        client = connect(first)
        assert client.get("key 1") == b"1" and client.dbsize() == 1001
        assert client.set("new", 1)
        wait_until(
            lambda: not json.loads(asked(capsys, "status", f"127.0.0.1:{first}", "--json"))["problems"],
            "a cell without problems")
        assert client.save()
        lines = "\n".join(json.dumps({"key": f"import {i}", "value": "x"}) for i in range(2000))
        (tmp_path / "lines").write_text(lines)
        assert "2000 keys" in asked(capsys, "import", tmp_path / "lines", f"127.0.0.1:{first}")
        assert client.dbsize() == 3002
    finally:
        up.terminate()
        assert up.wait() == 0
    assert "more instances" in asked(capsys, "restore", backup, "--data", tmp_path / "new", code=1)
    asked(capsys, "restore", backup, "--data", tmp_path / "new", "--discard-newer")
    (tmp_path / "new").rename(tmp_path / "moved")
    place = load_config(tmp_path / "moved" / "cell.toml").replicas[1].data
    assert place == tmp_path / "moved" / "r2.2"
    assert len(asked(capsys, "replay", place, "--dump").splitlines()) == 1001


def copied(cell: Cell, directory: Path) -> Path:
    """Copy a cell that has ended, with its replicas' directories below `disks`."""
    (directory / "disks").mkdir(parents=True)
    for i in cell.ids:
        subprocess.run(["cp", "-r", cell.data(i), directory / "disks"], check=True)
    config = cell.config.read_text().replace(f"{cell.directory}/", "disks/")
    (directory / "cell.toml").write_text(config)
    return directory


def places(data: Path) -> list[Path]:
    return [replica.data for replica in load_config(data / "cell.toml").replicas]


def interrupted(steps: list[tuple[object, str]], passes: int, kill: bool, *words: object) -> int:
    """Return the exit code of a command that is killed, or gets SIGINT, after `passes` calls of these functions."""
    def call(step: Callable[..., None], *arguments: object, **more: object) -> None:
        if next(calls) != passes:
            step(*arguments, **more)
        elif kill:
            os._exit(9)
        else:
            raise KeyboardInterrupt

    if (child := os.fork()) == 0:
        calls = count()
        for module, name in steps:
            setattr(module, name, partial(call, getattr(module, name)))
        os._exit(run([str(word) for word in words]))
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


STEPS = ["write", "write_replica", "write_replica", "write_replica", "write", "write", "rmdir", "rmdir"]
EFFECT = 5  # the first step after the change of cell.toml


@pytest.mark.long(but=3)
@pytest.mark.parametrize("passes", range(len(STEPS)))
@pytest.mark.parametrize("kill", [False, True], ids=["signal", "kill"])
def test_an_interrupted_restore(
    left: tuple[Cell, Path], capsys: Capture, tmp_path: Path, passes: int, kill: bool
) -> None:
    """It has all of its effect or none, and can be repeated."""
    cell, backup = left
    data = copied(cell, tmp_path / "all")
    steps = [(restoring, "write"), (restoring, "write_replica"), (os, "rmdir")]
    assert interrupted(steps, passes, kill, "restore", backup, "--data", data, "--discard-newer") == (9 if kill else 1)
    if passes < EFFECT:
        assert places(data) == [data / "disks" / f"r{i}" for i in cell.ids]
        assert asked(capsys, "replay", places(data)[0], "--get", "last") == "1\n"
        assert "more instances" in asked(capsys, "restore", backup, "--data", data, code=1)
    else:
        assert "no key" in asked(capsys, "replay", places(data)[0], "--get", "last", code=1)
    if passes % 2:
        open_cell(data, None, None, None)  # as `up` does
    else:
        asked(capsys, "restore", backup, "--data", data, "--discard-newer")
    if passes != EFFECT:  # there the old directories stay, in a short moment that no file describes
        assert sorted((data / "disks").iterdir()) == sorted(places(data))


def test_a_restore_after_all_data_was_lost(left: tuple[Cell, Path], capsys: Capture, tmp_path: Path) -> None:
    """No new directory has the name of one that the cell had before."""
    cell, backup = left
    data = copied(cell, tmp_path / "all")
    for _ in range(2):
        asked(capsys, "restore", backup, "--data", data, "--discard-newer")
        assert asked(capsys, "replay", places(data)[0], "--get", "key 1") == "1\n"
        shutil.rmtree(data / "disks")
        (data / "disks").mkdir()


@pytest.mark.long
def test_a_restored_cell_can_be_moved(left: tuple[Cell, Path], capsys: Capture, tmp_path: Path) -> None:
    """Its directories are named as before, and symbolic links stay."""
    cell, backup = left
    data = copied(cell, tmp_path / "one")
    text = (data / "cell.toml").read_text().replace('"disks/r3"', "'disks/r3'  # slow")
    (tmp_path / "real.toml").write_text(text)
    (data / "cell.toml").unlink()
    (data / "cell.toml").symlink_to("../real.toml")
    (data / "disks" / "r2").rename(tmp_path / "far")
    (data / "disks" / "r2").symlink_to(tmp_path / "far")
    asked(capsys, "restore", backup, "--data", data, "--discard-newer")
    assert (data / "cell.toml").is_symlink()
    assert '"disks/r3.2"  # slow' in (data / "cell.toml").read_text()
    data = data.rename(tmp_path / "other")
    assert places(data) == [data / "disks" / "r1.2", tmp_path / "far.2", data / "disks" / "r3.2"]
    assert sorted(path.name for path in data.iterdir()) == ["cell.toml", "disks", "secret"]
    assert not (tmp_path / "far").exists() and not (data / "disks" / "r2").is_symlink()


def test_a_copy_of_an_interrupted_restore(left: tuple[Cell, Path], tmp_path: Path) -> None:
    """It leaves directories elsewhere alone: the first cell may use them."""
    data = copied(left[0], tmp_path / "copy")
    for name in (tmp_path / "r1.2", data / "disks" / "r2.2"):
        name.mkdir()
    text = (data / "cell.toml").read_text().replace("disks/r1", str(tmp_path / "r1.2")).replace("r2\"", "r2.2\"")
    (data / "cell.toml.restored").write_text(text.replace('name = "r2.2"', 'name = "r2"'))
    open_cell(data, None, None, None)
    assert (tmp_path / "r1.2").exists() and not (data / "disks" / "r2.2").exists()
    assert all(place.exists() for place in places(data)) and not (data / "cell.toml.restored").exists()


def test_a_backup_of_a_diverged_log(left: tuple[Cell, Path], capsys: Capture, tmp_path: Path) -> None:
    """It may have more instances than the cell, and lack its writes all the same."""
    cell, backup = left
    data, later = copied(cell, tmp_path / "all"), tmp_path / "later"
    asked(capsys, "replay", places(data)[0], "--save", later)
    asked(capsys, "restore", backup, "--data", data, "--discard-newer")
    assert "may have writes that it lacks" in asked(capsys, "restore", later, "--data", data, code=1)
    asked(capsys, "restore", later, "--data", data, "--discard-newer")
    assert asked(capsys, "replay", places(data)[0], "--get", "key 1") == "later\n"


@pytest.mark.long(but=2)
@pytest.mark.parametrize("step", ["link", "fsync", "rename"])
@pytest.mark.parametrize("passes", [0, 1, 4])
def test_an_interrupted_restore_of_a_new_cell(
    left: tuple[Cell, Path], capsys: Capture, tmp_path: Path, step: str, passes: int
) -> None:
    data = tmp_path / "new"
    assert interrupted([(os, step)], passes, True, "restore", left[1], "--data", data) in (0, 9)
    if not (data / "cell.toml").exists():
        asked(capsys, "restore", left[1], "--data", data)
    assert asked(capsys, "replay", places(data)[0], "--get", "key 1") == "1\n"
