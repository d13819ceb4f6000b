"""An operator changes the fsync policy and the batch limits by FPL.CONFIG, while machines lose power."""

from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING

from ...codec.reply import encode_request
from ...disk.datadir import has_lost_unsynced, read_meta
from ...disk.files import LostState
from ...host.settings import ALWAYS, BATCH_BYTES, BATCH_REQUESTS, FSYNC_POLICY, TRIAL_UNTIL, WINDOW, tried_in
from ..cell.link import Link, decode
from ..cell.plan import WINDOWS
from ..checks.invariants import Violation
from ..checks.requests import Request
from .context import Fault, FaultContext

if TYPE_CHECKING:
    from ..cell.node import Node

POLICIES = (ALWAYS, ALWAYS, "never", "interval:50", None)  # None: a reset
BATCH_SIZES = (4096, 1 << 20)
STEP_SYNCS = 4  # a replica changes its policy within about so many
BATCH_COUNTS = (0, 1, 1, 2, 7)
TRIAL_S = 1


class _Operator:
    """A connection for one FPL.CONFIG."""

    id = 0

    def __init__(self, ctx: FaultContext, node: Node, words: list[str], on_ok: Callable[[], None]) -> None:
        self.world = ctx.world
        self.asked: deque[Request] = deque()
        self._on_ok = on_ok
        self._reply = b""
        self.link: Link | None = Link(self, node)
        self.link.post("open_client", self.link)
        self.link.send(encode_request(b"FPL.CONFIG", *map(str.encode, words)))

    def on_data(self, link: Link, data: bytes) -> None:
        self._reply += data
        if link is self.link and (found := decode(self._reply, 0)) is not None:
            self.link = None
            link.post("close_client", link)
            if found[0] == "OK" and self.world.faulty:
                self._on_ok()

    def on_closed(self, link: Link) -> None:
        """Give up."""


def retune(ctx: FaultContext) -> str | None:
    """Change the settings at any replica. Cut the power of one meanwhile, or of all once "always" is confirmed."""
    world, random, node = ctx.world, ctx.random, ctx.target()
    if node.replica is None:
        return None
    words = ["RESET", FSYNC_POLICY, BATCH_BYTES, WINDOW]
    if policy := random.choice(POLICIES):
        limits = BATCH_BYTES, str(random.choice(BATCH_SIZES)), WINDOW, str(random.choice(WINDOWS))
        words = ["SET", FSYNC_POLICY, policy, *limits]
    number = world.outcome.faults[retune.__name__] + 1
    is_strict = (policy or world.plan.fsync) == ALWAYS
    _Operator(ctx, node, words, partial(_on_changed, ctx, is_strict, number, world.members.changes))
    if random.random() < 0.5:
        way_us = 4 * world.plan.delay_us[1] + (1 + STEP_SYNCS) * world.plan.disk_us[1]
        world.after(random.randrange(way_us), _cut_power, ctx, [ctx.target()])
    return f"{' '.join(words)} at replica {node.id}"


def _on_changed(ctx: FaultContext, is_strict: bool, number: int, changes: int) -> None:
    world, voters = ctx.world, ctx.voters()
    world.count("retuned")
    if not is_strict or (world.outcome.faults[retune.__name__], world.members.changes) != (number, changes):
        return  # a later change may have relaxed the cell again, or other voters have confirmed this one
    if not _is_last_change(ctx):
        return
    relaxed = [node.id for node in voters if not node.damage and not node.is_non_voting() and _is_exposed(node)]
    if 2 * len(relaxed) >= len(voters):
        raise Violation(f'a write under fsync "always" was acknowledged, and replicas {relaxed} may still lose it')
    if ctx.random.random() < 0.5 and _cut_power(ctx, ctx.nodes()):
        world.count("power_after_retune")


def _is_last_change(ctx: FaultContext) -> bool:
    # Whether no earlier request can have overtaken the present one, or can still do so.
    running = [node for node in ctx.nodes() if node.replica is not None]
    if not running or any(node.service.table.is_busy() for node in running):
        return False
    newest = max(running, key=lambda node: node.replica.users_revision())
    logged = newest.service.access.gate.settings()
    logged = logged | tried_in(logged, newest.host.data_dir.meta.generation)
    return logged.get(FSYNC_POLICY, ctx.world.plan.fsync) == ALWAYS


def trial(ctx: FaultContext) -> str | None:
    """Begin a trial of settings at any replica. Nobody ends it but the master."""
    world, random, node = ctx.world, ctx.random, ctx.target()
    if node.replica is None:
        return None
    words = ["TRY", str(TRIAL_S), BATCH_REQUESTS, str(random.choice(BATCH_COUNTS))]
    if policy := random.choice(POLICIES):
        words += [FSYNC_POLICY, policy]
    _Operator(ctx, node, words, partial(world.count, "tried"))
    return f"{' '.join(words)} at replica {node.id}"


def trial_problem(nodes: Iterable[Node]) -> str | None:
    """Return which running replica has a trial, or has not gone back to its lasting settings; None if none."""
    for node in nodes:
        if node.replica is not None and node.service is not None and node.replica.status()["caught_up"]:
            if TRIAL_UNTIL in node.service.access.gate.settings() or node.service.settings.trial_rows:
                return f"replica {node.id} still has a trial of settings"
    return None


def power_retuned(ctx: FaultContext) -> str | None:
    """Cut the power of one machine or of all, if a majority of the disks claims to bear that."""
    nodes = ctx.nodes() if ctx.random.random() < 0.2 else [ctx.target()]
    return f"of replicas {[node.id for node in nodes]}" if _cut_power(ctx, nodes) else None


def _is_exposed(node: Node) -> bool:
    # Whether its disk admits that a power loss may cost it something. Any other one must come back whole.
    try:
        with node.disk.untroubled():
            return has_lost_unsynced(read_meta(node.disk), "")
    except LostState:
        return False


def _cut_power(ctx: FaultContext, nodes: list[Node]) -> bool:
    members = ctx.world.members
    exposed = [node for node in nodes if not node.damage and _is_exposed(node)]
    if not ctx.world.faulty or exposed and any(members.spare(some, exposed) < 0 for some in members.configurations()):
        return False
    for node in nodes:
        node.power_off()
        ctx.restart_later(node)
    for node in exposed:
        node.damage, node.sure = ctx.name, True
    return True


KINDS: tuple[Fault, ...] = (retune, power_retuned, trial)
