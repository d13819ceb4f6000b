"""Takes a client from one master to the next. A write is never sent again: first its number is settled.

MULTI, its queue and WATCH travel outside a session. After a move the queue is sent again, and the watch is lost. So an
EXEC that was not done replies null if it has watched keys.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from sys import maxsize

from ..host.runtime import Event, Runtime, sleep
from ..spec import phrases
from ..spec.errors import ERR_NO_SESSION, ERR_SETTLED
from ._relay import Link, Relay, Session
from .kinds import Words, denies, encode, is_transient, may_refuse_settling, text_of
from .master import Dial, Master
from .state import State

LATE_S = 1.0  # for a first connection, after which a client's FIN is no longer taken for the mere end of its requests
PAUSE_S, PAUSE_S_MAX = 0.002, 0.1  # before the second attempt, and before later ones

UNKNOWN = f"-UNKNOWN the proxy has lost the master, it is not known {phrases.IN_DOUBT}\r\n".encode()
NO_MASTER = b"-CLUSTERDOWN The cell has no master\r\n"
TOO_MANY_BREAKS = f"-TRYAGAIN the master was lost again and again under this, {phrases.NOTHING_DONE}\r\n".encode()
INVALIDATE_ALL = b">2\r\n$10\r\ninvalidate\r\n_\r\n"
RESUME = [b"FPL.PROXY", b"RESUME"]


class Outage(Exception):
    """The next request is not executed; the argument is its error."""


class Gone(Exception):
    """The client is closed. The argument says why, if the proxy has decided that."""


@dataclass(slots=True)
class Shared:
    """What all clients of a proxy share."""

    runtime: Runtime
    relay: Relay
    dial: Dial
    master: Master
    wait_s: float  # for a master
    breaks_max: int  # see `Options`
    token: bytes  # no other reply has it
    pools: dict[bytes, list[Session]] = field(default_factory=dict)  # by user
    sessionless: set[bytes] = field(default_factory=set)  # the users that were refused a session
    counts: Counter[str] = field(default_factory=Counter)


class Moving(Link):
    """A link that connects, repeats and settles."""

    def __init__(self, shared: Shared) -> None:
        super().__init__(shared.relay)
        self.shared, self.state = shared, State()
        self.dial = shared.dial
        self.is_remote = False  # the client is on another machine, which the cell can't see
        self.pool = shared.pools.setdefault(self.state.user, [])
        self.changed = Event()
        self.is_over = False  # it has no more requests
        self.is_settled = False  # its last reply is one from before a move
        self._has_connected = False
        self._troubled = -1  # `answered`, when the following three were begun
        self._since = 0.0  # the first attempt has failed
        self._attempts = self._breaks = 0

    # --- the connection
    def is_ready(self) -> bool:
        return self.server is not None and not self.server.has_ended

    def disconnect(self) -> None:
        """Drop the connection to the master, with the replies that it owes."""
        if self.server is not None:
            self.attach(None)
            self.invalidate()

    def invalidate(self) -> None:
        """Empty the client's cache, if it has one: it may miss changes."""
        if self.state.is_tracked() and self.state.resp == 3:
            self.client.write(INVALIDATE_ALL)

    async def until(self, condition: Callable[[], object]) -> None:
        """Wait until that is true, after an event of this link. Raises Gone."""
        while not self.is_over and not condition():
            self.changed.clear()
            await self.changed.wait()
        if self.is_over:
            raise Gone

    async def reply(self, is_blocking: bool = False) -> bytes | None:
        """Return the next reply, or None if the connection has broken. Raises Gone."""
        server, found = self.server, list[bytes]()

        def has_come() -> bool:
            if server is None or server is not self.server:
                return True
            if is_blocking and self.client.has_ended and not server.is_finished:
                server.finish()  # the master knows whether the request waits
            if (value := self.take_reply()) is not None:
                found.append(value)
            return bool(found) or server.has_ended

        await self.until(has_come)
        return found[0] if found else None

    def send(self, *requests: Words) -> None:
        assert self.server is not None
        self.server.write(b"".join(encode(*words) for words in requests))

    async def connect(self) -> None:
        """Connect to the master, unless that is done. Raises Outage, Gone."""
        master, began = self.shared.master, self.shared.runtime.now()
        has_moved = self._has_connected and not self.is_ready()
        while not self.is_ready():
            self.disconnect()
            if self._has_connected and self.state.is_bound():
                raise Gone("its invalidations are redirected")
            if not await master.is_there.wait(self._patience_s()) or master.silent_s() > self.shared.wait_s:
                raise Outage(NO_MASTER)
            assert master.address is not None
            self.attach(server := self.dial(master.address, None))
            await self.until(lambda server=server: server.is_connected or server.has_ended)  # type: ignore[misc]
            if (reply := await self._greet()) is None or is_transient(reply):
                await self.pause(reply or NO_MASTER)
            elif reply[:1] == b"-":
                is_gap = reply.startswith(b"-NOMESSAGES")
                raise Gone("it has missed messages" if is_gap else "its login or state was refused")
        self._has_connected = True
        if self.client.has_ended and (has_moved or self.shared.runtime.now() > began + LATE_S):
            raise Gone  # it has given up, and may have sent newer writes elsewhere

    async def _greet(self) -> bytes | None:
        # Returns the first error, or else any reply.
        requests, reply = self.state.greeting(), b"+OK\r\n" if self.is_ready() else None
        if self._has_connected or self.is_remote:  # a refusal, as by `maxclients`, must not pass for an outcome
            self.send([b"HELLO", b"FPL"])
            first = await self.reply()
            if self.is_remote:
                self._guard(first)
            if first is None or first[:1] == b"-" and not first.startswith(b"-NOAUTH"):
                return None
        if self.state.is_subscriber():
            if not self.position:
                return b"-NOMESSAGES"
            requests.append([*RESUME, self.position])
        self.send(*requests)
        for _ in requests:
            if (reply := await self.reply()) is None or reply[:1] == b"-":
                return reply
        if self.state.is_subscriber():
            self.send(*self.state.subscriptions(), RESUME)
            self.takes_pushes = True
            while (reply := await self.reply()) is not None and reply[:1] not in b"+-":
                pass
            self.takes_pushes = False
        if self._has_connected:
            self.invalidate()
        return reply

    def _guard(self, first: bytes | None) -> None:
        # Takes the first reply on a connection without a login. Each is asked, since the cell's users may change.
        if first is not None and first[:1] != b"-":
            reason = "the cell has no password, so the proxy serves no other machine without --insecure"
        elif first is None and self.server is not None and "certificate required" in (self.server.reason or ""):
            reason = "the cell demands a certificate of each client"
        else:
            return
        self.client.write(f"-DENIED {reason}\r\n".encode())
        raise Gone(reason)

    # --- trouble
    def _patience_s(self) -> float:
        is_troubled = self._troubled == self.answered
        waited_s = self.shared.runtime.now() - self._since if is_troubled else 0
        return self.shared.wait_s - max(waited_s, self.shared.master.silent_s())

    def begin_anew(self) -> None:
        """Let the next trouble count as the first one."""
        self._troubled = -1

    async def interrupted(self, reply: bytes | None) -> None:
        """Note that a request has got this error of the cell, or no reply."""
        if self._troubled != self.answered:
            self._troubled, self._since, self._attempts, self._breaks = self.answered, self.shared.runtime.now(), 0, 0
        self._breaks += reply is None
        self._attempts += 1
        self.disconnect()
        if self._attempts > 1:
            await sleep(min(PAUSE_S * 2 ** min(self._attempts - 2, 10), PAUSE_S_MAX))

    def check_patience(self, reply: bytes | None) -> None:
        """Raise Outage unless a request that was not executed gets another attempt."""
        if self._troubled == self.answered and self._breaks >= self.shared.breaks_max:
            raise Outage(TOO_MANY_BREAKS)
        if self._patience_s() <= 0:
            raise Outage(reply if reply and reply.startswith(b"-TRYAGAIN") else NO_MASTER)

    async def pause(self, reply: bytes | None) -> None:
        """Note a failed attempt, and raise Outage unless the request gets another one."""
        await self.interrupted(reply)
        self.check_patience(reply)

    # --- requests. All raise Outage and Gone
    async def repeated(self, words: Words) -> bytes:
        """Return the reply to a request that may be executed more than once."""
        while True:
            await self.connect()
            self.send(words)
            if (reply := await self.reply()) is not None and not is_transient(reply):
                return reply
            await self.pause(reply)

    async def at_most_once(self, words: Words, is_blocking: bool = False) -> bytes:
        """Return the reply to a request that no session takes."""
        await self.connect()
        self.send(words)
        return await self.reply(is_blocking) or UNKNOWN

    async def take_session(self) -> Session | None:
        """Return a session for one request, or None if this connection gets none."""
        if self.pool:
            return self.pool.pop()
        reply = await self.repeated([b"FPL.SESSION", b"OPEN"])
        if denies(reply, b"fpl.session") and self.state.user not in self.shared.sessionless:
            self.shared.sessionless.add(self.state.user)
            self.shared.runtime.log.warning(
                "a failover can leave the writes of a user in doubt",
                user=self.state.user.decode(errors="replace"),
                hint="allow it +fpl.session",
            )
        await self._repeat_caching()
        self.shared.counts["sessions"] += reply[:1] == b"$"
        return Session(text_of(reply)) if reply[:1] == b"$" else None

    async def _repeat_caching(self) -> None:
        # CLIENT CACHING counts for the next request, which has been one of the proxy's own.
        if self.state.caching:
            await self.repeated(self.state.caching)

    def give_back(self, session: Session) -> None:
        session.used_at = self.relay.ticks
        self.pool.append(session)

    async def attempt(self, session: Session, words: Words, is_blocking: bool = False) -> bytes | None:
        """Send a request in a session, on the present connection. Return its outcome, or None if it was not done."""
        session.number += 1
        sign = b"" if words[0].lower() == b"exec" else b"+"  # no second copy follows, so it may need no log entry
        self.send([b"FPL.SESSION", session.id, b"%b%d" % (sign, session.number), *words])
        reply = await self.reply(is_blocking)
        if reply is None and is_blocking and self.client.has_ended:
            self.give_back(session)  # its next record keeps this pop from taking anything
            raise Gone
        return await self.outcome(session, reply)

    async def outcome(self, session: Session, reply: bytes | None) -> bytes | None:
        """Return the outcome of a session's last request, which has got this reply or none. None: it was not done."""
        if reply is not None and not is_transient(reply):
            if reply == ERR_NO_SESSION or denies(reply, b"fpl.session"):
                return None
            self.give_back(session)
            return reply
        await self.interrupted(reply)
        breaks, self._breaks = self._breaks, -maxsize  # those under SETTLE do not count against the request
        try:
            settled = await self.repeated(
                [b"FPL.SESSION", b"SETTLE", session.id, b"%d" % session.number, self.shared.token]
            )
        except Outage:
            settled = None
        self._breaks = breaks
        if settled is None or may_refuse_settling(settled):
            self.shared.counts["unknown"] += 1
            return UNKNOWN
        self.give_back(session)
        is_done = settled != ERR_SETTLED + self.shared.token + b"\r\n"
        self.shared.counts["done" if is_done else "not_done"] += 1
        if not is_done:
            self.check_patience(reply)
            await self._repeat_caching()
        self.is_settled = is_done
        return settled if is_done else None

    async def exactly_once(self, make: Callable[[], Words], is_blocking: bool = False) -> bytes:
        """Return the reply to a write. `make` returns it for each attempt."""
        while True:
            if (session := await self.take_session()) is None:
                return await self.at_most_once(make(), is_blocking)
            await self.connect()
            if (reply := await self.attempt(session, make(), is_blocking)) is not None:
                return reply

    async def recover(self) -> None:
        """Deal with the relay's step, whose connection has broken, or whose reply may not be its outcome."""
        reply, session, count = await self.reply(), self.session, self.step
        if session is None:
            if reply is not None and not is_transient(reply):
                return self.finish(reply)
            self.abandon()
            return await self.pause(reply)
        self.session = None
        try:
            reply = await self.outcome(session, reply)
        except Outage:
            self.abandon()
            raise
        if reply is not None and (count == 1 or reply[:1] != b"-" or reply == UNKNOWN or self.is_settled):
            return self.finish(reply)
        self.abandon()
        if reply is not None:  # a MultiOp that is refused has done nothing
            self.singles = count
            self.may_group = not denies(reply, b"fpl.multiop")
