"""Programs of earlier releases, for tests that run them."""

import os
from pathlib import Path
from sysconfig import get_config_var

from bench.systems import commits
from tests.kit.sharing import locked

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "fastpaxos-live"


def release_env(commit: str) -> dict[str, str]:
    """Return the variables with which this interpreter runs that release.

    It is built from git, once for all clones. A variable such as FPL_BUILT_11D03F4 may name a built checkout instead.
    """
    if checkout := os.environ.get(f"FPL_BUILT_{commit.upper()}"):
        return {"PYTHONPATH": str(Path(checkout).absolute() / "src")}
    with locked(CACHE / commit):
        built = commits.built(commits.resolve(commit), builds=CACHE / get_config_var("SOABI"), keeps_all=True)
    return {"PYTHONPATH": str(built)}
