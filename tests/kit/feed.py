"""A replica whose changes a test looks at."""

from typing import Any

from tests.kit.hand import CLIENT, Cell
from tests.redis_server.witness import Reader

from fastpaxos_live.host.changes import parse_query
from fastpaxos_live.interfaces import Change
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.testing import request


class Watched(Cell):
    """A cell at the highest level whose replicas take calls of FPL.CHANGES."""

    def __init__(self, core: str, replicas: int = 3, **more: Any) -> None:
        super().__init__(core, replicas, **more)
        self.heard: dict[tuple[int, int], bytes] = {}
        self._changes: dict[int, list[Change]] = {}

    def ready(self) -> Watched:
        super().ready()
        self.until(lambda: all(replica.levels().current == LEVEL_MAX for replica in self.replicas.values()))
        return self

    def step(self, us: int = 1000) -> None:
        for replica in self.replicas.values():
            for conn, args in replica.drain_calls():
                if args[0].upper() == b"FPL.CHANGES":
                    replica.watch_changes(conn, parse_query(args[1:]))
                else:
                    replica.answer(conn, b"-ERR only a server answers this\r\n")
        super().step(us)

    def finish_disk(self, me: int) -> None:
        # A cell of one applies its entries here. The next turn would make notices of the changes, without versions.
        super().finish_disk(me)
        self._changes.setdefault(me, []).extend(self.replicas[me].drain_changes(1 << 30))

    def hear(self, me: int, client: int, data: bytes) -> None:
        self.heard[me, client] = self.heard.get((me, client), b"") + data

    def send(self, me: int, *args: bytes, conn: int = CLIENT) -> None:
        self.replicas[me].feed_client(conn, request(*args))

    def raw(self, me: int, conn: int = CLIENT) -> bytes:
        """Wait for a reply."""
        self.until(lambda: self.heard.get((me, conn)))
        return self.heard.pop((me, conn))

    def reply(self, me: int, conn: int = CLIENT) -> Any:
        """Wait for a reply, and parse it."""
        return Reader(self.raw(me, conn)).next()

    def do(self, me: int, *args: bytes) -> bytes:
        self.send(me, *args)
        return self.raw(me)

    def changes(self, me: int) -> list[Change]:
        return self._changes.pop(me, [])
