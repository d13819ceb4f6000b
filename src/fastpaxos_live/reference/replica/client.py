"""The clients of a replica, and the batch that collects their operations. PML 4.2 (batching)."""

from dataclasses import dataclass, field

from ...spec.formats import ITEM_BYTES, OP_BYTES
from ...spec.limits import ARGUMENT_BYTES, BATCH_REPLIES_MAX
from ..commands.dispatch import NOTHING
from ..commands.growth import Growth
from ..commands.parse import Parser
from . import connection as machine
from .counts import Counts

# Kinds of hooks. A hook is a place in the order of a connection's replies.
WRITE_HOOK, READ_HOOK, LATE_READ_HOOK, LITERAL_HOOK = range(4)  # late: the read came after its batch was sealed

# The replica's lists that contain a client: bits of `Client.lists`.
IN_READY, IN_TOUCHED, IN_POSTS = 1, 2, 4

# Why a connection was ended, as in `_api.COMPLAINTS`, and the id for a stream, which has no connection here.
UNTAKEN, CROWDED, HTTP, TLS = range(4)
FORWARDED = 0xFFFFFFFF

LISTING_BYTES = 40  # of a `Listing` in the compiled core, without its keys


class Queue:
    """What a client has prepared for EXEC; `Transactions` fills it."""

    __slots__ = ("watched", "watching", "away", "parts", "commands", "counts", "keys", "home", "next")

    def __init__(self) -> None:
        self.watched = bytearray()  # a test for each key that is watched here
        self.watching = 0  # the number of these
        self.away = 0  # the stream with which the master watches the others, 0: no stream
        self.parts: bytearray | None = None  # since MULTI: these tests, then operations
        self.commands = bytearray()  # the number of each command in `parts`
        self.counts = [0, 0, 0]  # the lengths of the three lists of a MultiOp
        self.keys = 0  # in `parts`
        self.home = 0  # the database in which the transaction began ...
        self.next = 0  # ... and that in which it ended, if it was another one

    def bytes(self) -> int:
        """Return the number of bytes kept, which is the same in both cores."""
        size = 0 if self.parts is None else OP_BYTES + ITEM_BYTES + len(self.parts)
        return size + len(self.commands) + len(self.watched)

    def drop(self) -> None:
        """Drop everything since MULTI."""
        self.parts = None
        self.commands.clear()

    def empty(self) -> None:
        """Free all buffers."""
        self.watched.clear()
        self.watching = 0
        self.drop()


@dataclass(slots=True)
class Listing:
    """A KEYS that runs in steps; `replica_keys` fills it."""

    epoch: int  # in which it began
    clock_ms: int  # when it began: keys that were due by then are not listed
    said_us: int  # when the replica that forwards it last heard of it
    next: int = 0  # the place in the order of SCAN where it goes on
    count: int = 0  # keys found so far ...
    keys: bytearray = field(default_factory=bytearray)  # ... as in the reply


class Client:
    """A connection, or the stream of one that another replica forwards (`peer` is that replica, else 0)."""

    __slots__ = (
        "id", "peer", "stream", "connection", "sending", "receiving", "transaction", "hearing", "lists", "resp",
        "database", "redirect", "readonly", "counts", "command", "active_at", "input", "parser", "kind", "data",
        "consumed", "output", "replies", "audible", "omitted", "pending", "hooked_reads", "hooked_bytes", "counted",
        "batch", "held_since", "last_word", "reason", "waiting_since", "wanted", "late_at", "outbox", "outbox_count",
        "forward_peer", "forward_seq", "forwarded", "forward_bytes", "forward_at", "received", "reported", "expected",
        "answered", "shipped", "taken", "queue", "listing",
    )

    def __init__(
        self, id: int, peer: int, stream: int, value_bytes_max: int, request_bytes_max: int, counts: Counts
    ) -> None:
        self.id = id
        self.peer = peer
        self.stream = stream  # generation << 32 | id, as the forwarding replica numbers it
        # Its machines. spec/connection.py defines their states, and the events that lead to them.
        self.connection = machine.CONNECTION_OPEN
        self.sending = machine.SENDING_FREE
        self.receiving = machine.RECEIVING_COMING
        self.transaction = machine.TRANSACTION_OUTSIDE
        self.hearing = machine.HEARING_ALL
        self.queue = Queue()
        self.lists = 0  # bits: IN_READY and so on
        self.resp = 2
        self.database = 0  # of its requests
        self.redirect = False  # wants MOVED, since it sent CLUSTER or READONLY ...
        self.readonly = False  # ... but its reads are answered here
        self.counts = counts  # those of its replica
        self.command = ""  # the last one that came, "" if it is unknown
        self.active_at = 0  # when data last came or went
        self.input = bytearray()
        self.parser = Parser(value_bytes_max, request_bytes_max)
        self.kind = NOTHING  # of the parsed request, from `encode`, until it is executed
        self.data = b""  # it is followed by the numbers of its commands if it is a transaction
        self.listing: Listing | None = None  # of that request, if it is a KEYS that has begun
        self.consumed = 0  # bytes of input that the parsed request took
        self.output = bytearray()
        self.replies = 0  # requests answered in `output`
        self.audible = 0  # if the client does not want all: of `output`, the first bytes that it does want
        self.omitted = 0  # bytes of the replies that it did not want, so far
        self.pending = 0  # hooks that have not run yet
        self.hooked_bytes = 0  # upper bound of the replies in them, without those of writes that return no value
        self.counted = 0  # its share of Keeping.bytes
        self.hooked_reads = 0  # reads hooked since the last time without hooks
        self.batch: Batch | None = None  # the batch with its last hook; None without hooks
        self.held_since = 0  # when the lease check of a reply that is held back failed, 0 if it has not
        self.last_word = b""  # the last reply, after those to all earlier requests
        self.reason = 0  # why it ends, for the replica that forwards this stream
        self.waiting_since = 0  # since when its request has waited for room, 0 if it does not
        self.wanted = 0  # bytes of room that this request did not find for its reply, 0: it was not refused
        self.late_at = 0  # when a request had waited too long, 0 if there was room since
        # Forwarding, at the replica that the client is connected to.
        self.outbox = bytearray()  # requests to be forwarded
        self.outbox_count = 0
        self.forward_peer = 0  # the replica that the stream goes to, or 0
        self.forward_seq = 0  # requests forwarded on this stream
        self.forwarded = 0  # of them, not answered yet
        self.forward_bytes = 0
        self.forward_at = 0  # when the oldest unanswered one may have left, or found the channel full
        self.received = 0  # bytes of replies received on this stream ...
        self.reported = 0  # ... and of these, how many the master knows as taken by the client
        # Forwarding: at the master, `expected` is the number of the next request; at both ends, `answered` counts
        # replies.
        self.expected = 0
        self.answered = 0
        # At the master: bytes of replies sent on the stream, and how many of these the client has taken.
        self.shipped = 0
        self.taken = 0

    # --- questions of the machines
    def owed(self) -> bool:
        return self.pending > 0

    def away(self) -> bool:
        return bool(self.forwarded or self.outbox_count)

    def passed(self) -> bool:
        return self.peer > 0

    # --- replies
    def say(self) -> bytearray | None:
        """Return the buffer for the next reply, which must be written at once and whole.

        The reply is counted here and nowhere else, so that replies and their number always agree. Return None if the
        connection ends and takes no more.
        """
        if not machine.connection_hears(self):
            return None
        self.replies += 1
        return self.output

    def write(self, reply: bytes) -> None:
        """Write the reply to the next request, unless the connection ends."""
        if machine.connection_hears(self):
            self.end_with(reply)

    def end_with(self, reply: bytes) -> None:
        """Write the last reply, after the connection's machine has ended the connection and asked for it."""
        self.replies += 1
        self.output += reply
        self.counts.reply(reply)

    def relay(self, payload: bytes, count: int) -> None:
        """Pass on replies from another replica: `payload` completes `count` of them."""
        self.hear(payload)
        self.output += payload
        self.replies += count
        if count:
            machine.connection_whole(self)
        elif payload:
            machine.connection_part(self)

    def hear(self, reply: bytes) -> None:
        """Note whether a transaction was executed, from the beginning of its reply: an array that is not null."""
        if self.transaction == machine.TRANSACTION_AWAITED and reply[:1] == b"*" and reply[1:2] != b"-":
            machine.connection_executed(self)

    def drop_replies(self) -> None:
        """Drop replies that must never be sent; the connection has to end."""
        self.output.clear()
        self.replies = 0
        self.audible = 0

    def kept_bytes(self) -> int:
        """Return the number of bytes kept for this client, which is the same in both cores."""
        size = len(self.input) + len(self.output) + len(self.outbox) + self.queue.bytes()
        calling = self.connection == machine.CONNECTION_CALLING
        if self.parser.under_way() or self.kind != NOTHING or calling:
            size += ARGUMENT_BYTES * len(self.parser.args)
        if self.kind != NOTHING or calling:
            size += self.consumed  # the arguments are part of these
        if self.kind != NOTHING:
            size += len(self.data) + (0 if self.listing is None else LISTING_BYTES + len(self.listing.keys))
        return size

    def empty(self) -> None:
        """Free all buffers; hooks may still refer to this client."""
        self.input.clear()
        self.output.clear()
        self.outbox.clear()
        self.outbox_count = 0
        self.queue.empty()
        self.listing = None
        self.kind = NOTHING

    def waiting_bytes(self) -> int:
        """Return the number of bytes of replies that the client has not taken, here and on their way."""
        return len(self.output) + self.shipped - self.taken


class Batch:
    """Operations that are one value, or will be, and the clients that wait for them."""

    __slots__ = (
        "body", "count", "hooks", "opened_us", "expected", "growth", "force", "checksum", "sealed_us", "written",
        "indexed",
    )  # fmt: skip

    def __init__(self) -> None:
        self.body = bytearray()
        self.count = 0
        # Kind, client, command, and data: a reply, or the rest of the client's request without its write.
        self.hooks: list[tuple[int, Client, str, bytes]] = []
        self.opened_us = 0  # when the first client began to wait
        self.expected = 0  # upper bound of the replies with values, in bytes
        self.growth = Growth()  # what its operations may do
        self.written: set[int] = set()  # the keys that its writes name, once a transaction has asked: `replica_watch`
        self.indexed = 0  # bytes of the operations whose keys are in `written`
        self.force = False  # seal even without operations, for a value that carries the time
        self.checksum = 0  # of the value, once sealed
        self.sealed_us = 0

    def add(self, operation: bytes) -> None:
        """Add an operation."""
        self.body += operation
        self.count += 1

    def refuses(self, size: int, since: int = 0) -> bool:
        """Return whether there is no room for a reply of `size` bytes.

        `since`: when its request began to wait for room, or 0. If it has waited longer than this batch, it may exceed
        the limit. Otherwise it could wait forever, while others with shorter replies always come first.
        """
        if not self.expected or not size or self.expected + size <= BATCH_REPLIES_MAX:
            return False
        return self.expected > BATCH_REPLIES_MAX or not 0 < since < self.opened_us

    def gives(self, size: int, since: int = 0) -> bool:
        """Reserve room for a reply, as `refuses` describes; return False if there is no room."""
        if self.refuses(size, since):
            return False
        self.expected += size
        return True

    def open_at(self, now: int) -> None:
        """Note the time if no client waits for this batch yet."""
        if not self.hooks:
            self.opened_us = now

    def hook(self, kind: int, client: Client, command: str, data: bytes) -> None:
        """Queue a reply of `client` after everything in this batch."""
        self.hooks.append((kind, client, command, data))
        client.pending += 1
        client.batch = self
