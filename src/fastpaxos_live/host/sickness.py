"""A master that is sick hands over, if the other voters are known to be fit to go on without it.

Losses and starvation may follow the mastership, since a master has the most work. So a replica that gives way for one
of them tells its peers to *rest*: for a while, none of them hands over for the same reason, or back to it
as the preferred replica.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from ..spec.handover_codes import HAND_RELEASED
from .context import Context
from .facts import Facts, Rest
from .handover import HandOverFailed, hand_over, is_brief
from .link_speed import SLOW_LINK, fast_successors

DISK_FULL, STARVED, LOSSY = "its disk is full", "it hardly gets a processor", "its links lose packets"
DISK_LOST = "its log is lost"
_NO_WRITES = DISK_FULL, DISK_LOST  # a successor can't get the same fault by being the master, and no write gets OK


class _Attempt(NamedTuple):
    at: float
    rest_s: float


class Sickness:
    """Decides when a master gives way. Only an absolute fault counts: an idle follower always looks fitter."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._due_at: float | None = None  # of the next attempt, while there is a reason for one
        # An attempt delays requests, so those that fail get rarer.
        self._wait_s, self._tried_at = context.limits.sick_s, context.now()
        self._attempts: dict[str, _Attempt] = {}  # the last one for each reason that asks for a rest

    def rests(self) -> tuple[Rest, ...]:
        """Return what the peers should know of this replica's attempts. A rest is remembered for as long again."""
        now = self._context.now()
        return tuple(
            Rest(reason, rest_s, is_over=now >= at + rest_s)
            for reason, (at, rest_s) in self._attempts.items() if now < at + 2 * rest_s)

    def look(self, own: Facts, peers: Mapping[int, Facts]) -> None:
        """Take the facts of this replica, and the fresh ones of its peers."""
        limits, now, reason = self._context.limits, self._context.now(), _reason(own, peers)
        rests = [rest for facts in peers.values() for rest in facts.rests if rest.reason == reason]
        is_resting = any(not rest.is_over for rest in rests)
        witnesses, is_fast = self._context.roster.witness_ids, reason == SLOW_LINK
        if not reason or is_resting or not (successor := _successor(own, peers, witnesses, is_fast=is_fast)):
            self._due_at = None
        elif self._due_at is None:
            if now > self._tried_at + 2 * limits.sick_s_max:
                self._wait_s = limits.sick_s
            self._due_at = now + self._wait_s
        elif now >= self._due_at and (reason in (*_NO_WRITES, SLOW_LINK) or is_brief(self._context)):
            # The commits of a master with a slow link say nothing about those of its successor.
            self._due_at, self._tried_at, self._wait_s = None, now, min(2 * self._wait_s, limits.sick_s_max)
            earlier = dict(self._attempts)
            if reason not in _NO_WRITES:  # the successor must know of the rest when it begins
                rest_s = _next_rest_s([*rests, *(rest for rest in own.rests if rest.reason == reason)], limits.rest_s)
                self._attempts[reason] = _Attempt(now, min(rest_s, limits.rest_s_max))
            self._context.spawn(self._give_way, successor, reason, earlier)

    async def leave(self, own: Facts, peers: Mapping[int, Facts]) -> None:
        """Make one attempt now, for a log that is lost. If that fails, `look` goes on trying."""
        if successor := _successor(own, peers, self._context.roster.witness_ids):
            await self._give_way(successor, DISK_LOST, self._attempts, timeout_s=0)

    async def _give_way(
        self, successor: int, reason: str, earlier: dict[str, _Attempt], timeout_s: float | None = None
    ) -> None:
        log = self._context.log
        log.warning(f"the master hands over, since {reason}")
        try:
            await hand_over(self._context, successor, timeout_s)
        except HandOverFailed as error:
            if error.reason != HAND_RELEASED:
                self._attempts = earlier
            log.warning("the hand-over failed", reason=str(error))


def lossy_peers(facts: Facts, peers: Mapping[int, Facts]) -> set[int]:
    """Return the peers whose link to the replica with these facts loses packets, in either direction."""
    return {*facts.lossy, *(id for id, other in peers.items() if facts.id in other.lossy)}


def slowness(master: Facts, peers: Mapping[int, Facts]) -> str:
    """Return why a master serves slowly: STARVED or LOSSY. Return nothing if it does not, or is no master."""
    if master.reign is None:
        return ""
    if master.is_starved:
        return STARVED
    voters = {*master.reign.voters}
    return LOSSY if len(voters - lossy_peers(master, peers)) <= len(voters) // 2 else ""


def _next_rest_s(earlier: Sequence[Rest], first_s: float) -> float:
    # A rest doubles if its fault has outlasted it.
    return max((2 * rest.seconds if rest.is_over else rest.seconds for rest in earlier), default=first_s)


def _reason(own: Facts, peers: Mapping[int, Facts]) -> str:
    if own.reign is not None and own.is_disk_full:
        return DISK_LOST if own.lost_files else DISK_FULL
    return slowness(own, peers) or (SLOW_LINK if fast_successors(own, peers) else "")


def _successor(own: Facts, peers: Mapping[int, Facts], witnesses: frozenset[int], *, is_fast: bool = False) -> int:
    # Returns a full voter that would have a fit majority without this master, or 0. `is_fast`: and faster links.
    if own.reign is None or own.is_stopping:
        return 0
    voters = own.reign.voters
    fit = {id for id in own.fit if id in voters and id not in own.reign.lagging and not peers[id].is_rebuilding}
    reached = {id: fit & {id, *peers[id].hears} - lossy_peers(peers[id], peers) for id in fit}
    able = fit & {*fast_successors(own, peers)} if is_fast else fit
    return min((id for id in able - witnesses if len(reached[id]) > len(voters) // 2), default=0)
