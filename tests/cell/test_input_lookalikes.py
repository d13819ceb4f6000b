"""Input that looks like something else, and must not be taken for it."""

import io
import socket
from contextlib import ExitStack

import pytest
from tests.cell.test_tools import asked
from tests.cli.test_import_files import read
from tests.compat.redis_server.witness import redis_server
from tests.server.test_config import GOOD, load

from fastpaxos_live.disk.snapshots import Entry
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, connect, wait_until
from fastpaxos_live.text import InputError, parse_duration


@pytest.mark.parametrize("key", ["FPLN-1", "FPLS"])
def test_a_key_may_begin_like_a_backup(tmp_path, key):
    assert read(tmp_path, f'{{"key":"{key}","value":"1"}}') == ([Entry(key.encode(), b"1", 0)], {})


def test_a_condition_in_a_typed_request_is_not_taken_for_true(tmp_path):
    with pytest.raises(InputError, match="request 2: 'SET': unknown option 'ifeq'"):
        read(tmp_path, "SET a 1\nSET a 2 IFEQ 7\n")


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
