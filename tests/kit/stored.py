"""A hand-driven cell of programs with their state on disk: the production host on the simulator's disks and time."""

import pickle
from collections import Counter
from contextlib import contextmanager
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import count
from random import Random
from types import SimpleNamespace

from tests.kit.hand import BEAT_US, CELL_ID, LEASE_US, Cell, config
from tests.kit.logs import ByHand, Logs

from fastpaxos_live.cores import load_core
from fastpaxos_live.disk.datadir import Identity
from fastpaxos_live.disk.progress import embedded_name
from fastpaxos_live.disk.tools.recover import recover_cell
from fastpaxos_live.disk.tools.survey import survey
from fastpaxos_live.embed import WrongState
from fastpaxos_live.embed.driven import Driven
from fastpaxos_live.embed.program import FOREVER, Callbacks, Program
from fastpaxos_live.embed.session import Session
from fastpaxos_live.embed.snapshots import Reports
from fastpaxos_live.host.exits import Installed
from fastpaxos_live.host.host import Host
from fastpaxos_live.host.limits import HostLimits
from fastpaxos_live.peers.seats import Seat
from fastpaxos_live.sim.cell.disk import Died, Disk
from fastpaxos_live.sim.cell.runtime import VirtualRuntime

STEP_US = 5000
SEGMENT_BYTES = 16 << 10
LIMITS = HostLimits(
    snapshot_check_s=0.2, poll_s=0.01, part_bytes=4 << 10, transfer_check_s=0.05, answer_s=0.2, pin_s=1.0,
    full_retry_s=0.5, scrub_bytes_per_s=0, files_check_s=0, crash_wait_s=1.0, hand_over_poll_s=0.005,
)  # fmt: skip


@dataclass(frozen=True)
class State:
    """The files of a program: all values with their numbers, and the position."""

    values: tuple = ()
    position: bytes = b""


class Machine:
    """A disk, the files of a program that syncs them only when it is asked to, and the process that uses both."""

    def __init__(self, cell, me):
        self.cell, self.me = cell, me
        self.disk = Disk(f"m{me}")
        self.state = self.durable = State()
        self.boots, self.is_new, self.runtime, self.program = 0, True, None, None
        self.steps_left, self.loses_power, self.steps = None, False, []  # until it dies
        self.pace = 1.0  # the chance that the program does a step in a turn
        self.error, self.fails_saving = None, False
        self.paused_until = self.stalled_until = self.disk_hangs_until = 0

    # --- what the simulator's runtime needs of a process
    def boot_us(self):
        return self.cell.now_us

    def wall_ms(self):
        return self.cell.wall_ms(self.me)

    def boot_id(self):
        return str(self.boots)

    def observe_host(self):
        pass

    def fail(self, error):
        self.cell.kill(self.me, self.loses_power)

    # --- the program
    def trouble(self, step):
        if self.steps_left is None:
            return None
        self.steps.append(step)
        self.steps_left -= 1
        return Died() if self.steps_left < 0 else None

    def step(self, name):
        self.cell.counts[name] += 1
        if error := self.trouble(name):
            raise error

    def on_batch(self, batch):
        self.step("batch")
        before = len(self.state.values)
        self.state = State((*self.state.values, *batch), self.program.position())
        self.cell.check(self.state.values)
        self.step("committed")
        return range(before, before + len(batch))

    def on_sync(self):
        self.step("sync")
        self.durable = self.state
        self.step("synced")
        return self.state.position

    def on_save(self):
        self.step("save")
        data = pickle.dumps(self.state.values)
        yield b""
        if self.fails_saving:
            raise OSError("no space")
        yield from (data[at : at + 1000] for at in range(0, len(data), 1000))

    def on_snapshot(self, number, data):
        self.step("load")
        self.state = State(pickle.load(data), self.program.position())
        self.cell.check(self.state.values)
        self.step("loaded")

    def work(self):
        while self.program.is_ready() and self.cell.random.random() < self.pace:
            self.program.step(FOREVER)
            if (self.steps_left or 0) < 0:  # the member outlasts an exception of `on_save`
                raise Died

    def begin(self):
        callbacks = Callbacks(None, self.on_batch, self.on_snapshot, self.on_sync, self.on_save)
        self.program, self.error, self.disk.trouble = Program(CELL_ID, callbacks, lambda: None), None, self.trouble
        self.session = Session(
            CELL_ID, self.cell.random.getrandbits(48), self.program, wake=lambda: None, on_reign=lambda _: None,
            check=lambda: None,
        )  # fmt: skip
        self.session.open()

    def start_host(self):
        cell, me = self.cell, self.me

        def make(own):
            self.session.restart(load_core(cell.core).LogMember(config(me, len(cell.ids), **cell.more) | own), me)
            return ByHand(self.session, self.work)

        self.runtime = VirtualRuntime(cell, self, cell.random, lambda event: cell.counts.update([event]))
        self.host = Host(
            self.runtime, LIMITS, self.disk, Identity(CELL_ID, embedded_name(CELL_ID), me, f"m{me}"), new=self.is_new,
            replicas=len(cell.ids), fsync="always", segment_bytes=SEGMENT_BYTES,
            seats=[Seat(id, f"m{id}") for id in cell.ids],
        )  # fmt: skip
        self.is_new = False
        self.storage, driven, *_ = self.host.recover(make, Driven.load, beat_us=BEAT_US, touch=int, on_end=id)
        if not driven.commit_to_position():
            self.end_host()
            return self.start_host()
        application, self.standings = driven.attach(self.host, Reports())
        self.host.start(application, LEASE_US)
        return driven

    def end_host(self):
        if self.runtime is not None:
            self.runtime.is_dead = True
        self.disk.release()

    def turn(self, driven):
        data_dir, storage = self.host.data_dir, self.storage
        driven.turn(self.boot_us(), self.wall_ms())
        self.host.roster.poll()
        self.host.on_parts(driven.drain_parts())
        if level := driven.level_wanted():
            data_dir.record_level(level)
            driven.level_stored(level)
        if span := driven.lease_duration_wanted():
            data_dir.record_lease(span)
            driven.lease_duration_stored(span)
        if self.me not in self.cell.held and (group := driven.drain_disk()) is not None:
            while storage.end < group.position + len(group.data):
                storage.prepare(storage.files)
            storage.write(group.position, group.data)
            storage.sync()
            driven.durable(group.position + len(group.data))
        for position, length in driven.drain_reads():
            assert not driven.read_done(
                position, b"" if position < data_dir.meta.begins.position else storage.read(position, length)
            )


class Stored(Cell):
    """Its `history` is the longest state of any program so far. Each other state must be a beginning of that."""

    def __init__(self, core, seed, replicas=3):
        super().__init__(core, replicas, window=32)
        self.random, self.counts, self.history = Random(seed), Counter(), ()
        self.machines = {me: Machine(self, me) for me in self.ids}
        self.plan = SimpleNamespace(disk_us=(0, 2000), snapshot_step_us=0)
        self.names, self.results, self._timers, self._order = count(), {}, [], count()

    @property
    def now(self):
        return self.now_us

    settle = Logs.settle

    def at(self, when, call, *args):
        heappush(self._timers, (when, next(self._order), call, args))

    def check(self, values):
        shorter, self.history = sorted((self.history, values), key=len)
        assert self.history[: len(shorter)] == shorter

    @contextmanager
    def process_of(self, me):
        try:
            yield (machine := self.machines[me])
        except Died:
            self.kill(me, machine.loses_power)
        except WrongState as error:
            self.kill(me)
            machine.error = error

    def boot(self, me, *, goes_on=False):
        with self.process_of(me) as machine:
            if not goes_on:
                machine.begin()
            self.replicas[me] = machine.start_host()
            for other in self.replicas.keys() - {me}:
                for one, peer in (me, other), (other, me):
                    self.replicas[one].meet_peer(peer, self.meta(peer).disk_id, self.replicas[peer].highest() > 0)
                    self.replicas[one].meet_level(peer, self.replicas[peer].levels().supported)
                    for channel in 0, 1:
                        self.replicas[one].open_peer(peer, channel)

    def meta(self, me):
        return self.machines[me].host.data_dir.meta

    def kill(self, me, loses_power=False):
        machine = self.machines[me]
        if me in self.replicas:
            self.stop(me)
        machine.end_host()
        machine.steps_left = None
        if loses_power:
            machine.disk.power_cut(self.random)
            machine.state = machine.durable = self.random.choice((machine.state, machine.durable))
            machine.boots += 1

    def wipe(self, me, *, state=True):
        self.kill(me)
        machine = self.machines[me]
        machine.disk = Disk(f"m{me}")
        if state:
            self.restore(me, State())

    def restore(self, me, state):
        self.kill(me)
        self.machines[me].state = self.machines[me].durable = state

    def survey(self, me):
        self.kill(me)
        return survey(self.machines[me].disk, None)

    def recover(self, me):
        """Go on from this member's log. Its files must have all of that, as the history has from now on."""
        machine = self.machines[me]
        recover_cell(machine.disk, self.survey(me), [], machine.wall_ms() / 1000, 5, machine.boot_id())
        self.history, self.results = machine.state.values, {}

    def step(self, us=STEP_US):
        end = self.now_us + us
        while self._timers and self._timers[0][0] <= end:
            when, _, call, args = heappop(self._timers)
            self.now_us = max(self.now_us, when)
            call(*args)
        self.now_us = end
        for me, driven in [*self.replicas.items()]:
            with self.process_of(me) as machine:
                if isinstance(machine.host.verdict, Installed):
                    self.stop(me)
                    machine.end_host()
                    self.boot(me, goes_on=True)
                else:
                    assert machine.host.verdict is None
                    machine.turn(driven)
        for me in [*self.replicas]:
            self.carry(me)
        self.wire.clear()

    def write(self, me, values=1):
        for _ in range(values):
            value = b"%d %d" % (me, next(self.names)) + bytes(self.random.randrange(200))
            self.results[value] = self.machines[me].session.values.add(value, True)

    def fill(self, me, entries):
        for _ in range(entries):
            self.write(me, 5)
            self.until([*self.results.values()][-1].done)

    def agree(self):
        """Wait until all programs have all values; check that each has taken effect once, in order."""
        barriers = [self.machines[me].session.waiting_barriers.add(b"") for me in self.replicas]
        self.until(lambda: all(one.done() for one in barriers), 30_000_000)
        self.until(lambda: all(self.machines[me].state.values == self.history for me in self.replicas))
        numbers, values = zip(*self.history, strict=True)
        assert [*numbers] == sorted({*numbers}) and len({*values}) == len(values)
        for value, result in self.results.items():
            if result.done() and result.exception() is None:
                assert values[result.result()] == value
