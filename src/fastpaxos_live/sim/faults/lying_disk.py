"""A disk that ignores flushes, and loses its cache with the power. Nothing shows the loss (spec/machines/crash.py)."""

from functools import partial
from typing import TYPE_CHECKING

from ...disk.names import LOCK
from ...disk.segments import file_number
from ...spec.levels import LEVEL_CRASHES
from .context import Fault, FaultContext, both_ways
from .disk import may_be_damaged

if TYPE_CHECKING:
    from ..cell.node import Node

AWAY_LEASES = 3, 8  # after which the honest disks that have the last writes return


def lose_cache(ctx: FaultContext) -> str | None:
    """Cut the power just after writes that a bare majority has, of which one disk forgets them.

    That disk returns first. So does the minority, unless it has kept its power.
    """
    master, voters = ctx.master(), ctx.voters()
    if master not in voters or len(voters) < 3 or not _is_whole(ctx) or ctx.world.network.blocked:
        return None
    others = [other for other in voters if other is not master]
    ctx.random.shuffle(others)
    lagging = others[: (len(voters) - 1) // 2]
    liar = ctx.random.choice([node for node in voters if node not in lagging])
    wait = ctx.leases(0.2, 0.8)
    ctx.cut([pair for other in lagging for pair in both_ways(other, ctx.others(other))], wait)
    ctx.world.after(wait, _cut_power, ctx, liar, lagging, _log_files(liar), _versions(ctx))
    return f"replica {liar.id}, after {wait} us, while {[other.id for other in lagging]} lag"


def forget_successor(ctx: FaultContext) -> str | None:
    """Freeze the master with its clocks, until a bare majority has served without it, of which one disk forgets that.

    The master goes on beside that disk and the minority, while the others are out of reach.
    """
    master, voters, world = ctx.master(), ctx.voters(), ctx.world
    if master not in voters or len(voters) < 3 or not _is_whole(ctx) or world.network.blocked:
        return None
    if world.now < master.paused_until or not world.plan.quorum_reads:
        return None
    liar, *others = ctx.random.sample([other for other in voters if other is not master], len(voters) - 1)
    honest, lagging = others[: len(voters) // 2], [master, *others[len(voters) // 2 :]]
    wait = world.plan.patience_us + ctx.leases(2.5, 4)
    frozen = wait + ctx.leases(0.1, 1.5)
    master.pause(frozen)
    master.clock.stop()
    world.after(frozen, partial(master.clock.resume, with_wall=ctx.random.random() < 0.5))
    ctx.cut([pair for other in lagging for pair in both_ways(other, [liar, *honest])], wait)
    world.after(wait, _forget, ctx, liar, honest, _log_files(liar), _versions(ctx))
    return f"replica {liar.id}, after {wait} us without {[other.id for other in lagging]}"


def _log_files(node: Node) -> dict[str, bytes]:
    return {
        name: bytes(file.data)
        for name, file in node.disk.files.items()
        if name == LOCK or file_number(name) is not None
    }


def _is_whole(ctx: FaultContext) -> bool:
    return all(
        node.replica is not None
        and not (node.halted or node.drain or node.damage or node.is_non_voting())
        and node.data_dir.meta.level >= LEVEL_CRASHES
        for node in ctx.voters()
    )


def _versions(ctx: FaultContext) -> list[tuple[int, int, int]]:
    # A start or a compaction changes other files than the log, which the fault does not take back.
    return [(node.id, node.boots, node.data_dir.meta.begins.position) for node in ctx.voters()]


def _may_lie(ctx: FaultContext, liar: Node, versions: list[tuple[int, int, int]]) -> bool:
    return ctx.world.faulty and _is_whole(ctx) and _versions(ctx) == versions and may_be_damaged(ctx, liar)


def _cut_power(
    ctx: FaultContext,
    liar: Node,
    lagging: list[Node],
    files: dict[str, bytes],
    versions: list[tuple[int, int, int]],
) -> None:
    world = ctx.world
    if not _may_lie(ctx, liar, versions):
        return
    spared = lagging if ctx.random.random() < 0.5 else []
    for node in (node for node in ctx.nodes() if node not in spared):
        node.power_off()
        world.after(ctx.leases(0.01, 0.1) if node in (liar, *lagging) else ctx.leases(*AWAY_LEASES), node.start)
    _roll_back(ctx, liar, files)
    world.count("cache_lost")


def _forget(
    ctx: FaultContext, liar: Node, honest: list[Node], files: dict[str, bytes], versions: list[tuple[int, int, int]]
) -> None:
    if not _may_lie(ctx, liar, versions) or any(node.id in liar.data_dir.meta.absent for node in honest):
        return
    rest = [node for node in ctx.nodes() if node not in honest]
    ctx.cut([pair for node in honest for pair in both_ways(node, rest)], ctx.leases(*AWAY_LEASES))
    liar.power_off()
    ctx.world.after(ctx.leases(0.01, 0.1), liar.start)
    _roll_back(ctx, liar, files)
    ctx.world.count("successor_forgotten")


def _roll_back(ctx: FaultContext, liar: Node, files: dict[str, bytes]) -> None:
    world, view = ctx.world, ctx.world.check.views[liar.id]
    world.check.chosen.forget_promise(view.replica_id, view.disk_id, view.kept)
    liar.roll_back(files)
    liar.damage, liar.sure = ctx.name, False
    if ctx.random.random() < 0.5:  # the mark must outlast a process
        world.after(ctx.leases(0.2, 0.9), _restart, liar)
    world.after(ctx.leases(AWAY_LEASES[1] + 2, AWAY_LEASES[1] + 4), _forgive, ctx, liar)


def _restart(node: Node) -> None:
    node.crash()
    node.start()


def _forgive(ctx: FaultContext, liar: Node) -> None:
    # The disk is as good as any once it has caught up, and has met all peers: their notes might have accused it.
    if liar.damage == ctx.name and liar.replica is not None and not liar.data_dir.meta.crashed:
        if {node.id for node in ctx.voters()} <= {*liar.replica.status()["linked"]}:
            liar.damage, liar.sure = "", True


KINDS: tuple[Fault, ...] = (lose_cache, forget_successor)
