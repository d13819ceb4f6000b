"""The records of the releases, which `record.py` and `manual.py` wrote."""

import lzma
import subprocess
from pathlib import Path

from tests.releases import interface

FOLDER = Path(__file__).parent / "data"
# Each level, with the release that froze it.
RELEASED_LEVELS = {
    1: "11d03f4", 2: "bb7e9002", 3: "d5a4933f", 4: "9d05bfbe", 5: "619988f0", 6: "8b30e404", 7: "6d01ac90",
    8: "396ff0b6",
}  # fmt: skip
RELEASES = [FOLDER / name for name in ("d43b661", *RELEASED_LEVELS.values())]  # the oldest first


def unpack(release, directory, name="stored"):
    """Put what a release has stored into a directory."""
    # Not tarfile: newer Pythons want a `filter`, which that of Debian 12 lacks.
    archive = lzma.decompress((release / f"{name}.tar.xz").read_bytes())
    subprocess.run(["tar", "--extract", "--no-same-owner", "--directory", directory], input=archive, check=True)


def shown(*kinds):
    """Return the lines of the last release's manual that begin with one of these words."""
    lines = (FOLDER / "manual.txt").read_text().splitlines()
    return {line for line in lines if line.startswith(tuple(f"{kind} " for kind in kinds))}


def lost_keys(result):
    """Return the keys that the manual shows for a result of this benchmark, and that this one lacks."""
    return sorted(shown(f"bench {result['kind']}") - set(interface.result(result)))
