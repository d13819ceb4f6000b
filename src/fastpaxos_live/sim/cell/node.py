"""One replica and its surroundings: its clocks, inbox and disk, its turns, crashes and restarts.

Like the real edge it feeds all input, ends the turn, and drains. A stall stops it inside a turn, a pause between two.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from copy import deepcopy
from functools import partial
from random import Random
from typing import Any, Protocol

from ..._api import COMPLAINTS, Config
from ...disk.compaction import Beginning
from ...disk.datadir import DataDir, Identity, LevelTooHigh, NoSpaceToStart, open_data_dir
from ...disk.recovery import Recovery
from ...disk.segments import file_number
from ...disk.snapshots import load_snapshot
from ...disk.startup import REFUSALS, Started, start_up
from ...disk.storage import log_damaged
from ...host.changes import parse_query
from ...host.drain import Drain
from ...host.exits import Fatal, Installed, LevelUnsupported, Moved, Removed, _Replaced
from ...host.host import Host
from ...host.roster import recall
from ...host.runtime import Task
from ...host.saving import Saving
from ...peers._tokens import Tokens
from ...peers.seats import Membership, Seat
from ...spec.formats import HEADER_BYTES
from ...spec.limits import APPLY_WORK_MAX, FETCH_BYTES
from ..cell.plan import draw_settings
from ..checks import trace as t
from ..checks.invariants import Violation
from ._long_steps import LongSteps
from ._tokens import Watcher
from .disk import Died, Disk
from .effort import Effort
from .link import Link
from .machine import Machine, founder_seat, host_of
from .memory import Memory
from .network import Connection
from .outbound import Cell, Outbound
from .program import Program
from .pushes import Pushes
from .replay import Replay
from .runtime import NOTES_US as NOTES_US
from .runtime import VirtualRuntime, small_limits
from .writer import Writer

PPM = 1_000_000
WALL_MS = 1_700_000_000_000  # the wall clock when a run begins
STOP_POLL_US = 1000  # between two checks whether a replica that stops has finished its write
CLIENT_ITEMS = ("open_client", "feed_client", "close_client", "client_reads")
SPINS_MAX = 200  # turns that a replica may ask for without any time passing


class Nodes(Cell, Protocol):
    """A run with its nodes."""

    nodes: list["Node"]  # by number, from 1


class Node:
    """Machine number `id` of the world, with a replica that runs or not."""

    # CPython is slow to find the attributes and methods of an object with more than 30 attributes in its dictionary.
    __slots__ = (
        "__dict__", "_first_index", "_installed_at", "_paused_at", "_received", "_told", "_watcher", "address",
        "boot_offset", "boots", "clock_stopped", "damage", "data_dir", "disk", "disk_hangs_until", "disk_hung_at",
        "disk_slow_until", "down_for_good", "drain", "drainable", "dying", "effort", "events", "founders", "halted",
        "held_up_us", "host", "id", "in_turn", "inbox", "is_dismissed", "is_installed", "kernel", "last_wake", "links",
        "long_steps", "machine", "memory", "non_voting", "note", "notes", "offline", "outbound", "paused_until",
        "peers", "program", "pushes", "rate", "received", "refused", "replica", "replica_id", "runtime", "saving",
        "scheduled", "served_at", "serving", "settings", "slow", "spins", "stall", "stalled_until", "started", "starts",
        "stopped", "storage", "sure", "turn_us", "undrained", "wake_at", "wall_ahead_ms", "wall_behind_ms",
        "wall_offset_ms", "when_ended", "world", "writer",
    )  # fmt: skip

    # Of the newest process.
    host: Host
    runtime: VirtualRuntime
    saving: Saving
    pushes: Pushes
    _told: Membership | None  # by the operator
    founders: int  # `Config.replicas`

    def __init__(self, world: Nodes, id: int, machine: Machine | None = None) -> None:
        """Without a `machine` there is only the place for one."""
        random, like = world.random, (id - 1) % world.plan.replicas  # a later machine has the conditions of a founder
        self.world = world
        self.id = self.replica_id = id  # they differ once another machine has got its id
        self.machine = machine or Machine(Seat(id, ""))
        self.is_installed = machine is not None
        self._installed_at = world.now  # so that it draws other random ids than an earlier machine in its place
        self._told = None
        self.is_dismissed = False  # it has ended as a removed replica, so no supervisor starts it again
        self.address = self.machine.seat  # at which its newest process listens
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
        self.damage = ""  # the fault that damaged its disk: it must not start any more ...
        self.sure = True  # ... or perhaps, if this is False
        self.refused = False  # it refused to start
        self.non_voting = False  # it was non-voting when it was seen last
        self.rate = PPM + world.plan.drift_ppm[like]  # ticks of its clock in a true second
        self.boot_offset = random.randrange(1, 1 << 40)
        self.wall_offset_ms = world.plan.wall_offset_ms[like]
        self.wall_ahead_ms = self.wall_behind_ms = 0  # the largest errors so far
        self.set_wall(self.wall_offset_ms)
        self.settings = world.plan.settings(like + 1)
        self.paused_until = self._paused_at = 0
        self.held_up_us = 0  # the longest pause or stall so far
        self.clock_stopped = 0  # true time when its clock stopped; 0: it runs
        self.stall: tuple[int, str] | None = None  # (us, before which step) of the next turn
        self.stalled_until = 0
        self.dying: tuple[int, Callable[[Node], None]] | None = None  # outputs until it dies, and the call that follows
        self.serving = False
        self.slow = world.plan.slow[like] if world.plan.slow else 1
        self.turn_us = world.plan.turn_us[0] * self.slow, world.plan.turn_us[1] * self.slow
        self.served_at = -1  # time of the last turn in which it served
        self.note = world.trace.event
        self.down_for_good = False
        self.offline = False  # an operator keeps it from starting
        self.events: Counter[str] = Counter()  # of its hosts' logs, by text
        self.writer = Writer(world, self)
        self.memory = Memory(world, self)
        self.program = Program(world, self)
        self._watcher = Watcher(world, self)
        self._last_promised = 0  # the replica that had its promise at the end of its last drain
        self._reset()

    def _reset(self) -> None:
        self.inbox: list[tuple] = []
        self.received: list[tuple] = []  # of the current turn
        self.peers: dict[tuple[int, int], Connection] = {}
        self.links: dict[int, Link] = {}
        self.stopped: dict[int, list[bytes]] = {}  # client id -> data that arrives while the replica refuses it
        self.undrained: dict[int, Link] = {}  # have output, or are to be closed, and a full window
        self.drainable: list[int] = []  # their windows have opened again
        self.outbound = Outbound(self.world, self)
        self.drain: Drain | None = None  # it stops, and accepts no connections
        self.halted = False  # it takes no more turns, since its process is about to end
        self.when_ended: list[Callable[[], None]] = []
        self.scheduled = False
        self.in_turn = False
        self.wake_at = 0
        self.last_wake = 0
        self.spins = 0
        self.effort = Effort(self.id, self.world.plan.work_max, self.world.plan.scripts > 0)
        self.long_steps = LongSteps(self.world, self)

    # --- clocks
    def boot_us(self) -> int:
        """Return the time of this replica's clock (us)."""
        return self.boot_offset + (self.clock_stopped or self.world.now) * self.rate // PPM

    def wall_ms(self) -> int:
        """Return the time of this replica's wall clock (ms)."""
        wall = WALL_MS + self.world.now // 1000 + self.wall_offset_ms
        return wall if wall > 0 else 0  # no clock shows a time before 1970

    def set_wall(self, offset_ms: int) -> None:
        """Set by how much this replica's wall clock is wrong from now on."""
        self.wall_offset_ms = offset_ms
        self.wall_ahead_ms = max(self.wall_ahead_ms, offset_ms)
        self.wall_behind_ms = max(self.wall_behind_ms, -offset_ms)

    def true_us(self, boot_us: int) -> int:
        """Return the true time at which this replica's clock reaches `boot_us`."""
        return -(-(boot_us - self.boot_offset) * PPM // self.rate)

    def set_drift(self, ppm: int) -> None:
        """Set the rate error of this replica's clock from now on; the clock does not jump."""
        world = self.world
        view = world.check.views[self.id]
        boot = self.boot_us()
        lease_end = self.boot_offset + view.serving_until * self.rate // PPM
        self.rate = PPM + ppm
        self.boot_offset = boot - world.now * self.rate // PPM
        world.drift_ppm_max = max(world.drift_ppm_max, abs(ppm))
        if view.serving_until:
            view.serving_until = self.true_us(lease_end)
        if self.wake_at:
            world.at(world.now, self._wake, self.boots)  # its timers may be due sooner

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
            self.world.at(self.world.now, self._begin, self.boots)

    def stop_clock(self) -> None:
        """Let its clock stop until `resume_clock`; it must not take a turn before."""
        self.clock_stopped = self.world.now

    def resume_clock(self) -> None:
        """Let its clock go on from where it stopped."""
        if self.clock_stopped:
            lost_us = self.world.now - self.clock_stopped
            self.boot_offset -= lost_us * self.rate // PPM
            self.wall_behind_ms += lost_us // 1000 + 1  # its time, which goes on from there
            self.clock_stopped = 0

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
        if not self.is_installed or self.is_dismissed and not self.is_member() or not self._is_set_up():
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
        self._follow_roster()
        world.check.views[self.id].quiet_until = boot + self.data_dir.meta.lease_us
        self._look(boot)
        world.check.begun(self.id)
        world.network.start(self.id)
        self._schedule_now()

    def _is_set_up(self) -> bool:
        # Decides what the operator tells the next process. A directory without a record of the members may have to
        # get them from the cell, which tells only members.
        world, machine, known = self.world, self.machine, self.world.members.known
        self._told = None
        if known is None:
            return True
        is_lost = bool(self.damage) and world.plan.replicas == 1  # by its configuration it is alone
        if machine.must_join or (machine.has_joined or is_lost) and not self._has_members():
            seat = known.named(self.name)
            self._told = known if seat is not None and seat.id == self.id else None
            is_founder = self.replica_id <= world.plan.replicas and self.name == founder_seat(self.replica_id).name
            return self._told is not None or machine.must_join and (is_founder or self._has_members())
        return True

    def _has_members(self) -> bool:
        trouble, self.disk.trouble = self.disk.trouble, None  # that is meant for the process
        recalled = recall(self.disk, self.world.cell_id, self.name)
        self.disk.trouble = trouble
        return recalled is not None

    def _follow_roster(self) -> None:
        # Does what `server/` does with the roster: it listens, closes and dials as that says.
        host, me = self.host, self.host.roster.me
        is_here = me is not None and host.roster.is_managed and host_of(me) == host_of(self.machine.seat)
        self.address = me if me is not None and is_here else self.machine.seat
        self.is_dismissed = False
        host.roster.subscribe(partial(self.world.at, 0, self._on_roster, self.boots))
        host.following.watch_own(partial(self._on_own_seat, me))
        self._on_roster(self.boots)

    def _on_roster(self, boots: int) -> None:
        if boots != self.boots or self.replica is None:
            return
        roster = self.host.roster
        self.world.members.hear(roster.known)
        for seat in roster.seats.values():
            self.replica.set_address(seat.id, seat.client)
        for conn in [*self.peers.values()]:
            self._close_unless_kept(conn)
        if roster.is_managed and self.id in self.world.network.started:
            self.world.network.connect(self.id)

    def _close_unless_kept(self, conn: Connection) -> None:
        hello = conn.hellos[self.id]
        if hello is not None and not self.host.roster.keeps(hello.replica, hello.name):
            self.world.network.close(conn, self.id)
            self.post(("close_peer", conn))

    def _on_own_seat(self, at_start: Seat | None, seat: Seat) -> None:
        self.machine.must_join = False  # the directory has the members now
        if seat.peer not in (self.address.peer, at_start and at_start.peer):
            self.host.fail(Moved(f"this replica has new addresses: {seat.peer}"))

    def calls(self, other: int) -> int:
        """Return the id under which it dials the address of another machine, or 0."""
        address, roster = self.world.nodes[other].address.peer, self.host.roster
        return next((id for id in roster.calls() if address in roster.addresses(id)), 0)

    def _on_removed(self, error: Removed) -> None:
        if isinstance(error, _Replaced) and self.is_member() and (self.machine.was_removed or self.damage):
            self.damage, self.sure = self.damage or "added again", False  # it has missed a move to other ports
            self.world.at(self.world.now, self._empty_directory)
        elif not self.machine.was_removed:
            raise Violation(f"replica {self.id} ends, though it was never removed: {error}")
        self.world.count("removed_ends")
        self.is_dismissed = True
        if self.is_member():  # it was added again
            self.machine.must_join = True
            self.world.after(self.world.plan.lease_us // 2, self.start)

    def _empty_directory(self) -> None:
        if self.replica is None:
            self.disk.lose(self.disk.names())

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
        return self.true_us(sent + self.lease_master_us) - self.world.now

    def _change_settings(self) -> None:
        plan = self.world.plan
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
            level_max=self.program.supported, seats=self._configured(), known=self._told)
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
        self.notes, self.saving = host.notes, Saving()
        self._first_index: Beginning = host.data_dir.meta.begins  # as the checks know it
        self._received = 0  # bytes of a peer's snapshot, as the checks know them

        def keep_free(size: int) -> None:
            started.storage.headroom = size

        self.pushes = Pushes(host, started.replica.made, host.data_dir.meta.replica_id)
        started.replica.trace_rows(world.trace.with_rows)
        host.start(host.store(self.saving, keep_free), self.lease_us)
        return started

    def _recover(self) -> Recovery | None:
        # None: it does not start, or not yet.
        world = self.world
        try:
            started = self._start_host()
        except (OSError, Died, NoSpaceToStart) as error:
            self._start_again(error)
            return None
        except Removed as error:
            self._on_removed(error)
            self._event(t.CRASH, 0, 0, f"it refuses to start: {error}".encode())
            return None
        except LevelTooHigh as error:
            self.program.refuses_directory()
            self._event(t.CRASH, 0, 0, f"it refuses to start: {error}".encode())
            return None
        except REFUSALS as error:
            if not self.damage and isinstance(error.__context__, OSError):  # a write has failed while it formatted
                self._start_again(error)
            else:
                self._refuse(str(error))
            return None
        found, data_dir = started.found, self.data_dir
        if self.damage and self.sure:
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
        self._event(t.CRASH, 0, 0, f"while it starts: {error!r}".encode())
        self.world.count("start_fails")
        self.world.after(self.world.plan.lease_us // 2, self.start)

    def _on_host_event(self, event: str) -> None:
        self.events[event] += 1
        if event == "snapshot taken":
            self.world.count("snapshots")

    def observe_host(self) -> None:
        """Show the checks what the host's last job has done to the disk."""
        world, begins, receiver = self.world, self.data_dir.meta.begins, self.host.transfers.receiver
        self.memory.check_snapshot()
        if begins != self._first_index:
            self._first_index = begins
            world.check.shortened(self.id, begins.position, begins.instance)
            world.count("log_cut")
            self.sure = False  # the damaged part may be gone
        if receiver.offset != self._received:
            if receiver.offset and not receiver.size:
                world.count("snapshot_resumed")
            world.fetched_at, self._received = world.now, receiver.offset

    def _on_verdict(self, verdict: Fatal) -> None:
        if isinstance(verdict, Installed):
            self.world.count("snapshot_installed")
            self.world.fetched_at = self.world.now
        elif isinstance(verdict, LevelUnsupported):
            self.program.refuses_cell()
        elif isinstance(verdict, Removed):
            self._on_removed(verdict)
        self.fail(verdict)

    def stop(self, then: Callable[[], None]) -> None:
        """Stop the process as SIGTERM does; call `then` when it has ended, in whatever way."""
        if self.replica is None:
            then()
            return
        self.when_ended.append(then)
        if self.halted or self.drain:
            return
        if self.program.supported == 1:  # that release has no drain
            self._halt()
        else:
            self.drain = Drain(self.host.context, self.lease_us)
            Task(self.runtime, partial(self._drain_requests, self.drain))

    async def _drain_requests(self, drain: Drain) -> None:
        await drain.run()
        self._last_promised = self.replica.status()["promised"] >> 16 & 0xFF
        self.world.count("drained")
        self._halt()

    def _halt(self) -> None:
        self.halted = True
        self._stop_when_written(self.boots)

    def _stop_when_written(self, boots: int) -> None:
        if boots != self.boots or self.replica is None:
            return
        writer = self.writer
        if writer.writing is not None and writer.lacking:
            self.crash()  # the write can't be finished
        elif self.in_turn or writer.writing is not None or writer.keeping or self.world.now < self.disk_hangs_until:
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
        self.refused = True
        self.world.count(f"refused_{self.damage.partition('#')[0]}")
        self._event(t.CRASH, 0, 0, f"it refuses to start: {reason}".encode())

    def revive(self) -> None:
        """Check that a new replica recovers all its work from a copy of its disk.

        If each write is synced, the copy loses power first. The disk itself is not changed.
        """
        world = self.world
        disk = deepcopy(self.disk)
        disk.release()
        if world.plan.fsync == "always":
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
        world.check.revived(self.id, started.replica.begins, entries, replica.glance())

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
            quorum_reads=plan.quorum_reads, memory_bytes_max=plan.memory_bytes_max, work_max=plan.work_max,
            eviction=plan.eviction,
            sub_leases=plan.sub_leases and Random(f"{world.seed} reads {self.id} {self.boots}").random() < 0.9,
            feed_bytes=plan.feed_bytes, busy_us_max=plan.busy_us, step_cost_max=plan.step_cost_max,
            # States are small here. So with short turns, catch-up has many parts, and values wait for their turn.
            fetch_bytes=self._fetch_bytes(), apply_work_max=min(plan.work_max // 8, APPLY_WORK_MAX),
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
        self.disk.power_cut(world.random)
        self.kernel += 1
        self.clock_stopped = 0
        self.boot_offset = world.random.randrange(1, 1 << 20) - world.now * self.rate // PPM

    def fail(self, error: Exception) -> None:
        """End the process after an error of the disk, and schedule its restart."""
        self._die(repr(error))
        self.world.after(self.world.plan.lease_us // 2, self.start)

    def _die(self, how: str) -> None:
        world = self.world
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
        links |= dict.fromkeys(item[1] for item in self.received + self.inbox if item[0] == "open_client")
        for then in self.when_ended:
            world.at(world.now, then)
        self._reset()
        world.network.stop(self.id)
        if how != "power":
            self._watcher.on_death({node.id: node.post for node in world.nodes[1:] if node is not self})
        for link in links:
            if not world.faulty or world.random.random() < 0.8:  # else the client has to notice by itself
                world.after(world.network.delay(), link.client.on_closed, link)

    def die_sending(self, outputs: int, then: Callable[["Node"], None]) -> None:
        """Let the process die after `outputs` more outputs of its turns, and then call `then`."""
        self.dying = outputs, then

    def count_rows(self) -> None:
        """Add the rows of this process to the outcome."""
        if self.replica is not None:
            self._show_rows()
            self.world.outcome.rows.update(self.replica.rows())
            self.world.outcome.follower_reads += self.replica.status()["follower_reads"]

    def _show_rows(self) -> None:
        if self.world.trace.with_rows:
            self.world.trace.rows(self.world.now, self.id, self.replica.drain_rows())

    # --- turns
    def post(self, item: tuple) -> None:
        """Put an event into the inbox; the next turn takes it."""
        if self.replica is None:
            return
        self.inbox.append(item)
        if not self.scheduled and not self.in_turn:
            world = self.world
            low, high = self.turn_us
            self.scheduled = True
            world.after(low + int(world.random.random() * (high - low)), self._begin, self.boots)

    def _schedule_now(self) -> None:
        if not self.scheduled:
            self.scheduled = True
            self.world.at(self.world.now, self._begin, self.boots)

    def has_room(self) -> None:
        """Schedule a turn, as a connection to another replica has room again."""
        if self.replica is not None and not self.in_turn:
            self._schedule_now()

    def _wake(self, boots: int) -> None:
        if boots != self.boots or self.replica is None:
            return
        self.wake_at = 0
        if self.scheduled or self.in_turn:
            return
        due = self.true_us(self.replica.wakeup())
        if due <= self.world.now:
            self._schedule_now()
        else:
            self._wake_at(due)

    def _wake_at(self, due: int) -> None:
        # One wake-up event is enough: if it comes too early, it schedules the next.
        if not self.wake_at or due < self.wake_at:
            self.wake_at = due
            self.world.at(due, self._wake, self.boots)

    def _begin(self, boots: int) -> None:
        if boots != self.boots or self.replica is None or not self.scheduled or self.halted:
            return
        world = self.world
        if world.now < self.paused_until or world.now < self.runtime.busy_until:
            world.at(max(self.paused_until, self.runtime.busy_until), self._begin, boots)
            return
        self.scheduled = False
        self.in_turn = True
        # The clock is read after all data of peers and disk for this turn has been received.
        boot, wall = self.boot_us(), self.wall_ms()
        self.replica.clock(boot, wall)
        self.received, self.inbox = self.inbox, []
        if self.stall is None:
            if self.received:  # these events show the turn in the trace
                self._feed_received()
            else:
                self.note(world.now, self.id, t.TURN, boot)
            self._end(boot, wall)
            return
        world.trace.event(world.now, self.id, t.CLOCK, boot, wall)
        (time, before), self.stall = self.stall, None
        self.stalled_until, self.held_up_us = world.now + time, max(self.held_up_us, time)
        if before == "turn":
            self._feed_received()
        world.after(time, self._end_stalled, boots, before)

    def _end_stalled(self, boots: int, before: str) -> None:
        if boots != self.boots or self.replica is None:
            return
        if before == "feed":
            # Clients are read after the clock was: the data that they sent during the stall belongs to this turn.
            self.received += [item for item in self.inbox if item[0] in CLIENT_ITEMS]
            self.inbox = [item for item in self.inbox if item[0] not in CLIENT_ITEMS]
            self._feed_received()
        self.note(self.world.now, self.id, t.TURN, self.boot_us())
        self._end(self.boot_us(), self.wall_ms())

    def _feed_received(self) -> None:
        for item in self.received:
            if item[0] == "feed_peer":  # most are, and a call with a fixed number of arguments is much faster
                self._on_feed_peer(item[1], item[2], item[3])
            else:
                HANDLERS[item[0]](self, *item[1:])
            if self.replica is None:
                return  # it found its log damaged
        self.received = []

    def _end(self, boot: int, wall: int) -> None:
        world, replica = self.world, self.replica
        if replica is None:
            return
        self.in_turn = False
        replica.turn(boot, wall)
        total, heaviest = replica.effort()
        if self.effort.end_turn(total, heaviest):
            self.spins = 0  # it goes on with requests that were left over
        if self.memory.is_found():
            return
        self._look(boot)
        if not self._drain(boot):
            return  # it died while it sent
        if boot > self.last_wake + 2:
            self.spins = 0
        else:
            self._count_spin()
        self.last_wake = boot
        if self.inbox:
            self._schedule_now()
        elif not self.scheduled:
            due, soonest = self.true_us(replica.wakeup()), world.now + 1
            self._wake_at(due if due > soonest else soonest)

    def _count_spin(self) -> None:
        self.spins += 1
        if self.spins > SPINS_MAX:
            raise Violation(f"replica {self.id} asks for turn after turn without time passing")

    def _look(self, boot: int) -> None:
        # The checks see every turn before any of its output leaves the replica.
        world, replica = self.world, self.replica
        entries = replica.applied()
        if entries:
            self.spins = 0  # it goes on with values that were left over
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
        if serving and not self.serving:
            world.count_election(self.id)
        if serving or self.serving:
            self.served_at = world.now
        self.serving = serving
        self.program.look(bool(entries))
        lease_end = self.true_us(boot + lease_us_left) if serving and not world.plan.quorum_reads else 0
        world.check.glance(self.id, seen, world.now, lease_end, self.memory.is_honest(applied, state_sum))

    # --- input
    def _event(self, event: int, a: int = 0, b: int = 0, data: bytes = b"") -> None:
        self.world.trace.event(self.world.now, self.id, event, a, b, data)

    def _on_open_peer(self, conn: Connection) -> None:
        if self.drain:
            self.world.network.close(conn)
        elif not conn.closed:
            peer = conn.peer_of(self.id)
            self._event(t.OPEN_PEER, peer, conn.channel)
            self.outbound.breaks(peer, conn.channel)  # on the previous connection, whose end it did not notice
            self.peers[peer, conn.channel] = conn
            hello = conn.hellos[self.id]
            assert hello is not None
            if conn.channel == 0:
                self.replica.meet_peer(peer, hello.disk_id, hello.begun)
                self._tokens().meet(peer, hello.settings)
            self.replica.open_peer(peer, conn.channel)
            self._close_unless_kept(conn)

    def _tokens(self) -> Tokens:
        return self.world.network.handshakes.greeters[self.id]._tokens

    def _on_token(self, token: bytes) -> None:
        if not self.drain and (death := self._tokens().take(token)) is not None:
            self._event(t.FAULT, death.peer, 0, b"token")
            self.world.count("token")
            self.replica._note_death(*death)

    def _on_feed_peer(self, conn: Connection, data: bytes, damaged: bool) -> None:
        peer, channel = conn.peer_of(self.id), conn.channel
        self.world.network.taken(conn, self.id, len(data))
        if self.peers.get((peer, channel)) is not conn:
            return  # a newer connection replaced it
        self.note(self.world.now, self.id, t.FEED_PEER, peer, channel, data)
        sound = self.replica.feed_peer(peer, channel, data)
        if sound and damaged and not self._may_ignore(conn):
            raise Violation(f"replica {self.id} took damaged bytes from {peer} for good ones")
        self._after_feed(conn, sound, is_good=not damaged and not conn.damaged)

    def _may_ignore(self, conn: Connection) -> bool:
        return self.drain is not None and conn.channel == 0  # a master that stops falls silent

    def _after_feed(self, conn: Connection, is_taken: bool, *, is_good: bool) -> None:
        peer = conn.other(self.id)
        if is_taken and not self._may_ignore(conn):
            self.program.listens_to(peer)
        elif not is_taken:
            if is_good and not self.program.may_refuse(peer):
                raise Violation(f"replica {self.id} refused the good bytes of {peer}")
            self._on_close_peer(conn)
            self.world.network.close(conn)

    def _on_feed_frame(self, sender: int, frame: bytes) -> None:
        peer = self.world.nodes[sender].replica_id
        if (peer, 0) in self.peers and self.peers[peer, 0].other(self.id) == sender:
            if self.peers[peer, 0].closed and self.world.nodes[sender].replica is not None:
                self._tokens().meet(peer, {})  # unlike TCP, this may bring a later process's frame on an old connection
            self.note(self.world.now, self.id, t.FEED_PEER, peer, 0, frame)
            self._after_feed(self.peers[peer, 0], self.replica.feed_peer(peer, 0, frame), is_good=True)

    def _on_close_peer(self, conn: Connection) -> None:
        if conn in self.peers.values():
            peer = conn.peer_of(self.id)
            del self.peers[peer, conn.channel]
            self.outbound.breaks(peer, conn.channel)
            self._event(t.CLOSE_PEER, peer, conn.channel)
            self.replica.close_peer(peer, conn.channel)
            self.world.network.has_lost(self.id, conn)

    def _on_open_client(self, link: Link) -> None:
        if self.drain:
            self.world.after(self.world.network.delay(), link.client.on_closed, link)
            return
        link.id = next(id for id in range(len(self.links) + 1) if id not in self.links)
        self.links[link.id] = link
        self._event(t.OPEN_CLIENT, link.id)
        self.replica.open_client(link.id)
        if link.resp != 2 or link.redirect:  # as HELLO and CLUSTER do, and READONLY of every other client
            self.replica.set_client(link.id, link.resp, link.redirect, link.redirect and link.client.id % 2 == 1)

    def _on_feed_client(self, link: Link, data: bytes) -> None:
        if self.links.get(link.id) is not link:
            return
        if link.id in self.stopped or not self.replica.wants_client(link.id):
            self.stopped.setdefault(link.id, []).append(data)
            return
        self.note(self.world.now, self.id, t.FEED_CLIENT, link.id, 0, data)
        self.effort.feed(len(data))
        self.replica.feed_client(link.id, data)

    def _on_close_client(self, link: Link) -> None:
        if self.links.get(link.id) is link:
            del self.links[link.id]
            self.stopped.pop(link.id, None)
            self.undrained.pop(link.id, None)
            self._event(t.CLOSE_CLIENT, link.id)
            self.replica.close_client(link.id)
            self.pushes.hub.forget(link.id)

    def _on_client_reads(self, link: Link) -> None:
        if self.undrained.get(link.id) is link:
            del self.undrained[link.id]
            self.drainable.append(link.id)

    def _on_durable(self, position: int) -> None:
        self.note(self.world.now, self.id, t.DURABLE, position)
        self.replica.durable(position)
        self.writer.vouched_told = self.writer.vouched

    def _on_limit_log(self, position: int) -> None:
        self._event(t.LIMIT_LOG, position)
        self.replica.limit_log(position, self.storage.end)

    def _on_lease_duration_stored(self, duration_us: int) -> None:
        self._event(t.SPAN_KEPT, duration_us)
        self.replica.lease_duration_stored(duration_us)

    def _on_level_stored(self, level: int) -> None:
        self.replica.level_stored(level)

    def _on_read_done(self, position: int, data: bytes) -> None:
        self._event(t.READ_DONE, position, len(data))
        if damaged := self.replica.read_done(position, data):
            self.writer.miss(log_damaged(damaged))
        elif data and position < self.writer.vouched_told:
            self.world.check.handed_on(self.id, self.world.cell_id, position, data)

    # --- output
    def _drain(self, boot: int) -> bool:
        """Send the output of the turn; return False if the process died on the way."""
        world, replica = self.world, self.replica
        peers = replica.drain_peers()
        outputs = self.outbound.drain(peers, boot) if peers else []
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
            self._event(t.WANT_SPAN, duration_us)
            outputs.append((self.writer.write_lease_duration, duration_us))
        if parts := replica.drain_parts():
            outputs.append((self.host.on_parts, parts))
        reads = replica.drain_reads()
        if reads:
            outputs.append((self.writer.read, reads))
        if replica.has_notices():
            self.pushes.hub.poll()
        clients: Iterable[int] = replica.drain_clients()
        if self.drainable:
            drainable, self.drainable = self.drainable, []
            clients = dict.fromkeys([*drainable, *clients])
        for id in clients:
            self._drain_client(id, outputs)
        while calls := replica.drain_calls():
            [(id, args)] = calls
            if not self.pushes.take(id, args, self.links[id].resp):
                self._on_call(id, args)
        for _, what in replica.drain_complaints():
            raise Violation(f"replica {self.id} ended a connection of a simulated client: {COMPLAINTS[what]}")
        if not outputs:
            return True
        if self.dying is not None:
            world.random.shuffle(outputs)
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

    def _on_call(self, id: int, args: list[bytes]) -> None:
        if args[0] != b"FPL.CHANGES":
            raise Violation(f"replica {self.id} hands up a request that the simulated clients never send")
        self.replica.watch_changes(id, parse_query(args[1:]))

    def _drain_client(self, id: int, outputs: list[tuple]) -> None:
        replica, link = self.replica, self.links.get(id)
        if link is None:
            return
        if link.full:
            self.undrained[id] = link
            return
        data = replica.drain_client(id)
        if data:
            self.note(self.world.now, self.id, t.TO_CLIENT, id, 0, data)
            outputs.append((link.deliver, data))
        if replica.is_closing(id):
            link.ended = True
            outputs += self.outbound.ends()
            outputs.append((link.hang_up,))
            self.post(("close_client", link))
        elif id in self.stopped and replica.wants_client(id):
            self.inbox[:0] = [("feed_client", link, data) for data in self.stopped.pop(id)]
            self._schedule_now()

HANDLERS: dict[str, Callable[..., None]] = {
    "open_peer": Node._on_open_peer, "feed_peer": Node._on_feed_peer, "feed_frame": Node._on_feed_frame,
    "close_peer": Node._on_close_peer, "open_client": Node._on_open_client, "feed_client": Node._on_feed_client,
    "close_client": Node._on_close_client, "client_reads": Node._on_client_reads, "durable": Node._on_durable,
    "read_done": Node._on_read_done, "limit_log": Node._on_limit_log,
    "lease_duration_stored": Node._on_lease_duration_stored,
    "level_stored": Node._on_level_stored, "token": Node._on_token,
}  # fmt: skip
