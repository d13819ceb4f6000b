"""Brings restored, recovered and wiped cells back into service."""

import time
from collections.abc import Callable
from contextlib import suppress

from ...host.cluster.calls import Leave, Look, Refusal, Repair, View
from ...host.cluster.plans import Repairs, may_repair, repairs, strangers
from ...host.cluster.slots import UNKNOWN, Ranges, combined, count, owners, slots_text
from ...spec.cluster import PHASE_IDLE
from ..errors import CommandFailed
from ..words import counted, counted_slots
from .cells import PAUSE_S, START_EMPTY, Cluster, Remote
from .joining import await_map, equip, join

LOOK_S = 3.0  # for a cell that may not be needed


def _find_all(cluster: Cluster) -> set[int]:
    # Returns the owners by the latest hints. An old map may name a cell that was removed, or has another id by now.
    silent: dict[int, CommandFailed] = {}
    while True:
        maps = [cell.view.map for cell in cluster.cells.values() if cell.view.map]
        latest: Ranges = UNKNOWN
        for map in maps:
            latest = combined(latest, map.ranges, lambda *two: max(two, key=lambda one: one.revision))
        needed = owners(latest) - {map.own for map in maps}
        missing = [cell for id, cell in cluster.named().items() if id not in cluster.cells and id not in silent]
        if not missing:
            break
        try:
            cluster.add(missing[0], LOOK_S)
        except CommandFailed as error:
            silent[missing[0].id] = error
    for id in sorted(needed & silent.keys()):
        raise CommandFailed(
            f"{silent[id]}. It may have slots, so it must run: start it, or name its address",
            f"Only if its data is lost for good and has no backup, {START_EMPTY}.")
    return needed


def _named_call(cell: Remote, request: Look) -> View:
    try:
        return cell.call(request)
    except Refusal as refusal:
        cell.explain_wait(refusal)
        raise Refusal(f"{'TRYAGAIN' if refusal.is_transient else 'ERR'} {cell}: {refusal.reason}") from None


def _read(cluster: Cluster, patience_s: float, *, may_be_busy: bool = False) -> list[View]:
    # Returns the views of one moment: two readings agree. The first fences all hand-overs that a lost target has begun.
    until, before = time.monotonic() + patience_s, None
    cells = [cell for cell in cluster.cells.values() if cell.view.map]
    while True:
        try:
            views = [_named_call(cell, Look(cell.id, fences=before is None)) for cell in cells]
            reading = [(view.map and view.map.ranges, view.phase, view.is_suspended) for view in views]
            if reading == before and (may_be_busy or may_repair(views)):
                return views
            before, reason = reading, "slots are still moving, or keys of other cells are being deleted"
        except Refusal as refusal:
            before, reason = None, refusal.reason
            until = until if refusal.is_transient else 0
        if time.monotonic() > until:
            raise CommandFailed(f"nothing was repaired: {reason}")
        time.sleep(PAUSE_S)


def _introduce(cluster: Cluster, say: Callable[[str], None], is_dry: bool, patience_s: float) -> bool:
    # Returns whether any cell lacked the address of another one's master.
    present = [cell.view.cell for cell in cluster.cells.values() if cell.view.map]

    def due(view: View) -> Look | None:
        return Look(view.cell.id, cells=lost) if (lost := strangers(view, present)) else None

    lost = [(cell, other) for cell in cluster.cells.values() for other in strangers(cell.view, present)]
    for cell, other in lost:
        if not is_dry:
            cell.ensure(due, patience_s)
        say(f"{cell} {'would get' if is_dry else 'has'} the new addresses of {cluster.cells[other.id]}")
    return bool(lost)


def _check_empty(wiped: list[Remote]) -> None:
    # Nothing says whose keys these are, so they are neither served nor deleted.
    for cell in (cell for cell in wiped if cell.view.keys):
        raise CommandFailed(
            f"nothing was repaired: {cell} has {counted(cell.view.keys, 'key')}, but not the map of the cluster",
            f"Restore a backup from after it joined. Without one, {START_EMPTY}, and add --accept-loss.")


def _check_loss(plan: Repairs, wiped: list[Remote], accepts_loss: bool) -> None:
    if plan.lost and not accepts_loss:
        cause = f"{wiped[0]} has lost its data" if wiped else "they moved after the backup was taken"
        raise CommandFailed(
            f"no cell has {counted_slots(count(plan.lost))} ({slots_text(plan.lost, 4)}): {cause}. "
            "Restore a backup that has them, or add --accept-loss to go on without their keys")


def repair(
    cluster: Cluster, say: Callable[[str], None], *, accepts_loss: bool, is_dry: bool, patience_s: float
) -> bool:
    """Return whether there was something to repair. Raises CommandFailed."""
    needed = _find_all(cluster)
    wiped = [cell for id, cell in cluster.cells.items() if cell.view.map is None and id in needed]
    _check_empty(wiped)
    has_introduced = _introduce(cluster, say, is_dry, patience_s)
    if not wiped and not any(cell.view.is_suspended for cell in cluster.cells.values()):
        return has_introduced
    # A hand-over from a wiped cell ends only when that has joined again, and can refuse it.
    plan = repairs(views := _read(cluster, patience_s, may_be_busy=bool(wiped)))
    _check_loss(plan, wiped, accepts_loss)
    model = next(cell for cell in cluster.cells.values() if cell.view.map)
    for cell in () if is_dry else wiped:
        equip(cell, model, say)
        join(cluster, cell, is_suspended=True)
    if wiped and not is_dry:
        plan = repairs(views := _read(cluster, patience_s))
        _check_loss(plan, wiped, accepts_loss)
    if plan.lost:
        say(f"{counted_slots(count(plan.lost))} {'would' if is_dry else 'will'} begin again without keys")
    highest = max(view.stamp for view in views), max(view.epoch for view in views)  # so that no version goes back
    for id, slots in plan.slots.items():
        cell = cluster.cells[id]
        if not is_dry:
            request = Repair(id, cell.view.stamp, slots, plan.revision, tuple(view.cell for view in views), *highest)
            with suppress(Refusal):
                cell.call(request)
            if cell.look().is_suspended:
                cause = "has a full disk: free space, and" if cell.view.is_disk_full else "has changed meanwhile:"
                raise CommandFailed(f"{cell} {cause} run the command again")
        say(f"{cell} {'would serve' if is_dry else 'serves'} {counted_slots(count(slots))}")
    for id in () if is_dry else plan.slots:
        await_map(cluster, cluster.cells[id])
    return True


def leave(cell: Remote, patience_s: float) -> None:
    """Delete the map of a cell, once it has swept. Raises CommandFailed."""

    def due(view: View) -> Leave | Look | None:
        return None if view.map is None else Leave(cell.id) if view.phase == PHASE_IDLE else Look(cell.id)

    cell.ensure(due, patience_s)
