"""`bench cost`: its loads, its arithmetic, and that its counts are those of the work."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from bench.__main__ import app
from bench.load import process_counts
from bench.report.tables import parts_of
from bench.runs import cost, cost_cell, cost_core
from bench.runs.cost_cell import Reading
from tests.kit import ROOT
from tests.kit.programs import require_tool

PROFILE = """\
ob=/x/fastpaxos_live/_core.cpython-311-x86_64-linux-gnu.so
fn=put
0 100
cob=/usr/lib/libc.so.6
cfn=memcpy
calls=2 0
0 20
cfn=hash
calls=1 0
0 3
cob=/usr/bin/python3
cfn=PyBytes_FromStringAndSize
calls=1 0
0 4000
0
fn=hash
0 3
ob=/usr/bin/python3
fn=PyBytes_FromStringAndSize
0 1000
cob=/usr/lib/libc.so.6
cfn=memcpy
calls=1 0
0 3000
ob=/usr/lib/libc.so.6
fn=memcpy
0 3020
"""


def bench(out: Path, *arguments: str, **env: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "bench", "cost", *arguments, "--out", str(out)]
    return subprocess.run(command, capture_output=True, text=True, timeout=900, cwd=ROOT, env=os.environ | env)


def saved(out: Path) -> dict[str, Any]:
    return json.loads((out / "cost.json").read_text())


def test_loads() -> None:
    assert tuple(cost.name_of(cost.asked(text)) for text in cost.LOADS) == cost.LOADS
    assert cost.asked(" set:16X1:64KiB") == cost.asked("SET:16x1:65536")
    assert (cost.asked("GET95:50x16").read_share, cost.asked("SET:4x1:1M").keys) == (0.95, 9)
    for text in ("", "SET", "SET:0x1", "GET100:1x1", "SET:1x1:0", "SET:1x1:5M"):
        with pytest.raises(ValueError, match=repr(text)):
            cost.asked(text)


def test_a_cell_alone_counts_no_members(tmp_path, capsys, monkeypatch):
    asked = []
    monkeypatch.setattr(cost, "run", lambda settings, _: asked.extend(settings.loads) or sys.exit())
    command = ["cost", "--only", "cell", "--out", str(tmp_path)]
    for loads in ("ZADD:50x16", "SET:1x1,HSET:1x1"):
        assert app([*command, "--loads", loads], standalone_mode=False) == 2
        assert "counted only in the core" in capsys.readouterr().err
    with pytest.raises(SystemExit):
        app(command, standalone_mode=False)
    assert tuple(map(cost.name_of, asked)) == cost.LOADS[:-2]


def test_instructions_are_those_of_the_core_and_of_its_calls_of_the_c_library() -> None:
    assert cost_core.instructions(PROFILE.splitlines(keepends=True)) == 100 + 20 + 3


def test_counts_are_of_whole_snapshot_cycles() -> None:
    written = [(0, 0), (9000, 7), (9100, 7), (9600, 9), (9999, 9)]
    readings = [Reading({"disk_bytes": total}, 10 * i, 5 * i, newest) for i, (total, newest) in enumerate(written)]
    assert cost_cell.per_operation(readings, 20) == {
        "disk_bytes": 30, "disk_bytes_a_byte": 3, "snapshot_cycles": 1, "operations": 20}
    assert cost_cell.per_operation(readings[:3], 20) == {
        "disk_bytes": 455, "disk_bytes_a_byte": 45.5, "snapshot_cycles": 0, "operations": 20}


def test_the_driver_gets_the_right_replies_from_the_cores(tmp_path: Path) -> None:
    """It raises LoadError otherwise, or if the cell stays below its level."""
    found = cost_core.measure(ROOT / "src", cost.asked("GET50:2x2:1K", keys=10), None, tmp_path)
    assert found.keys() == {"master", "follower"}


def test_the_report_has_the_tables_and_the_notes_of_the_terminal() -> None:
    row = cost.row(cost.asked("SET:1x1"), "master", {"this": {"instructions": 3000}, "that": {"instructions": 2000}})
    settings = {"parts": ["core"], "that": "another", "skipped": {}}
    table, *notes = parts_of({"kind": "cost", "settings": settings, "rows": [row]})
    assert dict(line[:2] for line in table.lines()[1:]) == {"SET:1x1": "3,000", "that": "2,000", "this / that": "1.500"}
    assert "that: another" in notes


@pytest.mark.long
def test_system_calls_of_new_threads_count() -> None:
    if why := process_counts.why_no_system_calls():
        pytest.skip(why)
    program = (
        "import os, threading; print(flush=True); input();"
        "threading.Thread(target=lambda: ([os.getppid() for _ in range(5000)], print(flush=True), input())).start()")
    with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        child.stdout.readline()
        with process_counts.system_call_counters(child.pid) as counters:
            os.write(child.stdin.fileno(), b"\n")
            child.stdout.readline()
            counted = process_counts.read(child.pid, counters)["system_calls"]
        child.communicate(b"\n")
    assert 5000 <= counted < 5200


@pytest.mark.long
def test_a_cell_writes_each_value(tmp_path: Path) -> None:
    done = bench(tmp_path, "--loads", "SET:4x1:64K,GET:2x2", "--keys", "100", "--only", "cell", "--seconds", "1")
    assert done.returncode == 0, done.stderr
    assert "at the follower" in done.stdout
    master, follower, reads, _ = (row["results"]["this"] for row in saved(tmp_path)["rows"])
    assert master["disk_bytes_a_byte"] > 0.9 and follower["disk_bytes"] > 0
    assert "disk_bytes_a_byte" not in reads and reads["processor_ns"] > 0
    if not process_counts.why_no_system_calls():
        assert master["system_calls"] >= 2  # a recv and a send


@pytest.mark.long
def test_a_copy_of_the_program_has_the_same_instructions(tmp_path: Path) -> None:
    require_tool("valgrind")
    shutil.copytree(ROOT / "src", tmp_path / "copy/src")
    options = ("--loads", "SET:10x16", "--keys", "1000", "--only", "core", "--against", str(tmp_path / "copy"))
    done = bench(tmp_path, *options, "--require", "0.9", "--at", "follower")
    assert done.returncode == 1
    assert "instructions above 0.9" in done.stderr and "SET:10x16 at the follower" in done.stderr
    assert bench(tmp_path, *options, "--require", "1.002").returncode == 0
    master, follower = saved(tmp_path)["rows"]
    assert [row["ratios"]["instructions"] for row in (master, follower)] == pytest.approx([1, 1], abs=0.002)
    assert master["results"]["this"]["instructions"] > follower["results"]["this"]["instructions"] > 100


@pytest.mark.long
def test_members_of_collections_are_counted_in_the_core(tmp_path):
    done = bench(tmp_path, "--loads", "hset:2x4,ZADD:2x4", "--keys", "2000", "--at", "follower", PATH=str(tmp_path))
    assert done.returncode == 0, done.stderr
    hset, zadd = saved(tmp_path)["rows"]
    assert (hset["load"], zadd["load"]) == ("HSET:2x4", "ZADD:2x4")
    assert zadd["results"]["this"]["hashed_bytes"] > hset["results"]["this"]["hashed_bytes"] > 1000  # whole leaves


@pytest.mark.long
def test_without_valgrind_instructions_are_skipped(tmp_path: Path) -> None:
    options = ("--loads", "SET:2x2", "--keys", "10", "--only", "core")
    done = bench(tmp_path, *options, PATH=str(tmp_path))
    assert done.returncode == 0, done.stderr
    assert "instructions are not counted: valgrind is not installed" in done.stdout
    done = bench(tmp_path, *options, "--against", str(ROOT), "--require", "1.02", PATH=str(tmp_path))
    assert done.returncode == 1 and "--require needs instructions" in done.stderr


@pytest.mark.long
def test_errors_are_a_line(tmp_path: Path) -> None:
    (tmp_path / "src/fastpaxos_live").mkdir(parents=True)
    for arguments, code, words in (
        (("--loads", "50x16"), 2, "expected a load"),
        (("--require", "1"), 2, "give --against"),
        (("--against", "no such commit"), 1, "is not a commit"),
        (("--against", str(tmp_path)), 1, "is not built"),
    ):
        done = bench(tmp_path, *arguments)
        assert done.returncode == code and words in done.stderr and done.stderr.count("\n") == 1, done.stderr
