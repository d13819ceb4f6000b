"""Certificates as `init` and `cert` write them and a replica reads them, and the settings of both sides."""

import json
import ssl
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization
from structlog.testing import capture_logs
from tests.tls.files import EXPIRED, config_with, directory_of

from fastpaxos_live.cli.application import run
from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.client.login import Trust
from fastpaxos_live.config.cell import load_config
from fastpaxos_live.config.environment import load_settings
from fastpaxos_live.ops.setup.authority import DAYS, PEM, Issued, for_client, for_replica, new_authority
from fastpaxos_live.server.tls.certificates import Certificates, _meet
from fastpaxos_live.text import InputError

Capture = pytest.CaptureFixture[str]
OWN = "replica-r1"


def locked(path: Path, ca: Issued) -> None:
    encryption = serialization.BestAvailableEncryption(b"word")
    (path / f"{OWN}.key").write_bytes(ca.key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, encryption))


SPOILED: dict[str, Callable[[Path, Issued], object]] = {
    "certificate has expired": lambda path, ca: for_replica(ca, "r1", [], EXPIRED).save(path, OWN),
    "not signed by a trusted CA": lambda path, ca: for_replica(new_authority(), "r1", []).save(path, OWN),
    "is not for r1": lambda path, ca: for_replica(ca, "r2", []).save(path, OWN),
    "certificate purpose": lambda path, ca: for_client(ca, "r1").save(path, OWN),
    "the key does not belong": lambda path, ca: (path / "replica-r2.key").replace(path / f"{OWN}.key"),
    "r1.key: expected a certificate and a key in PEM": lambda path, ca: (path / f"{OWN}.crt").write_text("half"),
    "ca.crt: expected a certificate in PEM": lambda path, ca: (path / "ca.crt").write_text(""),
    "ca.crt: No such file": lambda path, ca: (path / "ca.crt").unlink(),
    "r1.crt is missing": lambda path, ca: (path / f"{OWN}.crt").unlink(),
    "r1.key is missing": lambda path, ca: (path / f"{OWN}.key").unlink(),
    "accessible to other users": lambda path, ca: (path / f"{OWN}.key").chmod(0o644),
    "has a passphrase": locked,
}


@pytest.mark.parametrize("cause", SPOILED)
def test_a_bad_file_stops_a_start_and_not_a_running_replica(tmp_path: Path, cause: str) -> None:
    ca, config = directory_of(tmp_path), config_with(tmp_path)
    running = Certificates(config, "r1")
    before = running.contexts
    SPOILED[cause](tmp_path, ca)
    with pytest.raises(InputError, match=cause):
        Certificates(config, "r1")
    with capture_logs() as logs:
        running.reload()
    assert running.contexts is before and len(logs) == 1 and cause in logs[0]["reason"]


def test_files_of_kubernetes_and_of_windows_with_two_authorities(tmp_path: Path, monkeypatch) -> None:
    ca = directory_of(tmp_path, names=("r2",))
    for_replica(ca, "r1", [], 10).save(tmp_path, "tls")
    (tmp_path / "ca.crt").write_bytes(new_authority().certificate.public_bytes(PEM) + ca.certificate.public_bytes(PEM))
    for file in tmp_path.iterdir():
        file.write_bytes(file.read_bytes().replace(b"\n", b"\r\n"))
    certificates, later = Certificates(config_with(tmp_path), "r1"), time.time() + 8 * 86_400
    with capture_logs() as logs:
        certificates.warn()
        monkeypatch.setattr(time, "time", lambda: later)  # only the last quarter of a short lifetime gets the warning
        certificates.warn()
    assert [line["days_left"] for line in logs] == [1]


def test_init_and_cert(tmp_path: Path, capsys: Capture) -> None:
    assert run(["init", "a=db1", "b=[2001:db8::1]:7002", "ca=bücher.example", "--tls", "--out", str(tmp_path)]) == 0
    out, err = capsys.readouterr()
    files = tmp_path / "tls"
    assert f"A client needs only {files}/ca.crt" in out and "encrypted" not in err
    with capture_logs() as logs:
        found = [Certificates(load_config(tmp_path / "cell.toml"), name) for name in ("a", "b", "ca")]
    assert not logs and {each.days_left for each in found} == {DAYS - 1}
    strict = Trust(files / "ca.crt").context
    strict.verify_flags |= ssl.VERIFY_X509_STRICT
    _meet(strict, found[0].contexts.clients, "db1")
    assert run(["cert", str(files), "d = db4:7001, 10.0.0.4", "--client", "app", "--json"]) == 0
    assert {Path(file).stat().st_mode & 0o777 for file in json.loads(capsys.readouterr().out)["files"][::2]} == {0o600}
    refusals = {
        "d=db4": "--renew replaces it", "--new-ca": "never overwritten", "db4": "expected NAME=HOST",
        "../x=db4": "a name has", "--json": "name a replica"}  # fmt: skip
    for word, cause in refusals.items():
        assert run(["cert", str(files), word]) and cause in capsys.readouterr().err
    assert run(["cert", str(files), "d=DB4.,10.0.0.4,db5", "--renew"]) == 0 and not capsys.readouterr().err
    assert run(["cert", str(files), "a=other", "--renew", "--drop-hosts", "--days", "3"]) == 0
    assert "the certificate of a no longer has db1:" in capsys.readouterr().err
    with capture_logs() as logs:
        found[0].reload()
    assert [logs[0]["host"], logs[1]["days_left"]] == ["db1", 2]


@pytest.mark.parametrize("settings", [
    "tls_optional = true", "tls_auth_clients = true", 'tls_dir = ""',
    'tls_dir = "."\ntls_optional = true\ntls_auth_clients = true'])  # fmt: skip
def test_no_setting_only_seems_to_protect(tmp_path: Path, settings: str) -> None:
    with pytest.raises(InputError, match=r"\[cell\] tls_"):
        config_with(tmp_path, settings)


def test_an_empty_variable_does_not_turn_it_off() -> None:
    cell = {"FASTPAXOS_REPLICAS": "a=127.0.0.1", "FASTPAXOS_CELL_ID": "7", "FASTPAXOS_DATA": "/d"}
    assert load_settings(None, "a", cell | {"FASTPAXOS_TLS_DIR": "/t"}).tls_dir == Path("/t")
    with pytest.raises(InputError, match="FASTPAXOS_TLS_DIR is empty"):
        load_settings(None, "a", cell | {"FASTPAXOS_TLS_DIR": ""})


@pytest.mark.parametrize("tool", [
    "status rediss://127.0.0.1:1", "status https://127.0.0.1:1", "doctor rediss://127.0.0.1:1",
    "snapshot rediss://127.0.0.1:1", "member list rediss://127.0.0.1:1", "profile rediss://127.0.0.1:1"])  # fmt: skip
def test_a_tool_never_takes_rediss_for_plain(tool: str, capsys: Capture) -> None:
    assert run(tool.split()) and "need a CA: set FASTPAXOS_CA_FILE" in capsys.readouterr().err


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_nor_does_a_client(kind: type[Client], monkeypatch: pytest.MonkeyPatch) -> None:
    for client in (kind("rediss://h:7"), kind.from_url("rediss://h:7,i:8"), kind("h:7", ssl_ca_certs="ca")):
        assert client._options["ssl"] and client._options["ssl_check_hostname"]
    assert "ssl" not in kind("h:7")._options
    with pytest.raises(ValueError, match="contradicts"):
        kind("rediss://h:7", ssl=False)
    monkeypatch.setenv("FASTPAXOS_CA_FILE", "/ca")
    assert kind("h:7")._options["ssl_ca_certs"] == "/ca"
