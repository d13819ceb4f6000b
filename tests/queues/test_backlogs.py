"""A bad day for each library, unmodified: a backlog, workers that die, a large job. Redis says what is right."""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from tests.kit.programs import require_tool
from tests.kit.sampling import ALL_CASES
from tests.queues.test_queues import PYTHON, installed
from tests.redis_server.witness import redis_server

from fastpaxos_live.testing import Cell

DAYS = Path(__file__).parent / "backlogs"
JOBS = 100_000 if ALL_CASES else 20_000  # some libraries enqueue one at a time, which takes minutes


def program(name, day="day"):
    """Return the command of a library's bad day, and its variables."""
    if name == "sidekiq":
        require_tool("sidekiq")
        return ["ruby", f"./sidekiq_{day}.rb"], {}
    library = installed(name)
    if name == "bullmq":
        return ["node", f"bullmq_{day}.cjs"], {"NODE_PATH": str(library / "node_modules")}
    return [*PYTHON, f"{name}_{day}.py"], {"PYTHONPATH": str(library)}


def live_through(name, port, jobs=JOBS, day="day"):
    command, variables = program(name, day)
    env = os.environ | variables | {"CELL": str(port), "JOBS": str(jobs)}
    done = subprocess.run(command, cwd=DAYS, env=env, capture_output=True, text=True, timeout=1200)
    assert done.returncode == 0, done.stdout + done.stderr[-3000:]
    return done.stdout.splitlines()


@pytest.mark.long
@pytest.mark.parametrize("name", ["bullmq", "rq", "celery", "sidekiq", "dramatiq", "huey", "arq", "saq"])
def test_a_bad_day_goes_as_on_redis(name, tmp_path):
    program(name)
    with redis_server(tmp_path) as port, Cell(tmp_path / "cell") as cell, ThreadPoolExecutor() as pool:
        master = cell.wait_ready()
        theirs = pool.submit(live_through, name, port)
        assert live_through(name, cell.ports[master % 3 + 1]) == theirs.result()
        assert len(theirs.result()) >= 3 and cell.master() == master and cell.info(master)["elections_won"] == 1
        cell.wait_equal()


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "lines"), [("bullmq", ["OOM 2000 0", "drained 0 2000", "ran twice"]), ("rq", ["refused", "1", "0"])])
def test_workers_meet_the_memory_limit_as_on_redis(name, lines, tmp_path):
    program(name)
    with redis_server(tmp_path) as port, Cell(tmp_path / "cell") as cell:
        for server in port, cell.ports[cell.wait_ready()]:
            assert live_through(name, server, day="full") == lines
