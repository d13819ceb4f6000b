"""`cert --renew` and `secret` lose no host, and leave no old copy to be deployed."""

from pathlib import Path

import pytest

from fastpaxos_live.cli.application import run
from fastpaxos_live.ops.setup.authority import LOCAL_HOSTS
from fastpaxos_live.server.tls.certificates import hosts_in


@pytest.fixture(autouse=True)
def in_the_directory_of_a_cell(tmp_path, monkeypatch):
    assert run(["init", "--out", str(tmp_path), "--tls", "a=db1", "b=db2", "c=db3"]) == 0
    monkeypatch.chdir(tmp_path)


def test_a_renewal_keeps_the_hosts():
    for words, code, hosts in (
        ("a=10.0.0.1", 0, "db1 10.0.0.1"), ("a, b", 0, "db1 10.0.0.1"), ("b a=db1", 0, "db1 10.0.0.1"),
        ("a=new --drop-hosts", 0, "new"), ("a --drop-hosts", 2, "new"), ("a d", 2, "new"), ("a=db1 b", 2, "new"),
    ):
        assert run(["cert", "tls", "--renew", *words.split()]) == code
        assert sorted(hosts_in(Path("tls/replica-a.crt"))) == sorted([*hosts.split(), *LOCAL_HOSTS])


def test_the_copies_for_the_machines_follow(capsys):
    Path("machines/c/secret").write_text("edited")
    assert run(["cert", "tls", "--renew", "a=db1"]) == 0 and run(["secret", "begin", "secret"]) == 0
    for name in ("secret", "tls/replica-a.crt", "tls/replica-a.key"):
        copy, original = Path("machines/a", name), Path(name)
        assert (copy.read_bytes(), copy.stat().st_mode) == (original.read_bytes(), original.stat().st_mode)
    assert not Path("machines/b/tls/replica-a.key").exists()
    assert Path("machines/c/secret").read_text() == "edited" and "machines/c/secret was" in capsys.readouterr().err
