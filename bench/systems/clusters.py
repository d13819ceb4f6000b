"""Clusters of real processes, made and changed by `fastpaxos-live cluster`."""

import subprocess
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path

from fastpaxos_live.testing import LONG_LEASE, PROGRAM, Cell, inherited

from ..load.errors import LoadError
from .contestants import SHIPPED


@contextmanager
def tool(*words: str) -> Iterator[subprocess.Popen[str]]:
    """Run `fastpaxos-live cluster` during the context, and then to its end. Raises LoadError if it fails."""
    with subprocess.Popen(
        [*PROGRAM, "cluster", *words], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE, text=True, env=inherited(),
    ) as process:  # fmt: skip
        try:
            yield process
            said = process.communicate()[1].strip().splitlines()
        finally:
            process.kill()
    if process.returncode:
        raise LoadError(f"`cluster {words[0]}` failed: {said[-1] if said else process.returncode}")


def new_cell(directory: Path, number: int, replicas: int, limits: Mapping[str, int] = SHIPPED) -> Cell:
    """Return that cell of a cluster, counted from 1. Other work on the machine does not cost its master its place."""
    settings = {"name": f"c{number}", "id": 4710 + number}
    return Cell(
        directory / f"c{number}", replicas, limits=limits, lease=LONG_LEASE, with_parent=True, settings=settings)


@contextmanager
def joined(
    first: Cell, directory: Path, count: int, replicas: int = 1, limits: Mapping[str, int] = SHIPPED
) -> Iterator[list[Cell]]:
    """Yield `count` cells with equally many slots: this empty one, which keeps the lowest slots, and new ones.

    One cell stays a single one. Raises LoadError.
    """
    with ExitStack() as stack:
        cells = [first, *(stack.push(new_cell(directory, n, replicas, limits)) for n in range(2, count + 1))]
        for cell in cells[1:]:  # all at once, since each waits for a lease before its first election
            cell.start()
        for cell in cells[1:]:
            cell.wait_ready()
            cell.wait_counting()
        if count > 1:
            with tool("add", *(cell.addresses() for cell in cells)):
                pass
        yield cells
