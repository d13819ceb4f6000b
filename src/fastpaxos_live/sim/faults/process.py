"""Processes that die or pause, and clocks that are wrong."""

from collections.abc import Iterable
from functools import partial
from random import Random
from typing import TYPE_CHECKING

from ..load.clients import Client
from .context import Fault, FaultContext, both_ways

if TYPE_CHECKING:
    from ..cell.node import Node

WALL_JUMPS_MS = (-3_600_000, -5_000, -100, 100, 5_000, 3_600_000)
DAY_MS = 86_400_000
WRONG_MS = (DAY_MS, 400 * DAY_MS, 19_600 * DAY_MS)  # a wrong day, a wrong year, or a clock that begins at 1970 again
STALL_MARGIN = 1.2  # over the election timeout, for clocks that drift
GIVES_UP = 0.7  # of the clients that wait at a paused replica
MAJORITY_WRONG = 0.1  # of the runs with clocks wrong by days: any replica may be hit


def _kill(ctx: FaultContext, node: Node) -> None:
    if node.replica is not None:
        node.crash()
        ctx.restart_later(node)


def crash(ctx: FaultContext) -> str | None:
    """Kill a replica between two turns; it restarts sooner or later."""
    node = ctx.target()
    if node.replica is None:
        return None
    _kill(ctx, node)
    return f"replica {node.id}"


def crash_publishing(ctx: FaultContext) -> str | None:
    """Hold up the master's second channel to some replicas, then kill it, so that these never get its last messages."""
    master, world = ctx.master(), ctx.world
    if master is None or len(ctx.nodes()) == 1:
        return None
    others = [node.id for node in ctx.others(master)]
    deaf, time = sorted(ctx.random.sample(others, ctx.random.randint(1, len(others)))), ctx.leases(0.1, 0.6)
    conns = [conn for id in deaf if (conn := world.network.live.get((min(id, master.id), max(id, master.id), 1)))]
    for conn in conns:
        conn.arrival[conn.other(master.id)] = max(conn.arrival[conn.other(master.id)], world.now + time + 1)

    def kill() -> None:
        if world.faulty:
            for conn in conns:
                world.network.close(conn)
            _kill(ctx, master)

    world.after(time, kill)
    return f"master {master.id} in {time} us, unheard by {deaf}"


def sigterm(ctx: FaultContext) -> str | None:
    """Stop a replica cleanly; it restarts sooner or later."""
    node = ctx.target()
    if node.replica is None or node.halted or node.drain:
        return None
    node.stop(lambda: ctx.restart_later(node) if ctx.world.faulty else ctx.world.after(1000, node.start))
    return f"replica {node.id}"


def outage(ctx: FaultContext) -> str | None:
    """Kill the last replica, which may be far away, for so long that it has much to catch up on."""
    node = ctx.nodes()[-1]
    if node.replica is None:
        return None
    time = ctx.leases(2, 5)
    node.crash()
    ctx.world.after(time, node.start)
    return f"replica {node.id} for {time} us"


def crash_sending(ctx: FaultContext) -> str | None:
    """Kill a replica when only some of a turn's output has left."""
    node = ctx.target()
    if node.replica is None:
        return None
    outputs = ctx.random.randrange(6)
    node.die_sending(outputs, ctx.restart_later)
    return f"replica {node.id} after {outputs} outputs"


def crash_all(ctx: FaultContext) -> str:
    """Kill all replicas within a moment."""
    for node in ctx.nodes():
        ctx.soon(_kill, ctx, node)
    return "within 2 ms"


def quick_restart(ctx: FaultContext) -> str | None:
    """Separate half of the replicas from the master, and restart the others at once while its lease still lasts."""
    master = ctx.master()
    if master is None or len(ctx.nodes()) == 1:
        return None
    others = ctx.others(master)
    ctx.random.shuffle(others)
    half = len(others) // 2
    ctx.cut(both_ways(master, others[:half]), ctx.leases(2, 4))
    time = ctx.leases(1.1, 1.8)
    for node in others[half:]:
        ctx.world.after(time, _bounce, ctx, node)
    return f"{[node.id for node in others[:half]]} lose {master.id}, then {[node.id for node in others[half:]]} restart"


def _bounce(ctx: FaultContext, node: Node) -> None:
    if node.replica is not None and ctx.world.faulty:
        node.crash()
        ctx.world.after(int(1000 + 2000 * ctx.random.random()), node.start)


def pause(ctx: FaultContext) -> str | None:
    """Pause a process between two turns. If that outlasts its election timeout, its clients may give up."""
    return _pause(ctx, ctx.target(), ctx.leases(0.2, 2.5))


def hang(ctx: FaultContext) -> str | None:
    """Pause a process for longer than its election timeout. Clients turn to it meanwhile, and give up."""
    node = ctx.target()
    if node.replica is None or node.is_witness:
        return None
    said = _pause(ctx, node, int(_stall_us(node) * ctx.random.uniform(1.1, 2)))
    for client in _clients(ctx):
        if ctx.random.random() < GIVES_UP:
            client.turn_to(node.id)
    return said


def _clients(ctx: FaultContext) -> list[Client]:
    # Also those whose connections wait at a paused replica.
    links = [link for node in ctx.nodes() for link in node.links.values()]
    links += [item[1] for node in ctx.nodes() for item in node.turns.inbox if item[0] == "open_client"]
    return [link.client for link in links if isinstance(link.client, Client) and link.client.link is link]


def _stall_us(node: Node) -> int:
    return int(STALL_MARGIN * max(node.lease_us, node.world.plan.patience_us * node.settings.lease_percent // 100))


def _pause(ctx: FaultContext, node: Node, time: int) -> str | None:
    if node.replica is None:
        return None
    world = ctx.world
    if time > _stall_us(node) and world.now >= node.paused_until and not node.turns.in_turn:
        world.after(ctx.random.randint(_stall_us(node), time), _give_up, ctx, node, node.boots, world.now)
    node.pause(time)
    return f"replica {node.id} for {time} us"


def _give_up(ctx: FaultContext, node: Node, boots: int, since: int) -> None:
    def is_paused() -> bool:
        return node.boots == boots and node.replica is not None and ctx.world.now < node.paused_until

    def is_stalled() -> bool:  # a master that remains the master may do the writes
        epochs = [each.replica.status()["epoch"] for each in ctx.nodes() if each.replica is not None]
        return is_paused() and (not node.serving or max(epochs, default=0) > node.replica.status()["epoch"])

    for client in _clients(ctx) if is_paused() and ctx.world.faulty else ():
        if client.link.node is node and client.asked and ctx.random.random() < GIVES_UP:
            client.give_up(since, is_stalled)


def vm_pause(ctx: FaultContext) -> str | None:
    """Freeze a machine with its clocks, or all but the wall clock: to itself, no time passes, and its lease goes on."""
    node = ctx.target()
    if node.replica is None or ctx.world.now < node.paused_until or not ctx.world.plan.quorum_reads:
        return None
    time = ctx.leases(1, 8)
    node.pause(time)
    node.clock.stop()
    ctx.world.after(time, partial(node.clock.resume, with_wall=ctx.random.random() < 0.5))
    return f"replica {node.id} for {time} us"


def stall(ctx: FaultContext) -> str | None:
    """Stall a process inside a turn: after it took the time, or after it was fed."""
    node = ctx.target()
    if node.replica is None:
        return None
    node.turns.stall = time, before = ctx.leases(0.2, 2.5), ctx.random.choice(("feed", "turn"))
    return f"replica {node.id} for {time} us before its {before}"


def stall_holder(ctx: FaultContext) -> str | None:
    """Stall a follower after it took the time, until its sub-lease is over: requests then meet an old clock."""
    holders = [node for node in ctx.nodes() if node.replica is not None and node.replica.status()["sub_lease_us_left"]]
    if not holders:
        return None
    node, time = ctx.random.choice(holders), ctx.leases(0.5, 1.5)
    node.turns.stall = time, "feed"
    return f"replica {node.id} for {time} us"


def slow_disk(ctx: FaultContext) -> str:
    """Slow down the writes of one replica: they take up to a second."""
    node = ctx.target()
    time = ctx.leases(1, 4)
    node.disk_slow_until = ctx.world.now + time
    return f"replica {node.id} for {time} us"


def wall_jump(ctx: FaultContext) -> str:
    """Set a wall clock to another time."""
    node, jump = ctx.target(), ctx.random.choice(WALL_JUMPS_MS)
    node.clock.set_wall(node.clock.wall_offset_ms + jump)
    return f"replica {node.id} by {jump} ms"


def wall_wrong(ctx: FaultContext) -> str | None:
    """Set a wall clock to a wrong day or year, mostly at one of a minority that stays the same."""
    world = ctx.world
    shared = Random(f"{world.seed} wall_wrong")  # shared by all such faults of the run
    replicas = world.plan.replicas
    any_of_them = shared.random() < MAJORITY_WRONG
    victims = shared.sample(range(1, replicas + 1), replicas if any_of_them else (replicas - 1) // 2)
    if not victims:
        return None
    node = world.nodes[ctx.random.choice(victims)]
    offset = ctx.random.choice((-1, 0, 1)) * ctx.random.choice(WRONG_MS)
    node.clock.set_wall(world.plan.wall_offset_ms[node.id - 1] + offset)
    return f"replica {node.id} is {offset} ms off"


def walls_set(ctx: FaultContext) -> str:
    """Set all wall clocks within a moment, as a time server does: mostly right, sometimes wrong."""
    offset = ctx.random.choice((0, 0, *WALL_JUMPS_MS[::5]))
    for node in ctx.nodes():
        ctx.world.after(ctx.leases(0, 1), node.clock.set_wall, offset)
    return f"to {offset} ms off"


def throttle(ctx: FaultContext) -> str:
    """Starve a process for a while, as a processor quota does: it runs for a twentieth of each period."""
    node, period, periods = ctx.target(), ctx.leases(0.4, 1.6), ctx.random.randint(5, 25)

    def stop() -> None:
        if ctx.world.faulty and node.replica is not None:
            node.pause(period * 19 // 20)

    for number in range(periods):
        ctx.world.after(number * period, stop)
    return f"replica {node.id} for {periods} periods of {period} us"


def blackout(ctx: FaultContext) -> str | None:
    """Kill all replicas for seconds. One comes back with a clock that is a day behind for a while, and one late.

    The first two may end once more before that, so that no copy of their master's clock is left.
    """
    world, nodes = ctx.world, ctx.voters()
    if len(nodes) != 3 or any(node.offline or node.replica is None for node in nodes):
        return None
    if not any(node.serving for node in nodes) and ctx.random.random() < 0.8:  # a new cell has no deadlines to keep
        return None
    slow, other, late = ctx.random.sample(nodes, 3)
    time, offset_ms = ctx.random.randint(2_000_000, 2_400_000), slow.clock.wall_offset_ms
    for node in nodes:
        node.crash()
        world.after(time + ctx.leases(6, 10) if node is late else time, node.start)
    if ctx.random.random() < 0.5:
        world.after(time + ctx.leases(4, 8), _restart_together, ctx, (slow, other), late)
    slow.clock.set_wall(offset_ms - DAY_MS)
    world.after(time + ctx.leases(6, 14), slow.clock.set_wall, offset_ms)
    return f"for {time} us; replica {slow.id} has a slow clock, and {late.id} is late"


def _restart_together(ctx: FaultContext, nodes: Iterable[Node], late: Node) -> None:
    if ctx.world.faulty and ctx.random.random() < 0.5:
        ctx.world.after(ctx.leases(0, 1), late.start)
    for node in nodes:
        if ctx.world.faulty and node.replica is not None:
            node.crash()
            ctx.world.after(ctx.leases(0, 2), node.start)


def kill_client(ctx: FaultContext) -> str | None:
    """End a connection as CLIENT KILL does, best one with requests under way."""
    links = [link for node in ctx.nodes() for link in node.links.values() if link.client.asked]
    if not links:
        return None
    link = ctx.random.choice(links)
    link.node.post(("kill_client", link))
    return f"client {link.client.id} at replica {link.node.id}"


def drift(ctx: FaultContext) -> str:
    """Change the rate of a clock; it is as wrong as the leases allow, or less."""
    node, bound = ctx.target(), ctx.world.plan.drift_bound_ppm
    ppm = ctx.random.choice((-bound, bound, ctx.random.randint(-bound, bound)))
    node.set_drift(ppm)
    return f"replica {node.id} by {ppm} ppm"


KINDS: tuple[Fault, ...] = (
    crash, sigterm, outage, crash_sending, crash_all, quick_restart, pause, vm_pause, stall, slow_disk, wall_jump,
    wall_wrong, drift, stall_holder, walls_set, throttle, blackout, kill_client, crash_publishing, hang,
)  # fmt: skip
