"""Whether a replica is ready: the one rule behind /readyz, and the field `ready` of INFO and /status."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from ..config.cell import CellConfig
from ..host.facts import Facts
from ..host.tolerance import CLOCK_WAIT, CRASH_WAIT, Assessment, plain
from ..interfaces import ReplicaDriver, Status

WAITS = "a new cell waits for"
LOST = "files are lost"
OTHER_PASSWORD = "its password is not the master's: add it there with `ACL SETUSER default >PASSWORD`"
BLOCKED = "its link to the master passes heartbeats but not all requests: check its MTU and firewall"
UNCHECKED = "it has not compared its password with the master's yet"


@dataclass(slots=True)
class Readiness:
    """The facts that decide whether a replica is ready, besides its status."""

    replica: ReplicaDriver
    cell: CellConfig
    awaited: Callable[[], list[int]] = list  # as `peers.handshake.Greeter.awaited`
    is_stopping: bool = False
    is_learner: bool = False
    assess: Callable[[], Assessment] | None = None  # as `host.health.Health.assessment`
    is_refused_by: Callable[[int], bool] = lambda login: False  # as `users.gate.Gate.is_refused_by`
    master_login: int = 0  # of the password in the master's file; 0: it is not known
    peer_facts: Callable[[], Mapping[int, Facts]] | None = None  # as `host.health.Health.peer_facts`
    compared_with: int = 0  # the master that has stated `master_login`
    is_blocked: Callable[[int], bool] = lambda id: False  # as `host.health.Health.is_blocked`
    lost_files: Callable[[], str] = str  # as `host.facts.Facts.lost_files`

    def note_master_login(self, login: int) -> None:
        """Take the login in the master's latest facts. Without fresh ones it is 0, and the last one stands."""
        self.master_login = login or self.master_login

    def why_not(self, status: Status) -> str:
        """Return why the replica is not ready at this status, or "" if it is ready."""
        awaited = [self.cell.name_of(id) for id in self.awaited()]
        is_follower = status["master"] != 0 and status["role"] != "master"
        is_compared = is_follower and self._learn_login(status["master"])
        return why_not_ready(
            status,
            needs_snapshot=bool(self.replica.lacks()),
            is_stopping=self.is_stopping,
            awaited=awaited,
            is_learner=self.is_learner,
            has_other_password=is_compared and self.master_login > 0 and self.is_refused_by(self.master_login),
            awaits_password=is_follower and not is_compared,
            is_blocked=is_follower and self.is_blocked(status["master"]),
            lost_files=self.lost_files(),
            election_wait="" if status["master"] else self._election_wait(),
        )

    def _election_wait(self) -> str:
        causes = self.assess().causes if self.assess is not None else ()
        return next((cause.text for cause in causes if cause.kind in (CRASH_WAIT, CLOCK_WAIT)), "")

    def _learn_login(self, master: int) -> bool:
        # Returns whether `master_login` is that of this master.
        if self.peer_facts is None:
            return True
        if master != self.compared_with and (facts := self.peer_facts().get(master)):
            self.compared_with, self.master_login = master, facts.login
        return master == self.compared_with


def why_not_ready(
    status: Status,
    *,
    needs_snapshot: bool = False,
    is_stopping: bool = False,
    awaited: Sequence[str] = (),
    is_learner: bool = False,
    has_other_password: bool = False,
    awaits_password: bool = False,
    is_blocked: bool = False,
    lost_files: str = "",
    election_wait: str = "",
) -> str:
    """Return why the cell can't count on this replica in a majority right now, in one line; "" if it can.

    The reasons that last longest come first. They have no commas or equals signs, at which clients split INFO's values.
    """
    behind = f": {status['instances_behind']} instances behind the master" if status["instances_behind"] else ""
    has_majority = len(status["heard"]) >= status["quorum"]
    reasons = (
        (is_stopping, "stopping"),
        (lost_files, f"{LOST}: {plain(lost_files)}"),
        (status["disk_stalled_ms"], f"the disk has been stalled for {status['disk_stalled_ms']} ms"),
        (status["disk_full"], "the disk is full"),
        (has_other_password, OTHER_PASSWORD),
        (is_blocked, BLOCKED),
        (awaited and not status["master"], f"{WAITS} {' and '.join(awaited)}"),
        (needs_snapshot and not status["caught_up"], "receiving a snapshot"),
        (is_learner and not status["caught_up"], f"joining{behind}"),
        (is_learner, "a learner: it has caught up and awaits `member promote`"),
        (not status["incarnation"], f"rebuilding from its peers{behind}"),
        (election_wait, election_wait),
        (not status["master"], "no master"),
        (status["serving"] and not has_majority, "the master hears no majority"),
        (not status["caught_up"], f"catching up{behind}"),
        (not status["voting"], "does not vote yet"),
        (awaits_password, UNCHECKED),
    )
    return next((reason for applies, reason in reasons if applies), "")
