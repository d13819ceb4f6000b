"""The file with the cell's secret: its valid contents, its permissions, and how it is made."""

import os
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from threading import Barrier
from types import SimpleNamespace

import pytest
import redis
from structlog.testing import capture_logs

from fastpaxos_live.config.cell import CellConfig, ConfigError, parse_config
from fastpaxos_live.config.fsync import FsyncPolicy
from fastpaxos_live.config.secret import cell_secret, is_open_to_others, make_secret, read_secret
from fastpaxos_live.ops.local.cell import config_text
from fastpaxos_live.testing import Cell

TEXT = "00112233445566778899aAbBcCdDeEfF" * 2


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "secret"
    path.write_text(TEXT + "\n")
    path.chmod(0o600)
    return path


def cell_of(path: Path | None) -> CellConfig:
    text = config_text(1, 7001, FsyncPolicy("always"))
    return replace(parse_config(text, Path("/cells/cell.toml")), secret=path)


def refused(path: Path) -> str:
    with pytest.raises(ConfigError) as caught:
        read_secret(path)
    line = str(caught.value)
    assert "\n" not in line and line.startswith(f"[cell] secret: {path}")
    assert TEXT not in line
    return line.removeprefix(f"[cell] secret: {path}")


@pytest.mark.parametrize("end", ["", "\n", "\r\n", " \n\n"])
def test_it_is_read_as_it_was_written(file: Path, end: str) -> None:
    file.write_text(TEXT + end)
    assert read_secret(file) == bytes.fromhex(TEXT)
    file.chmod(0o400)
    assert read_secret(file) == bytes.fromhex(TEXT)


@pytest.mark.parametrize("mode", [0o604, 0o602, 0o601, 0o644, 0o777])
def test_a_file_that_is_open_to_others_is_refused(file: Path, mode: int) -> None:
    file.chmod(mode)
    assert refused(file) == f" is accessible to other users (mode {mode:04o}): chmod 600 {file}"


@pytest.mark.parametrize("mode", [0o440, 0o640, 0o660])
def test_the_group_of_the_replica_may_have_it(file: Path, mode: int) -> None:
    os.chown(file, -1, os.getegid())
    file.chmod(mode)
    assert read_secret(file) == bytes.fromhex(TEXT)


@pytest.mark.parametrize(
    ("mode", "owner", "group", "is_open"),
    [
        (0o440, 0, 2000, False),  # a secret of Kubernetes with fsGroup
        (0o660, 1000, 2000, False),  # a file on its volume
        (0o440, 0, 0, False),  # a credential of systemd, with an ACL
        (0o640, 1000, 50, True),
        (0o444, 0, 2000, True),
    ],
)
def test_the_modes_of_orchestrators(mode: int, owner: int, group: int, is_open: bool) -> None:
    status = os.stat_result((mode, 0, 0, 1, owner, group, 0, 0, 0, 0))
    assert is_open_to_others(status, {1000, 2000}) == is_open


def test_a_mode_that_cannot_be_changed_is_a_warning(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file.chmod(0o444)
    monkeypatch.setattr(os, "fstatvfs", lambda _: SimpleNamespace(f_flag=os.ST_RDONLY))
    with capture_logs() as lines:
        assert read_secret(file) == bytes.fromhex(TEXT)
    assert [(line["log_level"], line["mode"]) for line in lines] == [("warning", "0444")]


@pytest.mark.parametrize(
    "text", ["", "\n", TEXT[:-1], TEXT[:-2], TEXT + "0", TEXT + "00", TEXT + "\nx", TEXT[:-1] + "g", " " + TEXT[1:],
             TEXT[:-1] + "\u0663", TEXT + " " * 2000 + "x", TEXT * 100],
)  # fmt: skip
def test_only_a_whole_secret_will_do(file: Path, text: str) -> None:
    file.write_text(text)
    assert refused(file) == " must hold 64 hexadecimal digits and nothing else"


def test_anything_but_a_file_is_refused(tmp_path: Path) -> None:
    assert refused(tmp_path / "nothing").startswith(" is missing: copy it from another replica's machine")
    (tmp_path / "directory").mkdir(mode=0o700)
    assert refused(tmp_path / "directory") == " is not a file"
    os.mkfifo(tmp_path / "pipe", 0o600)
    assert refused(tmp_path / "pipe") == " is not a file"
    assert refused(tmp_path / "directory/of/none").startswith(" is missing")


def test_it_is_made_once(tmp_path: Path) -> None:
    path = tmp_path / "secret"
    old = os.umask(0)
    try:
        assert make_secret(path)
    finally:
        os.umask(old)
    assert path.stat().st_mode & 0o7777 == 0o600
    first = read_secret(path)
    assert not make_secret(path)
    assert read_secret(path) == first
    assert make_secret(tmp_path / "another") and read_secret(tmp_path / "another") != first
    assert sorted(os.listdir(tmp_path)) == ["another", "secret"]


def test_an_existing_file_is_never_replaced(file: Path) -> None:
    file.write_text("")
    assert not make_secret(file)
    link = file.with_name("link")
    link.symlink_to("nowhere")
    assert not make_secret(link)
    assert os.readlink(link) == "nowhere"


def test_it_cannot_be_made_where_there_is_no_directory(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="No such file or directory"):
        make_secret(tmp_path / "none/secret")


def test_several_replicas_that_make_it_at_once_have_the_same(tmp_path: Path) -> None:
    start = Barrier(4, timeout=60)

    def make_and_read(_: int) -> tuple[bool, bytes]:
        start.wait()
        return make_secret(tmp_path / "secret"), read_secret(tmp_path / "secret")

    with ThreadPoolExecutor(4) as pool:
        found = list(pool.map(make_and_read, range(4)))
    assert sorted(made for made, _ in found) == [False, False, False, True]
    assert len({secret for _, secret in found}) == 1


def test_a_replica_takes_what_the_configuration_names(tmp_path: Path, file: Path) -> None:
    assert cell_secret(cell_of(file), new=False) == cell_secret(cell_of(file), new=True) == bytes.fromhex(TEXT)
    missing = tmp_path / "missing"
    with pytest.raises(ConfigError, match="is missing"):
        cell_secret(cell_of(missing), new=False)
    with capture_logs() as lines:
        made = cell_secret(cell_of(missing), new=True)
    (line,) = lines
    assert "copy this file to every replica's machine" in line["event"] and line["file"] == str(missing)
    assert made is not None and made.hex() not in str(lines)


def test_a_cell_without_a_secret_is_warned_of() -> None:
    with capture_logs() as lines:
        assert cell_secret(cell_of(None), new=True) is None
    (line,) = lines
    assert line["log_level"] == "warning" and "[cell] secret is not set" in line["event"]


def test_a_machine_with_data_of_the_cell_makes_no_secret(tmp_path: Path) -> None:
    cell = parse_config(config_text(3, 7001, FsyncPolicy("always")), tmp_path / "cell.toml")
    (tmp_path / "r2").mkdir()
    (tmp_path / "r2/meta.json").touch()
    with pytest.raises(ConfigError, match="is missing: copy it"):
        cell_secret(cell, new=True)
    assert not (tmp_path / "secret").exists()


def test_a_secret_within_the_name_of_its_file_is_not_shown(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"/secret=\*\*\* is missing"):
        cell_secret(cell_of(tmp_path / f"secret={TEXT}"), new=False)


def test_a_password_needs_a_secret_unless_the_cell_is_insecure() -> None:
    cell = replace(cell_of(None), password=b"sesame")
    with pytest.raises(ConfigError, match="at the peer port, without the password"):
        cell_secret(cell, new=True)
    assert cell_secret(replace(cell, insecure=True), new=True) is None


def test_a_cell_without_a_secret_takes_no_password_at_run_time(tmp_path):
    with Cell(tmp_path, 1, secret=False) as cell:
        client = cell.client(cell.master())
        for rule in (">password", "off"):
            with pytest.raises(redis.ResponseError, match="needs a secret"):
                client.execute_command("ACL", "SETUSER", "default", rule)
        assert client.execute_command("ACL", "SETUSER", "other", "on", ">password")
