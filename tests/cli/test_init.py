"""`init`: what it writes and says, and what it refuses."""

import errno
import json
import os
import stat
from pathlib import Path

import pytest

from fastpaxos_live.cli.application import run
from fastpaxos_live.config.cell import CellConfig, ConfigError, load_config
from fastpaxos_live.config.secret import cell_secret, make_secret


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def init(*arguments: str) -> CellConfig:
    assert run(["init", "--out", "cell", *arguments]) == 0
    return load_config("cell/cell.toml")


def files() -> dict[str, bytes]:
    return {str(path): path.read_bytes() if path.is_file() else b"" for path in Path().rglob("*")}


def test_three_machines(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    cell = init("a=db1", "b=db2", "c=10.0.0.3:6379")
    assert [each.text() for each in cell.replicas] == [
        "a db1:7001 db1:8001 db1:9001", "b db2:7001 db2:8001 db2:9001", "c 10.0.0.3:6379 10.0.0.3:7379 10.0.0.3:8379"]
    assert (cell.bootstrap, cell.insecure, cell.replica("b").data) == ("all", False, tmp_path / "cell/data-b")
    assert sorted(files()) == ["cell", "cell/cell.toml", "cell/password", "cell/secret"]
    assert {stat.S_IMODE(os.stat(f"cell/{name}").st_mode) for name in ("secret", "password")} == {0o600}
    out, err = capsys.readouterr()
    assert "fastpaxos-live serve --config cell/cell.toml --name b --new   # on db2\n" in out
    assert "`fastpaxos-live status --config cell/cell.toml`" in out and "nothing is encrypted" in err
    secret, password = (Path(f"cell/{name}").read_text().strip() for name in ("secret", "password"))
    assert secret != password and secret not in out + err and password not in out + err


def test_without_a_password_it_is_insecure(capsys: pytest.CaptureFixture[str]) -> None:
    cell = init("a=db1", "--no-password")
    assert cell.insecure and cell.password_file is None and "cell/password" not in files()
    assert "insecure = true" in capsys.readouterr().err


def test_one_machine_stays_on_loopback(capsys: pytest.CaptureFixture[str]) -> None:
    cell = init("a=localhost", "b=127.0.0.1:7001", "c=::1")
    assert [each.client.port for each in cell.replicas] == [7002, 7001, 7003]
    assert not cell.insecure
    assert capsys.readouterr().err == ""


def test_options_and_json(capsys: pytest.CaptureFixture[str]) -> None:
    cell = init(
        "a=h", "b=h", "c=i", "d=j:80", "--cell", "prod", "--id", "0x1F", "--data", "/srv/kv/", "--fsync", "interval:1s",
        "--listen", "*", "--json")
    said = json.loads(capsys.readouterr().out)
    assert (cell.name, cell.id, str(cell.fsync)) == ("prod", 31, "interval:1000")
    assert cell.replica("c").listen["peer"] == (("*", 8001),)
    assert [each["data"] for each in said["replicas"]] == ["/srv/kv/a", "/srv/kv/b", "/srv/kv", "/srv/kv"]
    assert said["replicas"][0]["command"][1:] == ["serve", "--config", "cell/cell.toml", "--name", "a", "--new"]
    assert (int(said["id"], 16), said["failures_tolerated"]) == (31, 1)
    _, even, privileged = said["warnings"]
    assert even.startswith("4 replicas tolerate no more failures than 3")
    assert "port 80" in privileged


@pytest.mark.parametrize("typed", [
    ["a=DB1,", "b=[FD00::2]:7001,"], ["a=db1,b=fd00:0::2"], ["a", "=", "db1:7001", "b=[fd00::2]"],
    ["a=redis://db1:7001/ \r\n b=redis://[fd00::2]:7001"],
])  # fmt: skip
def test_the_list_as_people_type_it(typed: list[str]) -> None:
    assert [f"{each.name}={each.client}" for each in init(*typed).replicas] == ["a=db1:7001", "b=[fd00::2]:7001"]


@pytest.mark.parametrize(("typed", "cause"), [
    ("db1 db2", "expected NAME=HOST[:PORT]"),
    ("a=", "expected NAME=HOST[:PORT]"),
    ("a= b=h", "is not an address"),
    (",", "1 to 9 replicas"),
    (" ".join(f"r{n}=h" for n in range(10)), "not 10"),
    ("a=h a=i", "two replicas are called 'a'"),
    ("a/b=h", "a replica's name"),
    ("..=h", "a replica's name"),
    ("a=h:7001 b=H:7001", "h:7001 would be the client port of 'a' and the client port of 'b'"),
    ("a=localhost:7001 b=127.0.0.1:8001", "the peer port of 'a' and the client port of 'b'"),
    ("a=h:63536", "at most 63535"),
    ("a=h:65536", "ports are 1 to 65535"),
    ("a=h:", "expected host:port"),
    ("a=7001", "a host before the port"),
    ("a=0.0.0.0", "wildcard"),
    ("a=[::]:7001", "wildcard"),
    ("a=10.0.1", "four numbers"),
    ("a=10.0.0.1/24", "expected a host name"),
    ("a=fd00::1:7001", "write [fd00::1]:7001"),
    ("a=http://h:2380", "without `http://`"),
    ("a=redis://u:hunter2@h", "without a user or a password"),
    ("a=h\x1b[2J", "\\x1b"),
    ("a=localhost b=db2", "b can't reach"),
    ("a=h --cell a/b", "--cell"),
    ("a=h --id 0", "--id"),
    (f"a=h --id {'5e' * 32}", "--id: expected"),  # the secret, which is not shown
    ("a=h --data .", "--data"),
    ("a=h --fsync often", "expected always"),
    ("a=h --listen h:1", "--listen: expected no port"),
])  # fmt: skip
def test_a_refusal_names_the_cause_and_writes_nothing(
    typed: str, cause: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["init", "--out", "cell", *typed.split(" ")]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert cause in line
    assert "hunter2" not in line
    assert files() == {}


def test_it_never_overwrites(capsys: pytest.CaptureFixture[str]) -> None:
    Path("cell").mkdir()
    make_secret(Path("cell/secret"))
    secret = files()["cell/secret"]
    init("a=h")
    before = files()
    assert before["cell/secret"] == secret
    assert "was there already" in capsys.readouterr().err
    for out in ("cell", "cell/cell.toml"):
        assert run(["init", "--out", out, "b=i"]) == 1
        assert files() == before


@pytest.mark.parametrize("failing", range(7))
def test_a_failure_of_the_disk_leaves_nothing(failing: int, monkeypatch: pytest.MonkeyPatch) -> None:
    calls = iter(range(100))

    def fsync(descriptor: int) -> None:
        if next(calls) == failing:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "fsync", fsync)
    assert run(["init", "--out", "cell", "a=h"]) != 0
    assert files() == {}


def test_a_machine_without_the_secret_invents_none() -> None:
    cell = init("a=h", "b=i", "c=j")
    os.unlink("cell/secret")
    with pytest.raises(ConfigError, match="is missing: copy it"):
        cell_secret(cell, new=True)
    assert not os.path.exists("cell/secret")


def test_up_says_how_to_start_it(capsys: pytest.CaptureFixture[str]) -> None:
    init("a=localhost")
    before = files()
    assert run(["up", "--data", "cell"]) == 1
    assert "serve --config cell/cell.toml --name NAME --new" in capsys.readouterr().err
    assert files() == before
