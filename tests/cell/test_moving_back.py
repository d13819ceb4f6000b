"""`export --format rdb` and `redis-cli --rdb` give a file that Redis and Valkey load."""

import os
import signal
import subprocess
import threading
import tracemalloc
from contextlib import closing
from io import BytesIO

import pytest
import redis
from tests.cell import test_import
from tests.cell.test_moving_in import LIBRARY, asker
from tests.cell.test_tools import asked
from tests.kit import CORES
from tests.kit.payloads import content, filling
from tests.kit.programs import children_of
from tests.kit.servers import RELEASES, cli_of, server_of
from tests.redis_server.witness import redis_server

from fastpaxos_live.cli.application import run
from fastpaxos_live.ops.files import ReadFile
from fastpaxos_live.ops.migrate.read.rdb import Rdb
from fastpaxos_live.server.rdb.file import rdb_of
from fastpaxos_live.testing import HOST, LONG_LEASE, WAIT_S, Cell, Connection, connect, request, wait_until

LATE = 4_000_000_000_000
DISPUTED = b"y" * 16_378

running, port = test_import.running, test_import.port  # fixtures


def state(port):
    found = {}
    for database in 0, 15:
        ask = asker(port, db=database)
        found |= {(database, key): (content(ask, key), ask("PEXPIRETIME", key)) for key in ask("KEYS", "*")}
    return found


def fetch(port, file, *options, release="Redis 7", how="--rdb"):
    command = [cli_of(release), "-h", HOST, "-p", str(port), *options, how, file]
    return subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S)


def keys_in(path):
    return {found.key: found for found in Rdb(BytesIO(path.read_bytes()), path.name).keys()}


def syncing(port):
    """Return a connection that has asked for a dump, and reads nothing."""
    raw = Connection(port, receive_buffer=4096)
    assert raw.ask(b"REPLCONF", b"capa", b"eof", b"rdb-only", b"1") == b"+OK"
    raw.send(request(b"SYNC"))
    return raw


@pytest.mark.parametrize(("release", "count"), [
    ("Redis 7", 200), *(pytest.param(name, 3000, marks=pytest.mark.long) for name in RELEASES)])
def test_each_server_loads_a_dump(port, capsysbinary, tmp_path, release, count):
    program, ask = server_of(release), asker(port)
    for args in filling(count):
        if args[1] != b"stream:disputed":
            ask(*args)
    ask("MSET", "", "", "number", -70000, "long", os.urandom(70_000))
    ask("PFADD", "counted", "a", "b")
    ask("PEXPIREAT", "list:many", LATE)
    ask("COPY", "list:many", "far", "DB", 15)
    ask("FUNCTION", "LOAD", LIBRARY.format("f", 7))
    ask("EVAL", "return 1", 0)  # neither a script nor a session is a key
    ask("FPL.SESSION", "OPEN")
    dump = asked(capsysbinary, "export", f"{HOST}:{port}", "--format", "rdb")
    assert fetch(port, tmp_path / "dump.rdb", release=release).returncode == 0
    assert (tmp_path / "dump.rdb").read_bytes() == dump
    with redis_server(tmp_path, "--sanitize-dump-payload", "yes", program=program) as there:
        wait_until(lambda: not connect(there).info()["loading"], "the server has loaded the dump")
        assert state(there) == state(port)
        assert (asker(there)("FCALL", "f", 0), asker(there)("PFCOUNT", "counted")) == (7, 2)
    assert fetch(port, tmp_path / "functions", release=release, how="--functions-rdb").returncode == 0
    assert not keys_in(tmp_path / "functions") and b"name=f" in (tmp_path / "functions").read_bytes()


@pytest.mark.long
@pytest.mark.parametrize(("release", "options", "warning"), [
    ("Redis 8", ["rdb"], b"needs Redis 8.8"), ("Valkey 9", ["rdb-valkey"], b"needs Valkey 9.1"),
    ("Redis 7", ["rdb", "--older-server"], b"misread this dump")])
def test_a_stream_that_releases_store_differently(port, capsysbinary, tmp_path, release, options, warning):
    program, ask = server_of(release), asker(port)
    for size in len(DISPUTED), len(DISPUTED) + 1, 2_097_146:
        ask("XADD", "odd", "*", DISPUTED, b"z" * size)
    assert run(["export", f"{HOST}:{port}", "--format", *options]) == 0
    dump, said = capsysbinary.readouterr()
    assert b"the stream 'odd'" in said and warning in said
    (tmp_path / "dump.rdb").write_bytes(dump)
    with redis_server(tmp_path, "--sanitize-dump-payload", "yes", program=program) as there:
        wait_until(lambda: not connect(there).info()["loading"], "the server has loaded the dump")
        assert state(there) == state(port)
        assert asker(there)("XREVRANGE", "odd", "+", "-") == ask("XREVRANGE", "odd", "+", "-")
    assert fetch(port, tmp_path / "fetched").returncode == 0
    assert (tmp_path / "fetched").read_bytes().startswith(b"REDIS0014"), "which earlier releases refuse"


@pytest.mark.long
def test_a_large_collection_is_not_held_in_memory(port, capsys, tmp_path):
    for at in range(40):
        asker(port)("RPUSH", "list", *[b"%1000d" % at] * 1000)
    asked(capsys, "backup", f"{HOST}:{port}", tmp_path / "backup")
    with closing(ReadFile(tmp_path / "backup")) as file:
        tracemalloc.start()
        try:
            assert sum(map(len, rdb_of(file))) > 40_000_000 > 4 * tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()


@pytest.mark.long
def test_rights(port, tmp_path):
    needed = ["+sync", "+replconf", "%R~*", "+dump", "+function|dump"]
    for lacking in [*needed, None]:
        rules = [rule for rule in needed if rule != lacking]
        asker(port)("ACL", "SETUSER", "copier", "reset", "on", ">secret", "~a*", *rules)
        done = fetch(port, tmp_path / "dump.rdb", "--user", "copier", "--pass", "secret")
        assert (done.returncode, "NOPERM" in done.stdout + done.stderr) == ((1, True) if lacking else (0, False))


def test_what_is_refused(port):
    with pytest.raises(redis.ResponseError, match="no stream of writes"):
        asker(port)("SYNC")
    for options in ["capa"], ["rdb-filter-only", "keys"], ["nosuch", "1"]:
        with pytest.raises(redis.ResponseError):
            asker(port)("REPLCONF", *options)


@pytest.mark.long
@pytest.mark.parametrize("end", ["the client leaves", "the converter dies", "the replica stops"])
def test_a_client_that_does_not_read(tmp_path, end):
    with Cell(tmp_path / "cell", 1, lease=LONG_LEASE) as cell:
        port = cell.ports[cell.wait_ready()]
        for number in range(30):
            asker(port)("SET", number, bytes(1 << 20))

        def waiting():
            return max(int(client["omem"]) for client in connect(port).client_list())

        with syncing(port) as raw:
            wait_until(lambda: waiting() > 1 << 20, "the dump waits for its client")
            assert "already" in fetch(port, tmp_path / "second").stderr
            assert asker(port)("SET", "served", 1) and waiting() < 2 << 20
            [converter] = children_of(cell.pid(1))
            if end == "the replica stops":
                assert cell.stop(1) == 0
                return
            if end == "the converter dies":
                os.kill(converter, signal.SIGKILL)
                assert raw.is_closed()
        wait_until(lambda: "no dump was sent" in cell.log(1).read_text(), "the transfer has ended")
        assert not children_of(cell.pid(1))
        assert fetch(port, tmp_path / "dump.rdb").returncode == 0 and len(keys_in(tmp_path / "dump.rdb")) == 31


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_a_dump_under_writes_is_one_state_at_any_replica(tmp_path, core):
    names, acknowledged, ended = [b"%d" % number for number in range(100)], [0], threading.Event()

    def write(ask):
        while not ended.is_set():
            ask("MSET", *(word for name in names for word in (name, b"%2000d" % (acknowledged[0] + 1))))
            acknowledged[0] += 1
            ended.wait(0.02)

    with Cell(tmp_path / "cell", core=core, lease=LONG_LEASE) as cell:
        master = cell.wait_ready()
        writer = threading.Thread(target=write, args=[asker(cell.ports[master])])
        writer.start()
        try:
            for i in master, master % 3 + 1:
                before = wait_until(lambda: acknowledged[0], "a write")
                assert fetch(cell.ports[i], tmp_path / f"{i}.rdb").returncode == 0
                found = keys_in(tmp_path / f"{i}.rdb")
                [value] = {int(found[name].value) for name in names}
                assert value >= before or i != master
        finally:
            ended.set()
            writer.join()
