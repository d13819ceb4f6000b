"""Real replicas with a password: the admin port, the tools, the client, restarts and backups."""

import asyncio
import os
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import redis
from tests.cell.test_tools import Capture, asked
from tests.kit.programs import command

from fastpaxos_live.cli.application import run
from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.client.login import Login
from fastpaxos_live.server.admin.rights import PUBLIC
from fastpaxos_live.testing import HOST, LONG_LEASE, WAIT_S, Cell, wait_until
from fastpaxos_live.text import Address

pytestmark = pytest.mark.unforked

TOP, PW = "top-Passw0rd", "app-Passw0rd"


@pytest.fixture(scope="module", params=["cython", pytest.param("python", marks=pytest.mark.long)])
def cell(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cell]:
    with Cell(tmp_path_factory.mktemp("cell"), core=request.param, lease=LONG_LEASE, password=TOP) as cell:
        yield cell


def follower(cell: Cell) -> int:
    return next(i for i in cell.running() if i != cell.master())


def set_user(cell: Cell, name: str, rules: str) -> None:
    with cell.client(follower(cell)) as admin:
        assert admin.execute_command("ACL", "SETUSER", name, "reset", "on", f">{PW}", *rules.split()) in (b"OK", True)
    cell.wait_equal()


def get(cell: Cell, i: int, path: str, user: str = "default", password: str | None = None) -> tuple[int, bytes]:
    login = Login(user, password.encode() if password else None)
    with closing(login.admin(Address(HOST, cell.admin_ports[i]), WAIT_S)) as connection:
        response = connection.get(path)
        assert (response.status == 401) == ("WWW-Authenticate" in response.headers)
        return response.status, response.read()


def test_every_route_but_the_health_checks_needs_a_user_with_its_right(cell: Cell) -> None:
    i = follower(cell)
    cell.client(i).save()
    status, text = get(cell, i, "/none", password=TOP)
    routes = {word.rstrip(",") for word in text.decode().split() if word.startswith("/")} - set(PUBLIC)
    assert status == 404 and routes >= {"/status", "/profile", "/snapshot"}
    users = {"none": "~*", "all": "~* &* +@all", "most": "~?* +@all", "copier": "%R~* +dump +acl|list"}
    for name, rules in users.items():
        set_user(cell, name, rules)
    assert {get(cell, i, path)[0] for path in PUBLIC} == {200}
    assert [get(cell, i, "/snapshot", name, PW)[0] for name in ("most", "copier")] == [403, 200]
    assert {get(cell, i, path, "all", PW)[0] for path in routes} == {200}
    cell.client(i).execute_command("ACL", "DELUSER", "all")
    for path in routes:
        refusals = [get(cell, i, path, *who) for who in ((), ("default", "wrong"), ("all", PW), ("none", PW))]
        assert [status for status, _ in refusals] == [401, 401, 401, 403]
        assert all(text.startswith(b"this needs") for _, text in refusals)


@pytest.mark.long
def test_the_tools_take_a_user_from_the_environment(
    cell: Cell, tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    address = f"{HOST}:{cell.ports[follower(cell)]}"
    backup, exported = tmp_path / "backup", tmp_path / "exported"
    cell.client(1).set("k", "v")
    tools = [
        ["status", address], ["status", f"http://{HOST}:{cell.admin_ports[1]}"], ["upgrade", "status", address],
        ["snapshot", address], ["backup", address, backup],
    ]  # fmt: skip
    for words in tools:
        assert "FASTPAXOS_PASSWORD_FILE" in asked(capsys, *words, code=1)
    monkeypatch.setenv("FASTPAXOS_PASSWORD", "wrong")
    assert "wrong user or password" in asked(capsys, "status", address, code=1)
    set_user(cell, "backup", "+info +bgsave %R~* +dump +acl|list")  # as docs/operate/security.md says
    monkeypatch.setenv("FASTPAXOS_USER", "backup")
    monkeypatch.setenv("FASTPAXOS_PASSWORD", PW)
    for words in tools:
        asked(capsys, *words)
    exported.write_text(asked(capsys, "export", backup))
    assert len(exported.read_text().splitlines()) == 1  # the key, and no users
    assert run(["import", str(exported), address]) == 1
    warning, error = capsys.readouterr().err.splitlines()
    assert "refuses CONFIG GET" in warning and "permissions" in error
    monkeypatch.delenv("FASTPAXOS_USER")
    monkeypatch.setenv("FASTPAXOS_PASSWORD", TOP)
    assert "1 keys were written" in asked(capsys, "import", exported, address)


def test_the_client_works_with_few_rights(cell: Cell, monkeypatch: pytest.MonkeyPatch) -> None:
    set_user(cell, "app", "~app:* +get +incrby +@transaction")
    address = f"{HOST}:{cell.ports[follower(cell)]}"
    with Client(address) as stranger, pytest.raises(redis.AuthenticationError):
        stranger.get("app:n")
    with Client.from_url(f"redis://app:{PW}@{address}") as client:
        assert client.pipeline().incr("app:n").get("app:n").execute() == [1, b"1"]
        with pytest.raises(redis.exceptions.NoPermissionError):
            client.incr("other")
    monkeypatch.setenv("FASTPAXOS_USER", "app")
    monkeypatch.setenv("FASTPAXOS_PASSWORD", PW)

    async def count() -> int:
        async with AsyncClient(address) as client:
            return await client.incr("app:n")

    assert asyncio.run(count()) == 2
    cell.client(1).delete("app:n")


def test_no_password_is_in_a_file_an_argument_or_a_reply(cell: Cell) -> None:
    set_user(cell, "app", "")
    with pytest.raises(redis.AuthenticationError):
        cell.client(1, password=TOP + "x").ping()
    admin = cell.client(1)
    shown = [admin.info("everything"), admin.config_get("*"), admin.client_list(), admin.acl_log(), admin.acl_list()]
    seen = [repr(shown).encode(), get(cell, 1, "/status", password=TOP)[1]]
    seen += [path.read_bytes() for path in cell.directory.rglob("*") if path.is_file()]
    seen += [Path(f"/proc/{cell.pid(i)}/cmdline").read_bytes() for i in cell.ids]
    assert not any(b"Passw0rd" in data for data in seen)
    assert any(b"set a user" in data for data in seen)


@pytest.mark.long
def test_users_outlast_restarts_a_lost_disk_and_a_restore(
    tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    def check(cell: Cell) -> None:
        cell.wait_ready()
        cell.wait_equal()
        for i in cell.ids:
            for name in ("early", "late"):
                client = cell.client(i, username=name, password=PW)
                assert client.get(name) is None
                with pytest.raises(redis.exceptions.NoPermissionError):
                    client.get("other")

    monkeypatch.setenv("FASTPAXOS_PASSWORD", TOP)
    with Cell(tmp_path / "cell", password=TOP, restarts=True) as cell:
        set_user(cell, "early", "+get ~early")
        for i in (*cell.ids, *cell.ids):  # after two snapshots, the log's beginning is gone
            cell.client(i).incr("n")
            cell.wait_equal()
            cell.client(i).save()
        set_user(cell, "late", "+get ~late")
        cell.restart()
        check(cell)
        cell.kill(1)
        cell.data(1).rename(tmp_path / "lost")
        cell.start(1)
        cell.wait_counting()
        check(cell)
        asked(capsys, "backup", f"{HOST}:{cell.ports[1]}", tmp_path / "backup")
        wait_until(lambda: cell.client(2).execute_command("ACL", "DELUSER", "late"), "a deletion")
        cell.kill()
        asked(capsys, "restore", tmp_path / "backup", "--data", cell.directory, "--discard-newer")
        cell.start()
        check(cell)


@pytest.mark.long
def test_a_replica_joins_and_the_master_leaves(
    tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Cell(tmp_path / "cell", password=TOP, restarts=True, lease=LONG_LEASE) as cell:
        set_user(cell, "app", "+get ~k")
        assert "FASTPAXOS_PASSWORD" in asked(capsys, "member", "list", cell.addresses(), code=1)
        words = ["serve", "--join", cell.addresses(), "--name", "r9", "--data", str(tmp_path / "r9")]
        done = subprocess.run(
            command(*words), env=os.environ | {"FASTPAXOS_PASSWORD": TOP}, capture_output=True, timeout=WAIT_S)
        assert done.returncode and b"the cell has a password" in done.stderr
        (new,) = cell.join()
        cell.member("replace", f"r{cell.master()}", f"r{new}")
        assert wait_until(lambda: [cell.client(new, username="app", password=PW).get("k")], "a read") == [None]
        with pytest.raises(redis.AuthenticationError):
            cell.client(new, password=None).get("k")
        monkeypatch.setenv("FASTPAXOS_PASSWORD", TOP)
        run(["doctor", cell.addresses()])
        assert "a master has a majority" in capsys.readouterr().out
