"""Programs of earlier releases, for tests that run them. As a program, it builds the last release."""

import os
import sys
from pathlib import Path
from sysconfig import get_config_var

from bench.systems import commits
from tests.kit.sharing import locked
from tests.releases.recorded import RELEASES

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "fastpaxos-live"


def release_env(commit: str) -> dict[str, str]:
    """Return the variables with which this interpreter runs that release.

    It is built from git, once for all clones. A variable such as FPL_BUILT_11D03F4 may name a built checkout instead.
    """
    if checkout := os.environ.get(f"FPL_BUILT_{commit.upper()}"):
        return {"PYTHONPATH": str(Path(checkout).absolute() / "src")}
    try:
        whole = commits.resolve(commit)
    except commits.CommitError as error:
        cure = f"Run `git fetch --unshallow`, or let FPL_BUILT_{commit.upper()} name a built checkout of it"
        raise commits.CommitError(f"{error}, but that release is built from the git history. {cure}") from None
    with locked(CACHE / commit):
        built = commits.built(whole, builds=CACHE / get_config_var("SOABI"), keeps_all=True)
    return {"PYTHONPATH": str(built)}


if __name__ == "__main__":
    try:
        print("the last release is in", release_env(RELEASES[-1].name)["PYTHONPATH"])
    except commits.CommitError as error:
        sys.exit(f"the last release can't be built: {error}")
