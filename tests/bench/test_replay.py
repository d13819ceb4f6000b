"""Real programs are captured on a real Redis, and replayed on a fresh one and on a cell.

INFO of the servers is the judge. Round trips are counted by a relay in front of the cell.
"""

import json
import os
import selectors
import socket
import subprocess
import sys
import threading
import time
from collections import Counter
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path

import pytest
from bench.capture import text
from bench.load import workload_file
from bench.load.driver import Driver, Server
from bench.systems import routes
from bench.systems.contestants import redis_server
from tests.kit import ROOT
from tests.kit.programs import require_tool
from tests.queues.test_queues import installed

from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, connect, wait_until
from fastpaxos_live.text import Address

APPS = Path(__file__).parent / "apps"
MARK = "zqsecret"
SECONDS = 5
PROGRAMS = ("pages", "sessions", "limiter", "bullmq", "rq", "stream", "scores", "counters", "window", "chat")
NOT_WITH_CLIENT = ("limiter", "bullmq", "scores")  # they make their own connections
ON_CELLS = {"round_trips", "entry_operations"}
NOISE = {"added_keys": 8, "added_bytes": 20_000}  # in a second; a smaller difference in growth is none

pytestmark = [pytest.mark.long, pytest.mark.timed]


def command_of(name, port, *more):
    """Return the command line of a program, and its variables."""
    if name in ("limiter", "bullmq"):
        words = ["limiter.cjs", port, *(more or [300])] if name == "limiter" else ["jobs.cjs", port]
        return [require_tool("node"), *map(str, words)], {"NODE_PATH": str(installed("bullmq") / "node_modules")}
    if name == "scores":
        return [sys.executable, "scores.py", *map(str, (port, *(more or [1800])))], {}
    variables = {"PYTHONPATH": str(installed("rq"))} if name == "rq" else {}
    return [sys.executable, "steady.py", name, str(port), *more], variables


@contextmanager
def running(name, port, *more):
    command, variables = command_of(name, port, *more)
    with subprocess.Popen(command, cwd=APPS, env=os.environ | variables, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout.readline() == "ready\n"
            yield
        finally:
            process.kill()


@contextmanager
def fresh_redis(directory):
    with redis_server(directory, "--appendonly", "no", program=require_tool("redis-server")) as port:
        yield port


def bench(*words):
    done = subprocess.run([sys.executable, "-m", "bench", *map(str, words)], cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0 and MARK not in done.stdout + done.stderr, done.stderr
    return done.stdout


def counted(port, work):
    """Return the server's figures for a second of that work."""
    with connect(port) as client:
        first, keys, began = client.info(), client.dbsize(), time.monotonic()
        work()
        second, keys, seconds = client.info(), client.dbsize() - keys, time.monotonic() - began
        own = len(str(first))  # about the reply to INFO
    added = {name: second[name] - value for name, value in first.items() if isinstance(value, int)}
    lookups = added["keyspace_hits"] + added["keyspace_misses"]
    return {
        "commands": added["total_commands_processed"] / seconds,
        "bytes_in": added["total_net_input_bytes"] / seconds,
        "bytes_out": (added["total_net_output_bytes"] - own) / seconds,
        "hit_rate": added["keyspace_hits"] / lookups if lookups else 1.0,
        "added_keys": keys / seconds,
        "added_bytes": (added["used_memory"] - added["mem_clients_normal"]) / seconds,
    }


class Relay(threading.Thread):
    """Passes bytes between clients and a server. A round trip begins when a client sends after it has got a reply."""

    def __init__(self, port):
        super().__init__(daemon=True)
        self.trips, self._server_port, self._is_closed = 0, port, False
        self._listener, self._selector = socket.create_server((HOST, 0)), selectors.DefaultSelector()
        self.port = self._listener.getsockname()[1]
        self._waiting = set()  # clients that have had no reply since they sent
        self._selector.register(self._listener, selectors.EVENT_READ, self._accept)
        self.start()

    def run(self):
        while not self._is_closed:
            for key, _ in self._selector.select(0.1):
                with suppress(OSError):
                    key.data()

    def _accept(self):
        client, server = self._listener.accept()[0], socket.create_connection((HOST, self._server_port))
        for source, target in (client, server), (server, client):
            source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._selector.register(source, selectors.EVENT_READ, partial(self._pass, source, target, source is client))

    def _pass(self, source, target, is_request):
        data = b""
        with suppress(OSError):
            data = source.recv(1 << 20)
        if not data:
            self._selector.unregister(source)
            return source.close()
        if is_request:
            self.trips += source not in self._waiting
            self._waiting.add(source)
        else:
            self._waiting.discard(target)
        return target.sendall(data)

    def close(self):
        self._is_closed = True
        self.join()
        for key in self._selector.get_map().values():
            key.fileobj.close()
        self._selector.close()


@contextmanager
def relayed_cell(directory):
    """Yield the port of a fresh cell, and a function that returns its figures for some work."""

    def count(work):
        first, trips = client.info(), relay.trips
        work()
        second, trips = client.info(), relay.trips - trips
        names = "total_commands_processed", "operations_applied", "instance_applied"
        commands, operations, entries = (second[name] - first[name] for name in names)
        return {"round_trips": trips / commands, "entry_operations": operations / entries}

    # The operations in an entry depend on the time of a sync, which a shared disk would vary from run to run.
    with Cell(directory, lease=LONG_LEASE, fsync="never") as cell, closing(Relay(cell.ports[cell.master()])) as relay:
        client = cell.client(cell.master())
        yield relay.port, count


def figures_on_cells(name, workload, directory):
    """Return the figures of a program on a cell, and those of its replay on another."""
    with relayed_cell(directory / "cell") as (port, count), running(name, port):
        count(lambda: time.sleep(2))
        real = count(lambda: time.sleep(SECONDS))
    with relayed_cell(directory / "other") as (port, count), closing(Driver([Server(Address(HOST, port))])) as driver:
        driver.prepare(workload)
        driver.measure(workload, 1)
        return real, count(lambda: driver.measure(workload, SECONDS).flawless(name))


def is_alike(figure, of_real, of_replay, factor=1.5, gap=0.15):
    real, replay = of_real[figure], of_replay[figure]
    noise = NOISE.get(figure, 0) + of_real["bytes_in"] / 10 * (figure == "added_bytes")  # large keys expire by chance
    if figure == "hit_rate":
        return abs(real - replay) <= gap
    return abs(real - replay) <= noise or (real * replay > 0 and 1 / factor <= replay / real <= factor)


def figures_of(name, directory):
    """Return the figures of a program, those of its replay, and the result of `load`."""
    file = directory / f"{name}.toml"
    with fresh_redis(directory / "real") as port, running(name, port):
        counted(port, lambda: time.sleep(4))  # until the first pages have expired
        real = counted(port, lambda: time.sleep(SECONDS))
        captured = counted(port, lambda: bench("capture", f"{HOST}:{port}", "--seconds", SECONDS, "--out", file))
    # MONITOR adds to the traffic, but not to the growth, which varies by chance from one period to the next.
    real |= {figure: captured[figure] for figure in NOISE}
    assert MARK not in file.read_text()
    workload = workload_file.read(str(file))
    with fresh_redis(directory / "replay") as port, closing(Driver([Server(Address(HOST, port))])) as driver:
        driver.prepare(workload)
        driver.measure(workload, 1)
        replay = counted(port, lambda: driver.measure(workload, SECONDS).flawless(name))
    with fresh_redis(directory / "load") as port:
        said = bench("load", f"{HOST}:{port}", "--workload", file, "--seconds", SECONDS, "--out", directory)
    on_cells = figures_on_cells(name, workload, directory)
    return real | on_cells[0], replay | on_cells[1], json.loads((directory / "load.json").read_text()), said


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_replay_has_the_figures_of_its_program_or_says_that_it_has_not(name, tmp_path):
    real, replay, result, said = figures_of(name, tmp_path)
    print(name, *(f"{figure} {real[figure]:.6g} {replay[figure]:.6g}" for figure in real), said, sep="\n")
    unlike = {figure for figure in real if not is_alike(figure, real, replay)}
    if name == "pages" and "entry_operations" in unlike:  # its pages expire, and those of the replay don't
        assert "with fewer operations in each" in said and real["entry_operations"] < replay["entry_operations"]
        unlike.remove("entry_operations")
    assert not unlike & ON_CELLS
    assert name == "rq" or not unlike, "RQ's many small keys are at the edge of what a replay can model"
    # The three runs have their own chance, so only a clear difference must be named.
    named = {row["figure"] for row in result["likeness"] if row["replay_is"]}
    assert {one for one in unlike - {"commands"} if not is_alike(one, real, replay, 2, 0.2)} <= named
    assert ("Uncertain" in said) == bool(named)


def shares_of(name, way, directory):
    """Return the shares of the commands on data in a capture at a cell, which a program reaches in that way."""
    with Cell(directory, 1, lease=LONG_LEASE, fsync="never") as cell, ExitStack() as stack:
        port = own = cell.ports[cell.master()]
        if way == "proxy":
            port = stack.enter_context(routes.proxy(directory, None, [own]))
        with running(name, port, *["Client"] * (way == "Client")):
            if name == "pages":  # its share of writes falls until the first pages expire
                wait_until(lambda: cell.info(1)["expired_keys"] > 50, "pages to expire")
            out = directory / "capture.toml"
            found = json.loads(bench("capture", f"{HOST}:{own}", "--seconds", 2 * SECONDS, "--out", out, "--json"))
    assert MARK not in out.read_text() and not text.lack(found), found
    return Counter({command: share / sum(found["modelled"].values()) for command, share in found["modelled"].items()})


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_capture_has_the_same_commands_on_each_way_into_a_cell(name, tmp_path):
    direct = shares_of(name, "direct", tmp_path / "direct")
    for way in "proxy", *["Client"] * (name not in NOT_WITH_CLIENT):
        shares = shares_of(name, way, tmp_path / way)
        gap = max(abs(shares[command] - direct[command]) for command in shares | direct)
        print(f"{name}, {way}: the shares differ by at most {100 * gap:.1f} points")
        assert gap <= 0.05, (way, shares, direct)
