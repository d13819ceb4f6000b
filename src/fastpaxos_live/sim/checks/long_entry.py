"""An entry whose way over the links takes several election timeouts causes no election."""

from collections import deque
from collections.abc import Callable
from itertools import permutations
from random import Random
from typing import TYPE_CHECKING

from ...codec.reply import encode_request
from ..cell.link import Link
from .invariants import Violation
from .requests import Request

if TYPE_CHECKING:
    from ..cell.node import Node
    from ..cell.world import World

KEY = b"long"  # no client uses it
UNITS = 96  # of `Plan.long_frame_bytes` in the value, as in one of 96 MiB
TIMEOUTS = 5  # that it takes over a link
WRITE_US_MAX = 2_500_000  # that it takes on a disk
TRIPS = 6  # over a link and to a disk: from the master, with three promises, from a successor, and by catch-up


class _Writer:
    """A client that sends one request. Its reply may be a time-out, so the replicas' keys show the result."""

    def __init__(self, world: World, node: Node, request: bytes) -> None:
        self.world, self.id = world, 0
        self.asked: deque[Request] = deque()
        self.link: Link | None = Link(self, node)
        self.link.post("open_client", self.link)
        self.link.send(request)

    def on_data(self, link: Link, data: bytes) -> None:
        pass

    def on_closed(self, link: Link) -> None:
        self.link = None


def check_long_entry(world: World, advance: Callable[[int], None]) -> None:
    """Write a long value in a sound cell with slow links and disks. In half of the runs, kill the master meanwhile."""
    plan, random = world.plan, Random(f"{world.seed} long entry")
    voters = [world.nodes[id] for id in world.members.voters]
    if len(voters) < 2 or any(node.replica is None or node.damage or node.writer.lacking for node in voters):
        return
    master, elections = next(node for node in voters if node.serving), len(world.elected)
    value, way_us = b"x" * (UNITS * plan.long_frame_bytes), TIMEOUTS * plan.silence_us_max
    follower, kills = random.choice([node for node in voters if node is not master]), random.random() < 0.5
    pairs = list(permutations((node.id for node in voters), 2))
    if kills and random.random() < 0.5:
        pairs.remove((master.id, follower.id))  # so a successor may inherit the entry
    world.network.slow(pairs, len(value) * 1_000_000 // way_us)
    for node in voters:
        node.writer.byte_us = random.random() * WRITE_US_MAX / len(value)
    world.count("long_entry")
    _Writer(world, master, encode_request(b"SET", KEY, value))
    if kills:
        # Just after its way, all may have accepted it, so that each promise carries it.
        advance(world.now + int(way_us * random.choice((random.uniform(0.2, 0.9), 1.05))))
        master.crash()
        world.after(1000, master.start)
    until = world.now + TRIPS * (way_us + WRITE_US_MAX) + 10 * plan.silence_us_max
    while not _is_done(voters, None if kills else value):
        if world.now > until:
            raise Violation("after a long entry the cell gets no master that the others keep up with")
        advance(world.now + plan.lease_us)
    if (count := len(world.elected) - elections) != kills:
        raise Violation(f"a long entry has caused {count - kills} needless elections")
    world.network.unslow(pairs)


def _is_done(voters: list[Node], wanted: bytes | None) -> bool:
    master = next((node for node in voters if node.serving), None)
    if master is None or any(node.replica is None for node in voters):
        return False
    value = wanted or master.replica.get(KEY)
    applied = master.replica.delivered()
    return all(
        node.replica.delivered() >= applied if node.is_witness else node.replica.get(KEY) == value for node in voters
    )
