"""Run the benchmarks about snapshots as a user does, for a short time; the figures are not checked."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from bench.runs import scale
from rich.console import Console
from tests.kit import ROOT


def bench(out: Path, *arguments: str) -> dict[str, Any]:
    command = [sys.executable, "-m", "bench", *arguments, "--json", "--out", str(out)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, cwd=ROOT)
    assert done.returncode == 0, done.stderr
    result: dict[str, Any] = json.loads(done.stdout)
    assert json.loads((out / f"{arguments[0]}.json").read_text()) == result
    return result


@pytest.mark.long
def test_snapshot(tmp_path: Path) -> None:
    result = bench(tmp_path, "snapshot", "--megabytes", "1", "--pairs", "2", "--seconds", "0.2", "--load", "4x2")
    (row,) = result["rows"]
    assert (row["clients"], row["depth"], row["megabytes"], row["keys"]) == (4, 2, 1, 9039)
    assert len(row["ratio_of_pairs"]) == 2
    assert row["low"] <= row["ratio"] <= row["high"]
    assert row["snapshots"] >= 2 and row["snapshots_given_up"] == 0
    assert row["snapshot_bytes"] > 9039 * 116
    assert row["snapshot_seconds"] > 0 and row["longest_step_ms"] > 0


@pytest.mark.long
def test_catchup(tmp_path: Path) -> None:
    result = bench(tmp_path, "catchup", "--writes", "3000", "--rounds", "1", "--seconds", "0.5")
    assert [row["source"] for row in result["rows"]] == ["log", "snapshot"]
    for row in result["rows"]:
        assert row["by_snapshot"] == 0  # the logs are short
        assert row["seconds"] > 0
        assert row["ratio"] == row["p99_ms"] / row["p99_ms_before"]


@pytest.mark.long
def test_scale() -> None:
    centre = scale.Point(2000, 100, 2, 3)
    result = scale.run({"replicas": (1, 3)}, centre, 1, 0.1, Console(quiet=True))
    assert [(row["axis"], row["keys"], row["replicas"]) for row in result["rows"]] == [
        ("centre", 2000, 3), ("replicas", 2000, 1),
    ]  # fmt: skip
    for row in result["rows"]:
        assert min(row["results"][name]["rps"] for name in ("SET", "GET")) > 0
        assert min(row[key] for key in ("start_seconds", "snapshot_seconds", "longest_step_ms")) > 0
    scale.show(result, Console(quiet=True))
