"""A replica joins a cell with TLS by the commands that are printed, and errors say what to give."""

import json
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from fastpaxos_live.cli.application import run
from fastpaxos_live.config.environment import with_options
from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.members.join import Join
from fastpaxos_live.ops.setup import authority
from fastpaxos_live.testing import HOST, LONG_LEASE, PROGRAM, Cell, free_ports, wait_until

Capture = pytest.CaptureFixture[str]
OTHER = "127.0.0.2"


@pytest.fixture(scope="module")
def cell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cell]:
    with Cell(tmp_path_factory.mktemp("cell"), replicas=1, lease=LONG_LEASE, password="pw", tls=True) as cell:
        (cell.directory / "password").touch(0o600)
        (cell.directory / "password").write_text("pw\n")
        yield cell


def access(cell: Cell) -> list[str]:
    return ["--tls-dir", str(cell.directory / "tls"), "--password-file", str(cell.directory / "password")]


def quoted_in(text: str, word: str) -> list[str]:
    return shlex.split(next(each for each in re.findall("`(.*?)`", text) if word in each))


def as_a_shell_would(words: list[str]) -> int:
    at = words.index("fastpaxos-live")
    with pytest.MonkeyPatch.context() as patch:
        for word in words[:at]:
            patch.setenv(*word.split("=", 1))
        return run(words[at + 1 :])


@contextmanager
def serving(words: list[str], log: Path) -> Iterator[None]:
    with log.open("w") as file, subprocess.Popen([*PROGRAM, *words], stderr=file) as process:
        try:
            yield
        finally:
            process.kill()


@pytest.mark.long
def test_the_printed_commands_work(cell: Cell, tmp_path: Path, capsys: Capture) -> None:
    address, (port,) = cell.addresses(), free_ports(1, (0, 1000, 2000))
    assert run(["member", "add", address, f"r2={HOST}:{port}", "--learner", *access(cell)]) == 0
    said = capsys.readouterr().out
    given = {"CA_DIR": cell.directory / "tls", "DIR": cell.directory / "tls", "DIRECTORY": tmp_path / "data"}
    assert as_a_shell_would([str(given.get(word, word)) for word in quoted_in(said, " cert ")]) == 0
    serve = [str(given.get(word, word)) for word in quoted_in(said, " serve ")]
    assert "--tls-dir" in serve
    for name in ("secret", "password"):
        serve[serve.index(f"--{name}-file") + 1] = str(cell.directory / name)
    with serving(serve[1:], log := tmp_path / "log"):
        wait_until(lambda: "has caught up" in log.read_text(), "the learner")
        assert as_a_shell_would([*quoted_in(log.read_text(), " promote "), "--force", "--dry-run"]) == 0
        assert as_a_shell_would(quoted_in(said, " status ")) == 0
    assert run(["member", "remove", address, "r2", *access(cell)]) == 0


def joining(cell: Cell, data: Path, address: str | None = None, tls_dir: Path | None = None, **environ: str) -> Join:
    files = {"secret": cell.directory / "secret", "requirepass_file": cell.directory / "password"}
    options = with_options(files | {"data": data, "tls_dir": tls_dir}, environ)
    return Join(cell.addresses(), "r3", None, address, options)


def test_errors_name_the_option(cell: Cell, tmp_path: Path) -> None:
    shutil.copy(ca := cell.directory / "tls/ca.crt", tmp_path)
    for join in (
        joining(cell, tmp_path / "data"), joining(cell, tmp_path / "data", FASTPAXOS_CA_FILE=str(ca)),
        joining(cell, tmp_path / "data", tls_dir=tmp_path),
    ):
        with pytest.raises((CommandFailed, ValueError), match="--tls-dir"):
            join.settings()


def test_it_joins_by_a_host_of_its_certificate(
    cell: Cell, tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(authority, "LOCAL_HOSTS", ())  # loopback stands for the address that the certificate lacks
    monkeypatch.setattr("fastpaxos_live.ops.members.join.PORT", free_ports(1, (0, 1000, 2000))[0])
    shutil.copy(cell.directory / "tls/ca.crt", tmp_path)
    authority.for_replica(authority.read_authority(cell.directory / "tls"), "r3", [OTHER]).save(tmp_path, "replica-r3")
    with pytest.raises(CommandFailed, match=f"lacks the host {HOST}.*the cell is unchanged"):
        joining(cell, tmp_path / "data", HOST, tmp_path).settings()
    config, _ = joining(cell, tmp_path / "data", None, tmp_path).settings()
    assert config.replica("r3").client.host == OTHER
    assert run(["member", "remove", cell.addresses(), "r3", *access(cell)]) == 0


@pytest.mark.long
def test_status_gives_the_error_of_each_member(
    tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(authority, "LOCAL_HOSTS", ())
    cell, files = Cell(tmp_path, lease=LONG_LEASE, tls=True), tmp_path / "tls"
    monkeypatch.setenv("FASTPAXOS_CA_FILE", str(files / "ca.crt"))
    with cell:
        cell.wait_counting()
        name = f"r{next(i for i in cell.ids if i != cell.master())}"
        authority.for_replica(authority.read_authority(files), name, [OTHER]).save(files, f"replica-{name}")
        wait_until(lambda: "certificates reloaded" in (tmp_path / f"{name}.log").read_text(), "the new certificate")
        assert run(["status", cell.addresses(), "--json"]) == 0
    said = json.loads(capsys.readouterr().out)
    assert any(each.startswith(name) and "TLS: invalid certificate" in each for each in said["problems"])
    assert any(f"still hears {name}" in each for each in said["hints"])
