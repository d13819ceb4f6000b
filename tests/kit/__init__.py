"""What tests of several folders share: cells that are driven by hand, scenarios, terminals."""

import os
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SANITIZED = "libasan" in os.environ.get("LD_PRELOAD", "")  # freed memory then stays in the process
CORES = ["cython", pytest.param("python", marks=pytest.mark.long)]
"""For tests that take long on the reference core, which the simulator compares with the compiled one anyway."""
PATIENT = {"election_timeout_ms": 3000}
"""A `lease` with which a master outlasts a stall of the machine. Unlike `LONG_LEASE`, it does not delay a start."""
