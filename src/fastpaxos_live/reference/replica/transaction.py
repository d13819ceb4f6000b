"""Transactions: MULTI, EXEC, DISCARD, WATCH and UNWATCH.

Requests after MULTI are queued where their client is connected, as operations. EXEC makes one MultiOp of them (PML
5.6), with a test for each watched key. So all of them are executed at one moment, or none, whatever happens to the
master.

The driver answers the requests that are not about data. Those with an effect are *late notes*: it gets the reply of a
transaction that was executed, runs them, and puts their replies in.

After the operation come the numbers of its commands, for the error counters.

The master keeps the tests of watched keys. For the client of another replica it keeps them with the stream of its
requests. Once that stream has ended, the next EXEC replies as if a key had changed, unless the tests came back before
a hand-over (handover.py).

A queue at the master would cost a round trip for each command, and be lost in a failover. WATCH does run at the master,
since a follower may not have applied the client's own writes yet. A transaction that ends in another database holds up
the next request, whose database depends on it; so does a request under CLIENT REPLY SKIP, for the next reply.
"""

from ...codec.ops import (
    op_code,
    op_counts,
    op_database,
    op_decode,
    op_encode,
    op_join,
    op_keys,
    op_level,
    op_place,
    op_places,
    op_size,
)
from ...codec.reply import OK, null_array
from ...interfaces import DEFERRED
from ...spec.errors import (
    ERR_ABORTED,
    ERR_ALONE,
    ERR_DISCARD,
    ERR_EXEC,
    ERR_EXEC_ARITY,
    ERR_LONG_TRANSACTION,
    ERR_NESTED,
    ERR_SESSION_EXEC,
    ERR_SESSION_LATE,
    ERR_TRANSACTION_KEYS,
    ERR_WATCH,
)
from ...spec.formats import OP_BYTES
from ...spec.limits import DATABASES_MAX, NUMBER_BYTES, REQUEST_KEYS_MAX, UNCOUNTED
from ...spec.numbering import NUMBERS
from ...spec.operations import MANY_PARTS_MAX, MULTIOP_PLAIN, OP_LITERAL, OP_MULTIOP, PARTS, PARTS_BYTES_MAX, PARTS_MAX
from ..commands.apply import multiop_size, reads_expired
from ..commands.dispatch import COMMANDS
from ..commands.multiop import watch
from ..commands.request import CALL, DISCARD, EXEC, MULTI, READ, REPLY, SELECT, UNWATCH, WATCH, WRITE, Encoded
from ..commands.sessions import enclose, needs_session
from ..commands.sizes import parts_bytes_max
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from . import connection as machine
from .admission import Admission
from .batch import Batches
from .client import NEEDS_OUTCOME, RECALLED, Client, Scheduler, is_malformed, is_reset
from .clock import Clock
from .forward import FORWARDED_EXEC, Forwarding
from .replies import Replies

BARRED = (b"SYNC", b"PSYNC")  # commands that Redis refuses after MULTI

QUEUED = b"+QUEUED\r\n"


def _refusal(client: Client, count: int, size: int, keys: int) -> bytes:
    # Returns the error if a transaction is too long, else nothing.
    if count > MANY_PARTS_MAX or size > parts_bytes_max(client.parser.value_bytes_max):
        return ERR_LONG_TRANSACTION
    return ERR_TRANSACTION_KEYS if keys > REQUEST_KEYS_MAX else b""


def _note_at(parts: bytes, at: int) -> bytes:
    # Returns the driver's note, or nothing for any other part.
    reply = op_decode(parts, at).items[0][1] if op_code(parts, at) == OP_LITERAL else b""
    return reply if reply.startswith(DEFERRED) else b""


class Transactions:
    """The transactions of one replica's clients."""

    def __init__(
        self, clock: Clock, log: PaxosLog, dbs: Databases, scheduler: Scheduler, replies: Replies, batches: Batches,
        forwarding: Forwarding, admission: Admission,
    ) -> None:
        self.clock, self.log, self.dbs, self.scheduler, self.replies = clock, log, dbs, scheduler, replies
        self.batches, self.forwarding, self.admission = batches, forwarding, admission

    # --- requests, as they come
    def take(self, client: Client) -> bool:
        """Take a request that is about a transaction, or comes after MULTI. Return False if it is rejected."""
        inside, kind = client.transaction != machine.TRANSACTION_OUTSIDE, client.kind
        if inside and not self.admission.admit_queued(client):
            return False
        if inside and not client.command and client.parser.args[0].upper() in BARRED:
            return self._reject(client, ERR_ALONE)
        if kind == EXEC:
            self._exec(client)
        elif kind == MULTI:
            client.answer(ERR_NESTED if inside else OK)
            if not inside:
                machine.connection_multi(client)
                client.queue.home = client.database
                self._open(client)
        elif kind == DISCARD:
            client.answer(OK if inside else ERR_DISCARD, UNWATCH if inside else REPLY)
            self._leave(client)
        elif kind == UNWATCH and not inside:
            client.answer(OK, UNWATCH)
        elif kind == WATCH:
            if inside:
                client.answer(ERR_WATCH)
        elif kind == CALL:
            if is_reset(client):
                self._leave(client)
            elif client.command and COMMANDS[client.parser.args[0].upper()].flags:
                return self._reject(client, ERR_ALONE)
        elif is_malformed(client):
            client.abort_transaction()
        else:
            return self._queue(client)
        return True

    def _reject(self, client: Client, error: bytes) -> bool:
        client.reject(error)
        return False

    def _leave(self, client: Client) -> None:
        # Ends the transaction, if there is one.
        if client.transaction != machine.TRANSACTION_OUTSIDE:
            machine.connection_done(client)
            client.database = client.queue.home
            client.queue.drop()

    # --- the queue
    def _open(self, client: Client) -> None:
        queue = client.queue
        queue.parts = queue.watched[:]
        queue.counts = [queue.watching, 0, 0]
        queue.keys, queue.has_notes = queue.watching, False

    def _queue(self, client: Client) -> bool:
        # Returns False if the request is rejected.
        if client.kind in (READ, WRITE):
            if moved := self.admission.moved(client):
                return self._reject(client, moved)
            if op_code(client.data, 0) not in PARTS:
                return self._reject(client, ERR_ALONE)
            part = client.data
        else:
            if client.kind == SELECT:
                client.database = client.data[0]
            part = self._literal(client.data if client.kind == REPLY else OK)
        client.answer(self._add(client, part))
        return True

    def _literal(self, reply: bytes) -> bytes:
        return op_encode(OP_LITERAL, 0, 0, [(b"", reply)])

    def _add(self, client: Client, part: bytes) -> bytes:
        # Returns the reply.
        queue = client.queue
        if queue.parts is None:  # it has failed
            return QUEUED
        queue.parts += part
        is_answer = client.connection == machine.CONNECTION_CALLING
        number = UNCOUNTED if is_answer else NUMBERS.get(client.command, UNCOUNTED)
        queue.commands += number.to_bytes(NUMBER_BYTES, "little")
        queue.counts[1] += 1
        queue.keys += op_keys(part)
        if error := _refusal(client, sum(queue.counts), len(queue.parts), queue.keys):
            client.abort_transaction()
        return error or QUEUED

    def answered(self, client: Client, reply: bytes, refused: bool) -> None:
        """Queue what the driver has replied to a request after MULTI. `refused`: the transaction fails."""
        if refused:
            client.abort_transaction()
        client.queue.has_notes |= reply.startswith(DEFERRED)
        client.write(reply if refused else self._add(client, self._literal(reply)))

    def notes(self, client: Client) -> list[bytes]:
        """See `interfaces.ReplicaDriver.deferred`."""
        parts = bytes(client.queue.parts or b"")
        return [note for at in op_places(parts, 0) if (note := _note_at(parts, at))]

    def exec_answered(self, client: Client, replies: list[bytes], late: bytes) -> None:
        """Replace the notes by these replies, and make the transaction the client's request."""
        queue, left = client.queue, iter(replies)
        old, queue.late = bytes(queue.parts or b""), bytearray(late)
        queue.has_notes, queue.parts = False, bytearray().join(
            self._literal(next(left)) if _note_at(old, at) else old[at : at + op_size(old, at)]
            for at in op_places(old, 0))
        if error := _refusal(client, 0, len(queue.parts), 0):
            self._leave(client)
            client.answer(error, UNWATCH)
        else:
            self._exec(client)

    # --- EXEC
    def _exec(self, client: Client) -> None:
        at, next = client.transaction, client.database
        parts, commands = client.queue.parts, bytes(client.queue.commands)
        args, has_notes = client.parser.args, client.queue.has_notes
        in_session = args[0].upper() != b"EXEC"
        if parts is not None and has_notes and len(args) == 1:
            client.answer(b"", CALL)
            return
        self._leave(client)
        if len(args) > 1 and not in_session:  # Redis reports this even without MULTI
            client.answer(ERR_EXEC_ARITY, UNWATCH)
        elif at == machine.TRANSACTION_OUTSIDE:
            client.answer(ERR_EXEC)
        elif parts is None:
            client.answer(ERR_ABORTED, UNWATCH)
        elif in_session and (has_notes or next != client.database):  # these need more than the reply
            client.answer(ERR_SESSION_LATE, UNWATCH)
        elif in_session:
            self._seal(client, bytes(parts), b"")
            if needs_session(Encoded(client.kind, client.data)):
                client.kind, client.data = WRITE, enclose(args[1], int(args[2]), client.resp, client.data)
            client.command, client.data = "exec", client.data + commands
        else:
            self._seal(client, bytes(parts), commands)
            if next != client.database or client.queue.late:
                client.queue.next, client.needs = next, NEEDS_OUTCOME

    def _seal(self, client: Client, parts: bytes, commands: bytes) -> None:
        # The queue becomes the client's request.
        client.data = op_join(parts, client.queue.counts, MULTIOP_PLAIN) + commands
        client.kind = WRITE if op_code(client.data, 0) == OP_MULTIOP else READ
        client.queue.clear()

    def refuse_in_session(self, client: Client) -> bool:
        """Refuse a session's transaction that another replica would have to execute, or whose tests it has."""
        if done := self.admission.refuse(client, ERR_SESSION_EXEC):
            self.unwatch(client)
        return done

    def unpack(self, client: Client) -> bool:
        """Take a transaction that another replica forwards; return False for any other request."""
        args, queue = client.parser.args, client.queue
        data = b"".join(args[1:]) if args[0] == FORWARDED_EXEC else b""
        size = multiop_size(data)
        if not size or op_level(data) > self.log.level_supported():
            return False
        _, _, arg, [(_, parts)] = op_decode(data, 0)
        numbers, count = data[size:], op_counts(arg)[1]
        if len(numbers) != NUMBER_BYTES * count:
            return False
        client.command = "exec"
        self._open(client)
        assert queue.parts is not None
        queue.parts += parts
        queue.counts = [one + more for one, more in zip(queue.counts, op_counts(arg), strict=True)]
        queue.keys += op_keys(data)
        if error := _refusal(client, sum(queue.counts), len(queue.parts), queue.keys):
            queue.drop()
            client.answer(error, UNWATCH)
        else:
            self._seal(client, bytes(queue.parts), numbers)
        return True

    # --- watched keys
    def watch(self, client: Client) -> bool:
        """Watch the keys of the client's request; return False if earlier requests must be answered first."""
        if machine.connection_read(client) != machine.DO_RUN:
            return False
        queue = client.queue
        if self._has_expired(client.data) and not self.batches.is_disk_full():
            return self.admission.wait_for_expiry(client)  # a write under way may still change an expired key
        database, keys = op_database(client.data, 0), [key for key, _ in op_decode(client.data, 0).items]
        size = len(queue.watched) + len(client.data) + OP_BYTES * (len(keys) - 1)
        if error := _refusal(client, queue.watching + len(keys), size, queue.watching + len(keys)):
            return self.replies.reply(client, error)
        compared = queue.watching * len(keys)
        compares = compared <= PARTS_MAX and queue.watching * len(client.data) <= PARTS_BYTES_MAX
        self.scheduler.charge(compared * compares)
        old = bytes(queue.watched) if compares else b""
        found = {(op_database(old, at), op_decode(old, at).items[0][0]) for at in op_places(old, 0)}
        tests = [watch(self.dbs, database, key) for key in keys if (database, key) not in found]
        queue.watched += b"".join(tests)
        queue.watching += len(tests)
        return self.replies.reply(client, OK)

    def _has_expired(self, operation: bytes) -> bool:
        # Whether one of these keys expires by the next log time, in any database: SWAPDB may bring it here.
        clock_ms = self.clock.master_ms()
        places = (op_place(operation, number) for number in range(DATABASES_MAX))
        return any(reads_expired(self.dbs, place, 0, clock_ms) for place in places)

    def unwatch(self, client: Client) -> None:
        """Forget all watched keys. Nothing is outstanding that another replica must answer."""
        queue = client.queue
        queue.watched.clear()
        queue.watching = 0
        if queue.watch_stream:
            self.forwarding.hang_up(client)  # the master forgets them with the stream
        queue.watch_stream = 0
        queue.drop_recalled()
        queue.drop_late()  # of an EXEC that is refused

    def add_recalled(self, client: Client) -> bool:
        """Add the tests that came back from earlier masters to a transaction; return whether it has all its tests."""
        queue = client.queue
        if not queue.recalled_count:
            return False
        _, _, arg, [(_, parts)] = op_decode(client.data, 0)
        counts, count = [*op_counts(arg)], queue.recalled_count
        counts[0] += count
        if _refusal(client, sum(counts), len(queue.recalled) + len(parts), op_keys(client.data) + count):
            queue.watch_stream = RECALLED  # which names no stream, so the transaction fails
            return False
        numbers = client.data[op_size(client.data, 0) :]
        client.data = op_join(bytes(queue.recalled) + parts, counts, MULTIOP_PLAIN) + numbers
        queue.drop_recalled()
        if queue.watch_stream == RECALLED:
            queue.watch_stream = 0
        return not queue.watch_stream

    def exec_remote(self, client: Client) -> bool:
        """Execute a transaction some of whose keys another replica watches; return False if it has to wait."""
        queue = client.queue
        master = 0 if self.log.serving() else self.log.master()
        if master and master == client.stream.master and client.stream.id == queue.watch_stream:
            if client.away() or not machine.connection_pass(client):  # resuming.py expects it to be the first
                return False
            if not self.forwarding.forward(client, master):
                return False
            queue.watch_stream = 0
            return True
        if not self.replies.reply(client, null_array(client.resp)):
            return False
        self.unwatch(client)
        return True
