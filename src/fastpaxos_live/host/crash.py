"""Keeps in `meta.json` what a majority needs after a crash of this machine (spec/machines/crash.py).

That is the mark of a crash, until the replica has caught up, and the peers that were absent before it: these have
acknowledged nothing that this disk may have dropped, so nobody waits for them. A peer that only a follower
can't reach acknowledges entries along with it, so the master says who is absent.
"""

from contextlib import suppress
from math import ceil

from ..disk.transfer import Part
from ..spec.formats import CLIENT_CONTROL
from ..spec.levels import LEVEL_CRASHES
from ..spec.limits import REPLICAS_MAX
from .context import Context

WAIT_STEP_S = 10  # to which the time left is rounded up for display, so that texts seldom change
TOLD_ROUNDS = 3  # for which a follower believes the master's last word on absent peers


class CrashRecord:
    """The record of one process run."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._partners: tuple[int, ...] = ()
        self._until = 0.0  # when majorities stop waiting for them
        # The last instance applied and the end of the log, when the replica was seen to have caught up.
        self._caught_up_at: tuple[int, int] | None = None
        self._gone_since: dict[int, float] = {}  # peers without which this replica has served, and since when
        self._told = context.data_dir.meta.absent  # the master's absent peers, as last sent or received
        self._told_at = 0.0

    def begin(self) -> None:
        """Tell the replica, which has just started, if its machine has crashed."""
        context, meta = self._context, self._context.data_dir.meta
        if not meta.crashed:
            return
        # The end of the log may have added members, so no id is left out for being unknown.
        self._partners = tuple(id for id in range(1, REPLICAS_MAX + 1) if id not in (meta.replica_id, *meta.absent))
        wait_s = context.limits.crash_wait_s
        self._until = context.now() + wait_s
        context.replica.note_crash(self._partners, round(wait_s * 1e6))
        context.log.info("after a crash, each majority with this replica needs one more until it has caught up")

    def wait(self) -> tuple[tuple[int, ...], int]:
        """Return the peers that this replica's answers name, and for about how many more seconds."""
        left_s = self._until - self._context.now()
        if left_s <= 0 or not self._context.replica.has_crashed():
            return (), 0
        return self._partners, WAIT_STEP_S * ceil(left_s / WAIT_STEP_S)

    async def run(self) -> None:
        """Keep the record up to date until the host stops."""
        context, data_dir, limits = self._context, self._context.data_dir, self._context.limits
        is_last = False
        while not is_last:
            # A peer that returns must leave the record before it acknowledges much.
            is_urgent = data_dir.meta.crashed or data_dir.meta.absent
            is_last = await context.stopping.wait(limits.poll_s if is_urgent else limits.notes_s)
            self._report_expiry()
            meta = data_dir.meta
            record = meta.crashed and not self._has_caught_up(), self._absent()
            if meta.level < LEVEL_CRASHES or record == (meta.crashed, meta.absent):
                continue
            with suppress(OSError):  # the next round tries again
                await context.run(data_dir.record_crash, *record)

    def on_frame(self, frame: Part) -> None:
        """Take a CLIENT_CONTROL frame, which may name a master's absent peers."""
        _, bits, kind, _ = frame
        if not kind and bits & 1:
            self._told = tuple(id for id in range(1, REPLICAS_MAX + 1) if bits >> id & 1)
            self._told_at = self._context.now()

    def _report_expiry(self) -> None:
        context = self._context
        if self._until and context.now() >= self._until:
            self._until = 0.0
            if context.replica.has_crashed() and not context.replica.is_caught_up():
                context.log.warning("majorities wait no longer for replicas that have not returned since the crash")

    def _has_caught_up(self) -> bool:
        # The entries and the promise must be on disk, too, or the next process could lack both them and the mark.
        replica = self._context.replica
        if self._caught_up_at is None and not replica.has_crashed():
            self._caught_up_at = replica.delivered(), replica.appended_position()
        if self._caught_up_at is None:
            return False
        instance, position = self._caught_up_at
        return replica.keeps(instance) and replica.durable_position() >= position

    def _absent(self) -> tuple[int, ...]:
        context, replica, now = self._context, self._context.replica, self._context.now()
        states, recorded = replica.peer_states(), context.data_dir.meta.absent
        gone = [id for id in sorted(context.peers) if not states[id].connected]
        is_master = bool(gone or self._told) and replica.status()["serving"]
        self._gone_since = {id: self._gone_since.get(id, now) for id in gone if is_master and not replica.has_crashed()}
        if is_master:
            long_gone = [id for id, since in self._gone_since.items() if now >= since + context.limits.absent_s]
            self._tell(tuple(id for id in gone if id in (*long_gone, *recorded)), now)
        elif not replica.is_caught_up():
            self._told_at = now  # no master has had a chance to say more
        elif now > self._told_at + TOLD_ROUNDS * context.limits.notes_s:
            self._told = ()
        return tuple(id for id in gone if id in self._told)

    def _tell(self, absent: tuple[int, ...], now: float) -> None:
        context = self._context
        if absent != self._told or absent and now >= self._told_at + context.limits.notes_s:
            self._told, self._told_at = absent, now
            for peer in context.peers:
                context.replica.send_part(peer, CLIENT_CONTROL, 0, sum(1 << id for id in (0, *absent)), 0, b"")
            context.touch()
