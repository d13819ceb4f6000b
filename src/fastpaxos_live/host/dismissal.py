"""A replica lets its clients go when another replica would serve them better.

A client in Sentinel mode asks where the master is only when it connects. So it would stay with a replica that has lost
its master, and many such clients give up at `-CLUSTERDOWN`. It would also stay with a master that has given way because
it is sick. Other clients can move only behind a load balancer or a name, and get the error for a while.

The core closes each connection only when that repeats no write (`ReplicaDriver.dismiss_clients`). Each outage, and each
lost mastership, ends a connection once: a client that comes back has no choice.
"""

from collections.abc import Mapping
from math import inf

from ..interfaces import Status
from .context import Context
from .facts import Facts
from .sickness import lossy_peers, slowness

SENTINEL_SHARE = 0.75  # of the time until errors begin, after which clients in Sentinel mode are let go
NO_MASTER, SICK = "there is no master", "this replica is slower than the new master"


def usable_master(status: Status, own: int) -> int:
    """Return the master that could answer a request now, or 0. A follower's grant outlasts its master by a moment."""
    master = status["master"]
    has_majority = len(status["heard"]) >= status["quorum"] or status.get("long_step")
    is_usable = status["serving"] and has_majority if master == own else master in status["linked"]
    return master if is_usable else 0


class Dismissal:
    """Decides when the clients of one replica should look for another one."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._reason = ""  # why the clients are being let go
        self._has_had_master = False  # since the start, or the last dismissal in an outage
        self._led_at = -inf  # when this replica was last the master, unless it has dismissed its clients since
        self._lost_at: float | None = None  # when the present outage began

    def look(self, status: Status, own: Facts, peers: Mapping[int, Facts]) -> None:
        """Take the status and the facts of this replica, and the fresh facts of its peers."""
        if own.is_stopping:  # the drain answers all that clients send
            self._set("")
        elif master := usable_master(status, own.id):
            self._has_had_master, self._lost_at = True, None
            self._led_at = self._context.now() if master == own.id else self._led_at
            self._look_at_master(own, peers.get(master), peers)
        else:
            self._look_in_outage(status, own)

    def _look_at_master(self, own: Facts, master: Facts | None, peers: Mapping[int, Facts]) -> None:
        if master is None or not own.has_sentinels or not _is_slower(own, master, peers):
            self._set("")
        elif self._context.now() < self._led_at + self._context.limits.rest_s:
            self._led_at = -inf
            self._set(SICK)
        elif self._reason == NO_MASTER:
            self._set("")

    def _look_in_outage(self, status: Status, own: Facts) -> None:
        limits, now = self._context.limits, self._context.now()
        if self._lost_at is None:
            self._lost_at = now
        if own.has_sentinels:
            patience_s = SENTINEL_SHARE * (limits.step_down_s if status["serving"] else limits.wait_master_s)
        else:
            patience_s = limits.wait_master_s + limits.dismissal_s
        if self._has_had_master and now >= self._lost_at + patience_s:
            self._has_had_master = False
            self._set(NO_MASTER)

    def _set(self, reason: str) -> None:
        context = self._context
        if reason == self._reason:
            return
        self._reason = reason
        if reason and (count := context.replica.status()["clients"]):
            context.log.warning(f"{reason}: closing the connections of clients", connections=count)
        # A subscriber loses the messages until it is back. Without a master it loses them anyway.
        context.replica.dismiss_clients(bool(reason), reason == SICK)
        context.touch()


def _is_slower(own: Facts, master: Facts, peers: Mapping[int, Facts]) -> bool:
    # Whether a request would be served sooner at the master than through this replica.
    if master.reign is None or slowness(master, {**peers, own.id: own}):
        return False
    return own.is_starved or master.id in lossy_peers(own, peers)
