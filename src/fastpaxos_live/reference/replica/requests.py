"""Parse requests, and pass them through their stages, one after the other on each connection.

The stages are, in order: rights, CLIENT PAUSE, blocking try, a client that has given up, level, and stop or hand-over.
A follower then routes the request. The master checks it against its cluster, and runs it as a read, script or write.
Each stage passes the request on, ends it, or parks it with a reason. A parked request begins again at the first stage.

A request is answered at once only if no earlier one of its connection is outstanding. Otherwise its reply is deferred:
it becomes a hook, which runs when the batch of the outstanding requests is applied.
"""

from collections import deque

from ...codec.check import is_repeatable
from ...codec.ops import is_pipelined, op_code, op_has, op_level
from ...codec.reply import OK
from ...interfaces import HTTP, TAPPED, TLS, Call
from ...spec.errors import ERR_EXEC_LEVEL, ERR_LEVEL, ERR_NOT_DONE, ERR_NOT_HERE
from ...spec.limits import OUTPUT_BYTES_MAX, WORK_ARGUMENT, WORK_CALL, WORK_HEAVY, WORK_REFUSED, WORK_REQUEST, WORK_TRY
from ...spec.operations import OP_MULTIOP, OP_SESSION, PUBLISHES, SCRIPTS
from ..commands.dispatch import COMMANDS, encode
from ..commands.parse import BROKEN, MORE, TOO_LARGE
from ..commands.reply_bounds import read_work, takes_long
from ..commands.request import ALIEN, CALL, NOTHING, READ, REPLY, SELECT, UNWATCH, WATCH, WRITE, option_of
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from . import connection as machine
from . import echoes, proxied
from .access import Access
from .admission import LEVEL_AWAITED, LEVEL_PASSED_ON, Admission
from .blocking import Blocking, may_block
from .client import (
    NEEDS_COPIES,
    NEEDS_LEVEL,
    NEEDS_LONG_STEP,
    NEEDS_MARK,
    NEEDS_OUTCOME,
    NEEDS_SCRIPT,
    NEEDS_TRIES,
    WAITS_REPLIES,
    WAITS_TURN,
    Client,
    Clients,
    Scheduler,
    has_arity,
    is_exec,
    is_reset,
)
from .client_pause import Postponing
from .follower_reads import FollowerReads
from .forward import FORWARDED_EXEC, Forwarding
from .held import Held
from .reads import Reads
from .replies import CLOSED, GIVEN_UP, MASTER_CHANGED, Replies
from .stopping import stopping_error
from .tap import Tap
from .transaction import Transactions

_UNFOLDING = "fpl.multiop", "fpl.session", "debug"  # commands whose operation may far exceed the request's size


def _looks_up(client: Client) -> bool:
    # Whether an attempt to execute the request may have looked up its keys.
    return bool(client.needs & NEEDS_OUTCOME) or client.kind == READ and not client.needs


class Requests:
    """The requests of one replica's clients."""

    def __init__(
        self, log: PaxosLog, dbs: Databases, clients: Clients, scheduler: Scheduler, replies: Replies,
        forwarding: Forwarding, admission: Admission, reads: Reads, follower_reads: FollowerReads,
        transactions: Transactions, access: Access, tap: Tap, postponing: Postponing, blocking: Blocking, held: Held,
    ) -> None:
        self.log, self.dbs, self.clients, self.scheduler, self.replies = log, dbs, clients, scheduler, replies
        self.forwarding, self.admission, self.reads, self.transactions = forwarding, admission, reads, transactions
        self.follower_reads, self.access, self.held = follower_reads, access, held
        self.tap, self.postponing, self.blocking = tap, postponing, blocking
        blocking.execute_once = self._submit
        self.calls: deque[Client] = deque()  # clients whose request the driver must answer
        self.call_work = 0  # work units for the driver's answers since the last turn
        self.is_stopping = False  # requests about data are refused

    def run(self, client: Client) -> None:
        """Execute a client's requests until all are done, one has to wait, or the turn's work budget is spent."""
        if not machine.connection_hears(client):
            return
        self.scheduler.charge(WORK_TRY)
        self.forwarding.report(client)
        if machine.connection_turn(client):
            self.clients.touch(client)
        while client.connection == machine.CONNECTION_OPEN:
            # A blocked client (BLPOP and the like) never yields, or it would lose its place in the line for a key.
            if self.scheduler.is_busy() and client.waiter is None:
                machine.connection_busy(client)
                self.scheduler.queue(client)
                break
            # Unread replies stop a client, unless it is blocked: that would hold up the line for its keys.
            if client.unread_bytes() > OUTPUT_BYTES_MAX and client.waiter is None:
                machine.connection_untaken(client)
                break
            fresh = client.kind == NOTHING
            if fresh and not self._parse(client):
                break
            if client.kind == NOTHING:  # a proxy's STEP, or a request behind a cut
                self.scheduler.charge(WORK_REQUEST + client.consumed)
                continue
            if not fresh and client.kind == REPLY:
                client.data = self.replies.local.renewed(client.command, client.data)
            replied = len(client.output)
            if not self._execute(client):
                if fresh:
                    client.stuck_at = self.tap.clock.now
                if fresh or _looks_up(client):  # a request that must wait has still cost parsing or lookups
                    self._charge(client, 0)
                machine.connection_stuck(client)
                break
            scans = _looks_up(client) and takes_long(client.data)  # a read may scan values without returning them
            handled = len(client.output) - replied + (read_work(self.dbs, client.data) if scans else 0)
            self.tap.take(client, self._charge(client, handled), replied, fresh)
            if client.step is not None:
                proxied.note_reply(client, replied)
            client.kind = NOTHING
            client.waiting_since = client.reply_bound = client.new_keys = 0
            if machine.connection_begun(client):
                self.replies.omit(client)
        self.forwarding.flush(client)
        self.clients.account(client)

    def _charge(self, client: Client, replied: int) -> int:
        is_copied = client.kind == WRITE and not client.needs
        # A write's operation may be longer than its request, since RESTORE unpacks its payload.
        size = max(client.consumed, len(client.data) if is_copied else 0)
        work = WORK_REQUEST + WORK_ARGUMENT * len(client.parser.args) + size + replied
        work += WORK_HEAVY * bool(client.needs & NEEDS_LONG_STEP)  # the latency statistics always time heavy work
        self.scheduler.charge(work)
        self.scheduler.heaviest = max(self.scheduler.heaviest, work)
        return work

    def _parse(self, client: Client) -> bool:
        parser = client.parser
        if parser.has_large(len(client.input)) and not self.admission.admit_large(client):
            return False
        status = parser.next(client.input, 0)
        if client.is_guarded:
            status = self.access.limit(client, status)
        if status == BROKEN:
            if not parser.error:
                self.clients.complain(client, TLS)
            machine.connection_garbage(client)
            self._end_input(client, b"-ERR " + parser.error + b"\r\n" if parser.error else b"")
            return False
        del client.input[: parser.consumed]
        if status == MORE:
            machine.connection_starved(client)
            if client.connection == machine.CONNECTION_ENDING:
                self._end_input(client, b"")
            return False
        client.consumed, client.listing, client.needs = parser.consumed, None, 0
        rejected = False
        if client.step is not None and proxied.skips(client, status == TOO_LARGE):
            return True
        if status == TOO_LARGE:
            client.command = ""
            self.admission.admit_request(client, oversized=True)
            if client.packs and parser.skipped == FORWARDED_EXEC:  # even an oversized EXEC ends the watches
                client.kind = UNWATCH
        elif not client.packs or not (self.transactions.unpack(client) or echoes.take(client)):
            client.kind, client.data = encode(parser.args, client.resp, parser.value_bytes_max, client.database)
            name = parser.args[0].upper()
            client.command = name.lower().decode() if name in COMMANDS else ""
            if client.step is not None and proxied.cuts(self.replies, client):
                return True
            if client.kind == CALL:
                self.replies.local.answer(client, self.log.quorum())
            if client.kind == ALIEN:
                self.clients.complain(client, HTTP)
                client.kind = NOTHING
                machine.connection_garbage(client)
                self._end_input(client, b"")
                return False
            if client.marks:
                self.replies.pushes.divert(client)
            is_plain = client.kind < ALIEN and client.transaction == machine.TRANSACTION_OUTSIDE
            if client.is_guarded and not self.access.admit(client):
                rejected = True
            elif self.admission.admit_request(client) and not is_plain:
                if client.kind == WRITE:  # a write's operation may be much longer than its request
                    self.scheduler.charge(len(client.data))
                rejected = not self.transactions.take(client)
            if client.marks:
                self.replies.pushes.follow_caching(client)
        if client.kind in (READ, WRITE):
            client.needs |= self._needs_of(client)
            _unwrap(client)
        elif client.kind == REPLY and client.command in _UNFOLDING and client.data[:1] == b"-":
            self.scheduler.charge(WORK_REFUSED)
            self.scheduler.heaviest = max(self.scheduler.heaviest, WORK_REFUSED)
        if not client.peer:
            error = client.kind in (REPLY, UNWATCH) and client.data.startswith(b"-")
            client.counts.request(client.command, error, rejected or error and not has_arity(client))
        return True

    def _needs_of(self, client: Client) -> int:
        operation = client.data
        needs = NEEDS_LEVEL * (op_level(operation) > self.log.level_served())
        if client.step is not None and client.kind == READ and op_has(operation, PUBLISHES):
            needs |= NEEDS_MARK | NEEDS_COPIES * bool(client.queue.late)  # no replica could compute late notes
        if op_code(operation, 0) == OP_SESSION and not is_repeatable(operation):
            needs |= NEEDS_COPIES  # replicas would compute different replies, so the master logs its own
        if op_code(operation, 0) == OP_MULTIOP and is_pipelined(operation):
            needs |= NEEDS_COPIES  # its writes depend on reads, which other replicas run only in a session
        return needs | NEEDS_SCRIPT * op_has(operation, SCRIPTS) | NEEDS_TRIES * may_block(operation)

    def _end_input(self, client: Client, last_reply: bytes) -> None:
        # Read no more requests. The connection ends when all earlier ones are answered.
        client.input.clear()
        client.parser.forget()
        client.last_reply = last_reply
        self.replies.resume(client)

    # --- the stages. Each returns False if the request has to wait
    def _execute(self, client: Client) -> bool:
        client.waits = WAITS_REPLIES
        # A blocked client gets these two checks before each of its tries instead.
        if client.waiter is None:
            if client.is_unchecked:
                self.access.check_again(client)
            if self.postponing.mode and self.postponing.takes(client):
                return False
        if client.kind not in (READ, WRITE, WATCH):
            return self._execute_without_data(client)
        if client.needs & NEEDS_TRIES:
            return self.blocking.execute(client)  # it calls `_submit` for each try
        if client.needs & NEEDS_OUTCOME:
            return self._exec_for_outcome(client)
        return self._submit(client)

    def _execute_without_data(self, client: Client) -> bool:
        if client.kind == CALL:
            return self._call(client)
        reply, database = (OK, client.data[0]) if client.kind == SELECT else (client.data, client.database)
        if not self.replies.reply(client, reply):
            if client.kind == UNWATCH or not echoes.send(client, reply, database):
                return False
        client.database = database
        if client.kind == UNWATCH:
            self.transactions.unwatch(client)
        return True

    def _submit(self, client: Client) -> bool:
        if self.admission.deadlines.is_doubted(client) and (client.kind == WRITE or op_has(client.data, PUBLISHES)):
            return self._refuse(client, ERR_NOT_DONE[GIVEN_UP]) if client.has_hung_up else self.admission.wait(client)
        if client.needs & NEEDS_LEVEL and (done := self._check_level(client)) is not None:
            return done
        if not self._dispatch(client):
            return False
        if client.kind == WRITE or client.needs & NEEDS_COPIES:
            # A write that is answered at once was refused or has only read, so it does not count as having an effect.
            client.writes += not machine.connection_quiet(client)
        elif op_has(client.data, PUBLISHES):
            client.writes += 1
        return True

    def _check_level(self, client: Client) -> bool | None:
        # Return None if the request may go on. Each attempt checks again, since the master may have changed.
        level = op_level(client.data)
        if level <= self.log.level_served():
            client.needs &= ~NEEDS_LEVEL  # a cell's level never falls
            return None
        verdict = self.admission.admit_level(client, level)
        if verdict == LEVEL_PASSED_ON:
            return None
        if verdict == LEVEL_AWAITED:
            return self.admission.wait(client)
        return self._refuse(client, ERR_EXEC_LEVEL if is_exec(client) else ERR_LEVEL)

    def _refuse(self, client: Client, error: bytes) -> bool:
        done = self.admission.refuse(client, error)
        if done and is_exec(client):
            self.transactions.unwatch(client)
        return done

    def _dispatch(self, client: Client) -> bool:
        if client.peer and client.stream.number and not self._takes_marked(client):
            return False
        if self.is_stopping:
            return self._refuse_stopping(client)
        if self.log.is_paused() and not client.peer:
            return self.admission.wait_for_successor(client)
        if op_code(client.data, 0) == OP_SESSION and is_exec(client):
            if client.queue.watch_stream or not self.log.serving():
                return self.transactions.refuse_in_session(client)
        elif client.queue.watch_stream and client.kind != WATCH and is_exec(client):
            if not self.transactions.add_recalled(client):
                return self.transactions.exec_remote(client)
        clustering = self.admission.clustering
        if self.log.serving():
            if self.held.awaits(client):
                return self.scheduler.park(client, WAITS_TURN)
            if clustering.is_alert() and (error := clustering.outage(client.data)):
                return self.admission.refuse(client, error)
            if clustering.is_alert() and clustering.holds(client):
                return self.admission.wait(client)
            if client.kind == WATCH:
                error = clustering.refusal(client.data)
                return self.admission.refuse(client, error) if error else self.transactions.watch(client)
            if client.kind == READ and client.needs & NEEDS_MARK:
                if not client.needs & NEEDS_COPIES:
                    return self.reads.publish_marked(client)
            elif client.kind == READ and (not client.needs & NEEDS_COPIES or self.admission.lacks_disk(client)):
                return self.reads.read(client)
            return self.admission.admit_write(client)
        if client.step is not None:  # it ends with the mastership, and is never forwarded
            return self.scheduler.park(client, WAITS_TURN)
        if client.kind == READ and self.log.holds_sub_lease() and not clustering.is_alert():
            return self.follower_reads.read(client)
        return self.admission.route(client)

    def _refuse_stopping(self, client: Client) -> bool:
        # A proxy, and a client that ignores its replies, learn of the stop from the end of their connections.
        if not (client.ignores_replies or client.step) or client.waiter is not None:  # `Blocking` closes waiters
            return self.admission.refuse(client, stopping_error(client))
        if machine.connection_quiet(client):  # otherwise its outstanding replies wake the client later
            self.replies.close(client, CLOSED)
        return False

    def _takes_marked(self, client: Client) -> bool:
        # Whether to execute a request of a marked forwarding stream (marks.py). Such a stream belongs to one
        # mastership. After that, close it instead of replying with an error, so that the follower asks the next master.
        is_current = self.admission.batches.opened <= client.stream.number
        if not self.is_stopping and (self.log.opening() or self.log.serving() and is_current):
            return True
        if machine.connection_quiet(client):  # otherwise its outstanding replies wake the client later
            # A close drops held replies. Then the follower must not conclude that its unanswered requests never began.
            client.stream.is_refused = client.sending != machine.SENDING_HELD
            self.replies.close(client, MASTER_CHANGED)
        return False

    def _exec_for_outcome(self, client: Client) -> bool:
        # Execute a transaction, and return False until its outcome is known. The outcome decides whether the driver
        # runs the transaction's other commands (its late notes), and which database the next request uses.
        sent = True
        if machine.connection_depart(client):
            sent = self._submit(client)
            self.scheduler.charge(len(client.data) if sent else 0)
        if client.queue.is_withheld and client.sending == machine.SENDING_HELD:
            return False  # the WATCH tests may have seen stale data; the lease check wakes the client
        what = machine.connection_follow(client)
        if what & machine.DO_SELECT:
            client.database = client.queue.next
        if what and client.queue.is_withheld:
            return self._call(client)
        if what and sent:
            client.queue.drop_late()
        return sent and what != 0

    # --- requests that the driver answers
    def _call(self, client: Client) -> bool:
        if client.peer:
            return self.replies.reply(client, ERR_NOT_HERE)
        if not machine.connection_call(client):
            return False
        if is_reset(client):
            self.transactions.unwatch(client)
        self.calls.append(client)
        return True

    def drain_calls(self) -> list[Call]:
        if self.tap.shown or self.tap.timed or self.tap.audited:
            return [Call(TAPPED, [])]
        while self.calls and self.call_work < self.scheduler.work_max:
            client = self.calls.popleft()
            if client.connection == machine.CONNECTION_CALLING:
                self.call_work += WORK_CALL
                return [Call(client.id, client.parser.args)]
        return []

    def answer(self, client: Client, reply: bytes, close: bool, refused: bool) -> None:
        self.call_work += len(reply)
        if client.transaction == machine.TRANSACTION_OUTSIDE:
            client.write(reply)
        else:
            self.transactions.answered(client, reply, refused)
        if machine.connection_answered(client):
            self.replies.omit(client)
        if client.queue.is_withheld:
            client.queue.drop_late()
            if client.pushes and machine.connection_hears(client):
                self.replies.flush_pushes(client)
        if close:
            machine.connection_finish(client)
        self.clients.touch(client)
        self.scheduler.queue(client)

    def answer_deferred(self, client: Client, replies: list[bytes], late: bytes) -> None:
        """See `interfaces.ReplicaDriver.answer_deferred`."""
        if client.connection != machine.CONNECTION_CALLING:
            return
        self.call_work += sum(map(len, replies))
        self.transactions.exec_answered(client, replies, late)
        if client.kind in (READ, WRITE):
            client.needs |= self._needs_of(client)
        if client.marks:
            self.replies.pushes.follow_caching(client)
        client.is_unchecked, client.stuck_at = True, self.tap.clock.now
        if machine.connection_answered(client):
            self.replies.omit(client)
        self.clients.touch(client)
        self.scheduler.queue(client)


def _unwrap(client: Client) -> None:
    # Lets statistics, SLOWLOG and profiles have the commands that the client means. A session's request goes by its own
    # command from here on, and those of a MultiOp count like those of a transaction.
    args = client.parser.args
    if client.command == "fpl.session" and len(args) > 3 and (len(args), option_of(args[1])) != (5, b"SETTLE"):
        args = args[3:]
        client.command = args[0].lower().decode()
    if client.command == "fpl.multiop" and not client.peer:
        client.counts.parts(args)
