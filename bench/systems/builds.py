"""Keeps the benchmarks from measuring a build that was made for editing."""

from pathlib import Path
from sysconfig import get_config_var

import fastpaxos_live

from .commits import CommitError

QUICK_SYMBOL = b"fastpaxos_quick_build"  # setup.py links it into each library of such a build
PACKAGE = Path(fastpaxos_live.__file__).parent
SERVING = ("_core", "server/edge/_edge", "scripts/lua/_lua", "host/pushes/_compiled")


def require_optimised(package: Path = PACKAGE) -> None:
    """Raise CommitError if a replica of that package would load a library of `make quick`."""
    for name in SERVING:
        library = package / f"{name}{get_config_var('EXT_SUFFIX')}"
        if library.exists() and QUICK_SYMBOL in library.read_bytes():
            raise CommitError(
                f"{package} has the quick build, which is not optimised: "
            "run `make build` without FPL_QUICK in its checkout")
