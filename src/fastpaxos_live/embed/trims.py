"""Trims the log of a program that keeps its state in its own files, and saves that state when a peer needs it.

A trim writes a *bare* snapshot, which has the moment but no data, once the program's files are durable that far. Peers
only get *whole* ones. Such a one stays while it is fetched, and the next trim replaces it.

The bare snapshot waits for the own log's sync, and only then does the log's beginning move. A trim stays behind the
commit index that each peer reports as durable.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from math import inf

from ..disk.progress import Moment, read_moment
from ..disk.snapshots import BadSnapshot, snapshots
from ..disk.transfer import TRIES, Part
from ..host.exits import reason_of
from ..host.host import Host
from ..host.runtime import sleep
from ..host.throttle import URGENT
from ..spec.levels import LEVEL_BARE
from .delivery import Delivery
from .program import Program
from .snapshots import Data, Reports, Saver, begun
from .standings import Standings

KEPT_BYTES = 1 << 30  # of log, for peers that lag or are down


class Trimmer(Saver):
    """The host's application for such a program."""

    def __init__(self, host: Host, delivery: Delivery, program: Program, standings: Standings) -> None:
        super().__init__(host.context, host.files, Reports(), program.post)
        self._pause_s = host.limits.snapshot_check_s
        self._transfers = host.transfers
        self._delivery = delivery
        self._program = program
        self._standings = standings
        self._whole: dict[int, Moment] = {}  # by instance
        self._bare = 0  # the instance of the newest bare snapshot
        self._is_asked = False  # by a peer
        self._saved_at = self._failed_at = -inf
        self._saving: tuple[int, float] | None = None  # the bytes of the one under way, and when they last grew
        host.transfers.offered, host.transfers.on_none_offered = lambda: self._whole, self._on_asked
        self._look()

    def _look(self) -> None:
        # Healing and a full disk remove snapshots, too.
        directory, cell_id = self._context.data_dir.directory, self._context.data_dir.meta.cell_id
        whole = {}
        for instance in snapshots(directory):
            with suppress(BadSnapshot):
                moment = self._whole.get(instance) or read_moment(directory, cell_id, instance, checks=lambda _: False)
                if moment.is_bare:
                    self._bare = max(self._bare, instance)
                else:
                    whole[instance] = moment
        self._whole = whole

    def _on_asked(self, wanted: Part) -> bool:
        # Returns whether the peer should wait. Otherwise it soon turns to another member.
        now, written = self._context.now(), self._files.written()
        if self._saving is not None:
            self._saving = self._saving if written == self._saving[0] else (written, now)
            return now < self._saving[1] + self._context.limits.pin_s
        # Another one of the same moment would have the name of that which the peer has found damaged.
        damaged = self._whole.get(wanted.size)
        self._is_asked |= not self._rests() and (damaged is None or self._program.applied > damaged.number)
        self.wake()
        return False

    def _rests(self) -> bool:
        # After a failure, for longer than a peer keeps asking.
        return self._context.now() < self._failed_at + 2 * TRIES * self._context.limits.answer_s

    async def _work(self) -> None:
        context, limits = self._context, self._context.limits
        if self._delivery.ahead is not None or self._rests():
            return
        try:
            if self._is_asked:
                await self._save_whole()
            elif not self._transfers.pinned() and context.now() >= self._saved_at + limits.pin_s:
                await self._trim()
        except Exception as error:  # also of `on_save`: a peer's need must not end the members that are well
            self._failed_at = context.now()
            context.log.warning("no snapshot was taken" if self._is_asked else "the log was not trimmed",
                                reason=reason_of(error))  # fmt: skip
        finally:
            self._is_asked = self._is_asked and self._saving is None
            self._saving, self._files.urged = None, 0.0

    async def _ask[T](self, work: Callable[[], T]) -> T:
        job = self._program.ask(work)
        try:
            while not job.is_done:
                await sleep(self._context.limits.poll_s)
        finally:
            job.is_wanted = False
        return await job.result()

    async def _save_whole(self) -> None:
        def begin() -> tuple[Moment, Data]:  # in the program's thread
            self._saving = 0, self._context.now()  # not before, since the program may hang
            assert self._program.callbacks.on_save is not None
            return self._program.moment(), begun(self._program.callbacks.on_save(), may_be_file=False)

        moment, data = await self._ask(begin)
        self._files.urged = URGENT
        await self._files.save(moment.handle, partial(self._copy, moment, data))
        self._whole[moment.handle.instance], self._saved_at = moment, self._context.now()
        self._context.log.info("snapshot taken for a peer", instance=moment.number, size=self._files.size)

    async def _trim(self) -> None:
        if self._context.replica.levels().current < LEVEL_BARE:
            return
        await self._files.run(self._look)
        if (moment := self._target()) is None:
            return
        await self._ask(lambda: None)
        if self._is_asked or self._transfers.pinned():
            return
        self._whole = {}  # first, since the bare one may take the name of one
        await self._files.save(moment.handle, partial(self._copy, moment._replace(is_bare=True), b""))
        await self._files.keep_newest()

    def _target(self) -> Moment | None:
        # Returns the moment for a trim. It is never older than a snapshot, so that it replaces them all.
        cuts, oldest = self._delivery.cuts, self._delivery.size - KEPT_BYTES
        kept = inf if self._files.is_disk_full else self._standings.kept_by_all()
        free = [cut.moment for cut in cuts if cut.size <= oldest or cut.moment.handle.instance <= kept]
        applied = [one for one in free if one.handle.instance > self._bare and one.number <= self._program.applied]
        target = max([*applied, *self._whole.values()], key=lambda one: one.number, default=None)
        return target if target is not None and target.number <= self._program.applied else None
