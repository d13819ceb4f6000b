"""Clients: their state, the batch in which they wait (PML 4.2), and the order in which they run.

If a client does not read, its requests are buffered, not its replies: a few kilobytes of GETs could pin gigabytes.
Reads behind a write are answered from its batch, at most 1 MiB for each connection, with their size and work bounded in
advance. A request is bounded by its bytes on the wire, so each accepted one fits the buffer. A reply is counted in the
same step that writes it, since a miscount between master and follower would give every later reply to the wrong
request.

The compiled core keeps freed buffers as spares (core/base/spares.pyx), up to a quarter of the memory that clients may
still use. A spare that a long request has taken returns its unused pages every second.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from ...codec.ops import op_code, op_request
from ...codec.users import Grant
from ...interfaces import FORWARDED, Complaint
from ...spec.formats import ITEM_BYTES, OP_BYTES
from ...spec.limits import (
    ARGUMENT_BYTES,
    BATCH_REPLIES_MAX,
    FORWARDED_BYTES_MAX,
    KEPT_BYTES,
    OUTPUT_BYTES_MAX,
    OWN_REPLY_BYTES,
    REPLICAS_MAX,
    REQUEST_SLACK,
)
from ...spec.operations import MULTIOP_PLAIN, MULTIOPS, OP_DBSIZE, OP_KEYS, PARTS_BYTES_MAX
from ...spec.rights import LOGIN_ANONYMOUS, LOGIN_UNNAMED, STRANGER_BULK_BYTES_MAX
from ..commands.bounds import Growth
from ..commands.dispatch import COMMANDS
from ..commands.parse import REQUEST, TOO_LARGE, Parser
from ..commands.rehash import Changes
from ..commands.request import NOTHING, REPLY
from ..commands.scan import Listing, counts_in_steps
from ..commands.sizes import parts_bytes_max
from ..store.databases import Databases
from . import connection as machine
from .counts import Counts

# Kinds of hooks. A hook is a deferred reply: it is written, in order, when its batch is applied.
WRITE_HOOK, READ_HOOK, LATE_READ_HOOK, LITERAL_HOOK = range(4)  # late: the read came after its batch was sealed
SCRIPT_HOOK = 4  # its data has the length of the script's writes, in four bytes, and its reply
MARKED_WRITE_HOOK, MARKED_READ_HOOK = 5, 6  # as WRITE_HOOK and READ_HOOK, for the next request of a ProxyRecord

IN_READY, IN_TOUCHED, IN_BLOCKED = 1, 2, 4  # bits of `Client.lists`: the lists that contain the client

# Bits of `Client.needs`: the stages that a read or write must pass beyond those of a SET or GET.
NEEDS_SCRIPT = 1  # it has a script
NEEDS_LEVEL = 2  # it is above the level that the cell was last known to have
NEEDS_TRIES = 4  # it may block
NEEDS_OUTCOME = 8  # it is a transaction whose outcome decides on late notes, or on the database of the next request
NEEDS_COPIES = 16  # its bounds are too high for the log to take it as it is, so it runs as a script does
NEEDS_LONG_STEP = 32  # it has exceeded the budget of an ordinary step there
NEEDS_MARK = 64  # it is a read that publishes, on a bound connection, so it must be logged

# Values of `Client.waits`: what lets a request go on.
WAITS_REPLIES = 0  # the replies to earlier requests, if it waits at all
WAITS_UNPAUSE = 1  # the end of CLIENT PAUSE
WAITS_TURN = 2  # the next turn, in which it looks again for a master, for room in a batch, or for an instance
WAITS_SCRIPTS = 3  # the next batch of scripts
WAITS_KEY = 4  # a change of a key, or its timeout

RECALLED = 1  # as `Queue.watch_stream`, which no stream has: all tests have come back from the master

# The states of a waiter.
DUE = 0  # its next try has to be sent
TRYING = 1  # a try is under way
PARKED = 2  # its last try found nothing
ANSWERED = 3  # it has its reply, and is in no line any more

LISTING_BYTES = 80  # of a `Listing` in the compiled core, without its keys

# Kinds of kept requests. KEPT_TESTED: a transaction whose watched keys the master has.
KEPT_PLAIN, KEPT_WATCH, KEPT_TESTED, KEPT_ECHO = range(4)


class Kept(NamedTuple):
    """A forwarded request whose outcome its origin does not know yet."""

    request: bytes  # in RESP
    read: bytes  # its operation, if it is a read; its reply, if it is an echo
    kind: int
    database: int


class HeldReply(NamedTuple):
    """A reply that may have to be withdrawn (held.py)."""

    begin: int  # its offset in the output
    end: int
    request: bytes  # in RESP; empty: it is not repeated
    database: int


@dataclass(slots=True)
class Stream:
    """One end of a forwarded connection: at the origin, which the client is connected to, or at the master."""

    id: int = 0  # generation << 32 | the client's id, chosen by the origin
    answered: int = 0  # requests with a reply
    # At the origin.
    master: int = 0  # the replica that the stream goes to; 0: there is no stream
    outbox: bytearray = field(default_factory=bytearray)  # requests that are not sent yet
    unsent: int = 0  # the number of these requests
    sent: int = 0  # requests sent
    unanswered: int = 0  # of these, requests without a reply
    request_bytes: int = 0  # of the requests since the last time that all were answered
    progress_at: int = 0  # when replies last came, or the oldest unanswered request left or found the channel full
    received_bytes: int = 0  # of replies
    reported_bytes: int = 0  # of these, reported to the master as read by the client
    recalled_in: int = 0  # the pause in which it asked for the tests of its watched keys
    # At the master.
    expected: int = 0  # the number of the next request
    sent_bytes: int = 0  # of replies
    read_bytes: int = 0  # of these, read by the client
    end_reason: int = 0  # why the connection ends, for the origin
    is_tracked: bool = False  # the origin wants the keys that scripts read (undeclared.py)
    owes_keys: bool = False  # some have found the channel full
    is_backed: bool = field(default=False, kw_only=True)  # its origin has confirmed the reads that have come so far
    # If its writes are marked (marks.py, resuming.py).
    number: int = 0  # as in StreamRecord; 0: they are not
    origin: int = 0  # as in StreamRecord, at the master
    replies: deque[bytes] = field(default_factory=deque)  # that the origin has made for the first unanswered requests
    replies_bytes: int = 0
    kept: deque[Kept] = field(default_factory=deque)  # the other ones, with those that are not sent yet
    kept_bytes: int = 0
    is_long: bool = field(default=False, kw_only=True)  # by the master's word, one of these takes long
    has_new_users: bool = False  # since the origin checked the rights for these
    is_undecided: bool = False  # it has ended, and the log must show what became of them; all count as unanswered
    lost_link: int = 0  # the master, if it has ended because the connection broke
    lost_number: int = 0  # the number of that master's reign by then
    is_refused: bool = False  # at the master: it ends before a request that has not begun
    database: int = 0  # of the first request in the outbox

    def add(self, request: bytes, database: int) -> None:
        """Add a request to the outbox."""
        if not self.unsent:
            self.database = database
        self.outbox += request
        self.unsent += 1
        self.request_bytes += len(request)

    def echo(self) -> bytes:
        """Return the reply of the first kept request if that is an echo, else nothing."""
        return self.kept[0].read if self.kept and self.kept[0].kind == KEPT_ECHO else b""

    def keep(self, kept: Kept) -> None:
        self.kept.append(kept)
        self.kept_bytes += KEPT_BYTES + len(kept.request) + len(kept.read)

    def settle(self, reply: bytes) -> None:
        """Replace the first kept request by its reply; an empty one: it is not known."""
        self._drop_kept()
        self.replies.append(reply)
        self.replies_bytes += OWN_REPLY_BYTES + len(reply)

    def _drop_kept(self) -> None:
        kept = self.kept.popleft()
        self.kept_bytes -= KEPT_BYTES + len(kept.request) + len(kept.read)

    def release(self, count: int) -> None:
        """Forget that many requests, which are answered now."""
        for _ in range(count if self.number else 0):
            if self.replies:
                self.replies_bytes -= OWN_REPLY_BYTES + len(self.replies.popleft())
            else:
                self._drop_kept()

    def release_all(self) -> None:
        self.release(len(self.replies) + len(self.kept))
        self.is_undecided = False


@dataclass(slots=True)
class Step:
    """The present step of a connection that a proxy has bound (proxied.py)."""

    id: bytes
    opened: int  # the number of the epoch with which the connection ends
    number: int = 0
    count: int = 0  # of its first requests, which end with its last write
    parsed: int = 0  # requests; the last one is the current one
    covered: int = 0  # the first requests, which have marks or are in `known`
    known: bytearray = field(default_factory=bytearray)  # the replies of the last of these, which have no mark yet
    known_count: int = 0
    is_cut: bool = False  # its further requests are discarded


def is_step(args: list[bytes]) -> bool:
    """Return whether these words are the head of a step."""
    return len(args) == 4 and args[:2] == [b"FPL.PROXY", b"STEP"]


@dataclass(slots=True)
class Queue:
    """What a client has prepared for EXEC; `Transactions` fills it."""

    watched: bytearray = field(default_factory=bytearray)  # a test for each key that is watched here
    watching: int = 0  # the number of these tests
    watch_stream: int = 0  # the stream with which the master watches the other keys; 0: none
    recalled: bytearray = field(default_factory=bytearray)  # tests that came back from masters that handed over
    recalled_count: int = 0
    parts: bytearray | None = None  # since MULTI: these tests, then operations
    commands: bytearray = field(default_factory=bytearray)  # the number of each command in `parts`
    counts: list[int] = field(default_factory=lambda: [0, 0, 0])  # the lengths of the three lists of a MultiOp
    keys: int = 0  # in `parts`
    home: int = 0  # the database in which the transaction began
    next: int = 0  # the database in which it ended, if that was another one
    has_notes: bool = False  # some of its replies are only notes of the driver
    # What the driver needs for the notes that run after the transaction; then the reply, if that was executed.
    late: bytearray = field(default_factory=bytearray)
    is_withheld: bool = False  # `late` has some of that reply, which the driver has not replaced yet

    def size(self) -> int:
        """Return the number of buffered bytes, which is the same in both cores."""
        size = 0 if self.parts is None else OP_BYTES + ITEM_BYTES + len(self.parts)
        return size + len(self.commands) + len(self.watched) + len(self.recalled) + len(self.late)

    def drop(self) -> None:
        """Drop everything since MULTI."""
        self.parts = None
        self.commands.clear()

    def drop_late(self) -> None:
        self.late.clear()
        self.is_withheld = False

    def drop_recalled(self) -> None:
        self.recalled.clear()
        self.recalled_count = 0

    def clear(self) -> None:
        """Drop the watched keys, too."""
        self.watched.clear()
        self.watching = 0
        self.drop()


@dataclass(slots=True, eq=False)
class AwaitedKey:
    """A key that has waiters; `Waiters` fills it, and the next two."""

    database: int
    name: bytes
    lines: dict[Line, None] = field(default_factory=dict)
    changed_at: int = 0  # the tick of its last change
    offered: int = 0  # elements that writes of the open batch add, and for which nobody was woken yet
    joined_by: int = 0  # the serial of its newest waiter
    waiters: int = 0  # of this replica
    coming: int = 0  # elements that writes under way add
    coming_in: int = 0  # the instance of the last such write


@dataclass(slots=True, eq=False)
class Line:
    """The waiters that compete for the same elements of a key, the oldest first."""

    key: AwaitedKey
    awaits: int  # AWAITS_LIST and so on
    group: bytes
    waiters: dict[Waiter, None] = field(default_factory=dict)
    hints: dict[Waiter, None] = field(default_factory=dict, kw_only=True)  # the waiters of other replicas
    empty_at: int = 0  # no change up to this tick has left anything for them
    woken: int = 0  # of the waiters, those whose tries have no outcome yet
    round: int = 0  # the `Waiters._round` in which the first of these was woken
    oldest_ms: int = 0  # the earliest delivery of a pending entry of the group, at the last look
    looks_at: int = 0  # when the next look is due


@dataclass(slots=True, eq=False)
class Waiter:
    """A blocking request of a client of this replica, or the hint of a forwarded one."""

    client: Client
    serial: int
    timeout_ms: int  # 0: none
    caching: int  # of the client, when the request came
    lines: list[Line] = field(default_factory=list)
    state: int = DUE
    is_woken: bool = False  # its lines count it in `woken`
    is_blocked: bool = False  # a try has found nothing
    tried_at: int = 0  # the tick when its last try was sent
    ends_at: int = 0  # when its time is up, once it is blocked
    in_session: bool = False  # so it also tries again from time to time
    deadline: int = 0  # of either, while it is in `Waiters.deadlines`
    ending: int = 0  # UNBLOCK_TIMEOUT and so on, once it has to stop waiting
    fruitless: bytearray = field(default_factory=bytearray)  # the reply of a try that found nothing, so far
    request: bytes = b""  # in RESP, if that reply has changed its arguments
    wanted: int = 1  # elements that it would take
    yields_until: int = 0  # its try waits for that of an older waiter until then; 0: it does not
    is_late: bool = False  # a hint whose replica has let a try wait in vain; none waits for it until it tries
    held: bytes = b""  # its reply, which waits for invalidations until `ends_at`
    held_instance: int = 0  # the reply first waits for this instance to be applied
    held_turn: int = 0  # then it waits for this value of `Waiters._turns`
    asks_at: int = 0  # when it next tries for its session, or tells its proxy
    idle_ms: int = -1  # of its CLAIM; -1: none
    told: int = 0  # the instance after the last one that its proxy has learned of


@dataclass(slots=True, eq=False)
class Client:
    """A connection to this replica, or one that a peer forwards to it."""

    id: int  # chosen by the driver of the replica that the client is connected to
    peer: int  # that replica if it is another one, else 0
    parser: Parser
    counts: Counts  # of this replica
    stream: Stream
    queue: Queue = field(default_factory=Queue)
    step: Step | None = field(default=None, kw_only=True)  # if a proxy has bound it
    # Its machines. In spec/machines/, connection.py and replies.py define their states, and the events between them.
    connection: int = machine.CONNECTION_OPEN
    sending: int = machine.SENDING_FREE
    receiving: int = machine.RECEIVING_COMING
    transaction: int = machine.TRANSACTION_OUTSIDE
    hearing: int = machine.HEARING_ALL
    lists: int = 0  # bits: IN_READY and so on
    resp: int = 2
    database: int = 0
    redirect: bool = False  # it wants MOVED, since it sent CLUSTER or READONLY
    readonly: bool = False  # it wants no MOVED for reads
    active_at: int = 0  # when data last came or went
    arrived_at: int = field(default=0, kw_only=True)  # when the first request came that has not begun, or the last one
    cut_short_at: int = field(default=0, kw_only=True)  # when an outage last ended a wait of one of its requests
    accounted: int = 0  # its share of `Clients.bytes`
    packs: bool = False  # it may send packed transactions: it is forwarded, or the driver's own
    marks: int = 0  # from the driver (spec/pushes.py)
    caching: int = 0  # CACHING_NEXT and so on
    # Its user; `Access` fills these.
    login: int = LOGIN_UNNAMED
    other_login: int = field(default=0, kw_only=True)  # takes its place if only this one is valid; 0: none
    grant: Grant | None = None  # None: it is a stranger
    is_guarded: bool = False  # there are requests that it may not make
    is_unchecked: bool = False  # its current request was not checked against the present users
    ends_at: int = 0  # when it ends if it is still a stranger; 0: it is none, or another replica's
    # Its current request.
    input: bytearray = field(default_factory=bytearray)
    command: str = ""  # "" if it is unknown
    kind: int = NOTHING  # from `encode`, until the request is executed
    data: bytes = b""  # its reply or its operation; after a transaction come the numbers of its commands
    listing: Listing | None = None  # if it is a KEYS that has begun
    consumed: int = 0  # bytes of input that it took
    waiting_since: int = 0  # since when it waits for admission; 0: it does not
    reply_bound: int = 0  # the size of its reply for which the batch had no space; 0: there was no such refusal
    new_keys: int = field(default=0, kw_only=True)  # that it is known to add, if they have not fitted below a ceiling
    new_keys_at: int = field(default=0, kw_only=True)  # their database
    takes_long: bool = field(default=False, kw_only=True)  # the tap must time the request, although it is short
    timed_out_at: int = 0  # when a request had waited too long; 0 if one was admitted since
    stuck_at: int = 0  # when it first had to wait for anything, or a pause ended; outdated unless it has waited
    waits: int = WAITS_REPLIES  # why its last try did not end it
    # Its blocking request (blocking.py).
    waiter: Waiter | None = None  # from its first try until it ends; only at the replica that has the connection
    waiter_bytes: int = 0  # that this takes
    hint: Waiter | None = field(default=None, kw_only=True)  # in its place at the master, if it is forwarded
    attempt: int = 0  # which try is executed: TRY_FIRST and so on
    # The stages of its request (requests.py), and its scripts (scripts.py).
    needs: int = 0  # bits: NEEDS_SCRIPT and so on
    has_read: bool = False  # its script may have read keys, which CLIENT TRACKING must note
    awaits_script: bool = False  # it is in `Scripts.waiting`
    is_held_back: bool = False  # it is in the queue for room (room.py)
    # Its reads at a follower (follower_reads.py).
    read_index: int = 0  # they wait until this instance is applied
    indexed_at: int = 0  # when that was taken; 0: there is none, or the master may have shown this client more
    unindexed: int = 0  # bytes that arrived since
    followed: int = 0  # the last requests that were forwarded only to keep their order
    # Its replies.
    output: bytearray = field(default_factory=bytearray)
    pushes: bytearray = field(default_factory=bytearray)  # that wait for outstanding replies
    replies: int = 0  # requests answered in `output`
    unmuted: int = 0  # under CLIENT REPLY OFF or SKIP: the first bytes of `output`, which are still to be sent
    omitted: int = 0  # bytes of replies that CLIENT REPLY has discarded so far
    pending: int = 0  # hooks that have not run yet
    hooked_bytes: int = 0  # upper bound of their replies, without those of writes that return no value
    batch: Batch | None = None  # the batch with its last hook; None without hooks
    last_reply: bytes = b""  # a protocol error, to be sent after the replies to all earlier requests
    # Its held replies (held.py).
    round: int = field(default=0, kw_only=True)  # of confirmation, which they need; 0: they are confirmed
    awaited_serial: int = field(default=0, kw_only=True)  # of the frame with their last message
    held_since: int = field(default=0, kw_only=True)  # the end of their first turn; 0: that has not come
    held: list[HeldReply] = field(default_factory=list, kw_only=True)
    held_bytes: int = field(default=0, kw_only=True)  # that these take in the compiled core
    can_withdraw: bool = field(default=False, kw_only=True)  # `held` has them all
    # Its pipeline: all that it has sent since it last had a reply to each request (replies.py).
    writes: int = field(default=0, kw_only=True)  # requests of the pipeline that have an effect, or may still have one
    pipeline_bytes: int = field(default=0, kw_only=True)
    may_continue: bool = field(default=False, kw_only=True)  # the last pipeline was long, and more of it may follow
    is_within_reply: bool = field(default=False, kw_only=True)  # the bytes that have left may end inside a reply
    is_dismissed: bool = field(default=False, kw_only=True)  # the connection ends as soon as that does no harm
    has_hung_up: bool = field(default=False, kw_only=True)  # its FIN has come, perhaps behind unread requests
    doubted_in: int = field(default=0, kw_only=True)  # the only epoch in which it may write (deadlines.py); 0: any
    ignores_replies: bool = field(default=False, kw_only=True)  # as `interfaces.ReplicaDriver.ignores_replies`
    # The last errors of a connection that ends, as far as they are not in `output` yet.
    unknowns_owed: int = field(default=0, kw_only=True)  # the number of -UNKNOWN replies among them
    untried: int = field(default=0, kw_only=True)  # that of -TRYAGAIN replies, which follow
    told_reason: int = field(default=0, kw_only=True)

    # --- questions of the machines
    def owed(self) -> bool:
        return self.pending > 0

    def away(self) -> bool:
        return bool(self.stream.unanswered or self.stream.unsent)

    def passed(self) -> bool:
        return self.peer > 0

    def open_requests(self) -> int:
        """Return the number of requests that have begun, and have no reply in `output` yet."""
        is_popped = self.waiter is not None and bool(self.waiter.held)
        return self.pending + self.stream.unanswered + self.stream.unsent + is_popped

    def waiting_requests(self, most: int) -> int:
        """Return how many complete requests have arrived and not begun, up to about `most`."""
        has_begun = self.transaction in (machine.TRANSACTION_AWAITED, machine.TRANSACTION_EXECUTED)
        has_begun |= self.waiter is not None and self.waiter.state in (TRYING, ANSWERED)
        count, at = int(self.kind != NOTHING and not has_begun), 0
        parser = Parser(self.parser.value_bytes_max, self.parser.request_bytes_max)
        while count < most and not self.parser.under_way():
            if (status := parser.next(self.input, at)) not in (REQUEST, TOO_LARGE):
                break
            count += not (self.step is not None and status == REQUEST and is_step(parser.args))
            at += parser.consumed
        return count

    def is_idle(self) -> bool:
        """Return whether each request that has arrived has its reply."""
        is_open = self.open_requests() or self.connection == machine.CONNECTION_CALLING
        return not (is_open or self.kind != NOTHING or self.input or self.parser.under_way())

    # --- the current request
    def answer(self, reply: bytes, kind: int = REPLY) -> None:
        """Replace the request by its reply. With the kind UNWATCH, nothing is watched afterwards."""
        self.kind, self.needs, self.data = kind, 0, reply

    def abort_transaction(self) -> None:
        """Make the next EXEC fail, if a transaction is open."""
        machine.connection_wrong(self)
        self.queue.drop()

    def reject(self, error: bytes) -> None:
        """Replace the request by an error, which also aborts an open transaction."""
        self.abort_transaction()
        self.answer(error)

    # --- replies
    def write(self, reply: bytes) -> None:
        """Write the reply to the next request, unless the connection ends."""
        if machine.connection_hears(self):
            self.write_last(reply)

    def write_last(self, reply: bytes) -> None:
        """Write a reply although the connection's machine has just ended the connection."""
        self.replies += 1
        self.output += reply
        self.counts.reply(reply)

    def note_exec_reply(self, size: int, count: int = 1) -> None:
        """Look at the last bytes of the output, which complete `count` replies, if a transaction's outcome is awaited.

        It was executed if its reply is an array that is not null. If it has late notes, that reply is withheld.
        """
        at = len(self.output) - size
        head = self.output[at : at + 2]
        if self.transaction == machine.TRANSACTION_AWAITED and head[:1] == b"*" and head[1:] != b"-":
            machine.connection_executed(self)
        if self.transaction == machine.TRANSACTION_EXECUTED and self.queue.late:
            self.queue.late += self.output[at:]
            self.queue.is_withheld = True
            self.replies -= count
            del self.output[at:]

    def drop_replies(self) -> None:
        """Drop replies that must never be sent; the connection has to end."""
        self.output.clear()
        self.replies = 0
        self.unmuted = 0
        self.unknowns_owed = 0
        self.forget_held()

    def forget_held(self) -> None:
        self.held.clear()
        self.held_since = self.held_bytes = self.awaited_serial = 0

    def unread_bytes(self) -> int:
        """Return the size of the replies that the client has not read, here and on their way."""
        return len(self.output) + self.stream.sent_bytes - self.stream.read_bytes

    def must_report(self) -> bool:
        """Return whether to tell the master how much the client has read: it sends OUTPUT_BYTES_MAX more at most."""
        unreported = self.stream.received_bytes - self.stream.reported_bytes
        return bool(self.stream.master and not self.output and unreported >= OUTPUT_BYTES_MAX // 4)

    # --- buffers
    def size(self) -> int:
        """Return the number of buffered bytes, which is the same in both cores."""
        size = len(self.input) + len(self.output) + len(self.pushes) + len(self.stream.outbox) + self.queue.size()
        size += self.stream.kept_bytes + self.stream.replies_bytes + self.held_bytes
        size += len(self.step.known) if self.step else 0
        calling = self.connection == machine.CONNECTION_CALLING
        if self.parser.under_way() or self.kind != NOTHING or calling:
            size += ARGUMENT_BYTES * len(self.parser.args)
        if self.kind != NOTHING or calling:
            size += self.consumed  # the arguments are part of these
        if self.kind != NOTHING:
            size += len(self.data) + self.waiter_bytes
            size += 0 if self.listing is None else LISTING_BYTES + len(self.listing.keys)
        return size

    def drop_requests(self) -> None:
        """Drop all requests that are not executed or sent yet; the connection has to end."""
        self.input.clear()
        self.parser.forget()
        self.pushes.clear()
        self.stream.outbox.clear()
        self.stream.unsent = 0
        self.stream.release_all()
        self.queue.clear()
        self.queue.drop_recalled()
        self.queue.drop_late()
        self.kind, self.data, self.listing = NOTHING, b"", None


def is_listing(all: Databases, client: Client) -> bool:
    """Return whether the client's read takes the steps of KEYS."""
    if (opcode := op_code(client.data, 0)) == OP_DBSIZE:
        return counts_in_steps(all) or client.listing is not None
    return opcode == OP_KEYS


def is_exec(client: Client) -> bool:
    """Return whether the client's read or write is a transaction."""
    at = op_request(client.data)
    return op_code(client.data, at) in MULTIOPS and client.data[at + 17] & MULTIOP_PLAIN > 0


def is_reset(client: Client) -> bool:
    """Return whether the request ends a transaction, or the connection, and leaves nothing watched."""
    return client.parser.args[0].upper() in (b"RESET", b"QUIT")


def has_arity(client: Client) -> bool:
    """Return whether the request names a command, and has a valid number of arguments for it."""
    return bool(client.command) and COMMANDS[client.command.upper().encode()].fits(len(client.parser.args))


def is_malformed(client: Client) -> bool:
    """Return whether the request has an error for its name or arity. Other errors do not abort a transaction."""
    return client.kind == REPLY and client.data.startswith(b"-") and not has_arity(client)


@dataclass(slots=True, eq=False)
class Batch:
    """The operations of one log entry, and the clients that wait for it."""

    body: bytearray = field(default_factory=bytearray)
    count: int = 0  # operations
    # Kind, client, command, and data: a reply, a read, or the rest of the client's request after its write.
    hooks: list[tuple[int, Client, str, bytes]] = field(default_factory=list)
    # The clients whose requests had waited before they got a hook, and since when.
    waits: list[tuple[Client, int]] = field(default_factory=list, kw_only=True)
    opened_us: int = 0  # when the first client began to wait
    reply_bytes: int = 0  # upper bound of the replies that contain values
    growth: Growth = field(default_factory=Growth)  # how its operations may enlarge the store
    changes: Changes = field(default_factory=Changes)  # the long values that it changes in place
    changes_at: int = 0  # `changes` covers its operations up to this byte
    written: set[int] = field(default_factory=set)  # hashes of the keys that it writes, once a WATCH needs them
    indexed: int = 0  # bytes of the operations whose keys are in `written`
    offers_at: int = 0  # bytes of the operations that `waiters.py` has looked at
    # When it had that many operations, `scripts.py` found that the copies can show them all.
    shown_count: int = field(default=0, kw_only=True)
    is_opaque: bool = field(default=False, kw_only=True)  # it found that they can't
    force: bool = False  # seal it even without operations, to advance the log time
    checksum: int = 0  # of the log entry, once sealed
    sealed_us: int = 0
    evicted_bytes: int = field(default=0, kw_only=True)  # of the keys that the operation after those of clients evicts
    steps: int = field(default=0, kw_only=True)  # of a cluster, which come last
    marks: list[tuple[bytes, bytes]] = field(default_factory=list)  # the items of its OP_MARKS
    marks_bytes: int = 0
    marked_until: int = 0  # the end of the last write that has a mark
    has_steps: bool = field(default=False, kw_only=True)  # some of its marks are those of proxies
    requests: int = field(default=0, kw_only=True)  # that write or have run a script

    def is_full(self, config: dict) -> bool:
        """Return whether the batch has reached one of the limits in the replica's `config`."""
        most = config.get("batch_requests", 0)
        return len(self.body) + self.marks_bytes >= config["batch_bytes"] or 0 < most <= self.requests

    def lacks_space(self, size: int, since: int = 0) -> bool:
        """Return whether a reply of `size` bytes would exceed the limit for the replies of one batch.

        `since`: when its request began to wait, or 0. If it has waited longer than this batch, it may exceed the limit.
        Otherwise it could starve, while others with shorter replies always come first.
        """
        if not self.reply_bytes or not size or self.reply_bytes + size <= BATCH_REPLIES_MAX:
            return False
        return self.reply_bytes > BATCH_REPLIES_MAX or not 0 < since < self.opened_us

    def reserve(self, size: int, since: int = 0) -> bool:
        """Reserve space for a reply; return False if `lacks_space`."""
        if self.lacks_space(size, since):
            return False
        self.reply_bytes += size
        return True

    def add_mark(self, record: bytes, value: bytes) -> None:
        self.marks.append((record, value))
        self.marks_bytes += ITEM_BYTES + len(record) + len(value)

    def hook(self, kind: int, client: Client, command: str, data: bytes) -> None:
        """Defer a reply of `client` until everything that is in this batch now is applied."""
        self.hooks.append((kind, client, command, data))
        if client.waiting_since:
            self.waits.append((client, client.waiting_since))
        client.pending += 1
        client.batch = self


class Scheduler:
    """The order in which clients run, and the work that they may do in one turn."""

    def __init__(self, work_max: int) -> None:
        self.ready: deque[Client] = deque()  # clients that can run
        self.waiting: list[Client] = []  # clients that wait for admission, or for a master; retried once a turn
        self.ahead = 0  # that many clients of `ready` come before those of `waiting`
        self.work_max = work_max
        self.spent = 0  # work since the feeds of this turn began, or since its scheduling did
        self.total = 0  # work since the start
        self.heaviest = 0  # the most work for one request

    def is_busy(self) -> bool:
        """Return whether this turn has done enough; the rest goes on in the next turn, in the same order."""
        return self.spent >= self.work_max

    def charge(self, work: int) -> None:
        self.spent += work
        self.total += work

    def queue(self, client: Client) -> None:
        if not client.lists & IN_READY:
            client.lists |= IN_READY
            self.ready.append(client)

    def park(self, client: Client, reason: int) -> bool:
        """Let the client's request wait until `wake`, or the next turn; return False, as a stage does for that."""
        client.waits = reason
        if reason == WAITS_TURN:
            self.waiting.append(client)
        return False

    def wake(self, client: Client) -> None:
        """Let a parked request pass its stages again."""
        client.waits = WAITS_REPLIES
        self.queue(client)

    def pop(self) -> Client:
        client = self.ready.popleft()
        client.lists &= ~IN_READY
        self.ahead = max(self.ahead - 1, 0)
        return client

    def retry_waiting(self) -> None:
        waiting, self.waiting = self.waiting, []
        for client in waiting:
            self.queue(client)  # it may wait for something else by now
        self.ahead = len(self.ready)


class Clients:
    """All clients of one replica, and the memory of their buffers."""

    def __init__(self, config: dict, counts: Counts) -> None:
        self.counts = counts
        self.value_bytes_max = config["value_bytes_max"]
        self.request_bytes_max = config.get("request_bytes_max", self.value_bytes_max + REQUEST_SLACK)
        self.local: dict[int, Client] = {}  # by id
        self.forwarded: list[dict[int, Client]] = [{} for _ in range(REPLICAS_MAX + 1)]  # by origin and id
        self.local_touched: list[Client] = []  # the driver must look at them
        self.forwarded_touched: list[Client] = []  # their origins must get replies
        self.bytes = 0  # in all buffers, as last accounted
        self.complaints: list[Complaint] = []
        self.origin = 0  # names this process in marks; 0: it has had no marked stream yet
        self.log_in: Callable[[Client, int], None]  # `Access` sets it
        self.drop_waiter: Callable[[Client], None]  # `Blocking` sets it
        self.settle_hint: Callable[[Client], None]  # `Blocking` sets it

    def open(self, id: int, peer: int = 0, stream: int = 0) -> Client:
        """Add a client of this replica, or one that `peer` forwards."""
        client = Client(id, peer, Parser(0), self.counts, Stream(stream))  # the limits depend on the login
        (self.forwarded[peer] if peer else self.local)[id] = client
        client.packs = peer > 0
        self.log_in(client, LOGIN_UNNAMED if peer else LOGIN_ANONYMOUS)
        return client

    def limit_sizes(self, client: Client) -> None:
        """Give a connection its limits. A stranger's is lower, and a forwarded transaction may exceed any request."""
        parser = client.parser
        parser.value_bytes_max, parser.request_bytes_max = self.value_bytes_max, self.request_bytes_max
        if client.peer:
            packed = parts_bytes_max(self.value_bytes_max) + FORWARDED_BYTES_MAX - PARTS_BYTES_MAX
            parser.request_bytes_max = max(self.request_bytes_max, packed)
        elif client.grant is None:
            parser.value_bytes_max = min(self.value_bytes_max, STRANGER_BULK_BYTES_MAX)

    def by_id(self) -> list[Client]:
        """Return the clients of this replica, in the order in which the compiled core has them."""
        return [self.local[id] for id in sorted(self.local)]

    def touch(self, client: Client) -> None:
        """Note that the client has output, ends, or may be read from again."""
        if not client.lists & IN_TOUCHED and client.connection != machine.CONNECTION_GONE:
            client.lists |= IN_TOUCHED
            (self.forwarded_touched if client.peer else self.local_touched).append(client)

    def account(self, client: Client) -> None:
        """Update the client's share of `bytes`."""
        size = client.size() if client.connection != machine.CONNECTION_GONE else 0
        self.bytes += size - client.accounted
        client.accounted = size

    def forget(self, client: Client) -> None:
        """Mark a client as gone, and free its buffers; hooks may still refer to it."""
        machine.connection_gone(client)
        self.drop_waiter(client)
        client.drop_requests()
        client.output.clear()
        client.forget_held()
        self.account(client)

    def complain(self, client: Client, reason: int) -> None:
        """Record for the driver that a connection ends through its client's fault."""
        self.complaints.append(Complaint(FORWARDED if client.peer else client.id, reason))
