"""Keeps up the copies of a cell's files that `init` has made for each machine."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from .. import feedback
from .cell import MACHINES
from .secret import replace_file


@contextmanager
def with_copies(home: Path, names: Iterable[str]) -> Iterator[list[Path]]:
    """Let the copies of these files of a directory follow their changes; afterwards the list has those that did.

    A copy that differed before may have the only record of a key, so it gets a warning instead. Raises CommandFailed.
    """
    before = {name: _content(home / name) for name in names}
    updated: list[Path] = []
    yield updated
    for name, old in before.items():
        new = _content(home / name)
        for copy in sorted(machine / name for machine in home.glob(f"{MACHINES}/*")):
            if new is None or (found := _content(copy)) in (None, new):
                continue
            if found == old:
                replace_file(copy, new.decode())
                updated.append(copy)
            else:
                feedback.warn(f"{copy} was no copy of {home / name}, and stays as it is: don't deploy it unchecked")


def _content(path: Path) -> bytes | None:
    return path.read_bytes() if path.is_file() else None
