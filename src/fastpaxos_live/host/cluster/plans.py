"""What the tools decide from the views of all cells: which slots move where, and who gets them after a restore."""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from ...codec.stamps import EPOCHS, stamp_at
from ...spec import cluster as spec
from .calls import View
from .slots import NOBODY, UNKNOWN, Range, Ranges, Slots, combined, each, last_revision, owned, runs
from .state import Cell, is_outranked, is_replaced


class Transfer(NamedTuple):
    """Slots that have to move."""

    source: int
    target: int
    slots: Slots


def claims(view: View) -> Slots:
    """Return the slots that a cell's own map gives it."""
    return owned(view.map.ranges, view.map.own) if view.map else ()


def balance(slots: Mapping[int, Slots], staying: Sequence[int]) -> list[Transfer]:
    """Return the fewest moves after which these cells have equally many slots, and the others none."""
    held = {id: [*each(own)] for id, own in slots.items()}
    share, more = divmod(sum(map(len, held.values())), len(staying))
    by_size = sorted(staying, key=lambda id: -len(held[id]))
    wanted = dict.fromkeys(held, 0) | {id: share + (rank < more) for rank, id in enumerate(by_size)}
    spare = [(id, slot) for id, own in held.items() for slot in own[wanted[id] :]]
    transfers = []
    for target in staying:
        lacking = max(wanted[target] - len(held[target]), 0)
        taken, spare = spare[:lacking], spare[lacking:]
        for source in dict.fromkeys(id for id, _ in taken):
            transfers.append(Transfer(source, target, runs(slot for id, slot in taken if id == source)))
    return transfers


def gather(slots: Mapping[int, Slots], wanted: Slots, target: int) -> list[Transfer]:
    """Return the moves after which that cell has the wanted slots."""
    moves = (Transfer(id, target, runs({*each(own)} & {*each(wanted)})) for id, own in slots.items() if id != target)
    return [move for move in moves if move.slots]


def strangers(view: View, others: Collection[Cell]) -> tuple[Cell, ...]:
    """Return the cells of whose master or last repair this one has not heard. The members it knows may all be gone."""
    return tuple(
        cell for cell in others if view.map and not view.is_suspended and (known := view.map.cell(cell.id))
        and (cell.members[0].client not in known.addresses or cell.repair != known.repair))


def rivals(views: Collection[View]) -> list[tuple[View, View]]:
    """Return each cell in service that has to give way, with one whose map says so."""
    serving = [(view, view.map) for view in views if view.map and not view.is_suspended]
    return [
        (loser, winner) for loser, ours in serving for winner, theirs in serving
        if is_outranked(ours, theirs.own, theirs.ranges) or is_replaced(theirs, loser.cell)]


def least_versions(views: Collection[View], wall_ms: int) -> tuple[int, int]:
    """Return a stamp above all that any cell has given out, also a lost one, and the epoch that goes with it.

    As at a restore, each second counts for more writes than a cell can take in it.
    """
    epoch = max(wall_ms // 1000 * EPOCHS, *(view.epoch for view in views)) + EPOCHS
    return max(stamp_at(epoch, view.stamp, epoch - view.epoch) for view in views), epoch


class Repairs(NamedTuple):
    """What the suspended cells get."""

    slots: dict[int, Slots]  # by cell
    lost: Slots  # that no cell claims: they go to the suspended cell with the lowest id, without keys
    revision: int  # above all others


def may_repair(views: Collection[View]) -> bool:
    """Return whether each slot is where these views say: no hand-over is under way, and no half-loaded key is left."""
    return not any(
        view.phase == spec.PHASE_READY or view.is_suspended and view.phase != spec.PHASE_IDLE for view in views)


def repairs(views: Collection[View], wall_ms: int = 0) -> Repairs:
    """Return them, given the views of one moment. A cell in service keeps its slots; else the last claim wins."""
    maps = {view.cell.id: view.map for view in views if view.map}
    suspended = sorted(view.cell.id for view in views if view.is_suspended)
    earlier = (one.repair for map in maps.values() for one in map.cells)
    # By the time, it is also above the revisions of cells that none of these knows.
    revision = 1 + max(wall_ms, *earlier, *(max(last_revision(map.ranges), map.repair) for map in maps.values()))
    best: Ranges = UNKNOWN
    for id, map in maps.items():

        def choose(ours: Range, theirs: Range, id: int = id, own: int = map.own) -> Range:
            rank = theirs.revision if id in suspended else revision
            return Range(0, 0, id, rank) if theirs.owner == own and rank > ours.revision else ours

        best = combined(best, map.ranges, choose)
    lost = owned(best, NOBODY)
    slots = {id: owned(best, id) for id in suspended}
    if lost and suspended:
        slots[suspended[0]] = runs([*each(slots[suspended[0]]), *each(lost)])
    return Repairs(slots, lost, revision)
