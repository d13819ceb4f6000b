"""WAIT for more than a majority: how many replicas have a client's writes so far.

Only the master knows how far each replica has the log, and it tells that only when asked. So a replica counts in
rounds, each for all its waiting clients. A client waits for the last instance that a master has applied after the
request, which covers the client's own writes.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from struct import iter_unpack, pack

from ..host.runtime import Event, Runtime, Task, sleep
from ..interfaces import ReplicaDriver, Status
from .peers import ASK_COPIES, COPIES, Answer, Peers, Unreachable
from .readiness import Readiness

# The pause between two rounds grows with the time since the last request, from the least to the most.
POLL_S_MIN = 0.001
POLL_S_MAX = 0.05
POLL_S_EACH = 10e-6  # more for each waiting client, so that thousands take only a small share of the loop
ANSWER_S = 3.0  # for which the master's answer to one round is awaited


@dataclass(slots=True, eq=False)
class _Waiter:
    wanted: int  # replicas besides one
    count: int  # of those that are known to have the writes
    first_round: int  # the first one that began after the request
    instance: int = 0  # that covers the client's writes; 0: it is not known yet
    ended: Event = field(default_factory=Event)


def kept_instance(replica: ReplicaDriver, applied: int) -> int:
    """Return an instance up to which a replica has written its log, at most twice as far from `applied` as the last."""
    earlier = (applied + 1 - (1 << bits) for bits in range(applied.bit_length()))
    return next(filter(replica.keeps, earlier), 0)


class CopyCounter:
    """Counts the copies for the clients that wait at one replica, and answers the followers if it is the master."""

    _question = ASK_COPIES  # of a follower

    def __init__(self, replica: ReplicaDriver, runtime: Runtime, peers: Peers, readiness: Readiness) -> None:
        self._replica = replica
        self._runtime = runtime
        self._peers = peers
        self._readiness = readiness
        self._waiters: dict[_Waiter, None] = {}
        self._round = 0
        self._arrival = Event()  # a request has come since the last round
        self._arrived_at = 0.0
        self._is_counting = False
        peers.serve(self._question, self._respond)

    async def count(self, wanted: int, timeout_s: float) -> int:
        """Return how many replicas besides one have the writes so far, once that is `wanted` or the time is over."""
        waiter = _Waiter(wanted, self._least_count(), self._round + 1)
        self._waiters[waiter] = None
        self._arrived_at = self._runtime.now()
        self._arrival.set()
        if not self._is_counting:
            self._is_counting = True
            Task(self._runtime, self._take_rounds)
        try:
            await waiter.ended.wait(timeout_s)
        finally:
            del self._waiters[waiter]
        return waiter.count

    def _least_count(self) -> int:
        return self._replica.status()["quorum"] - 1  # a majority has each acknowledged write

    async def _take_rounds(self) -> None:
        while self._waiters:
            self._arrival.clear()
            self.take_round()
            await sleep(POLL_S_EACH * len(self._waiters))
            age_s = self._runtime.now() - self._arrived_at
            await self._arrival.wait(min(POLL_S_MIN + age_s / 8, POLL_S_MAX))
        self._is_counting = False

    def take_round(self) -> None:
        """Count for all waiting clients, or ask the master to."""
        status = self._replica.status()
        self._round += 1
        if status["role"] == "master":
            if (ends := self.log_ends(status)) is not None:
                self._count(self._round, status["instance_applied"], ends)
        elif status["master"]:
            # The rounds go on meanwhile, since a question or its answer may be lost.
            Task(self._runtime, partial(self._ask, status["master"], self._round), at_once=True)
        if self._readiness.is_stopping:
            for waiter in self._waiters:
                waiter.ended.set()

    async def _ask(self, master: int, round: int) -> None:
        with suppress(Unreachable):
            answer = await self._peers.ask(master, self._question, 0, ANSWER_S)
            if answer is not None and not len(answer.payload) % 8:
                self._count(round, answer.number, [instance for (instance,) in iter_unpack("<Q", answer.payload)])

    def _respond(self, _: int) -> Answer | None:
        status = self._replica.status()
        ends = self.log_ends(status)
        return Answer(COPIES, status["instance_applied"], pack(f"<{len(ends)}Q", *ends)) if ends is not None else None

    def log_ends(self, status: Status) -> list[int] | None:
        """Return how far the disk of each voter that answers has the log. An empty list ends each wait."""
        # Without a majority this master may have been replaced, and the client's writes may lie beyond its log.
        if not status["serving"] or len(status["heard"]) < status["quorum"]:
            return None
        followers = status["followers"]
        # The followers alone can be a majority, so the master's own disk may lack what the master has applied.
        own = kept_instance(self._replica, status["instance_applied"])
        return [followers[id].durable if id in followers else own for id in status["heard"]]

    def _count(self, round: int, applied: int, ends: Sequence[int]) -> None:
        for waiter in self._waiters:
            if waiter.first_round > round:  # that round may have missed the client's last write
                continue
            waiter.instance = waiter.instance or applied
            self._count_for(waiter, ends)

    def _count_for(self, waiter: _Waiter, ends: Sequence[int]) -> None:
        waiter.count = max(waiter.count, sum(end >= waiter.instance for end in ends) - 1)
        if waiter.count >= waiter.wanted or not ends:
            waiter.ended.set()
