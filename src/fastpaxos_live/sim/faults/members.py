"""An operator who changes the members with the production requests, and faults aimed at the moments of a change.

The plans `members` and `changes` aim at this, and the line `changes:` of the output counts the chosen changes by kind
and size. The operator asks whichever replica claims to be master, and repeats requests as the command line does. Cells
grow and shrink between one and six voters, and a name or an id is used again. Nobody updates a configuration file,
except to move a replica to another host. A voter may sleep through six changes, a removed replica may return, and
clients also use learners and removed replicas.

No fault takes the data of a majority: of the voters in force, of a change that may still be chosen, or of the voters
before the last change until one more instance is chosen. When the faults end, the last request must complete, every
member must catch up, and a replica that knows of its removal must end. Only a removed replica may end for that reason,
and a request that is reported as done must be chosen.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from ...codec.frames import value_header
from ...disk.names import MEMBERS as RECORD
from ...host.member_changes import Refused, Request, change
from ...host.runtime import Task
from ...peers.seats import Seat
from ...spec.formats import ACCEPT, ENLIST, HEADER_BYTES, LEARNER, MEMBERS, REMOVED, VALUE_BYTES
from ...spec.limits import REPLICAS_MAX
from ..cell.machine import seat_at
from ..checks.invariants import Violation
from ..checks.trace import frames_of
from .context import Fault, FaultContext, both_ways

if TYPE_CHECKING:
    from ..cell.node import Node

PATIENCE_LEASES = 12  # while faults happen, the operator gives up a request after this time
VOTERS_MAX = 6  # up to which a cell grows
EVEN = 0.25  # share of the changes of size that lead to an even number
AWAY_LEASES = 40  # a replica sleeps at most this long

Procedure = Callable[[FaultContext], list[Request]]
"""Returns the requests that make one kind of change, in their order; none if the cell does not allow it."""


# --- what the operator wants
def _seats(ctx: FaultContext, *, are_voters: bool) -> list[Seat]:
    seats = [seat for seat in ctx.world.members.seats.values() if seat.standing != REMOVED]
    ctx.random.shuffle(seats)
    return [seat for seat in seats if seat.is_voter == are_voters]


def _text(seat: Seat) -> str:
    return seat.text().decode()


def _new_seat(ctx: FaultContext, name: str = "") -> Seat:
    members = ctx.world.members
    members.hosts += 1
    return seat_at(0, name or f"n{members.hosts}", members.hosts)


def _newcomer(ctx: FaultContext, taken: list[str]) -> Seat:
    # Returns a new replica, or one that was removed. That may come back with its old disk.
    world = ctx.world
    removed = [seat for seat in world.members.seats.values() if seat.standing == REMOVED and seat.name not in taken]
    if not removed or ctx.random.random() < 0.7:
        return _new_seat(ctx)
    seat = ctx.random.choice(removed)
    node = world.place(seat.id)
    if node.name == seat.name and (node.damage or ctx.random.random() < 0.5):
        node.is_installed = False
        node.crash()
    return seat


def _learners(ctx: FaultContext, count: int) -> tuple[list[Request], tuple[str, ...]]:
    # Returns the names of that many learners, and the request that adds those that are missing.
    names, texts = [seat.name for seat in _seats(ctx, are_voters=False)[:count]], []
    while len(names) < count:
        seat = _newcomer(ctx, names)
        names.append(seat.name)
        texts.append(_text(seat))
    return [Request(add=tuple(texts))] * bool(texts), tuple(names)


def _leaving(ctx: FaultContext, count: int) -> tuple[str, ...]:
    # Returns voters to remove: often the master, or one that is broken.
    def rank(seat: Seat) -> float:
        node = ctx.world.place(seat.id)
        return ctx.random.random() - 0.3 * node.serving - 0.5 * (node.replica is None or bool(node.damage))

    return tuple(seat.name for seat in sorted(_seats(ctx, are_voters=True), key=rank)[:count])


def _step(ctx: FaultContext) -> int:
    # Returns by how many voters the size changes.
    is_odd = len(ctx.world.members.voters) % 2 == 1
    return 1 if (ctx.random.random() < EVEN) == is_odd else 2


def _grow(ctx: FaultContext) -> list[Request]:
    count = _step(ctx)
    if len(ctx.world.members.voters) + count > VOTERS_MAX:
        return _shrink(ctx)
    adding, names = _learners(ctx, count)
    return [*adding, Request(promote=names, force=True)]


def _shrink(ctx: FaultContext) -> list[Request]:
    count = _step(ctx)
    if len(ctx.world.members.voters) <= count:
        return _grow(ctx)
    return [Request(remove=_leaving(ctx, count), force=True)]


def _replace(ctx: FaultContext) -> list[Request]:
    size = len(ctx.world.members.voters)
    count = min(ctx.random.choice((1, 1, 1, 2, 3)), size, REPLICAS_MAX - size)
    if not count:
        return _shrink(ctx)
    adding, names = _learners(ctx, count)
    return [*adding, Request(promote=names, remove=_leaving(ctx, count), force=size % 2 == 0)]


def _move(ctx: FaultContext) -> list[Request]:
    members, node = ctx.world.members, ctx.random.choice(ctx.world.members.nodes())
    seat = _new_seat(ctx, node.name)._replace(id=node.id)
    if ctx.random.random() < 0.5:  # other ports of the same host
        host = node.machine.seat.peer.partition(":")[0].split(".")
        seat = seat_at(node.id, node.name, int(host[2]) << 8 | int(host[3]), ports=1 + members.hosts % 90)
    elif ctx.random.random() < 0.3:  # first the machine, and then its addresses in the log
        members.move(node, seat)
    return [Request(move=(_text(seat),), force=len(members.voters) == 2)]


def _learner(ctx: FaultContext) -> list[Request]:
    learners = _seats(ctx, are_voters=False)
    return [Request(remove=(learners[0].name,))] if learners else _learners(ctx, 1)[0]


def _use_up_ids(ctx: FaultContext) -> list[Request]:
    # An id is used again only when all were used.
    seats = [_new_seat(ctx) for _ in range(REPLICAS_MAX - len(ctx.world.members.seats))]
    names = tuple(seat.name for seat in seats)
    return [Request(add=tuple(map(_text, seats))), Request(remove=names)] if seats else _replace(ctx)


PROCEDURES: dict[Procedure, int] = {_grow: 5, _shrink: 5, _replace: 6, _move: 3, _learner: 1, _use_up_ids: 2}
"""Each with how often it is drawn."""


class _Operator:
    """Sends requests to the master one after the other, and repeats each as the command line does."""

    def __init__(self, ctx: FaultContext, requests: list[Request]) -> None:
        self._ctx = ctx
        self._requests = requests
        self._since = ctx.world.now
        self._attempts = 0  # a reply to an earlier one is void
        ctx.world.members.request = ctx.name
        self._send()

    def _send(self) -> None:
        ctx, world, request = self._ctx, self._ctx.world, self._requests[0]
        voters = self._wanted(request)
        is_late = world.faulty and world.now > self._since + PATIENCE_LEASES * world.plan.lease_us
        is_safe = world.members.spare(voters) >= 0  # no replica may have noticed yet that a disk is damaged
        is_hopeless = not is_safe and any(node.damage for node in world.members.nodes())
        if is_late or is_hopeless or world.broken:
            self._end()
            return
        masters = [node for node in ctx.nodes() if node.serving and not (node.halted or node.drain)]
        if not masters or not is_safe:
            self._repeat(self._attempts)
            return
        node = ctx.random.choice(masters)
        steps = [voters] if voters.keys() & world.members.voters else [voters | {node.id: 0}, voters]
        world.members.intended += [step for step in steps if step not in world.members.intended]
        if node.name in request.remove:
            world.count("remove_master")
        node.when_ended.append(partial(self._repeat, self._attempts))
        Task(node.runtime, partial(self._ask, node, request, self._attempts))

    def _wanted(self, request: Request) -> dict[int, int]:
        # Returns the voters after the request, with their present disks; -1 for one that has none yet.
        world = self._ctx.world
        seats = [seat for seat in world.members.seats.values() if seat.standing != REMOVED]
        return {
            seat.id: world.check.views[world.place(seat.id).id].disk_id or -1 for seat in seats
            if (seat.is_voter or seat.name in request.promote) and seat.name not in request.remove}

    async def _ask(self, node: Node, request: Request, attempt: int) -> None:
        world = self._ctx.world
        try:
            await change(node.host.context, request)
        except Refused as error:
            world.note_fault(self._ctx.name, f"replica {node.id}: {error}")
            if error.is_transient:
                self._repeat(attempt)
            else:
                world.count("change_refused")
                self._end()
            return
        self._check(request)
        self._attempts, self._since = attempt + 1, world.now
        del self._requests[0]
        if self._requests:
            world.after(self._ctx.leases(0, 0.3), self._send)
        else:
            self._end()

    def _check(self, request: Request) -> None:
        seats = {seat.name: seat for seat in self._ctx.world.members.seats.values() if seat.standing != REMOVED}
        texts = {*map(_text, seats.values())}
        if not (
            all(text.partition(" ")[0] in seats for text in request.add) and texts.issuperset(request.move)
            and all(name in seats and seats[name].standing != LEARNER for name in request.promote)
            and seats.keys().isdisjoint(request.remove)
        ):
            raise Violation(f"{request} is reported as done, but the chosen members are {sorted(texts)}")

    def _repeat(self, attempt: int) -> None:
        if attempt == self._attempts:
            self._attempts += 1
            self._ctx.world.after(self._ctx.leases(0.1, 0.6), self._send)

    def _end(self) -> None:
        self._attempts += 1
        self._ctx.world.members.end_request(is_done=not self._requests)


def _described(request: Request) -> str:
    names = [", ".join(" at ".join(each.split()[:2]) for each in some) for some in request[:4]]
    return " and ".join(f"{verb} {some}" for verb, some in zip(request._fields, names, strict=False) if some)


def change_members(ctx: FaultContext) -> str | None:
    """Add, promote, replace, move or remove members, unless the last such change is still under way."""
    master = ctx.master()
    if ctx.world.members.request or master is None:
        return None
    (procedure,) = ctx.random.choices(tuple(PROCEDURES), tuple(PROCEDURES.values()))
    requests = procedure(ctx)
    what = "; then ".join(map(_described, requests))
    _Operator(ctx, requests)
    return what


# --- faults at the moments of a change
def _kill(ctx: FaultContext, nodes: list[Node]) -> None:
    cuts_power = ctx.world.plan.fsync == "always" and ctx.random.random() < 0.3
    for node in nodes if ctx.world.faulty else ():
        if node.replica is not None:
            node.power_off() if cuts_power else node.crash()
            ctx.world.after(ctx.leases(*ctx.random.choice(((0.01, 1), (3, 8)))), node.start)


def _sides(ctx: FaultContext, old: list[int]) -> tuple[list[Node], list[Node]]:
    # Returns the voters before and after the change.
    members = ctx.world.members
    new = members.voters if members.voters != old else [*members.configurations()[-1]]
    return [node for node in ctx.nodes() if node.id in old], [node for node in ctx.nodes() if node.id in new]


def _strike(ctx: FaultContext, how: str, master: Node, voters: list[int]) -> None:
    # The network is cut at once, so that it holds back what the master is about to send. Processes die after the turn.
    world, (old, new) = ctx.world, _sides(ctx, voters)
    joining, leaving = [node for node in new if node not in old], [node for node in old if node not in new]
    ctx.random.shuffle(old)
    reached = {
        "the master reaches a minority": [node for node in old if node is not master][: (len(old) - 2) // 2],
        "the master reaches only the old voters": old, "the master reaches only the new voters": new,
        "the master reaches only those that leave": leaving, "the master reaches only those that join": joining,
    }.get(how)
    if reached is not None:
        ctx.cut(both_ways(master, [node for node in ctx.others(master) if node not in reached]), ctx.leases(2, 6))
        if ctx.random.random() < 0.6:
            world.after(ctx.leases(0.02, 0.6), _kill, ctx, [master])
    elif how == "the cell splits":  # as many old voters as possible against the master and the new ones
        side = [*leaving, *(node for node in old if node in new and node is not master)][: len(old) // 2 + 1]
        rest = [node for node in ctx.nodes() if node not in side]
        ctx.cut([pair for node in side for pair in both_ways(node, rest)], ctx.leases(3, 8))
    else:
        dying = {
            "the master dies": [master], "a new voter dies": (joining or new)[-1:], "the new voters die": joining,
            "those that leave die": leaving, "the master and those that leave die": [master, *leaving],
            "all die": ctx.nodes()}
        world.at(world.now, _kill, ctx, dying[how])
    world.count("change_disturbed")
    world.note_fault(ctx.name, f"now {how}")


STRIKES = (
    "the master reaches a minority", "the master reaches only the old voters", "the master reaches only the new voters",
    "the master reaches only those that leave", "the master reaches only those that join", "the cell splits",
    "the master dies", "a new voter dies", "the new voters die", "those that leave die",
    "the master and those that leave die", "all die",
)  # fmt: skip
MOMENTS = ("enlisted", "proposed", "proposed", "chosen", "known")


def _has_frame(frames: bytes, moment: str) -> bool:
    return any(
        fields[0] == ENLIST if moment == "enlisted"
        else fields[0] == ACCEPT and value_header(frames[start + HEADER_BYTES :][:VALUE_BYTES]).kind == MEMBERS
        for start, _, fields in frames_of(frames))


def disturb_change(ctx: FaultContext) -> str | None:
    """Wait for a moment of the next change of voters, and then kill replicas or cut links."""
    members, how, moment = ctx.world.members, ctx.random.choice(STRIKES), ctx.random.choice(MOMENTS)
    if members.watch is not None or members.on_chosen is not None or members.on_known is not None:
        return None

    def watch(node: Node, frames: bytes) -> None:
        changes_voters = members.intended and [*members.intended[-1]] != members.voters
        if not (node.serving and changes_voters and _has_frame(frames, moment)):
            return
        members.watch = None
        strike = partial(_strike_if_faulty, ctx, how, node, members.voters)
        if moment == "chosen":
            members.on_chosen = strike
        elif moment == "known":
            members.on_known = strike
        else:
            strike()

    members.watch = watch
    return f"when the next change is {moment}"


def _strike_if_faulty(ctx: FaultContext, how: str, master: Node, voters: list[int]) -> None:
    if ctx.world.faulty:
        _strike(ctx, how, master, voters)


def oversleep(ctx: FaultContext) -> str | None:
    """Stop a voter, or cut it off, until several more changes are chosen. These may move or remove it."""
    world, voters = ctx.world, ctx.voters()
    node, changes = ctx.random.choice(voters), ctx.random.randint(2, 6)
    if len(voters) < 3 or any(other.replica is None or other.offline for other in voters) or world.network.blocked:
        return None
    others = [number for number in range(1, REPLICAS_MAX + 1) if number != node.id]
    pairs = [pair for other in others for pair in ((other, node.id), (node.id, other))] * (ctx.random.random() < 0.5)
    if pairs:
        world.network.block(pairs)
    else:
        node.offline = True
        node.crash()
    _wake(ctx, node, pairs, world.members.changes + changes, world.now + AWAY_LEASES * world.plan.lease_us)
    return f"replica {node.id} {'is cut off' if pairs else 'is down'} for {changes} changes"


def _wake(ctx: FaultContext, node: Node, pairs: list[tuple[int, int]], changes: int, until: int) -> None:
    world = ctx.world
    if world.faulty and world.members.changes < changes and world.now < until:
        world.at(min(world.now + world.plan.lease_us, world.heal_at + 1), _wake, ctx, node, pairs, changes, until)
        return
    if world.members.changes >= changes:
        world.count("overslept")
    world.network.unblock(pairs)
    node.offline = False
    node.start()


def removed_returns(ctx: FaultContext) -> str | None:
    """Start a removed replica again, with its old disk and configuration, perhaps without its record of the members."""
    nodes = [node for node in ctx.nodes() if node.replica is None and node.boots and not ctx.world.members.has(node)]
    if not nodes:
        return None
    node = ctx.random.choice(nodes)
    forgets = ctx.random.random() < 0.7 and RECORD in node.disk.names()
    if forgets:
        node.disk.lose([RECORD])
    node.place.is_dismissed = False
    node.start()
    return f"machine {node.id}, {node.name}" + f", without {RECORD}" * forgets


KINDS: tuple[Fault, ...] = (change_members, disturb_change, oversleep, removed_returns)
