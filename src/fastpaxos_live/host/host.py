"""The life cycle of a replica: open the directory, recover, serve, and end with a verdict or a clean stop.

A `Host` is one process run. Its driver owns the sockets, the replica's turns and the log's writes:

    host = Host(runtime, limits, directory, ...)    # locks the directory
    host.recover(make_replica, load, ...)           # loads a snapshot and replays the log
    host.start(host.store(saving, edge.keep_free))  # then the driver calls the `on_` methods
    await host.stop()                               # after the edge has stopped

After a verdict whose exit code is AGAIN, the driver may stop the host and go on with a new one in the same process.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Protocol, cast

from ..disk.datadir import Identity, open_data_dir
from ..disk.files import Directory, LostState
from ..disk.groups import Progress
from ..disk.log_mark import LogMark, begin_mark, has_mark
from ..disk.startup import SMALLER, Load, Restarts, Started, start_up
from ..disk.transfer import Part
from ..interfaces import Config, ReplicaDriver
from ..peers.handshake import COUNTER_SHIFT, Greeter, Terms
from ..peers.lineage import new_founding
from ..peers.seats import Membership, Seat
from ..spec.formats import AUDIENCE, CLIENT_CONTROL, FACTS, SNAPSHOT_TURN
from ..spec.levels import LEVEL_MAX
from .bare_healing import BareHealer, BareWatch
from .context import Context
from .copies import Copies
from .crash import CrashRecord
from .exits import Fatal, LevelUnsupported, MustRebuild, Outnumbered
from .faults import MemoryFaults
from .following import Following, check_member, replaced
from .founding import watch_founding
from .headroom import Headroom
from .healing import Cure, FileWatch, Healer, StoreWatch
from .health import Health
from .limits import HostLimits
from .log_mark import keep_mark
from .rebuild import keep_notes, load_notes, log_if_rebuilding, watch_rebuild
from .roster import Roster, configured_before, former_addresses, is_at, newest_membership, recall, was_added_again
from .runtime import ANY_THREAD, SCRUB_THREAD, WATCH_THREAD, Runtime, Task, join
from .saving import Saving
from .scrub import Scrubber
from .settings import ALWAYS, LogTuning, LogWriter
from .snapshot_files import SnapshotFiles
from .snapshots import Snapshots, Turns
from .throttle import CatchUpThrottle
from .transfers import Transfers
from .witness import watch_witness


class Application(Cure, Protocol):
    """The part that takes snapshots of the state above the log: of the store, or of a program."""

    def start(self) -> None: ...

    def on_disk_full(self, is_full: bool) -> None: ...

    async def stop(self) -> None: ...


class Host:
    """One process run of a replica."""

    def __init__(
        self, runtime: Runtime, limits: HostLimits, directory: Directory, identity: Identity, *, new: bool,
        replicas: int, fsync: str, segment_bytes: int, level_max: int = LEVEL_MAX, reuse: bool = True,
        seats: Sequence[Seat] = (), known: Membership | None = None, begins_with_all: bool = False,
        witnesses: Collection[str] = (),
    ) -> None:
        """Lock the directory; see `open_data_dir` for `new` and `reuse`. Raises one of `disk.startup.REFUSALS`.

        `seats` are the `replicas` members of the configuration. A replica that joins has got `known` from the cell.
        With a lower `level_max` the host acts as an older program. `begins_with_all`: `new` may be set at every start.
        `witnesses` are names, perhaps with that of this replica.
        """
        self.runtime = runtime
        self._witnesses, self.is_witness = witnesses, identity.replica in witnesses
        self.limits = replace(limits, undo_s=0) if self.is_witness else limits
        self.verdict: Fatal | None = None  # the first reason to end, also one during a stop
        self.on_audience: Callable[[int, Part], None] = lambda peer, part: None  # a driver with pushes sets it
        self.on_client_control: Callable[[int, Part], None] = lambda peer, part: None  # one with connections sets it
        self._configured = seats or [Seat(id, "") for id in range(1, replicas + 1)]
        self._founders, self._kept = replicas, None
        if known is not None:  # a replica with a higher id never voted among the founders, and the core needs its id
            self._founders = max(known.founders or max(known.present()), identity.replica_id)
        if recalled := recall(directory, identity.cell_id, identity.replica):
            _, self._founders, self._kept = recalled
        self._known = newest_membership(self._kept, known)
        if self._known is not None:
            replicas = len({identity.replica_id, *self._known.present()})
            new = new and replicas == 1  # an empty directory must not found that cell again
        self._former = former_addresses(directory) if recalled else []
        self._configured_before = configured_before(directory) if recalled else ""
        self._fsync = fsync
        self.tuning: LogTuning | None = None  # a bare log has no logged settings
        self._healer: Healer | None = None
        self._healing: list[Task] = []  # the healer, and those that look for damage
        self._level_max = level_max
        # A blank disk may be that of a cell of one that has grown. Only the others know, so they get time to call.
        wait_s = limits.founding_s if begins_with_all and replicas == 1 else 0
        self.data_dir = open_data_dir(
            directory, identity, new=new, replicas=replicas, fsync=fsync, disk_id=runtime.random_id(),
            segment_bytes=segment_bytes, saving=runtime.new_lock(), level_max=level_max, reuse=reuse,
            first_wait_us=round(wait_s * 1e6))
        if wait_s and self.data_dir.is_new:
            runtime.log.info("the data directory is new: waiting in case the cell exists", seconds=wait_s)

    def recover[R: Restarts](
        self, make_replica: Callable[[Config], R], load: Load[R], *, beat_us: int, touch: Callable[[], None],
        on_end: Callable[[Fatal], None], progress: Progress | None = None, smaller: str = SMALLER,
    ) -> Started[R]:
        """Restore the replica from its files, or begin a rebuild. Raises Removed, and as `start_up` does.

        `make_replica` gets the settings that come from the directory. Later the host calls `touch` when the replica
        needs a turn, and `on_end` once with its verdict.
        """
        runtime, data_dir, log = self.runtime, self.data_dir, self.runtime.log

        founding = new_founding(runtime.wall_ms(), data_dir.meta.disk_id)

        def make(incarnation: int) -> R:
            meta = data_dir.meta
            own = Config(
                incarnation=incarnation, silence_us=meta.lease_us, disk_id=meta.disk_id,
                segment_bytes=meta.segment_bytes, level_max=self._level_max, level_stored=meta.level, founding=founding)
            if self.is_witness:
                own["witness"] = True
            if self._known is not None:  # the configuration has no say any more
                own["replica"], own["replicas"] = meta.replica_id, self._founders
                own["texts"] = own["clients"] = [""] * self._founders
            return make_replica(own)

        if self._known is not None and self._known.generation >= data_dir.meta.generation:
            check_member(self._known, data_dir)  # before anything is repaired
            self._check_seat(self._known)
        began = runtime.now()
        started = start_up(data_dir, runtime.boot_id(), make, runtime.new_lock(), progress, load, smaller)
        found = started.found
        seat = self._known.named(data_dir.meta.replica) if self._known is not None else None
        log_if_rebuilding(data_dir, log, is_learner=seat is not None and not seat.is_voter and not found.position)
        for reason in started.unused:
            log.warning("a snapshot can't be used", reason=reason)
        if found.tail != "clean":
            log.warning("the incomplete end of the log was truncated", tail=found.tail, position=found.position)
        seconds = round(runtime.now() - began, 3)
        log.info("log replayed", position=found.position, snapshot=started.snapshot, seconds=seconds)
        self._on_end = on_end
        replica = cast(ReplicaDriver, started.replica)
        roster = self.roster = Roster(
            replica, data_dir, self._configured, self._known, runtime.now, self._former, runtime.wall_ms,
            self._witnesses)
        context = self.context = Context(
            runtime, self.limits, replica, data_dir, started.storage, roster.peers, touch, self.fail)
        context.roster = roster
        self.following = Following(context, roster, self._founders, self._kept, self._configured_before)
        self.notes = load_notes(context, was_used=found.position > 0)
        self.first_call = (data_dir.meta.boots + 1) << COUNTER_SHIFT  # above all calls of earlier runs
        self.catch_up = CatchUpThrottle(self.limits, beat_us / 1e6)
        self.transfers = Transfers(context)
        self.files = SnapshotFiles(context, self.transfers.pinned)
        self.faults = MemoryFaults(context)
        self._crash = CrashRecord(context)
        self.health = Health(context, self.notes, self._crash)
        context.lacks_space = self.health.lacks_space
        self._turns = Turns(context)
        return started

    def _check_seat(self, known: Membership) -> None:
        # A removed replica may have been told at this start that its name is a member's again.
        data_dir, meta = self.data_dir, self.data_dir.meta
        if self._kept is None or not was_added_again(self._kept, known, meta.replica_id, meta.replica):
            return
        seat = known.seats[meta.replica_id - 1]
        if not is_at(seat, self._configured, self._kept):
            raise replaced(seat, data_dir)
        if meta.boots:
            data_dir.begin_rebuild(LostState("this replica was removed, and added again"))

    def greeter(self, terms: Terms) -> Greeter:
        """Return the maker of this run's handshakes."""
        meta = self.data_dir.meta
        greeter = Greeter(
            terms, meta.replica_id, meta.incarnation, self.notes, lambda text: self.fail(LevelUnsupported(text)),
            self.roster, lambda text: self.fail(Outnumbered(text)))
        greeter.is_fsync_logged = lambda: self.tuning is not None and self.tuning.is_fsync_logged
        self.health.awaited = greeter.awaited
        if awaited := greeter.awaited():
            self.runtime.log.info("the data directory is new: waiting for all peers, or one with data", peers=awaited)
        return greeter

    def store(self, saving: Saving, keep_free: Callable[[int], None]) -> Application:
        """Return the application for a replica of the key-value store. `keep_free` is that of the edge."""
        parts = self.context, self.files, self._turns, saving
        if self.is_witness:
            return Copies(*parts, keep_free=keep_free, health=self.health, transfers=self.transfers)
        return Snapshots(*parts, Headroom(self.context, self.files.written, keep_free), self.health)

    def run_as_founder(self, listed: Callable[[], tuple[str, ...]]) -> None:
        """Keep the `listed` members a majority (`founding.py`). That may read files. Call this before any handshake."""
        context = self.context
        context.reads_founders, self.roster.founders[self.roster.name] = listed, listed()
        context.spawn(watch_founding, context)

    def tune(self, writer: LogWriter, batch_bytes: int, window: int, batch_requests: int = 0) -> LogTuning:
        """Let the logged settings of the store replace the configured ones. Call this before `start`."""
        self.tuning = LogTuning(self.context, writer, self._fsync, batch_bytes, window, batch_requests)
        self._fsync = self.tuning.in_force
        return self.tuning

    def start(self, application: Application, lease_us: int) -> None:
        """Record the start in the directory, and start the replica, which grants that lease. Raises OSError."""
        context, runtime = self.context, self.runtime
        is_marked = has_mark(self.data_dir.directory, self.data_dir.meta)
        mark = self._begin_mark()
        self.data_dir.begin(self._fsync, runtime.boot_id(), lease_us, context.replica.highest(), has_mark=is_marked)
        context.replica.relax_syncs(self._fsync != ALWAYS)
        self._application = application
        self._recording = [context.spawn(keep_notes, context, self.notes), context.spawn(self.following.run)]
        synced = context.replica.durable_position if self.tuning is None else self.tuning.synced_position
        self._recording.append(context.spawn(keep_mark, context, mark, synced))
        if not self.data_dir.meta.incarnation or context.peers and not context.replica.highest():
            self._recording.append(context.spawn(watch_rebuild, context))
        self.faults.start()
        application.start()
        if isinstance(application, Snapshots):  # a bare log has no status, and nobody to ask for it
            self.health.start(lease_us)
        self._start_healing(application)
        self.transfers.start()
        context.replica.start(runtime.boot_us(), runtime.wall_ms())
        self._crash.begin()
        self._recording.append(context.spawn(self._crash.run))
        if self.is_witness:
            context.spawn(watch_witness, context)

    def _start_healing(self, application: Application) -> None:
        context, health, limits = self.context, self.health, self.limits
        if not (limits.scrub_bytes_per_s or limits.files_check_s):
            return
        watch: Callable[[], FileWatch]
        if isinstance(application, Snapshots):
            healer = Healer(context, health, application)
            watch = partial(StoreWatch, context, health, healer, application)
        else:
            healer = BareHealer(context, health, application, self.on_state_lost)
            watch = partial(BareWatch, context, health, healer)
        self._healer = healer
        self._healing.append(context.spawn(healer.run))
        if limits.scrub_bytes_per_s:
            self._healing.append(context.spawn(Scrubber(context, health, healer).run))
        if limits.files_check_s:
            self._healing.append(context.spawn(watch().run))

    def _begin_mark(self) -> LogMark:
        data_dir, replica = self.data_dir, self.context.replica
        run = data_dir.runs(replica.highest())[-1]
        mark = begin_mark(data_dir.directory, data_dir.meta, run, replica.durable_position())
        self.context.storage.mark = mark
        if mark.failure:
            self.runtime.log.warning("the mark of how far the log is synced can't be written", reason=mark.failure)
        return mark

    # --- events from the driver
    def on_parts(self, parts: list[Any]) -> None:
        """Take the frames of `drain_parts`."""
        for peer, type, *fields in parts:
            part = Part._make(fields)
            if type == SNAPSHOT_TURN:
                self._turns.on_frame(peer, bool(part.offset))
            elif type == AUDIENCE:
                self.on_audience(peer, part)
            elif type == CLIENT_CONTROL:
                self._crash.on_frame(part)
                self.on_client_control(peer, part)
            elif type == FACTS:
                self.health.on_frame(peer, part)
            else:
                self.transfers.on_frame(peer, type, part)

    def on_disk_full(self, reason: str, effect: str = "writes will be refused") -> None:
        """Note why the log can't grow; "": it can again."""
        if reason:
            self.runtime.log.error(f"no new log file can be made, {effect}", reason=reason)
        else:
            self.runtime.log.info("the disk has free space for the log again")
        self.transfers.is_disk_full = bool(reason)
        self._application.on_disk_full(bool(reason))

    def heals(self, position: int, size: int) -> bool:
        """Take a part of the log that can't be read as it was written. Return False if the replica must end."""
        return self._healer is not None and self._healer.report_read(position, size)

    async def heal_before_stop(self, is_cut_short: Callable[[], bool]) -> None:
        """Look at the files once more, and wait a while for the cure of any damage. The replica must still serve."""
        if self._healer is not None:
            await self._healer.finish(lambda: self.verdict is not None or is_cut_short())

    def on_state_lost(self, what: str) -> None:
        """End, since a peer knows that this disk has lost something. The next start rebuilds the replica."""
        try:
            self.following.record()  # they may be news, and the next start needs to know that there are peers
            self.data_dir.require_rebuild()
        except OSError as error:
            self.fail(self.disk_failed(error))
        else:
            self.fail(MustRebuild(what))

    def disk_failed(self, error: OSError) -> Fatal:
        """Return the verdict for an error of the data directory."""
        if self.health.lost_files:
            return Fatal(f"files of {self.data_dir.directory.path} were lost: {self.health.lost_files}")
        return Fatal(f"data directory {self.data_dir.directory.path}: {error}")

    def disk_hangs(self) -> Fatal:
        """Return the verdict for a disk that holds up a stop."""
        return Fatal(f"the disk did not finish within {self.limits.stop_s:.0f} s")

    def fail(self, verdict: Fatal) -> None:
        """End the run for this reason, unless there is an earlier one."""
        if self.verdict is None:
            self.verdict = verdict
            self._on_end(verdict)

    async def stop(self) -> None:
        """End all tasks, and close the log. Without a verdict, record a clean stop. Raises Fatal.

        The driver must have synced the log.
        """
        context = self.context
        context.stopping.set()
        self.following.wake()
        for task in self._healing:
            task.cancel()
        if isinstance(self._healer, BareHealer):  # the process goes on, so their file operations must end
            for thread in WATCH_THREAD, SCRUB_THREAD:
                await context.run(int, thread=thread)
        if self.tuning is not None and self.tuning.task is not None:
            self._recording.append(self.tuning.task)
        if not await join(self.runtime, [task.ended for task in self._recording], self.limits.stop_s):
            raise self.disk_hangs()
        await self._application.stop()
        await self.transfers.stop()
        context.storage.close()
        if self.verdict is not None:
            return
        job = context.submit(ANY_THREAD, self.data_dir.end, context.replica.durable_position())
        if not await job.reported.wait(self.limits.stop_s):
            raise self.disk_hangs()
        try:
            await job.result()
        except OSError as error:
            raise self.disk_failed(error) from None
