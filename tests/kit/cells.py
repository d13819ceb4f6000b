"""A cell of replicas of either core in one process, driven by hand: replicas stop, links are cut, disks hang."""

from tests.kit.hand import WALL_MS, config

from fastpaxos_live.cores import load_core
from fastpaxos_live.interfaces import Config, Replica

DEFAULTS = config(1, cell_id=9, boost_us=10_000_000_000, window=1)


def bulk(value: bytes) -> bytes:
    return b"$%d\r\n%b\r\n" % (len(value), value)


class Cell:
    """A cell with `replicas` members. Time advances in steps of 1 ms; nothing takes longer unless a test says so."""

    def __init__(self, core: str, replicas: int = 3, **settings: int) -> None:
        self.now = 1_000_000
        self.ids = range(1, replicas + 1)
        common = DEFAULTS | Config(replicas=replicas, clients=["127.0.0.1:1"] * replicas) | Config(**settings)
        self.replicas: dict[int, Replica] = {
            id: load_core(core).Replica(Config(**common | Config(replica=id, seed=77 * id))) for id in self.ids
        }
        self.down: set[int] = set()  # these replicas are stopped
        self.cut: set[tuple[int, int, int]] = set()  # (from, to, channel): bytes on these are lost
        self.stuck: set[tuple[int, int, int]] = set()  # ... on these, bytes stay in the sender's channel
        self.hanging: set[int] = set()  # these disks write nothing
        self.delay_us = 0  # for all traffic between replicas
        self._travelling: list[tuple[int, int, int, int, bytes]] = []  # time of arrival, and the fields as in `frames`
        self.frames: list[tuple[int, int, int, bytes]] = []  # arrived frames: from, to, channel, bytes
        self.wall_ms = dict.fromkeys(self.ids, WALL_MS)
        self._writes: dict[int, int] = {}
        for id, replica in self.replicas.items():
            replica.start(self.now, self._wall(id))
            for peer in self.ids:
                if peer != id:
                    replica.open_peer(peer, 0)
                    replica.open_peer(peer, 1)

    def __getitem__(self, id: int) -> Replica:
        return self.replicas[id]

    def _wall(self, id: int) -> int:
        return self.wall_ms[id] + self.now // 1000

    def step(self, us: int = 1000) -> None:
        self.now += us
        for id in self.ids:
            if id not in self.down:
                self._turn(id)
        for id in self.ids:
            if id not in self.down:
                self._send(id)
        while self._travelling and self._travelling[0][0] <= self.now:
            self._arrive(*self._travelling.pop(0)[1:])

    def _turn(self, id: int) -> None:
        replica = self.replicas[id]
        replica.clock(self.now, self._wall(id))
        replica.turn(self.now, self._wall(id))
        if id not in self._writes and (group := replica.drain_disk()) is not None:
            self._writes[id] = group.position + len(group.data)
        if id in self._writes and id not in self.hanging:
            replica.durable(self._writes.pop(id))
            replica.turn(self.now, self._wall(id))

    def _send(self, id: int) -> None:
        replica = self.replicas[id]
        for peer, channel in replica.drain_peers():
            if (id, peer, channel) in self.stuck:
                continue
            self._travelling.append((self.now + self.delay_us, id, peer, channel, replica.drain_peer(peer, channel)))

    def _arrive(self, id: int, peer: int, channel: int, data: bytes) -> None:
        if peer in self.down or (id, peer, channel) in self.cut:
            return
        self.frames.append((id, peer, channel, data))
        self.replicas[peer].clock(self.now, self._wall(peer))
        assert self.replicas[peer].feed_peer(id, channel, data), f"{peer} refused what {id} sent"

    def run(self, ms: int) -> None:
        for _ in range(ms):
            self.step()

    def master(self, ms: int = 5000) -> int:
        """Return the id of the master as soon as a running replica serves."""
        for _ in range(ms):
            self.step()
            for id in self.ids:
                if id not in self.down and self.replicas[id].glance().serving:
                    return id
        raise AssertionError("no master")

    def reply(self, id: int, conn: int, ms: int = 100) -> bytes:
        """Return the bytes that a client gets within that time."""
        data = b""
        for _ in range(ms):
            self.step()
            data += self.replicas[id].drain_client(conn)
            if data.endswith(b"\r\n"):
                break
        return data
