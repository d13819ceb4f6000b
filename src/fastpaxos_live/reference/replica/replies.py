"""The outcome of requests: replies, and the end of connections that still wait for one.

Replies go into the buffer that `Client.say` returns, which counts them. If no reply is known to be right, the client
gets an error that says so, if possible, and the connection ends: nothing follows a missing reply.
"""

from typing import TYPE_CHECKING

from ...codec.ops import op_size
from ...spec.formats import VALUE_BYTES
from ...spec.limits import HOOKED_BYTES_MAX, HOOKED_READS_MAX
from ..commands.apply import is_due, run
from . import connection as machine
from .client import LATE_READ_HOOK, LITERAL_HOOK, READ_HOOK, WRITE_HOOK, Batch, Client
from .transaction import is_exec
from .watch import renew

if TYPE_CHECKING:
    from .state import ReplicaState

# Why a request has no result. Only requests that no other replica can have taken were certainly not executed.
CHANGED, LATE, CUT_OFF, NOT_TAKEN, FULL = range(5)  # a replica that forwards sees the last but one as CUT_OFF
REASONS = (
    b"the master changed", b"no majority answered within write_timeout_ms", b"the connection to the master broke",
    b"the replies were not taken",
)  # fmt: skip
ERR_DISK_FULL = b"-ERR disk full, nothing was done\r\n"
ERR_NOT_DONE = (*(b"-TRYAGAIN %b, nothing was done\r\n" % reason for reason in REASONS), ERR_DISK_FULL)
ERR_UNKNOWN = tuple(b"-UNKNOWN %b, it is not known whether this was done\r\n" % reason for reason in REASONS)


class Replies:
    """The replies of one replica to its clients, and to the streams that peers forward."""

    def __init__(self, replica: "ReplicaState") -> None:
        self.replica = replica

    # --- the outcome of a batch
    def apply(self, value: bytes, batch: Batch) -> None:
        """Apply a value that this replica proposed, and answer the clients that wait for it."""
        replica = self.replica
        at = VALUE_BYTES
        for kind, client, command, data in batch.hooks:
            if kind == WRITE_HOOK:
                self._run(client, command, value, at, data, replica.time_ms)
                at += op_size(value, at)
            elif kind == LITERAL_HOOK:
                client.write(data)
            elif kind == LATE_READ_HOOK and not replica.serving():
                client.write(ERR_NOT_DONE[CHANGED])  # it may have come after other clients saw newer values
            elif self._read(client, command, data, replica.time_ms):
                replica.reads += 1
                if kind == LATE_READ_HOOK:
                    replica.reading.hold(client)  # this one, too, if the lease has ended
            self._reply_done(client)

    def hook_read(self, client: Client, batch: Batch, kind: int) -> bool:
        """Queue the client's read in this batch; return False if either has no room for the read and its reply."""
        if client.hooked_reads == HOOKED_READS_MAX:
            return False
        if client.wanted and batch.refuses(client.wanted, client.waiting_since):
            return False  # to find the bound again may take long
        bound = self.replica.keeping.reply_bound(client) + len(client.data)
        if client.pending and client.hooked_bytes + bound > HOOKED_BYTES_MAX:
            return False
        if not batch.gives(bound, client.waiting_since):
            client.wanted = bound
            return False
        client.hooked_reads += 1
        client.hooked_bytes += bound
        batch.open_at(self.replica.now)
        data = renew(self.replica, client.data, False) if is_exec(client) else client.data
        batch.hook(kind, client, client.command, data)
        return True

    def _read(self, client: Client, command: str, data: bytes, time_ms: int) -> bool:
        return self._run(client, command, data, 0, data[op_size(data, 0) :], time_ms)

    def _run(self, client: Client, command: str, data: bytes, at: int, parts: bytes, time_ms: int) -> bool:
        # Returns whether the client still takes the reply. `parts` has the numbers of a transaction's commands.
        replica = self.replica
        output = client.say()
        if output is None:
            run(replica.dbs, data, at, time_ms, client.resp, None)
            return False
        before = len(output)
        run(replica.dbs, data, at, time_ms, client.resp, output)
        client.hear(bytes(output[before : before + 2]))
        replica.counted.result(bytes(output[before:]), command, parts, replica.dbs.shared)
        return True

    def read(self, client: Client, time_ms: int) -> None:
        """Write the reply to a read that waits for nothing."""
        data = renew(self.replica, client.data, True) if is_exec(client) else client.data
        self._read(client, client.command, data, time_ms)
        self.replica.reads += 1

    def fail(self, batch: Batch) -> None:
        """Answer the clients of a batch that lost its instance to another value: it was definitely not applied."""
        for kind, client, _, data in batch.hooks:
            client.write(data if kind == LITERAL_HOOK else ERR_NOT_DONE[CHANGED])
            self._reply_done(client)

    def fail_open(self, reason: int) -> None:
        """Answer the clients of the open batch, which will not be proposed.

        A client that still waits for values in flight gets these replies after theirs.
        """
        flights = self.replica.flights
        last = flights[max(flights)] if flights else None
        batch, self.replica.open = self.replica.open, Batch()
        for _, client, _, _ in batch.hooks:
            client.pending -= 1
        for kind, client, command, data in batch.hooks:
            reply = data if kind == LITERAL_HOOK else ERR_NOT_DONE[reason]
            if reason == FULL and kind == READ_HOOK:
                self._read_all_the_same(client, command, last, data)
            elif client.pending and last is not None:
                last.hook(LITERAL_HOOK, client, command, reply)
            else:
                client.write(reply)
        for _, client, _, _ in batch.hooks:  # after all their replies are written: this may be the end
            self.replica.mark_ready(client)
            self.resume(client)

    def _read_all_the_same(self, client: Client, command: str, last: Batch | None, data: bytes) -> None:
        # A read that was queued after writes for which the disk has no room.
        replica = self.replica
        if client.pending and last is not None:
            last.hook(LATE_READ_HOOK, client, command, data)
        elif is_due(replica.dbs, data, 0, replica.clock_ms()):
            client.write(ERR_DISK_FULL)  # a value that carries the time has no room either
        elif self._read(client, command, data, replica.shown_ms()):
            replica.reads += 1
            replica.reading.hold(client)

    def _reply_done(self, client: Client) -> None:
        client.pending -= 1
        self.replica.mark_ready(client)
        self.resume(client)

    def resume(self, client: Client) -> None:
        """Let a client go on if nothing before its next request is outstanding."""
        if client.connection == machine.CONNECTION_GONE or not machine.connection_quiet(client):
            return
        client.batch = None
        client.hooked_reads = client.hooked_bytes = 0
        client.forward_bytes = 0
        what = machine.connection_settled(client)
        if what & machine.DO_OMIT:
            self.omit(client)
        if what & machine.DO_LAST:
            if client.last_word:
                client.end_with(client.last_word)
            self.replica.mark_ready(client)
        elif what & machine.DO_QUEUE:
            self.replica.turns.queue(client)

    # --- replies that leave the buffer
    def emptied(self, client: Client) -> None:
        """Let a client's requests go on, and the master send more replies: nothing is left to be sent."""
        client.replies = 0
        if client.connection == machine.CONNECTION_FULL or self.replica.forwarding.must_report(client):
            self.replica.turns.queue(client)

    def omit(self, client: Client) -> None:
        """Discard the replies that the client does not want."""
        client.omitted += len(client.output) - client.audible
        del client.output[client.audible :]
        if not client.output:
            self.emptied(client)

    def mute(self, client: Client, how: int) -> None:
        """Choose the replies that the client gets from here on, as `_api.Replica.mute_client` describes."""
        assert machine.connection_quiet(client)
        if client.hearing != machine.HEARING_ALL:
            self.omit(client)
        (machine.connection_unmute, machine.connection_skip, machine.connection_mute)[how](client)
        client.audible = len(client.output)

    # --- ends
    def not_done(self, client: Client, count: int, reason: int) -> None:
        """Answer the next `count` requests, which no other replica has seen."""
        for _ in range(count):
            client.write(ERR_NOT_DONE[reason])
        self.replica.mark_ready(client)
        self.resume(client)

    def fail_unknown(self, client: Client, reason: int) -> None:
        """End a connection whose requests have an unknown outcome; the last reply says so."""
        what = machine.connection_lost(client)
        if what & machine.DO_TELL:
            client.end_with(ERR_UNKNOWN[reason])
        self._ended(client, what, reason)

    def close(self, client: Client, reason: int) -> None:
        """End a connection; replies to reads that no lease covered are never sent."""
        self._ended(client, machine.connection_close(client), reason)

    def _ended(self, client: Client, what: int, reason: int) -> None:
        if what & machine.DO_DROP:
            client.drop_replies()
        if what & machine.DO_LOOK:
            client.reason = reason
            self.replica.mark_ready(client)

    # --- time
    def time_out(self) -> None:
        """Answer requests that have waited for longer than write_timeout.

        Values already proposed may still be chosen; the open batch is dropped.
        """
        replica = self.replica
        if replica.now < replica.check_at:
            return
        limit = replica.config["write_timeout_us"]
        replica.check_at = replica.now + limit // 10
        for instance in sorted(replica.flights):
            if replica.now - replica.flights[instance].sealed_us > limit:
                batch = replica.flights.pop(instance)
                replica.keeping.keep_growth(instance, batch)
                for _, client, _, _ in batch.hooks:
                    self.fail_unknown(client, LATE)
                replica.memory_limit.look()
        if replica.open.hooks and replica.now - replica.open.opened_us > limit:
            self.fail_open(LATE)
        replica.forwarding.time_out(limit + limit // 8)  # after the master's answer, because the master knows more
