"""A machine with its replica: how a process starts, stops and dies, and what it does in a turn.

Like the real edge it feeds all input, ends the turn, and drains. Its parts have the rest: the clocks (`clock.py`),
when a turn begins (`turns.py`), the connections (`peer_side.py`, `client_side.py`), the disk's writes (`writer.py`),
and its place among the members (`place.py`).
"""

from collections import Counter
from collections.abc import Callable
from copy import deepcopy
from functools import partial
from random import Random
from typing import Any, Protocol

from ...disk.compaction import Beginning
from ...disk.datadir import DataDir, Identity, LevelTooHigh, NoSpaceToStart, open_data_dir
from ...disk.names import LOCK, META
from ...disk.recovery import Recovery
from ...disk.segments import file_name, file_number
from ...disk.snapshots import load_snapshot
from ...disk.startup import REFUSALS, Started, start_up
from ...disk.storage import log_damaged
from ...host.drain import Drain
from ...host.exits import Fatal, Installed, LevelUnsupported, Removed
from ...host.host import Host
from ...host.runtime import Task
from ...host.saving import Saving
from ...interfaces import Config
from ...peers.seats import Seat
from ...service.service import Service
from ...spec.formats import HEADER_BYTES
from ...spec.limits import APPLY_WORK_MAX, FETCH_BYTES
from ..checks import trace as t
from ..checks.invariants import Violation
from ..checks.log_mark import check_mark
from ..checks.witness import check_handed_out, check_kept
from .client_side import ClientSide
from .clock import Clock
from .disk import Died, Disk
from .effort import Effort
from .long_steps import LongSteps
from .machine import Machine, founder_seat
from .memory import Memory
from .outbound import Cell
from .peer_side import PeerSide
from .place import Place
from .plan import draw_settings
from .program import Program
from .replay import Replay
from .runtime import VirtualRuntime, small_limits
from .system import SimulatedSystem, config_of
from .tokens import Watcher
from .turns import Turns
from .writer import Writer

REMOVALS = "lost_file", "emptied_file", "emptied_dir"  # faults after which a cure leaves a sound disk
STOP_POLL_US = 1000  # between two checks whether a replica that stops has finished its write


class Nodes(Cell, Protocol):
    """A run with its nodes."""

    nodes: list[Node]  # by number, from 1


class Node:
    """Machine number `id` of the world, with a replica that runs or not."""

    # CPython is slow to find the attributes and methods of an object with more than 30 attributes in its dictionary.
    __slots__ = (
        "__dict__", "_client_side", "clock", "_first_index", "_installed_at", "last_promised", "_paused_at",
        "peer_side", "place", "_received", "turns", "watcher", "boots", "damage", "data_dir", "disk",
        "disk_hangs_until", "disk_hung_at", "disk_slow_until", "down_for_good", "drain", "dying", "effort", "events",
        "founders", "halted", "held_up_us", "host", "id", "is_installed", "is_witness", "kernel", "links", "long_steps",
        "machine", "memory", "non_voting", "note", "notes", "offline", "paused_until", "peers", "program", "refused",
        "replica", "replica_id", "runtime", "saving", "served_at", "service", "serving", "settings", "slow",
        "stalled_until", "started", "starts", "storage", "sure", "system", "when_ended", "world", "writer",
    )  # fmt: skip

    # Of the newest process.
    host: Host
    runtime: VirtualRuntime
    saving: Saving
    service: Service
    system: SimulatedSystem
    founders: int  # `Config.replicas`

    def __init__(self, world: Nodes, id: int, machine: Machine | None = None) -> None:
        """Without a `machine` there is only the place for one."""
        like = (id - 1) % world.plan.replicas  # a later machine has the conditions of a founder
        self.world = world
        self.id = self.replica_id = id  # they differ once another machine has got its id
        self.machine = machine or Machine(Seat(id, ""))
        self.is_installed = machine is not None
        self._installed_at = world.now  # so that it draws other random ids than an earlier machine in its place
        self.replica: Any = None  # a Replica while it runs
        self.boots = 0  # process runs so far: events of an earlier process are void
        self.starts = 0  # process runs so far that its disk knows of
        self.kernel = 0  # starts of the machine so far
        self.disk = Disk(f"disk{id}", world.plan.block_bytes, world.plan.disk_bytes, allocates=id != 2)
        self.disk_slow_until = 0
        self.disk_hung_at = self.disk_hangs_until = 0  # no operation ends between these times
        self.started = 0  # by this replica's clock: when this process began
        self.storage: Any = None  # a Storage while it runs
        self.data_dir: Any = None  # the newest process's DataDir
        self.notes: Any = None  # the newest process's Notes
        self.damage = ""  # the fault that damaged its disk: it must not start any more
        self.sure = True  # False: it may start in spite of that damage
        self.refused = False  # it refused to start
        self.is_witness = False  # its newest process is one
        self.non_voting = False  # it was non-voting when it was seen last
        self.clock = Clock(world, world.plan.drift_ppm[like], world.plan.wall_offset_ms[like])
        self.settings = world.plan.settings(like + 1)
        self.paused_until = self._paused_at = 0
        self.held_up_us = 0  # the longest pause or stall so far
        self.stalled_until = 0
        self.dying: tuple[int, Callable[[Node], None]] | None = None  # outputs until it dies, and the call that follows
        self.serving = False
        self.slow = world.plan.slow[like] if world.plan.slow else 1
        self.served_at = -1  # time of the last turn in which it served
        self.note = world.trace.event
        self.down_for_good = False
        self.offline = False  # an operator keeps it from starting
        self.events: Counter[str] = Counter()  # of its hosts' logs, by text
        self.place = Place(world, self)
        self.turns = Turns(world, self, self.clock)
        self.writer = Writer(world, self)
        self.memory = Memory(world, self)
        self.program = Program(world, self)
        self.watcher = Watcher(world, self)
        self.last_promised = 0  # the replica that had its promise at the end of its last drain
        self._reset()

    def _reset(self) -> None:
        self.turns.reset()
        self.peer_side = PeerSide(self.world, self)
        self._client_side = ClientSide(self.world, self, self.peer_side.outbound)
        self.peers, self.links = self.peer_side.open, self._client_side.links  # the same dictionaries, for reading
        self.drain: Drain | None = None  # it stops, and accepts no connections
        self.halted = False  # it takes no more turns, since its process is about to end
        self.when_ended: list[Callable[[], None]] = []
        self.effort = Effort(self.id, self.world.plan.work_max, self.world.plan.scripts > 0)
        self.long_steps = LongSteps(self.world, self)

    # --- time
    def boot_us(self) -> int:
        """Return the time of this replica's clock (us)."""
        return self.clock.boot_us()

    def wall_ms(self) -> int:
        """Return the time of this replica's wall clock (ms)."""
        return self.clock.wall_ms()

    def set_drift(self, ppm: int) -> None:
        """Set the rate error of this replica's clock from now on; the clock does not jump."""
        world, clock = self.world, self.clock
        view = world.check.views[self.id]
        lease_end = clock.reading_at(view.serving_until)
        clock.set_drift(ppm)
        world.drift_ppm_max = max(world.drift_ppm_max, abs(ppm))
        if view.serving_until:
            view.serving_until = clock.true_us(lease_end)
        if self.turns.wake_at:
            world.at(world.now, self.turns.wake, self.boots)  # its timers may be due sooner

    def pause(self, time: int) -> None:
        """Let it take no turn for that time (us)."""
        now = self.world.now
        self._paused_at = now if now >= self.paused_until else self._paused_at
        self.paused_until = max(self.paused_until, now + time)
        self.held_up_us = max(self.held_up_us, self.paused_until - self._paused_at)

    def resume(self) -> None:
        """End a pause."""
        if self.world.now < self.paused_until:
            self.paused_until = self.world.now
            self.turns.resume()

    def stall_for(self, time: int) -> None:
        self.stalled_until, self.held_up_us = self.world.now + time, max(self.held_up_us, time)

    # --- life cycle
    def format(self) -> None:
        """Make its directory that of a new replica."""
        self._open_data_dir(self.disk, self.world.plan.replicas, new=True).close()

    def _open_data_dir(self, disk: Disk, replicas: int, *, new: bool = False) -> DataDir:
        world = self.world
        plan = world.plan
        return open_data_dir(
            disk, self.identity, new=new, replicas=replicas, fsync=plan.fsync,
            disk_id=world.cell_id ^ self.id ^ self.boots << 8, segment_bytes=plan.segment_bytes,
        )  # fmt: skip

    @property
    def identity(self) -> Identity:
        """The owner of its directory."""
        return Identity(self.world.cell_id, "sim", self.replica_id, self.name)

    @property
    def name(self) -> str:
        """The name of its replica."""
        return self.machine.seat.name

    @property
    def may_be_witness(self) -> bool:
        """Whether the founders' configuration has it as a witness."""
        return self.name in self._witnesses()

    def _witnesses(self) -> list[str]:
        return [founder_seat(id).name for id in self.world.plan.witnesses]

    def is_member(self) -> bool:
        """Return whether it is a voter or a learner, by the chosen entries."""
        return self.world.members.has(self)

    @property
    def log_bytes(self) -> int:
        """The length of its log from the first index on."""
        return int(self.writer.durable - self.data_dir.meta.begins.position)

    def boot_id(self) -> str:
        """Return the boot id of its kernel."""
        return f"kernel {self.kernel}"

    def start(self) -> None:
        """Start the process: recovery from the disk, then one lease without promises."""
        if self.replica is not None or self.refused or self.down_for_good or self.offline or self.program.is_outdated:
            return
        world = self.world
        if not self.is_installed or self.place.is_dismissed and not self.is_member() or not self.place.is_set_up():
            return
        if world.now < self.disk_hangs_until:
            world.at(self.disk_hangs_until, self.start)
            return
        self.boots += 1
        self._change_settings()
        self.program.begin()
        found = self._recover()
        if found is None:
            self.runtime.is_dead = True
            self.disk.release()
            world.check.ended(self.id)
            return
        if found.tail != "clean":
            world.count("tail_" + found.tail)
        boot = self.started = self.boot_us()
        world.trace.event(world.now, self.id, t.START, found.position, boot)
        self.place.follow_roster()
        world.check.views[self.id].quiet_until = boot + self.data_dir.meta.lease_us
        self._look(boot)
        world.check.begun(self.id)
        world.network.start(self.id)
        self.turns.schedule_now()

    def calls(self, other: int) -> int:
        """Return the id under which it dials the address of another machine, or 0."""
        address, roster = self.world.nodes[other].place.address.peer, self.host.roster
        return next((id for id in roster.calls() if address in roster.addresses(id)), 0)

    @property
    def lease_us(self) -> int:
        """The lease that this replica grants."""
        return self.world.plan.lease_us * self.settings.lease_percent // 100

    @property
    def lease_master_us(self) -> int:
        """The lease that this replica relies on as master."""
        return self.world.plan.lease_master_us * self.settings.lease_percent // 100

    def is_of_this_run(self, sent: int) -> bool:
        """Return whether it runs, and its current process had begun at the time `sent` of its clock."""
        return self.replica is not None and self.started <= sent <= self.boot_us()

    def relies_us(self, sent: int) -> int:
        """Return how long (true us) it may still rely on an answer to a frame sent at `sent` by its clock."""
        if self.world.plan.quorum_reads or not self.is_of_this_run(sent):
            return 0
        return self.clock.true_us(sent + self.lease_master_us) - self.world.now

    def _change_settings(self) -> None:
        plan = self.world.plan
        if self.may_be_witness:
            self.is_witness = Random(f"{self.world.seed} witness {self.id} {self.boots}").random() >= plan.turns
        if plan.changes and self.starts:
            random = Random(f"{self.world.seed} settings {self.id} {self.boots}")
            if random.random() < plan.changes:
                self.settings = draw_settings(random, plan.lease_us)

    def _configured(self) -> list[Seat]:
        # Admin addresses are edited while a machine is off. So masters differ about them until all have the new ones.
        seats = [founder_seat(id, admin=self.kernel % 2) for id in range(1, self.world.plan.replicas + 1)]
        return [self.machine.seat if seat.name == self.name and self.machine.has_joined else seat for seat in seats]

    def _start_host(self) -> Started[Replay]:
        world, plan = self.world, self.world.plan
        random = Random(f"{world.seed} host {self.replica_id + self._installed_at} {self.boots}")
        runtime = self.runtime = VirtualRuntime(world, self, random, self._on_host_event)
        host = self.host = Host(
            runtime, small_limits(plan, self._fetch_bytes()), self.disk, self.identity, new=self.program.starts_as_new,
            replicas=plan.replicas, fsync=plan.fsync, segment_bytes=plan.segment_bytes,
            level_max=self.program.supported, seats=self._configured(), known=self.place.told,
            witnesses=[name for name in self._witnesses() if name != self.name or self.is_witness])
        self.data_dir = host.data_dir
        started = host.recover(
            self._new_replica, load_snapshot, beat_us=plan.beat_us * self.settings.lease_percent // 100,
            touch=lambda: None if runtime.is_dead else self.has_room(), on_end=self._on_verdict)
        if started.snapshot:
            world.count("snapshot_loaded")
        if started.unused:
            world.count("snapshot_unused")
        world.check.views[self.id].disk_id = host.data_dir.meta.disk_id
        if self.starts and not host.data_dir.meta.boots:
            self._on_rebuild()
        self.notes = host.notes
        self._first_index: Beginning = host.data_dir.meta.begins  # as the checks know it
        self._received = 0  # bytes of a peer's snapshot, as the checks know them

        def keep_free(size: int) -> None:
            started.storage.headroom = size

        self._build_service()
        self.writer.begin(started.replica.highest())
        host.tune(self.writer, self.settings.batch_bytes, self.settings.window)
        started.replica.trace_rows(world.trace.with_rows)
        host.health.processor_s = float  # work takes no time here, so late timers are the only sign
        host.health.has_sentinels = world.seed % 2 == 0  # then replicas let their clients go in each outage
        host.start(host.store(self.saving, keep_free), self.lease_us)
        assert started.storage.mark is not None
        started.storage.mark.syncs_each = plan.sync_mark
        self.service.start()
        return started

    def _build_service(self) -> None:
        world = self.world
        random = Random(f"{world.seed} system {self.id} {self.boots}")
        self.system = SimulatedSystem(world, self, random, lambda: self.stop(lambda: None))
        seats = {seat.id: seat for seat in (*self._configured(), self.machine.seat._replace(id=self.replica_id))}
        config = config_of(world.plan, self.settings, world.cell_id, [*seats.values()])
        self.service = Service(self.host, config, self.system)
        self.saving = self.service.saving

    def _recover(self) -> Recovery | None:
        # None: it does not start, or not yet.
        world, injected = self.world, self.disk.injected
        try:
            started = self._start_host()
        except (OSError, Died, NoSpaceToStart) as error:
            self._start_again(error)
            return None
        except Removed as error:
            self.place.on_removed(error)
            self.event(t.CRASH, 0, 0, f"it refuses to start: {error}".encode())
            return None
        except LevelTooHigh as error:
            self.program.refuses_directory()
            self.event(t.CRASH, 0, 0, f"it refuses to start: {error}".encode())
            return None
        except REFUSALS as error:
            # An injected error passes. One that the damage causes, as in an unreadable sector, would come again.
            if self.disk.injected > injected and isinstance(error.__context__, OSError):
                self._start_again(error)
            else:
                self._refuse(str(error))
            return None
        found, data_dir = started.found, self.data_dir
        if self.damage and self.sure and not self.world.plan.scrub_bytes_per_s:  # that may have mended a header
            raise Violation(f"replica {self.id} starts with a damaged disk: {self.damage}")
        if found.position < self.writer.durable:
            raise Violation(
                f"recovery of replica {self.id} cut the log at {found.position}, "
                f"but {self.writer.durable} bytes were durable")
        self.storage, self.replica = started.storage, started.replica.made
        self.starts = data_dir.meta.boots
        begins = max(self.writer.durable, data_dir.meta.begins.position)
        world.check.durable(self.id, self.storage.read(begins, found.position - begins))
        self.writer.durable, self.writer.vouched = found.position, found.last
        self.writer.vouched_told = found.last
        return found

    def _start_again(self, error: Exception) -> None:
        self.event(t.CRASH, 0, 0, f"while it starts: {error!r}".encode())
        self.world.count("start_fails")
        self.world.after(self.world.plan.lease_us // 2, self.start)

    def _on_host_event(self, event: str) -> None:
        self.events[event] += 1
        if event == "snapshot taken":
            self.world.count("snapshots")
        elif event.startswith("the damage is healed") and self.damage.startswith(REMOVALS) and self._has_all_files():
            self.world.count("files_healed")
            self.damage, self.sure = "", True  # so each later start must find all that the replica has acknowledged

    def _has_all_files(self) -> bool:
        files, size = self.disk.durable_files, self.world.plan.segment_bytes
        numbers = range(self.data_dir.meta.begins.position // size, self.storage.files)
        return all(name in files and len(files[name].data) > 0 for name in (META, LOCK, *map(file_name, numbers)))

    def observe_host(self) -> None:
        """Show the checks what the host's last job has done to the disk."""
        world, begins, receiver = self.world, self.data_dir.meta.begins, self.host.transfers.receiver
        self.memory.check_snapshot()
        if self.data_dir.meta.fsync == "always" != self.writer.fsync:
            raise Violation(f"the disk of replica {self.id} claims to sync each write, under {self.writer.fsync}")
        if begins != self._first_index:
            self._first_index = begins
            world.check.shortened(self.id, begins.position, begins.instance)
            if not self.damage and not world.check.is_stale(self.id):
                check_handed_out(world.check, self.id, self.disk, world.cell_id, begins.instance)
            world.count("log_cut")
            self.sure = False  # the damaged part may be gone
        if self.is_witness and (forgotten := self.replica.status()["log_begins"]) > begins.instance:
            raise Violation(f"replica {self.id} can't hand out instance {forgotten}, and has no snapshot of it")
        if receiver.offset != self._received:
            if receiver.offset and not receiver.size:
                world.count("snapshot_resumed")
            self._received = receiver.offset
            if not self.is_witness or receiver.instance > self.host.context.replica.delivered():  # else it is a copy
                world.fetched_at = max(world.fetched_at, world.now)

    def _on_verdict(self, verdict: Fatal) -> None:
        if isinstance(verdict, Installed):
            self.world.count("snapshot_installed")
            self.world.fetched_at = self.world.now
        elif isinstance(verdict, LevelUnsupported):
            self.program.refuses_cell()
        elif isinstance(verdict, Removed):
            self.place.on_removed(verdict)
        self.fail(verdict)

    def stop(self, then: Callable[[], None]) -> None:
        """Stop the process as SIGTERM does; call `then` when it has ended, in whatever way."""
        if self.replica is None:
            then()
            return
        self.when_ended.append(then)
        if self.halted or self.drain:
            return
        self.service.stop()
        self.drain = Drain(self.host.context, self.lease_us)
        Task(self.runtime, partial(self._drain_requests, self.drain))

    async def _drain_requests(self, drain: Drain) -> None:
        await drain.run()
        self.last_promised = self.replica.status()["promised"] >> 16 & 0xFF
        self.world.count("drained")
        self._halt()

    def _halt(self) -> None:
        self.halted = True
        self._stop_when_written(self.boots)

    def _stop_when_written(self, boots: int) -> None:
        if boots != self.boots or self.replica is None:
            return
        writer, is_hanging = self.writer, self.world.now < self.disk_hangs_until
        if writer.writing is not None and writer.lacking:
            self.crash()  # the write can't be finished
        elif self.turns.in_turn or writer.writing is not None or writer.keeping or is_hanging:
            self.world.after(STOP_POLL_US, self._stop_when_written, boots)
        else:
            Task(self.runtime, self._stop_host)

    async def _stop_host(self) -> None:
        try:
            self.storage.sync()
            await self.host.stop()
        except (OSError, Died, Fatal) as error:
            self._die(repr(error))
        else:
            self._die("stopped")

    def files_replaced(self) -> None:
        """Forget what was on its disk: it is rebuilt, or a tool has rewritten the directory."""
        self.damage, self.refused, self.starts = "", False, 0
        self.writer.durable = self.writer.vouched = self.writer.vouched_told = 0
        self.world.check.renewed(self.id)

    def forget(self, lost: str) -> None:
        """End the process, which lacks something that others know its disk had; its next start rebuilds it."""
        if not self.damage and self.machine.was_removed:
            self.damage, self.sure = "added again", False
        if not self.damage:
            raise Violation(f"replica {self.id} is told that its disk lost data, though it is sound: {lost}")
        try:
            self.host.on_state_lost(lost)
        except Died as error:  # it will hear that again
            self.fail(error)

    def roll_back(self, files: dict[str, bytes]) -> None:
        """Put back earlier contents of its files."""
        if any(file_number(name) is not None for name in files):
            self.disk.lose([name for name in self.disk.names() if file_number(name) is not None and name not in files])
            self.writer.durable = self.writer.vouched = self.writer.vouched_told = 0
            self.world.check.renewed(self.id)  # its next process reports all that is left
        for name, data in files.items():
            self.disk.put(name, data)

    def _on_rebuild(self) -> None:
        # Its disk was damaged or empty: nothing of its earlier processes counts.
        if self.damage:
            self.world.count(f"renewed_{self.damage.partition('#')[0]}")
        elif self.machine.was_removed:
            self.world.count("renewed_added again")
        elif self.writer.durable or not self.program.starts_as_new:  # else --new formats an unused directory again
            raise Violation(f"replica {self.id} rebuilds, though its disk is sound: {self.data_dir.lost}")
        self.non_voting = True
        self.files_replaced()

    def is_non_voting(self) -> bool:
        """Return whether it does not vote yet, or may find so when it meets its peers, because its log is empty."""
        if self.replica is not None:
            self.non_voting = not self.replica.incarnation()
        return self.non_voting or not self.writer.durable

    def _new_replica(self, own: Config) -> Replay:
        self.world.check.ended(self.id)  # a replica that was given a damaged log before
        config = self._config(own["incarnation"]) | own
        self.founders = config["replicas"]
        return Replay(self.world.new_replica(config), self._replayed, partial(self.world.check.loaded, self.id))

    def _replayed(self, entries: list[tuple[int, int]]) -> None:
        self.world.check.applied(self.id, entries, self.world.now)

    def _refuse(self, reason: str) -> None:
        if not self.damage:
            raise Violation(f"replica {self.id} refuses to start, and its disk is sound: {reason}")
        if self.place.can_rebuild():
            raise Violation(f"replica {self.id} refuses to start, though it could rebuild: {reason}")
        self.refused = True
        self.world.count(f"refused_{self.damage.partition('#')[0]}")
        self.event(t.CRASH, 0, 0, f"it refuses to start: {reason}".encode())

    def revive(self) -> None:
        """Check that a new replica recovers all its work from a copy of its disk.

        If each write is synced, the copy loses power first. The disk itself is not changed.
        """
        world = self.world
        disk = deepcopy(self.disk)
        disk.release()
        if self.data_dir.meta.fsync == "always":
            disk.power_cut(world.random)
        entries: list[tuple[int, int]] = []

        def make(incarnation: int) -> Replay:
            entries.clear()  # of a replica whose snapshot could not be used
            unnamed = [""] * self.founders
            config = self._config(incarnation) | Config(replicas=self.founders, texts=unnamed, clients=unnamed)
            return Replay(world.new_replica(config), entries.extend)

        try:
            data_dir = self._open_data_dir(disk, len(self.host.roster.peers) + 1)
            started = start_up(data_dir, self.boot_id(), make, load=load_snapshot)
        except REFUSALS as error:
            raise Violation(f"the disk of replica {self.id} can't be used any more: {error}") from None
        position = started.found.position
        if position < self.writer.durable:
            raise Violation(
                f"replica {self.id}'s disk ends at {position}, but {self.writer.durable} bytes were durable")
        replica = started.replica.made
        entries += replica.applied()
        replica.start(self.boot_us(), self.wall_ms())
        world.check.revived(self.id, started.replica.begins, entries, replica.glance(), has_keys=not self.is_witness)

    def _fetch_bytes(self) -> int:
        return self.world.plan.fetch_bytes or min(self.world.plan.work_max, FETCH_BYTES)

    def _config(self, incarnation: int) -> Config:
        world, plan, own = self.world, self.world.plan, self.settings
        percent, seats = own.lease_percent, self._configured()
        return Config(
            cell_id=world.cell_id, hash_seed=world.hash_seed, replica=self.replica_id, replicas=plan.replicas,
            incarnation=incarnation, disk_id=self.data_dir.meta.disk_id, align=plan.align,
            segment_bytes=plan.segment_bytes,
            seed=world.random.getrandbits(64),
            clients=[seat.client for seat in seats], texts=[seat.text().decode() for seat in seats],
            lease_us=self.lease_us, lease_master_us=self.lease_master_us,
            beat_us=plan.beat_us * percent // 100, boost_us=plan.boost_us,
            patience_us=plan.patience_us * percent // 100, election_us=plan.election_us,
            window=own.window, batch_bytes=own.batch_bytes, value_bytes_max=plan.value_bytes_max,
            wait_master_us=plan.wait_master_us, write_timeout_us=own.write_timeout_us, redirect=own.redirect,
            wait_majority_us=max(plan.wait_master_us, own.write_timeout_us // 2),
            quorum_reads=plan.quorum_reads, memory_bytes_max=plan.memory_bytes_max, work_max=plan.work_max,
            eviction=plan.eviction, relief_bytes=plan.relief_bytes,
            sub_leases=plan.sub_leases and Random(f"{world.seed} reads {self.id} {self.boots}").random() < 0.9,
            outcomes_max=plan.outcomes_max, outcomes_bytes_max=plan.outcomes_bytes_max,
            feed_bytes=plan.feed_bytes, busy_us_max=plan.busy_us, step_cost_max=plan.step_cost_max,
            # States are small here. So with short turns, catch-up has many parts, and values wait for their turn.
            fetch_bytes=self._fetch_bytes(), apply_work_max=min(plan.work_max // 8, APPLY_WORK_MAX),
            long_frame_bytes=plan.long_frame_bytes, witness=self.is_witness, places_max=plan.places_max,
        )  # fmt: skip

    def crash(self) -> None:
        """Kill the process as kill -9 does: its memory is lost, and some part of the current write remains."""
        if self.replica is not None:
            left = self.writer.leave()
            self._die(left)

    def hang_disk(self, until: int) -> None:
        """Let no operation on the disk end before that true time."""
        if self.world.now >= self.disk_hangs_until:
            self.disk_hung_at = self.world.now
        self.disk_hangs_until = max(self.disk_hangs_until, until)

    def power_off(self) -> None:
        """Switch off the machine: data that was not synced may be lost, and its clock begins again."""
        world = self.world
        if self.replica is not None:
            self.writer.leave()
            self._die("power")
        if not self.damage:
            check_mark(self.disk)
        self.disk.power_cut(world.random)
        self.kernel += 1
        self.clock.restart()

    def fail(self, error: Exception) -> None:
        """End the process after an error of the disk, and schedule its restart."""
        self._die(repr(error))
        self.world.after(self.world.plan.lease_us // 2, self.start)

    def _die(self, how: str) -> None:
        world, turns = self.world, self.turns
        world.trace.event(world.now, self.id, t.CRASH, self.writer.durable, 0, how.encode())
        self.is_non_voting()  # remembers it while no process can say
        self.runtime.is_dead = True
        self.disk.release()
        self.storage = None
        self.writer.end()
        self.count_rows()
        self.replica = None
        self.memory.forget()
        self.serving = False
        self.dying = None
        world.check.ended(self.id)
        links = dict.fromkeys(self.links.values())
        links |= dict.fromkeys(item[1] for item in turns.received + turns.inbox if item[0] == "open_client")
        for then in self.when_ended:
            world.at(world.now, then)
        self._reset()
        world.network.stop(self.id)
        if how != "power":
            self.watcher.on_death({node.id: node.post for node in world.nodes[1:] if node is not self})
        for link in links:
            if not world.faulty or world.random.random() < 0.8:  # else the client has to notice by itself
                world.after(world.network.delay(), link.client.on_closed, link)

    def die_sending(self, outputs: int, then: Callable[[Node], None]) -> None:
        """Let the process die after `outputs` more outputs of its turns, and then call `then`."""
        self.dying = outputs, then

    def count_rows(self) -> None:
        """Add the rows of this process to the outcome."""
        if self.replica is not None:
            self._show_rows()
            self.world.outcome.rows.update(self.replica.rows())
            status = self.replica.status()
            self.world.outcome.follower_reads += status["follower_reads"]
            self.world.outcome.futile_writes += status["futile_writes"]

    def _show_rows(self) -> None:
        if self.world.trace.with_rows:
            self.world.trace.rows(self.world.now, self.id, self.replica.drain_rows())

    # --- turns
    def post(self, item: tuple) -> None:
        """Put an event into the inbox; the next turn takes it."""
        self.turns.post(item)

    def has_room(self) -> None:
        """Schedule a turn, as a connection to another replica has room again."""
        if self.replica is not None and not self.turns.in_turn:
            self.turns.schedule_now()

    def feed_turn(self, items: list[tuple]) -> None:
        for item in items:
            kind = item[0]
            if kind == "feed_peer":  # most are one of these, and a call with a fixed number of arguments is much faster
                self.peer_side.on_data(item[1], item[2], item[3])
            elif kind == "feed_client":
                self._client_side.on_data(item[1], item[2])
            elif kind == "feed_frame":
                self.peer_side.on_frame(item[1], item[2])
            else:
                HANDLERS[kind](self, *item[1:])
            if self.replica is None:
                return  # it found its log damaged
        items.clear()

    def end_turn(self, boot: int, wall: int) -> None:
        replica, turns = self.replica, self.turns
        if replica is None:
            return
        turns.in_turn = False
        if self.effort.fed:
            self.effort.end_feeds(*replica.effort())
        replica.turn(boot, wall)
        total, heaviest = replica.effort()
        if self.effort.end_turn(total, heaviest):
            turns.spins = 0  # it goes on with requests that were left over
        if self.memory.is_found():
            return
        self._look(boot)
        if self._drain(boot):
            turns.plan_next(boot)

    def _look(self, boot: int) -> None:
        # The checks see every turn before any of its output leaves the replica.
        world, replica = self.world, self.replica
        entries = replica.applied()
        if entries:
            self.turns.spins = 0  # it goes on with values that were left over
            world.check.applied(self.id, entries, world.now)
        if world.plan.busy_us:
            self.long_steps.look(entries)
        if entries or not self.host.roster.is_applied:
            self.host.roster.poll()
        if world.trace.with_rows:
            self._show_rows()
        master, instance = replica.log_divergence()
        if master:
            raise Violation(f"log divergence: replicas {self.id} and {master} differ up to instance {instance}")
        world.check.worked(self.id, replica.work())
        seen = replica.glance()
        applied, _, _, _, state_sum, serving, lease_us_left = seen
        if serving != self.serving:
            self.service.poll()
        if serving and not self.serving:
            world.count_election(self.id)
        if serving or self.serving:
            self.served_at = world.now
            world.check_clock(self.id)
        self.serving = serving
        self.program.look(bool(entries))
        lease_end = self.clock.true_us(boot + lease_us_left) if serving and not world.plan.quorum_reads else 0
        is_honest = not self.is_witness and self.memory.is_honest(applied, state_sum)
        world.check.glance(self.id, seen, world.now, lease_end, is_honest)
        if world.plan.witnesses and not world.check.is_stale(self.id):
            check_kept(world.check, self.id, replica, seen)

    def event(self, event: int, a: int = 0, b: int = 0, data: bytes = b"") -> None:
        self.world.trace.event(self.world.now, self.id, event, a, b, data)

    # --- input from the disk
    def _on_durable(self, position: int) -> None:
        self.note(self.world.now, self.id, t.DURABLE, position)
        self.replica.durable(position)
        self.writer.vouched_told = self.writer.vouched

    def _on_limit_log(self, position: int) -> None:
        self.event(t.LIMIT_LOG, position)
        self.replica.limit_log(position, self.storage.end)

    def _on_lease_duration_stored(self, duration_us: int) -> None:
        self.event(t.SPAN_KEPT, duration_us)
        self.replica.lease_duration_stored(duration_us)

    def _on_level_stored(self, level: int) -> None:
        self.replica.level_stored(level)

    def _on_read_done(self, position: int, data: bytes) -> None:
        self.event(t.READ_DONE, position, len(data))
        if damaged := self.replica.read_done(position, data):
            self.writer.miss(log_damaged(damaged), position, len(data))
        elif data and position < self.writer.vouched_told:
            self.world.check.handed_on(self.id, self.world.cell_id, position, data, self.is_witness)

    # --- output
    def _drain(self, boot: int) -> bool:
        """Send the output of the turn; return False if the process died on the way."""
        world, replica = self.world, self.replica
        peers = replica.drain_peers()
        outputs = self.peer_side.outbound.drain(peers, boot) if peers else []
        group = replica.drain_disk()
        if group is not None:
            self.note(world.now, self.id, t.TO_DISK, group[0], group[2], group[1])
            self.program.writes(group[1])
            if world.members.watch is not None:
                world.members.watch(self, group[1][HEADER_BYTES:])
            outputs.append((self.writer.write, *group))
            world.written[self.id].append(group[1])
        if not self.writer.keeping and (level := replica.level_wanted()):
            outputs.append((self.writer.write_level, level))
        elif not self.writer.keeping and (duration_us := replica.lease_duration_wanted()):
            self.event(t.WANT_SPAN, duration_us)
            outputs.append((self.writer.write_lease_duration, duration_us))
        if parts := replica.drain_parts():
            outputs.append((self.host.on_parts, parts))
        reads = replica.drain_reads()
        if reads:
            outputs.append((self.writer.read, reads))
        self._client_side.drain(outputs)
        if not outputs:
            return True
        if self.dying is not None:
            world.random.shuffle(outputs)
            outputs.sort(key=self._client_side.is_end)  # TCP keeps the end of a connection behind its replies
        for output in outputs:
            if self.dying is not None:
                left, then = self.dying
                if not left:
                    self.crash()
                    then(self)
                    return False
                self.dying = left - 1, then
            output[0](*output[1:])
            if self.replica is None:
                return False  # it could not read its log
        return True


HANDLERS: dict[str, Callable[..., None]] = {
    "open_peer": lambda node, *item: node.peer_side.on_open(*item),
    "feed_peer": lambda node, *item: node.peer_side.on_data(*item),
    "feed_frame": lambda node, *item: node.peer_side.on_frame(*item),
    "close_peer": lambda node, *item: node.peer_side.on_close(*item),
    "token": lambda node, *item: node.peer_side.on_token(*item),
    "open_client": lambda node, *item: node._client_side.on_open(*item),
    "feed_client": lambda node, *item: node._client_side.on_data(*item),
    "close_client": lambda node, *item: node._client_side.on_close(*item),
    "kill_client": lambda node, *item: node._client_side.on_kill(*item),
    "client_reads": lambda node, *item: node._client_side.on_room(*item),
    "durable": Node._on_durable,
    "read_done": Node._on_read_done,
    "limit_log": Node._on_limit_log,
    "lease_duration_stored": Node._on_lease_duration_stored,
    "level_stored": Node._on_level_stored,
}
