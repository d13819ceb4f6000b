"""No client notices an undisturbed hand-over, except for those of a replica that stops."""

from typing import TYPE_CHECKING

from .invariants import Violation

if TYPE_CHECKING:
    from ..cell.link import Link
    from ..cell.world import World

PLANNED = {"transfer", "restart_master"}


def is_undisturbed(world: World) -> bool:
    """Return whether the cell has a master, and nothing but planned hand-overs has happened to it."""
    faults = world.plan.faults.keys()
    return bool(faults) and faults <= PLANNED and world.faulty and bool(world.elected)


def check_unnoticed(world: World, link: Link, what: str) -> None:
    """Raise Violation unless the client of this connection may meet that trouble."""
    if not is_undisturbed(world) or link.opened_at <= world.elected[0][0] and not link.successes:
        return
    node = link.node
    if node.replica is not None and not node.drain and not link.dead:
        raise Violation(f"a hand-over gave client {link.client.id} of replica {node.id} {what}")
