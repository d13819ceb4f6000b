"""The Unix socket, keepalives, Sentinels without a password, and wrong passwords at any port."""

import json
import os
import re
import socket
import stat
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
import redis
from redis.sentinel import Sentinel
from tests.kit import CORES

from fastpaxos_live.cli.application import run
from fastpaxos_live.client.login import Login
from fastpaxos_live.server.unix_socket import UnixSocket
from fastpaxos_live.service.rate_limit import LINES_MAX
from fastpaxos_live.testing import HOST, LONG_LEASE, WAIT_S, Cell, Connection, wait_until
from fastpaxos_live.text import Address

PASSWORD = "a long enough password"


def settings(**values):
    return {id: {f"FASTPAXOS_{key.upper()}": str(value) for key, value in values.items()} for id in (1, 2, 3)}


def client_at(path, password=PASSWORD):
    return redis.Redis(unix_socket_path=str(path), password=password, socket_timeout=WAIT_S, retry=None)


@pytest.fixture(scope="module")
def folder():
    with TemporaryDirectory() as name:  # those of pytest are too long for a socket
        yield Path(name)


@pytest.fixture(scope="module", params=["cython", pytest.param("python", marks=pytest.mark.long)])
def cell(request, folder, tmp_path_factory):
    env = settings(
        unixsocket=folder / "{name}.sock", unixsocketperm=660, tcp_keepalive_s="30s", sentinel_public="yes",
        sentinel_name="jobs", redirect="standalone")
    directory = tmp_path_factory.mktemp("cell")
    with Cell(directory, core=request.param, password=PASSWORD, env=env, lease=LONG_LEASE) as cell:
        yield cell


def test_each_replica_serves_at_its_unix_socket(cell, folder):
    for id in cell.ids:
        client, value = client_at(path := folder / f"r{id}.sock"), os.urandom(1 << 20)
        assert stat.S_IMODE(path.stat().st_mode) == 0o660
        assert client.pipeline(transaction=False).set("k", value).get("k").execute() == [True, value]
        with pytest.raises(redis.AuthenticationError):
            client_at(path, None).get("k")


def test_a_unix_socket_shows_as_in_redis(cell, folder):
    client = client_at(path := folder / "r1.sock")
    with cell.client(1).monitor() as monitor:
        client.echo("seen")
        assert monitor.next_command()["client_type"] == "unix"
    for _ in range(2):
        assert {"addr": f"{path}:0", "laddr": f"{path}:0", "flags": "U"}.items() <= client.client_info().items()
        assert client.reset() and client.auth(PASSWORD)
    assert cell.client(1).config_get("unixsocket*") == {"unixsocket": str(path), "unixsocketperm": "660"}


def test_tools_take_a_unix_socket(cell, folder, monkeypatch, capsys):
    assert run(["status", f"{folder}/r2.sock"]) == 1
    assert "needs a password" in (said := capsys.readouterr().err) and "--config" in said
    monkeypatch.setenv("FASTPAXOS_PASSWORD", PASSWORD)
    assert run(["status", f"unix://{folder}/r2.sock"]) == 0 and run(["member", "list", f"{folder}/r2.sock"]) == 0
    assert run(["status", f"unix://{folder}/none"]) == 1 and "No such file" in capsys.readouterr().err


@pytest.mark.long
@pytest.mark.parametrize("core", CORES)
def test_a_unix_socket_through_a_kill_and_a_stop(core, folder, tmp_path):
    with Cell(tmp_path, 1, core, password=PASSWORD, tls=True, env=settings(unixsocket=folder / "{port}")) as cell:
        path = folder / str(cell.ports[1])
        assert client_at(path).set("k", "v") and stat.S_IMODE(path.stat().st_mode) == 0o600
        cell.kill(1)
        assert path.exists()
        cell.start(1)
        cell.wait_ready()
        client = client_at(path)
        assert client.get("k") == b"v"
        assert cell.stop(1) == 0 and not path.exists()


def test_a_unix_socket_replaces_only_a_stale_one(folder):
    def listen(name):
        return UnixSocket(str(folder / name), 0o600, folder / "data")

    (folder / "file").write_text("kept")
    with (first := listen("taken")).sock:
        causes = {"taken": "{name}", "file": "no socket", "no/such": "missing", "x" * 108: "107", "data/s": "only for"}
        for name, cause in causes.items():
            with pytest.raises(OSError, match=re.escape(cause)):
                listen(name)
    with listen("taken").sock, socket.socket(socket.AF_UNIX) as client:
        client.connect(first.path)
    (folder / "file").replace(first.path)
    first.remove()
    assert Path(first.path).read_text() == "kept"


def test_the_kernel_probes_as_configured(cell):
    def probe_s():
        with cell.client(1) as client:
            port = int(client.client_info()["addr"].rpartition(":")[2])
            row = rf":{cell.ports[1]:04X} \w+:{port:04X} 01 \S+ 0[02]:(\w+)"  # without a timer, or with keepalive's
            found = wait_until(lambda: re.search(row, Path("/proc/net/tcp").read_text()), "an idle connection")
        return int(found[1], 16) / os.sysconf("SC_CLK_TCK")

    assert 0 < probe_s() <= 30
    assert cell.client(1).config_get("tcp-keepalive") == {"tcp-keepalive": "30"}
    assert cell.client(1).config_set("tcp-keepalive", 0) and probe_s() == 0
    assert cell.client(1).config_set("tcp-keepalive", 300) and 30 < probe_s() <= 300


def test_public_sentinels_show_only_addresses(cell):
    for port in cell.ports.values():
        sentinel = Sentinel([(HOST, port)], 2, {"protocol": 2, "driver_info": None}, password=PASSWORD)
        assert sentinel.discover_master("jobs") == (HOST, cell.ports[cell.master()])
        assert sentinel.discover_slaves("jobs") == []  # since the cell is standalone
    for request in (["MASTERS"], ["SENTINELS", "jobs"]):
        shown = b" ".join(sentinel.sentinels[0].execute_command("SENTINEL", *request)[0])
        assert HOST.encode() in shown and not re.search(rb"[0-9a-f]{16}|r[123]|epoch [1-9]", shown)
    with Connection(cell.ports[1]) as stranger:
        for line in (b"GET k", b"INFO", b"ROLE", b"PING", b"SUBSCRIBE news", b"MULTI", b"FAILOVER"):
            assert stranger.ask(*line.split()).startswith(b"-NOAUTH")
        assert stranger.ask(b"SENTINEL", b"FAILOVER", b"jobs").startswith(b"-ERR unknown subcommand")


def test_a_replica_that_joins_is_told_to_be_the_same_sentinel(cell):
    told = json.loads(cell.client(cell.master()).execute_command("FPL.MEMBER", "CELL"))["settings"]["cell"]
    assert told["sentinel_name"] == "jobs" and told["sentinel_public"] and "unixsocket" not in told


def test_wrong_passwords_at_the_admin_port_are_logged(cell):
    admin, guesses = Address(HOST, cell.admin_ports[3]), LINES_MAX + 3
    for password in (None, PASSWORD.encode(), *[b"hunter2"] * guesses):
        with closing(Login(password=password).admin(admin, WAIT_S)) as connection:
            assert connection.get("/status").status == (200 if password == PASSWORD.encode() else 401)
    [entry] = cell.client(3, protocol=2).acl_log()
    assert {"count": guesses, "reason": "auth", "object": "HTTP", "username": "default"}.items() <= entry.items()
    assert entry["client-info"]["laddr"] == str(admin) and cell.info(3)["acl_access_denied_auth"] == guesses
    wait_until(lambda: cell.log(3).read_text().count("wrong user or password") == LINES_MAX, "the lines of the log")
    assert "hunter2" not in cell.log(3).read_text()
