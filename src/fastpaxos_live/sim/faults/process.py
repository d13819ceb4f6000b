"""Processes that die or pause, and clocks that are wrong."""

from random import Random
from typing import TYPE_CHECKING

from .occasion import Fault, Occasion, both_ways

if TYPE_CHECKING:
    from ..cell.node import Node

WALL_JUMPS_MS = (-3_600_000, -5_000, -100, 100, 5_000, 3_600_000)
DAY_MS = 86_400_000
WRONG_MS = (DAY_MS, 400 * DAY_MS, 19_600 * DAY_MS)  # a wrong day, a wrong year, or a clock that begins at 1970 again
MAJORITY_WRONG = 0.1  # of the runs with clocks wrong by days: any replica may be hit


def _kill(o: Occasion, node: "Node") -> None:
    if node.replica is not None:
        node.crash()
        o.restart_later(node)


def crash(o: Occasion) -> str | None:
    """Kill a replica between two turns; it restarts sooner or later."""
    node = o.target()
    if node.replica is None:
        return None
    _kill(o, node)
    return f"replica {node.id}"


def sigterm(o: Occasion) -> str | None:
    """Stop a replica cleanly; it restarts sooner or later."""
    node = o.target()
    if node.replica is None or node.halted:
        return None
    node.stop(lambda: o.restart_later(node) if o.world.faulty else o.world.after(1000, node.start))
    return f"replica {node.id}"


def outage(o: Occasion) -> str | None:
    """Kill the last replica, which may be far away, for so long that it has much to catch up on."""
    node = o.nodes()[-1]
    if node.replica is None:
        return None
    time = o.leases(2, 5)
    node.crash()
    o.world.after(time, node.start)
    return f"replica {node.id} for {time} us"


def crash_sending(o: Occasion) -> str | None:
    """Kill a replica when only some of a turn's output has left."""
    node = o.target()
    if node.replica is None:
        return None
    outputs = o.random.randrange(6)
    node.die_sending(outputs, o.restart_later)
    return f"replica {node.id} after {outputs} outputs"


def crash_all(o: Occasion) -> str:
    """Kill all replicas within a moment."""
    for node in o.nodes():
        o.soon(_kill, o, node)
    return "within 2 ms"


def quick_restart(o: Occasion) -> str | None:
    """Separate half of the replicas from the master, and restart the others at once while its lease still lasts."""
    master = o.master()
    if master is None or o.world.plan.replicas == 1:
        return None
    others = o.others(master)
    o.random.shuffle(others)
    half = len(others) // 2
    o.cut(both_ways(master, others[:half]), o.leases(2, 4))
    time = o.leases(1.1, 1.8)
    for node in others[half:]:
        o.world.after(time, _bounce, o, node)
    return f"{[node.id for node in others[:half]]} lose {master.id}, then {[node.id for node in others[half:]]} restart"


def _bounce(o: Occasion, node: "Node") -> None:
    if node.replica is not None and o.world.faulty:
        node.crash()
        o.world.after(int(1000 + 2000 * o.random.random()), node.start)


def pause(o: Occasion) -> str | None:
    """Pause a process between two turns."""
    node = o.target()
    if node.replica is None:
        return None
    time = o.leases(0.2, 2.5)
    node.pause(time)
    return f"replica {node.id} for {time} us"


def vm_pause(o: Occasion) -> str | None:
    """Pause a machine together with its clock: to itself, no time has passed, and its lease goes on."""
    node = o.target()
    if node.replica is None or o.world.now < node.paused_until or not o.world.plan.quorum_reads:
        return None
    time = o.leases(1, 8)
    node.pause(time)
    node.stop_clock()
    o.world.after(time, node.resume_clock)
    return f"replica {node.id} for {time} us"


def stall(o: Occasion) -> str | None:
    """Stall a process inside a turn: after it took the time, or after it was fed."""
    node = o.target()
    if node.replica is None:
        return None
    node.stall = time, before = o.leases(0.2, 2.5), o.random.choice(("feed", "turn"))
    return f"replica {node.id} for {time} us before its {before}"


def slow_disk(o: Occasion) -> str:
    """Slow down the writes of one replica: they take up to a second."""
    node = o.target()
    time = o.leases(1, 4)
    node.disk_slow_until = o.world.now + time
    return f"replica {node.id} for {time} us"


def wall_jump(o: Occasion) -> str:
    """Set a wall clock to another time."""
    node, jump = o.target(), o.random.choice(WALL_JUMPS_MS)
    node.set_wall(node.wall_offset_ms + jump)
    return f"replica {node.id} by {jump} ms"


def wall_wrong(o: Occasion) -> str | None:
    """Set a wall clock to a wrong day or year, mostly at one of a minority that stays the same."""
    world = o.world
    shared = Random(f"{world.seed} wall_wrong")  # shared by all such faults of the run
    replicas = world.plan.replicas
    any_of_them = shared.random() < MAJORITY_WRONG
    victims = shared.sample(range(1, replicas + 1), replicas if any_of_them else (replicas - 1) // 2)
    if not victims:
        return None
    node = world.nodes[o.random.choice(victims)]
    offset = o.random.choice((-1, 0, 1)) * o.random.choice(WRONG_MS)
    node.set_wall(world.plan.wall_offset_ms[node.id - 1] + offset)
    return f"replica {node.id} is {offset} ms off"


def drift(o: Occasion) -> str:
    """Change the rate of a clock; it is as wrong as the leases allow, or less."""
    node, bound = o.target(), o.world.plan.drift_bound_ppm
    ppm = o.random.choice((-bound, bound, o.random.randint(-bound, bound)))
    node.set_drift(ppm)
    return f"replica {node.id} by {ppm} ppm"


KINDS: tuple[Fault, ...] = (
    crash, sigterm, outage, crash_sending, crash_all, quick_restart, pause, vm_pause, stall, slow_disk, wall_jump,
    wall_wrong, drift,
)  # fmt: skip
