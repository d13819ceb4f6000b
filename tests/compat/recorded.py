"""The records of the releases, which `record.py` wrote."""

from pathlib import Path

from tests.compat import interface

FOLDER = Path(__file__).parent / "releases"
RELEASES = sorted(path for path in FOLDER.iterdir() if path.is_dir())


def recorded(release, *kinds):
    """Return the lines of a release's interface that begin with one of these words."""
    lines = (release / "interface.txt").read_text().splitlines()
    return [line for line in lines if line.startswith(tuple(f"{kind} " for kind in kinds))]


def lost_keys(result):
    """Return the keys that a result of this benchmark had in a release, and that this one lacks."""
    promised = {line for release in RELEASES for line in recorded(release, f"bench {result['kind']}")}
    return sorted(promised - set(interface.result(result)))
