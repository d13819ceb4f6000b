"""A replica with the commands that Python answers, without sockets or files."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from tests.kit.bare import Clock, bare_service

from fastpaxos_live.config.cell import CellConfig, parse_config, replica_config
from fastpaxos_live.config.fsync import FsyncPolicy
from fastpaxos_live.cores import load_core
from fastpaxos_live.ops.local.cell import config_text
from fastpaxos_live.testing import request

WALL_MS = 1_800_000_000_000
TURNS_MAX = 1000
OWN = 999  # the connection of the replica to itself


def cell_of(replicas: int) -> CellConfig:
    """Return the configuration of a cell whose client ports begin at 7001."""
    text = config_text(replicas, 7001, FsyncPolicy("always"), cell_id=5)
    return replace(parse_config(text, Path("/cells/test/cell.toml")), name="test", secret=None, insecure=True)


class Solo:
    """A cell of one replica that serves; its disk finishes at once, and the test sets its clock."""

    def __init__(self, core: str, **settings: int) -> None:
        self.cell = cell_of(1)
        self.replica = load_core(core).Replica(replica_config(self.cell, "r1", seed=1) | settings)
        self.waited_us = 0  # by the service, whose waits take none of the replica's time
        self.clock = Clock(lambda: self.waited_us)
        self.service = bare_service(self.replica, self.cell, "r1", self.clock, send_own=self._send_own)
        self.now = 0
        self.replica.start(0, WALL_MS)
        for _ in range(TURNS_MAX):
            if self.replica.status()["serving"]:
                break
            self.now = max(self.now, self.replica.wakeup())
            self.turn()
        assert self.replica.status()["serving"]
        self.open(1)

    def turn(self) -> None:
        wall = WALL_MS + self.now // 1000
        self.replica.clock(self.now, wall)
        self.replica.turn(self.now, wall)
        while group := self.replica.drain_disk():
            position, data, _ = group
            self.replica.durable(position + len(data))
            self.replica.turn(self.now, wall)

    def open(self, conn: int) -> None:
        self.replica.open_client(conn)
        self.service.on_open(conn, f"127.0.0.1:{50000 + conn}")

    def _send_own(self, login: int, data: bytes, then: Callable[[bytes], None]) -> None:
        def exchange() -> None:
            self.open(OWN)
            self.service.own_newest(login)
            reply = self.send(data, OWN)
            self.replica.close_client(OWN)
            self.service.on_close(OWN)
            then(reply)

        self.clock.call_later(0, exchange)

    def send(self, data: bytes, conn: int = 1) -> bytes:
        """Return the reply to whole requests."""
        self.replica.feed_client(conn, data)
        reply = b""
        for _ in range(TURNS_MAX):
            self.turn()
            while calls := self.replica.drain_calls():
                if (answer := self.service.handle(*calls[0])) is not None:
                    self.replica.answer(calls[0].conn, *answer)
            self.service.on_turn()
            out = self.replica.drain_client(conn)
            if not out and not reply and self.clock.timers:
                self.waited_us = max(self.waited_us, min(timer.at_us for timer in self.clock.timers))
                self.clock.run()
            if not out and reply:
                break
            reply += out
        return reply

    def ask(self, line: str, conn: int = 1) -> bytes:
        """Return the reply to one request whose arguments have no spaces."""
        return self.send(request(*line.encode().split(b" ")), conn)
