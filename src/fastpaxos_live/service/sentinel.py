"""The master that this replica names to clients in Sentinel mode (docs/develop/connect.md).

Nothing depends on the name being current: a former master forwards the requests of the clients that stay with it, or
lets them go (`host/dismissal.py`).
"""

from collections.abc import Callable

from ..config.cell import ReplicaConfig
from ..host.dismissal import usable_master
from ..host.handover import ELECTION_COMMITS
from ..host.pushes.hub import Hub
from ..host.runtime import Runtime
from ..interfaces import ReplicaDriver, Status
from .cell import Cell
from .request import Request

_SLACK_S = 0.5  # for the messages of an election


class Sentinel:
    """Tracks the master, and tells the subscribers when another replica has become it."""

    def __init__(
        self, replica: ReplicaDriver, runtime: Runtime, cell: Cell, hub: Hub, on_asked: Callable[[], None]
    ) -> None:
        """`on_asked` is called whenever a client asks for the master."""
        self._replica = replica
        self._runtime = runtime
        self._cell = cell
        self._hub = hub
        self._on_asked = on_asked
        self._named: ReplicaConfig | None = None  # the last master that could be named
        self._lost_at: float | None = runtime.now()  # since then none can be named; None: one can

    def master_in(self, status: Status) -> ReplicaConfig | None:
        """Return the master that could answer a request now, according to a replica's `status`."""
        return self._cell.config.by_id(usable_master(status, self._cell.me.id))

    def poll(self) -> ReplicaConfig | None:
        """Return the master that could answer a request now, and announce it if it is a new one."""
        master = self.master_in(self._replica.status())
        if master is None:
            if self._lost_at is None:
                self._lost_at = self._runtime.now()
            return None
        before, was_lost = self._named, self._lost_at is not None
        self._named = master
        self._lost_at = None
        if was_lost or before != master:
            self._hub.history.tell_of_master()
        if before is not None and before.client != master.client:
            self._announce(before, master)
        return master

    def masterless_s(self) -> int:
        """Return for how many seconds no master could be named. As in Redis, that is -1 if none ever could."""
        self.poll()
        if self._named is None:
            return -1
        return 0 if self._lost_at is None else int(self._runtime.now() - self._lost_at)

    def _announce(self, before: ReplicaConfig, master: ReplicaConfig) -> None:
        name = self._cell.config.sentinel_name
        old = f"{before.client.host} {before.client.port}"
        new = f"{master.client.host} {master.client.port}"
        self._hub.announce(b"+switch-master", f"{name} {old} {new}".encode())
        # node-redis listens only for this event.
        self._hub.announce(b"+slave", f"slave {before.client} {old} @ {name} {new}".encode())

    async def await_master(self, request: Request) -> ReplicaConfig | None:
        """Return the master, after an election if one may be under way.

        Most clients raise an error if no Sentinel names a master. But the request does not wait for the end of an
        outage, since another replica may know better.
        """
        self._on_asked()
        if (master := self.poll()) is not None:
            return master
        assert self._lost_at is not None
        lease = self._cell.config.lease
        election_s = (max(lease.replica_ms, lease.election_timeout_ms) + 2 * lease.election_jitter_ms) / 1000 + _SLACK_S
        election_s += ELECTION_COMMITS * self._replica.commit_us() / 1e6
        await request.until(self._can_answer, self._lost_at + election_s - self._runtime.now())
        return self.poll()

    def _can_answer(self) -> bool:
        return self._cell.readiness.is_stopping or self.master_in(self._replica.status()) is not None
