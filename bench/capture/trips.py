"""Which requests a client has sent together, in one round trip.

MONITOR does not show that. But a server executes a pipeline's commands right after each other, while a client that
waits for a reply leaves a longer gap. The usual gaps depend on the machine and on the sizes. So where the server counts
its reads from clients, that count decides how many of the gaps are within pipelines.

All clients of a Unix socket have one name, so its gaps may be those between two clients. Only that count can show
pipelines there.
"""

from array import array
from collections import Counter
from collections.abc import Collection
from math import inf
from typing import NamedTuple

import numpy as np

LINES_MAX = 300_000  # the first ones stand for all
GAP_S = 60e-6  # on a network no reply comes back sooner, and few commands take longer
GAP_MAX_S = 0.005  # whatever the server has counted
PIECE_BYTES = 4096  # a client or a network may cut a pipeline into such pieces, each of which takes a read
SOCKET = b"unix:"  # the name of such a client begins so
UNSEEN_SHARE_MAX = 1 / 3  # of the requests. If more may be in unseen pipelines, the round trips are unknown.
_NO_REQUEST, _WITHIN_TRANSACTION = -1, -2

Sort = tuple[str, ...]  # the names of a request's commands; those that a script has called begin with a space


class Reads(NamedTuple):
    """What a server has got from its clients during a capture."""

    calls: int
    bytes: int


class Inferred(NamedTuple):
    """The round trips of some traffic."""

    depths: dict[Sort, float]  # by sort: its requests, divided by their shares of their round trips
    each: float  # round trips for each request
    writing: float  # ... that may write
    is_known: bool = True  # otherwise these are upper bounds


class Trips:
    """The gap before each line of a client, and the sort of the request that the line ends."""

    def __init__(self) -> None:
        self._lines = 0
        self._clients, self._gaps_s, self._sorts = array("i"), array("f"), array("i")
        self._numbers: dict[bytes, int] = {}
        self._last_s: list[float] = []  # by the number of a client
        self._sort_numbers: dict[Sort, int] = {}

    def add_line(self, client: bytes, now_s: float) -> None:
        """Take a command of a client."""
        self._lines += 1
        if self._lines <= LINES_MAX:
            number = self._numbers.setdefault(client, len(self._numbers))
            if number == len(self._last_s):
                self._last_s.append(-inf)
            gap_s, self._last_s[number] = now_s - self._last_s[number], now_s
            self._clients.append(number)
            self._gaps_s.append(gap_s if gap_s >= 0 else inf)
            self._sorts.append(_NO_REQUEST)

    def add_call(self, now_s: float) -> None:
        """Take a call of the script in the last line, whose time is no gap."""
        if 0 < self._lines <= LINES_MAX:
            self._last_s[self._clients[-1]] = now_s

    def mark_transaction(self) -> None:
        """Note that the last line belongs to a transaction, which may take several round trips."""
        if self._lines <= LINES_MAX:
            self._sorts[-1] = _WITHIN_TRANSACTION

    def end_request(self, sort: Sort) -> None:
        """Note that the last line has ended a request of that sort."""
        if self._lines <= LINES_MAX:
            self._sorts[-1] = self._sort_numbers.setdefault(sort, len(self._sort_numbers))

    def inferred(self, replayed: Collection[Sort], writing: Collection[Sort], reads: Reads | None) -> Inferred:
        """Return the round trips of the sorts that are replayed."""
        order = np.argsort(self._clients, kind="stable")
        at_socket = np.isin(self._clients, [at for name, at in self._numbers.items() if name.startswith(SOCKET)])
        sorts, trips = np.array(self._sorts)[order], np.cumsum(self._beginnings(at_socket, reads)[order])

        def are_of(wanted: Collection[Sort]) -> np.ndarray:
            return np.isin(sorts, [number for sort, number in self._sort_numbers.items() if sort in wanted])

        if not (requests := int((is_replayed := are_of(replayed)).sum())):
            return Inferred({}, 1.0, len(writing) / max(1, len(replayed)))
        own_sorts, own_trips = sorts[is_replayed], trips[is_replayed]
        counts, shares = Counter(own_sorts.tolist()), np.bincount(own_sorts, 1 / np.bincount(own_trips)[own_trips])
        depths = {sort: counts[at] / float(shares[at]) for sort, at in self._sort_numbers.items() if counts[at]}
        every = len(np.unique(trips[is_replayed | (sorts == _WITHIN_TRANSACTION)]))
        is_known = reads is not None or bool(at_socket[order][is_replayed].mean() <= UNSEEN_SHARE_MAX)
        return Inferred(depths, every / requests, len(np.unique(trips[are_of(writing)])) / requests, is_known)

    def _beginnings(self, at_socket: np.ndarray, reads: Reads | None) -> np.ndarray:
        # Returns for each line whether it begins a round trip: those with the longest gaps do.
        gaps_s = np.array(self._gaps_s)
        found: np.ndarray = (gaps_s > GAP_S) | at_socket
        if reads is None:
            return found
        share = len(gaps_s) / max(1, self._lines)
        count = round(min(max(found.sum(), share * (reads.calls - reads.bytes / PIECE_BYTES)), share * reads.calls))
        found = gaps_s > GAP_MAX_S
        found[np.argsort(-gaps_s, kind="stable")[: max(0, count)]] = True
        return found
