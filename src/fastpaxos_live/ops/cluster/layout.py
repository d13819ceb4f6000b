"""How the tools for data find the cells of a cluster, and notice that slots have moved."""

from collections.abc import Iterable
from contextlib import closing, suppress

from ...host.cluster.calls import Look, Refusal
from ...host.cluster.plans import claims
from ...host.cluster.slots import Ranges
from ...spec.cluster import SLOTS_OF_CLUSTER
from ...text import Address
from ..errors import CommandFailed
from ..remote.query import Asker, Info
from .cells import REPAIR, Cluster, Remote

Layout = dict[int, Ranges]
"""The slots of each cell that has some. With their revisions, even a move away and back shows."""


def is_in_cluster(info: Info) -> bool:
    """Return whether the replica with this INFO belongs to a cell of a cluster."""
    return "cluster_id" in info


def info_at(address: Address) -> Info:
    """Return INFO of a replica whose keys are wanted. Raises CommandFailed."""
    with closing(Asker()) as asker:
        if (info := asker.ask(address)) is None:
            raise CommandFailed(asker.no_answer(address))
    check_has_map(info)
    return info


def check_has_map(info: Info) -> None:
    """Fail for a cell that waits for its cluster. It must not pass for one without keys."""
    if info.get("cluster_awaited") and not any(name.startswith("db") for name in info):
        raise CommandFailed(
            f"cell {info['cell']} is meant for a cluster, and is in none: it is new, or has lost its data and needs "
            f"{REPAIR}. Name another cell")


def surveyed(known: Iterable[Remote]) -> Cluster:
    """Return the cluster of these cells as it is now, with each slot in one cell. Raises CommandFailed.

    It begins with one of them, since another may have been removed and stopped since.
    """
    first, *others = known
    for cell in (first, *others) if others else ():
        with suppress(Refusal):
            if claims(cell.call(Look(cell.id))):
                first = cell
                break
    cluster = Cluster([first])
    if cluster.map is None:
        raise CommandFailed(f"{first} has left its cluster meanwhile: run the command again")
    try:
        cluster.settle()
    except BaseException:
        cluster.close()
        raise
    return cluster


def owners_in(cluster: Cluster) -> list[Remote]:
    """Return the cells that have slots, in the order of these."""
    return sorted((cell for cell in cluster.cells.values() if claims(cell.view)), key=lambda cell: claims(cell.view))


def layout_of(cells: Iterable[Remote]) -> Layout:
    """Return that of their last views."""
    maps = {cell.id: cell.view.map for cell in cells if cell.view.map and not cell.view.is_suspended}
    own = {id: tuple(one for one in map.ranges if one.owner == map.own) for id, map in maps.items()}
    return {id: ranges for id, ranges in own.items() if ranges}


def only_one(name: object, slots: int) -> str:
    """Return the note for a source that is one cell of a cluster."""
    return f"{name} has only one cell of a cluster, with {slots} of the {SLOTS_OF_CLUSTER} slots"
