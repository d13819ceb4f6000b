"""What `cluster add`, `move`, `remove` and `repair` do, each from its checks to its last step."""

from collections.abc import Callable
from typing import NamedTuple

from ...host.cluster.calls import Look
from ...host.cluster.plans import Transfer, balance, claims
from ...host.cluster.slots import ALL_SLOTS
from ..errors import CommandFailed
from . import joining, repair
from .cells import Cluster, Remote
from .moves import Mover, Plan, forecast, planned


class Options(NamedTuple):
    is_dry: bool
    patience_s: float
    say: Callable[[str], None]
    is_forced: bool = False  # slots move even if they seem not to fit, or the target is laxer or loses its own users


def move_slots(cells: Cluster, plan: Plan, options: Options) -> list[Transfer]:
    if not (moves := planned(cells, plan)):
        options.say("no slot has to move")
    for move in moves if options.is_dry else ():
        options.say(f"would move {forecast(cells, move)}")
    mover = Mover(cells, plan, options.patience_s, options.say)
    mover.prepare(is_dry=options.is_dry, is_forced=options.is_forced)
    if options.is_dry or not moves:
        return moves
    mover.run()
    return mover.done


def add_cells(cells: Cluster, given: list[Remote], options: Options, is_agreed: bool) -> list[Transfer]:
    if cells.map is not None:
        cells.settle()
    joining.check_new(cells, given, is_agreed)
    if not options.is_forced:
        joining.check_nothing_lost(cells, given)
    is_new, staying = cells.map is None, [*cells.cells]
    if is_new and not options.is_dry:
        joining.create(cells, given[0])
    if is_new:
        options.say(f"{given[0]} {'would become' if options.is_dry else 'is'} the first cell of a new cluster")
    for cell in () if options.is_dry else given:
        if not claims(cell.view):
            joining.equip(cell, next(one for one in cells.cells.values() if claims(one.view)), options.say)
            joining.join(cells, cell)
            joining.await_map(cells, cell)
    first = {given[0].id: ALL_SLOTS} if is_new and options.is_dry else {}
    return move_slots(cells, lambda own: balance(own | first, staying), options)


def remove_cell(cells: Cluster, cell: Remote, options: Options) -> list[Transfer]:
    staying = [id for id, other in cells.cells.items() if other is not cell and claims(other.view)]
    if not staying:
        return _leave(cell, options)
    moves = move_slots(cells, lambda own: balance(own, staying) if own[cell.id] else [], options)
    for other in () if options.is_dry else (cells.cells[id] for id in staying):
        try:
            other.ensure(lambda view: Look(view.cell.id) if view.map and view.map.cell(cell.id) else None)
        except CommandFailed as error:
            more = f"It may still send clients to {cell}, which has no slots: keep that running, and repeat this."
            raise CommandFailed(str(error), more) from None
    if not options.is_dry:
        options.say(f"{cell} has no slots, and no other cell needs it: it can be stopped")
    return moves


def _leave(cell: Remote, options: Options) -> list[Transfer]:
    if not options.is_dry:
        repair.leave(cell, options.patience_s)
    options.say(
        f"{cell} {'would be' if options.is_dry else 'is'} a single cell, with its keys. If its configuration has "
        "`cluster = true`, it serves them only once its replicas have restarted without that")
    return []


def repair_cells(cells: Cluster, cell: Remote, options: Options, accepts_loss: bool, is_alone: bool) -> list[Transfer]:
    if is_alone and not cell.view.is_suspended:
        raise CommandFailed(f"{cell} was not restored or recovered: `cluster remove` takes it out of its cluster")
    if is_alone:
        return _leave(cell, options)
    if not repair.repair(
        cells, options.say, accepts_loss=accepts_loss, is_dry=options.is_dry, patience_s=options.patience_s
    ):
        options.say("no cell needs a repair")
    return []
