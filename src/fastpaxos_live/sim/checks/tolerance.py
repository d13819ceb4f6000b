"""The failures that replicas say their cell tolerates (PML 6.3), against a search over what is really broken.

Never too high: no replica counts on a voter or a link that has been broken for twice the age of facts. A hanging disk
gets the time in which its replica notices it on top of that. Not uselessly low: after the last fault, each sound
replica comes to count on all the others.
"""

from collections.abc import Collection, Hashable
from itertools import combinations
from typing import TYPE_CHECKING

from ...codec.frames import members_decode
from ...spec.formats import RETURNING
from ...spec.limits import STALL_LEASES, STALL_US_MIN
from ..cell.runtime import FACTS_AGE_LEASES
from .invariants import Violation

if TYPE_CHECKING:
    from ..cell.node import Node
    from ..cell.world import World

PPM = 1_000_000
HANGS = "hangs"


def search(
    voters: Collection[int], sound: Collection[int], cut: Collection[frozenset[int]], witnesses: Collection[int] = ()
) -> int:
    """Return the size of the smallest set of voters whose failure leaves no full replica with a majority, less one."""
    for count in range(len(voters) + 1):
        for killed in combinations(voters, count):
            alive = [id for id in sound if id not in killed]
            reached = (sum(frozenset((id, other)) not in cut for other in alive) for id in alive if id not in witnesses)
            if 2 * max(reached, default=0) <= len(voters):
                return max(0, count - 1)
    raise AssertionError("a cell without voters has no majority")


class ToleranceCheck:
    """Looks at the cell once a lease. It draws nothing, and asks the replicas only while something is broken."""

    def __init__(self, world: World) -> None:
        self._world = world
        # Each state has a mark that changes when it ends, so two equal looks prove that it has lasted between them.
        self._since: dict[Hashable, int] = {}

    def start(self) -> None:
        self._world.after(self._world.plan.lease_us, self._look)

    def _look(self) -> None:
        world = self._world
        self.start()
        voters, ids = [world.nodes[id] for id in world.members.voters if id < len(world.nodes)], self._admitted()
        troubles = [(node.id, trouble) for node in voters for trouble in self._troubles(node)]
        links = [(pair, world.network.unblocks[pair]) for pair in world.network.blocked]
        # While a clock stands still, facts don't age.
        stood = sum(node.clock.wall_behind_ms + world.now * bool(node.clock.stopped_at) for node in voters)
        era = world.members.changes, ids, stood
        since = self._since = {state: self._since.get(state, world.now) for state in (era, *troubles, *links)}
        long_ago = world.now - self._true_us(int(2 * FACTS_AGE_LEASES * world.plan.lease_us))
        if since[era] > long_ago or len(voters) < 3:
            return
        slow_us = max(node.writer.slow_us + node.held_up_us for node in voters)
        noticed = long_ago - self._true_us(max(STALL_US_MIN, 2 * slow_us, STALL_LEASES * world.plan.lease_us_max))
        noticed -= self._true_us(max(node.writer.long_us for node in voters))
        broken = {id: what[0] for id, what in troubles if since[id, what] <= (noticed if HANGS in what else long_ago)}
        cut = {frozenset(link[0]) for link in links if since[link] <= long_ago}
        if broken or cut:
            self._compare(voters, ids, broken, cut)

    def _admitted(self) -> tuple[int, ...]:
        # Returns the voters that make the majority. After `recover`, one that is not admitted yet is not among them.
        world = self._world
        running = [node for node in world.nodes[1:] if node.replica is not None]
        if not world.check.chosen.is_blind or not running:
            return tuple(world.members.voters)
        newest = max(running, key=lambda node: (node.data_dir.meta.generation, node.replica.members_instance()))
        returning = {one.replica for one in members_decode(newest.replica.members()) if one.standing == RETURNING}
        return tuple(id for id in world.members.voters if id not in returning)

    def _true_us(self, us: int) -> int:
        return us * PPM // (PPM - self._world.drift_ppm_max)

    def _troubles(self, node: Node) -> list[tuple]:
        if node.replica is None:
            return [("is down", node.boots)]
        writer = node.writer
        states = (
            (self._world.now < node.paused_until, "is paused", node.paused_until),
            (not node.replica.incarnation(), "rebuilds", 0),
            (writer.writing is not None, HANGS, writer.writes),
            (writer.lacking, "has a full disk", node.storage.files),
        )
        return [(what, node.boots, mark) for applies, what, mark in states if applies]

    def _compare(
        self, voters: list[Node], ids: Collection[int], broken: dict[int, str], cut: set[frozenset[int]]
    ) -> None:
        witnesses = () if self._world.plan.turns else [node.id for node in voters if node.may_be_witness]
        most = search(ids, [id for id in ids if id not in broken], cut, witnesses)
        for node in voters:
            if not self._answers(node):
                continue
            said = node.host.health.assessment().tolerated or 0
            if said > most and node.host.roster.voters == self._world.members.voters:
                facts = [*(f"{id} {what}" for id, what in broken.items()), *(f"{sorted(pair)} is cut" for pair in cut)]
                raise Violation(
                    f"replica {node.id} says that the cell tolerates {said} failures, not {most}: {', '.join(facts)}")

    def _answers(self, node: Node) -> bool:
        # Whether its loop could run INFO now, after a turn.
        is_busy = node.turns.in_turn or node.turns.scheduled or node.halted or self._world.now < node.paused_until
        return node.replica is not None and not is_busy

    def missing(self) -> str | None:
        """Return a sound replica that does not count on all the others yet, in a cell that has recovered."""
        world, plan = self._world, self._world.plan
        ids = world.members.voters
        well = [node for node in map(world.nodes.__getitem__, ids) if self._is_well(node)]
        if not any(node.serving for node in well):
            return None
        quick = [node.id for node in well if node.slow * plan.disk_us[1] < node.lease_us]
        least = search(ids, quick, ())
        for node in well if least else ():
            verdict = node.host.health.assessment()
            if (verdict.tolerated or 0) < least:
                causes = "; ".join(cause.text for cause in verdict.causes)
                return f"replica {node.id} says that the cell tolerates {verdict.tolerated}, not {least}: {causes}"
        return None

    def _is_well(self, node: Node) -> bool:
        is_sound = node.id not in self._world.broken and not node.damage and not node.writer.lacking
        return is_sound and node.replica is not None
