"""Processes that outlive a password, a certificate or a CA."""

import asyncio
import shutil
import subprocess
from contextlib import closing, contextmanager, suppress

import pytest
import redis
from tests.kit.programs import command

from fastpaxos_live.cli.application import run
from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.client.login import Login, shared_logins
from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.migrate.read.server import connect
from fastpaxos_live.ops.migrate.read.source import url_of
from fastpaxos_live.ops.remote.query import Asker, fetch
from fastpaxos_live.ops.remote.tunnel import _tunnel
from fastpaxos_live.testing import HOST, WAIT_S, Cell, free_ports, wait_until
from fastpaxos_live.testing import connect as client_at
from fastpaxos_live.text import Address


@pytest.fixture(scope="module")
def cell(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("cell"), 1, password="first") as made:
        made.client(made.wait_ready()).execute_command("ACL SETUSER admin on >admin +@all")
        yield made


@pytest.fixture
def file(cell, tmp_path, monkeypatch):
    (path := tmp_path / "password").write_text("old\n")
    monkeypatch.setenv("FASTPAXOS_PASSWORD_FILE", str(path))
    accept_only(cell, "old")
    return path


def accept_only(cell, password):
    with cell.client(1, username="admin", password="admin") as admin:
        admin.execute_command(f"ACL SETUSER default resetpass >{password}")


def ways_in(cell, file):
    """Return functions that each log in anew, with what a process has read once."""
    client, admin = Address(HOST, cell.ports[1]), Address(HOST, cell.admin_ports[1])
    logins, url = [Login.of_environment() for _ in range(3)], url_of(str(client), str(file))
    tool, library, asynchronous = logins[0].connect(client), Client(str(client)), AsyncClient(str(client))

    async def ping():
        try:
            await asynchronous.ping()
        finally:
            await asynchronous.aclose()

    return [
        lambda: (tool.ping(), tool.close()),
        lambda: fetch(admin, "/status", 30, logins[1]),
        lambda: _tunnel(client, admin, logins[2]).close(),
        lambda: connect(url).ping(),
        lambda: (library.ping(), library.close()),
        lambda: asyncio.run(ping()),
    ]


def test_a_password_is_read_again_after_a_refusal_and_no_sooner(cell, file):
    ways = ways_in(cell, file)
    file.write_text("new\n")
    for way in ways:
        way()
    accept_only(cell, "new")
    for way in ways:
        way()


@pytest.mark.parametrize("text", ["old", "", "wrong"])
def test_a_file_that_does_not_help_leaves_the_refusal(cell, file, text):
    ways = ways_in(cell, file)
    accept_only(cell, "new")
    file.write_text(text)
    for way in ways:
        with pytest.raises(Exception, match=r"invalid username-password|401"):
            way()
    file.write_text("new")
    for way in ways:
        way()


def test_a_subscriber_comes_back_with_the_new_password(cell, file):
    with Client(cell.addresses()) as client, client.pubsub() as subscriber:
        subscriber.subscribe("news")
        assert subscriber.get_message(timeout=WAIT_S)["type"] == "subscribe"
        file.write_text("new")
        accept_only(cell, "new")
        assert next(subscriber.listen())["type"] == "subscribe"
        assert client.publish("news", "a") == 1 and subscriber.get_message(timeout=WAIT_S)["data"] == b"a"


def test_a_clients_own_login_is_not_replaced(cell, file):
    with Client(cell.addresses(), password="old") as given, Client(cell.addresses()) as later:
        later.auth("old")
        accept_only(cell, "new")
        file.write_text("new")
        for client in given, later:
            client.close()
            with pytest.raises(redis.AuthenticationError):
                client.ping()


def test_no_part_of_a_tool_stumbles_over_a_half_written_file(cell, file):
    with shared_logins():
        Login.of_environment()
        file.write_text("")
        with closing(Asker()) as asker:
            assert asker.ask(Address(HOST, cell.ports[1]))


def test_new_certificates_count_once_they_fit(tmp_path, monkeypatch, caplog):
    own, new = tmp_path / "own", tmp_path / "new"
    with Cell(tmp_path / "cell", 1, tls=True) as cell:
        for folder in own, new:
            assert run(["cert", str(folder), "--new-ca", "--client", "app"]) == 0
        monkeypatch.setenv("FASTPAXOS_CA_FILE", str(own / "ca.crt"))
        monkeypatch.setenv("FASTPAXOS_CERT_FILE", str(own / "client-app.crt"))
        login, address = Login.of_environment(), Address(HOST, cell.ports[1])
        client = login.connect(address)

        def outcomes():
            found = []
            for way in client.ping, lambda: fetch(Address(HOST, cell.admin_ports[1]), "/status", 30, login):
                with suppress(redis.ConnectionError, CommandFailed), client:
                    found.append(bool(way()))
            return found

        assert outcomes() == []
        shutil.copy(cell.tls_dir / "ca.crt", own)
        assert outcomes() == [True, True]
        shutil.copy(new / "client-app.crt", own)
        assert outcomes() == [True, True] and caplog.text.count("the earlier files stay in use") == 1
        shutil.copy(new / "client-app.key", own)
        shutil.copy(new / "ca.crt", own)
        assert outcomes() == []


@contextmanager
def running(*words):
    with subprocess.Popen(command(*words)) as process:
        try:
            yield
        finally:
            process.terminate()


@pytest.mark.long
def test_up_goes_on_watching_its_cell(tmp_path):
    (port,) = free_ports(1, (0, 1000, 2000))
    assert run(["init", "--out", str(folder := tmp_path / "cell"), f"r1={HOST}:{port}"]) == 0
    old = (folder / "password").read_text().strip()

    def clients(password):
        with suppress(redis.RedisError), client_at(port, password=password) as client:
            return client.set("k", 1) and len(client.client_list())

    with running("serve", "--config", folder / "cell.toml", "--name", "r1", "--new"):  # `up` wants data there
        wait_until(lambda: clients(old), "the cell")
    with running("up", "--data", folder):
        wait_until(lambda: clients(old) == 2, "the first query")
        (folder / "password").write_text("new")
        with suppress(redis.ConnectionError), client_at(port, password=old) as client:
            client.execute_command("ACL SETUSER default resetpass >new")
        wait_until(lambda: clients("new") == 2, "a query with the new password")
