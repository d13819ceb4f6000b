"""A cell that is driven by hand, with one replica at the end of a long link."""

from bisect import bisect_right
from collections import Counter, deque
from typing import Any

from tests.kit.hand import Cell

from fastpaxos_live.testing import request

FAR = 3
PACKET_BYTES = 16 << 10


class Line:
    """One direction of a link: both channels of all peers share its bandwidth, and each byte is late."""

    def __init__(self) -> None:
        self.unsent: dict[tuple[int, int, int], bytearray] = {}  # by sender, receiver and channel
        self.flying: deque[tuple[int, tuple[int, int, int], bytes]] = deque()  # with the time of their arrival

    def send(self, budget: int, arrives_us: int) -> None:
        while budget > 0 and any(self.unsent.values()):
            for key, unsent in self.unsent.items():
                if packet := bytes(unsent[:PACKET_BYTES]):
                    del unsent[:PACKET_BYTES]
                    self.flying.append((arrives_us, key, packet))
                    budget -= len(packet)


class DistantCell(Cell):
    """Replicas 1 and 2 are neighbours, and one of them is master. Replica FAR has a long link to them."""

    def __init__(self, core: str, round_trip_us: int, bytes_per_s: int, step_us: int = 5000, **more: Any) -> None:
        super().__init__(core, beat_us=25_000, **more)
        self.delay_us, self.step_us = round_trip_us // 2, step_us
        self.budget = bytes_per_s * step_us // 1_000_000
        self.lines = {True: Line(), False: Line()}  # by whether it leads to FAR
        self.received: Counter[int] = Counter()  # bytes at FAR, by channel

    def start(self) -> DistantCell:
        self.boot(1)
        self.boot(2)
        self.leader = self.master()
        self.boot(FAR)
        self.until(lambda: self.status(FAR)["voting"] and not self.lag())
        return self

    def stop(self, me: int) -> None:
        super().stop(me)
        if me == FAR:
            self.lines = {True: Line(), False: Line()}

    def status(self, me: int) -> dict:
        return self.replicas[me].status()

    def lag(self) -> int:
        """Return the number of instances that the master has applied, and FAR has not."""
        return self.replicas[self.leader].delivered() - self.replicas[FAR].delivered()

    def write(self, us: int, size: int, each_us: int) -> None:
        """Send the master a SET of that size at this interval, for that time."""
        end = self.now_us + us
        while self.now_us < end:
            self.replicas[self.leader].feed_client(5, request(b"SET", b"key", bytes(size)))
            self.run(each_us)

    def step(self, us: int = 0) -> None:
        super().step(self.step_us)
        for line in self.lines.values():
            line.send(self.budget, self.now_us + self.delay_us)
            while line.flying and line.flying[0][0] <= self.now_us:
                _, (sender, receiver, channel), packet = line.flying.popleft()
                if receiver in self.replicas and sender in self.replicas:
                    self.received[channel] += len(packet) * (receiver == FAR)
                    self.feed(receiver, sender, channel, packet)

    def log(self, me: int) -> Any:
        return Log(self.groups[me]) if me in self.replicas and self.replicas[me].highest() else super().log(me)

    def carry(self, me: int) -> None:
        for other in self.replicas.keys() - {me}:
            for channel in (0, 1):
                if FAR not in (me, other):
                    self.feed(other, me, channel, self.replicas[me].drain_peer(other, channel))
                    continue
                unsent = self.lines[other == FAR].unsent.setdefault((me, other, channel), bytearray())
                if len(unsent) < self.budget:  # like a socket, it takes more only when it has little left
                    unsent += self.replicas[me].drain_peer(other, channel)


class Log:
    """The groups on a disk, of which slices are read without joining all."""

    def __init__(self, groups: list[tuple[int, bytes]]) -> None:
        self.groups = groups

    def __getitem__(self, part: slice) -> bytes:
        first = bisect_right(self.groups, part.start, key=lambda group: group[0]) - 1
        data = b"".join(data for position, data in self.groups[first:] if position < part.stop)
        begins = self.groups[first][0]
        return data[part.start - begins : part.stop - begins]
