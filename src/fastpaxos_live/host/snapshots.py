"""Takes snapshots of one replica's store while it serves (PML 5.5).

The loop makes one chunk at a time, and a thread writes them. Both leave most of their time to clients, until the
pressure on the snapshot grows (throttle.py).
"""

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from math import inf

from ..disk.names import snapshot_name, snapshots
from ..disk.scrub import Damaged, Lost
from ..disk.snapshots import KEPT, BadSnapshot, Handle, SnapshotWriter, read_handle
from ..interfaces import Checks, Status
from ..spec.formats import SNAPSHOT_GIVEN_UP, SNAPSHOT_MORE, SNAPSHOT_TURN
from .context import Context
from .exits import reason_of
from .facts import Saved
from .headroom import Headroom
from .health import Health
from .runtime import Event, Timer, sleep
from .saving import CANCELLED, Saving
from .snapshot_files import SnapshotFiles, is_outdated
from .throttle import EASY, FULL, LOOP_SLEEP, URGENT, log_pressure, sleep_share

SIZES = 2  # the log grows by this many times the last snapshot before the next one: a large store is written seldom
WORK_SHARE = 32  # bytes of `apply_work` that count as one of the log: a start has to do that work again
ATTEMPTS = (EASY, URGENT, FULL)  # the least pressure of each. Only the last one may exceed the budget for memory
PATIENCE = 2  # a snapshot waits for its turn until this many times the usual log or time has passed
TURN_REPEATS = 3  # a peer's turn ends when this many announcements are missing: it may be gone


class GivenUp(Exception):
    """No snapshot can be taken now."""


class _Overloaded(Exception):
    """An attempt needed too much memory for entries that have changed."""


@dataclass(slots=True)
class _Cure:
    damage: Damaged
    ended: Event
    has_worked: bool = False


def _replay_cost(status: Status) -> int:
    # Returns what a replay of the whole log costs, in bytes of log.
    return status["log_position"] + status["apply_work"] // WORK_SHARE


class Turns:
    """Lets the replicas of a cell take turns with their snapshots.

    A write waits for the faster majority, so it hardly notices one slow follower. Each replica announces that it writes
    a snapshot, and its peers put theirs off. Nothing depends on that: if a frame is lost, two snapshots overlap.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._until: dict[int, float] = {}  # by peer: when its turn ends

    def on_frame(self, peer: int, writes: bool) -> None:
        """Take a peer's announcement."""
        self._until[peer] = self._context.now() + TURN_REPEATS * self._context.limits.turn_repeat_s if writes else 0.0

    def holder(self) -> int:
        """Return a peer that writes a snapshot; 0: there is no such peer."""
        return next((peer for peer, until in self._until.items() if self._context.now() < until), 0)

    @contextmanager
    def held(self) -> Iterator[None]:
        """Announce that this replica writes a snapshot, until the context ends."""
        timer: Timer

        def repeat() -> None:
            nonlocal timer
            self._announce(True)
            timer = self._context.runtime.call_later(self._context.limits.turn_repeat_s, repeat)

        repeat()
        try:
            yield
        finally:
            timer.cancel()
            self._announce(False)

    def _announce(self, writes: bool) -> None:
        for peer in self._context.peers:
            self._context.replica.send_part(peer, SNAPSHOT_TURN, 0, int(writes), 0, b"")
        self._context.touch()


class Snapshots:
    """Takes a snapshot when a client asks for one, and when one is due.

    * The log has grown by `snapshot_log_bytes`, or caused as much work; or the data has shrunk a lot.
    * Something has changed, and the last snapshot began `snapshot_period_s` ago.
    * The log is about to fill the disk.
    * A witness asks for one.

    One that can wait does so while a peer writes one, but only until twice as much log or time has passed.
    """

    def __init__(
        self, context: Context, files: SnapshotFiles, turns: Turns, saving: Saving, headroom: Headroom, health: Health
    ) -> None:
        self._context = context
        self._replica = context.replica
        self._limits = context.limits
        self._files = files
        self._turns = turns
        self._saving = saving
        self._headroom = headroom
        self._health, health.saved = health, self._saved
        self._is_ordered = False  # a witness waits for the snapshot under way
        self._woken = Event()
        health.on_wanted = self._woken.set
        self._cure: _Cure | None = None  # that the healer waits for
        self._curing: Damaged | None = None  # that the snapshot under way replaces
        runtime, directory = context.runtime, context.data_dir.directory
        saving.notify, saving.now, saving.wall_ms = self._on_command, runtime.now, runtime.wall_ms
        saving.last = runtime.wall_ms() // 1000
        known = snapshots(directory)[:KEPT]
        newest = saving.instance = max(known, default=0)
        self._sizes = deque([directory.size(snapshot_name(at)) for at in known] or [0], KEPT)  # newest first
        self._since = self._replica.needs_from(newest)  # the cost from here on counts towards the next snapshot
        period_s = self._limits.snapshot_period_s
        self._due_at = context.now() + max(period_s - (self._age_s(newest) if newest and period_s else 0), 0)
        self._failed_at = -inf  # when the last one failed, unless one has succeeded since
        self._failed_bytes = 0  # the bound for its size
        self._waits_for = 0  # the peer whose turn it is while a snapshot is due here; 0: there is no such peer
        self._attempt = 0  # index into ATTEMPTS
        self._began_cost = 0  # when the attempt under way began
        self._is_overloaded = False  # it is given up
        self._was_full = False  # the disk has been full during it
        self._step_s = self._longest_s = 0.0  # processor time of the loop for the last step, and for the longest one

    def _age_s(self, instance: int) -> float:
        # Returns how long ago the snapshot with this instance was taken, 0 if that is unknown.
        data_dir = self._context.data_dir
        try:
            taken_ms = read_handle(data_dir.directory, data_dir.meta.cell_id, instance).time_ms
        except (OSError, BadSnapshot):
            return 0
        return max(0, self._context.runtime.wall_ms() - self._replica.cell_clock().offset_ms - taken_ms) / 1000

    def start(self) -> None:
        self._headroom.start()
        self._task = self._context.spawn(self._run)
        self._pruning = self._context.spawn(self._prune) if self._files.has_undo_files else None
        self._woken.set()  # or a replica that never runs for a second would take none

    async def stop(self) -> None:
        if self._pruning is not None:
            self._pruning.cancel()
        await self._files.stop(self._task)

    async def _prune(self) -> None:
        # This has a task of its own, since the disk also fills up while a snapshot is written.
        while True:
            await self._files.prune(self._headroom.snapshot_bytes())
            await sleep(self._limits.snapshot_check_s)

    def on_disk_full(self, is_full: bool) -> None:
        """On a full disk, soon keep only the newest snapshot, and take a newer one."""
        if is_full:
            self._woken.set()

    async def replace(self, damage: Damaged) -> bool:
        """Take a snapshot, and give up the files that depend on a damaged place. Return whether that has worked."""
        self._cure = cure = _Cure(damage, Event())
        self._woken.set()
        await cure.ended.wait()
        return cure.has_worked

    async def _heal(self, cure: _Cure) -> None:
        self._cure, self._curing, taken = None, cure.damage, self._saving.taken
        try:
            await self._take()
            cure.has_worked = self._saving.taken > taken and await self._files.drop_damaged(cure.damage)
        finally:
            self._curing = None
            cure.ended.set()

    async def fits_log_file(self) -> bool:
        """Return whether the disk has room for another file of the log now, besides that for a snapshot."""
        await self._headroom.measure()
        return self._headroom.fits_log_file()

    def abandon(self) -> None:
        """Give up the snapshot under way, if there is one."""
        self._files.abandon()

    def _on_command(self) -> None:
        if self._saving.cancelled:
            self._files.abandon(at_once=False)
        self._woken.set()

    # --- when
    def _cost(self) -> int:
        return _replay_cost(self._replica.status())

    def _is_full(self) -> bool:
        return self._replica.status()["disk_full"]

    def _lacks_space(self) -> bool:
        return self._is_full() or self._headroom.is_low()

    def _is_filling_up(self) -> bool:
        # Whether the log needs a snapshot soon. One that may not fit would stop the log, so it waits for a full disk.
        fits, limits = self._headroom.surplus >= 0, self._limits
        may_fit = fits or self._headroom.snapshot_bytes() < self._failed_bytes  # that is only an upper bound
        return (
            (fits or self._is_full())
            and self._context.now() >= self._failed_at + (limits.full_retry_s if may_fit else limits.retry_s)
            and self._headroom.is_half_used(self._replica.needs_from(self._saving.instance)))

    def _has_shrunk(self) -> bool:
        return (
            self._limits.snapshot_log_bytes > 0 and self._replica.delivered() > self._saving.instance
            and self._context.now() >= self._failed_at + self._limits.retry_s
            and is_outdated(self._limits, max(self._sizes), self._headroom.snapshot_bytes()))

    def _saved(self) -> Saved | None:
        saving = self._saving
        failures = saving.begun - saving.taken - (saving.began is not None)
        return Saved(saving.instance, self._headroom.snapshot_bytes(), saving.busy, failures)

    def _is_wanted(self) -> bool:
        # Whether a witness asks for a snapshot that this replica can take.
        if not self._health.witnesses():
            return False
        own, newest = self._context.data_dir.meta.replica_id, self._saving.instance
        orders, delivered = (facts.wanted for facts in self._health.peer_facts().values()), self._replica.delivered()
        return any(each is not None and each.peer == own and newest < each.instance <= delivered for each in orders)

    def _is_due(self, times: int = 1) -> bool:
        # Whether one can't wait, or the usual log or time has passed that many times.
        log_bytes, period_s = self._limits.snapshot_log_bytes, self._limits.snapshot_period_s
        if self._saving.asked or self._is_filling_up() or (times == 1 and self._has_shrunk()):
            return True
        if self._context.now() >= self._failed_at + self._limits.full_retry_s and self._is_wanted():
            return True
        if log_bytes > 0 and self._cost() >= self._since + times * max(log_bytes, SIZES * self._sizes[0]):
            return True
        is_late = period_s > 0 and self._context.now() >= self._due_at + (times - 1) * period_s
        return is_late and self._replica.counts()["changes"] > self._saving.covers

    def _may_begin(self) -> bool:
        if self._context.now() < self._context.move_waits_until and not self._is_filling_up():
            return False  # under heavy writes one snapshot follows the other, and the move would never begin
        is_due, waited_for = self._is_due(), self._waits_for
        self._waits_for = self._turns.holder() if is_due and not self._is_due(PATIENCE) else 0
        if self._waits_for not in (0, waited_for):
            self._context.log.info("a snapshot waits for that of another replica", peer=self._waits_for)
        return is_due and not self._waits_for

    async def _run(self) -> None:
        while True:
            await self._woken.wait(self._limits.snapshot_check_s)
            self._woken.clear()
            try:
                if self._lacks_space():
                    await self._files.free_space(self._lacks_space)
                    await self._headroom.measure()
                else:
                    await self._files.tidy()
                if self._cure is not None:
                    await self._heal(self._cure)
                elif self._may_begin():
                    await self._take()
            except Exception as error:  # the replica goes on, and the next attempt may succeed
                self._context.log.exception("snapshots failed")
                if self._saving.began is not None:
                    self._saving.end(0, repr(error))

    # --- how
    async def _take(self) -> None:
        began, size = self._context.now(), self._headroom.snapshot_bytes()
        self._due_at = began + self._limits.snapshot_period_s
        self._saving.begin(self._replica.counts()["changes"])
        try:
            instance = await self._make()
        except (OSError, MemoryError, BadSnapshot, GivenUp) as error:
            self._failed_bytes, self._saving.is_disk_error = size, isinstance(error, OSError)
            self._note_failure(reason_of(error))
            return
        is_repeated = instance == self._saving.instance
        if not is_repeated:
            self._sizes.appendleft(self._files.size)
        self._since, self._failed_at = self._began_cost, -inf  # it replaces nothing that was logged meanwhile
        self._saving.end(instance)
        self._context.log.info(
            "snapshot taken", instance=instance, size=self._files.size, seconds=round(self._context.now() - began, 3),
            longest_step_ms=round(self._longest_s * 1000, 3))
        await self._files.compact(self._limits.snapshots_kept)
        if is_repeated:
            await self._files.drop_outdated()
        await self._headroom.measure()
        if self._lacks_space():
            self._woken.set()

    def _note_failure(self, reason: str) -> None:
        log, reason = self._context.log, CANCELLED if self._saving.cancelled else reason
        (log.info if self._saving.cancelled else log.warning)("no snapshot was taken", reason=reason)
        self._since, self._failed_at = self._cost(), self._context.now()
        self._due_at = min(self._due_at, self._failed_at + self._limits.retry_s)
        self._saving.end(0, reason)

    async def _make(self) -> int:
        # Returns the snapshot's instance.
        with self._turns.held():
            return await self._escalate()

    async def _escalate(self) -> int:
        # Makes attempts under growing pressure, and returns the snapshot's instance.
        if not self._replica.delivered():
            raise GivenUp("the log is empty")
        while True:
            try:
                instance = await self._attempt_once()
            except _Overloaded:
                self._attempt += 1
                self._context.log.warning(
                    "a snapshot begins again, and throttles clients more: too much data changed while it was written")
            else:
                self._attempt = max(0, self._attempt - 1)  # writes are probably as frequent as before
                return instance

    async def _attempt_once(self) -> int:
        # Raises OSError, BadSnapshot, GivenUp or _Overloaded.
        self._longest_s, self._is_overloaded, self._was_full = 0.0, False, False
        while (begun := self._on_loop(self._replica.begin_snapshot)) is None:  # the last one's memory is being freed
            await sleep(self._limits.poll_s)
        handle, began_us = Handle._make((*begun, self._replica.members())), self._context.runtime.boot_us()
        self._began_cost, self._saving.covering = self._cost(), self._replica.counts()["changes"]

        async def copy(writer: SnapshotWriter) -> None:
            await self._copy(writer)
            await self._confirm(began_us)

        watch = self._context.spawn(self._watch)
        try:
            await self._files.save(handle, copy)
        except BadSnapshot:
            if self._is_overloaded:
                raise _Overloaded from None
            raise
        finally:
            watch.cancel()
            self._on_loop(self._replica.end_snapshot)
        return handle.instance

    def _on_loop[T](self, work: Callable[[], T]) -> T:
        # Does a part of the snapshot that blocks the loop, and notes for how long.
        result, self._step_s = self._context.runtime.timed(work)
        self._longest_s = max(self._longest_s, self._step_s)
        self._saving.loop_s += self._step_s
        return result

    async def _watch(self) -> None:
        # Entries also change while the snapshot waits for the disk, which may hang.
        while True:
            self._is_ordered = self._is_wanted()
            await sleep(self._limits.poll_s)
            self._update_pressure()

    def _update_pressure(self) -> Status:
        # Also gives up the attempt under way if it has used up its memory.
        status, files = self._replica.status(), self._files
        memory = status["snapshot_kept_percent"] / self._limits.snapshot_memory_percent
        replay = log_pressure(self._limits, _replay_cost(status) - self._began_cost, files.written())
        space = files.grown() / max(1, files.grown() + self._headroom.surplus)
        files.is_disk_full = status["disk_full"]
        self._was_full |= files.is_disk_full
        is_lost = isinstance(self._curing if self._cure is None else self._cure.damage, Lost)  # perhaps at all replicas
        files.urged = max(ATTEMPTS[self._attempt], memory, replay, space, URGENT * (is_lost or self._is_ordered))
        if memory > 1 and self._attempt + 1 < len(ATTEMPTS):
            self._is_overloaded = True
            self._replica.end_snapshot()
            files.abandon(at_once=False)
        return status

    async def _copy(self, writer: SnapshotWriter) -> None:
        chunks: list[tuple[int, int, int, bytes]] = []  # for one sync: waking the thread costs as much as a chunk

        def write() -> None:
            for chunk in chunks:
                writer.add(*chunk)

        state, served = SNAPSHOT_MORE, 0
        while state == SNAPSHOT_MORE:
            status = self._update_pressure()
            if self._is_overloaded:
                raise _Overloaded
            if self._saving.cancelled:
                raise GivenUp(CANCELLED)
            served_before, served = served, status["operations"] + status["reads"]
            state, section, database, count, payload = self._on_loop(self._replica.step_snapshot)
            if state == SNAPSHOT_GIVEN_UP:
                raise GivenUp("it found a memory fault")
            if state != SNAPSHOT_MORE:  # it has all entries, and must not be given up for them any more
                self._on_loop(self._replica.end_snapshot)
            sleep_s = LOOP_SLEEP * sleep_share(self._files.pressure()) * self._step_s if served != served_before else 0
            wake_at = self._context.now() + sleep_s
            if payload:
                chunks.append((section, database, count, payload))
            if state != SNAPSHOT_MORE or sum(len(chunk[-1]) for chunk in chunks) >= self._files.step_bytes():
                await self._files.step(write)
                chunks.clear()
            await self._files.sleep(max(0, wake_at - self._context.now()))

    async def _confirm(self, since_us: int) -> None:
        # Waits until a peer has had the same state since the snapshot began. So a corrupt state reaches neither a later
        # process nor, in a snapshot, the peers: the right one could then be outvoted.
        #
        # A replica whose disk is full lags, so it can't be compared, and only this snapshot lets it catch up. So may a
        # peer that needs a damaged part of this replica's log.
        deadline = self._context.now() + self._limits.confirm_s
        while (checks := self._replica.checks())["same_us"] <= since_us:
            if self._replica.status()["quorum"] == 1 and not checks["doubted"]:
                return  # a sole voter, as after a recovery, has no peer to wait for
            if self._saving.cancelled:
                raise GivenUp(CANCELLED)
            if self._is_witnessed(checks, is_late=self._context.now() >= deadline):
                return
            if self._context.now() >= deadline:
                if (self._was_full or self._curing is not None) and not checks["doubted"]:
                    state = "full" if self._was_full else "damaged"
                    self._context.log.warning(
                        f"a snapshot is kept that no peer has confirmed, since the disk is {state}")
                    return
                raise GivenUp("no peer confirmed the state")
            await sleep(self._limits.poll_s)

    def _is_witnessed(self, checks: Checks, *, is_late: bool) -> bool:
        # With a witness, a cell goes on while no other store can confirm anything, and it must compact meanwhile.
        # A doubt lapses when its peer leaves, so only a later match clears this replica.
        status, witnesses = self._replica.status(), self._health.witnesses()
        if witnesses.isdisjoint(status["linked"]) or checks["differed_us"] > checks["same_us"] or checks["doubted"]:
            return False
        has_peer = not witnesses.issuperset({*status["linked"]} - {self._context.data_dir.meta.replica_id})
        is_old = self._context.runtime.boot_us() >= checks["same_us"] + self._limits.confirm_s * 1e6
        return is_late or is_old and not has_peer
