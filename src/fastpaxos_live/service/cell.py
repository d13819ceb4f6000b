"""The cell as one replica knows it: its members and level, and whether that knowledge is current."""

from .._api import ReplicaDriver
from ..config.cell import CellConfig
from ..host.runtime import Runtime
from ..spec.errors import ERR_LEVEL
from ..spec.levels import LEVEL_CELL_SETTINGS, LEVEL_SETTINGS
from .readiness import Readiness
from .reply import CommandError, NotQueued
from .request import Request

HEARTBEAT_WAIT_S = 0.2  # of `Cell.catch_up`; tools give up on a replica after a second


class Cell:
    """The configuration under the present members, and the waits for news from the master."""

    def __init__(self, replica: ReplicaDriver, runtime: Runtime, config: CellConfig, name: str) -> None:
        self.config = config  # replaced, like `me`, when the members change
        self.me = config.replica(name)
        self.readiness = Readiness(replica, config)
        self._replica = replica
        self._runtime = runtime

    def follow(self, config: CellConfig) -> None:
        """Take the configuration with new members."""
        self.config = config
        self.me = next((each for each in config.replicas if each.name == self.me.name), self.me)
        self.readiness.cell = config
        self.readiness.is_learner = not self.me.seat().is_voter

    def address_of(self, id: int) -> str:
        """Return where clients reach the member with that id; for one that has gone, this replica's address."""
        return str((self.config.by_id(id) or self.me).client)

    @property
    def level(self) -> int:
        """The level of the cell at the last entry that this replica has applied."""
        return self._replica.levels().current

    def level_error(self, level: int) -> str:
        """Return the error for a request that needs this level. A replica that lags can't know the cell's level."""
        status = self._replica.status()
        if status["caught_up"] or self._replica.levels().supported < level:
            return ERR_LEVEL[1:-2].decode()
        return "TRYAGAIN This replica is catching up" if status["master"] else "CLUSTERDOWN The cell has no master"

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

    async def require_level(self, request: Request, level: int) -> None:
        """Raise CommandError if the cell's level is lower. A replica that lags first waits until it can know that."""
        if self.level >= level:
            return
        if self._replica.levels().supported < level or request.in_transaction:
            raise NotQueued(self.level_error(level))
        patience_s = self.config.limits.wait_master_ms / 1000
        deadline = self._runtime.now() + patience_s
        await request.until(self._has_met_master, patience_s, level)
        granted_us = self._replica.status()["granted_us"]
        await request.until(self._can_compare_level, deadline - self._runtime.now(), level, granted_us)
        if self.level < level:
            raise CommandError(self.level_error(level))

    def _has_met_master(self, level: int) -> bool:
        status = self._replica.status()
        return self.level >= level or status["serving"] or status["granted_us"] != 0

    def _can_compare_level(self, level: int, granted_us: int) -> bool:
        levels = self._replica.levels()
        status = self._replica.status()
        is_current = status["serving"] or status["caught_up"] and status["granted_us"] != granted_us
        return levels.current >= level or is_current and levels.needed < level

    async def await_level_for_settings(self, request: Request, level: int) -> None:
        """Wait until this replica knows whether the cell has `level`. Raises CommandError after `wait_master_ms`.

        Below its level a setting may stay with one replica, which must not happen by mistake.
        """
        patience_s = self.config.limits.wait_master_ms / 1000
        if not await request.until(self._knows_level, patience_s, max(level, LEVEL_CELL_SETTINGS)):
            raise CommandError(self.level_error(LEVEL_SETTINGS))

    def _knows_level(self, level: int) -> bool:
        levels = self._replica.levels()
        if levels.current >= min(levels.supported, level):
            return True
        status = self._replica.status()
        is_new = status["instance_applied"] <= 1 and not status["serving"]  # the second entry of a cell has its level
        is_lagging = bool(status["master"]) and not status["caught_up"]
        return not (levels.needed > levels.current or is_new or is_lagging)
