"""Three compiled cores in one process, without sockets, disk or a real clock: each run does exactly the same work.

`python driven.py LOAD [LIBRARY]` takes a load as JSON, and prints what master and follower did for it as JSON. With the
library of callgrind.c, it has callgrind write a profile of each. Standard input may list the numbers of the keys.

The cores may be those of another commit. So this is a script that imports nothing of bench, and it asks before it uses
what the releases lack.
"""

import ctypes
import json
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from fastpaxos_live import _core
from fastpaxos_live.config.cell import parse_config, replica_config
from fastpaxos_live.server.memory import give_back

IDS = (1, 2, 3)
CHANNELS = (0, 1)
SEED = 4711
WALL_MS = 1_700_000_000_000
STEP_US, START_STEP_US = 50, 5000  # time between turns under load, and until there is a master
STEPS_MAX = 10_000  # for an election, or for the replies to a round
SETTLE_STEPS = 20  # after the election, for the first entries of a cell
# A round has all requests that the clients keep under way. Limits of rounds and of their bytes:
COUNTED, COUNTED_BYTES = 100, 16 << 20
COUNTED_OPERATIONS = 25_000
WARM, WARM_BYTES = 300, 48 << 20  # before the count, until buffers have their size and are used again
FILL_BYTES = 256 << 10
SCORES = 100_000
COLLECTION = b"members:73"  # in a slot of the first cell, even of 32

CELL = '[cell]\nname = "cost"\nid = 4711\n' + "".join(
    f'[[replica]]\nname = "r{i}"\ndata = "r{i}"\n'
    f'client = "127.0.0.1:700{i}"\npeer = "127.0.0.1:800{i}"\nadmin = "127.0.0.1:900{i}"\n'
    for i in IDS
)  # no address and no directory is used


class Burst(NamedTuple):
    """The requests that one client sends at once, and their replies."""

    requests: bytes
    replies: bytes


class Cores:
    """A cell whose network and disks answer by the next turn. The work of the replica `counted` is counted."""

    def __init__(self, clients: int, callgrind: Any) -> None:
        self.counted = self.hashed = self.copied = 0
        self._callgrind = callgrind
        self._now_us = 1_000_000
        self._frames: dict[int, list[tuple[int, int, bytes]]] = {i: [] for i in IDS}
        self._requests: list[Burst] = []
        self._replies: dict[int, bytes] = {}
        self._replicas = {i: self._started(i) for i in IDS}
        self.master = 0
        self.master = self._elected()
        for conn in range(1, clients + 1):
            self._replicas[self.master].open_client(conn)

    def _started(self, i: int) -> Any:
        config = replica_config(parse_config(CELL, Path("cell.toml")), f"r{i}", SEED + i)
        config["disk_id"] = i
        config["level_stored"] = 1
        replica = _core.Replica(config)
        replica.feed_log(b"")
        replica.start(*self._clock())
        for peer in IDS:
            if peer != i:
                replica.meet_level(peer, replica.levels().supported)
                replica.meet_peer(peer, peer, False)
                for channel in CHANNELS:
                    replica.open_peer(peer, channel)
        return replica

    def _clock(self) -> tuple[int, int]:
        return self._now_us, WALL_MS + self._now_us // 1000

    def _elected(self) -> int:
        for _ in range(STEPS_MAX):
            self._step(START_STEP_US)
            for i, replica in self._replicas.items():
                if replica.status()["serving"]:
                    for _ in range(SETTLE_STEPS):
                        self._step(START_STEP_US)
                    return i
        sys.exit("the cores elect no master")

    def check_level(self) -> None:
        """Exit unless the cell has the highest level of its program, as each new cell of processes does."""
        master = self._replicas[self.master]
        if master.levels().current != master.levels().supported:
            sys.exit(f"the cores stay at level {master.levels().current}")

    def join(self, cells: int) -> None:
        """Make this the first of so many cells with equally many slots, by a step in its log."""
        from fastpaxos_live.host.cluster import reign, slots, state  # other commits may lack them

        total = slots.count(slots.ALL_SLOTS)
        ranges = tuple(slots.Range(total * n // cells, total * (n + 1) // cells - 1, n + 1, 1) for n in range(cells))
        others = tuple(
            state.Cell(n, f"c{n}", 1, (state.Member(1, "r1", f"127.0.0.{n}:7001"),)) for n in range(2, cells + 1))
        step = reign.step_to(state.State(state.Map("cost", "", 1, ranges, others)))
        master = self._replicas[self.master]
        prefix = "" if hasattr(master, "cluster_state") else "_"
        propose = getattr(master, "propose_steps" if hasattr(master, "propose_steps") else "_propose_steps")
        propose(reign.steps_encode(getattr(master, f"{prefix}cluster_state")(), [step]))
        for _ in range(SETTLE_STEPS):
            self._step(START_STEP_US)
        if any(getattr(replica, f"{prefix}cluster_map")() != step.value for replica in self._replicas.values()):
            sys.exit("the cores have not taken the map of a cluster")

    def play(self, bursts: list[Burst]) -> None:
        """Send a burst on each connection, and take turns until all have their replies, which must be right."""
        self._requests, self._replies = bursts, {}
        size = sum(len(burst.replies) for burst in bursts)
        for _ in range(STEPS_MAX):
            self._step(STEP_US)
            if sum(map(len, self._replies.values())) >= size:
                break
        for conn, burst in enumerate(bursts, 1):
            if (got := self._replies.get(conn, b"")) != burst.replies:
                sys.exit(f"the cores answer {got[:80]!r}, not {burst.replies[:80]!r}")

    def _step(self, us: int) -> None:
        self._now_us += us
        for i in IDS:
            if i == self.counted:
                self._counted_turn(i)
            else:
                self._turn(i)

    def _counted_turn(self, i: int) -> None:
        # `feed_client` copies its argument, where a server has the kernel write into the client's buffer.
        received = sum(len(burst.requests) for burst in self._requests) if i == self.master else 0
        hashed, copied = handled()
        if self._callgrind:
            self._callgrind.toggle()
        self._turn(i)
        if self._callgrind:
            self._callgrind.toggle()
        self.hashed += handled()[0] - hashed
        self.copied += handled()[1] - copied - received

    def _turn(self, i: int) -> None:
        replica = self._replicas[i]
        replica.clock(*self._clock())
        frames, self._frames[i] = self._frames[i], []
        for peer, channel, data in frames:
            if not replica.feed_peer(peer, channel, data):
                sys.exit(f"r{i} refuses a frame of r{peer}")
        if i == self.master:
            for conn, burst in enumerate(self._requests, 1):
                replica.feed_client(conn, burst.requests)
            self._requests = []
        replica.turn(*self._clock())
        if duration := replica.lease_duration_wanted():
            replica.lease_duration_stored(duration)
        if level := replica.level_wanted():
            replica.level_stored(level)
        if group := replica.drain_disk():
            replica.durable(group[0] + len(group[1]))
        for peer, channel in replica.drain_peers():
            self._frames[peer].append((i, channel, replica.drain_peer(peer, channel)))
        for conn in replica.drain_clients():
            self._replies[conn] = self._replies.get(conn, b"") + replica.drain_client(conn)


def handled() -> tuple[int, int]:
    """Return the bytes that all cores have hashed and copied so far; zeros if they don't count them."""
    return _core.bytes_handled() if hasattr(_core, "bytes_handled") else (0, 0)


def burst(keys: list[int], reads: list[bool], value: bytes) -> Burst:
    """Return a GET or a SET of each key."""
    bulk = b"$%d\r\n%b\r\n" % (len(value), value)
    requests = [
        b"*2\r\n$3\r\nGET\r\n$16\r\nkey:%012d\r\n" % key if read else
        b"*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n%b" % (key, bulk)
        for key, read in zip(keys, reads, strict=True)
    ]  # fmt: skip
    return Burst(b"".join(requests), b"".join(bulk if read else b"+OK\r\n" for read in reads))


def _on_members(command: str, members: list[int], value: bytes, random: Random, are_new: bool) -> Burst:
    # Gives each member of one hash a value, or each member of one sorted set another score.
    requests = []
    for number in members:
        member = b"m:%012d" % number
        last = (member, value) if command == "HSET" else (b"%012d" % random.randrange(SCORES), member)
        words = (command.encode(), COLLECTION, *last)
        requests.append(b"*4\r\n" + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words))
    return Burst(b"".join(requests), b":%d\r\n" % are_new * len(members))


def run(
    clients: int, depth: int, read_share: float, value_bytes: int, keys: int, callgrind: Any, command: str = "",
    cells: int = 1, numbers: Sequence[int] = (),
) -> dict[str, Any]:
    """Fill the store, warm up, then count the same rounds at the master and at a follower.

    With the `command` HSET or ZADD, the keys are the members of one collection. With several `cells`, the cell is in a
    cluster, and must own the keys with these `numbers`.
    """
    give_back()
    numbers = numbers or range(keys)
    random = Random(SEED)
    value = random.randbytes(value_bytes)
    cores = Cores(clients, callgrind)
    cores.check_level()
    if cells > 1:
        cores.join(cells)
    each = max(1, FILL_BYTES // (value_bytes + 50))
    for first in range(0, keys, each):
        some = list(numbers[first : first + each])
        reads = [False] * len(some)
        cores.play([_on_members(command, some, value, random, True) if command else burst(some, reads, value)])

    def drawn() -> Burst:
        if command:
            return _on_members(command, [random.randrange(keys) for _ in range(depth)], value, random, False)
        reads = [random.random() < read_share for _ in range(depth)]
        return burst([numbers[int(random.random() * keys)] for _ in range(depth)], reads, value)

    size = clients * depth * (value_bytes + 50)
    count = max(2, min(COUNTED, COUNTED_BYTES // size, COUNTED_OPERATIONS // (clients * depth)))
    rounds = [[drawn() for _ in range(clients)] for _ in range(count)]

    def again(number: int) -> list[Burst]:  # a score that a member has already would be no change
        return [drawn() for _ in range(clients)] if command == "ZADD" else rounds[number % count]

    for number in range(min(WARM, WARM_BYTES // size + 1)):
        cores.play(again(number))
    found: dict[str, Any] = {"core": _core.__file__, "operations": count * clients * depth}
    if callgrind:
        callgrind.start()
    for role, i in (("master", cores.master), ("follower", cores.master % len(IDS) + 1)):
        cores.counted, cores.hashed, cores.copied = i, 0, 0
        for number in range(count):
            cores.play(again(number))
        found[role] = {"hashed_bytes": cores.hashed, "copied_bytes": cores.copied} if any(handled()) else {}
        if callgrind:
            callgrind.dump(role.encode())
    return found


if __name__ == "__main__":
    library = ctypes.PyDLL(sys.argv[2]) if sys.argv[2:] else None
    asked = json.loads(sys.argv[1]) | {"numbers": [*map(int, sys.stdin.read().split())]}
    # glibc gives a new thread an empty arena. In the first thread's, malloc would search the holes that the imports
    # left, which differ with the path, the environment and the cached bytecode: 0.5 % of the count.
    with ThreadPoolExecutor(1) as thread:
        print(json.dumps(thread.submit(run, **asked, callgrind=library).result()))
