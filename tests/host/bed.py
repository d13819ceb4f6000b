"""The simulator's runtime without a cell, for tests of single parts of a host."""

from heapq import heappop, heappush
from itertools import count
from random import Random
from types import SimpleNamespace

from fastpaxos_live.host.context import Context
from fastpaxos_live.host.limits import HostLimits
from fastpaxos_live.sim.cell.runtime import VirtualRuntime

WALL_MS = 1_700_000_000_000
COMPLETE_S = 100


class Bed:
    """Virtual time, and a context with this replica, directory and limits."""

    plan = SimpleNamespace(disk_us=(0, 1000), snapshot_step_us=100)
    disk_hangs_until = paused_until = stalled_until = 0

    def __init__(self, replica, data_dir, storage=None, **limits):
        self.now, self.disk, self.logged, self.verdicts = 0, data_dir.directory, [], []
        self._events, self._order = [], count()
        self.runtime = VirtualRuntime(self, self, Random(1), self.logged.append)
        self.context = Context(
            self.runtime, HostLimits(**limits), replica, data_dir, storage, (1, 2), lambda: None, self.verdicts.append)
        self.context.roster = SimpleNamespace(witness_ids=frozenset())

    def at(self, time, call, *arguments):
        heappush(self._events, (max(time, self.now), next(self._order), call, arguments))

    def boot_us(self):
        return self.now

    def wall_ms(self):
        return WALL_MS + self.now // 1000

    def observe_host(self):
        pass

    def advance(self, seconds, until=lambda: False, each_turn=lambda: None):
        """Let time pass; `each_turn` is called after each event at which the loop is free for the replica."""
        end = self.now + int(seconds * 1e6)
        while self._events and self._events[0][0] <= end:
            self.now, _, call, arguments = heappop(self._events)
            if self.now >= self.runtime.busy_until:
                each_turn()
            call(*arguments)
            if until():
                return
        self.now = end

    def complete(self, work, *arguments):
        """Run a coroutine function to its end."""
        ended = self.context.spawn(work, *arguments).ended
        self.advance(COMPLETE_S, lambda: ended.is_set)
        assert ended.is_set
