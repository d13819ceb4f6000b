"""The records of the releases, which `record.py` wrote."""

import lzma
import subprocess
from pathlib import Path

from tests.compat import interface

FOLDER = Path(__file__).parent / "releases"
# Each level, with the release that froze it.
RELEASED_LEVELS = {
    1: "11d03f4", 2: "bb7e9002", 3: "d5a4933f", 4: "9d05bfbe", 5: "619988f0", 6: "8b30e404", 7: "6d01ac90",
}  # fmt: skip
RELEASES = [FOLDER / name for name in ("d43b661", *RELEASED_LEVELS.values())]  # the oldest first


def unpack(release, directory, name="stored"):
    """Put what a release has stored into a directory."""
    # Not tarfile: newer Pythons want a `filter`, which that of Debian 12 lacks.
    archive = lzma.decompress((release / f"{name}.tar.xz").read_bytes())
    subprocess.run(["tar", "--extract", "--no-same-owner", "--directory", directory], input=archive, check=True)


def recorded(release, *kinds):
    """Return the lines of a release's interface that begin with one of these words."""
    lines = (min(release, FOLDER / "8b30e404", key=RELEASES.index) / "interface.txt").read_text().splitlines()
    return [line for line in lines if line.startswith(tuple(f"{kind} " for kind in kinds))]


def lost_keys(result):
    """Return the keys that a result of this benchmark had in a release, and that this one lacks."""
    promised = {line for release in RELEASES for line in recorded(release, f"bench {result['kind']}")}
    return sorted(promised - set(interface.result(result)))
