"""Marks: a log entry says which forwarded requests its writes belong to (docs/internals/failover.md).

So a follower whose master dies still learns the outcome of each request, from the log that it applies anyway. The
marks are the last operation of their entry. It changes nothing, and is not counted.

A request before the last mark gets TRYAGAIN if it has no reply of its own. That happens to a refused write, a script
that wrote nothing (unless its reply is short, and its batch has written before), and a read after the users have
changed. It also happens to a read beyond a budget, since applying an entry can't pause: by their bounds, the reads may
return or scan 4 MiB for a stream, and 16 MiB for an entry.
"""

from typing import NamedTuple

from ...codec.ops import op_encode, op_has, op_size
from ...codec.reply import OK, null_array
from ...spec.errors import ERR_NOT_DONE
from ...spec.formats import MARK_BYTES, PROXY_RECORD_BYTES, VALUE_BYTES, MarkRecord, packing
from ...spec.limits import BATCH_REPLIES_MAX, LOGGED_REPLY_BYTES_MAX, OWN_REPLIES_BYTES_MAX
from ...spec.operations import COST_MAX, OP_MARKS, PUBLISHES
from ..commands.apply import run
from ..commands.cost import cost, is_cheap
from ..commands.reply_bounds import reply_bound
from ..store.databases import Databases
from . import connection as machine
from .client import KEPT_ECHO, KEPT_TESTED, KEPT_WATCH, Batch, Client, Clients
from .messages import Messages
from .outcomes import TAG, Outcomes, marks_in
from .replies import MASTER_CHANGED

_RECORD = packing(MarkRecord)
_ID_MASK = 0xFFFFFFFF
_UNKNOWN = b""  # in place of a reply


class Mark(NamedTuple):
    """See MarkRecord."""

    origin: int
    stream: int
    request: int
    at: int
    writes: int


# --- at the master
def _next_mark(client: Client, at: int, writes: int) -> Mark:
    stream = client.stream
    return Mark(stream.origin, stream.id, stream.answered + client.replies + client.pending, VALUE_BYTES + at, writes)


def _add(batch: Batch, mark: Mark, reply: bytes) -> None:
    batch.add_mark(_RECORD.pack(*mark), reply)


def mark_write(batch: Batch, client: Client, at: int) -> None:
    """Mark the batch's last operation, which begins at `at`, before its client gets the hook."""
    mark = _next_mark(client, at, 1)
    is_next = batch.marks and batch.marked_until == at and len(batch.marks[-1][0]) == MARK_BYTES
    last = Mark(*_RECORD.unpack(batch.marks[-1][0])) if is_next else None
    if last and last.writes and last._replace(request=last.request + last.writes)[:3] == mark[:3]:
        batch.marks[-1] = _RECORD.pack(*last._replace(writes=last.writes + 1)), b""
    else:
        _add(batch, mark, b"")
    batch.marked_until = len(batch.body)


def mark_script(batch: Batch, client: Client, at: int, reply: bytes) -> None:
    """Mark the operations from `at` on, which a script has made. They don't show its reply."""
    _add(batch, _next_mark(client, at, 0), _UNKNOWN if len(reply) > LOGGED_REPLY_BYTES_MAX else reply)


def marks_of(batch: Batch) -> bytes:
    """Return what follows the writes in the batch's log entry."""
    return op_encode(OP_MARKS, 0, 0, batch.marks + [(b"", TAG)] * batch.has_steps) if batch.marks else b""


# --- at the origin
class Applier:
    """Applies the entries of other masters, and makes the replies that this replica's clients still wait for."""

    def __init__(self, dbs: Databases, clients: Clients, messages: Messages, outcomes: Outcomes) -> None:
        self.dbs, self.clients, self.messages, self.outcomes = dbs, clients, messages, outcomes
        self.read_bytes = self.read_cost = 0  # bounds of the reads that have run within the current entry

    def apply(self, value: bytes, time_ms: int) -> None:
        """Run the operations of a log entry."""
        at, self.read_bytes, self.read_cost = VALUE_BYTES, 0, 0
        for key, reply in marks_in(value) if self.clients.origin or value.endswith(TAG) else ():
            if len(key) == PROXY_RECORD_BYTES:
                at = self._run_until(value, at, self.outcomes.take(key, reply), time_ms)
                at = self.outcomes.run_unasked(value, at, time_ms)
            elif len(key) == MARK_BYTES and 0 < (mark := Mark(*_RECORD.unpack(key))).origin == self.clients.origin:
                client = self.clients.local.get(mark.stream & _ID_MASK)
                if client is not None and _awaits(client, mark):
                    at = self._run_until(value, at, mark.at, time_ms)
                    at = self._answer(client, mark, reply, value, at, time_ms)
                    self.clients.account(client)
        self._run_until(value, at, len(value), time_ms)

    def _run_until(self, value: bytes, at: int, end: int, time_ms: int) -> int:
        while at < min(end, len(value)):
            run(self.dbs, value, at, time_ms, 2, None)
            at += op_size(value, at)
        return at

    def _answer(self, client: Client, mark: Mark, reply: bytes, value: bytes, at: int, time_ms: int) -> int:
        # Returns where the operations go on.
        stream = client.stream
        known = stream.answered + len(stream.replies)
        for _ in range(known, mark.request):
            stream.settle(self._unmarked_reply(client, time_ms))
        if not mark.writes:
            stream.settle(reply)
        for request in range(mark.request, mark.request + mark.writes):
            if at == len(value):
                break
            output = bytearray() if request >= known else None
            self.messages.is_asked = output is not None
            run(self.dbs, value, at, time_ms, client.resp, output)
            self.messages.is_asked = False
            if output is not None:
                stream.settle(bytes(output))
            at += op_size(value, at)
        self.dbs.shared.failures.clear()  # the master counts these
        return at

    def _unmarked_reply(self, client: Client, time_ms: int) -> bytes:
        # A later write is about to take effect. So this request can't be repeated, and a read must run now.
        stream = client.stream
        _, read, kind, _ = stream.kept[0]
        if kind == KEPT_ECHO:
            return read
        if read and op_has(read, PUBLISHES):
            return _UNKNOWN
        if kind in (KEPT_WATCH, KEPT_TESTED):  # the tests end with the stream, so their transaction fails
            return OK if kind == KEPT_WATCH else null_array(client.resp)
        if not read or stream.has_new_users or not self._affords(read, stream.replies_bytes):
            return ERR_NOT_DONE[MASTER_CHANGED]
        output = bytearray()
        run(self.dbs, read, 0, time_ms, client.resp, output)
        return bytes(output)

    def _affords(self, read: bytes, used: int) -> bool:
        # Applying an entry can't pause, whereas the master may have spread these reads over many turns.
        if self.read_bytes > BATCH_REPLIES_MAX:
            return False
        bound, price = reply_bound(self.dbs, read), 0 if is_cheap(read) else cost(self.dbs, read)
        self.read_bytes += min(bound, OWN_REPLIES_BYTES_MAX) + len(read)  # also if it is refused: bounds take time, too
        if used + bound > OWN_REPLIES_BYTES_MAX or self.read_cost + price > COST_MAX:
            return False
        self.read_cost += price
        return True


def _awaits(client: Client, mark: Mark) -> bool:
    stream = client.stream
    if stream.id != mark.stream or not stream.number or not machine.connection_hears(client):
        return False
    return len(stream.replies) < mark.request + max(mark.writes, 1) - stream.answered <= stream.unanswered
