"""What must hold on machines that are sick: with clocks that step, and with disks that are slow."""

from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING, NamedTuple

from ...host.tolerance import CLOCK_APART_MS
from ...interfaces import CellClock
from ...spec.limits import CLOCK_NEAR_MS
from ..cell.clock import PPM, WALL_MS
from .invariants import Violation

if TYPE_CHECKING:
    from ..cell.node import Node
    from ..cell.world import World

ELECTION_SYNCS = 30  # and as many leases, within which a slow majority has a master
BOOST_LEASES_MAX = 5  # if boosts are rarer, no check waits for one
STAY_SYNCS = 5  # for which that must then stay


def _clock_ms(node: Node) -> int:
    clock = node.replica.cell_clock()
    return int(clock.base_ms + (node.boot_us() - clock.base_us) // 1000)


class _Lagging(NamedTuple):
    """A mastership that began with a clock behind the true time."""

    lag_ms: int
    operations: int  # that its replica had applied then


class _Mastership(NamedTuple):
    began_us: int
    clock_ms: int  # then
    number: int
    boots: list[int]  # of all machines


class TimeCheck:
    """A relative deadline lasts its time, and the cell's time follows a majority of the wall clocks."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._last: _Mastership | None = None
        self._clocks: dict[int, CellClock] = {}  # by replica, as of its last election or catch-up
        self._lagging: dict[int, _Lagging] = {}  # by replica, until a write or a catch-up
        self._kept_ms = 0  # the largest lag at which a client has written; to make it up would shorten its deadlines
        self._may_keep_lag = False  # a master had a reason not to catch up

    def elected(self, master: Node) -> None:
        """Check that the log time has not jumped, if all processes were there to copy the last master's clock."""
        world, last, status = self._world, self._last, master.replica.status()
        clock_ms, boots = max(_clock_ms(master), status["time_ms"]), [node.boots for node in world.nodes[1:]]
        began = _Mastership(world.now, clock_ms, status["sequence_number"], boots)
        self._last = None if world.check.chosen.is_blind else began
        self._clocks[master.id] = master.replica.cell_clock()
        self._check_kept(master)
        self._lagging.pop(master.id, None)
        if (lag_ms := self._lag_ms(master)) - status["clock_offset_ms"] > CLOCK_APART_MS:
            self._lagging[master.id] = _Lagging(lag_ms, status["operations"])
            self._may_keep_lag |= master.host.health.timekeeper.number > 0  # only a clock without a copy catches up
        running = (node for node in world.nodes[1:] if node.replica is not None)
        if last and last.boots == boots and all(node.host.health.timekeeper.number >= last.number for node in running):
            passed_ms = (world.now - last.began_us) * (PPM + world.drift_ppm_max) // PPM // 1000
            if (early_ms := clock_ms - last.clock_ms - passed_ms) > 2 * CLOCK_APART_MS:
                raise Violation(f"under replica {master.id}, all deadlines end {early_ms} ms early")

    def served(self, master: Node) -> None:
        """Allow a master's clock to make up its lag, unless a client has written by it."""
        if lagging := self._lagging.get(master.id):
            self._note_writes(master, lagging)
        if self._last is None or master.host.health.timekeeper.lag is None:
            return
        before, clock = self._clocks[master.id], master.replica.cell_clock()
        if clock.base_us == before.base_us and (jump_ms := clock.base_ms - before.base_ms):
            self._check_kept(master)
            self._clocks[master.id] = clock
            self._last = self._last._replace(clock_ms=self._last.clock_ms + jump_ms)

    def _note_writes(self, master: Node, lagging: _Lagging) -> None:
        # Any write may have a deadline, absolute or not, or begin an idle time.
        status = master.replica.status()
        self._may_keep_lag |= status["clock_relied_on"]
        if self._lag_ms(master) < lagging.lag_ms - CLOCK_APART_MS or not status["serving"]:
            del self._lagging[master.id]
        elif status["operations"] > lagging.operations + 1:  # one may be the master's own, which logs the lag
            del self._lagging[master.id]
            self._kept_ms = max(self._kept_ms, lagging.lag_ms)

    def _lag_ms(self, master: Node) -> int:
        return int(WALL_MS + self._world.now // 1000 - _clock_ms(master))

    def owed_offset_ms(self) -> int:
        """Return the clock offset that a master with a logged lag has yet to log, by its own wall clock; else 0."""
        owed = [0]
        for node in self._world.nodes[1:]:
            if node.serving and (status := node.replica.status())["clock_lag_ms"]:
                owed.append(min(node.wall_ms() - _clock_ms(node), status["clock_offset_ms"] + status["clock_lag_ms"]))
        return max(owed)

    def _drift_ms(self) -> int:
        return int(2 * self._world.now * self._world.drift_ppm_max // PPM // 1000)

    def _check_kept(self, master: Node) -> None:
        early_ms = self._kept_ms - self._lag_ms(master)
        allowed_ms = CLOCK_APART_MS + 2 * CLOCK_NEAR_MS + self._drift_ms()
        if self._kept_ms and early_ms > allowed_ms and self._had_right_clocks():
            raise Violation(f"replica {master.id} has caught up, so a client's deadlines end {early_ms} ms early")

    def missing(self) -> str | None:
        """Return what is wrong with the time of a cell that has recovered, or None."""
        world = self._world
        voters = [world.nodes[id] for id in world.members.voters]
        master = next((node for node in voters if node.serving), None)
        if master is None or world.broken:
            return None
        if any(node.replica is None or node.damage or node.writer.lacking for node in voters):
            return None
        if lacking := [node.id for node in voters if not node.replica.cell_clock().base_ms]:
            return f"replicas {lacking} have not copied the master's clock"
        offset_ms = master.replica.cell_clock().offset_ms
        has_moved = abs(offset_ms) > 2 * CLOCK_APART_MS + self._drift_ms()
        if has_moved and not self._may_keep_lag and self._had_right_clocks():
            raise Violation(f"all deadlines have moved by {offset_ms} ms, though a majority of the clocks was right")
        time_ms = _clock_ms(master) + offset_ms
        for side, sign in ("ahead of", 1), ("behind", -1):
            if 2 * sum(sign * (time_ms - node.wall_ms()) > 2 * CLOCK_APART_MS for node in voters) > len(voters):
                return f"the cell's time is {side} a majority of the clocks"
        return None

    def _had_right_clocks(self) -> bool:
        # Whether most wall clocks have never been wrong, in a cell that has always had these members and its own log.
        world = self._world
        clocks = [world.nodes[id].clock for id in world.members.voters]
        right = sum(max(clock.wall_ahead_ms, clock.wall_behind_ms) < CLOCK_NEAR_MS for clock in clocks)
        return 2 * right > len(clocks) and not world.members.changes and not world.check.chosen.is_blind


def check_slow_majority(world: World, advance: Callable[[int], None]) -> None:
    """Slow down the syncs of a majority or more in a sound cell, and end its master. It must get one that stays."""
    plan, random = world.plan, Random(f"{world.seed} slow")
    voters = [world.nodes[id] for id in world.members.voters]
    if any(node.replica is None or node.damage or node.writer.lacking for node in voters):
        return
    for node in random.sample(voters, random.randint(len(voters) // 2 + 1, len(voters))):
        node.writer.sync_us = int(plan.slow_sync_us * random.uniform(0.7, 1))
    if all(node.writer.fsync == "never" for node in voters) and plan.boost_us <= BOOST_LEASES_MAX * plan.lease_us:
        _check_unaffected(world, voters, advance)
    for node in voters:
        if node.serving:
            node.crash()
            world.after(1000, node.start)
    world.count("slow_majority")
    until = world.now + ELECTION_SYNCS * (plan.slow_sync_us + plan.silence_us_max)
    while not any(node.serving for node in voters) or world.now < world.elected[-1][0] + STAY_SYNCS * plan.slow_sync_us:
        if world.now > until:
            raise Violation(f"with syncs of {plan.slow_sync_us} us the cell gets no master that stays")
        advance(world.now + plan.lease_us)


def _check_unaffected(world: World, voters: list[Node], advance: Callable[[int], None]) -> None:
    # Writes that are never synced don't suffer from slow syncs, so nothing else may.
    if world.plan.loss or not (masters := [node for node in voters if node.serving]):
        return
    elections = len(world.elected)
    advance(world.now + 2 * world.plan.boost_us + world.plan.slow_sync_us)
    if len(world.elected) != elections or not masters[0].serving:
        raise Violation('slow syncs have ended a mastership under fsync = "never"')
