"""The cells of a cluster as the target of `import`."""

import time
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Any

from ....codec.slots import key_slot
from ....host.cluster.plans import claims
from ....host.cluster.slots import each
from ...cluster.cells import Cluster, Remote
from ...cluster.layout import check_has_map, is_in_cluster, layout_of, owners_in, surveyed
from ...errors import CommandFailed
from ...remote.cell import PAUSE_S
from ...remote.retries import retried
from .target import Target


class Spread:
    """The cells that had slots at the last `survey`, in the order of these. Each method raises CommandFailed."""

    def __init__(self, named: Target) -> None:
        self.remotes = [Remote.around(named.info)]
        self.survey()

    def survey(self) -> None:
        """Find the cells, their slots and their masters."""
        with closing(surveyed(self.remotes)) as cluster:
            self.remotes = owners_in(cluster)
        self.layout = layout_of(self.remotes)
        self.targets = [*map(_target_of, self.remotes)]
        numbers = {slot: number for number, cell in enumerate(self.remotes) for slot in each(claims(cell.view))}
        self.owners = [numbers[slot] for slot in range(len(numbers))]  # by slot: the index of its cell

    def at_master[T](self, attempt: Callable[[], T]) -> T:
        """Do as a single cell does, and find the slots anew after each failure."""
        def between(failure: Exception) -> None:
            time.sleep(PAUSE_S)
            self.survey()

        return retried(attempt, between)

    def target_of(self, key: bytes) -> Target:
        """Return the cell of a key."""
        return self.targets[self.owners[key_slot(key)]]


def _target_of(cell: Remote) -> Target:
    # Its master may just have failed.
    for address in cell.addresses[:-1]:
        with suppress(CommandFailed):
            return Target(address)
    return Target(cell.addresses[-1])


def spread_of(named: Target) -> Spread | None:
    """Return the cluster of a cell, if it is in one. Raises CommandFailed."""
    check_has_map(named.info)
    return Spread(named) if is_in_cluster(named.info) else None


def targets_around(named: Target) -> list[Target]:
    """Return a cell and the others of its cluster, even if a move or a restore is unfinished. Raises CommandFailed."""
    if not is_in_cluster(named.info):
        return [named]
    with closing(Cluster([Remote.around(named.info)])) as cluster:
        while missing := [cell for id, cell in cluster.named().items() if id not in cluster.cells]:
            cluster.add(missing[0])
        return [*map(_target_of, cluster.cells.values())]


def asking_all(targets: list[Target]) -> Callable[..., Any]:
    """Return a function that sends a request to each cell, and returns one reply. That raises RedisError."""
    return lambda *request: [target.ask(*request) for target in targets][0]
