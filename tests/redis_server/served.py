"""A cell of three replicas in one process, with the commands that Python answers: a whole server without sockets."""

import time
from pathlib import Path

from tests.kit.bare import Services
from tests.kit.cells import Cell

from fastpaxos_live.config.cell import CellConfig, parse_config
from fastpaxos_live.disk.transfer import Part
from fastpaxos_live.spec.formats import CLIENT_CONTROL

STEPS_MAX = 20_000


def cell_of(replicas: int) -> CellConfig:
    text = '[cell]\nname = "test"\nid = 9\ninsecure = true\n'
    for i in range(1, replicas + 1):
        text += f'[[replica]]\nname = "r{i}"\nclient = "127.0.0.1:{7000 + i}"\n'
        text += f'peer = "127.0.0.1:{8000 + i}"\nadmin = "127.0.0.1:{9000 + i}"\ndata = "r{i}"\n'
    return parse_config(text, Path("/cells/test/cell.toml"))


class Served(Cell):
    """A cell whose clients may connect to any replica; its time is near that of the real clock."""

    def __init__(self, core: str, **settings: int) -> None:
        super().__init__(core, **settings)
        wall = int(time.time() * 1000) - self.now // 1000
        self.wall_ms = dict.fromkeys(self.ids, wall)
        self.services = Services(self, cell_of(len(self.ids)))
        self.serving = self.master()
        while any(self.replicas[id].levels().current < settings.get("level_stored", 1) for id in self.ids):
            self.step()

    def step(self, us: int = 1000) -> None:
        super().step(us)
        for id, service in self.services.items():
            for peer, type, *fields in self.replicas[id].drain_parts():
                if type == CLIENT_CONTROL:
                    service.peers.on_frame(peer, Part(*fields))
        self.services.step()

    def open(self, id: int) -> int:
        """Open a connection to that replica; return its number."""
        return self.services.open(id)

    def close(self, id: int, conn: int) -> None:
        self.services.close(id, conn)

    def feed(self, id: int, conn: int, data: bytes) -> None:
        self.replicas[id].feed_client(conn, data)

    def replies(self, id: int, conn: int, end: bytes) -> bytes:
        """Step until the client's output ends with `end`, or the connection closes; return the output."""
        replica, data = self.replicas[id], bytearray()
        for _ in range(STEPS_MAX):
            self.answer(id)
            data += replica.drain_client(conn)
            if data.endswith(end) or replica.is_closing(conn):
                return bytes(data + replica.drain_client(conn))
            self.step()
        raise AssertionError(f"no end of the replies after {STEPS_MAX} ms: {bytes(data[-200:])!r}")

    def answer(self, id: int) -> None:
        """Answer the commands that Python handles at that replica, until none is left."""
        while self.services.answer(id):
            self.replicas[id].turn(self.now, self._wall(id))
