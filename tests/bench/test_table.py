"""Run `python -m bench table1`, `sweep` and `recovery` and check their output; the figures are not checked."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from tests.compat.recorded import lost_keys
from tests.kit import ROOT
from tests.kit.programs import require_tool

from fastpaxos_live.testing import wait_until

SETTINGS = {(65536, 1, "always"), (65536, 1, "never"), (1048576, 1, "always"), (1048576, 1, "never")}


@pytest.fixture(autouse=True)
def tools() -> None:
    require_tool("redis-server")
    require_tool("redis-benchmark")


def command(*arguments: str) -> list[str]:
    return [sys.executable, "-m", "bench", *arguments]


def bench(out: Path, *arguments: str) -> dict[str, Any]:
    """Return the printed result, which must equal the one in the file; `table` must accept it."""
    done = subprocess.run(
        command(*arguments, "--json", "--out", str(out)), capture_output=True, text=True, timeout=900, cwd=ROOT
    )
    assert done.returncode == 0, done.stderr
    result = json.loads(done.stdout)
    assert json.loads((out / f"{arguments[0]}.json").read_text()) == result
    assert lost_keys(result) == []
    return result


@pytest.mark.long
def test_table1(tmp_path: Path) -> None:
    result = bench(
        tmp_path, "table1", "--replicas", "3", "--rounds", "1", "--seconds", "0.05", "--database-mb", "1"
    )
    rows = result["rows"]
    lines = [(1, 5), (10, 5), (20, 5), (1, 8192), (4, 8192), (1, 32768)]
    assert [(row["workers"], row["value_bytes"], row["core"]) for row in rows] == [
        (*line, core) for line in lines for core in ("compiled", "reference")
    ]
    for row in rows:
        assert row["replicas"] == 3
        assert 0 < row["p50_ms"] <= row["p99_ms"] <= row["p999_ms"]
        assert row["to_paper"] == pytest.approx(row["rps"] / row["paper_rps"])
        assert row["to_paper"] * row["of_paper"] == pytest.approx(1)
        kilobytes = row["value_bytes"] / 1024
        assert row["figure"] == pytest.approx(row["rps"] * (kilobytes if row["unit"] == "KB/s" else 1))
        assert ("snapshots" in row) == (row["core"] == "compiled" and row["paper_snapshot_ratio"] is not None)
    for row in (row["snapshots"] for row in rows if "snapshots" in row):
        assert 0 < row["low"] <= row["ratio"] <= row["high"]
        assert (len(row["rps_with"]), len(row["rps_without"])) == (18, 18)
        assert 0 < row["whole"]["slowest"] <= row["whole"]["ratio"]
        assert row["whole"]["bytes"] > 1 << 20
    assert "prints no latencies" in result["settings"]["latency_of_the_paper"]


@pytest.mark.long
def test_sweep(tmp_path: Path) -> None:
    result = bench(
        tmp_path, "sweep", "--rounds", "2", "--seconds", "0.05", "--batch-bytes", "65536,1048576", "--window", "1",
        "--fsync", "always,never", "--value-bytes", "10", "--load", "1x1,5x2",
    )  # fmt: skip
    rows = result["rows"]
    assert {(row["batch_bytes"], row["window"], row["fsync"]) for row in rows} == SETTINGS
    assert {(row["value_bytes"], row["clients"], row["depth"]) for row in rows} == {(10, 1, 1), (10, 5, 2)}
    assert len(rows) == len(SETTINGS) * 2
    for row in rows:
        assert len(row["rps_of_rounds"]) == 2
        assert min(row["rps_of_rounds"]) <= row["rps"] <= max(row["rps_of_rounds"])
        assert row["rps"] > 0
    assert [chosen["fsync"] for chosen in result["choice"]] == ["always", "never"]
    for chosen in result["choice"]:
        assert (chosen["batch_bytes"], chosen["window"], chosen["fsync"]) in SETTINGS
        assert f"batch_bytes = {chosen['batch_bytes']}" in chosen["why"]


@pytest.mark.long
def test_recovery(tmp_path: Path) -> None:
    result = bench(tmp_path, "recovery", "--keys", "20000", "--rounds", "1")
    rows = {row["what"]: row for row in result["rows"]}
    alone = rows["compiled: a replica, from its log"]
    assert alone["keys"] == 20000
    assert rows["reference: a replica, from its log"]["keys"] == 2000
    for row in (alone, rows["redis alone: from its AOF"]):
        assert row["log_bytes"] > 20000 * 116
        assert row["replay_seconds"] < row["seconds"]
        assert row["rss_bytes"] > row["rss_empty_bytes"]
    assert rows["compiled: the cell, from its logs"]["seconds"] > 0
    saved = rows["compiled: a replica, from a snapshot"]
    assert saved["keys"] == 20000
    assert alone["snapshot"] == 0 < saved["snapshot"]
    target = 0.95 * result["rows"][-1]["rss_per_key"]  # of redis-server; the other target is for a million keys
    assert saved["targets"] == {"rss_per_key": pytest.approx(target)}
    assert rows["reference: the cell, from snapshots"]["seconds"] > 0


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["--fsync", "sometimes"], "fsync 'sometimes': expected always, interval:MS or never"),
        (["--window", "0"], "[limits] window"),
        (["--batch-bytes", "1"], "[limits] batch_bytes"),
        (["--value-bytes", "-1"], "'-1'"),
        (["--load", "50"], "'50'"),
    ],
)
def test_a_wrong_setting_is_one_line(tmp_path: Path, arguments: list[str], said: str) -> None:
    done = subprocess.run(
        command("sweep", *arguments, "--out", str(tmp_path)), capture_output=True, text=True, timeout=60, cwd=ROOT
    )
    assert done.returncode == 2
    assert said in done.stderr
    assert done.stderr.count("\n") == 1
    assert done.stdout == ""


def children(pid: int) -> list[int]:
    return [int(word) for word in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


@pytest.mark.sample(1)
@pytest.mark.parametrize("how", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_ends_all_children(tmp_path: Path, how: signal.Signals) -> None:
    process = subprocess.Popen(
        command("recovery", "--out", str(tmp_path)), cwd=ROOT, stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL, start_new_session=True,
    )  # fmt: skip
    try:
        started = wait_until(lambda: found if len(found := children(process.pid)) == 3 else [], "three replicas")
        process.send_signal(how)
        assert process.wait(60) != 0
        wait_until(lambda: not any(os.path.exists(f"/proc/{pid}") for pid in started), "the end of its replicas")
    finally:
        process.kill()
        process.wait()
