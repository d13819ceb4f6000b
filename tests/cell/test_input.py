"""Each command reads addresses, durations and files in the same way, and takes no input for what it only resembles."""

import inspect
import io
import socket
from contextlib import ExitStack

import pytest
from tests.cell.test_tools import asked
from tests.cli.test_import_files import read
from tests.redis_server.witness import redis_server
from tests.server.test_config import GOOD, load

from fastpaxos_live.cli.application import application
from fastpaxos_live.config.cell import load_config
from fastpaxos_live.config.secret import read_secret
from fastpaxos_live.disk.snapshots import Entry
from fastpaxos_live.ops.local.cell import add_secret
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, connect, wait_until
from fastpaxos_live.text import InputError, parse_duration

# The arguments of each command that takes a cell's address, with None in its place.
ASKING = {
    "status": [None], "snapshot": [None], "backup": [None, "copy"], "export": [None], "import": ["keys", None],
    "profile": [None, "--seconds", "100ms"], "upgrade": ["status", None], "doctor": [None],
    "member": ["list", None], "cluster": ["add", None, "--dry-run", "--yes"], "deletions": [None],
    "undo": [None, "--before", "1ms", "--dry-run"], "config": ["get", None],
}  # fmt: skip


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("cell"), 1, lease=LONG_LEASE) as cell:
        cell.client(cell.wait_ready()).set("for undo", 1)
        yield cell


def test_no_command_with_an_address_is_forgotten():
    commands = application([]).registered_commands
    found = {each.name for each in commands if "address" in inspect.signature(each.callback).parameters}
    assert found | {"export"} == ASKING.keys() | {"serve", "archive", "proxy"}  # which have tests of their own


@pytest.mark.long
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


def test_lists_and_urls_of_a_replica_that_joins(running, capsys, tmp_path):
    """It takes the name of a member, so it reaches the cell, and is refused without a change."""

    def given(address, code, own=f"{HOST}:1"):
        words = ["--name", "r1", "--data", tmp_path / "data", "--join", address, "--address", own]
        return asked(capsys, "serve", *words, code=code)

    with socket.socket() as held:
        held.bind((HOST, 0))
        said = given(f"redis://{HOST}:{held.getsockname()[1]}, {HOST}:{running.ports[1]}/0", 1)
    assert f"r1 is a member already, at {HOST}:{running.ports[1]}" in said
    said = given(f"valkey://:hu?sh@{HOST}:{running.ports[1]}", 2)
    assert "without a user or a password" in said and "hu?" not in said
    said = given(f"{HOST}:{running.ports[1]}", 2, own=f"valkey://:hu?sh@{HOST}:1")
    assert "--address" in said and "hu?" not in said


def test_lists_and_urls_of_the_archiver(running, capsys, tmp_path):
    """Its directory is below a file, so it reaches the cell, and then ends."""
    (tmp_path / "file").touch()
    with socket.socket() as held:
        held.bind((HOST, 0))
        address = f"redis://{HOST}:{held.getsockname()[1]}, {HOST}:{running.ports[1]}/0"
        assert "Not a directory" in asked(capsys, "archive", address, tmp_path / "file/archive", code=1)
    said = asked(capsys, "archive", f"valkey://:hu?sh@{HOST}:{running.ports[1]}", tmp_path / "archive", code=2)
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


@pytest.mark.parametrize("key", ["FPLN-1", "FPLS"])
def test_a_key_may_begin_like_a_backup(tmp_path, key):
    assert read(tmp_path, f'{{"key":"{key}","value":"1"}}') == ([Entry(key.encode(), b"1", 0)], {})


def test_a_condition_in_a_typed_request_is_not_taken_for_true(tmp_path):
    assert read(tmp_path, "SET a 1\nSET a 2 IFEQ 7\n") == ([Entry(b"a", b"1", 0)], {})


def test_months_are_not_taken_for_minutes():
    with pytest.raises(InputError, match="minutes or months"):
        parse_duration("6M")
    assert [parse_duration(text) for text in ("6m", "6 MIN", "1H6M", "6MS")] == [360, 360, 3960, 0.006]


def test_a_directory_with_a_dollar_sign_exists_on_one_machine_only(tmp_path, monkeypatch):
    monkeypatch.delenv("DISK", raising=False)
    text = GOOD.replace('"one"', '"$DISK/r1"').replace("/data/two", "$DISK/r2")
    with pytest.raises(InputError, match="is not set"):
        load(tmp_path, text)
    (tmp_path / "$DISK/r2").mkdir(parents=True)
    assert [replica.data for replica in load(tmp_path, text).replicas] == [tmp_path / "$DISK/r1", tmp_path / "$DISK/r2"]


@pytest.mark.long
def test_a_file_may_be_called_like_standard_input(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO()))
    (tmp_path / "cell").mkdir()
    with Cell(tmp_path / "cell", 1, lease=LONG_LEASE) as cell:
        cell.wait_ready()
        cell.client(1).set("a", "1")
        assert "1 keys" in asked(capsys, "backup", f"{HOST}:{cell.ports[1]}", "./-")
    for words in (["export"], ["verify"], ["inspect", "snapshot"], ["import", "--dry-run"], ["restore", "--data", "d"]):
        assert asked(capsys, *words, "./-")
    (tmp_path / "-").unlink()
    assert "1 keys" in asked(capsys, "replay", "d/r1", "--save", "-")


@pytest.mark.long
def test_another_server_at_the_address_of_a_master(tmp_path, capsys):
    """That happens if a tunnel leads to one node of a cluster."""
    with ExitStack() as stack:
        def start(name, *more):
            with socket.create_server((HOST, 0)) as probe:
                bus = str(probe.getsockname()[1])
            settings = ["--cluster-enabled", "yes", "--cluster-config-file", name, "--cluster-port", bus, *more]
            return stack.enter_context(redis_server(tmp_path, *settings)), bus

        (other, _), (first, _) = start("other"), start("first")
        second, bus = start("second", "--cluster-announce-port", str(other))
        node = connect(first, protocol=2)
        node.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 8191)
        connect(second).execute_command("CLUSTER", "ADDSLOTSRANGE", 8192, 16383)
        node.execute_command("CLUSTER", "MEET", HOST, second, bus)
        wait_until(lambda: b"cluster_state:ok" in node.execute_command("CLUSTER", "INFO"), "the cluster is whole")
        wait_until(lambda: f":{other}@".encode() in node.execute_command("CLUSTER", "NODES"), "the address is known")
        assert "another server" in asked(capsys, "import", f"redis://{HOST}:{first}", "--dry-run", code=1)
