"""`sweep`, `table1` and `latency` on emulated hardware, and what Ctrl-C leaves of them."""

import io
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from bench.__main__ import app
from bench.cli.options import parse_shapes
from bench.load import build
from bench.report import paper
from bench.runs import table1
from bench.systems import hardware
from rich.console import Console
from tests.bench.test_commands import bench, children, result_of
from tests.kit import ROOT
from tests.kit.programs import require_tool

from fastpaxos_live.testing import PROGRAM

DIRECT = """
import fcntl, os
file = os.open("file", os.O_CREAT | os.O_DIRECT, dir_fd=os.open(".", 0))
assert not fcntl.fcntl(file, fcntl.F_GETFL) & os.O_DIRECT
fcntl.fcntl(file, fcntl.F_SETFL, os.O_DIRECT)
assert not fcntl.fcntl(file, fcntl.F_GETFL) & os.O_DIRECT
"""
NOTING_LOAD = """
import pathlib, sys, redis
client = redis.Redis(port=int(sys.argv[1]))
witnesses = client.execute_command("FPL.MEMBER", "LIST").replace(b" ", b"").count(b'"witness":true')
pathlib.Path("seen").write_text(f"{client.info()['redis_mode']} {witnesses}")
while True:
    client.incr("n")
"""


def test_an_emulated_disk_has_its_own_syncs_and_no_direct_writes(tmp_path, monkeypatch):
    monkeypatch.setattr(build, "BUILD", tmp_path / "with a space")
    before = dict(os.environ)
    with hardware.disks(2):
        assert hardware.sync_latency_us()[0] >= 2000
        subprocess.run([sys.executable, "-S", "-c", DIRECT], cwd=tmp_path, check=True)
    assert os.environ == before


def test_a_load_may_be_typed_as_other_commands_print_it():
    assert parse_shapes("1 x 1, SET:50X16") == parse_shapes("1x1,50x16")


@pytest.mark.parametrize(
    ("words", "why"),
    [(["--out", f"{__file__}/out"], "another --out"), (["--load", "1x1:4K"], "--value-bytes"),
     (["127.0.0.1:1", "--proxy"], "the sweep's own cell")],
    ids=["out", "load", "proxy"],
)
def test_a_sweep_is_refused_before_it_measures(words, why, capsys):
    assert app(["sweep", *words], standalone_mode=False)
    assert why in capsys.readouterr().err


@pytest.mark.long
def test_a_table_that_is_out_of_time_stops_filling_and_says_so():
    settings = table1.Settings([3], 1, 0.05, lines=paper.TABLE_1[:1], whole=False, limit_s=0, file_bytes=64 << 10)
    console = Console(file=io.StringIO(), width=200)
    table1.show(result := table1.run(settings, console), console)
    assert "a database of 4 MB (the paper: 100 MB)" in console.file.getvalue()
    assert "too few writes for that percentile" in console.file.getvalue()
    assert "a whole one" not in result["settings"]["snapshots"]


@pytest.mark.long
def test_a_sweep_changes_the_settings_of_its_cell(tmp_path):
    grid = "--load", "50x4", "--fsync", "always,never", "--rounds", "2", "--seconds", "0.2", "--rates", "0"
    result = result_of(tmp_path, "sweep", "--quick", *grid, "--batch-bytes", "4K,16K,64K,1M", "--sync", "20ms")
    rows = {row["name"].removesuffix(",50x4"): row for row in result["rows"]}
    assert rows.keys() == {f"{fsync},{limit}" for fsync in ("always", "never") for limit in ("4K", "16K", "64K", "1M")}
    assert rows["always,4K"]["batch_operations"] <= 29 < rows["always,1M"]["batch_operations"]
    syncs = {name: row["syncs_per_s"] * row["batch_operations"] / row["rps"] for name, row in rows.items()}
    assert syncs["never,4K"] < syncs["always,4K"] / 2 and rows["always,1M"]["p50_ms"] >= 20
    assert result["machine"]["emulated_sync_ms"] == 20 and result["advice"]["fsync"] == "always"
    assert (tmp_path / "figures/sweep.png").exists()


@pytest.mark.long
def test_a_quick_sweep_behind_the_proxy_and_with_a_witness_ends_with_one_screen_in_the_working_directory(tmp_path):
    (program := tmp_path / "load.py").write_text(NOTING_LOAD)
    grid = "--fsync always,never --batch-requests 0 --rounds 2 --seconds 0.2 --proxy --witness".split()
    line = [*PROGRAM, "bench", "sweep", "--quick", *grid, "--run", f"{sys.executable} {program} {{port}}"]
    done = subprocess.run(line, cwd=tmp_path, capture_output=True, text=True)
    assert done.stdout.startswith("Advice for the compiled core, behind the proxy, with a witness\n"), done.stderr
    assert len(done.stdout.splitlines()) < 30 and (tmp_path / "seen").read_text() == "standalone 1"
    result = json.loads((tmp_path / "fastpaxos-bench/sweep.json").read_text())
    assert result["machine"]["directory"] == str(tmp_path / "fastpaxos-bench")
    assert (result["settings"]["proxy"], result["settings"]["witness"], len(result["rows"])) == (True, True, 2)


@pytest.mark.long
def test_reads_beside_writers_on_emulated_hardware(tmp_path):
    require_tool("redis-server")
    done = bench("latency", "--sync", "10", "--delay", "5", "--rounds", "1", "--seconds", "0.2", "--out", str(tmp_path))
    assert "emulated: a disk for each process with syncs of 10 ms, and a round trip of 5 ms" in done.stdout, done.stderr
    values = {row["name"]: row["value"] for row in json.loads((tmp_path / "latency.json").read_text())["rows"]}
    assert values["SET 1 x 1, p50 us"] >= 15_000 and values["GET beside 5 writers, p50 us"] > 0
    assert values["redis alone, GET beside 5 writers, their SETs/s"] <= 5 / 0.010


@pytest.mark.long
@pytest.mark.parametrize(
    ("command", "early"),
    [
        ("sweep --quick --rounds 1000 --seconds 0.05 --load 1x1", ("starting", "warming", "round 1:")),
        ("table1 --replicas 3 --database-mb 1 --rounds 1 --seconds 1.5", ("starting", "filling", " 1 x 5 B")),
    ],
    ids=["sweep", "table1"],
)
def test_ctrl_c_keeps_the_rows_and_nothing_else(command, early, tmp_path):
    line = [sys.executable, "-m", "bench", *command.split(), "--out", str(tmp_path)]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    with subprocess.Popen(line, cwd=ROOT, process_group=0, **pipes) as process:
        try:
            skipped = *early, "a run that was killed"  # by another test
            progress = next(said for said in process.stderr if not any(word in said for word in skipped))
            assert progress.startswith("step ")
            replicas = children(process.pid)
            words = Path(f"/proc/{replicas[0]}/cmdline").read_text().split("\0")
            data = next(one for one in Path(words[words.index("--config") + 1]).parents if one.name[:6] == "bench-")
            os.killpg(process.pid, signal.SIGINT)  # as a terminal does
            out, errors = process.communicate(timeout=60)
        finally:
            process.kill()
    assert process.returncode == 130 and "the finished rows are in" in errors and "Traceback" not in errors
    result = json.loads((tmp_path / f"{line[3]}.json").read_text())
    assert result["rows"] and result["incomplete"] == "interrupted" and "compiled" in out
    assert not data.exists() and not any(Path(f"/proc/{pid}").exists() for pid in replicas)
