"""The reference core's `interfaces.ReplicaTools`."""

from ...interfaces import Audited, Buffers, Tapped, Timed, Waiting
from ..commands.request import NOTHING
from ..replica import connection as machine
from ..replica.state import ReplicaState


class ReplicaTools(ReplicaState):
    """The methods of `Replica` for operators' tools."""

    def tap_all(self, on: bool) -> None:
        self.tap.shows_all = on

    def drain_tap(self) -> list[Tapped]:
        shown, self.tap.shown = self.tap.shown, []
        return shown

    def begin_audit(self) -> None:
        self.tap.audits = True

    def drain_audited(self) -> list[Audited]:
        audited, self.tap.audited = self.tap.audited, []
        return audited

    def time_requests(self, period_us: int, slow_us: int) -> None:
        self.tap.time_requests(period_us, slow_us)

    def drain_timed(self) -> list[Timed]:
        self.tap.settle()
        timed, self.tap.timed = self.tap.timed, []
        return timed

    def pause_clients(self, mode: int) -> None:
        self.postponing.pause(mode)

    def limit_clients(self, each: int, all: int) -> None:
        self.limits.client_bytes_max, self.limits.clients_bytes_max = each, all

    def client_buffers(self, conn: int) -> Buffers:
        client = self.clients.local[conn]
        has_request = client.kind != NOTHING or client.connection == machine.CONNECTION_CALLING
        arguments = sum(map(len, client.parser.args)) if has_request and client.command else 0
        return Buffers(
            len(client.input) + client.consumed * has_request, arguments, client.queue.size(), len(client.output),
            client.size())

    def postponed(self) -> list[int]:
        return self.postponing.postponed()

    def blocked(self) -> list[int]:
        return [waiter.client.id for waiter in self.waiters.all if waiter.is_blocked]

    def waiting(self) -> Waiting:
        return Waiting(self.waiters.blocked, len(self.waiters.deadlines), self.waiters.own_keys)

    def unblock_client(self, conn: int, how: int) -> bool:
        return self.blocking.unblock(self.clients.local[conn], how)
