"""Programs that a test needs and a machine may lack."""

import shutil

import pytest


def require_tool(name: str) -> str:
    """Return the path of a program; skip the test if it is not installed."""
    path = shutil.which(name)
    if path is None:
        # With FPL_REQUIRE_REDIS, as in .ci/run, the test fails instead: see tests/conftest.py.
        pytest.skip(f"{name} is not installed")
    return path
