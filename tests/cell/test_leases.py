"""The lease settings of a running cell are changed replica by replica."""

import json
import re
from contextlib import closing
from pathlib import Path
from threading import Event, Thread

import pytest

from fastpaxos_live.ops.backup import snapshot
from fastpaxos_live.ops.remote.query import Asker
from fastpaxos_live.testing import HOST, Cell, Closed, Connection, wait_until
from fastpaxos_live.text import Address

SHORT = {"replica_ms": 400, "master_ms": 350}
LONG = {"replica_ms": 2500, "master_ms": 2200}


def set_leases(cell: Cell, lease: dict[str, int]) -> None:
    """Write these settings to the file, for replicas that start from now on."""
    table = "".join(f"{key} = {value}\n" for key, value in lease.items())
    cell.config.write_text(re.sub(r"\[lease\]\n[^[]*", f"[lease]\n{table}\n", cell.config.read_text()))


class Counter:
    """Increments a counter at one replica after another, and reads it there.

    No read may show less than the count that was acknowledged before the read was sent.
    """

    def __init__(self, cell: Cell) -> None:
        self.ports = list(cell.ports.values())
        self.acknowledged = 0
        self.reads = 0
        self.stale: list[tuple[int, int]] = []
        self.ended = Event()
        self.threads = [Thread(target=self.run, args=(self.write, 0))]
        self.threads += [Thread(target=self.run, args=(self.read, n)) for n in range(len(self.ports))]

    def __enter__(self) -> Counter:
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.ended.set()
        for thread in self.threads:
            thread.join()

    def run(self, step, place: int) -> None:
        while not self.ended.is_set():
            try:
                with Connection(self.ports[place % len(self.ports)], timeout=20) as connection:
                    while not self.ended.is_set():
                        step(connection)
            except (ConnectionError, TimeoutError, Closed):
                place += step == self.write  # a reader stays with its replica
                self.ended.wait(0.01)

    def write(self, connection: Connection) -> None:
        reply = connection.ask(b"INCR", b"counter")
        if reply.startswith(b":"):
            self.acknowledged = int(reply[1:])

    def read(self, connection: Connection) -> None:
        least = self.acknowledged
        reply = connection.ask(b"GET", b"counter")
        if reply.isdigit():
            self.reads += 1
            if int(reply) < least:
                self.stale.append((int(reply), least))

    def wait_on(self, writes: int) -> None:
        """Wait until this many more writes were acknowledged."""
        floor = self.acknowledged + writes
        wait_until(lambda: self.acknowledged >= floor, f"{writes} more writes")


def kept_us(cell: Cell, i: int) -> int:
    """Return how long grants may last, according to replica i's disk."""
    return json.loads((Path(cell.data(i)) / "meta.json").read_text())["lease_us"]


@pytest.mark.long
def test_leases_are_changed_in_a_rolling_restart(tmp_path: Path) -> None:
    with Cell(tmp_path, lease=SHORT) as cell, Counter(cell) as counter:
        counter.wait_on(20)
        for lease in (LONG, SHORT, SHORT):  # a replica that granted the longer lease keeps it until its next start
            set_leases(cell, lease)
            others = [i for i in cell.ids if i != cell.wait_ready()]
            for i in [*others, *(set(cell.ids) - set(others))]:  # the master last, and then another replica is master
                assert cell.stop(i) == 0
                counter.wait_on(5)
                cell.start(i)
                wait_until(lambda i=i: cell.info(i)["serving"] or cell.info(i)["master"], f"r{i}")
                counter.wait_on(20)
        # Each was silent for the longer time, and then forgot it.
        wait_until(lambda: all(kept_us(cell, i) == SHORT["replica_ms"] * 1000 for i in cell.ids), "shorter leases")
        counter.wait_on(20)
        assert counter.reads > 50
        assert counter.stale == []


@pytest.mark.long
def test_a_backup_does_not_trust_the_lease_of_a_master(tmp_path):
    with Cell(tmp_path, lease={"replica_ms": 12_000, "master_ms": 11_000}) as cell, closing(Asker(0.5)) as asker:
        master = cell.wait_ready()
        source = snapshot._Replica(asker, Address(HOST, cell.ports[master]))
        wait_until(lambda: (found := source.master()) and found.is_current, "a current master")
        for other in {*cell.ids} - {master}:
            cell.pause(other)
        wait_until(lambda: (found := source.master()) and not found.is_current, "a master without a majority")
        assert cell.info(master)["lease_held"]
