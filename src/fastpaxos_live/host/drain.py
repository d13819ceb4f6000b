"""The last part of a replica's service before a clean stop: each request gets a reply that tells its outcome.

A master first hands over (handover.py), and then stops like any follower. Step 2 is for one that could not.

1. The replica refuses new requests with TRYAGAIN, and waits for the outcome of those that it has admitted or forwarded.
2. A master then falls silent, but stays connected. Its followers forward requests until their grants end, and get them
   refused. If it closed its connections instead, the requests under way would end in UNKNOWN. The followers could not
   have voted during their grants anyway. They begin the election when the connections close.
3. The replica refuses what its clients still send, until they pause. So a busy client is told before it is cut off.
4. Writes that still have no outcome get UNKNOWN.

The driver accepts no new connections meanwhile, and closes the others afterwards.
"""

from collections.abc import Callable

from ..spec.limits import HANDOVER_COMMITS
from .context import Context
from .handover import hand_over_before_stop
from .runtime import Event, sleep


class Drain:
    """The drain of one replica, whose followers grant it leases of `lease_us`."""

    def __init__(self, context: Context, lease_us: int) -> None:
        self._context = context
        self._replica = context.replica
        self._limits = context.limits
        self._lease_s = lease_us / 1e6
        self._is_cut_short = Event()
        self._deadline = 0.0

    def cut_short(self) -> None:
        """Make `run` return soon, whatever is unanswered."""
        self._is_cut_short.set()

    async def run(self) -> None:
        """Drain the replica, within `drain_s` and the time of some commits. The driver must go on with its turns."""
        context, replica, limits = self._context, self._replica, self._limits
        commits_s = context.commits_s(HANDOVER_COMMITS)
        self._deadline = context.now() + limits.drain_s + commits_s
        if replica.status()["serving"]:
            handing_over = context.spawn(hand_over_before_stop, context)
            until = context.now() + limits.hand_over_s + commits_s
            await self._wait(lambda: handing_over.ended.is_set or context.now() >= until)
            handing_over.cancel()
        replica.refuse_requests()
        context.touch()
        await self._wait(lambda: not replica.backlog().taken or self._is_cut_off())
        grace_until = context.now() + limits.drain_grace_s
        if replica.status()["role"] != "replica":
            await self._fall_silent()
        await self._wait(self._has_paused(grace_until))
        taken, unsent = replica.backlog()
        if taken or unsent:
            context.log.warning("some requests get no reply", connections=taken + unsent)
        if taken:
            replica.abandon_requests()
            context.touch()
            await sleep(limits.drain_poll_s)  # for the turn that sends the errors

    async def _wait(self, is_done: Callable[[], bool]) -> None:
        while not is_done() and self._context.now() < self._deadline:
            if await self._is_cut_short.wait(self._limits.drain_poll_s):
                return

    def _is_cut_off(self) -> bool:
        # Whether no outcome can arrive any more, as when the whole cell stops.
        status, own = self._replica.status(), self._context.data_dir.meta.replica_id
        return len(status["linked"]) < status["quorum"] and status["master"] in (0, own)

    async def _fall_silent(self) -> None:
        context = self._context
        for peer in context.peers:
            self._replica.close_peer(peer, 0)  # only for the replica: the peer must not notice
        context.touch()
        # A grant begins when the last heartbeat arrives, and the last request needs time to come back.
        until = context.now() + self._lease_s + self._limits.drain_quiet_s
        await self._wait(lambda: context.now() >= until or self._is_alone())

    def _is_alone(self) -> bool:
        connected = self._replica.levels().peers
        return not any(connected[peer] for peer in self._context.peers)

    def _has_paused(self, grace_until: float) -> Callable[[], bool]:
        context, replica = self._context, self._replica
        received, received_at = replica.counts()["bytes_in"], context.now()

        def has_paused() -> bool:
            nonlocal received, received_at
            if (count := replica.counts()["bytes_in"]) != received:
                received, received_at = count, context.now()
            is_quiet = context.now() >= min(received_at + self._limits.drain_quiet_s, grace_until)
            has_replies = any(channel for _, channel in replica.drain_peers())  # for the clients of followers
            return is_quiet and not has_replies and not replica.backlog().unsent

        return has_paused
