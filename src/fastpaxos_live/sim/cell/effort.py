"""A bound on the work that a replica does for clients in one turn.

Peers wait during a turn, and leases may end. The share of each client is small, so only the sum shows a turn without an
end: the work that the replica counts for every request that it executes, for whatever reason it stops.
"""

from ...spec.limits import WORK_TAP, WORK_TRY
from ..checks.invariants import Violation


def _last_request(heaviest: int) -> int:
    # The last request within a budget may be timed, and its operation counts again if it blocks or is forwarded.
    return WORK_TRY + WORK_TAP + 2 * heaviest


class Effort:
    """The work of one process of a replica."""

    def __init__(self, replica: int, most: int, has_scripts: bool = False) -> None:
        """Begin without any work; `most` is the setting work_max."""
        # The feeds, the writes that wait for room and the scheduled clients have that much each. So have scripts, and
        # the writes that they held back.
        self._budgets = 5 if has_scripts else 3
        self._replica = replica
        self._most = most
        self._total = 0
        self.fed = 0

    def feed(self, size: int) -> None:
        """Count bytes of a client that are fed: the replica can't avoid that work."""
        self.fed += size + WORK_TRY

    def end_feeds(self, total: int, heaviest: int) -> None:
        # Checked apart, since the budgets of queues that are empty would hide an excess.
        work = total - self._total
        if work > self.fed + self._most + _last_request(heaviest):
            raise Violation(
                f"the feeds of a turn of replica {self._replica} did {work} of work for requests, and {self._most} "
                "is enough")

    def end_turn(self, total: int, heaviest: int) -> bool:
        """Check the turn by the result of `Replica.effort`; return whether there may be more to do at once."""
        if total == self._total and not self.fed:
            return False
        work, self._total = total - self._total, total
        fed, self.fed = self.fed, 0
        if work > fed + self._budgets * (self._most + _last_request(heaviest)):
            raise Violation(
                f"a turn of replica {self._replica} did {work} of work for requests, and {self._budgets} times "
                f"{self._most} is enough")
        return work >= self._most
