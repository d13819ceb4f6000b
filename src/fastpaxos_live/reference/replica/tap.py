"""The tap: it shows requests to the driver, and times some of them (`interfaces.ReplicaTools`).

No clock is read for a timed request: it takes its times from the clocks that the driver feeds anyway.

After executing a request, the core compares its work with a threshold for its command. That is 0 while somebody
monitors, or the command has had no sample in this period; otherwise only heavy requests exceed it. Each tapped request
counts as work of the turn, which bounds the buffer without dropping anything.
"""

from dataclasses import dataclass

from ...codec.ops import op_code, op_decode, op_parts
from ...interfaces import Audited, Tapped, Timed
from ...spec.limits import (
    AUDITED_MAX,
    TAPPED_ERROR_BYTES,
    TIMED_ARGUMENTS_MAX,
    TIMED_BYTES_MAX,
    TIMED_MAX,
    WORK_HEAVY,
    WORK_TAP,
    WORK_TAP_BYTE,
)
from ...spec.operations import FLUSH_ALL, OP_FLUSH, OP_SWAPDB
from ..commands.request import CALL, NOTHING, REPLY, UNWATCH, WRITE
from ..log.paxos import PaxosLog
from . import connection as machine
from .batch import Batches
from .client import Client, Clients, Scheduler
from .clock import Clock


@dataclass(slots=True)
class Timing:
    """A timed request that waits for its reply."""

    request: Timed
    begun_us: int
    instance: int  # it has its reply when this one is applied; 0: it is in no batch
    stream: int  # without an instance, it has its reply when this stream has `number` replies
    number: int


class Tap:
    """The tap of one replica."""

    def __init__(self, clock: Clock, log: PaxosLog, clients: Clients, scheduler: Scheduler, batches: Batches) -> None:
        self.clock, self.log, self.clients, self.scheduler, self.batches = clock, log, clients, scheduler, batches
        self.shows_all = False
        self.shown: list[Tapped] = []
        self.period_us = self.slow_us = 0
        self.sample_at = 0  # when the next period begins
        self.sampled: set[str] = set()  # the commands that have had their sample in this one
        self.timing: list[Timing] = []
        self.timed: list[Timed] = []
        self.audits = False
        self.audited: list[Audited] = []

    def time_requests(self, period_us: int, slow_us: int) -> None:
        self.period_us, self.slow_us, self.sample_at = period_us, slow_us, self.clock.now + period_us
        self.sampled.clear()

    def take(self, client: Client, work: int, replied: int, fresh: bool) -> None:
        """Look at a request that has just been executed; `replied` is the size of the client's output before."""
        if client.takes_long:
            client.takes_long, work = False, WORK_HEAVY
        if client.kind in (CALL, NOTHING) or not client.command:
            return
        if self.audits and not client.peer and not _error(client, replied):
            self._audit_request(client)
        if self.shows_all:
            in_multi = machine.transaction_queues(client)
            arguments = [b"EXEC"] if client.packs and client.command == "exec" else list(client.parser.args)
            self.shown.append(
                Tapped(client.id, client.peer, client.database, in_multi, _error(client, replied), arguments))
            self.scheduler.charge(WORK_TAP + WORK_TAP_BYTE * sum(map(len, arguments)))
        if not self.period_us or client.packs or len(self.timing) >= TIMED_MAX:
            return
        is_sample = self.period_us == 1 or client.command not in self.sampled
        if is_sample or work >= WORK_HEAVY:
            self.sampled.add(client.command)
            self._time(client, is_sample, _error(client, replied), self.clock.now if fresh else client.stuck_at)

    def _audit_request(self, client: Client) -> None:
        if client.command in ("flushall", "flushdb", "swapdb"):
            self._audit(client, client.command)
        elif client.command == "fpl.multiop" and client.kind == WRITE:
            self.audit_parts(client, client.data)

    def audit_parts(self, client: Client, operation: bytes) -> None:
        """Note the parts of a write that empty or swap a database."""
        for part in op_parts(operation):
            if op_code(part, 0) == OP_SWAPDB:
                self._audit(client, "swapdb")
            elif op_code(part, 0) == OP_FLUSH:
                self._audit(client, "flushall" if op_decode(part, 0).flags & FLUSH_ALL else "flushdb")

    def _audit(self, client: Client, command: str) -> None:
        if self.audits and len(self.audited) < AUDITED_MAX:
            self.audited.append(Audited(client.id, client.peer, client.login, command))

    def _time(self, client: Client, is_sample: bool, error: bytes, begun_us: int) -> None:
        args, stream = client.parser.args, client.stream
        first = args[:TIMED_ARGUMENTS_MAX]
        calls = max(client.counts.calls.get(client.command, 0), 1) if is_sample else 0
        request = Timed(
            client.id, client.command, calls, 0, error, [arg[:TIMED_BYTES_MAX] for arg in first],
            [len(arg) for arg in first], len(args))
        instance = self.log.proposed() + (client.batch is self.batches.open) if client.pending else 0
        number = stream.answered + stream.unanswered + stream.unsent
        self.timing.append(Timing(request, begun_us, instance, stream.id, number))
        self.scheduler.charge(WORK_TAP)

    def _is_answered(self, timing: Timing) -> bool:
        client = self.clients.local.get(timing.request.conn)
        if client is None or machine.connection_quiet(client):
            return True
        if timing.instance:
            return self.log.applied() >= timing.instance
        return client.stream.id != timing.stream or client.stream.answered >= timing.number

    def is_due(self) -> bool:
        """Return whether a timed request has its reply, so that the clock must be read soon."""
        return any(map(self._is_answered, self.timing))

    def settle(self) -> None:
        """Give their times to the requests that have their replies, and begin a new period if that is due."""
        now, timing, self.timing = self.clock.now, self.timing, []
        for one in timing:
            took_us = now - one.begun_us
            if not self._is_answered(one):
                self.timing.append(one)
            elif took_us >= self.slow_us:
                self.timed.append(one.request._replace(took_us=took_us))
            elif one.request.calls:
                self.timed.append(one.request._replace(took_us=took_us, arguments=[], sizes=[]))
        if self.period_us and now >= self.sample_at:
            self.time_requests(self.period_us, self.slow_us)


def _error(client: Client, replied: int) -> bytes:
    reply = client.data if client.kind in (REPLY, UNWATCH) else client.output[replied : replied + TAPPED_ERROR_BYTES]
    return bytes(reply[:TAPPED_ERROR_BYTES]) if reply[:1] == b"-" else b""
