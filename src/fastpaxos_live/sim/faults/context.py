"""One fault that is about to happen, and the choices that all kinds of faults share."""

from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ..cell.node import Node
    from ..cell.world import World


class FaultContext:
    """A fault of the world, now. It has its own randomness: leaving it out changes no choice of another fault."""

    def __init__(self, world: World, name: str) -> None:
        self.world = world
        self.name = name  # kind#number, counted separately for each kind
        self.random = Random(f"{world.seed} {name}")

    # --- choices
    def nodes(self) -> list[Node]:
        """Return all machines that are installed: voters, learners, and removed ones that are still there."""
        return [node for node in self.world.nodes[1:] if node.is_installed]

    def voters(self) -> list[Node]:
        """Return the voters of the last members entry that is chosen."""
        return [self.world.place(id) for id in self.world.members.voters]

    def master(self) -> Node | None:
        """Return a replica that believes it serves, if there is one."""
        return next((node for node in self.nodes() if node.serving), None)

    def target(self) -> Node:
        """Return a replica: the master in half of the cases, since faults do the most harm there."""
        master = self.master()
        if master is not None and self.random.random() < 0.5:
            return master
        return self.random.choice(self.nodes())

    def leases(self, low: float, high: float) -> int:
        """Return a random time (us) between `low` and `high` leases."""
        return int(self.world.plan.lease_us * self.random.uniform(low, high))

    def others(self, node: Node) -> list[Node]:
        """Return all replicas except this one."""
        return [other for other in self.nodes() if other is not node]

    # --- shared by several faults
    def soon(self, call: Callable[..., None], *arguments: object) -> None:
        """Schedule a call within 2 ms, which is left out if the faults end before."""
        self.world.after(int(self.random.random() * 2000), self._while_faulty, call, *arguments)

    def _while_faulty(self, call: Callable[..., None], *arguments: object) -> None:
        if self.world.faulty:
            call(*arguments)

    def restart_later(self, node: Node) -> None:
        """Schedule the restart of a node that died, soon or later."""
        low, high = self.random.choice(((0.01, 0.1), (0.1, 1.0), (2.0, 5.0)))
        self.world.after(self.leases(low, high), node.start)

    def cut(self, pairs: list[tuple[int, int]], time: int) -> None:
        """Let nothing get from the first to the second of each pair for that time (us)."""
        if not self.world.faulty:
            return  # scheduled before the faults ended
        self.world.network.block(pairs)
        self.world.after(time, self.world.network.unblock, pairs)


Fault = Callable[[FaultContext], str | None]
"""Makes a fault and returns a description of it, or None if there was no target."""


def both_ways(node: Node, others: list[Node]) -> list[tuple[int, int]]:
    """Return the pairs to block in order to separate a replica from these others."""
    return [pair for other in others for pair in ((other.id, node.id), (node.id, other.id))]
