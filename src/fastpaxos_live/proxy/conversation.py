"""The requests that the relay leaves to Python: those about the connection, transactions, waits and subscriptions."""

from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import takewhile
from math import ceil

from ..codec.reply import OK, null_array
from ..host.runtime import Task
from ..request_kinds import Wait, is_unblocked, wait_of
from ..spec.errors import ERR_PROXY_TOO_LARGE
from ..spec.rights import STRANGER_ARGUMENTS_MAX, STRANGER_BULK_BYTES_MAX, STRANGER_US
from . import kinds
from ._relay import End, Session, elements
from .kinds import Words, is_about_data, is_transient, kind_of, text_of
from .moving import RESUME, UNKNOWN, Gone, Moving, Outage, Shared
from .state import SUBSCRIBING, UNSUBSCRIBING, State

QUEUED_MAX = 1024  # requests of a transaction that are sent together
BLOCK_S = 300.0  # a longer wait is split, so that its session can't expire meanwhile
STRANGER_BYTES_MAX = STRANGER_ARGUMENTS_MAX * (STRANGER_BULK_BYTES_MAX + 16)  # of its longest request

QUEUED = b"+QUEUED\r\n"
ERR_ABORTED = b"-EXECABORT Transaction discarded because of previous errors.\r\n"
ERR_ONE_REDIS = b"-ERR the proxy is one plain Redis: connect without the mode for clusters or Sentinels\r\n"
_REFUSED = b"cluster", b"sentinel", b"readonly", b"readwrite", b"asking", b"fpl.proxy"
_HARMLESS = b"-ERR MULTI calls can not be nested\r\n", b"-ERR WATCH inside MULTI is not allowed\r\n"  # they abort none
_ERR_STRANGER = b"-ERR Protocol error: unauthenticated %b length\r\n"
_TOO_LONG = "its request is too long before a login"
_HTTP = b"post", b"host:"
_NULLS = null_array(2), null_array(3), b"$-1\r\n"


@dataclass(slots=True)
class Transaction:
    """What has come since MULTI."""

    server: End | None = None  # the connection that has all of it
    session: Session | None = None  # none can be opened after MULTI
    queue: list[Words] = field(default_factory=list)
    error: bytes = b""  # the reply to EXEC, if it must fail


def _name_in(words: Words) -> bytes:
    is_exec = len(words) == 4 and words[0].lower() == b"fpl.session" and words[3].lower() == b"exec"
    return b"exec" if is_exec else words[0].lower() if words else b""


def _is_queued(words: Words) -> bool:
    name = _name_in(words)
    return name not in (b"", b"exec", b"reset", b"quit", *_HTTP) and (name != b"discard" or len(words) > 1)


class Conversation(Moving):
    """One client."""

    def __init__(self, shared: Shared, on_end: Callable[[Conversation], None]) -> None:
        super().__init__(shared)
        self._on_end = on_end
        self._is_served = False  # a task runs
        self._transaction: Transaction | None = None
        self._watched_at: End | None = None  # the connection that watches its keys
        self._parcels_at: End | None = None  # the connection that has been asked for parcels
        self._is_off = self._skips = False  # by CLIENT REPLY
        self._stranger_s = STRANGER_US / 1e6  # left for its login

    def is_stranger(self) -> bool:
        """Return whether it is on another machine, and has no login."""
        return self.is_remote and not self.state.has_login()

    def limit_stranger(self, passed_s: float) -> None:
        """Close a stranger whose time is up, or whose buffers no login can explain.

        The relay shows only whole requests. Those behind one that waits have no limit yet, since it may be the login.
        """
        if self._stranger_s <= 0:
            return self.end("it has not logged in", at_once=True)
        self._stranger_s -= passed_s
        if self.is_over or self.buffered <= STRANGER_BYTES_MAX:
            return
        if self.is_congested():
            self.end("it has not logged in, and does not read", at_once=True)
        elif self.kind() is None:
            self.client.write(_ERR_STRANGER % b"bulk")
            self.end(_TOO_LONG)

    def hold(self) -> None:
        self.changed.set()
        if self.is_over and self.client.is_closed:
            self.part()
            self._on_end(self)
        elif not self._is_served and not self.is_over:
            self._is_served = True
            Task(self.shared.runtime, self._serve)

    def end(self, reason: str = "", *, at_once: bool = False) -> None:
        """Close the client, after its replies unless `at_once`."""
        if reason:
            counts = self.shared.counts
            counts["closed"] += 1
            if counts["closed"].bit_count() == 1:  # ever more seldom
                self.shared.runtime.log.warning("closed a client", reason=reason, so_far=counts["closed"])
        self.is_over = True
        self._leave(is_open=False)
        self.drop_requests()
        (self.client.abort if at_once else self.client.close)()
        self.hold()

    async def _serve(self) -> None:
        try:
            while await self._step():
                self._follow_state()
        except Gone as gone:
            self.end(*gone.args)
        except Exception:  # one client's fault must not end the others
            self.shared.runtime.log.exception("internal error")
            self.end(at_once=True)
        else:
            self._is_served = False
            self.release()

    def _follow_state(self) -> None:
        state, is_bare = self.state, self.state.resp == 2
        if self.is_settled:  # the present connection does not track the keys of that reply
            self.is_settled = False
            self.invalidate()
        self.pool = self.shared.pools.setdefault(state.user, [])
        self.is_eager = state.is_subscriber() or state.is_tracked()
        self.drops_parcels = is_bare and not state.is_subscriber()  # they would pass for replies
        self.is_muted = self._is_off or self._skips
        self.is_slow = bool(self._transaction or state.caching or self._skips) or is_bare and state.is_subscriber()
        self.is_slow |= self.is_stranger()
        if state.has_login():
            self._stranger_s = STRANGER_US / 1e6

    async def _step(self) -> bool:
        # Returns False if the relay can go on.
        if self.is_over or self.is_raw and (self.client.has_ended or not self.is_ready()):
            raise Gone
        if self.is_raw:
            return False
        try:
            if self.step:
                await self.recover()
                return self.step == 0  # further replies are the relay's
            if self.server is not None and self.take_reply() is not None:  # the last words of a replica
                self.disconnect()
            if not self.is_ready():
                self.disconnect()
            if (kind := self.kind()) is None and self.client.has_ended:
                raise Gone
            if kind is not None and not self.is_congested():
                return await self._take(kind)
            if self.is_eager and not self.is_ready():
                await self.connect()
                self.begin_anew()
                return True
        except Outage as outage:
            self._refuse(outage.args[0])
            return True
        return False

    async def _take(self, kind: int) -> bool:
        if not self.is_slow and (kind <= kinds.WRITE or self.groups()):
            session = None if kind == kinds.READ else await self.take_session()
            await self.connect()
            if session is not None:
                self.give_back(session)
            if kind == kinds.READ or session is not None:
                return False
        [words], was_skipped, was_cached = self.peek(), self._skips, bool(self.state.caching)
        self._skips = False
        if kind == kinds.BROKEN:
            self.client.write(b"-ERR %b\r\n" % error if (error := self.syntax_error()) else b"")
            raise Gone
        if self.is_stranger():
            self._check_length(kind, words)
        if kind == kinds.TOO_LARGE:
            self._refuse(ERR_PROXY_TOO_LARGE)
        elif self._transaction is not None and _is_queued(words):
            await self._queue(self._transaction)
        else:
            self.answer(await self._execute(words))
        if was_cached and self._transaction is None and _name_in(words) != b"client":
            self.state.caching = []
        self.is_muted = self.is_muted and not was_skipped
        return True

    def _check_length(self, kind: int, words: Words) -> None:
        has_long_word = kind == kinds.TOO_LARGE or any(len(word) > STRANGER_BULK_BYTES_MAX for word in words)
        if has_long_word or len(words) > STRANGER_ARGUMENTS_MAX:
            self.client.write(_ERR_STRANGER % (b"bulk" if has_long_word else b"multibulk"))
            raise Gone(_TOO_LONG)

    def _refuse(self, error: bytes) -> None:
        # The requests behind it have come already, and must not run as if it had never been sent.
        if self.kind() is None:
            raise Gone("the cell has no master")
        [words], transaction = self.peek(), self._transaction
        name = _name_in(words)
        if name == b"multi" and transaction is None:
            self._transaction, error = Transaction(error=error), OK
        elif transaction is not None and name in (b"exec", b"discard"):
            self._leave(is_open=True)
        elif transaction is not None:
            transaction.error = transaction.error or ERR_ABORTED
        elif name == b"watch":
            self.is_watching, self._watched_at = True, None
        self.answer(error)
        if words and transaction is None and State.is_changed_by(words):
            raise Gone("the cell has no master")

    async def _execute(self, words: Words) -> bytes:
        name = _name_in(words)
        match [name, *map(bytes.lower, words[1:3])]:
            case [b"quit", *_]:
                self.answer(OK)
                raise Gone
            case _ if name in _HTTP:
                raise Gone("it speaks HTTP, as in an attack from a web page")
            case _ if name in _REFUSED:
                return ERR_ONE_REDIS
            case [b"client", b"capa", _]:  # it must not ask for redirections
                return OK
            case [b"client", b"reply", b"on" | b"off" | b"skip" as mode] if len(words) == 3:
                self._skips, self._is_off = mode == b"skip", mode == b"off" or mode == b"skip" and self._is_off
                self.is_muted = mode != b"on"
                return OK
            case [b"multi"]:
                return await self._begin()
            case [b"exec" | b"discard", *_] if self._transaction is not None:
                return await self._end(self._transaction, words)
            case [b"monitor" | b"sync" | b"psync", *_]:
                await self.connect()
                self.send(words)
                self.is_raw = True
                return b""
            case _ if name in SUBSCRIBING or name in UNSUBSCRIBING:
                return await self._subscribe(words)
        if (wait := wait_of(words)) is not None:
            return await self._await(words, wait)
        if (kind := kind_of(words)) == kinds.ONCE:
            return await self.at_most_once(words)
        if kind == kinds.WRITE and not (self.state.resp == 2 and self.state.is_subscriber()):
            return await self.exactly_once(lambda: words)
        if (reply := await self.repeated(words))[:1] != b"-":
            self._note(words)
        return reply

    def _note(self, words: Words) -> None:
        name = words[0].lower()
        if name == b"watch" and not self.is_watching:
            self.is_watching, self._watched_at = True, self.server
        elif name == b"unwatch":
            self.is_watching = False
        elif name == b"reset":
            self._leave(is_open=False)
            self.state, self._is_off, self.is_muted, self._parcels_at = State(), False, False, None
        elif State.is_changed_by(words):
            self.state.note(words)

    # --- transactions
    async def _begin(self) -> bytes:
        transaction = Transaction()
        if (reply := await self._open(transaction)) == OK:
            self._transaction = transaction
        elif transaction.session is not None:
            self.give_back(transaction.session)
        return reply

    async def _open(self, transaction: Transaction) -> bytes:
        # Makes sure that the present connection has the transaction, and returns the reply to MULTI.
        while transaction.server is None or transaction.server is not self.server or not self.is_ready():
            transaction.session = transaction.session or await self.take_session()
            if (reply := await self.repeated([b"MULTI"])) != OK:  # by itself, or its queue would be executed
                return reply
            transaction.server = self.server
            for at in range(0, len(transaction.queue), QUEUED_MAX):
                if (replies := await self._exchange(transaction.queue[at : at + QUEUED_MAX])) is None:
                    break
                if {*replies} != {QUEUED}:
                    transaction.error = transaction.error or ERR_ABORTED
        return OK

    async def _exchange(self, requests: list[Words]) -> list[bytes] | None:
        self.send(*requests)
        replies = []
        for _ in requests:
            if (reply := await self.reply()) is None or is_transient(reply):
                await self.pause(reply)
                return None
            replies.append(reply)
        return replies

    async def _queue(self, transaction: Transaction) -> None:
        if await self._open(transaction) != OK:
            raise Gone("its transaction was refused after a move")
        requests = [*takewhile(_is_queued, self.peek(QUEUED_MAX))]
        for words, reply in zip(requests, await self._exchange(requests) or (), strict=False):
            if reply == QUEUED:
                transaction.queue.append(words)
                self.kept_bytes += sum(len(word) + 40 for word in words)
            elif reply not in _HARMLESS:
                transaction.error = transaction.error or ERR_ABORTED
            self.answer(reply)

    async def _end(self, transaction: Transaction, words: Words) -> bytes:
        is_exec, is_bare = _name_in(words) == b"exec", len(words) == 1
        while True:
            is_here = transaction.server is self.server and self.is_ready()
            has_lost_watch = self.is_watching and not (self.is_ready() and self._watched_at is self.server)
            if not is_exec or transaction.error or has_lost_watch:
                if is_here:
                    await self._exchange([[b"DISCARD"]])
                self._leave(is_open=not is_here)
                return transaction.error or null_array(self.state.resp) if is_exec else OK
            if not is_here:
                transaction.error = b"" if await self._open(transaction) == OK else ERR_ABORTED
                continue
            session, transaction.server = transaction.session, None
            if session is not None and is_bare and all(map(is_about_data, transaction.queue)):
                transaction.session = None
                reply = await self.attempt(session, words)
                if reply is None:  # the keys are not watched any more, even on the same connection
                    self._watched_at = None
                    continue
            else:
                self.send(words)
                reply = await self.reply() or UNKNOWN
                for queued, result in zip(transaction.queue, elements(reply), strict=False):
                    if result[:1] != b"-" and State.is_changed_by(queued):
                        self.state.note(queued)
            self._leave(is_open=False)
            return reply

    def _leave(self, is_open: bool) -> None:
        # `is_open`: the connection may still be within MULTI, or watch keys.
        transaction, self._transaction, self.kept_bytes = self._transaction, None, 0
        if transaction is not None and transaction.session is not None:
            self.give_back(transaction.session)
        if is_open and self.server in (self._watched_at, transaction and transaction.server):
            self.disconnect()
        self.is_watching, self._watched_at = False, None

    # --- blocking requests
    async def _await(self, words: Words, wait: Wait) -> bytes:
        now = self.shared.runtime.now
        ends_at, began, slice_s = now() + wait.seconds, 0.0, 0.0
        for at in range(len(words) - wait.streams, len(words)):
            if words[at] == b"$":  # a later request would skip the entries that come in between
                last = await self.repeated([b"XREVRANGE", words[at - wait.streams], b"+", b"-", b"COUNT", b"1"])
                if last[:1] == b"*":
                    words[at] = text_of(elements(entries[0])[0]) if (entries := elements(last)) else b"0-0"

        def request() -> Words:
            nonlocal began, slice_s
            self.begin_anew()  # a long wait sees many failovers, and causes none
            began, ms = now(), max(1, ceil(1000 * min(ends_at - now(), BLOCK_S)))
            words[wait.at], slice_s = b"%d" % ms if wait.per_second > 1 else b"%.3f" % (ms / 1000), ms / 1000
            return words

        while True:
            if kind_of(words) == kinds.WRITE:
                reply: bytes | None = await self.exactly_once(request, is_blocking=True)
            else:
                await self.connect()
                self.send(request())
                reply = await self.reply(is_blocking=True)
            if reply is None and self.client.has_ended:
                raise Gone
            is_in_doubt = reply is not None and reply.startswith(b"-UNKNOWN") and kind_of(words) == kinds.WRITE
            if reply is None or is_transient(reply) and not is_in_doubt:
                await self.pause(reply)
            elif reply not in _NULLS or slice_s < BLOCK_S or is_unblocked(now() - began, slice_s):
                return reply

    # --- subscriptions
    async def _subscribe(self, words: Words) -> bytes:
        # The number of confirmations is unknown, so another request ends them. It also brings a position after them.
        while True:
            if self._parcels_at is not self.server or not self.is_ready():
                if (refusal := await self.repeated(RESUME)) != OK:  # without parcels, a message could pass for a reply
                    return refusal
                self._parcels_at = self.server
            self.send(words, RESUME)
            confirmed, self.takes_pushes = 0, True
            while (reply := await self.reply()) is not None and reply[:1] not in b"+-":
                word, name, _ = elements(reply)
                self.state.confirm(text_of(word), text_of(name))
                self.client.write(reply)
                self._follow_state()
                confirmed += 1
            self.takes_pushes = False
            if confirmed:
                if reply is None and confirmed < len(words) - 1:
                    raise Gone("the master was lost among the confirmations of its subscriptions")
                return b""
            if reply is not None and not is_transient(reply) and await self.reply() is not None:
                return reply
            await self.pause(reply)
