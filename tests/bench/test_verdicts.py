"""A sweep's answer is that of a real client on the same cell, and a long tail is laid at the right door."""

import json
import os
import re
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from bench.runs.grid import BASE
from bench.runs.windows import Deployment, started_cell
from bench.systems import hardware
from tests.bench.test_replay import APPS, bench, command_of, fresh_redis, running
from tests.kit import ROOT

from fastpaxos_live.testing import HOST

ONE_SETTING = "--quick --explain --fsync always --batch-requests 0 --rounds 2".split()
P99_MS = 100

pytestmark = [pytest.mark.long, pytest.mark.timed]


def test_the_answer_is_what_a_limiter_in_node_achieves_on_one_connection(tmp_path):
    with fresh_redis(tmp_path / "redis") as port, running("limiter", port):
        bench("capture", f"{HOST}:{port}", "--seconds", 2, "--out", file := tmp_path / "limiter.toml")
    with ExitStack() as stack:
        with hardware.disks(5):
            cell, _ = started_cell(stack, tmp_path / "cell", BASE, Deployment())
        port, answers = cell.ports[cell.master()], {}
        for rate, seconds in (300, 5), (5000, 5), (200_000, 1):
            command, variables = command_of("limiter", port, rate, seconds)
            done = subprocess.run(command, cwd=APPS, env=os.environ | variables, capture_output=True, check=True)
            node = json.loads(done.stdout.splitlines()[-1])
            aim = "--rate", rate, "--p99", P99_MS, "--allow-unconfined", "--json", "--out", tmp_path
            [row] = json.loads(bench("sweep", f"{HOST}:{port}", "--workload", file, *ONE_SETTING, *aim))["advice"][
                "aim"
            ]
            print(rate, node, {key: row.get(key) for key in ("is_kept", "rps", "p99_ms", "limited_by")})
            answers[rate] = node["p99_ms"] <= P99_MS, row["is_kept"]
    assert answers == {300: (True, True), 5000: (True, True), 200_000: (False, False)}


def test_the_answer_is_what_six_workers_achieve_with_their_pipelines(tmp_path):
    with fresh_redis(tmp_path / "redis") as port, running("scores", port):
        bench("capture", f"{HOST}:{port}", "--seconds", 3, "--out", file := tmp_path / "scores.toml")
    with ExitStack() as stack:
        with hardware.disks(5):
            cell, _ = started_cell(stack, tmp_path / "cell", BASE, Deployment())
        port, answers = cell.ports[cell.master()], {}
        # Without pipelines, six clients would reach 1,200 a second at most. With them it is 60,000.
        for rate, seconds in (1800, 5), (5000, 5), (80_000, 1):
            command = command_of("scores", port, rate, seconds)[0]
            done = subprocess.run(command, cwd=APPS, capture_output=True, check=True)
            own = json.loads(done.stdout.splitlines()[-1])
            aim = "--rate", rate, "--clients", 6, "--p99", P99_MS, "--allow-unconfined", "--out", tmp_path
            said = bench("sweep", f"{HOST}:{port}", "--workload", file, *ONE_SETTING, *aim)
            print(rate, own, said.partition("Advice")[2], sep="\n")
            answers[rate] = own["p99_ms"] <= P99_MS, re.findall(r"^(Yes|No|Unknown):", said, re.M)
    assert answers == {1800: (True, ["Yes"]), 5000: (True, ["Yes"]), 80_000: (False, ["No"])}


def descendants(pid):
    with suppress(OSError):
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            for child in map(int, children.read_text().split()):
                yield from (child, *descendants(child))


def is_replica(pid):
    with suppress(OSError):
        return b"serve" in Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    return False


@pytest.mark.parametrize("culprit", ["the cell", "this machine"])
def test_stops_of_15_ms_in_each_100_are_blamed_on_their_cause(tmp_path, culprit):
    aim = "--load 50x1 --rate 2000 --p99 10ms --sync 0.1ms --out".split()
    command = [sys.executable, "-m", "bench", "sweep", *ONE_SETTING, *aim, str(tmp_path)]
    with open(tmp_path / "said", "w") as said, subprocess.Popen(command, cwd=ROOT, stdout=said) as sweep:
        while sweep.poll() is None:
            pids = [pid for pid in (sweep.pid, *descendants(sweep.pid)) if culprit != "the cell" or is_replica(pid)]
            for number, seconds in (signal.SIGSTOP, 0.015), (signal.SIGCONT, 0.085):
                for pid in pids:
                    with suppress(ProcessLookupError):
                        os.kill(pid, number)
                time.sleep(seconds)
    advice = " ".join((tmp_path / "said").read_text().partition("Advice")[2].split())
    print(advice)
    assert sweep.returncode == 0 and f"{culprit} is to blame" in advice and advice.count("is to blame") == 1
    assert ('No: "always"' in advice) if culprit == "the cell" else "the machine has paused" in advice
