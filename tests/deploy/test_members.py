"""Twenty changes of members on machines of their own, under load and with partitions: nothing is lost or stale.

A partition cuts a replica off from the others, but not from the clients, which keep asking every machine. Each new
replica has a new name, so ids are used again.
"""

import asyncio
import json
import random
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count
from subprocess import Popen
from threading import Event

import pytest
from tests.cell.pauses_clients import INTERVAL_S, RETRY_S, Connection, Kind
from tests.cell.pauses_history import History
from tests.deploy.machines import CLIENT_PORT, PROGRAM, Machine, Network

from fastpaxos_live.client import AsyncClient
from fastpaxos_live.host.exits import STAY_DOWN
from fastpaxos_live.testing import WAIT_S, wait_until

pytestmark = pytest.mark.long

# Each change: how many join, how many leave, whether the master is among these, and who is cut off meanwhile.
COURSE = (
    (2, 0, False, ""), (2, 0, False, "master"), (1, 1, False, "leaver"), (0, 2, True, "voter"),
    (1, 1, True, "master"), (0, 2, False, "leaver"), (1, 1, True, ""), (2, 0, False, "joiner"),
    (2, 2, True, "voter"), (2, 0, False, "voter"), (1, 1, True, "joiner"), (0, 2, False, "master"),
    (3, 3, True, ""), (1, 1, False, "master"), (0, 2, True, "master"), (4, 0, False, "master"),
    (0, 4, True, "leaver"), (2, 0, False, "master"), (1, 1, False, "joiner"), (0, 2, True, ""),
)  # fmt: skip
MACHINES = 6
CUT_AFTER_S, CUT_FOR_S = (0.0, 0.4), (1.0, 3.0)  # after the command has found the master
CONNECTIONS = 2  # to each machine
ENV = {"FASTPAXOS_SECRET": "5a" * 32}
FOUNDER = {
    "FASTPAXOS_CELL_ID": "4711", "FASTPAXOS_INSECURE": "true", "FASTPAXOS_SEGMENT_BYTES": "1048576",
    "FASTPAXOS_SNAPSHOT_LOG_BYTES": "4194304",  # so that later replicas begin with a snapshot
}  # fmt: skip


class Load:
    """Clients that check each reply (tests/cell/pauses_clients.py), and one that knows only the first replica."""

    def __init__(self, machines: list[Machine]) -> None:
        self.history, self.open, self.counts = History(), set[Connection](), Counter[str]()
        self.history.live.append(b"nothing")
        self.machines, self.ending, self.increments = machines, Event(), 0

    now = staticmethod(time.monotonic)

    async def run(self) -> None:
        async with AsyncClient(f"{self.machines[0].address}:{CLIENT_PORT}", retry_timeout=WAIT_S) as client:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._increment(client))
                for number in [*range(len(self.machines))] * CONNECTIONS:
                    tasks.create_task(self._ask(number))
            while self.open:
                await asyncio.sleep(RETRY_S)
            await self._audit(client)

    async def _increment(self, client: AsyncClient) -> None:
        while not self.ending.is_set():
            self.increments += 1
            assert await client.incr("increments") == self.increments
            await asyncio.sleep(INTERVAL_S)

    async def _ask(self, number: int) -> None:
        while not self.ending.is_set():
            with suppress(OSError):
                _, connection = await asyncio.get_running_loop().create_connection(
                    lambda: Connection(self, Kind.forwarded, number, lambda _: None),
                    self.machines[number].address, CLIENT_PORT)
                while connection.is_open() and not self.ending.is_set():
                    connection.burst()
                    await asyncio.sleep(random.expovariate(1 / INTERVAL_S))
                connection.end()
            await asyncio.sleep(4 * RETRY_S)

    async def _audit(self, client: AsyncClient) -> None:
        for key, floor in self.history.floor.items():
            if trouble := self.history.read(key, floor, await client.get(key)):
                self.history.violation(trouble, f"in the end, {key!r} from {floor}")
        for key, (least, most) in self.history.counted.items():
            assert least <= int(await client.get(key) or 0) <= most, key


class Site:
    """The machines, and an operator who changes the cell on them."""

    def __init__(self, network: Network) -> None:
        self.machines = [network.add(f"m{number}") for number in range(MACHINES)]
        self.desk = network.add("desk")
        self.replicas: dict[str, tuple[Machine, Popen]] = {}
        self.names = (f"r{number}" for number in count(1))

    def address(self) -> str:
        return ",".join(f"{machine.address}:{CLIENT_PORT}" for machine, _ in self.replicas.values())

    def start(self, name: str, machine: Machine, *words: str, **env: str) -> None:
        line = [PROGRAM, "serve", "--name", name, "--data", f"/var/lib/{name}", *words]
        self.replicas[name] = machine, machine.start(line, env=ENV | env)

    def member(self, action: str, *words: str) -> dict:
        """Return the result of a command, which is repeated while a partition makes it fail."""
        def attempt() -> dict | None:
            done = self.desk.attempt([PROGRAM, "member", action, self.address(), *words, "--json", "--wait=60"])
            with self.desk.log.open("a") as log:
                log.write(f"member {action} {' '.join(words)}: exit code {done.returncode}\n{done.stderr}")
            assert done.returncode in (0, 1) and "Traceback" not in done.stderr, done.stderr
            return None if done.returncode else json.loads(done.stdout)

        return wait_until(attempt, f"member {action} {words}", 2 * WAIT_S)

    def ask(self, name: str) -> dict:
        return json.loads(self.desk.ask(self.replicas[name][0], "FPL.MEMBER", "LIST"))

    def master(self) -> str:
        return wait_until(lambda: next((name for name in self.replicas if self.ask(name)["serving"]), ""), "a master")

    def join(self, number: int) -> list[str]:
        """Start that many learners on free machines, and return their names."""
        used = [machine for machine, _ in self.replicas.values()]
        free = [machine for machine in self.machines if machine not in used]
        new = dict(zip([next(self.names) for _ in range(number)], random.sample(free, number), strict=True))
        cell = self.address()
        for name, machine in new.items():
            self.start(name, machine, "--join", cell)
        wait_until(lambda: all(self.ask(name)["master"] for name in new), f"{[*new]} to join")
        return [*new]

    @contextmanager
    def cut_off(self, name: str) -> Iterator[None]:
        victim = self.replicas[name][0]
        others = [machine for machine in self.machines if machine is not victim]

        def routes(verb: str) -> None:
            victim.run("; ".join(f"ip route {verb} blackhole {other.address}" for other in others))
            for other in others:
                other.run(f"ip route {verb} blackhole {victim.address}")

        routes("add")
        yield
        routes("del")

    def change(self, joining: int, leaving: int, with_master: bool, victim: str) -> None:
        master = self.master()
        voters = [master] * with_master + random.sample(others := [*self.replicas.keys() - {master}], len(others))
        old, new = voters[:leaving], self.join(joining)
        pairs = [name for pair in zip(old, new, strict=False) for name in pair]
        words = ("replace", *pairs) if pairs else ("remove", *old) if old else ("promote", *new)
        asked = self.requests(master)
        with ThreadPoolExecutor(1) as operator:
            done = operator.submit(self.member, *words)
            if victim:
                wait_until(lambda: done.done() or self.requests(master) > asked, "the request")
                time.sleep(random.uniform(*CUT_AFTER_S))
                with self.cut_off({"master": [master], "leaver": old, "joiner": new, "voter": voters}[victim][-1]):
                    time.sleep(random.uniform(*CUT_FOR_S))
            members = done.result()["members"]
        for name in old:
            assert self.replicas.pop(name)[1].wait(WAIT_S) == STAY_DOWN, name
        assert {row["name"]: row["standing"] for row in members} == dict.fromkeys(self.replicas, "voter")
        assert all(process.poll() is None for _, process in self.replicas.values())

    def requests(self, name: str) -> int:
        """Return how many changes a replica was asked for."""
        stats = self.desk.ask(self.replicas[name][0], "INFO", "commandstats")
        return stats.get("cmdstat_fpl.member|change", {}).get("calls", 0)


@pytest.mark.parametrize("reads", ["lease", "everywhere"])
def test_twenty_changes_under_load_and_partitions(network: Network, reads: str) -> None:
    site = Site(network)
    name, first = next(site.names), site.machines[0]
    settings = {"FASTPAXOS_REPLICAS": f"{name}={first.address}", "FASTPAXOS_READS": reads, **FOUNDER}
    site.start(name, first, "--new", **settings)
    site.master()
    # A cell of one does not grow while it runs with --new. A signal would reach only the program that has started it.
    site.desk.attempt(["redis-cli", "-h", first.address, "-p", site.address().rpartition(":")[2], "SHUTDOWN"])
    site.replicas[name][1].wait(WAIT_S)
    site.start(name, first, **settings)
    site.master()
    load, local = Load(site.machines), 0
    with site.desk.thread() as thread:
        running = thread.submit(asyncio.run, load.run())
        try:
            for step in COURSE:
                began, replies = time.monotonic(), load.counts["replies"]
                site.change(*step)
                increments = load.increments
                wait_until(lambda before=increments: running.done() or load.increments > before + 1, "a write")
                print(step, [*site.replicas], f"{time.monotonic() - began:.1f} s", load.counts["replies"] - replies)
                local += sum(site.desk.ask(machine, "INFO")["sub_lease_reads"] for machine, _ in site.replicas.values())
                assert not running.done(), running.result()
                assert not load.history.examples
        finally:
            load.ending.set()
        running.result()
    assert not load.history.examples
    assert bool(local) == (reads == "everywhere")  # reads that followers answered themselves
    assert sum(load.history.floor.values()) > 100 * len(COURSE)  # acknowledged writes
