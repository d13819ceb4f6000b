"""Replies, in the order of their requests, and the end of connections that still wait for one.

Many client libraries send a request again if its connection ends without a reply, and some send its whole pipeline
again. So a connection ends in silence only if that repeats no write. Otherwise each request that has arrived gets
an error: UNKNOWN if it has begun, else TRYAGAIN. Nothing else follows a missing reply.
"""

from collections.abc import Callable

from ...codec.ops import op_code, op_size
from ...spec.errors import ERR_NOT_DONE, ERR_UNKNOWN
from ...spec.limits import HOOKED_BYTES_MAX, PIPELINE_BYTES, UNKNOWNS_MAX
from ...spec.operations import CONTAINERS
from ..commands.apply import run
from ..commands.follow import is_replica
from ..commands.request import NOTHING
from ..store.databases import Databases
from . import connection as machine
from .client import LITERAL_HOOK, Batch, Client, Clients, Scheduler
from .local import Local
from .messages import Messages

HOOK_BYTES = 32  # size of a hook, without its reply

# Why a request has no result. Only requests that no other replica can have received were certainly not executed.
# The origin of a stream sees the reasons after CUT_OFF as that one.
MASTER_CHANGED, TIMED_OUT, CUT_OFF, NOT_READ, CLOSED, NO_MAJORITY, LOG_STUCK, GIVEN_UP, DISK_FULL = range(9)


class Replies:
    """The replies of one replica to its clients, forwarded ones included."""

    def __init__(self, dbs: Databases, clients: Clients, scheduler: Scheduler, messages: Messages) -> None:
        self.dbs, self.messages, self.pushes = dbs, messages, messages.pushes
        self.clients = clients
        self.scheduler = scheduler
        self.local = Local()
        self.held: list[Client] = []  # their replies wait for a lease check or a confirmation
        self.hold: Callable[[Client, int, bytes], None]  # `Held` sets it
        self.take_reply: Callable[[Client, bytes, bool, int], bool]  # `Blocking` sets it
        self.stamp_ms: Callable[[], int]  # `Reads` sets it

    # --- writing replies
    def reply(self, client: Client, reply: bytes) -> bool:
        """Write a known reply, or defer it behind the client's earlier ones; return False if it has to wait."""
        what = machine.connection_reply(client)
        if what == machine.DO_HOOK:
            assert client.batch is not None
            size = len(reply) + HOOK_BYTES
            if client.hooked_bytes + size > HOOKED_BYTES_MAX or not client.batch.reserve(size):
                return False
            client.hooked_bytes += size
            client.batch.hook(LITERAL_HOOK, client, client.command, reply)
        elif what:
            client.write(reply)
            self.clients.touch(client)
        return what != 0

    def execute(self, client: Client, command: str, data: bytes, at: int, parts: bytes, time_ms: int) -> bool:
        """Execute the operation at `at`, and write its reply; return False if the connection takes no more replies.

        `parts` has the numbers of a transaction's commands.
        """
        if not machine.connection_hears(client):
            run(self.dbs, data, at, time_ms, client.resp, None)
            return False
        if client.marks:
            self.pushes.take_changes()
        run(self.dbs, data, at, time_ms, client.resp, reply := bytearray())
        self.deliver(client, command, data[at : at + op_size(data, at)] if client.marks else b"", bytes(reply), parts)
        return True

    def deliver(self, client: Client, command: str, operation: bytes, reply: bytes, parts: bytes) -> None:
        """Write the reply of an operation that has just been executed."""
        before = len(client.output)
        client.replies += 1
        client.output += reply
        if client.marks:
            self.pushes.note_operation(client, operation, is_executed=True)
        client.note_exec_reply(len(reply))
        client.counts.result(reply, command, parts, self.dbs.shared)
        if client.waiter is not None and self.take_reply(client, reply, True, 0):
            del client.output[before:]
            client.replies -= 1

    def write_result(self, client: Client, command: str, reply: bytes) -> None:
        """Write the reply of a request that was executed earlier, such as a script."""
        if machine.connection_hears(client):
            client.replies += 1
            client.output += reply
            client.note_exec_reply(len(reply))
            client.counts.result(reply, command, b"", self.dbs.shared)

    def read(self, client: Client, command: str, data: bytes, time_ms: int, hold: bool, is_late: bool = False) -> None:
        """Execute a read, and write its reply; `hold`: it may be stale. `is_late`: the read has waited in a batch."""
        shared, log_ms, before = self.dbs.shared, self.dbs.shared.time_ms, len(client.output)
        if is_replica(self.dbs):
            time_ms = shared.time_ms = self.stamp_ms()
        self.dbs.is_lone_read = op_code(data, 0) not in CONTAINERS
        self.messages.reader = client
        is_answered = self.execute(client, command, data, 0, data[op_size(data, 0) :], time_ms)
        shared.time_ms, self.dbs.is_lone_read, self.messages.reader = log_ms, False, None
        if is_answered:
            client.counts.reads += 1
            if hold or client.awaited_serial > self.messages.serial:
                self.hold(client, before, data if is_late else b"")

    def resume(self, client: Client) -> None:
        """Let a client go on if nothing before its next request is outstanding."""
        if client.connection == machine.CONNECTION_GONE or not machine.connection_quiet(client):
            return
        client.batch = None
        client.hooked_bytes = client.stream.request_bytes = 0
        what = machine.connection_settled(client)
        if what & machine.DO_OMIT:
            self.omit(client)
        if what & machine.DO_FLUSH and not client.queue.is_withheld:
            self.flush_pushes(client)
        if what & machine.DO_LAST:
            if client.last_reply:
                client.write_last(client.last_reply)
            self.clients.touch(client)
        elif what & machine.DO_QUEUE:
            self.scheduler.queue(client)

    def wake(self, client: Client) -> None:
        """Offer the replies that were just written to the driver, and `resume` the client."""
        self.clients.touch(client)
        self.resume(client)

    # --- pushes
    def push(self, client: Client, data: bytes) -> int:
        """See `interfaces.ReplicaDriver.push`."""
        what = machine.connection_push(client) if data else 0
        if what & machine.DO_DEFER or what and client.queue.is_withheld:
            client.pushes += data
        elif what:
            self._write_push(client, data)
        self.clients.account(client)
        return len(client.output) + len(client.pushes)

    def flush_pushes(self, client: Client) -> None:
        """Write the pushes that have waited for replies."""
        self._write_push(client, client.pushes)
        client.pushes.clear()

    def _write_push(self, client: Client, data: bytes | bytearray) -> None:
        if client.hearing != machine.HEARING_ALL:
            self.omit(client)
            client.unmuted += len(data)
        client.output += data
        self.clients.touch(client)

    # --- replies that leave the buffer
    def on_drained(self, client: Client) -> None:
        """Let a client's requests go on, and the master send more replies: nothing is left to be sent."""
        client.replies = 0
        if client.connection == machine.CONNECTION_FULL or client.must_report():
            self.scheduler.queue(client)
        if not client.writes and not client.may_continue:
            if client.kind == NOTHING:
                client.pipeline_bytes = 0
        elif client.pipeline_bytes and client.is_idle():
            client.may_continue = client.pipeline_bytes >= PIPELINE_BYTES
            client.writes = client.pipeline_bytes = 0
        if client.unknowns_owed:
            self._tell(client)
            self.clients.account(client)
        self.let_go(client)

    def omit(self, client: Client) -> None:
        """Discard the replies that the client has turned off."""
        client.omitted += len(client.output) - client.unmuted
        del client.output[client.unmuted :]
        if not client.output:
            self.on_drained(client)

    def mute(self, client: Client, how: int) -> None:
        """Execute CLIENT REPLY, as `interfaces.Replica.mute_client` describes."""
        assert machine.connection_quiet(client)
        if client.hearing != machine.HEARING_ALL:
            self.omit(client)
        (machine.connection_unmute, machine.connection_skip, machine.connection_mute)[how](client)
        client.can_withdraw = False  # a request without a reply may come between two held ones
        client.unmuted, client.ignores_replies = len(client.output), client.hearing != machine.HEARING_ALL

    # --- the end of a connection
    def fail_unknown(self, client: Client, reason: int) -> None:
        """End a connection whose requests have an unknown outcome; the last replies say so, also to reads."""
        self.end(client, True, reason)

    def close(self, client: Client, reason: int, drops_replies: bool = False) -> None:
        """End a connection, in silence unless its pipeline has writes. Replies that no lease covers are never sent."""
        has_writes = client.writes > 0 and machine.connection_hears(client)
        self.end(client, has_writes, reason, drops_replies)

    def close_bound(self, batch: Batch) -> bool:
        """Close the bound connections that wait for a batch that has no effect; return whether it has any."""
        bound = [client for _, client, _, _ in batch.hooks if client.step is not None]
        for client in bound:
            if machine.connection_hears(client):
                self.close(client, MASTER_CHANGED)
        return bool(bound)

    def let_go(self, client: Client) -> None:
        """Close the connection of a dismissed client, if it could send its whole pipeline again without harm."""
        if not client.is_dismissed or client.writes or client.may_continue or client.output or client.pushes:
            return
        if client.hearing != machine.HEARING_ALL:
            return  # a client without replies would lose its next writes unawares
        if client.connection != machine.CONNECTION_CALLING and machine.connection_hears(client):
            self.close(client, CLOSED)

    def end(self, client: Client, is_lost: bool, reason: int, drops_replies: bool = False) -> None:
        """End a connection. `is_lost`: its unanswered requests get errors first."""
        is_calling = client.connection == machine.CONNECTION_CALLING
        what = machine.connection_lost(client) if is_lost else machine.connection_close(client)
        what |= machine.DO_DROP if drops_replies else 0
        unknown = max(client.open_requests() + is_calling, client.queue.is_withheld)
        tells = what & machine.DO_TELL and client.step is None  # a proxy settles its step instead
        if what & machine.DO_DROP:
            unknown += client.replies
            tells = tells and not client.is_within_reply  # an error would pass for data there
            client.drop_replies()
        if tells:
            client.unknowns_owed = unknown if client.hearing == machine.HEARING_ALL else min(unknown, UNKNOWNS_MAX)
            client.untried = client.waiting_requests(UNKNOWNS_MAX) if client.writes else 0
            client.told_reason = reason
            self._tell(client)
        if what & machine.DO_LOOK:
            self.clients.drop_waiter(client)
            client.stream.end_reason = reason
            self.clients.touch(client)

    def _tell(self, client: Client) -> None:
        # Writes the next part of the last errors. They may be many times longer than their requests.
        reason, count = client.told_reason, min(client.unknowns_owed, UNKNOWNS_MAX)
        client.unknowns_owed -= count
        for _ in range(count):
            client.write_last(ERR_UNKNOWN[reason])
        for _ in range(0 if client.unknowns_owed else client.untried):
            client.write_last(ERR_NOT_DONE[reason])
