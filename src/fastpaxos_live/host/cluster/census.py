"""Finds the cells that belong with those that a tool was given, and tells a copy from the cell whose id it has.

An id is no identity: each restored backup has it, with the cluster's key, and with the addresses of the other cells.

So a cell's description has the revision of its last repair, and is believed by these rules:

* A master that calls must have the same repair, and no lower epoch.
* The reply to a poll counts unless its repair is earlier.
* Another cell's news count with a later repair; or with the same one and a higher epoch, while the cell is silent.
* A tool is believed unless another cell of that id still answers polls at the known addresses.

Tools also look at each other address that a map has for one of their cells. They refuse if a second cell with that id
runs there, and either side's cells in service know an address of the other side. Copies of all cells therefore pass.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple, Protocol

from .calls import NO_LEASE, NOT_MASTER, Refusal, View
from .slots import UNKNOWN, Ranges, combined, later, owners
from .state import Cell

START_EMPTY = "start each of its replicas on an empty directory with `serve --new`"
COPY_ALONE = "`fastpaxos-live cluster repair --alone`"
ELECTION_S = 3.0  # for a cell that may not be needed


class Failure(Exception):
    """A tool gives up. The arguments are the cause, and perhaps advice."""


class Place(NamedTuple):
    """An address at which a cell may have a replica."""

    cell: int
    address: str


class Reach(Protocol):
    """How a tool reaches cells: by sockets, or in the simulator."""

    def views(self) -> Mapping[int, View]:
        """Return by id the last view of each cell that the tool was given, or has adopted."""

    def probe(self, places: Sequence[Place]) -> list[View | Refusal]:
        """Look once at each of these replicas."""

    def adopt(self, view: View) -> None:
        """Take that cell for the one with its id."""

    def now(self) -> float:
        """Return a monotonic time in seconds."""

    def pause(self) -> None:
        """Wait a moment between two attempts."""


def title(cell: Cell) -> str:
    """Return how messages name a cell."""
    return f"{cell.name} ({min(cell.addresses)})"


def _named_by(view: View) -> tuple[Cell, ...]:
    return (*view.map.cells, *view.callers, *filter(None, [view.map.rival])) if view.map else ()


def _places(views: Collection[View]) -> set[Place]:
    return {Place(cell.id, address) for view in views for cell in _named_by(view) for address in cell.addresses}


def _is_foreign(view: View, views: Collection[View]) -> bool:
    return any(view.map and other.map and view.map.cluster != other.map.cluster for other in views)


def check_copies(reach: Reach) -> None:
    """Raise Failure if one of the tool's cells also serves elsewhere, and the two sides know of each other.

    Copies of all cells pass, since they make a cluster that has no address in common with the first one.
    """
    views = reach.views()
    called = _places([view for view in views.values() if view.is_in_service])
    masters = {Place(id, view.cell.members[0].client) for id, view in views.items()}
    members = {Place(id, address) for id, view in views.items() for address in view.cell.addresses}
    # The twin has the id from the backup. A recovered copy may still list the twin's replicas as its own.
    copied = {view.map.own: view for view in views.values() if view.map and view.map.own != view.cell.id}
    ours = {**views, **copied}
    places = sorted(
        place for place in _places(views.values()) if place.cell in ours
        and (place.cell in copied or place not in (members if ours[place.cell].is_in_service else masters)))
    for place, twin in zip(places, reach.probe(places), strict=True):
        view = ours[place.cell]
        if isinstance(twin, Refusal):  # it may only be electing a master
            is_twin = str(twin) in (NOT_MASTER, NO_LEASE) and place in called - members and not view.is_in_service
        elif twin.is_in_service and not _is_foreign(twin, views.values()):
            is_same = view.is_in_service and twin.cell.is_like(view.cell)
            is_twin = not is_same and (place in called or not masters.isdisjoint(_places([twin])))
        else:
            is_twin = False
        if is_twin:
            raise Failure(
                f"{title(view.cell)} {'is a copy' if view.map else 'has the id'} of the cell that runs at "
                f"{place.address}, so nothing was changed",
                "If it is to replace that cell, stop all replicas of that one first. " + (
                    f"For a drill, name copies of all cells, or make this one a single cell with {COPY_ALONE}."
                    if view.map else "A new cell needs an id of its own."))


def find_all(reach: Reach) -> set[int]:
    """Adopt each cell that a map names or that calls, and return those that may have slots. Raises Failure.

    An old map may name a cell that was removed since, or has another id by now, so not all have to answer.
    """
    until, silent = reach.now() + ELECTION_S, dict[int, str]()
    while places := sorted(place for place in _places(reach.views().values()) if place.cell not in reach.views()):
        count, silent = len(reach.views()), _adopt(reach, places)
        if len(reach.views()) == count:
            if reach.now() > until:
                break
            reach.pause()
    check_copies(reach)
    views = reach.views().values()
    maps = [view.map for view in views if view.map]
    latest: Ranges = UNKNOWN
    for map in maps:
        latest = combined(latest, map.ranges, later)
    needed = (owners(latest) | {cell.id for view in views for cell in view.callers}) - {map.own for map in maps}
    for cell in (cell for view in views for cell in _named_by(view) if cell.id in needed - reach.views().keys()):
        raise Failure(
            f"{title(cell)}: {silent[cell.id]}. It may have slots, so it must run: start it, or name its address",
            f"Only if its data is lost for good and has no backup, {START_EMPTY}.")
    return needed


def _adopt(reach: Reach, places: Sequence[Place]) -> dict[int, str]:
    # Returns by id why a cell may not have been found.
    found: list[View] = []
    reasons: dict[int, list[str]] = {}
    for place, answer in zip(places, reach.probe(places), strict=True):
        if isinstance(answer, Refusal) or _is_foreign(answer, reach.views().values()):
            reason = answer.reason if isinstance(answer, Refusal) else "it belongs to another cluster"
            reasons.setdefault(place.cell, []).append(f"{place.address}: {reason}")
        else:
            found.append(answer)
    found.sort(key=lambda view: (view.is_in_service, view.cell.repair, view.cell.epoch))
    for view in {view.cell.id: view for view in found}.values():
        reach.adopt(view)
    return {id: f"no master answers ({'; '.join(some)})" for id, some in reasons.items()}
