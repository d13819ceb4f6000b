"""Real cells with TLS and a password: tools, clients, reloads, a replica that joins, and turning it on."""

import asyncio
import json
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from tests.kit.counting import counting
from tests.kit.programs import require_tool
from tests.tls.files import EXPIRED, directory_of

from fastpaxos_live.cli.application import run
from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.client.login import Login
from fastpaxos_live.ops.setup.authority import DAYS, for_client, for_replica, new_authority, read_authority
from fastpaxos_live.testing import HOST, LONG_LEASE, WAIT_S, Cell, wait_until
from fastpaxos_live.text import Address

Capture = pytest.CaptureFixture[str]
TOP, PW = "top-Passw0rd", "app-Passw0rd"
IOREDIS = """
const [port, ca, password] = process.argv.slice(1), tls = {ca: require("fs").readFileSync(ca)};
const redis = new (require("ioredis"))({host: "127.0.0.1", port, username: "app", password, tls});
redis.multi().set("app:js", "1").incr("app:js").exec().then(all => { console.log(all[1][1]); redis.quit(); });
"""


@pytest.fixture(scope="module", params=["cython", pytest.param("python", marks=pytest.mark.long)])
def cell(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cell]:
    directory = tmp_path_factory.mktemp("cell")
    with Cell(directory, core=request.param, lease=LONG_LEASE, restarts=True, password=TOP, tls=True) as cell:
        cell.client(1).execute_command("ACL", "SETUSER", "app", "on", f">{PW}", "~app:*", "+@all")
        cell.wait_equal()
        yield cell
        assert not any("Traceback" in cell.log(i).read_text() for i in cell.ids)


@pytest.fixture
def ca(cell: Cell, monkeypatch: pytest.MonkeyPatch) -> str:
    monkeypatch.setenv("FASTPAXOS_PASSWORD", TOP)
    monkeypatch.setenv("FASTPAXOS_CA_FILE", path := str(cell.directory / "tls/ca.crt"))
    return path


def url(cell: Cell) -> str:
    return f"rediss://{HOST}:{next(cell.ports[i] for i in cell.running() if i != cell.master())}"


@pytest.mark.long
def test_the_tools_and_the_clients(cell: Cell, ca: str, tmp_path: Path, capsys: Capture) -> None:
    address, value = url(cell), os.urandom(900_000)
    with Client(address) as client:
        assert client.set("app:large", value) and client.get("app:large") == value

    async def get() -> bytes:
        async with AsyncClient.from_url(address.replace("//", f"//app:{PW}@") + f"?ssl_ca_certs={ca}") as client:
            return bytes(await client.get("app:large"))

    assert asyncio.run(get()) == value
    for tool in (["status"], ["member", "list"], ["snapshot"], ["upgrade", "status"]):
        assert run([*tool, address]) == 0, capsys.readouterr()
    assert run(["backup", address, str(tmp_path / "backup")]) == 0, capsys.readouterr()
    capsys.readouterr()
    assert run(["status", f"https://{HOST}:{cell.admin_ports[1]}", "--json"]) == 0
    assert len(json.loads(capsys.readouterr().out)["replicas"]) == 3


def test_a_tool_names_the_cause(cell: Cell, tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch) -> None:
    new_authority().save(tmp_path, "ca")
    monkeypatch.setenv("FASTPAXOS_PASSWORD", TOP)
    for file, cause in (("", "it needs TLS (set"), ("ca.crt", "not signed by a trusted CA"), ("no", "No such file")):
        monkeypatch.setenv("FASTPAXOS_CA_FILE", file and str(tmp_path / file))
        for address in (f"{HOST}:{cell.ports[1]}", f"http://{HOST}:{cell.admin_ports[1]}"):
            assert run(["status", address]) and cause in capsys.readouterr().err


def test_only_the_health_checks_answer_without_tls(cell: Cell) -> None:
    for path, status in {"/livez": 200, "/healthz": 200, "/status": 403, "/profile": 403, "/snapshot": 403}.items():
        with closing(Login(password=TOP.encode()).admin(Address(HOST, cell.admin_ports[1]), WAIT_S)) as connection:
            assert connection.get(path).status == status


def test_sighup_reloads(cell: Cell) -> None:
    files = cell.directory / "tls"
    authority, open_before = read_authority(files), cell.client(1)
    id = open_before.client_id()
    for days, line, left in ((EXPIRED, "certificates not reloaded", DAYS - 1), (20, "certificates reloaded", 19)):
        for_replica(authority, "r1", [HOST], days).save(files, "replica-r1")
        os.kill(cell.pid(1), signal.SIGHUP)
        wait_until(lambda line=line: line in cell.log(1).read_text(), line)  # type: ignore[misc]
        assert cell.info(1)["tls_certificate_days_left"] == left and not cell.info(1)["tls_certificate_due"]
    assert open_before.client_id() == id and cell.info(1)["tls"] == "required"


@pytest.mark.long
def test_redis_cli(cell: Cell, ca: str) -> None:
    command = [require_tool("redis-cli"), "-u", url(cell), "--cacert", ca, "--user", "app", "SET", "app:cli", "1"]
    done = subprocess.run(command, capture_output=True, timeout=WAIT_S, env=os.environ | {"REDISCLI_AUTH": PW})
    assert done.stdout == b"OK\n", done


@pytest.mark.long
def test_ioredis(cell: Cell, ca: str, tmp_path: Path) -> None:
    subprocess.run([require_tool("npm"), "install", "--prefix", tmp_path, "ioredis@5"], check=True)
    command = [require_tool("node"), "-e", IOREDIS, str(cell.ports[2]), ca, PW]
    assert subprocess.run(command, capture_output=True, timeout=WAIT_S, cwd=tmp_path).stdout == b"2\n"


@pytest.mark.long
def test_a_replica_joins_and_catches_up(cell: Cell) -> None:
    with cell.client(cell.master()) as client:
        for number in range(6):
            client.set(f"filler{number}", os.urandom(500_000))
    new = cell.reserve()
    cell._env = {new: {"FASTPAXOS_CA_FILE": ""}}  # its own directory is enough
    cell.start(new)
    cell.wait_equal()
    assert cell.info(new)["tls"] == "required"


@pytest.mark.long
def test_certificates_of_clients(tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch) -> None:
    cell = Cell(tmp_path, replicas=1, tls=True, env={1: {"FASTPAXOS_TLS_AUTH_CLIENTS": "true"}}, with_parent=True)
    files = tmp_path / "tls"
    authority = read_authority(files)
    for_client(authority, "good").save(files, "good")
    for_client(authority, "old", EXPIRED).save(files, "old")
    for_client(new_authority(), "foreign").save(files, "foreign")
    monkeypatch.setenv("FASTPAXOS_CA_FILE", str(files / "ca.crt"))
    monkeypatch.setenv("FASTPAXOS_CERT_FILE", str(files / "good.crt"))
    addresses = f"rediss://{HOST}:{cell.ports[1]}", f"https://{HOST}:{cell.admin_ports[1]}"
    cell.start()
    try:
        wait_until(lambda: not any(run(["status", address]) for address in addresses), "a status")
        with Client(addresses[0]) as client:
            assert client.incr("count") == 1
        for name, cause in {"": "demands a certificate", "old": "has expired", "foreign": "does not trust"}.items():
            monkeypatch.setenv("FASTPAXOS_CERT_FILE", name and str(files / f"{name}.crt"))
            for address in addresses:
                capsys.readouterr()
                assert run(["status", address]) and cause in capsys.readouterr().err
        assert "it has sent no certificate" in cell.log(1).read_text()
    finally:
        cell.kill()


@pytest.mark.long
def test_a_running_cell_turns_it_on(tmp_path: Path) -> None:
    directory_of(files := tmp_path / "tls", names=("r1", "r2", "r3"))
    env: dict[int, dict[str, str]] = {1: {}}
    with Cell(tmp_path, lease=LONG_LEASE, env=env) as cell:
        for is_optional in (True, False):
            options = {} if is_optional else {"ssl_ca_certs": str(files / "ca.crt")}
            cell.tls_dir = None if is_optional else files
            with counting(cell.addresses(), **options) as go_on:
                for i in cell.ids:
                    env[i] = {"FASTPAXOS_TLS_DIR": str(files), "FASTPAXOS_TLS_OPTIONAL": str(is_optional)}
                    assert cell.stop(i) == 0
                    cell.start(i)
                    cell.wait_counting()
                    go_on()
            cell.wait_equal()
        assert {cell.info(i)["tls"] for i in cell.ids} == {"required"}


def test_swapped_files_are_noticed_without_a_signal(cell: Cell) -> None:
    files = cell.directory / "tls"
    for_replica(read_authority(files), "r2", [HOST], 50).save(files / "..data", "replica-r2")
    for name, line in (("replica-r2.crt", "the key does not belong"), ("replica-r2.key", "certificates reloaded")):
        assert cell.info(2)["tls_certificate_days_left"] == DAYS - 1
        (files / "link").symlink_to(f"..data/{name}")
        (files / "link").replace(files / name)
        wait_until(lambda line=line: line in cell.log(2).read_text(), line)  # type: ignore[misc]
    assert cell.info(2)["tls_certificate_days_left"] == 49


def test_prometheus_discovers_the_members(cell: Cell, ca: str) -> None:
    with closing(Login.of_environment().admin(Address(HOST, cell.admin_ports[1]), WAIT_S)) as connection:
        response = connection.get("/targets")
        assert (response.status, response.headers.get_content_type()) == (200, "application/json")
        groups = json.load(response)
    found = {group["labels"]["__meta_fastpaxos_replica"]: group["targets"] for group in groups}
    assert found == {f"r{i}": [f"{HOST}:{cell.admin_ports[i]}"] for i in cell.members()}
