"""The connections that a proxy has bound, at their master (docs/internals/proxy.md).

`FPL.PROXY STEP number count` begins a step, and has no reply. It is no request for anything else, such as MULTI or the
statistics. The first `count` requests of the step end with its last write. With the same number, it extends the step,
and does not end a cut.

A write is admitted only if all earlier requests of its step are *covered*: they have marks, or replies that are
*known*, and get a mark before the next one. Otherwise the step is *cut*: a push follows the earlier replies, and all
requests are discarded until the next STEP. That is decided before a request changes any state or counter.
"""

from ...codec.integer import parse_integer
from ...codec.ops import op_code, op_has
from ...codec.reply import bulk
from ...spec.errors import ERR_REPLY_LOST
from ...spec.formats import MARKED_READ, MARKED_REPLIES, MARKED_WRITES, PROXY_RECORD_BYTES, VALUE_BYTES
from ...spec.limits import KNOWN_BYTES_MAX, LOGGED_REPLY_BYTES_MAX
from ...spec.operations import IN_MARKS, PUBLISHES
from ..commands.request import CALL, EXEC, NOTHING, READ, WRITE
from . import connection as machine
from .client import LITERAL_HOOK, MARKED_WRITE_HOOK, NEEDS_OUTCOME, WRITE_HOOK, Batch, Client, Step, Waiter, is_step
from .outcomes import ID_BYTES, RECORD, StepMark
from .replies import MASTER_CHANGED, Replies

CUT = b">1\r\n+cut\r\n"
COUNT_MAX = (1 << 31) - 1


def _step_of(client: Client) -> Step:
    assert client.step is not None, "only a bound connection has steps"
    return client.step


# --- requests
def skips(client: Client, is_too_large: bool) -> bool:
    """Look at a request that has just been parsed; return whether it is STEP, or is discarded."""
    step, args = _step_of(client), client.parser.args
    if not is_too_large and is_step(args):
        number, count = parse_integer(args[2]), parse_integer(args[3])
        if number is not None and count is not None and number >= max(step.number, 1) and 0 <= count <= COUNT_MAX:
            step.count = count
            if number > step.number:
                client.step = Step(step.id, step.opened, number, count)
            return True
    step.parsed += 1
    return step.is_cut


def cuts(replies: Replies, client: Client) -> bool:
    """Cut the step if the request that has just been encoded may have an effect that no mark could tell."""
    step = _step_of(client)
    if step.covered + 1 == step.parsed <= step.count:
        return False
    if client.transaction != machine.TRANSACTION_OUTSIDE:
        step.is_cut = client.kind == EXEC
    else:
        step.is_cut = client.kind == WRITE or client.kind == READ and op_has(client.data, PUBLISHES)
    if step.is_cut:
        client.kind = NOTHING
        replies.push(client, CUT)
    return step.is_cut


def _precedes_write(step: Step) -> bool:
    # Whether a write needs the current request to be covered, and all before it are.
    return step.covered + 1 == step.parsed < step.count


def note_reply(client: Client, replied: int) -> None:
    """Cover a request that has passed its stages, if its reply is known. That may follow `replied` bytes of output."""
    step = _step_of(client)
    if not _precedes_write(step) or client.kind == CALL or client.needs & NEEDS_OUTCOME:
        return
    reply = client.output[replied:]
    if client.pending and client.batch is not None:
        kind, hooked, _, data = client.batch.hooks[-1]
        reply = bytearray(data if kind == LITERAL_HOOK and hooked is client else b"")
    if reply and len(step.known) + len(reply) <= KNOWN_BYTES_MAX:
        step.known += reply
        step.known_count += 1
        step.covered += 1


def wants_mark(client: Client) -> bool:
    """Return whether to log a read that waits for earlier writes."""
    if client.step is None or not _precedes_write(client.step) or client.needs & NEEDS_OUTCOME:
        return False
    return len(client.data) <= LOGGED_REPLY_BYTES_MAX and op_code(client.data, 0) in IN_MARKS


# --- marks
def _record(client: Client, position: int, at: int, count: int, kind: int) -> bytes:
    step = _step_of(client)
    return step.id + RECORD.pack(0, 0, step.number, position, VALUE_BYTES + at, count, kind, client.resp)[ID_BYTES:]


def _mark(batch: Batch, client: Client, at: int, kind: int, value: bytes) -> None:
    step = _step_of(client)
    assert step.covered + 1 == step.parsed, "the marks of a step must have no gap"
    if step.known_count:
        first = step.covered - step.known_count
        batch.add_mark(_record(client, first, at, step.known_count, MARKED_REPLIES), bytes(step.known))
        step.known, step.known_count = bytearray(), 0
    if kind == MARKED_WRITES and (last := _last_writes(batch, client, at)):
        batch.marks[-1] = RECORD.pack(*last._replace(requests=last.requests + 1)), b""
    else:
        batch.add_mark(_record(client, step.covered, at, 1, kind), value)
    batch.has_steps = True
    step.covered += client.waiter is None  # a try may find nothing, and be repeated


def _last_writes(batch: Batch, client: Client, at: int) -> StepMark | None:
    # Returns the batch's last mark, if the current write can join it.
    if not batch.marks or batch.marked_until != at or len(record := batch.marks[-1][0]) != PROXY_RECORD_BYTES:
        return None
    step, last = _step_of(client), StepMark(*RECORD.unpack(record))
    is_same = (record[:ID_BYTES], last.step, last.kind, last.resp) == (step.id, step.number, MARKED_WRITES, client.resp)
    return last if is_same and last.position + last.requests == step.covered else None


def mark_write(batch: Batch, client: Client, at: int) -> int:
    """Mark the batch's last operation, which begins at `at`. Return the kind of its hook."""
    if client.queue.late:  # only the driver completes that reply
        _mark(batch, client, at, MARKED_REPLIES, ERR_REPLY_LOST)
        return WRITE_HOOK
    _mark(batch, client, at, MARKED_WRITES, b"")
    batch.marked_until = len(batch.body)
    return MARKED_WRITE_HOOK


def mark_read(batch: Batch, client: Client, read: bytes) -> None:
    """Mark a read that follows the batch's last operation."""
    _mark(batch, client, len(batch.body), MARKED_READ, read)
    batch.force = True


def mark_script(batch: Batch, client: Client, reply: bytes, has_written: bool) -> None:
    """Mark a request that has run on the copies. One that has only read needs a mark only for later writes."""
    is_kept = len(reply) <= LOGGED_REPLY_BYTES_MAX and not client.queue.late
    if has_written or is_kept and _precedes_write(_step_of(client)):
        _mark(batch, client, len(batch.body), MARKED_REPLIES, reply if is_kept else ERR_REPLY_LOST)


# --- the connection
def tell_waiting(replies: Replies, client: Client, waiter: Waiter, applied: int) -> None:
    """Tell the proxy that a request has taken nothing up to this instance, and for which ids its `$` stand."""
    if waiter.told <= applied:
        waiter.told = applied + 1
        replies.push(client, b">3\r\n+waits\r\n:%d\r\n%b" % (applied, bulk(bytes(waiter.fruitless[1:-2]))))


def close_others(replies: Replies, opened: int) -> None:
    """Close the connections that are bound to another epoch than that."""
    for client in replies.clients.by_id():
        if client.step is not None and client.step.opened != opened and machine.connection_hears(client):
            replies.close(client, MASTER_CHANGED)
