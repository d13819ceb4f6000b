"""An operator who upgrades replicas, rolls them back, and finishes the upgrade, at any moment.

A rollback after or during a finish is careless: the replica may refuse to run until it is upgraded again.
"""

from typing import TYPE_CHECKING

from ...codec.frames import members_decode
from ...spec.formats import VOTER
from ...spec.levels import LEVEL_MAX, LEVEL_MIN
from ..cell.disk import Died
from ..checks.invariants import Violation
from .context import Fault, FaultContext, both_ways
from .disk import CHANGES, fails_once, may_be_damaged, wipe

if TYPE_CHECKING:
    from ..cell.node import Node
    from ..cell.world import World


def _replace_program(ctx: FaultContext, node: Node, release: int) -> None:
    world = ctx.world
    node.program.install(release)
    if ctx.random.random() < 0.3:
        node.crash()
    pause_us = ctx.leases(0.01, 0.5)
    node.stop(lambda: world.after(pause_us if world.faulty else 1000, _start, node))


def _start(node: Node) -> None:
    # A process that drains beyond the end of the faults may still found the cell, at its own level.
    if not node.world.faulty and node.world.levels.allowed > node.program.installed:
        node.program.install(LEVEL_MAX)
    node.start()


def _upgrade(ctx: FaultContext, node: Node) -> None:
    if ctx.world.faulty and node.program.installed < LEVEL_MAX:
        _replace_program(ctx, node, LEVEL_MAX)


def upgrade(ctx: FaultContext) -> str | None:
    """Upgrade one replica, or one after the other without waiting for any."""
    nodes = [node for node in ctx.nodes() if node.program.installed < LEVEL_MAX]
    ctx.random.shuffle(nodes)
    if ctx.random.random() < 0.5:
        del nodes[1:]
    for at, node in enumerate(nodes):
        ctx.world.after(at * ctx.leases(0.1, 2), _upgrade, ctx, node)
    return f"replicas {[node.id for node in nodes]}" if nodes else None


def downgrade(ctx: FaultContext) -> str | None:
    """Roll a replica back to the older release. After a finish it may get an empty disk, and is soon upgraded again."""
    node = ctx.target()
    if node.program.installed < LEVEL_MAX:
        return None
    return f"replica {node.id}{_downgrade(ctx, node)}"


def _downgrade(ctx: FaultContext, node: Node) -> str:
    is_careless = ctx.world.levels.allowed > LEVEL_MIN
    is_wiped = is_careless and ctx.random.random() < 0.3 and node.boots > 0 and may_be_damaged(ctx, node)
    if is_wiped:
        wipe(ctx, node)
    _replace_program(ctx, node, LEVEL_MIN)
    if is_careless:
        ctx.world.after(ctx.leases(1, 4), _upgrade, ctx, node)
    return " after a finish" * is_careless + ", with an empty disk" * is_wiped


def ask_to_finish(world: World, master: Node) -> list[int]:
    """Let a master raise the level, and return the members that are against it. Raises Violation."""
    against: list[int] = master.replica.raise_level()
    master.has_room()
    members = [member.replica for member in members_decode(master.replica.members()) if member.standing == VOTER]
    connected = {peer for peer, _ in master.peers}
    unfit = [
        id for id in members if id != master.id and (id not in connected or master.program.met[id] < LEVEL_MAX)]
    if against != unfit:
        raise Violation(f"replica {master.id} finds {against} unfit for level {LEVEL_MAX}, but these are: {unfit}")
    if not against:
        world.levels.allowed = LEVEL_MAX
        world.finished_in = world.check.views[master.id].reigns
    return against


def may_finish(master: Node) -> bool:
    """Return whether a master would answer the operator now, and knows the command."""
    is_paused = master.turns.in_turn or master.world.now < master.paused_until
    return master.program.supported == LEVEL_MAX and not (is_paused or master.halted or master.drain)


def finish(ctx: FaultContext) -> str | None:
    """Ask the master to raise the level. If it begins to, something may go wrong just then."""
    master = ctx.master()
    if master is None or master.program.level == LEVEL_MAX or not may_finish(master):
        return None
    if against := ask_to_finish(ctx.world, master):
        return f"at replica {master.id}, refused because of {against}"
    ctx.world.count("finish_accepted")
    return f"at replica {master.id}{_disturb(ctx, master)}"


def _disturb(ctx: FaultContext, master: Node) -> str:
    node = ctx.random.choice(ctx.nodes())
    how = ctx.random.choice(("", "", "dies", "hangs", "is cut off", *["is rolled back"] * 3))
    if how == "dies":
        fails_once(node, CHANGES, Died(), ctx.random.randrange(6))
    elif how == "hangs":
        node.hang_disk(min(ctx.world.now + ctx.leases(0.5, 6), ctx.world.heal_at))
    elif how == "is cut off":
        ctx.cut(both_ways(node, ctx.others(node)), ctx.leases(1, 6))
    elif how:
        if ctx.random.random() < 0.8:  # the others then learn of the level when the older program is back
            node = ctx.random.choice(ctx.others(master) or [master])
            master.pause(ctx.leases(0.5, 0.7))
        node.crash()
        _downgrade(ctx, node)
    return f", and replica {node.id} {how}" if how else ""


def hidden_rollback(ctx: FaultContext) -> str | None:
    """Upgrade all replicas, and finish. Just then one is rolled back, and reaches only the other followers.

    They accept it before they learn of the level. The master would turn it away before it has sent them anything.
    """
    if ctx.world.levels.allowed > LEVEL_MIN:
        return None
    master = ctx.master()
    if master is None or not ctx.others(master) or not may_finish(master) or ask_to_finish(ctx.world, master):
        return upgrade(ctx)
    ctx.world.count("finish_accepted")
    node = ctx.random.choice(ctx.others(master))
    master.pause(ctx.leases(0.5, 0.7))
    ctx.cut(both_ways(node, [master]), ctx.leases(2, 6))
    node.crash()
    return f"at replica {master.id}, and replica {node.id} is rolled back{_downgrade(ctx, node)}"


def upgrade_outdated(world: World) -> None:
    """Upgrade the replicas that a finish has left behind, as the faults end. The caller starts them."""
    for node in world.nodes[1:]:
        if world.levels.allowed > min(node.program.installed, node.program.supported):
            node.program.install(LEVEL_MAX)
            if node.program.supported < LEVEL_MAX:
                node.crash()


KINDS: tuple[Fault, ...] = (upgrade, downgrade, finish, hidden_rollback)
