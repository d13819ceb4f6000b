"""Held replies: that of a read leaves the master only when it is known not to be stale (PML 5.2).

A lease shows that, or a confirmation by a majority (log/confirmation.py), or a later write of the same connection that
takes effect. If the mastership ends first, the replies are withdrawn, and the next master gets their requests.
The reply to a PUBLISH also waits for its receipts (receipts.py).

Before they are withdrawn, the replies wait for the connection's writes in flight. Only the reads at the end of the
output go to the next master, as a stream that has ended before they were sent. The others get TRYAGAIN, since a later
reply can't wait behind them. So does an EXEC with tests, which this master has renewed, or with commands that run after
it, and a blocking request whose try found nothing. The connection is closed only where an error would be false or
unseen: after a PUBLISH, a transaction that has changed the database, or CLIENT REPLY. With leases no request is kept,
so it is always closed.

While a connection's question to the majority is under way, its next request waits. Otherwise a client that always sends
more would never get a reply.
"""

from ...codec.ops import op_code, op_counts, op_decode, op_has
from ...spec.errors import ERR_NOT_DONE
from ...spec.limits import FORWARD_BYTES_MAX, HELD_BYTES
from ...spec.operations import OP_SESSION, PUBLISHES
from ..log.paxos import PaxosLog
from . import connection as machine
from .client import DUE, KEPT_PLAIN, NEEDS_OUTCOME, PARKED, Client, HeldReply, Kept, is_exec
from .clock import Clock
from .deadlines import Deadlines
from .forward import request_of
from .replies import MASTER_CHANGED, Replies
from .resuming import Resuming

_GOES_ON = machine.CONNECTION_OPEN, machine.CONNECTION_DELAYED, machine.CONNECTION_WAITING, machine.CONNECTION_FULL


class Held:
    """The clients of one replica whose replies are held."""

    def __init__(
        self, config: dict, clock: Clock, log: PaxosLog, replies: Replies, resuming: Resuming, deadlines: Deadlines
    ) -> None:
        self.clock, self.log, self.replies, self.resuming, self.deadlines = clock, log, replies, resuming, deadlines
        self.is_leased = not config.get("quorum_reads", False)
        replies.hold = self.hold

    def hold(self, client: Client, before: int, late: bytes) -> None:
        """Hold the reply that follows the first `before` bytes of the output, and all later ones.

        It answers the current request, or the read `late`, which has waited in a batch.
        """
        if machine.connection_shown(client):
            self.replies.held.append(client)
            client.can_withdraw = True
        client.round = 0 if client.stream.is_backed else self.log.next_round()
        if self.is_leased or client.peer or self.log.quorum() == 1:
            client.can_withdraw = False
        else:
            self._note(client, before, late)

    def _note(self, client: Client, before: int, late: bytes) -> None:
        selects = not late and client.transaction == machine.TRANSACTION_EXECUTED and not client.queue.is_withheld
        if selects or op_has(late or client.data, PUBLISHES) or client.hearing != machine.HEARING_ALL:
            client.can_withdraw = False
        elif before < len(client.output):  # a try that has found nothing has no reply, and a withheld one none yet
            request, size = b"", 0
            is_plain = not late and client.waiter is None and not client.needs & NEEDS_OUTCOME
            if is_plain and not (is_exec(client) and _tests(client.data)):
                request, size = request_of(client), len(client.data) if is_exec(client) else client.consumed
            client.held.append(HeldReply(before, len(client.output), request, client.database))
            client.held_bytes += HELD_BYTES + size

    def awaits(self, client: Client) -> bool:
        """Return whether the client's next request has to wait: another read would delay the earlier replies."""
        is_asked = 0 < client.round < self.log.next_round() or 0 < client.awaited_serial <= self.replies.messages.serial
        return client.held_since > 0 and is_asked or client.held_bytes > FORWARD_BYTES_MAX

    def is_covered(self) -> bool:
        """Return whether all that this master has read so far needs no confirmation."""
        return self.log.may_read() if self.is_leased else self.log.quorum() == 1

    def release(self) -> None:
        """Let the replies go that may. The clock must have been sampled after their reads."""
        log, messages = self.log, self.replies.messages
        if not log.serving():
            self.on_role()
            return
        covered = self.is_covered()
        held, self.replies.held = self.replies.held, []
        for client in held:
            if client.sending != machine.SENDING_HELD or client.connection == machine.CONNECTION_GONE:
                continue
            client.held_since = client.held_since or self.clock.now
            if client.awaited_serial > messages.serial:
                client.round = 0  # that frame leaves after its reads, so the receipts confirm those, too
            is_current = covered or client.round <= log.confirmed_round()
            if is_current and client.awaited_serial <= messages.receipts.confirmed:
                self._let_go(client)
            elif not client.pending and self.deadlines.has_passed(client, client.held_since):
                self._withdraw(client, self.deadlines.reason_for(client))
            else:
                self.replies.held.append(client)
                if not is_current and client.round == log.next_round():
                    log.want_round()

    def on_role(self) -> None:
        """Decide about the replies of a mastership that has ended. Those before a write in flight wait for it."""
        held, self.replies.held = self.replies.held, []
        for client in held:
            if client.sending != machine.SENDING_HELD or client.connection == machine.CONNECTION_GONE:
                continue
            if client.round <= self.log.confirmed_round() and not client.awaited_serial:
                self._let_go(client)
            elif client.pending and not (client.peer or client.awaited_serial):
                self.replies.held.append(client)
            else:
                self._withdraw(client, MASTER_CHANGED)

    def _let_go(self, client: Client) -> None:
        machine.connection_covered(client)
        client.forget_held()
        self.replies.clients.touch(client)
        if client.connection == machine.CONNECTION_WAITING:
            self.replies.scheduler.queue(client)

    def _withdraw(self, client: Client, reason: int) -> None:
        if not client.can_withdraw or client.hearing != machine.HEARING_ALL or client.step is not None:
            is_lost = reason != MASTER_CHANGED or client.writes > 0
            self.replies.end(client, is_lost and machine.connection_hears(client), reason)
            return
        error = ERR_NOT_DONE[reason]
        if client.waiter is not None and client.waiter.state in (DUE, PARKED):  # it relies on what a try has read
            self.replies.clients.drop_waiter(client)
            client.answer(error)
        elif client.queue.is_withheld:  # its late notes have not run
            client.queue.drop_late()
            client.queue.next = client.database
            client.write(error)
        elif reason == MASTER_CHANGED and client.waiter is None:
            self._repeat_last(client)
        for reply in reversed(client.held):
            client.output[reply.begin : reply.end] = error
            client.counts.reply(error)
        self._let_go(client)
        self.replies.clients.account(client)
        if client.connection == machine.CONNECTION_FULL:
            self.replies.scheduler.queue(client)

    def _repeat_last(self, client: Client) -> None:
        # Only the reads at the end of the output: a later reply could not follow one that comes from the next master.
        if client.connection not in _GOES_ON or not machine.connection_quiet(client):
            return
        requests = []
        while client.held and client.held[-1].request and client.held[-1].end == len(client.output):
            reply = client.held.pop()
            del client.output[reply.begin :]
            requests.append(Kept(reply.request, b"", KEPT_PLAIN, reply.database))
        if requests:
            client.replies -= len(requests)
            self.resuming.adopt(client, reversed(requests))


def _tests(transaction: bytes) -> int:
    # The tests of watched keys were renewed by what this master knows, so they must not run at another one.
    return op_code(transaction, 0) == OP_SESSION or op_counts(op_decode(transaction, 0).arg)[0]
