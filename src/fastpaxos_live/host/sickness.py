"""A master that is sick hands over, if the other voters are known to be fit to go on without it."""

from collections.abc import Mapping

from .context import Context
from .facts import Facts
from .handover import HandOverFailed, hand_over


class Sickness:
    """Decides when a master gives way. Only an absolute fault counts: an idle follower always looks fitter."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._due_at: float | None = None  # of the next attempt, while there is a reason for one
        # An attempt delays requests, and a fault may follow the mastership, so attempts get rarer.
        self._wait_s, self._tried_at = context.limits.sick_s, context.now()

    def look(self, own: Facts, peers: Mapping[int, Facts]) -> None:
        """Take the facts of this replica, and the fresh ones of its peers."""
        limits, now = self._context.limits, self._context.now()
        if not (reason := _reason(own, peers)) or not (successor := _successor(own, peers)):
            self._due_at = None
        elif self._due_at is None:
            if now > self._tried_at + 2 * limits.sick_s_max:
                self._wait_s = limits.sick_s
            self._due_at = now + self._wait_s
        elif now >= self._due_at:
            self._due_at, self._tried_at, self._wait_s = None, now, min(2 * self._wait_s, limits.sick_s_max)
            self._context.spawn(self._give_way, successor, reason)

    async def _give_way(self, successor: int, reason: str) -> None:
        log = self._context.log
        log.warning(f"the master hands over, since {reason}")
        try:
            await hand_over(self._context, successor)
        except HandOverFailed as error:
            log.warning("the hand-over failed", reason=str(error))


def _lossy(facts: Facts, peers: Mapping[int, Facts]) -> set[int]:
    # Returns the peers whose link to that replica loses packets, in either direction.
    return {*facts.lossy, *(id for id, other in peers.items() if facts.id in other.lossy)}


def _reason(own: Facts, peers: Mapping[int, Facts]) -> str:
    if own.reign is None:
        return ""
    if own.is_disk_full or own.is_starved:
        return "its disk is full" if own.is_disk_full else "it hardly gets a processor"
    voters = {*own.reign.voters}
    return "its links lose packets" if len(voters - _lossy(own, peers)) <= len(voters) // 2 else ""


def _successor(own: Facts, peers: Mapping[int, Facts]) -> int:
    # Returns a voter that would have a fit majority without this master, or 0.
    if own.reign is None or own.is_stopping:
        return 0
    voters = own.reign.voters
    fit = {id for id in own.fit if id in voters and id not in own.reign.lagging and not peers[id].is_rebuilding}
    reached = {id: fit & {id, *peers[id].hears} - _lossy(peers[id], peers) for id in fit}
    return min((id for id in fit if len(reached[id]) > len(voters) // 2), default=0)
