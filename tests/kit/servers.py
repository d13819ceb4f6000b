"""Releases of Redis and Valkey that may be installed side by side: on PATH, or named by FPL_REDIS."""

from pathlib import Path

import pytest
from tests.redis_server.witness import installed

RELEASES = {"Redis 7": ("Redis", 7), "Redis 8": ("Redis", 8), "Valkey 9": ("Valkey", 9)}


def server_of(release: str) -> Path:
    """Return the path of a release's oldest server; skip the test if it is not installed."""
    product, major = RELEASES[release]
    for version, program in sorted(installed(product).items()):
        if version[0] == major:
            return Path(program)
    pytest.skip(f"{release} is not installed")


def cli_of(release: str) -> Path:
    """Do the same for its redis-cli."""
    server = server_of(release)
    return server.with_name(server.name.replace("server", "cli"))
