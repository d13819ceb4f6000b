"""Slips of an operator: each works, or gets a message that names its cause."""

from pathlib import Path

import pytest

from fastpaxos_live.cli.application import run
from fastpaxos_live.server.config import load_config

Capture = pytest.CaptureFixture[str]


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def test_the_fsync_policy_of_redis() -> None:
    assert run(["init", "--out", "cell", "a=localhost", "--fsync", "everysec"]) == 0
    assert str(load_config("cell/cell.toml").fsync) == "interval:1000"


def test_the_directory_stands_for_its_file(capsys: Capture) -> None:
    assert run(["init", "--out", "cell", "a=localhost"]) == 0
    assert run(["serve", "--config", "cell", "--name", "b"]) == 2
    assert "cell/cell.toml: no replica is called 'b'" in capsys.readouterr().err


@pytest.mark.parametrize("table", ["", "[limits]\n"])
def test_a_setting_of_redis_names_ours(table: str) -> None:
    assert run(["init", "--out", "cell", "a=localhost"]) == 0
    with open("cell/cell.toml", "a") as file:
        file.write(f'{table}maxmemory = "1gb"\n')
    with pytest.raises(ValueError, match=r"Redis's `maxmemory` is `memory_bytes_max` in `\[limits\]`"):
        load_config("cell/cell.toml")


def test_import_with_its_arguments_swapped(capsys: Capture) -> None:
    Path("keys.json").write_text("{}")
    assert run(["import", "127.0.0.1:23001", "keys.json"]) == 2
    assert "the source comes first" in capsys.readouterr().err


def test_each_machine_gets_only_its_own_key(capsys: Capture) -> None:
    assert run(["init", "--out", "cell", "--tls", "a=db1", "b=db2", "c=db3"]) == 0
    out, own = capsys.readouterr().out, Path("cell/machines/b")
    names = sorted(str(path.relative_to(own)) for path in own.rglob("*") if path.is_file())
    assert names == ["cell.toml", "password", "secret", "tls/ca.crt", "tls/replica-b.crt", "tls/replica-b.key"]
    for name in names:
        copy, original = own / name, Path("cell", name)
        assert (copy.read_bytes(), copy.stat().st_mode) == (original.read_bytes(), original.stat().st_mode)
    assert "scp -rp cell/machines/b db2:\n" in out and "--config b/cell.toml --name b --new" in out
    assert "Copy the directory cell" not in out and Path("cell/tls/ca.key").exists()
