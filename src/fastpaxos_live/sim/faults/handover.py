"""An operator moves the mastership, as FAILOVER does, or restarts the master."""

from typing import TYPE_CHECKING

from ...host.handover import HandOverFailed, hand_over
from ...spec.handover_codes import HAND_BUSY
from ..checks.handover import is_undisturbed
from ..checks.invariants import Violation
from .context import Fault, FaultContext, both_ways

if TYPE_CHECKING:
    from ..cell.node import Node


def _may_ask(node: Node) -> bool:
    return node.replica is not None and not (node.halted or node.drain)


def failover(ctx: FaultContext) -> str | None:
    """Ask for a hand-over to any replica. Often it is aborted, or the master or its successor fails just then."""
    world, random = ctx.world, ctx.random
    node, successor = ctx.master() or ctx.target(), random.choice(ctx.nodes())
    if not _may_ask(node):
        return None
    context, to = node.host.context, random.choice((0, successor.replica_id))

    async def ask() -> None:
        try:
            await hand_over(context, to, timeout_s=0)
        except HandOverFailed as error:
            world.count(f"hand_over_failed_{error.reason}")
        else:
            world.count("handed_over")

    task, trouble = context.spawn(ask), random.choice(("none", "none", "abort", "crash", "pause", "cut"))
    victim, time = random.choice((node, successor)), ctx.leases(0.2, 3)

    def disturb() -> None:
        if trouble == "abort":
            task.cancel()
        elif not world.faulty or victim.replica is None:
            return
        elif trouble == "crash":
            victim.crash()
            ctx.restart_later(victim)
        elif trouble == "pause":
            victim.pause(time)
        elif trouble == "cut":
            ctx.cut(both_ways(victim, ctx.others(victim)[: random.randint(1, 2)]), time)

    plan = world.plan
    world.after(random.randrange(6 * plan.delay_us[1] + 3 * plan.disk_us[1]), disturb)  # about as long as it takes
    return f"replica {node.id} to {to or 'any'}; trouble: {trouble}, at {victim.id}"


def _healthy_master(ctx: FaultContext) -> Node | None:
    # Returns the master if an operator would begin now: all replicas are ready, and the last change is over.
    master, world = ctx.master(), ctx.world
    if master is None or not all(map(_may_ask, ctx.nodes())):
        return None
    counts = world.outcome.faults
    if world.now + 4 * world.plan.lease_us > world.heal_at or counts["transfer"] > counts["transfer_ended"]:
        return None
    for node in ctx.nodes():
        status = node.replica.status()
        if not (status["voting"] and status["caught_up"]) or status["master"] != master.id:
            return None
        if len(status["linked"]) < len(ctx.nodes()):
            return None
    return master


def transfer(ctx: FaultContext) -> str | None:
    """Hand over in a healthy cell. Without other faults, that must succeed."""
    if (master := _healthy_master(ctx)) is None or not ctx.others(master):
        return None
    others = [node for node in ctx.others(master) if not node.may_be_witness] or ctx.others(master)
    context, to = master.host.context, ctx.random.choice((0, ctx.random.choice(others).id))

    async def attempts() -> int:
        try:
            return await hand_over(context, to)
        except HandOverFailed as error:
            if error.reason != HAND_BUSY or not ctx.world.plan.eviction:
                raise
        return await hand_over(context, to)  # each write of a full cache may wait for an eviction: this has more time

    async def ask() -> None:
        try:
            found = await attempts()
            problem = "" if found == to or not to and found != master.id else f"replica {found} took over"
        except HandOverFailed as error:
            problem = str(error)
        ctx.world.count("transfer_ended")
        if problem and is_undisturbed(ctx.world):
            raise Violation(f"the hand-over of replica {master.id} to {to or 'any'} failed without a fault: {problem}")

    context.spawn(ask)
    return f"replica {master.id} to {to or 'any'}"


def restart_master(ctx: FaultContext) -> str | None:
    """Stop the master of a healthy cell cleanly, and start it again."""
    if (master := _healthy_master(ctx)) is None:
        return None

    def start_again() -> None:
        # Without a hand-over no client would get an error, but all would wait for the lease.
        if is_undisturbed(ctx.world) and master.last_promised == master.replica_id:
            raise Violation(f"replica {master.id} has stopped without a hand-over")
        ctx.world.after(1000, master.start)

    master.stop(start_again)
    return f"replica {master.id}"


KINDS: tuple[Fault, ...] = (failover, transfer, restart_master)
