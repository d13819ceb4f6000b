"""The cell as one replica knows it: its members and level, and whether that knowledge is current."""

from ..config.cell import CellConfig
from ..interfaces import ReplicaDriver
from ..spec.errors import ERR_LEVEL, ERR_NO_MASTER
from ..spec.levels import LEVEL_MIN
from .clients import Client
from .readiness import Readiness
from .reply import CommandError, NotQueued
from .request import Request

HEARTBEAT_WAIT_S = 0.2  # of `Cell.catch_up`; tools give up on a replica after a second


class Cell:
    """The configuration under the present members, and the waits for news from the master."""

    def __init__(self, replica: ReplicaDriver, config: CellConfig, name: str) -> None:
        self.config = config  # replaced, like `me`, when the members change
        self.me = config.replica(name)
        self.readiness = Readiness(replica, config)
        self._replica = replica

    def follow(self, config: CellConfig) -> None:
        """Take the configuration with new members."""
        self.config = config
        self.me = next((each for each in config.replicas if each.name == self.me.name), self.me)
        self.readiness.cell = config
        self.readiness.is_learner = not self.me.seat().is_voter

    def address_of(self, id: int) -> str:
        """Return where clients reach the member with that id; for one that has gone, this replica's address."""
        return str((self.config.by_id(id) or self.me).client)

    def is_standalone_for(self, client: Client) -> bool:
        """Return whether a connection must see one Redis, without replicas or a cluster."""
        return client.is_proxied or self.config.is_standalone

    @property
    def level(self) -> int:
        """The level of the cell at the last entry that this replica has applied."""
        return self._replica.levels().current

    def is_current(self) -> bool:
        """Return whether this replica knows that it has applied all acknowledged writes, as a master does."""
        return self._replica.glance().serving

    async def catch_up(self, request: Request) -> None:
        """Wait until this replica has applied the writes before the request, as far as a heartbeat can show that.

        The next heartbeat is too old only if it took longer than the client's last reply and this request together.
        """
        if self.is_current():
            return
        status = self._replica.status()
        if status["master"]:
            await request.until(self._has_heartbeat_after, HEARTBEAT_WAIT_S, status["granted_us"])

    def _has_heartbeat_after(self, granted_us: int) -> bool:
        return self._replica.status()["granted_us"] != granted_us

    async def require_level(self, request: Request, level: int = LEVEL_MIN) -> None:
        """Wait until this replica has applied the rise to that level. Raises CommandError.

        Every cell that serves has LEVEL_MIN, so a replica below it is new or far behind.
        """
        if self.level >= level:
            return
        if request.in_transaction:
            raise NotQueued(self._level_error(level))
        await request.until(self._knows_level, self.config.limits.outage_ms / 1000, level)
        if self.level < level:
            raise CommandError(self._level_error(level))

    def _knows_level(self, level: int) -> bool:
        levels = self._replica.levels()
        is_final = LEVEL_MIN <= levels.current == levels.needed and self._replica.status()["caught_up"]
        return levels.current >= level or is_final

    def _level_error(self, level: int) -> str:
        if self._knows_level(level):
            return ERR_LEVEL[1:-2].decode()
        has_master = self._replica.status()["master"]
        return "TRYAGAIN This replica is catching up" if has_master else ERR_NO_MASTER[1:-2].decode()
