"""Each command reads addresses, durations and the cell's files in the same way."""

import inspect
import socket

import pytest
from tests.cell.test_tools import asked

from fastpaxos_live.cli.application import application
from fastpaxos_live.cli.local import add_secret
from fastpaxos_live.server.access.secret import read_secret
from fastpaxos_live.server.config import load_config
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell

# The arguments of each command that takes a cell's address, with None in its place.
ASKING = {
    "status": [None], "snapshot": [None], "backup": [None, "copy"], "export": [None], "import": ["keys", None],
    "profile": [None, "--seconds", "100ms"],
}  # fmt: skip


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("cell"), 1, lease=LONG_LEASE) as cell:
        cell.wait_ready()
        yield cell


def test_no_command_with_an_address_is_forgotten():
    commands = application([]).registered_commands
    found = {each.name for each in commands if "address" in inspect.signature(each.callback).parameters}
    assert found | {"export"} == ASKING.keys()


@pytest.mark.sample(2)
@pytest.mark.parametrize("command", ASKING)
def test_lists_and_urls(running, command, capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "keys").write_text("key,value\na,1\n")

    def given(address, code=0):
        return asked(capsys, command, *(word or address for word in ASKING[command]), code=code)

    with socket.socket() as held:
        held.bind((HOST, 0))
        given(f"redis://{HOST}:{held.getsockname()[1]}, {HOST}:{running.ports[1]}/0")
    said = given(f"valkey://:hu?sh@{HOST}:{running.ports[1]}", code=1 if command == "export" else 2)
    assert "without a user or a password" in said and "hu?" not in said


def test_commands_that_rewrite_a_configuration_read_it_as_serve_does(running, capsys, tmp_path):
    asked(capsys, "backup", f"{HOST}:{running.ports[1]}", tmp_path / "copy")
    restore = ["restore", tmp_path / "copy", "--data", tmp_path / "cell", "--replicas", 1, "--discard-newer"]
    asked(capsys, *restore)
    config, secret = tmp_path / "cell/cell.toml", tmp_path / "cell/secret"
    digits = read_secret(secret)
    secret.write_text(secret.read_text(), "utf-16", newline="\r\n")
    lines = [line for line in config.read_text().splitlines() if not line.startswith("secret")]
    config.write_text("\n".join(lines), "utf-16", newline="\r\n")
    assert read_secret(add_secret(load_config(config)).secret) == digits
    config.write_text(config.read_text(), "utf-8-sig", newline="\r\n")
    asked(capsys, *restore)
    assert load_config(config).replicas[0].data.is_dir()
