"""Releases of Redis and Valkey that may be installed side by side, anywhere in PATH."""

import os
import re
import subprocess
from functools import cache
from pathlib import Path

import pytest

RELEASES = {"Redis 7": ("redis-server", 7), "Redis 8": ("redis-server", 8), "Valkey 9": ("valkey-server", 9)}


@cache
def _major(program: Path) -> int:
    said = subprocess.run([program, "--version"], capture_output=True, text=True).stdout
    found = re.search(r"v=([0-9]+)", said)
    return int(found[1]) if found else 0


def server_of(release: str) -> Path:
    """Return the path of a release's server; skip the test if it is not installed."""
    name, major = RELEASES[release]
    for program in (Path(folder) / name for folder in os.get_exec_path()):
        if os.access(program, os.X_OK) and _major(program) == major:
            return program
    pytest.skip(f"{release} is not installed")


def cli_of(release: str) -> Path:
    """Do the same for its redis-cli."""
    server = server_of(release)
    return server.with_name(server.name.replace("server", "cli"))
