"""Clients that speak the Redis protocol and record each request, its time and its answer.

A client is connected to one replica at a time. It sends a batch of requests, waits for all replies, thinks, and goes
on. When the connection breaks or the run ends, the outcome of unanswered requests is unknown. If a replica can't serve
it, the client moves to the next one, where it may repeat the requests with other values: nearly every write can be
distinguished from all others, in the log and in answers.

Some requests are transactions (`transactions.py`), and some are those of a session (`sessions.py`).

The n-th reply belongs to the n-th request, or the connection ends. Each client checks that at once: a reply has the
form of an answer to its request, a value begins with the name of its key, and only errors follow an unknown
outcome. The clients of `open_loop.py` never wait, which tests this harder.

If a replica that runs closes a connection in silence, a library would send the unanswered requests again. So these
count as not done, and the check of the history fails if the log has one of them.
"""

from bisect import bisect
from collections import deque
from collections.abc import Callable, Iterator
from itertools import accumulate
from random import Random
from typing import TYPE_CHECKING, Any

from ...codec.reply import encode_request
from ...spec.errors import ERR_WITNESS
from ...spec.eviction import POLICY_VOLATILE
from ..cell.link import Error, Link, decode
from ..cell.plan import ALWAYS_MOVED
from ..checks.excuses import Excuse
from ..checks.handover import check_unnoticed
from ..checks.invariants import Violation
from ..checks.requests import ACCOUNTS, COMMANDS, DATABASES, SHUFFLED, Kind, Request, begin_value
from .selection import Selection
from .sessions import Sessions
from .transactions import Transactions

if TYPE_CHECKING:
    from ..cell.world import World

ERRORS = (b"TRYAGAIN", b"CLUSTERDOWN", b"MOVED", b"UNKNOWN")  # all but the last: definitely not applied
DISK_ERRORS = b"ERR disk full, nothing was done", b"ERR disk lost, nothing was done"  # definitely not applied, either
FULL_MEMORY = b": OOM command not allowed when used memory > 'maxmemory'."  # nor this, in reply to EXEC
CLOSED = b"TRYAGAIN the replica has closed this connection"  # nor this, and only such errors follow
KINDS = list(COMMANDS)
WEIGHTS = list(accumulate(row.weight for row in COMMANDS.values()))
TO_QUEUE = frozenset((Kind.MULTI, Kind.QUEUED, Kind.WRONG, Kind.ABORTED))  # do nothing by themselves
LOCAL = TO_QUEUE | {Kind.SELECT}  # never forwarded to the master
COUNTERS = frozenset((Kind.INCR, Kind.INCRBY, Kind.INCRBYFLOAT))  # use keys that no other command writes
ON_COUNTERS = (Kind.GET, Kind.GET, Kind.GET, Kind.PTTL, Kind.PEXPIRE, Kind.PERSIST)  # sometimes sent to these keys
ON_ONE_COUNTER = (Kind.INCR, Kind.INCR, Kind.INCR, Kind.PTTL, *ON_COUNTERS)  # see `Plan.counters`
_ADDING = frozenset((Kind.INCRBY, Kind.INCRBYFLOAT))
_WITH_VALUES = frozenset(kind for kind, row in COMMANDS.items() if row.has("v", "kv"))
_WITH_NUMBER = frozenset(kind for kind, row in COMMANDS.items() if row.has("n"))
_ON_SEVERAL = frozenset(kind for kind, row in COMMANDS.items() if row.has("kk", "kv")) - {Kind.DEL}
TTLS_MS = (5, 50, 300, 2000)
OTHER_DATABASE = 0.1  # probability that a request is for another database than the one before
SHUFFLES = 0.1  # of the requests for SHUFFLED
WHOLE = (Kind.FLUSHDB, Kind.SWAPDB, Kind.FLUSHALL)  # about whole databases; the last one only with sessions
AGAIN = 0.3  # probability that unanswered requests are repeated
CONNECTIONS_MAX = 1_000_000  # of one client


class Client:
    """One client; its random decisions come from the world's generator."""

    def __init__(self, world: World, id: int) -> None:
        self.world = world
        self.id = id
        self.link: Any = None  # a Link while connected
        self.buffer = bytearray()
        self.asked: deque[Request] = deque()  # not answered yet
        self.again: list[Request] = []  # to be repeated: perhaps not done before
        self.connection = id * CONNECTIONS_MAX  # number of the current one
        self.batch = 0  # counts batches, so that the time-out of an old one is ignored
        self.writes = 0
        self.written: dict[bytes, bytes] = {}  # by key: the value of its last SET
        self.databases = Random(f"{world.seed} databases {id}")  # so that other draws are as without them
        self.database = 0  # of the next request
        self.at_node = world.plan.contact(1 + world.random.randrange(world.plan.replicas)) - 1
        self.refused = False  # the last error was the reply to a command between MULTI and EXEC
        self.leaving = False  # once everything is answered: this replica does not serve
        self.last = False  # the current batch is the final one, which reads every key
        self.done = False  # the final batch is answered
        self.cursors = dict.fromkeys(DATABASES, 0)  # of a SCAN in each database, which goes on at any replica
        plan, random = world.plan, world.random
        self.resp = 3 if plan.resp3 and random.random() < plan.resp3 else 2
        self.redirect = False  # it asks for redirects
        self.slow = bool(plan.slow_readers) and random.random() < plan.slow_readers
        self.transactions = Transactions(
            world.seed, id, plan.keys, self._request, self._draw_part, only_reads=id <= plan.readers,
            only_watches=plan.watches, scripts=plan.scripts)
        self.sessions = Sessions(world.seed, id, plan.sessions, self.resp)
        self.selection = Selection(world.seed, id, departs=self.transactions.share > 0)

    def start(self) -> None:
        """Begin, or go on after a pause."""
        world = self.world
        if self.link is None:
            self._connect()
        self.batch += 1
        self.last = world.now >= world.load_until
        self._ask(self._all_keys() if self.last else self._requests())
        patience = world.plan.lease_us * 4 + int(world.random.random() * 1_000_000)
        world.after(patience if world.faulty else 2 * patience, self._on_timeout, self.batch)

    def _connect(self) -> None:
        world = self.world
        node = world.nodes[self.at_node + 1]
        plan = world.plan
        self.link = Link(
            self, node, resp=self.resp, redirect=self.redirect, window=plan.window_bytes if self.slow else 0,
            nap_us=plan.nap_us,
        )  # fmt: skip
        self.connection += 1
        self.buffer.clear()
        if node.replica is None:
            world.after(world.network.delay(), self._on_refused, self.link)
        else:
            self.link.post("open_client", self.link)

    # --- requests
    def _selecting(self, requests: list[Request]) -> Iterator[Request]:
        # Yields the requests, and those that choose the database and open a transaction.
        for request in requests:
            yield from self.selection.lead(request, watches=self.transactions.watch is not None)
            yield request

    def _ask(self, requests: list[Request]) -> None:
        requests = list(self._selecting(requests))
        self.asked.extend(requests)
        self.world.history += [request for request in requests if request.kind not in TO_QUEUE]
        self.link.send(b"".join([encode_request(*request.words()) for request in requests]))

    def _text(self, key: bytes) -> bytes:
        self.writes += 1
        text = b"%b%d.%d," % (begin_value(key), self.id, self.writes)
        size = self.world.plan.value_bytes
        rest = b"\0" if self.world.plan.zeros else b"x"
        return text + rest * self.world.random.randint(0, size) if size else text

    def _request(self, kind: Kind, keys: tuple[bytes, ...]) -> Request:
        # No other request has the same values, and no other INCRBY on these keys the same increment.
        number = 0
        values: tuple[bytes, ...] = ()
        if kind in _WITH_VALUES:
            if kind == Kind.DELIFEQ and keys[0] in self.written:
                values = (self.written.pop(keys[0]),)
            else:
                values = tuple([self._text(key) for key in keys])
            if kind == Kind.SET:
                self.written[keys[0]] = values[0]
        if kind in _ADDING:
            self.writes += 1
            number = self.writes * self.world.plan.clients + self.id
        elif kind == Kind.SCAN:
            keys, number = (), self.cursors[self.database]
        elif kind in _WITH_NUMBER:
            number = self.world.random.choice(TTLS_MS) + int(self.world.random.random() * 20)
        elif kind == Kind.APPEND:
            number = self.world.plan.value_bytes_max
        elif kind == Kind.DEL:
            keys = keys[0], self._text(b"~")
        return Request(
            kind, keys, values, number, self.id, self.connection, self.world.now, database=self.database)

    def _requests(self) -> list[Request]:
        if late := self.sessions.unanswered(self.connection, self.world.now):
            return late
        if self.again:
            again, self.again = self.again, []
            return [self._repeated(request) for request in again]
        drawn = [self._draw() for _ in range(self.world.random.randint(1, self.world.plan.pipeline))]
        return [self.sessions.instead_of(request) for request in drawn] if self.sessions.share else drawn

    def _repeated(self, request: Request) -> Request:
        self.database = request.database
        if request.kind in (Kind.MOVE, *WHOLE):
            return self._shuffle(request.kind)
        if request.parts is not None:
            return self.transactions.request()
        return self._request(request.kind, request.keys)

    def _all_keys(self) -> list[Request]:
        requests = []
        for self.database in sorted(set(DATABASES)):
            for letter in (b"r", b"c"):
                keys = tuple([b"%b%d" % (letter, i) for i in range(self.world.plan.keys)])
                requests.append(self._request(Kind.MGET, keys))
            if self.transactions.share:
                requests.append(self._request(Kind.MGET, ACCOUNTS))
        return requests

    def _shuffle(self, kind: Kind) -> Request:
        # A request about a whole database, or one that moves a key to the other one of SHUFFLED.
        one, other = SHUFFLED
        keys = (b"r%d" % self.databases.randrange(self.world.plan.keys),) if kind == Kind.MOVE else ()
        number = one if kind == Kind.MOVE and self.database == other else other
        return Request(
            kind, keys, (), number, self.id, self.connection, self.world.now, database=self.database)

    def _draw(self) -> Request:
        if self.databases.random() < OTHER_DATABASE:
            self.database = self.databases.choice(DATABASES)
        if self.database in SHUFFLED and self.id > self.world.plan.readers and self.databases.random() < SHUFFLES:
            whole = WHOLE if self.sessions.share else WHOLE[:2]
            return self._shuffle(self.databases.choice((Kind.MOVE, Kind.MOVE, Kind.MOVE, *whole)))
        plan = self.world.plan
        if plan.ttl_echoes and self.id > plan.readers and self.world.random.random() < plan.ttl_echoes:
            return self.transactions.ttl_echo()
        return self.transactions.request() if self.transactions.is_due() else self._draw_command()

    def _draw_command(self) -> Request:
        random, keys = self.world.random, self.world.plan.keys
        reader = self.id <= self.world.plan.readers
        if self.world.plan.counters and random.random() < self.world.plan.counters:
            return self._request(Kind.GET if reader else random.choice(ON_ONE_COUNTER), (b"c0",))
        kind = Kind.MGET if reader else KINDS[bisect(WEIGHTS, int(random.random() * WEIGHTS[-1]))]
        if kind in _ON_SEVERAL:
            return self._request(kind, tuple([b"r%d" % number for number in self._several()]))
        number = int(random.random() * keys)
        if kind in COUNTERS:
            if random.random() < 0.25:
                kind = random.choice(ON_COUNTERS)
            return self._request(kind, (b"c%d" % number,))
        return self._request(kind, (b"r%d" % number,))

    def _draw_part(self) -> Request:
        # A transaction that may add all keys to a cache runs on the copies. The log then has only its writes, from
        # which the checks can't tell the request.
        request = self._draw_command()
        while self.world.plan.eviction and len(request.keys) > 3:
            request = self._draw_command()
        return request

    def _several(self) -> list[int]:
        random, keys = self.world.random, self.world.plan.keys
        return sorted({int(random.random() * keys) for _ in range(3)})

    # --- replies
    def on_data(self, link: Link, data: bytes) -> None:
        """Take bytes from the replica."""
        if link is not self.link:
            return
        self.buffer += data
        at = 0
        while (reply := decode(self.buffer, at, link.resp)) is not None:
            value, at = reply
            if not self.asked:
                raise Violation(f"client {self.id} got a reply that it did not ask for: {value!r:.200}")
            if isinstance(value, Error) and value.startswith(CLOSED):
                link.lost = True
            if not link.lost:
                self._answered(self.asked.popleft(), value)
            elif isinstance(value, Error) and value.startswith((b"UNKNOWN ", b"TRYAGAIN ")):
                self.asked.popleft().failed = value.startswith(b"TRYAGAIN ")
            else:
                raise Violation(f"client {self.id} got {value!r:.60} after an unknown outcome, on the same connection")
        del self.buffer[:at]
        self._replies_taken()

    def _replies_taken(self) -> None:
        if self.asked:
            return
        if self.leaving:
            self._leave()
        elif self.last:
            self.done = True
        else:
            self.world.after(self._think(), self.start)

    def _think(self) -> int:
        pause_us = int(self.world.random.expovariate(1 / self.world.plan.think_us))
        return min(pause_us, max(1_000_000, self.world.load_until - self.world.now))  # the run's end waits for it

    def _answered(self, request: Request, reply: object) -> None:
        world = self.world
        if isinstance(reply, Error) and request.misfit(reply):
            word = bytes(reply).split(b" ", 1)[0]
            world.count_reply(word.decode("ascii", "replace"))
            if not self._may_be(request, word, bytes(reply)):
                raise Violation(f"{request} was answered {bytes(reply)!r:.200}")
            if word != b"MOVED" and word in ERRORS:
                check_unnoticed(world, self.link, bytes(reply).decode())
            self.refused = request.kind == Kind.QUEUED
            if word == b"UNKNOWN":
                self.link.lost = True
                world.streams.unknown(self.link, request)
            else:
                request.failed = True
                self.selection.learn(request, reply)
            self._refused(word, reply)
            return
        if request.misfit(reply):
            raise Violation(f"{request} was answered {reply!r:.200}, which is the reply to another request")
        if request.kind == Kind.SCAN:
            assert isinstance(reply, list)
            self.cursors[request.database] = int(reply[0])
        # A transaction is not forwarded, either, if the replica knows that a watched key may have changed.
        self.link.successes += request.kind not in LOCAL and (request.kind != Kind.EXEC or reply is not None)
        world.completed += 1
        world.active_seconds.add(world.now // 1_000_000)
        request.answered = world.now
        request.reply = reply
        self.sessions.learn(request)
        self.selection.learn(request, reply)
        if self.transactions.share and request.kind not in LOCAL:
            self._check_transaction(request)

    def _check_transaction(self, request: Request) -> None:
        # A transaction is checked at once, as far as that is possible without the log.
        if not self.world.plan.eviction and (balance := request.balance()):
            raise Violation(f"{request}: the accounts add up to {balance}, so this is not the state of one moment")
        since = request.asked if request.once is None else request.once.asked
        for epoch in request.shown_epochs():
            self.world.check.shown_epoch(epoch, since)
        self.transactions.learn(request)

    def _may_be(self, request: Request, word: bytes, reply: bytes) -> bool:
        # May this error be the answer?
        world, link = self.world, self.link
        if word == b"OOM" or reply.endswith(FULL_MEMORY):
            if world.plan.eviction and not world.plan.eviction & POLICY_VOLATILE:
                return False
            return world.plan.memory_bytes_max > 0 and not self.sessions.has_answer(request)  # that needs no memory
        if reply.startswith(ERR_WITNESS[1:]):  # a redirection has named it while it was a full replica
            return bool(link.node.is_witness or link.dead)
        if word == b"EXECABORT":
            return request.kind == Kind.EXEC and self.refused  # a command since MULTI
        if word == b"MOVED":
            setting = link.node.settings.redirect
            return setting == ALWAYS_MOVED or setting == 0 and link.redirect or link.dead
        if reply in DISK_ERRORS:
            return world.outcome.faults["no_room"] > 0
        if word in ERRORS and not (world.is_settled(request.asked) and world.members.has(link.node)):
            return True
        if is_overloaded := word in (b"TRYAGAIN", b"UNKNOWN") and world.plan.may_overload():
            world.outcome.excuses.add(Excuse.OVERLOAD)
        return is_overloaded

    def _refused(self, word: bytes, reply: Error) -> None:
        if word == b"MOVED":
            self._moved(reply)
        elif not self.leaving:
            self._next_node()
        self.leaving = True

    def _moved(self, reply: Error) -> None:
        members = self.world.members
        self.at_node = (members.contact_at(reply.split()[-1].decode()) or members.contact_after(self.at_node + 1)) - 1

    # --- failures
    def _on_refused(self, link: Link) -> None:
        # No process listens, so these requests were never sent. New ones may be on another connection.
        if link is self.link:
            for request in self.asked:
                request.failed = True
            self.on_closed(link)

    def on_closed(self, link: Link) -> None:
        """Handle the end of a connection: the replica closed it, died or was not there."""
        if link is self.link:
            check_unnoticed(self.world, link, "a closed connection")
            # No error can follow a part of a reply, or reach a client that reads too late.
            if link.ended and not link.dead and not self.buffer and not link.is_overdue:
                for request in self.asked:
                    request.failed = True
            self._next_node()
            self._leave(closed=True)

    def _on_timeout(self, batch: int) -> None:
        if batch == self.batch and self.asked:
            self.world.count_reply("time-out")
            if not self.slow:
                check_unnoticed(self.world, self.link, "no reply in time")
            self._next_node()
            self._leave()

    def turn_to(self, node: int) -> None:
        """Leave the connection, and make the next one to that machine."""
        self.at_node = node - 1
        self._leave()

    def give_up(self, since: int, is_stalled: Callable[[], bool]) -> None:
        """Close the connection to a replica that has been paused since then, as a client with a short timeout does.

        If `is_stalled` when the FIN arrives, the replica must begin none of the writes that were sent meanwhile.
        """
        unread = [request for request in self.asked if request.asked > since]

        def forbid() -> None:
            for request in unread if is_stalled() else ():
                request.failed = True

        self.link.send_fin(forbid)
        self._next_node()
        self._leave(closed=True)

    def _next_node(self) -> None:
        self.at_node = self.world.members.contact_after(self.at_node + 1) - 1

    def _leave(self, closed: bool = False) -> None:
        # Unanswered requests stay in the history as they are: their outcome is unknown.
        link, self.link = self.link, None
        if not closed:
            link.post("close_client", link)
        again = not self.last and self.world.random.random() < AGAIN
        self.again = [
            request for request in self.asked
            if again and request.kind not in LOCAL | {Kind.WATCH, Kind.OPEN, Kind.CLOSE} and request.once is None
        ]  # fmt: skip
        self.selection.end()
        self.asked.clear()
        self.leaving = False
        self.batch += 1
        # After its last batch a client only keeps some load on the cell, which may have no master for seconds.
        pause_us = self.world.plan.lease_us // 2 if self.last and self.done else 1000
        self.world.after(self._think() + pause_us, self.start)
