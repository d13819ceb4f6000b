"""Real replicas replicate a large value over slow links, to slow disks. With `-s`, the pauses of others are printed."""

import subprocess
import threading
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from bench.systems.disks import LOGS, Call, Disks, Fault
from tests.kit import CORES
from tests.kit.proxy import Line, Proxy

from fastpaxos_live.testing import HOST, Cell, Connection, free_ports, request, wait_until

MIB = 1 << 20
GIGABIT = 125_000_000  # bytes a second
SLOW_WRITES = Fault(LOGS, Call.WRITE, delay_ms=8, bytes_max=MIB)  # about as many
TIMEOUT_MS = 600
DEPOSED = "this machine took longer than the election timeout to copy the value"

pytestmark = pytest.mark.long
sizes = pytest.mark.parametrize("mib", [32, 100])
cells = pytest.mark.parametrize("replicas", [3, 5])


def limits_for(mib):
    # Without snapshots, catch-up reads the log.
    most = (32 if mib <= 32 else 128) * MIB
    return {"value_bytes_max": most, "segment_bytes": 64 * MIB, "snapshot_log_bytes": 1 << 40}


@contextmanager
def slowed(folder, replicas, mib, bytes_per_s=GIGABIT, limits=None, **options):
    """Yield a cell whose links share one line, as those of a master do, with the line and the disks."""
    disks, line = Disks(folder, replicas), Line(bytes_per_s)
    ports = dict(enumerate(free_ports(replicas), 1))
    env = {id: disks.env[id] | {"FASTPAXOS_LISTEN_PEER": f"{HOST}:{port}"} for id, port in ports.items()}
    cell = Cell(folder / "cell", replicas, limits=limits_for(mib) | (limits or {}), env=env, **options)
    with ExitStack() as stack:
        for id, port in ports.items():
            stack.enter_context(Proxy(cell.peer_ports[id], port, line))
        stack.enter_context(cell).wait_counting()
        disks.strike(SLOW_WRITES)
        yield cell, line, disks


def others(cell, id):
    return [other for other in cell.ids if other != id]


def send(cell, id, mib):
    connection = Connection(cell.ports[id])
    connection.send(request(b"HSET", b"large", b"field", b"v" * (mib * MIB)))
    return connection


def length(cell):
    return cell.client(cell.wait_ready()).hstrlen("large", "field")


class Bystander(threading.Thread):
    """Repeats a request, and notes the longest wait for a reply."""

    def __init__(self, port, *words):
        super().__init__(daemon=True)
        self._connection, self._words, self._ended = Connection(port), words, threading.Event()
        self.longest_s, self.errors = 0.0, []
        self.start()

    def run(self):
        with self._connection:
            while not self._ended.wait(0.01):
                begun = time.monotonic()
                try:
                    reply = self._connection.ask(*self._words)
                except OSError as error:
                    self.errors.append(error)
                    return
                self.errors += [reply] * reply.startswith(b"-")
                self.longest_s = max(self.longest_s, time.monotonic() - begun)

    def end(self):
        self._ended.set()
        self.join()
        assert self.errors == []
        return self.longest_s


def write_among_others(cell, mib):
    master = cell.master()
    epoch, (other, follower, *_) = cell.info(master)["epoch"], others(cell, master)
    reader, writer = Bystander(cell.ports[other], b"GET", b"k"), Bystander(cell.ports[other], b"INCR", b"n")
    with send(cell, follower, mib) as connection:
        assert connection.reply() == b":1"
    wait_until(lambda: all(cell.info(id)["used_memory_dataset"] > mib * MIB for id in cell.ids), "the value everywhere")
    print(f"\n{len(cell.ids)} replicas, {mib} MiB: reads wait {reader.end():.2f} s, writes {writer.end():.2f} s")
    cell.wait_equal()
    assert cell.info(master)["epoch"] == epoch and length(cell) == mib * MIB


@cells
@pytest.mark.parametrize("mib", [32, 100, 128])
def test_the_master_stays(tmp_path, replicas, mib):
    with slowed(tmp_path, replicas, mib) as (cell, line, _):
        write_among_others(cell, mib)
        assert line.passed < (replicas + 0.5) * mib * MIB  # once to the master, and once to each follower


# The reference master copies a value about twenty times in one step. Above the default limit, that can take longer
# than the election timeout.
@pytest.mark.parametrize("core, mib", [("cython", 32), pytest.param("python", 16, marks=pytest.mark.timed)])
def test_the_master_stays_for_five_timeouts(tmp_path, core, mib):
    limits = {"write_timeout_ms": 30_000}
    with slowed(tmp_path, 3, mib, 2 * mib * MIB * 1000 // (5 * TIMEOUT_MS), limits, core=core) as (cell, _, _):
        write_among_others(cell, mib)


@contextmanager
def in_the_middle(folder, replicas, mib, share):
    """Yield a cell, its master and its epoch, when that share of an entry has reached the followers."""
    rate = min(GIGABIT, (replicas - 1) * mib * MIB // 2)  # so that the test can't miss the moment
    with slowed(folder, replicas, mib, rate, lease={"election_timeout_ms": TIMEOUT_MS}) as (cell, line, _):
        master, before = cell.master(), line.passed
        epoch = cell.info(master)["epoch"]
        with send(cell, master, mib):
            wait_until(lambda: line.passed > before + share * (replicas - 1) * mib * MIB, "a part of the entry")
            yield cell, master, epoch


@cells
@sizes
@pytest.mark.parametrize("share", [0.5, 0.999])  # then each promise may carry the entry
def test_a_killed_master_costs_one_election(tmp_path, replicas, mib, share):
    with in_the_middle(tmp_path, replicas, mib, share) as (cell, master, first):
        restarted, witness, *_ = others(cell, master)
        cell.kill(master, restarted)
        if (epoch := cell.info(witness)["epoch"]) != first:
            pytest.skip(DEPOSED)
        cell.start(restarted)
        found = length(cell)
        assert found in (0, mib * MIB)
        cell.start(master)
        cell.wait_equal()
        assert length(cell) == found and cell.info(cell.master())["epoch"] == epoch + 1


@cells
@sizes
def test_a_stopped_master_is_replaced(tmp_path, replicas, mib):
    with in_the_middle(tmp_path, replicas, mib, 0.3) as (cell, master, _):
        if cell.master() != master:
            pytest.skip(DEPOSED)
        cell.pause(master)
        begun = time.monotonic()
        wait_until(lambda: any(cell.info(id)["role"] == "master" for id in others(cell, master)), "a successor")
        print(f"\n{replicas} replicas, {mib} MiB: a successor after {time.monotonic() - begun:.2f} s")
        cell.resume(master)
        cell.wait_equal()
        assert length(cell) in (0, mib * MIB)


@cells
@sizes
def test_catch_up_brings_the_entry_at_most_twice(tmp_path, replicas, mib):
    with slowed(tmp_path, replicas, mib) as (cell, line, disks):
        master = cell.master()
        late = others(cell, master)[0]
        cell.kill(late)
        with send(cell, master, mib) as connection:
            assert connection.reply() == b":1" and connection.ask(b"INCR", b"n") == b":1"
        cell.wait_equal()
        disks.strike(Fault(LOGS, Call.READ, delay_ms=400), *others(cell, late))
        before = line.passed
        cell.start(late)
        cell.wait_equal()
        assert mib * MIB < line.passed - before < 2.1 * mib * MIB


@pytest.mark.parametrize("core", CORES)
def test_a_write_that_the_disk_can_not_hold_is_refused(tmp_path, core):
    library, source = tmp_path / "small_disk.so", Path(__file__).with_name("small_disk.c")
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
    small = {"LD_PRELOAD": str(library), "FPL_SMALL_BYTES": str((64 + 100) * MIB)}  # with the first file
    env = {id: small | {"FPL_SMALL_DISK": str((tmp_path / "cell" / f"r{id}").resolve())} for id in (1, 2, 3)}
    with Cell(tmp_path / "cell", core=core, limits=limits_for(128), env=env) as cell:
        master = cell.wait_ready()
        assert cell.client(master).set("k", 1)
        with send(cell, master, 128) as connection:
            assert b"disk full, nothing was done" in connection.reply()
            assert connection.ask(b"DEL", b"k") == b":1" and connection.ask(b"SET", b"k", b"2") == b"+OK"


@pytest.mark.parametrize("core", CORES)
def test_a_file_that_lies_ahead_may_be_removed(tmp_path, core):
    with Cell(tmp_path, 1, core=core, limits=limits_for(100) | {"segment_bytes": 32 * MIB}) as cell:
        cell.wait_ready()
        wait_until((cell.data(1) / "log.00000008").exists, "files for two requests")
        (cell.data(1) / "log.00000002").unlink()
        with send(cell, 1, 100) as connection:
            assert connection.reply() == b":1"
        cell.kill(1)
        cell.start(1)
        assert length(cell) == 100 * MIB
