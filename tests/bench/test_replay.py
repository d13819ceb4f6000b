"""Real programs are captured on a real Redis and replayed on a fresh one. INFO of the two servers is the judge."""

import json
import os
import subprocess
import sys
import time
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from bench.load import workload_file
from bench.load.driver import Driver, Server
from bench.systems.contestants import redis_server
from tests.kit import ROOT
from tests.kit.programs import require_tool
from tests.queues.test_queues import installed

from fastpaxos_live.testing import HOST, connect
from fastpaxos_live.text import Address

APPS = Path(__file__).parent / "apps"
MARK = "zqsecret"
SECONDS = 5
PROGRAMS = ("pages", "sessions", "limiter", "bullmq", "rq", "stream")
NOISE = {"added_keys": 8, "added_bytes": 20_000}  # in a second; a smaller difference in growth is none

pytestmark = [pytest.mark.long, pytest.mark.timed]


def command_of(name, port, *more):
    """Return the command line of a program, and its variables."""
    if name in ("limiter", "bullmq"):
        words = ["limiter.cjs", port, *(more or [300])] if name == "limiter" else ["jobs.cjs", port]
        return [require_tool("node"), *map(str, words)], {"NODE_PATH": str(installed("bullmq") / "node_modules")}
    return [sys.executable, "steady.py", name, str(port)], {"PYTHONPATH": str(installed("rq"))} if name == "rq" else {}


@contextmanager
def running(name, port):
    command, variables = command_of(name, port)
    with subprocess.Popen(command, cwd=APPS, env=os.environ | variables, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout.readline() == "ready\n"
            yield
        finally:
            process.kill()


@contextmanager
def fresh_redis(directory):
    with redis_server(directory, "--appendonly", "no", program=require_tool("redis-server")) as port:
        yield port


def bench(*words):
    done = subprocess.run([sys.executable, "-m", "bench", *map(str, words)], cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0 and MARK not in done.stdout + done.stderr, done.stderr
    return done.stdout


def counted(port, work):
    """Return the server's figures for a second of that work."""
    with connect(port) as client:
        first, keys, began = client.info(), client.dbsize(), time.monotonic()
        work()
        second, keys, seconds = client.info(), client.dbsize() - keys, time.monotonic() - began
        own = len(str(first))  # about the reply to INFO
    added = {name: second[name] - value for name, value in first.items() if isinstance(value, int)}
    lookups = added["keyspace_hits"] + added["keyspace_misses"]
    return {
        "commands": added["total_commands_processed"] / seconds,
        "bytes_in": added["total_net_input_bytes"] / seconds,
        "bytes_out": (added["total_net_output_bytes"] - own) / seconds,
        "hit_rate": added["keyspace_hits"] / lookups if lookups else 1.0,
        "added_keys": keys / seconds,
        "added_bytes": (added["used_memory"] - added["mem_clients_normal"]) / seconds,
    }


def is_alike(figure, of_real, of_replay, factor=1.5, gap=0.15):
    real, replay = of_real[figure], of_replay[figure]
    noise = NOISE.get(figure, 0) + of_real["bytes_in"] / 10 * (figure == "added_bytes")  # large keys expire by chance
    if figure == "hit_rate":
        return abs(real - replay) <= gap
    return abs(real - replay) <= noise or (real * replay > 0 and 1 / factor <= replay / real <= factor)


def figures_of(name, directory):
    """Return the figures of a program, those of its replay, and the result of `load`."""
    file = directory / f"{name}.toml"
    with fresh_redis(directory / "real") as port, running(name, port):
        counted(port, lambda: time.sleep(4))  # until the first pages have expired
        real = counted(port, lambda: time.sleep(SECONDS))
        captured = counted(port, lambda: bench("capture", f"{HOST}:{port}", "--seconds", SECONDS, "--out", file))
    # MONITOR adds to the traffic, but not to the growth, which varies by chance from one period to the next.
    real |= {figure: captured[figure] for figure in NOISE}
    assert MARK not in file.read_text()
    workload = workload_file.read(str(file))
    with fresh_redis(directory / "replay") as port, closing(Driver([Server(Address(HOST, port))])) as driver:
        driver.prepare(workload)
        driver.measure(workload, 1)
        replay = counted(port, lambda: driver.measure(workload, SECONDS).flawless(name))
    with fresh_redis(directory / "load") as port:
        said = bench("load", f"{HOST}:{port}", "--workload", file, "--seconds", SECONDS, "--out", directory)
    return real, replay, json.loads((directory / "load.json").read_text()), said


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_replay_has_the_figures_of_its_program_or_says_that_it_has_not(name, tmp_path):
    real, replay, result, said = figures_of(name, tmp_path)
    print(name, *(f"{figure} {real[figure]:.6g} {replay[figure]:.6g}" for figure in real), said, sep="\n")
    unlike = {figure for figure in real if not is_alike(figure, real, replay)}
    assert name == "rq" or not unlike, "RQ's many small keys are at the edge of what a replay can model"
    # The three runs have their own chance, so only a clear difference must be named.
    named = {row["figure"] for row in result["likeness"] if row["replay_is"]}
    assert {one for one in unlike - {"commands"} if not is_alike(one, real, replay, 2, 0.2)} <= named
    assert ("Uncertain" in said) == bool(named)
