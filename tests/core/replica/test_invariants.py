"""The checks of debugging builds (`core/replica/invariants.pyx`): each line that is tested here ends the process.

The tests spoil the checked data on purpose, through an entry that only these builds have; `make asan` tests one of
them.
"""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from tests.kit import ROOT

from fastpaxos_live import _core

SANITIZED = "libasan" in os.environ.get("LD_PRELOAD", "")
DEBUGGING = b"\0FPL_SPOIL\0" in Path(_core.__file__).read_bytes()  # other builds don't contain this entry
TURNS = "from tests.kit.hand import Cell; Cell('cython').start().step()"

pytestmark = pytest.mark.skipif(not (DEBUGGING or SANITIZED), reason="no debugging build")  # `make asan` runs them


def turn(spoilt: str) -> subprocess.CompletedProcess[str]:
    """Run a turn of replicas with a client each; afterwards the data named `spoilt` is wrong."""
    environment = os.environ | {"FPL_SPOIL": spoilt}
    return subprocess.run([sys.executable, "-c", TURNS], cwd=ROOT, env=environment, capture_output=True, text=True)


def test_nothing_is_wrong() -> None:
    done = turn("")
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.parametrize("spoilt, said", [
    ("refs", "a client's reference count must match its references"),
    ("calls", "a client's list bits must match the lists"),
    ("given", "a call must have its request"),
    ("pending", "each pending reply must have a hook"),
    ("hooks", "each hook must be a pending reply"),
    ("bytes", "clients_bytes must be the sum over all clients"),
])  # fmt: skip
def test_what_is_wrong_ends_the_process(spoilt: str, said: str) -> None:
    done = turn(spoilt)
    assert done.returncode == -signal.SIGABRT
    assert done.stderr.splitlines()[0] == f"FATAL fastpaxos_live: {said}"
