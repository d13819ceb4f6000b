"""A cell in one process whose connections have names, and get pushes."""

from shlex import split

from tests.access.guarded import Guarded

from fastpaxos_live.disk.transfer import Part
from fastpaxos_live.host.pushes.hub import Hub
from fastpaxos_live.spec.formats import AUDIENCE, CLIENT_CONTROL
from fastpaxos_live.testing import request


def pipeline(text: str) -> bytes:
    """Return the requests of a text, which has semicolons between them."""
    return b"".join(request(*(word.encode() for word in split(line))) for line in text.split(";"))


class Talking(Guarded):
    """Does for each replica what an edge does: it answers calls, and passes notices and reports on."""

    def __init__(self, core: str, **settings: int) -> None:
        super().__init__(core, **settings)
        self.follower, self.other, *_ = (id for id in self.ids if id != self.serving)
        self.places: dict[str, tuple[int, int]] = {}  # by name: replica and connection

    def hub(self, id: int) -> Hub:
        return self.services[id].hub

    def _turn(self, id: int) -> None:
        super()._turn(id)
        for peer, type, *fields in self[id].drain_parts():
            if type == AUDIENCE:
                self.hub(id).audience.on_frame(peer, Part(*fields))
            elif type == CLIENT_CONTROL:
                self.services[id].peers.on_frame(peer, Part(*fields))
        if self[id].has_notices():
            self.hub(id).poll()

    def idle(self, steps: int = 10) -> None:
        """Let enough time pass for a heartbeat."""
        for _ in range(steps):
            self.step(10_000)

    def open(self, name: str, id: int) -> None:
        self.places[name] = id, self.connect(id).conn

    def close(self, name: str) -> None:
        self.services.close(*self.places.pop(name))

    def client_id(self, name: str) -> int:
        id, conn = self.places[name]
        return self.services[id].clients.by_conn[conn].id

    def send(self, name: str, text: str) -> None:
        id, conn = self.places[name]
        self[id].feed_client(conn, pipeline(text))

    def heard(self, name: str) -> bytes:
        id, conn = self.places[name]
        return self[id].drain_client(conn)

    def ask(self, name: str, text: str) -> bytes:
        self.send(name, text)
        self.idle()
        return self.heard(name)

    def is_closed(self, name: str) -> bool:
        id, conn = self.places[name]
        return self[id].is_closing(conn)
