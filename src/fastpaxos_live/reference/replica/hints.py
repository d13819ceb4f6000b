"""Hints: the places that waiters of other replicas have in the master's lines (docs/internals/blocking.md).

A hint only delays younger tries. The master never pops for it, so a wrong one costs time, and nothing else.

The master's own waiters are always quicker than a follower's, which would starve. So a forwarded try leaves a hint,
which keeps its place for as long as the replies are `?`. It ends with any other reply, with the request's timeout, or
with its stream.

A try at the master, its own or forwarded, yields to older waiters, of which it looks at no more than 64. It waits if
the key's elements, with those about to come, are too few for it and them, and one of them at another replica has yet to
try. A waiter that is younger than a hint is not woken for pushes in the open batch. After two heartbeats the try goes
on, and that replica's hints in that line are ignored until they have tried again.
"""

from itertools import islice, takewhile

from ...codec.ops import op_count, op_decode
from ...spec.limits import INSTANCE_MAX
from ...spec.types.blocking import (
    FRUITLESS,
    HINT_BEATS,
    HINT_BYTES_MAX,
    HINTS_SEEN,
    PLACES_MAX,
    TRY_LAST,
    TRY_WOKEN,
)
from ..commands.awaited import servable
from ..commands.request import WRITE
from .client import DUE, PARKED, TRYING, Client, Line, Waiter
from .waiters import Waiters


def _older(line: dict[Waiter, None], waiter: Waiter) -> list[Waiter]:
    return list(takewhile(lambda other: other.serial < waiter.serial, islice(line, HINTS_SEEN)))


class Hints:
    """The hints of one replica. Each is a `Waiter` that belongs to a forwarded client."""

    def __init__(self, waiters: Waiters, beat_us: int) -> None:
        self.waiters, self.clock, self.log = waiters, waiters.clock, waiters.log
        self.patience_us = HINT_BEATS * beat_us

    def arrive(self, client: Client, pop: bytes) -> bool:
        """Give a forwarded try the hint of its earlier tries, or a new one. Return whether it has got one now."""
        if client.hint is not None and client.hint.state == DUE:
            return False  # it has been here before
        if client.attempt != TRY_WOKEN:
            self.drop(client)
        if client.hint is not None:
            client.hint.state, client.hint.is_late = DUE, False
        elif (timeout_ms := op_decode(pop, 0).arg) >= 0 and self._may_join(client, pop):
            hint = client.hint = self.waiters.join(client, pop, timeout_ms)
            hint.ends_at = self.clock.now + 1000 * hint.timeout_ms if hint.timeout_ms else INSTANCE_MAX
        return client.hint is not None

    def _may_join(self, client: Client, pop: bytes) -> bool:
        has_room = len(pop) <= HINT_BYTES_MAX and self.waiters.places + op_count(pop) <= PLACES_MAX // 2
        return has_room and client.kind == WRITE and client.attempt != TRY_LAST and self.log.serving()

    def settle(self, client: Client) -> None:
        """Look at the replies that leave for a client with a hint: it waits on only after a fruitless one."""
        if client.hint is not None and client.output[0] == FRUITLESS:
            client.hint.state = PARKED
        else:
            self.drop(client)

    def drop(self, client: Client) -> None:
        """Forget the client's hint, if it has one."""
        if client.hint is not None:
            self.waiters.leave(client.hint)
            client.hint = None

    def yields(self, waiter: Waiter) -> bool:
        """Return whether a try has to wait, since it would take an element from an older waiter of another replica."""
        line, count = self._source(waiter)
        peer = self._awaited_peer(line, waiter, count) if line is not None else 0
        if line is not None and peer:
            waiter.yields_until = waiter.yields_until or self.clock.now + self.patience_us
            if self.clock.now < waiter.yields_until:
                return True
            self.waiters.scheduler.charge(len(line.hints))
            for hint in line.hints:  # else each of them would delay a further try
                hint.is_late |= hint.client.peer == peer and hint.state == PARKED
        waiter.yields_until = 0
        return False

    def _source(self, waiter: Waiter) -> tuple[Line | None, int]:
        # Returns the line from which a try would take, and the number of its elements, if hints matter.
        if self.log.serving() and any(line.hints for line in waiter.lines):
            for line in waiter.lines:
                count = servable(self.waiters.dbs.of(line.key.database), line.key.name, line.awaits, line.group)
                if count := count + self.waiters.coming(line.key):
                    return line, count
        return None, 0

    def _awaited_peer(self, line: Line, waiter: Waiter, count: int) -> int:
        # Returns the replica of the oldest waiter whose try has yet to run, if there is not enough for all.
        peer, ahead = 0, sum(other.wanted for other in _older(line.waiters, waiter) if other.state != PARKED)
        for hint in _older(line.hints, waiter):
            if hint.state == PARKED and self.clock.now >= hint.ends_at:
                self.drop(hint.client)
            elif hint.state == TRYING or hint.is_late or hint.client.peer == waiter.client.peer:
                ahead += hint.wanted * (hint.state != PARKED)  # a replica orders its own
            else:
                peer, ahead = peer or hint.client.peer, ahead + hint.wanted
        return peer if count < ahead + waiter.wanted else 0
