"""A witness's snapshots: it has no keys, so it copies those of a full replica (docs/internals/protocol.md).

It copies from a follower if one keeps up, and asks for a new snapshot for SAVE, damage or a filling disk. If it has not
applied a copy's instance, it installs the copy like any replica: its log may be too full ever to get there. A lone full
replica needs no master to keep an unconfirmed snapshot, since only that may free the witness's disk for an election.

It names a copy once its own log is durable up to there, and has the same hash.

A witness with only a log would not do. If it cut at its commit index, nobody might have what the lagging replica lacks.
If it cut at the slowest full replica, one absent replica would fill its disk.
"""

from collections.abc import Callable

from .context import Context
from .facts import Facts, Saved, Wanted
from .headroom import Headroom
from .health import Health
from .runtime import sleep
from .saving import CANCELLED, Saving
from .snapshot_files import SnapshotFiles
from .snapshots import GivenUp, Snapshots, Turns
from .transfers import Transfers


class Copies(Snapshots):
    """Copies each new snapshot of one peer. For a client, a filling disk or damage, it asks that peer for one."""

    def __init__(
        self,
        context: Context,
        files: SnapshotFiles,
        turns: Turns,
        saving: Saving,
        *,
        keep_free: Callable[[int], None],
        health: Health,
        transfers: Transfers,
    ) -> None:
        headroom = Headroom(context, lambda: transfers.receiver.offset, keep_free, self._next_bytes)
        super().__init__(context, files, turns, saving, headroom, health)
        self._transfers = transfers
        self._bytes = self._sizes[0]  # of the next snapshot, by the last word of the peers
        self._least = 0  # instance of the copy under way
        self._tried = 0  # the instance of the last copy that was begun
        self._failed_source = 0  # of the last copy, if that has failed

    def _offers(self) -> dict[int, tuple[Facts, Saved]]:
        peers = self._health.peer_facts()
        return {id: (facts, facts.saved) for id, facts in peers.items() if facts.saved and not facts.is_rebuilding}

    def _source(self) -> tuple[Facts, Saved] | None:
        # Returns a follower that keeps up, if there is one: the master has more to do.
        def rank(offer: tuple[Facts, Saved]) -> tuple[bool, ...]:
            facts, _ = offer
            return facts.id == self._failed_source, facts.is_behind, not facts.is_fit, facts.reign is not None

        return min((offer for _, offer in sorted(self._offers().items())), key=rank, default=None)

    def _next_bytes(self) -> int:
        self._bytes = max((saved.next_bytes for _, saved in self._offers().values()), default=self._bytes)
        return self._bytes

    def _saved(self) -> None:
        return None

    def _may_begin(self) -> bool:
        if self._saving.asked or self._is_filling_up():
            return True
        may_repeat = self._context.now() >= self._failed_at + self._limits.retry_s
        known = self._saving.instance if may_repeat else max(self._saving.instance, self._tried)
        return (source := self._source()) is not None and known < source[1].instance <= self._replica.delivered()

    async def _take(self) -> None:
        is_for_now = self._saving.asked or self._curing is not None
        self._least = max(self._replica.delivered(), 1) if is_for_now else self._saving.instance + 1
        await super()._take()

    async def _make(self) -> int:
        if (source := self._source()) is None:
            raise GivenUp("a witness copies its snapshots, and no full replica is connected")
        facts, saved = source
        self._failed_source = facts.id
        self._tried = saved.instance if saved.instance >= self._least else await self._order(facts.id, saved)
        with self._transfers.copying(facts.id) as copy:
            while copy.handle is None:
                self._check_wanted(facts.id in self._replica.status()["linked"] and not self._transfers.is_stalled())
                await copy.wait(self._limits.transfer_check_s)
            if copy.handle.instance < max(self._least, self._saving.instance):
                raise GivenUp("the peer has sent an older snapshot")
            await self._files.adopt(copy.handle, self._transfers.receiver.size)
        self._failed_source = 0
        return copy.handle.instance

    async def _order(self, peer: int, before: Saved) -> int:
        # Asks a peer for a snapshot, and returns its instance once the peer has it.
        busy_at, self._health.wanted = self._context.now(), Wanted(peer, self._least)
        try:
            while True:
                await sleep(self._limits.poll_s)
                _, saved = self._offers().get(peer, (None, None))
                if saved is not None and saved.instance >= self._least:
                    return saved.instance
                busy_at = self._context.now() if saved is not None and saved.is_busy else busy_at
                has_failed = saved is not None and saved.failures > before.failures
                self._check_wanted(not has_failed and self._context.now() < busy_at + self._limits.confirm_s)
        finally:
            self._health.wanted = None

    def _check_wanted(self, has_hope: bool) -> None:
        if self._saving.cancelled:
            raise GivenUp(CANCELLED)
        if not has_hope:
            raise GivenUp("the full replica that was asked has sent none: see its log")
