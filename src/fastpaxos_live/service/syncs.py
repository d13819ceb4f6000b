"""WAITAOF: how many disks have synced a client's writes so far (docs/internals/settings.md, "WAIT and WAITAOF").

The rounds are those of WAIT. The master knows of a sync in two ways: a replica has acknowledged an entry that only
strict replicas acknowledge, or it has said how far its log is synced when the master asked.

For that, a replica notes its applied instance with the end of its log, and reports that instance once a finished sync
covers that position. No sync is made earlier for this. If the master is lost during a wait, the client's replica asks
the voters itself.

The core answers a WAIT for at most a majority in its place in a pipeline. It does the same for WAITAOF once an entry
after the change to `always` is applied. It leaves that to the service again as soon as a new table is in flight, since
a write behind the table may find a relaxed policy.
"""

from collections import deque
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from math import inf

from ..host.runtime import Runtime, Task
from ..host.settings import ALWAYS, NEVER
from ..interfaces import ReplicaDriver, Status
from .peers import ASK_SYNCED, ASK_SYNCED_COPIES, SYNCED, Answer, Peers, Unreachable
from .readiness import Readiness
from .wait import ANSWER_S, CopyCounter, kept_instance

NONE = -1  # the count of copies besides one, if no disk is known to have synced the writes
SAMPLES_MAX = 256
ASK_S = 0.002  # between two questions to the followers
FIRST_ANSWER_S = 0.25  # a follower waits this long for the master's count, even if its client waits for no sync


class SyncedLog:
    """Finds the instance up to which one replica has synced its log. The writer knows only positions."""

    def __init__(self, replica: ReplicaDriver, synced_position: Callable[[], int]) -> None:
        self._replica = replica
        self._synced_position = synced_position
        self._instance = 0
        self._samples = deque[tuple[int, int]]()  # a position that is not synced yet, and an instance before it

    def instance(self) -> int:
        """Return an instance up to which the log is synced. Later calls approach the highest one."""
        status, samples = self._replica.status(), self._samples
        sample = status["log_position"], kept_instance(self._replica, status["instance_applied"])
        if len(samples) == SAMPLES_MAX:
            samples.pop()  # the oldest ones stay, or a slow sync would find none that it covers
        if not samples or samples[-1][1] < sample[1]:
            samples.append(sample)
        position = self._synced_position()
        while samples and samples[0][0] <= position:
            self._instance = max(self._instance, samples.popleft()[1])
        return self._instance


class SyncCounter(CopyCounter):
    """Counts the synced copies for the clients that wait at one replica."""

    _question = ASK_SYNCED_COPIES

    def __init__(
        self,
        replica: ReplicaDriver,
        runtime: Runtime,
        peers: Peers,
        readiness: Readiness,
        own: SyncedLog,
        wall_ns: Callable[[], int],
        other_voters: Callable[[], Collection[int]],
    ) -> None:
        super().__init__(replica, runtime, peers, readiness)
        self._own = own
        self._wall_ns = wall_ns
        self._other_voters = other_voters  # returns their ids
        self._policy = ALWAYS
        self._revision = -1  # of the table of users that has this policy
        self._strict_after: float = -1  # only strict replicas acknowledge the entries after this instance
        self._reported: dict[int, int] = {}  # by follower: how far it has synced its log
        self._asked_at = -inf
        peers.serve(ASK_SYNCED, self._report)

    def _report(self, _: int) -> Answer:
        return Answer(SYNCED, self._own.instance())

    def follow(self, policy: str) -> None:
        """Take the fsync policy of the table that was applied last."""
        if policy != ALWAYS:
            self._strict_after = inf
        elif self._policy != ALWAYS:
            self._strict_after = self._replica.highest()  # each later entry is proposed after the table was chosen
        self._policy, self._revision = policy, self._replica.users_revision()
        if policy == NEVER:
            for waiter in self._waiters:
                waiter.ended.set()

    def is_strict(self, status: Status) -> bool:
        """Return whether a majority has synced all that this replica has applied, and syncs before it acknowledges."""
        return self._is_current() and status["instance_applied"] > self._strict_after

    def _is_current(self) -> bool:
        return self._revision == self._replica.users_revision()

    def allow_core(self) -> None:
        """Let a master's core answer the next requests itself, if it may. The next table of users ends that."""
        if self.is_strict(self._replica.status()):
            self._replica.answer_locally(self._wall_ns, True)

    def known(self) -> int:
        """Return the count that needs no question and no wait, as for a script. It is true only at the master."""
        status = self._replica.status()
        return status["quorum"] - 1 if self.is_strict(status) else NONE

    async def count(self, wanted: int, timeout_s: float) -> int:
        """Return how many disks besides one have synced the writes so far, or NONE. `wanted` may be NONE, too."""
        status, began = self._replica.status(), self._runtime.now()
        if self._policy == NEVER:
            return NONE
        if status["serving"] and self.is_strict(status) and wanted < status["quorum"]:
            return status["quorum"] - 1
        first = await super().count(NONE, FIRST_ANSWER_S)
        left_s = began + timeout_s - self._runtime.now()
        if first >= wanted or left_s <= 0 or self._policy == NEVER:
            return first
        return max(first, await super().count(wanted, left_s))

    def _least_count(self) -> int:
        return NONE

    def take_round(self) -> None:
        super().take_round()
        status = self._replica.status()
        if status["master"]:
            return
        # A slow disk delays both a sync and an election. Clients whose instance is known need no master.
        peers = [id for id in self._other_voters() if id in status["linked"]]
        self._ask_followers(peers)
        ends = [self._own.instance() if status["voting"] else 0, *(self._reported.get(id, 0) for id in peers)]
        for waiter in self._waiters:
            if waiter.instance:
                self._count_for(waiter, ends)

    def log_ends(self, status: Status) -> list[int] | None:
        if (written := super().log_ends(status)) is None or not self._is_current():
            return None
        if self._policy == NEVER:
            return []
        ends = dict(zip(status["heard"], written, strict=True))
        unsure = [id for id, end in ends.items() if end <= self._strict_after]
        self._ask_followers([id for id in unsure if id in status["followers"]])
        for id in unsure:
            ends[id] = self._reported.get(id, 0) if id in status["followers"] else self._own.instance()
        highest = sorted(ends.values(), reverse=True)
        if self.is_strict(status):  # the master forgets acknowledgements in a boost
            highest[: status["quorum"]] = [status["instance_applied"]] * status["quorum"]
        return highest

    def _ask_followers(self, ids: list[int]) -> None:
        # Their answers count in the next round.
        if ids and self._runtime.now() >= self._asked_at + ASK_S:
            self._asked_at = self._runtime.now()
            for id in ids:
                Task(self._runtime, partial(self._ask_follower, id), at_once=True)

    async def _ask_follower(self, id: int) -> None:
        with suppress(Unreachable):
            if (answer := await self._peers.ask(id, ASK_SYNCED, 0, ANSWER_S)) is not None:
                self._reported[id] = answer.number
