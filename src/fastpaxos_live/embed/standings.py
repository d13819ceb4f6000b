"""How far each member is. They tell each other a few times a second, for the status, trims, and a master that is stuck.

Nothing safe depends on a report: a wrong one costs a peer a snapshot, or the log a hand-over.
"""

from collections.abc import Mapping
from contextlib import suppress
from types import MappingProxyType
from typing import NamedTuple, cast

from ..host.context import Context
from ..host.handover import HandOverFailed, hand_over
from ..interfaces import LogMember
from .delivery import Delivery
from .messages import HEAD, STANDING
from .program import Program

PERIOD_S = 0.25
SILENT_S = 1.0  # after which a peer's lag is unknown
STUCK_S = 10.0  # in one callback, after which a master hands over
FULL_S = 1.0  # likewise if its backlog is full, since all writes then wait


class Standing(NamedTuple):
    """A peer's last report."""

    keeps: int  # it won't ask for the entries up to this one, not even after a kill
    head: int  # as in `Delivery`
    applied: int  # as in `Program`
    at: float


class View(NamedTuple):
    """What a member has learned from the reports, for any thread to read."""

    head: int = 0  # the highest of any member
    goal: int | None = None  # that, one period ago; None: the member follows no master, lags it, or is rebuilding
    lags: Mapping[int, int | None] = MappingProxyType({})  # by peer


class Standings:
    """The reports of one run of a member."""

    def __init__(self, context: Context, delivery: Delivery, program: Program) -> None:
        self.view = View()
        self._context = context
        self._member = cast(LogMember, context.replica)
        self._delivery = delivery
        self._program = program
        self._peers: dict[int, Standing] = {}
        self._steps, self._moved_at = -1, 0.0

    def hear(self, peer: int, keeps: int, head: int, body: bytes) -> None:
        """Take a report."""
        self._peers[peer] = Standing(keeps, head, int.from_bytes(body[:8], "little"), self._context.now())

    def kept_by_all(self) -> float:
        """Return the entry up to which no peer needs the log. One that has not reported may need all."""
        kept = (self._peers[peer].keeps if peer in self._peers else 0 for peer in self._context.peers)
        return min(kept, default=float("inf"))

    async def run(self) -> None:
        """Report until the host stops."""
        while not await self._context.stopping.wait(PERIOD_S):
            self._report()
            self._look()
            await self._pass_on_if_stuck()

    def _report(self) -> None:
        durable = self._member.durable_position()
        cuts = (cut.moment.handle.instance for cut in reversed(self._delivery.cuts) if cut.position < durable)
        keeps = max(next(cuts, 0), self._context.data_dir.meta.begins.instance)
        report = HEAD.pack(keeps, STANDING, self._delivery.head) + self._program.applied.to_bytes(8, "little")
        for peer in self._context.peers:
            self._member.send(peer, report)
        self._context.touch()

    def _heard(self) -> dict[int, Standing]:
        context = self._context
        return {id: one for id, one in self._peers.items() if id in context.peers and context.now() < one.at + SILENT_S}

    def _look(self) -> None:
        heard, member, me = self._heard(), self._member, self._context.roster.me
        head = max(self._delivery.head, self.view.head, *(one.head for one in heard.values()))
        is_level = member.is_caught_up() and (member.is_back() or me is not None and not me.is_voter)
        # A report may be a period old. So a peer lags by what it knew of itself, or by what was known a period ago.
        lags = {id: max(one.head, self.view.goal or 0) - one.applied for id, one in heard.items()}
        goal = self.view.head if is_level and self._delivery.ahead is None else None
        self.view = View(head, goal, {id: max(lags[id], 0) if id in lags else None for id in self._context.peers})

    async def _pass_on_if_stuck(self) -> None:
        context, program = self._context, self._program
        if program.steps != self._steps or not program.is_busy():
            self._steps, self._moved_at = program.steps, context.now()
        is_stuck = context.now() >= self._moved_at + (FULL_S if program.is_full() else STUCK_S)
        if not is_stuck or self._member.master() != context.data_dir.meta.replica_id:
            return
        voters = {seat.id for seat in context.roster.seats.values() if seat.is_voter}
        applied, successor = max([(one.applied, id) for id, one in self._heard().items() if id in voters] or [(0, 0)])
        if applied > program.applied:  # else the same value holds up all of them
            context.log.warning("a callback does not return, so this master hands over", instance=program.applied)
            with suppress(HandOverFailed):
                await hand_over(context, successor, 0)
            self._moved_at = context.now()
