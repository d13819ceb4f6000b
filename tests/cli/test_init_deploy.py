"""`init --deploy`: the files that it writes, fits to the cell, and leaves alone."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.deploy.files import DEPLOY, is_ignored
from tests.kit.programs import require_tool

from fastpaxos_live.cli.application import run

OUT = Path("cell/deploy")


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def init(line: str) -> int:
    return run(["init", "--out", "cell", *line.split()])


def jobs() -> dict[str, dict[str, Any]]:
    return {job["job_name"]: job for job in yaml.safe_load((OUT / "prometheus.yaml").read_text())["scrape_configs"]}


def test_without_a_cell_it_writes_the_examples_and_a_cell_may_follow() -> None:
    assert init("--deploy") == 0
    assert {path.name for path in OUT.iterdir()} == {".dockerignore", *(path.name for path in DEPLOY.iterdir())}
    assert (OUT / "haproxy.cfg").read_text() == (DEPLOY / "haproxy.cfg").read_text()
    assert is_ignored("fastpaxos-password", OUT) and not is_ignored("fastpaxos_live-1-cp311.whl", OUT)
    assert list(OUT.parent.iterdir()) == [OUT] and OUT.parent.stat().st_mode & 0o077 == 0
    assert init("a=one") == 0


def test_the_files_list_the_replicas_and_edits_stay(capsys: pytest.CaptureFixture[str]) -> None:
    assert init("--deploy --cell shop a=one b=two:6379") == 0
    assert jobs()["fastpaxos-shop"]["static_configs"] == [{"targets": ["one:9001", "two:8379"]}]
    proxy = (OUT / "haproxy.cfg").read_text()
    assert proxy.count("server b two:6379 port 8379\n") == 2 and "example" not in proxy
    (OUT / "haproxy.cfg").unlink()
    (OUT / "alerts.yaml").write_bytes(b"\xff mine")
    assert init("--deploy a=one") == 1
    assert "`fastpaxos-live init --deploy --out cell`" in capsys.readouterr().err
    assert init("--deploy --json") == 0
    assert json.loads(capsys.readouterr().out)["deploy"] == {
        "directory": str(OUT), "written": ["haproxy.cfg"], "kept": ["alerts.yaml"]}
    assert (OUT / "haproxy.cfg").read_text() == proxy and (OUT / "alerts.yaml").read_bytes() == b"\xff mine"


@pytest.mark.parametrize("line", ["", "--deploy --tls", "--deploy --cell shop"])
def test_a_cell_needs_replicas(line: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert init(line) == 2
    assert "NAME=HOST" in capsys.readouterr().err and not OUT.parent.exists()


def test_the_place_is_taken(capsys: pytest.CaptureFixture[str]) -> None:
    assert init("--deploy --data deploy a=one") == 1
    assert "is a replica's directory" in capsys.readouterr().err and not OUT.exists()
    Path("cell/cell.toml").unlink()
    OUT.touch()
    assert init("--deploy") == 1
    assert f"{OUT} is not a directory" in capsys.readouterr().err


@pytest.mark.long
@pytest.mark.parametrize("options", ["--no-password", "--tls --cells 2"])
def test_haproxy_and_prometheus_accept_their_files(options: str) -> None:
    assert init(f"--deploy {options} a=127.0.0.1 b=[::1] c=localhost") == 0
    assert {name: (job.get("scheme"), "basic_auth" in job) for name, job in jobs().items()} == (
        {"fastpaxos-1": ("https", True), "fastpaxos-2": ("https", True)} if "--tls" in options
        else {"fastpaxos": (None, False)})
    subprocess.run([require_tool("haproxy"), "-c", "-f", OUT / "haproxy.cfg"], check=True)
    subprocess.run([require_tool("promtool"), "check", "config", OUT / "prometheus.yaml"], check=True)
