"""`import`, `backup` and `export` with servers that can't show all keys, with passwords, lists and pipes."""

import gzip
import io
import json
import os
import socket
import sys
from contextlib import ExitStack, suppress

import pytest
import redis
from tests.cell.test_tools import asked
from tests.redis_server.witness import redis_server

from fastpaxos_live.cli.application import COMMANDS, application, run
from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.migrate.read import server
from fastpaxos_live.ops.migrate.read.tally import Tally
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, connect, wait_until
from fastpaxos_live.text import parse_url


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("cell"), 1, lease=LONG_LEASE) as cell:
        cell.wait_ready()
        yield cell


@pytest.fixture
def port(running):
    running.client(1).flushall()
    running.client(1).function_flush()
    return running.ports[1]


@pytest.fixture
def client(running):
    running.client(1).flushall()
    return running.client(1)


@pytest.fixture
def address(running):
    return f"{HOST}:{running.ports[1]}"


@pytest.fixture
def closed():
    """Yield a port at which nothing listens."""
    with socket.socket() as held:
        held.bind((HOST, 0))
        yield held.getsockname()[1]


def give(monkeypatch, data):
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(data)))


@pytest.mark.long
def test_keys_of_the_cell_stay(client, address, capsys, monkeypatch):
    client.mset({"a": "old", "b": "old"})
    give(monkeypatch, b'{"key": "b", "value": "1"}\n{"key": "a", "value": "1", "expires_ms": 1900000000}')
    assert "line 2" in asked(capsys, "import", "-", address, code=1)
    give(monkeypatch, b'{"key": "a", "value": "1", "expires_ms": 1500000000000}')
    said = asked(capsys, "import", "-", address, "--strict")
    assert said == "0 keys were written\nleft out, deadline has passed: 1\n"
    give(monkeypatch, b"FLUSHALL\nDEL a\nINCR c\nARSET b 0 x\n")
    assert "1 keys were left out" in asked(capsys, "import", "-", address, "--strict", code=1)
    assert client.mget("a", "b", "c") == [b"old", b"old", b"1"]


def test_a_dry_run_writes_nothing(client, address, capsys, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)  # the checkout may have the cell of `make run`
    for more in ([], [address]):
        give(monkeypatch, b"key,value\na,1\n")
        said = json.loads(asked(capsys, "import", "-", *more, "--dry-run", "--json"))
        assert (said["written"], said["would_write"], said["left_out"]) == (0, 1, {})
    assert client.dbsize() == 0
    assert "--dry-run" in asked(capsys, "import", "-", code=2)


def test_a_backup_through_pipes(client, address, closed, capsysbinary, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    client.set("a", "1")
    assert run(["backup", f"redis://{HOST}:{closed},{address}", "-", "--limit", "50MB/s"]) == 0
    backup, said = capsysbinary.readouterr()
    assert b"1 keys" in said and os.listdir() == []
    give(monkeypatch, gzip.compress(backup))
    assert asked(capsysbinary, "export", "-") == b'{"key": "a", "value": "1"}\n'
    client.flushall()
    give(monkeypatch, backup)
    asked(capsysbinary, "import", "-", f"{HOST}:{closed}, redis://{address}/0")
    assert client.get("a") == b"1"
    assert b"1 keys" in asked(capsysbinary, "import", address, "--dry-run"), "a cell is a source, too"


@pytest.mark.parametrize("pack", [bytes, gzip.compress])
def test_joined_backups_are_refused(client, address, capsys, tmp_path, pack):
    for key in "a", "b":
        client.set(key, 1)
        asked(capsys, "backup", address, str(tmp_path / key))
        client.delete(key)
    (joined := tmp_path / "joined").write_bytes(b"".join(pack((tmp_path / key).read_bytes()) for key in "ab"))
    assert "other bytes after its end" in asked(capsys, "import", str(joined), address, code=1)
    assert not client.exists("a", "b")


@pytest.mark.parametrize("format", ["json", "resp"])
def test_an_export_does_not_control_the_terminal(client, address, capsys, monkeypatch, format):
    client.set("\x1b[2J", "\x9b2J\r\x07")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    shown = asked(capsys, "export", address, "--format", format)
    assert shown.count("2J") == 2 and shown.replace("\n", "").isprintable()
    assert "a backup is binary" in asked(capsys, "backup", address, "-", code=1)


def test_passwords(client, address, capsys, monkeypatch, tmp_path):
    password = "hu?sh/ @#hush"
    (tmp_path / "password").write_text(f"{password}\r\n", "utf-8-sig")
    with redis_server(tmp_path) as port:
        source, url = connect(port), f"valkey://{HOST}:{port}"
        source.set("a", "1")
        monkeypatch.setenv("REDISCLI_AUTH", password)
        assert "1 keys" in asked(capsys, "import", url, address), "this server wants no password"
        source.config_set("requirepass", password)
        assert "1 keys" in asked(capsys, "import", url, address)
        monkeypatch.delenv("REDISCLI_AUTH")
        assert "--password-file" in asked(capsys, "import", url, address, code=1)
        assert "1 keys" in asked(capsys, "import", url, address, "--password-file", tmp_path / "password")
        assert "1 keys" in asked(capsys, "import", f"valkey://:{password}@{HOST}:{port}", address)
        for scheme in ("valkey://", "redis://me", "redis:/", "http://", ""):
            wrong = f"{scheme}:{password}!@{HOST}:{port}"
            for words in (["import", wrong, address], ["export", wrong], ["backup", wrong, "f"], [wrong]):
                assert run(words) != 0
                assert "hu" not in "".join(capsys.readouterr())


@pytest.mark.parametrize("keeps_keys", [True, False])
def test_a_server_that_is_restarted_meanwhile(tmp_path, keeps_keys):
    with redis_server(tmp_path) as port:
        connect(port).execute_command("DEBUG", "POPULATE", 2000)
        if keeps_keys:
            connect(port).save()
        entries = server.entries(parse_url(f"redis://{HOST}:{port}"), Tally(100))
        next(entries)
    with redis_server(tmp_path, port=port), pytest.raises(CommandFailed, match="restarted"):
        list(entries)


def test_a_replica_that_never_had_the_keys(capsys, closed, tmp_path):
    with redis_server(tmp_path, "--replicaof", HOST, str(closed)) as port:
        assert "no link to its master" in asked(capsys, "import", f"redis://{HOST}:{port}", "--dry-run", code=1)


def is_whole(node):
    return b"cluster_state:ok" in node.execute_command("CLUSTER", "INFO")


@pytest.mark.long
def test_all_masters_of_a_cluster(client, address, capsys, tmp_path):
    with ExitStack() as stack:
        ports, buses = [], []
        for name in "ab":
            with socket.create_server((HOST, 0)) as probe:
                buses.append(str(probe.getsockname()[1]))
            settings = ["--cluster-enabled", "yes", "--cluster-config-file", name, "--cluster-port", buses[-1]]
            ports.append(stack.enter_context(redis_server(tmp_path, *settings)))
        first, second = nodes = [connect(port, protocol=2) for port in ports]
        url = f"redis://{HOST}:{ports[0]}"
        first.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 8191)
        second.execute_command("CLUSTER", "ADDSLOTSRANGE", 8192, 16383)
        assert "only 8192 of" in asked(capsys, "import", url, address, code=1)
        first.execute_command("CLUSTER", "MEET", HOST, ports[1], buses[1])
        wait_until(lambda: all(map(is_whole, nodes)), "the cluster is whole")
        for node in nodes:
            for number in range(20):
                with suppress(redis.ResponseError):  # MOVED
                    node.set(number, "v")
        assert "20 keys" in asked(capsys, "import", url, address)
        assert client.dbsize() == 20
        assert asked(capsys, "compare", url, address) == "A has 20 keys, and B has 20\nno difference\n"
        assert f"{first.dbsize()} keys" in asked(capsys, "import", url, "--dry-run", "--one-node")
        for number, node in enumerate(nodes):
            node.function_load(f"#!lua name=split\nredis.register_function('f', function() return {number} end)")
        assert "left out, the library split" in asked(capsys, "import", url, address, "--allow-partial")
        assert "split: the cluster's masters have different" in asked(capsys, "compare", url, address, code=1)
        second.execute_command("CLUSTER", "SETSLOT", 9000, "MIGRATING", first.execute_command("CLUSTER", "MYID"))
        assert "moving a slot" in asked(capsys, "import", url, address, code=1)


def test_help(capsys):
    listed = asked(capsys, "-h")
    for command in application([]).registered_commands:
        assert f"\n  {command.name} " in listed
    for name in COMMANDS:
        assert asked(capsys, name, "-h") == asked(capsys, name, "--help")


def test_collections_return_from_an_export(client, address, capsys, tmp_path):
    lines = ["HSET h f 1", "RPUSH l b a", "SADD s a", "ZADD z 0.1 a", *(f"XADD x {i} f v" for i in range(1, 9))]
    lines += ["XGROUP CREATE x g 0", "XREADGROUP GROUP g c COUNT 5 STREAMS x >", "XTRIM x MAXLEN 6", "XADD x 9 f v"]
    client.flushall()
    for line in lines:
        client.execute_command(*line.split())
    before = {key: client.dump(key) for key in client.keys()}
    (tmp_path / "keys.json").write_text(asked(capsys, "export", address))
    client.flushall()
    asked(capsys, "import", str(tmp_path / "keys.json"), address)
    assert {key: client.dump(key) for key in client.keys()} == before and len(before) == 5
