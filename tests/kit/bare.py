"""The service of a replica without a host, sockets or files, in the virtual time of a test."""

import secrets
import time
from dataclasses import dataclass
from functools import partial
from types import SimpleNamespace

import structlog

from fastpaxos_live.host.context import Context
from fastpaxos_live.host.limits import HostLimits
from fastpaxos_live.server.system import OsSystem
from fastpaxos_live.service.commands.introspection import fill_caches
from fastpaxos_live.service.service import Service


@dataclass(eq=False)
class Timer:
    at_us: int
    call: object

    def cancel(self):
        self.call = None


class Clock:
    """Implements `Runtime` for services. `now_us` returns the time of the test; `run` makes the calls that are due."""

    log = structlog.get_logger()

    def __init__(self, now_us):
        self.boot_us = now_us
        self.timers = []
        self._readings = 0

    def now(self):
        self._readings += 1  # so that each request takes some time
        return (self.boot_us() + self._readings / 1000) / 1e6

    def wall_ms(self):
        return time.time_ns() // 1_000_000

    def random_id(self):
        return secrets.randbits(64)

    def call_later(self, delay_s, call):
        self.timers.append(Timer(self.boot_us() + int(delay_s * 1e6), call))
        return self.timers[-1]

    def run(self):
        now_us = self.boot_us()
        due = [timer for timer in self.timers if timer.at_us <= now_us]
        self.timers = [timer for timer in self.timers if timer.at_us > now_us and timer.call]
        for timer in due:
            if timer.call:
                timer.call()


def _lacking(*_):
    raise AssertionError("this needs a real process")


def bare_service(replica, config, name, clock, **parts):
    """Return a service; `parts` replace those of its system."""
    meta = SimpleNamespace(cell_id=config.id, replica=name, generation=0)
    data_dir = SimpleNamespace(meta=meta)
    context = Context(clock, HostLimits(), replica, data_dir, None, (), lambda: None, _lacking)
    seats = {member.id: member.seat() for member in config.replicas}
    context.roster = SimpleNamespace(
        seats=seats, is_managed=False, known=None, generation=0, poll=lambda: None, subscribe=lambda call: None
    )
    context.roster.witnesses, context.roster.witness_ids = {}, frozenset()
    context.roster.name, context.roster.founders = "", {}
    host = SimpleNamespace(
        context=context,
        runtime=clock,
        limits=context.limits,
        data_dir=data_dir,
        roster=context.roster,
        tuning=None,
        faults=SimpleNamespace(known=0),
        health=SimpleNamespace(has_sentinels=False, awaited=list, assessment=None, peer_facts=None, lost_files=""),
    )
    usual = dict.fromkeys(("stop", "send_own", "send_to_cell", "send_dump"), _lacking)
    system = OsSystem(secret=None, certificates=None, profile=dict, watch_turns=lambda is_on: None, **usual | parts)
    fill_caches()
    return Service(host, config, system)


class Services(dict):
    """The services of a `tests.kit.cells.Cell`, by replica."""

    def __init__(self, cell, config):
        super().__init__()
        self.clock = Clock(lambda: cell.now)
        self.stops = []  # for each SHUTDOWN that has stopped a replica: whether it was hurried
        self._cell = cell
        self._config = config
        self._conns = 0
        for id in cell.replicas:
            self.add(id)

    def add(self, id):
        """Give a replica that has just been made its service."""
        parts = {"send_own": partial(self._send_own, id), "stop": self.stops.append}
        self[id] = bare_service(self._cell[id], self._config, f"r{id}", self.clock, **parts)

    def open(self, id):
        """Open a connection to that replica; return its number."""
        self._conns += 1
        self._cell[id].open_client(self._conns)
        self[id].on_open(self._conns, f"127.0.0.1:{50000 + self._conns % 10_000}")
        return self._conns

    def close(self, id, conn):
        self._cell[id].close_client(conn)
        self[id].on_close(conn)

    def step(self):
        """Do what an event loop does after the turns of the replicas."""
        for service in self.values():
            service.on_turn()
        self.clock.run()

    def answer(self, id):
        """Answer the requests that a replica has handed up; return whether there were any."""
        calls = self._cell[id].drain_calls()
        for conn, args in calls:
            if (reply := self[id].handle(conn, args)) is not None:
                self._cell[id].answer(conn, *reply)
        return bool(calls)

    def _send_own(self, id, login, data, then):
        replica = self._cell[id]
        conn = self.open(id)
        self[id].own_newest(login)
        replica.feed_client(conn, data)

        def poll():
            if (reply := replica.drain_client(conn)) or replica.is_closing(conn):
                self.close(id, conn)
                then(reply)
            else:
                self.clock.call_later(0, poll)

        self.clock.call_later(0, poll)
