"""The log lines about a replica's place in its cell: one for each change of the master, a peer or the level."""

import structlog

from ..interfaces import ReplicaDriver, Status
from ..service.readiness import Readiness
from .peers.joining import LearnerLog

log = structlog.get_logger()


class Changes:
    """Compares a replica's status with the last one. What begins and ends between two polls is not logged."""

    def __init__(self, replica: ReplicaDriver, readiness: Readiness, own: int) -> None:
        """Watch the replica with the id `own`."""
        self._replica = replica
        self._own = own
        self._readiness = readiness
        self._linked = {own}
        self._met = {own}  # replicas that were connected at some time
        self._master = 0
        self._reign = 0, 0  # the last master, and the last epoch seen under it
        self._is_returning = False  # that master was seen again at the last poll
        self._releases_before = 0  # that master's reign
        self._level = replica.levels().current
        self._learner = LearnerLog()
        self._long_steps = 0
        self.summary = "starting"  # one line, for a service manager
        self.is_steady = False  # the replica is ready, and the next poll has nothing to catch up on

    def poll(self) -> None:
        """Log what has changed."""
        status = self._replica.status()
        linked = {self._own, *status["linked"]}
        for peer in sorted(self._linked - linked):
            if self._readiness.cell.by_id(peer) is None:
                self._met.discard(peer)  # it was removed
            else:
                log.warning("peer lost", peer=peer)
        for peer in sorted(linked - self._linked):
            log.info("peer back" if peer in self._met else "peer connected", peer=peer)
        self._linked = linked
        self._met |= linked
        self._poll_master(status)
        if status["long_steps"] > self._long_steps:
            self._long_steps = status["long_steps"]
            log.info("a large request held up the cell", so_far=self._long_steps)
        if (level := self._replica.levels().current) != self._level:
            log.info("level raised", before=self._level, now=level)
            self._level = level
        cell = self._readiness.cell
        if self._readiness.is_learner and (me := cell.by_id(self._own)) is not None:
            self._learner.poll(cell, me, status)
        self.summary = self._summary(status)

    def _poll_master(self, status: Status) -> None:
        master, epoch = status["master"], status["epoch"]
        if self._master not in (0, master):
            if self._releases() > self._releases_before:
                log.info("master stepped down", master=self._master)
            else:
                log.warning("master lost", master=self._master)
            self._master = 0
        was_returning, self._is_returning = self._is_returning, False
        if master and not self._master:
            # A follower hears of a new epoch a moment after it has heard from its master.
            if (master, epoch) == self._reign and not was_returning:
                self._is_returning = True
                return
            log.info("master back" if (master, epoch) == self._reign else "master elected", master=master)
        elif master == self._own and epoch != self._reign[1]:  # lost and elected again between two polls
            log.info("master elected", master=master)
        if master and (not self._master or epoch != self._reign[1]):
            self._releases_before = self._releases()
        if master:
            self._master, self._reign = master, (master, epoch)

    def _releases(self) -> int:
        # Returns how often a master has told this replica that it hands over.
        return self._replica.rows()["acceptor.release"]

    def _summary(self, status: Status) -> str:
        cell, master = self._readiness.cell, status["master"]
        role = "master" if master == self._own else f"following {cell.name_of(master)}"
        trouble = self._readiness.why_not(status)
        self.is_steady = not trouble and not self._is_returning
        return f"{trouble or role}; {len(self._linked)} of {len(cell.replicas)} replicas connected"
