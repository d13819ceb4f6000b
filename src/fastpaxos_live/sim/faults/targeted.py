"""Faults aimed at one frame or one moment, which chance would hardly hit. The network must lose single frames."""

from typing import TYPE_CHECKING

from ...spec.formats import (
    ACCEPT,
    ACK,
    ENTRY,
    FETCH,
    HEARTBEAT,
    LEARN,
    NACK,
    PREVOTE,
    PREVOTE_REPLY,
    PROMISE,
    PROPOSE,
    REJECT,
    STREAM_DATA,
)
from ..checks.trace import Fields
from .context import Fault, FaultContext, both_ways

if TYPE_CHECKING:
    from ..cell.network import Trap
    from ..cell.node import Node


def _cell_of_three(ctx: FaultContext) -> tuple[Node, Node, Node] | None:
    # Returns the master, and the others in any order; None if no fault can be aimed.
    network, master = ctx.world.network, ctx.master()
    if not network.lossy or network.trap is not None or network.blocked or len(ctx.nodes()) != 3:
        return None
    if master is None:
        return None
    others = ctx.others(master)
    ctx.random.shuffle(others)
    return master, others[0], others[1]


def _set(ctx: FaultContext, trap: Trap, time: int) -> None:
    ctx.world.network.trap = trap
    ctx.world.after(time, _release, ctx)


def _release(ctx: FaultContext) -> None:
    ctx.world.network.trap = None


def withhold_entry(ctx: FaultContext) -> str | None:
    """Withhold one entry from a follower.

    Instead of heartbeats the follower gets later entries again and again, so it asks for the missing one and renews no
    lease. The other follower is cut off from the master.
    """
    cell = _cell_of_three(ctx)
    if cell is None:
        return None
    master, follower, other = cell
    network = ctx.world.network
    entries: list[tuple[int, bytes]] = []  # the missing one, and a later one

    def trap(sender: int, receiver: int, fields: Fields, frame: bytes) -> bool:
        if (sender, receiver) != (master.id, follower.id):
            return False
        if fields[0] == HEARTBEAT and len(entries) == 2:
            network.repeat(sender, receiver, entries[1][1])
        if fields[0] == ACCEPT and (not entries or len(entries) == 1 and fields[6] > entries[0][0]):
            entries.append((fields[6], frame))
        return fields[0] == HEARTBEAT or fields[0] == ACCEPT and fields[6] == entries[0][0]

    time = ctx.leases(3, 4)
    ctx.cut(both_ways(master, [other]), time)
    _set(ctx, trap, time)
    return f"{follower.id} by {master.id}, for {time} us"


def late_ack(ctx: FaultContext) -> str | None:
    """Deliver old acknowledgements to a master that forgot its proposals.

    A master with a slow disk proposes to one follower only, dies, and has forgotten the proposals. That follower is no
    longer heard. When the first replica is master again, the old acknowledgements arrive, and it has to send everything
    twice to the other follower.
    """
    cell = _cell_of_three(ctx)
    if cell is None:
        return None
    master, follower, other = cell
    network, world = ctx.world.network, ctx.world
    acks: list[tuple[int, bytes]] = []  # number, frame
    lost: set[int] = set()

    def trap(sender: int, receiver: int, fields: Fields, frame: bytes) -> bool:
        kind, number, instance = fields[0], fields[5], fields[6]
        if master.boots == boots:
            if kind == ACK and (sender, receiver) == (follower.id, master.id):
                acks.append((number, frame))
                return True
            return (sender, receiver) == (master.id, other.id) and kind < STREAM_DATA
        if kind == ACCEPT and sender == master.id and receiver == other.id and acks and instance not in lost:
            lost.add(instance)
            network.repeat(follower.id, master.id, acks[-1][1])
            return True
        return kind < STREAM_DATA and follower.id in (sender, receiver) or kind == PREVOTE and sender == other.id

    def part() -> None:
        if world.faulty and network.trap is None:
            _set(ctx, trap, ctx.leases(4, 5))
            world.after(time, die)

    def die() -> None:
        if world.faulty:
            master.crash()
            world.after(2000, master.start)

    boots = master.boots
    time = ctx.leases(0.3, 0.6)
    master.disk_slow_until = world.now + 2 * time
    world.after(time, part)
    return f"of {follower.id} to {master.id}"


def late_nack(ctx: FaultContext) -> str | None:
    """Cut off the master, and repeat a follower's last request for a lost entry at each of its heartbeats."""
    cell = _cell_of_three(ctx)
    if cell is None:
        return None
    master, follower, other = cell
    nacks: list[bytes] = []

    def trap(sender: int, receiver: int, fields: Fields, frame: bytes) -> bool:
        if not nacks and (sender, receiver, fields[0]) == (follower.id, master.id, NACK):
            nacks.append(frame)
        if nacks and (sender, receiver, fields[0]) == (master.id, follower.id, HEARTBEAT):
            ctx.world.network.repeat(follower.id, master.id, nacks[0])
        ends = sender, receiver
        return master.id in ends and (bool(nacks) or other.id in ends or fields[0] == ACCEPT)

    time = ctx.leases(4, 5)
    _set(ctx, trap, time)
    return f"of {follower.id} to {master.id}, for {time} us"


def master_returns(ctx: FaultContext) -> str | None:
    """Bring back the master while another replica runs for election.

    The master is cut off. When another replica has asked whether it would be elected, and proposes, the third one hears
    the master again and refuses. The candidate does not get the refusal.
    """
    cell = _cell_of_three(ctx)
    if cell is None:
        return None
    master, first, second = cell
    network = ctx.world.network
    pairs = both_ways(master, [first, second])
    back: list[int] = []

    def trap(sender: int, receiver: int, fields: Fields, frame: bytes) -> bool:
        if fields[0] == PROPOSE and sender != master.id and not back:
            back.append(receiver)
            network.unblock(both_ways(master, [ctx.world.nodes[receiver]]))
            ctx.world.after(2 * ctx.world.plan.beat_us, network.repeat, sender, receiver, frame)
            return True
        return fields[0] == REJECT and sender in back

    network.block(pairs)
    time = ctx.leases(3, 4)
    ctx.world.after(time, network.unblock, pairs)
    _set(ctx, trap, time)
    return f"of {master.id}"


def stale_master(ctx: FaultContext) -> str | None:
    """Bring back a master after the lease of its successor.

    The master is cut off and another one is elected, which is cut off as soon as the third replica has an entry of it.
    When the lease that goes with this entry has expired, the first master is back. Its clock is so slow that it has not
    given up: it boosts, and must not go on.
    """
    cell = _cell_of_three(ctx)
    if cell is None:
        return None
    master = cell[0]
    network, world = ctx.world.network, ctx.world
    off = [master.id]

    def trap(sender: int, receiver: int, fields: Fields, frame: bytes) -> bool:
        if fields[0] == ACCEPT and off == [master.id] and master.id not in (sender, receiver):
            off.append(sender)
            network.repeat(sender, receiver, frame)
            world.after(ctx.leases(0.9, 1.0), off.remove, master.id)
        return sender in off or receiver in off

    bound = world.plan.drift_bound_ppm
    for node in ctx.nodes():
        node.set_drift(-bound if node is master else bound)
    _set(ctx, trap, ctx.leases(4, 5))
    return f"{master.id} is cut off first"


def stale_value(ctx: FaultContext) -> str | None:
    """Elect a former master whose open entries a successor has replaced.

    The master is cut off with its proposals. Its successor is cut off as soon as it serves, so the third replica does
    not hear that the successor's entry is chosen. Then only the first master runs for election.
    """
    cell = _cell_of_three(ctx)
    if cell is None:
        return None
    master, nodes = cell[0].id, ctx.world.nodes
    off = master

    def trap(sender: int, receiver: int, fields: Fields, frame: bytes) -> bool:
        nonlocal off
        if off == master != sender and nodes[sender].serving:
            off = sender
        return off in (sender, receiver) or fields[0] == PREVOTE and master not in (off, sender)

    _set(ctx, trap, ctx.leases(7, 9))
    return f"of {master}"


class _LateLearner:
    """The trap of `learn_late`, and the frames that it keeps."""

    def __init__(self, ctx: FaultContext, master: Node, voter: Node, candidate: Node) -> None:
        self.ctx = ctx
        self.master, self.voter, self.candidate = master.id, voter.id, candidate.id
        self.before = ctx.random.random() < 0.5  # it learns before it promises, or between two answers
        self.cut = False
        self.fetch = b""
        self.learns: dict[int, bytes] = {}  # by instance
        self.mark = 0  # the voter's commit index that the candidate knows
        self.promise = b""
        self.released = False

    def trap(self, sender: int, receiver: int, fields: Fields, frame: bytes) -> bool:
        kind, way = fields[0], (sender, receiver)
        if way == (self.master, self.voter):
            if kind == LEARN and self.cut:
                self.learns[fields[6]] = frame
            return kind < STREAM_DATA if self.cut else kind == ACCEPT and not self.fetch
        if way == (self.voter, self.master) and kind == FETCH and not self.fetch:
            self.fetch = frame
            self.ctx.world.after(self.ctx.leases(0.2, 0.3), self._cut)
        if self.fetch and self.candidate in way and kind < STREAM_DATA and (not self.cut or self.master in way):
            return True
        return kind == PREVOTE and sender == self.voter or self._between(way, fields, frame)

    def _cut(self) -> None:
        self.cut = True
        world = self.ctx.world
        world.after(self.ctx.leases(0.2, 0.3), world.network.repeat, self.voter, self.master, self.fetch)

    def _between(self, way: tuple[int, int], fields: Fields, frame: bytes) -> bool:
        kind, repeat = fields[0], self.ctx.world.network.repeat
        if way == (self.voter, self.candidate):
            if kind == PREVOTE_REPLY:
                self.mark = fields[7]
            elif kind == ENTRY and not self.before:
                return not self.released
            elif kind == PROMISE and not self.before:
                self.promise = self.promise or frame
                if self.released:
                    self.ctx.world.after(5000, repeat, *way, self.promise)
                else:
                    self._release()
                return True
        elif way == (self.candidate, self.voter) and kind == PROPOSE and self.before and not self.released:
            self._release()
            self.ctx.world.after(5000, repeat, *way, frame)
            return True
        return False

    def _release(self) -> None:
        self.released = True
        for instance in range(self.mark + 1, self.mark + (3 if self.before else 2)):
            if instance in self.learns:
                self.ctx.world.network.repeat(self.master, self.voter, self.learns[instance])


def learn_late(ctx: FaultContext) -> str | None:
    """Let a follower learn of chosen entries after it reported its commit index to a candidate.

    The master is cut off, and the candidate runs for election. The follower learns of two entries before it promises,
    or of one between two promises, of which the first arrives last and without its entries.
    """
    cell = _cell_of_three(ctx)
    if cell is None:
        return None
    _set(ctx, _LateLearner(ctx, *cell).trap, ctx.leases(4, 5))
    return f"{cell[1].id}, for {cell[2].id}"


def power_in_takeover(ctx: FaultContext) -> str | None:
    """Cut the power while two replicas write again what a master left unfinished.

    Only one follower has the master's last entries when the master dies. As soon as the next master proposes them
    again, the disks are slow, so that a snapshot may be complete before these writes are. Then both machines lose
    power. They restart long before the first master.
    """
    cell = _cell_of_three(ctx)
    if cell is None:
        return None
    master, *successors = cell
    world, proposed = ctx.world, False

    def trap(sender: int, receiver: int, fields: Fields, frame: bytes) -> bool:
        nonlocal proposed
        if fields[0] == ACCEPT and sender != master.id and not proposed:
            proposed = True
            time = ctx.leases(1, 4)
            for node in successors:
                node.disk_slow_until = world.now + time
            world.after(time, cut_power)
        return fields[0] in (ACCEPT, LEARN) and (sender, receiver) == (master.id, successors[1].id)

    def die() -> None:
        if world.faulty:
            master.crash()
            world.after(ctx.leases(10, 12), master.start)

    def cut_power() -> None:
        if world.faulty:
            for node in successors:
                node.disk_slow_until = 0
                node.power_off()
                world.after(ctx.leases(0.01, 0.1), node.start)

    _set(ctx, trap, ctx.leases(8, 10))
    world.after(ctx.leases(0.3, 0.8), die)
    return f"from {master.id} to {successors[0].id}"


KINDS: tuple[Fault, ...] = (
    withhold_entry, late_ack, late_nack, master_returns, stale_master, learn_late, power_in_takeover, stale_value)
