"""A client's plain reads go to a replica that is much nearer than the master. After any trouble there, they go back."""

import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from math import inf
from typing import Any

import redis

from ..nearest import TRIPS, bar_s, nearest
from .attempts import Attempt
from .cell import First
from .plans import PLANS, READ
from .replicas import Replicas, Use
from .requests import code_of
from .routing import Steps

READS = 100  # before the round trips are timed, which a short program would not gain by
SURVEY_S = 600.0  # after which they are timed again
AGAIN_S = 30.0  # likewise, if the master has changed or the near replica has failed

# A cursor belongs to one replica.
_NAMES = {name for name, plan in PLANS.items() if plan is READ and not name.lower().endswith(("scan", "ping"))}


class Near:
    """The choice of one client of a single cell."""

    def __init__(self, replicas: Replicas) -> None:
        self._replicas = replicas
        self.replica: Any = None  # its client; None: reads go where writes do
        self._master = ""  # when it was chosen
        self._reads, self._timed_at = 0, -inf

    def take(self, first: First) -> None:
        """Turn the first attempt of a read to the near replica, if there is one."""
        self._reads += 1
        if (replica := self.replica) and first.address == self._master and first.args[0] in _NAMES:
            if "client tracking" not in self._replicas.state.changes:
                first.replica, first.is_near = replica, True

    def is_final(self, error: redis.RedisError) -> bool:
        """Return whether the master would give this error of the near replica, too. Others may come from a lag."""
        if code_of(error) == "WRONGTYPE":
            return True
        self.replica, self._master, self._timed_at = None, "", time.monotonic()
        return False

    def survey(self, master: str, members: Iterable[str], identify: Callable[[str, float], Steps[None]]) -> Steps[None]:
        """Choose anew, if that is due."""
        now = time.monotonic()
        if self._reads < READS or now < self._timed_at + (SURVEY_S if master == self._master else AGAIN_S):
            return
        self.replica, self._master, self._reads, self._timed_at = None, master, 0, now
        with suppress(redis.RedisError):
            trips = {master: (yield from _trip_s(self._replicas.of(master)))}
            for address in {*members} - {master} if bar_s(trips[master]) > 0 else ():
                with suppress(redis.RedisError):
                    trips[address] = yield from _trip_s(self._replicas.of(address, Use.NEAR))
            if (address := nearest(trips, master)) != master:
                yield from identify(address, 0.0)
                self.replica = self._replicas.of(address, Use.NEAR)


def _trip_s(replica: Any) -> Steps[float]:
    least_s = inf
    for _ in range(TRIPS):
        began = time.monotonic()
        yield Attempt(replica, ("HELLO", b"FPL"), {"plan": READ}, 0.0)  # which each user may send
        least_s = min(least_s, time.monotonic() - began)
    return least_s
