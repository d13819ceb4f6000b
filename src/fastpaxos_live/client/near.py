"""A client's plain reads go to a replica that is much nearer than the master. If it fails, they go back."""

import time
from collections.abc import Iterable
from contextlib import suppress
from math import inf
from typing import Any

import redis

from ..nearest import TRIPS, bar_s, nearest
from ..request_kinds import bytes_of
from ..spec.outcomes import Outcome
from .attempts import Attempt
from .cell import First
from .connections import SHARE
from .plans import PLANS, READ
from .replicas import Replicas, Use
from .requests import code_of, means
from .routing import Steps

READS = 100  # before the round trips are timed, which a short program would not gain by
SURVEY_S = 600.0  # after which they are timed again
AGAIN_S = 30.0  # likewise, if the master has changed or the near replica has failed
DOUBT_S = 0.5  # likewise, doubled each time, while the master is far and no follower seems near: one may have stalled

# A cursor belongs to one replica.
_NAMES = {name for name, plan in PLANS.items() if plan is READ and not name.lower().endswith(("scan", "ping"))}


class Near:
    """The choice of one client of a single cell."""

    def __init__(self, replicas: Replicas) -> None:
        self._replicas = replicas
        self.replica: Any = None  # its client; None: reads go where writes do
        self._master = ""  # when it was chosen
        self._connects = -1  # as `State` had it when the master last named its cell
        self._reads, self._timed_at = 0, -inf
        self._pause_s = self._doubt_s = DOUBT_S

    def take(self, first: First) -> None:
        """Turn the first attempt of a read to the near replica, if there is one."""
        self._reads, state = self._reads + 1, self._replicas.state
        if (replica := self.replica) and first.address == self._master and state.connects == self._connects:
            if first.args[0] in _NAMES and "client tracking" not in state.changes:
                first.replica, first.is_near = replica, True

    def is_final(self, error: redis.RedisError) -> bool:
        """Return whether the master would give this error of the near replica, too. Others may come from a lag."""
        if not isinstance(error, redis.ResponseError) or means(error, Outcome.NOT_DONE | Outcome.IN_DOUBT):
            self._give_up()
        return code_of(error) == "WRONGTYPE"

    def _give_up(self) -> None:
        self.replica, self._master, self._timed_at = None, "", time.monotonic()

    def survey(self, master: str, members: Iterable[str]) -> Steps[None]:
        """Choose anew, if that is due. After a new connection, check that the master's cell is the same."""
        now, replicas, state = time.monotonic(), self._replicas, self._replicas.state
        with suppress(redis.RedisError):
            if self._reads >= READS and now >= self._timed_at + (self._pause_s if master == self._master else AGAIN_S):
                self._give_up()
                self._reads = 0
                yield from self._choose(master, members)
            if self.replica and master == self._master and (connects := state.connects) != self._connects:
                if (yield from _asked(replicas.of(master))) == state.near_cell:
                    self._connects = connects
                else:
                    self._give_up()

    def _choose(self, master: str, members: Iterable[str]) -> Steps[None]:
        replicas, trips = self._replicas, {}
        cell, trips[master] = yield from _timed(replicas.of(master))
        for address in {*members} - {master} if cell and bar_s(trips[master]) > 0 else ():
            with suppress(redis.RedisError):
                its_cell, trip_s = yield from _timed(replicas.of(address, Use.TIMING))
                trips |= {address: trip_s} if its_cell == cell else {}
        self._master, self._connects, replicas.state.near_cell = master, -1, cell
        if (address := nearest(trips, master)) != master:
            self.replica = replicas.of(address, Use.NEAR)
        is_settled = self.replica or bar_s(trips[master]) <= 0
        self._doubt_s = DOUBT_S if is_settled else min(2 * self._doubt_s, SURVEY_S)
        self._pause_s = SURVEY_S if is_settled else self._doubt_s


def _asked(replica: Any) -> Steps[bytes]:
    # Returns the cell for which a replica can read, which each user may ask.
    return bytes_of((yield Attempt(replica, SHARE, {"plan": READ}, 0.0)))


def _timed(replica: Any) -> Steps[tuple[bytes, float]]:
    cell, least_s = b"", inf
    for _ in range(TRIPS):
        began = time.monotonic()
        cell = yield from _asked(replica)
        least_s = min(least_s, time.monotonic() - began)
    return cell, least_s
