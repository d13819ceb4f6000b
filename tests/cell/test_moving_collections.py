"""Collections go from a redis-server through a cell and its files, and back."""

import json
import subprocess
from contextlib import closing

import pytest
from tests.cell import test_import
from tests.cell.test_tools import asked
from tests.kit.payloads import content, filling
from tests.redis_server.witness import redis_server

from fastpaxos_live.cli.application import run
from fastpaxos_live.ops.migrate import compound
from fastpaxos_live.ops.migrate.read import paging, server
from fastpaxos_live.ops.migrate.write import pieces
from fastpaxos_live.ops.migrate.write.target import Target
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, connect

pytestmark = pytest.mark.long

LATE = 4_000_000_000_000
DATABASE = 2

running, port = test_import.running, test_import.port  # fixtures


def asker(port):
    client = connect(port, db=DATABASE, protocol=2)
    client.response_callbacks.clear()
    return client.execute_command


def state(port):
    ask = asker(port)
    return {key: (content(ask, key), round(ask(b"PEXPIRETIME", key), -4)) for key in ask(b"KEYS", b"*")}


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    """Yield the folder and the port of a redis-server, and its state."""
    folder = tmp_path_factory.mktemp("redis")
    with redis_server(folder, "--appendonly", "yes", "--appendfsync", "no") as port:
        ask = asker(port)
        for args in [*filling(300), [b"SET", b"text", b"1"]]:
            ask(*args)
        for key in b"list:many", b"set:short":
            ask(b"PEXPIREAT", key, LATE)
        ask(b"DEBUG", b"LOADAOF")  # Redis 7.0 does not log how many entries a group has read
        ask(b"SAVE")
        yield folder, port, state(port)


@pytest.fixture
def small_pieces(monkeypatch):
    monkeypatch.setattr(compound, "PIECE_BYTES", 2000)
    monkeypatch.setattr(pieces, "PIECE_REQUESTS", 50)


@pytest.mark.parametrize("name", ["", "dump.rdb", "appendonlydir"])
def test_a_whole_redis_moves(source, port, capsys, small_pieces, name):
    folder, there, wanted = source
    asker(port)(b"RPUSH", b"list:many", b"old")
    said = asked(capsys, "import", folder / name if name else f"redis://{HOST}:{there}", f"{HOST}:{port}", "--json")
    assert (json.loads(said)["written"], json.loads(said)["left_out"]) == (len(wanted), {})
    assert state(port) == wanted


def test_back_through_files(source, port, capsysbinary, small_pieces, tmp_path):
    _, there, wanted = source
    address = f"{HOST}:{port}"
    asked(capsysbinary, "import", f"redis://{HOST}:{there}", address)
    asked(capsysbinary, "backup", address, tmp_path / "backup")
    for format in "json", "resp":
        (tmp_path / format).write_bytes(asked(capsysbinary, "export", address, "--format", format))
    for name in "backup", "json", "resp":
        asker(port)(b"FLUSHALL")
        asked(capsysbinary, "import", tmp_path / name, address, "--strict")
        assert state(port) == wanted, name
    with redis_server(tmp_path) as other:
        for _ in range(2):
            data = (tmp_path / "resp").read_bytes()
            subprocess.run(["redis-cli", "-p", str(other), "--pipe"], input=data, check=True, capture_output=True)
        assert state(other) == wanted


@pytest.mark.parametrize("way", ["DUMP is forbidden", "all are large", "they keep changing"])
def test_reading_in_pages(source, port, capsys, monkeypatch, way):
    _, there, wanted = source
    ask, items_of = asker(there), paging.items_of
    ask(b"ACL", b"SETUSER", b"reader", b"on", b">p", b"~*", b"+@all", *[b"-dump", b"-memory"] * ("DUMP" in way))
    monkeypatch.setattr(server, "DUMP_BYTES_MAX", 1 << 30 if "DUMP" in way else 0)

    def changing(paged, key, type):
        ask(b"RENAME", key, b"away")
        try:
            yield from items_of(paged, key, type)
        finally:
            ask(b"RENAME", b"away", key)

    if "changing" in way:
        monkeypatch.setattr(paging, "items_of", changing)
        monkeypatch.setattr(server, "STEP_KEYS", 10_000)
    asked(capsys, "import", f"redis://reader:p@{HOST}:{there}", f"{HOST}:{port}", "--strict", "--replace")
    assert state(port) == wanted


def test_a_failure_or_a_repetition_leaves_a_whole_value(source, port, capsys, small_pieces, monkeypatch):
    _, there, wanted = source
    words, ask, repeated = ["import", f"redis://{HOST}:{there}", f"{HOST}:{port}"], asker(port), Target.at_master

    def losing_the_draft(target, attempt):
        for key in ask(b"KEYS", b"list:many" + pieces.SUFFIX + b"*"):
            assert ask(b"TTL", key) > 0
            ask(b"DEL", key)
        return repeated(target, attempt)

    ask(b"RPUSH", b"list:many", b"old")
    monkeypatch.setattr(Target, "at_master", losing_the_draft)
    assert "key 'list:many': the import has paused" in asked(capsys, *words, code=1)
    assert ask(b"LRANGE", b"list:many", 0, -1) == [b"old"]
    monkeypatch.setattr(Target, "at_master", lambda target, attempt: (attempt(), attempt())[1])
    asked(capsys, *words)
    assert state(port) == wanted


def test_a_list_above_the_limits_of_a_request_through_a_failover(capsys, monkeypatch, tmp_path):
    count, repeated, calls = 1_100_000, Target.at_master, []
    with redis_server(tmp_path) as there, Cell(tmp_path / "cell") as cell:
        for at in range(0, count, 10_000):
            connect(there).rpush("list", *range(at, at + 10_000))
        first = cell.wait_ready()

        def killing(target, attempt):
            calls.append(repeated(target, attempt))
            if len(calls) == 20:  # the reply is lost with the master
                cell.kill(first)
                return repeated(target, attempt)
            return calls[-1]

        monkeypatch.setattr(Target, "at_master", killing)
        asked(capsys, "import", f"redis://{HOST}:{there}", f"{HOST}:{cell.ports[first]}")
        with closing(cell.client(cell.master())) as client:
            assert (client.keys(), client.llen("list"), client.ttl("list")) == ([b"list"], count, -1)
            assert all(client.lindex("list", at) == b"%d" % at for at in range(0, count, 4999))
        assert "1 keys" in asked(capsys, "import", f"{HOST}:{cell.ports[cell.master()]}", "--dry-run", "--strict")


def test_replay_shows_collections(capsys, tmp_path):
    with Cell(tmp_path, 1, lease=LONG_LEASE) as cell:
        cell.wait_ready()
        cell.client(1).zadd("z", {"a": 1.5, "\x1b": 2})
        assert cell.stop(1) == 0
    assert run(["replay", str(cell.data(1)), "--get", "z"]) == 0
    assert capsys.readouterr().out == '{"type": "zset", "value": {"a": 1.5, "\\u001b": 2.0}}\n'
    assert json.loads(asked(capsys, "replay", cell.data(1), "--dump"))["value"] == {"a": 1.5, "\x1b": 2}
