"""The reference core's `_api.ReplicaTools`."""

from ..._api import Tapped, Timed
from ..replica.state import ReplicaState


class ReplicaTools(ReplicaState):
    """The methods of `Replica` for operators' tools."""

    def tap_all(self, on: bool) -> None:
        self.tap.shows_all = on

    def tap_client(self, conn: int, on: bool) -> None:
        self.clients.local[conn].is_tapped = on

    def drain_tap(self) -> list[Tapped]:
        shown, self.tap.shown = self.tap.shown, []
        return shown

    def time_requests(self, period_us: int, slow_us: int) -> None:
        self.tap.time_requests(period_us, slow_us)

    def drain_timed(self) -> list[Timed]:
        self.tap.settle()
        timed, self.tap.timed = self.tap.timed, []
        return timed

    def pause_clients(self, mode: int) -> None:
        self.postponing.pause(mode)

    def postponed(self) -> list[int]:
        return self.postponing.postponed()
