"""A cell whose replicas are fed and drained by hand.

A test can hold a disk, cut a link, stop a replica, set a clock wrong, and examine each frame on the wires and each
record on the disks.
"""

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from fastpaxos_live.codec.frames import Frame, frame_decode, frame_length
from fastpaxos_live.cores import load_core
from fastpaxos_live.interfaces import Config
from fastpaxos_live.spec.formats import HEADER_BYTES

CELL_ID = 77
LEASE_US = 600_000
LEASE_MASTER_US = 500_000
BEAT_US = 50_000
STEP_US = 1_000
WALL_MS = 1_700_000_000_000
CLIENT = 5


def config(replica: int, replicas: int = 3, **more: Any) -> Config:
    settings = Config(
        cell_id=CELL_ID, replica=replica, replicas=replicas, incarnation=1, seed=replica,
        clients=[f"127.0.0.1:{7000 + id}" for id in range(1, replicas + 1)], lease_us=LEASE_US,
        lease_master_us=LEASE_MASTER_US, beat_us=BEAT_US, boost_us=600_000_000, election_us=200_000, window=4,
        batch_bytes=1 << 20, value_bytes_max=8 << 20, wait_master_us=5_000_000, write_timeout_us=10_000_000,
        redirect=0,
    )  # fmt: skip
    settings.update(more)  # type: ignore[typeddict-item]
    return settings


class Sent(NamedTuple):
    """A frame that was passed from one replica to another."""

    sender: int
    receiver: int
    frame: Frame


def parts_of(data: bytes) -> Iterator[tuple[Frame, bytes]]:
    """Yield each frame, decoded and as bytes."""
    at = 0
    while at < len(data):
        length = frame_length(CELL_ID, data, at)
        yield frame_decode(CELL_ID, data, at, length), data[at : at + length]
        at += length


def frames_of(data: bytes) -> list[Frame]:
    return [frame for frame, _ in parts_of(data)]


class Cell:
    """Replicas 1, 2, ..., their wires and their disks; time advances only in `step`."""

    def __init__(self, core: str, replicas: int = 3, **more: Any) -> None:
        self.core = core
        self.make: Callable[[Any], Any] = load_core(core).Replica
        self.ids = range(1, replicas + 1)
        self.more = more  # settings of all replicas
        self.own: dict[int, dict[str, int]] = {}  # settings of single replicas, from their next start on
        self.disks: dict[int, tuple[int, int]] = {}  # id and incarnation, as in `Config`; without them none is named
        self.ahead_ms = dict.fromkeys(self.ids, 0)  # error of each wall clock
        self.now_us = 1_000_000
        self.cut: set[tuple[int, int]] = set()  # (sender, receiver): frames in this direction are lost
        self.lose: set[int] = set()  # types of frames that never arrive
        self.copies: dict[int, int] = {}  # by type of frame: the number of copies that arrive
        self.held: set[int] = set()  # replicas whose disks finish nothing
        self.slow: dict[tuple[int, int], int] = {}  # (sender, receiver): the number of bytes that arrive in a step
        self.under_way: dict[tuple[int, int, int], bytearray] = {}  # by sender, receiver and channel, on slow links
        self.wire: list[Sent] = []
        self.groups: dict[int, list[tuple[int, bytes]]] = {me: [] for me in self.ids}  # written, by replica
        self.unfinished: dict[int, tuple[int, bytes]] = {}
        self.spans = dict.fromkeys(self.ids, 0)  # how long grants may last, as durable on each disk
        self.spoiled: set[int] = set()  # replicas whose logs were changed after the write
        self.damaged: dict[int, int] = {}  # the instance that a replica missed in its last read, or 0
        self.replies = dict.fromkeys(self.ids, b"")
        self.told: set[tuple[int, int]] = set()  # (replica, client): drained, or to be read again
        self.deaf: set[int] = set()  # replicas whose clients read nothing
        self.replicas: dict[int, Any] = {}

    def start(self) -> Cell:
        """Start all replicas."""
        for me in self.ids:
            self.boot(me)
        return self

    def ready(self) -> Cell:
        """Start all replicas, and wait until they have a master and have applied everything."""
        self.start().master()
        self.settle()
        return self

    def boot(self, me: int) -> None:
        """Start a replica with the data that its disk had finished when it was stopped."""
        self.unfinished.pop(me, None)
        settings = config(me, len(self.ids), **{**self.more, **self.own.get(me, {})})
        if me in self.disks:
            settings["disk_id"], settings["incarnation"] = self.disks[me]
        replica = self.replicas[me] = self.make(settings | {"silence_us": self.spans[me]})
        self.spans[me] = max(self.spans[me], settings["lease_us"])
        log = self.log(me)
        assert replica.feed_log(log) == len(log)
        replica.start(self.now_us, self.wall_ms(me))
        replica.open_client(CLIENT)
        for other in self.replicas.keys() - {me}:
            if self.disks:
                begun = replica.highest() > 0, self.replicas[other].highest() > 0
                self.replicas[other].meet_peer(me, self.disks[me][0], begun[0])
                replica.meet_peer(other, self.disks[other][0], begun[1])
            self.replicas[other].meet_level(me, replica.levels().supported)
            replica.meet_level(other, self.replicas[other].levels().supported)
            for channel in (0, 1):
                self.replicas[other].open_peer(me, channel)
                replica.open_peer(other, channel)

    def log(self, me: int) -> bytes:
        return b"".join(group for _, group in self.groups[me])

    def spoil(self, me: int, old: bytes, new: bytes) -> None:
        """Replace `old` on a disk by `new`, which must have the same length."""
        assert old in self.log(me)
        self.groups[me] = [(position, data.replace(old, new)) for position, data in self.groups[me]]
        self.spoiled.add(me)

    def stop(self, me: int) -> None:
        """Stop a replica as a kill would: unfinished writes and everything in memory are lost."""
        del self.replicas[me]
        self.unfinished.pop(me, None)
        for other in self.replicas.values():
            for channel in (0, 1):
                other.close_peer(me, channel)

    def wall_ms(self, me: int) -> int:
        return WALL_MS + self.now_us // 1000 + self.ahead_ms[me]

    def step(self, us: int = STEP_US) -> None:
        """Run one turn of each replica."""
        self.now_us += us
        for me, replica in self.replicas.items():
            replica.turn(self.now_us, self.wall_ms(me))
            for client in replica.drain_clients():
                self.told.add((me, client))
                if me not in self.deaf:
                    self.hear(me, client, replica.drain_client(client))
            group = replica.drain_disk()
            if group is not None:
                self.unfinished[me] = group.position, group.data
            self.finish_disk(me)
            if me not in self.held and (span := replica.lease_duration_wanted()):
                self.spans[me] = span
                replica.lease_duration_stored(span)
            for position, length in replica.drain_reads():
                damaged = replica.read_done(position, self.log(me)[position : position + length])
                assert not damaged or me in self.spoiled
                self.damaged[me] = damaged
        for me in list(self.replicas):
            self.carry(me)

    def hear(self, me: int, client: int, data: bytes) -> None:
        self.replies[me] += data

    def finish_disk(self, me: int) -> None:
        if me in self.unfinished and me not in self.held:
            position, data = self.unfinished.pop(me)
            self.groups[me].append((position, data))
            self.replicas[me].clock(self.now_us, self.wall_ms(me))
            self.replicas[me].durable(position + len(data))

    def carry(self, me: int) -> None:
        if not (self.slow or self.replicas[me].drain_peers()) and type(self).passed is Cell.passed:
            return  # as in most steps
        drain = self.replicas[me].drain_peer
        for other in self.replicas.keys() - {me}:
            for channel in (0, 1):
                if data := drain(other, channel):
                    parts = list(parts_of(data))
                    self.wire += [Sent(me, other, frame) for frame, _ in parts]
                    data = b"".join(
                        part * self.copies.get(frame.type, 1) for frame, part in parts if frame.type not in self.lose)
                if (me, other) not in self.cut and (data := self.passed(me, other, channel, data)):
                    self.feed(other, me, channel, data)

    def passed(self, sender: int, receiver: int, channel: int, data: bytes) -> bytes:
        """Return the bytes that arrive now: all, or the part that a slow link lets through."""
        if (sender, receiver) not in self.slow:
            return data
        waiting = self.under_way.setdefault((sender, receiver, channel), bytearray())
        waiting += data
        arriving = bytes(waiting[: self.slow[sender, receiver]])
        del waiting[: len(arriving)]
        return arriving

    def feed(self, receiver: int, sender: int, channel: int, data: bytes) -> None:
        self.replicas[receiver].clock(self.now_us, self.wall_ms(receiver))
        assert self.replicas[receiver].feed_peer(sender, channel, data)

    def until(self, condition: Callable[[], object], us: int = 10_000_000) -> None:
        """Step until the condition holds; fail after that much virtual time."""
        end = self.now_us + us
        while not condition():
            assert self.now_us < end, "waited in vain"
            self.step()

    def run(self, us: int) -> None:
        end = self.now_us + us
        while self.now_us < end:
            self.step()

    def serving(self) -> list[int]:
        return [me for me, replica in self.replicas.items() if replica.glance().serving]

    def master(self, *among: int) -> int:
        """Wait until one of these replicas (or any) serves, and no other one does; return its id."""
        wanted = set(among or self.ids)
        self.until(lambda: len(serving := self.serving()) == 1 and serving[0] in wanted)
        return self.serving()[0]

    def others(self, me: int) -> list[int]:
        return [other for other in self.ids if other != me]

    def place(self, where: str) -> int:
        """Return the "master", or a "follower"."""
        return self.master() if where == "master" else self.others(self.master())[0]

    def isolate(self, me: int) -> None:
        self.cut |= {(me, other) for other in self.others(me)} | {(other, me) for other in self.others(me)}

    def feed_client(self, me: int, *requests: bytes) -> None:
        self.replicas[me].clock(self.now_us, self.wall_ms(me))
        self.replicas[me].feed_client(CLIENT, b"".join(request + b"\r\n" for request in requests))

    def ask(self, me: int, request: bytes) -> bytes:
        """Send a request and return its reply."""
        self.replies[me] = b""
        self.feed_client(me, request)
        self.until(lambda: self.replies[me])
        return self.replies[me]

    def write_until(self, me: int, refused: bytes, value: bytes) -> int:
        """Write this value to new keys until the reply is `refused`; return the number of writes before."""
        for count in range(1000):
            reply = self.ask(me, b"SET k%d %b" % (count, value))
            if reply != b"+OK\r\n":
                assert reply == refused
                return count
        raise AssertionError("nothing is refused")

    def ask_other(self, me: int, request: bytes) -> bytes:
        """Send a request to another replica than this one; return the reply."""
        return self.ask(self.others(me)[0], request)

    def settle(self) -> None:
        """Wait until all replicas have applied all that is committed; clear the wires and notes."""

        def alike() -> bool:
            states = [replica.status() for replica in self.replicas.values()]
            last = {state["instance_committed"] for state in states} | {state["instance_applied"] for state in states}
            return len(last) == 1 and not self.unfinished

        self.until(alike)
        self.wire.clear()

    def sent(self, type: int, **fields: int) -> list[Sent]:
        return [
            sent
            for sent in self.wire
            if sent.frame.type == type and all(getattr(sent.frame, key) == value for key, value in fields.items())
        ]

    def records(self, me: int, start: int = 0) -> list[list[Frame]]:
        """Return the frames of each group on this disk, from group `start` on."""
        return [
            frames_of(data[HEADER_BYTES : HEADER_BYTES + int.from_bytes(data[32:40], "little")])
            for _, data in self.groups[me][start:]
        ]

    def rows(self, me: int, name: str) -> int:
        return self.replicas[me].rows()[name]

    def get(self, me: int, key: bytes) -> bytes | None:
        return self.replicas[me].get(key)
