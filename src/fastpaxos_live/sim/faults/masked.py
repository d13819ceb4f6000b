"""Faults that a cell masks, and that last long enough for its replicas to have to admit them (PML 6.3)."""

from ...spec.limits import STALL_US_MIN
from ..cell.runtime import FACTS_AGE_LEASES
from .context import Fault, FaultContext, both_ways


def _lasting(ctx: FaultContext) -> int:
    return ctx.leases(2 * FACTS_AGE_LEASES + 3, 2 * FACTS_AGE_LEASES + 10)


def cut_followers(ctx: FaultContext) -> str | None:
    """Cut a follower from some of the others, in one direction or both. All of them still reach the master."""
    followers = [node for node in ctx.voters() if not node.serving]
    if len(followers) < 2:
        return None
    node, *others = ctx.random.sample(followers, ctx.random.randint(2, len(followers)))
    pairs, time = both_ways(node, others)[:: ctx.random.choice((1, 2))], _lasting(ctx)
    ctx.cut(pairs, time)
    return f"{pairs} for {time} us"


def hang_follower(ctx: FaultContext) -> str | None:
    """Hang a follower's process, or only its disk."""
    node = ctx.random.choice(ctx.voters())
    if node.serving or node.replica is None:
        return None
    time, what = _lasting(ctx), ctx.random.choice(("process", "disk"))
    if what == "process":
        node.pause(time)
    else:
        time += STALL_US_MIN
        node.hang_disk(min(ctx.world.now + time, ctx.world.heal_at))
    return f"the {what} of replica {node.id} for {time} us"


KINDS: tuple[Fault, ...] = (cut_followers, hang_follower)
