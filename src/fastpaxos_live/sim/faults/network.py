"""Links that are cut, break and come back."""

from collections.abc import Callable
from itertools import combinations
from typing import TYPE_CHECKING

from .context import Fault, FaultContext, both_ways

if TYPE_CHECKING:
    from ..cell.node import Node

POLL_US = 1000  # between two checks whether another master serves
BANDWIDTHS = (10_000, 50_000, 300_000)  # of a slow link, bytes per second

NextOff = Callable[[FaultContext, "Node", "Node"], "Node"]


def partition(ctx: FaultContext) -> str | None:
    """Split the cell into two groups that can't talk to each other."""
    nodes = ctx.nodes()
    if len(nodes) == 1:
        return None
    ctx.random.shuffle(nodes)
    cut = ctx.random.randrange(1, len(nodes))
    time = ctx.leases(0.5, 4)
    ctx.cut([pair for node in nodes[:cut] for pair in both_ways(node, nodes[cut:])], time)
    return f"{[node.id for node in nodes[:cut]]} from {[node.id for node in nodes[cut:]]} for {time} us"


def one_way(ctx: FaultContext) -> str | None:
    """Cut one direction of all links of a replica: it is not heard, or hears nothing."""
    if len(ctx.nodes()) == 1:
        return None
    node = ctx.target()
    deaf = ctx.random.random() < 0.5
    time = ctx.leases(0.5, 4)
    ctx.cut([(other.id, node.id) if deaf else (node.id, other.id) for other in ctx.others(node)], time)
    return f"replica {node.id} {'hears nothing' if deaf else 'is not heard'} for {time} us"


def _pair(ctx: FaultContext) -> tuple[Node, Node]:
    first = ctx.target()
    return first, ctx.random.choice(ctx.others(first))


def cut_link(ctx: FaultContext) -> str | None:
    """Cut the link between two replicas."""
    if len(ctx.nodes()) == 1:
        return None
    a, b = _pair(ctx)
    time = ctx.leases(0.5, 5)
    ctx.cut(both_ways(a, [b]), time)
    return f"{a.id} from {b.id} for {time} us"


def flap(ctx: FaultContext) -> str | None:
    """Cut a link and bring it back several times."""
    if len(ctx.nodes()) == 1:
        return None
    a, b = _pair(ctx)
    period = ctx.leases(0.1, 1.5)
    for turn in range(4):
        ctx.world.after(2 * turn * period, ctx.cut, both_ways(a, [b]), period)
    return f"{a.id} and {b.id} each {period} us"


def partial_partition(ctx: FaultContext) -> str | None:
    """Cut links so that not all replicas reach all others: a chain, a star, or any links remain."""
    if len(ctx.nodes()) < 3:
        return None
    nodes = ctx.nodes()
    ctx.random.shuffle(nodes)
    links = [(a, b) for at, a in enumerate(nodes) for b in nodes[at + 1 :]]
    shape = ctx.random.choice(("chain", "star", "random"))
    if shape == "chain":
        links = [(a, b) for a, b in links if nodes.index(b) - nodes.index(a) > 1]
    elif shape == "star":
        links = [(a, b) for a, b in links if a is not nodes[0]]
    else:
        links = [link for link in links if ctx.random.random() < 0.5]
    time = ctx.leases(0.5, 6)
    ctx.cut([pair for a, b in links for pair in both_ways(a, [b])], time)
    return f"{shape} of {[node.id for node in nodes]}, cut {[(a.id, b.id) for a, b in links]} for {time} us"


def swizzle(ctx: FaultContext) -> str | None:
    """Cut all links one after the other, and bring them back in another order."""
    links = [both_ways(a, [b]) for a, b in combinations(ctx.nodes(), 2)]
    if not links:
        return None
    ctx.random.shuffle(links)
    step = ctx.leases(0.1, 1) // len(links)
    back = list(range(len(links)))
    ctx.random.shuffle(back)
    stay = ctx.leases(0, 2)
    for at, pairs in enumerate(links):
        ctx.world.after(at * step, ctx.cut, pairs, (len(links) - at + back[at]) * step + stay)
    return f"{len(links)} links, one each {step} us, all for {stay} us"


def slow_link(ctx: FaultContext) -> str | None:
    """Limit the bandwidth from one replica to another, so that frames queue."""
    if len(ctx.nodes()) == 1:
        return None
    a, b = _pair(ctx)
    rate, time = ctx.random.choice(BANDWIDTHS), ctx.leases(1, 8)
    ctx.world.network.slow([(a.id, b.id)], rate)
    ctx.world.after(time, ctx.world.network.unslow, [(a.id, b.id)])
    return f"{a.id} to {b.id}: {rate} bytes a second for {time} us"


def reset(ctx: FaultContext) -> str | None:
    """Break a connection."""
    live = sorted(ctx.world.network.live.items())
    if not live:
        return None
    (low, high, channel), conn = ctx.random.choice(live)
    ctx.world.network.close(conn)
    return f"{low} and {high}, channel {channel}"


def disconnect_master(ctx: FaultContext) -> str | None:
    """Break the connections of the master, and let it make no new ones for a while."""
    master = ctx.master()
    if master is None or len(ctx.nodes()) == 1:
        return None
    time = ctx.leases(0.5, 3)
    ctx.cut(both_ways(master, ctx.others(master)), time)
    for (low, high, _), conn in sorted(ctx.world.network.live.items()):
        if master.id in (low, high):
            ctx.world.network.close(conn)
    return f"master {master.id} for {time} us"


def double_failover(ctx: FaultContext) -> str | None:
    """Cut off the master; as soon as another one serves, cut that one off and bring back the first."""
    return _fail_over(ctx, lambda ctx, first, second: second)


def isolate_master(ctx: FaultContext) -> str | None:
    """Cut off the master until another one serves: the others only notice that it is silent."""
    if sum(node.serving for node in ctx.nodes()) != 1:
        return None  # the last one deposed does not know it yet
    return _fail_over(ctx, None)


def isolate_voter(ctx: FaultContext) -> str | None:
    """Fail over, then cut off a replica that elected the new master: it then needs the first one's entries."""
    if len(ctx.nodes()) < 3:
        return None
    return _fail_over(ctx, lambda ctx, first, second: next(node for node in ctx.nodes() if node not in (first, second)))


def fall_behind(ctx: FaultContext) -> str | None:
    """Fail over, then hang a follower's disk while the old master is still cut off.

    That disk has the old master's whole log, but lacks the new master's later entries.
    """

    def hang(ctx: FaultContext, first: Node, second: Node) -> Node:
        node = next(node for node in ctx.world.nodes[1:] if node not in (first, second))
        ctx.world.after(ctx.leases(0.0, 0.1), node.hang_disk, min(ctx.world.now + ctx.leases(2, 3), ctx.world.heal_at))
        return node

    return _fail_over(ctx, hang) if len(ctx.nodes()) >= 5 else None


def _fail_over(ctx: FaultContext, next_off: NextOff | None) -> str | None:
    master = ctx.master()
    if master is None or len(ctx.nodes()) == 1 or ctx.world.network.blocked:
        return None
    pairs = both_ways(master, ctx.others(master))
    ctx.world.network.block(pairs)
    _await_successor(ctx, master, next_off, pairs, ctx.world.now + 6 * ctx.world.plan.lease_us)
    return f"master {master.id} first"


def _await_successor(
    ctx: FaultContext, first: Node, next_off: NextOff | None, pairs: list[tuple[int, int]], deadline: int
) -> None:
    world = ctx.world
    second = next((node for node in world.nodes[1:] if node.serving and node is not first), None)
    if second is None and world.faulty and world.now < deadline:
        world.after(POLL_US, _await_successor, ctx, first, next_off, pairs, deadline)
    elif second is None or next_off is None or not world.faulty:
        world.network.unblock(pairs)
    else:
        world.after(ctx.leases(0.0, 0.3), _swap, ctx, next_off(ctx, first, second), pairs)


def _swap(ctx: FaultContext, off: Node, pairs: list[tuple[int, int]]) -> None:
    ctx.world.network.unblock(pairs)
    if ctx.world.faulty:
        ctx.cut(both_ways(off, ctx.others(off)), ctx.leases(1.5, 4))


KINDS: tuple[Fault, ...] = (
    partition, one_way, cut_link, flap, partial_partition, swizzle, slow_link, reset, disconnect_master,
    double_failover, isolate_voter, isolate_master, fall_behind,
)  # fmt: skip
