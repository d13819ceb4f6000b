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
        if not own.is_disk_full or not (successor := _successor(own, peers)):
            self._due_at = None
        elif self._due_at is None:
            if now > self._tried_at + 2 * limits.sick_s_max:
                self._wait_s = limits.sick_s
            self._due_at = now + self._wait_s
        elif now >= self._due_at:
            self._due_at, self._tried_at, self._wait_s = None, now, min(2 * self._wait_s, limits.sick_s_max)
            self._context.spawn(self._give_way, successor)

    async def _give_way(self, successor: int) -> None:
        log = self._context.log
        log.warning("the master hands over, since its disk is full")
        try:
            await hand_over(self._context, successor, 0)
        except HandOverFailed as error:
            log.warning("the hand-over failed", reason=str(error))


def _successor(own: Facts, peers: Mapping[int, Facts]) -> int:
    # Returns a voter that would have a fit majority without this master, or 0.
    if own.reign is None or own.is_stopping:
        return 0
    voters = own.reign.voters
    fit = {*own.fit} & {*voters} & {*own.reign.active} - {*own.reign.lagging}
    return min((id for id in fit if len(fit & {id, *peers[id].hears}) > len(voters) // 2), default=0)
