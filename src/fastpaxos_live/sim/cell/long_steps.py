"""The time of long steps. Requests take no virtual time, so a replica pauses after it has run or applied a long one."""

from random import Random

from ..checks.invariants import Violation
from .environment import Environment, Process


class LongSteps:
    """Those of one process."""

    def __init__(self, world: Environment, node: Process) -> None:
        self._world, self._node = world, node
        self._random = Random(f"{world.seed} long steps {node.id} {node.boots}")
        self._count = 0
        self.instances: set[int] = set()  # at which it has proposed their entries

    def look(self, entries: list[tuple[int, int]]) -> None:
        """End a turn in which the replica has applied these entries. Raises Violation."""
        node, world = self._node, self._world
        status = node.replica.status()
        has_run, self._count = status["long_steps"] > self._count, status["long_steps"]
        if has_run:
            world.count("long_steps")
            self.instances.add(status["instance_applied"] + 1)
        has_applied = any(at in other.long_steps.instances for at, _ in entries for other in world.nodes[1:])
        if (has_run or has_applied) and world.faulty:
            node.pause(self._random.choice((0, self._random.randrange(world.plan.busy_us), world.plan.busy_us)))
            for conn in node.peers.values():  # the output of this turn leaves when the work is done
                other = conn.other(node.id)
                conn.arrival[other] = max(conn.arrival[other], node.paused_until)
        if world.faulty and not world.plan.faults and len(world.elected) > 1:  # afterwards a minority may break
            raise Violation(f"a long step has cost a mastership: replica {world.elected[-1][1]} was elected")
