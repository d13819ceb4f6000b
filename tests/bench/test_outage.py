"""`bench outage` counts what each system loses, and the other systems get a fair network and disk."""

import socket
import subprocess
import sys
from contextlib import nullcontext
from pathlib import Path

import pytest
from bench.report import markdown, results, timeline
from bench.runs import outage
from bench.systems import contestants, sync_filter
from bench.systems.faults import Fault
from rich.console import Console
from tests.kit.programs import require_tool

from fastpaxos_live.testing import HOST, WAIT_S, connect

TIMES = {b"before": -0.05, b"gone": 1.05, b"after": 2.55, b"last": 3.95}


def test_a_write_that_is_lost_does_not_end_the_pause():
    row = outage.tally(TIMES, TIMES.keys() - {b"gone"} | {b"never acknowledged"}, 1.0)
    assert (row["acknowledged"], row["lost"], row["pause_ms"]) == (4, 1, pytest.approx(2550))
    assert [at for at, rate in zip(row["times_s"], row["lost_rps"], strict=True) if rate] == [1.0]


def test_a_system_that_never_recovers_pauses_until_the_end():
    assert outage.tally({b"key": -1.0}, {b"key"}, 1.0)["pause_ms"] == 1000 * (1 + outage.AFTER_S)


@pytest.mark.long
def test_the_picture_and_the_table_of_the_manual(tmp_path):
    rows = [{"system": "one", "fault": "kill", **outage.tally(TIMES, {b"after"}, 1.0)}]
    settings = {"clients": 3, "interval_ms": 10, "seconds": 1.0, "systems": {}}
    results.save(results.result("outage", results.Facts({}, "", "2026-01-01"), settings, rows), tmp_path)
    tables = markdown.make([tmp_path], tmp_path)
    assert "| one | kill | 2,550 | 4 | 3 |" in tables["outage"]
    assert timeline.FILE in tables["outage-picture"] and (tmp_path / timeline.FILE).exists()


@pytest.mark.long
@pytest.mark.parametrize(
    ("system", "fault"), [("cell", "kill"), ("cell", "cut"), ("Valkey", "cut"), ("etcd", "kill"), ("etcd", "cut")]
)
def test_only_a_valkey_that_is_cut_off_loses_writes(system, fault, tmp_path):
    known, skipped = outage.systems()
    name = next((name for name in known if name.startswith(system)), "") or pytest.skip("; ".join(skipped))
    with known[name].start(tmp_path / "system", Fault(fault)) as trio:
        row = outage.measure(trio, 10.0 if system == "Valkey" else 3.0)  # Sentinels may need a second election
    assert row["acknowledged"] > row["lost"] and bool(row["lost"]) == (system == "Valkey")
    assert fault == "kill" or 0 in row["kept_rps"]


@pytest.mark.long
def test_replicas_of_redis_get_tcp_nodelay(tmp_path):
    with socket.create_server((HOST, 0)) as listener:
        code = f"from socket import *; print(create_connection({listener.getsockname()}).getsockopt(6, TCP_NODELAY))"
        with contestants.process([sys.executable, "-c", code], tmp_path / "log", no_delay=True) as child:
            child.wait(WAIT_S)
    assert (tmp_path / "log").read_text() == "1\n"
    with contestants.redis_replicated(tmp_path / "redis", 1, require_tool("redis-server")) as system:
        assert "no_delay" in Path(f"/proc/{connect(system.ports[1]).info()['process_id']}/maps").read_text()


def test_the_filter_answers_the_syncs_of_one_child():
    if why := sync_filter.obstacle():
        pytest.skip(why)

    def sync_a_pipe():  # which a real sync refuses
        code = "import os, time; t = time.monotonic(); os.fsync(1); os.fdatasync(1); print(time.monotonic() - t)"
        return subprocess.run([sys.executable, "-I", "-S", "-c", code], capture_output=True, timeout=WAIT_S)

    assert float(sync_filter.launch(sync_a_pipe, 10).stdout) >= 0.02
    assert sync_a_pipe().returncode == 1


@pytest.mark.long
def test_a_system_that_does_not_start_costs_no_finished_rows(monkeypatch):
    def fail(*_):
        raise AssertionError("it does not start")

    monkeypatch.setattr(outage, "measure", lambda *_: outage.tally(TIMES, set(TIMES), 1.0))
    known = {"sound": outage.System(lambda *_: nullcontext(), ""), "broken": outage.System(fail, "")}
    with pytest.raises(AssertionError) as raised:
        outage.run(known, [], 1.0, Console(quiet=True))
    assert [row["system"] for row in results.kept(raised.value)["rows"]] == ["sound"] * 2
