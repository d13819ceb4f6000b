"""BullMQ as a load: jobs that do nothing, from their adding to their completion."""

import json
import os
import shutil
import subprocess
from functools import cache
from pathlib import Path

from fastpaxos_live.testing import HOST

from .errors import LoadError
from .redis_benchmark import LIMIT_S

PROGRAM = Path(__file__).with_name("bullmq.cjs")


def _node(*arguments: object, limit_s: float = LIMIT_S) -> subprocess.CompletedProcess[str]:
    # Node looks for packages beside the program, but `npm install` puts them into the user's directory.
    places = [str(Path.cwd() / "node_modules"), *filter(None, [os.environ.get("NODE_PATH")])]
    env = os.environ | {"NODE_PATH": os.pathsep.join(places)}
    try:
        return subprocess.run(["node", *map(str, arguments)], capture_output=True, text=True, timeout=limit_s, env=env)
    except subprocess.TimeoutExpired:
        raise LoadError(f"BullMQ: not done after {limit_s:.0f} s") from None


@cache
def missing() -> str:
    """Return why it can't run here, or ""."""
    if not shutil.which("node"):
        return "BullMQ needs Node.js, which is not installed"
    if not _node("-e", "require('bullmq'); require('ioredis')").returncode:
        return ""
    return "BullMQ is not installed (npm install bullmq ioredis, in this directory or in NODE_PATH)"


def measure(port: int, clients: int, seconds: float) -> dict[str, float]:
    """Keep that many jobs under way. Returns rps, p50_ms, p99_ms and requests, all of jobs. Raises LoadError."""
    done = _node(PROGRAM, HOST, port, clients, seconds, limit_s=LIMIT_S + seconds)
    if done.returncode:
        raise LoadError(f"BullMQ: {' '.join(done.stderr.split())[:300]}")
    found: dict[str, float] = json.loads(done.stdout.splitlines()[-1])
    return found
