"""Faults of a cell whose replicas are always started with --new, and wait for all others before they begin a cell."""

from typing import TYPE_CHECKING

from .context import Fault, FaultContext, both_ways
from .disk import start_and_die, wipe

if TYPE_CHECKING:
    from ..cell.node import Node

FIRST_LEASES = 6  # from the first start, in which `first_start` happens


def first_start(ctx: FaultContext) -> str | None:
    """Kill a replica of a cell that has chosen nothing yet, perhaps again while it formats an empty disk."""
    world, node = ctx.world, ctx.random.choice(ctx.nodes())
    if world.check.values or world.now > FIRST_LEASES * world.plan.lease_us or node.disk.trouble is not None:
        return None
    node.crash()
    may_be_wiped = not world.written[node.id]
    is_wiped = may_be_wiped and ctx.random.random() < 0.5
    if is_wiped:
        node.disk.lose(node.disk.names())
        node.files_replaced()
    world.after(ctx.leases(0.01, 1.5), start_and_die, ctx, node, ctx.random.randrange(3))
    return f"replica {node.id}" + ", with an empty disk" * is_wiped


def _has_data(node: Node) -> bool:
    return not node.damage and not node.is_non_voting() and bool(node.world.check.views[node.id].records)


def wipe_majority(ctx: FaultContext) -> str | None:
    """Wipe so many disks that no majority is left, while the other replicas are down or cut off.

    The cell stops for good. The blank replicas must not begin another one, and the others must keep their logs.
    """
    world, nodes = ctx.world, ctx.nodes()
    ctx.random.shuffle(nodes)
    if not (world.plan.doomed and world.plan.always_new and len(nodes) > 1 and all(map(_has_data, nodes))):
        return None
    count = ctx.random.randint((len(nodes) + 1) // 2, len(nodes) - 1)
    wiped, others, time = nodes[:count], nodes[count:], ctx.leases(0, 8)
    for node in wiped:
        wipe(ctx, node)
        world.after(ctx.leases(0.01, 1), node.start)
    for node in others:
        if ctx.random.random() < 0.5:
            node.crash()
            world.after(time, node.start)
        else:
            ctx.cut(both_ways(node, wiped), time)
    return f"replicas {sorted(node.id for node in wiped)}, and the others are away for {time} us"


KINDS: tuple[Fault, ...] = (first_start, wipe_majority)
