"""Connections between replicas: dialling, the handshake, and dialling again.

The replica with the lower id dials, once for each channel. After the handshake the socket goes to the edge, which
reports here when the connection is lost. While a lower id does not call, the replica inquires there now and then: one
of the two may have missed a change of members. Whom to dial, where, and which connections to close follows the roster.

A connection may also end without a sign, behind a proxy. So the lower id dials again if it gets no answers
(liveness.py), or if the peer inquires. The old connection stays until the new one has passed its handshake.

Any host may connect to the peer port, and occupy one of GREETINGS_MAX places there until its handshake ends. When all
are taken, a new connection replaces an unproved one: the oldest from the address that has most of them. So no host can
keep a peer out: a peer that is not slower than 64 others always gets in.
"""

import asyncio
import errno
import os
import re
import socket
from collections import Counter, defaultdict
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from itertools import chain
from random import random
from secrets import token_bytes
from typing import Any

from ...host.roster import Roster
from ...peers.handshake import CHANNELS, NONCE_BYTES, Greeter, Handshake, Hello, Inquiry, Refused
from ...peers.notes import Forgotten
from ...peers.tokens import MESSAGE_BYTES, token_in
from ...text import InputError, parse_address
from ..loggers import log
from ..sockets import Binding, Endpoint, Listener, address_text, error_text, tune
from ..tls.certificates import Certificates
from ..tls.peers import PeerHandshakes, check_name
from ..tls.stream import Stream, TlsError, Unanswered
from .liveness import Liveness
from .resolver import Resolver

HANDSHAKE_S = 2.0  # at one address, with the connection; the look-up of a name is not part of it
GREETINGS_MAX = 64  # incoming connections that may be in a handshake at a time
ACCEPTS_MAX = 8  # in one go, so that a flood doesn't replace connections that had no time to send anything
WARNINGS_MAX = 256  # remembered, so that each is logged once
REDIAL_MIN_S = 0.02
REDIAL_MAX_S = 0.1  # a replica that restarts can't serve before its peers have called it
INQUIRE_MIN_S = 0.2  # by then a lower id that knows this replica has called it
INQUIRE_MAX_S = 1.0
LEAVING_S = 5.0  # for a removed replica to stop, and to get the replies to what it has forwarded
BAD_FRAMES = "it sent damaged bytes, or frames that no replica of this version sends"
STEADY_S = 1.0  # after a connection that lived this long, dial again at once
USER_TIMEOUT_MS = 3000  # a connection with unacknowledged bytes this old is dead
KEEPALIVE_S = 1  # an idle channel is probed this often, and dead after the same timeout
LIVENESS_POLL_S = 1.0
SUSPECT_S = 1.5  # a channel that has brought bytes within this time is never replaced: facts come each second
DOUBLINGS_MAX = 4  # of the wait for answers, while replacing a connection does not help


class _Revived(Exception):
    """The connection that a new one was to replace has brought bytes again."""


class Greeting:
    """An incoming connection during its handshake."""

    __slots__ = ("sock", "host", "task", "handshake")

    def __init__(self, sock: socket.socket, host: str, handshake: Handshake) -> None:
        self.sock: socket.socket | None = sock  # None once the edge owns it
        self.host = host
        self.handshake = handshake
        self.task: asyncio.Task[None] | None = None


class Links:
    """All peer connections of one replica, until their handshake is complete."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, greeter: Greeter, own: int,
        addresses: Mapping[int, tuple[str, int]], counter: int,
        meet: Callable[[int, int, bool], None], adopt: Callable[..., None],
        forgotten: Callable[[str], None], *, listen: Binding | tuple[str, int] | None = None,
        roster: Roster | None = None,
        drop: Callable[[int, int], None] = lambda peer, channel: None, certificates: Certificates | None = None,
        busy_ms: int = 0,
    ) -> None:
        """Bind `listen`, or else the peer address. Raises OSError.

        `addresses` are by id. Dialled connections are numbered from `counter` + 1. `meet` is called before
        `adopt` of channel 0, with the arguments of the replica's `meet_peer`. `forgotten` is called if a peer knows
        that this replica's disk has lost something, and says what. With a roster, its addresses replace the given ones,
        and `drop` closes a connection that the edge owns. `adopt` gets the socket, the peer, the channel, and with TLS
        the session. `busy_ms`: how long a peer may read nothing, during a long step.
        """
        self._loop = loop
        self._timeout_ms = max(USER_TIMEOUT_MS, busy_ms * 3 // 2)
        self._tls = PeerHandshakes(certificates) if certificates else None
        self._greeter = greeter
        self._own = own
        self._roster = roster
        self._drop = drop
        self._addresses = {id: address for id, address in addresses.items() if id != own}
        self._spares: dict[int, list[tuple[str, int]]] = {}  # by peer: where to dial if its address does not answer
        self._resolvers: dict[tuple[str, int], Resolver] = {}
        self._callers: dict[int, list[asyncio.Task[None]]] = {}  # by peer
        self._open: dict[tuple[int, int], str] = {}  # the name of the peer, for each connection that the edge owns
        self._is_closed = False
        self._counter = counter
        self._meet = meet
        self._adopt = adopt
        self._forgotten = forgotten
        self._lost: dict[tuple[int, int], asyncio.Event] = {}
        self._liveness: dict[tuple[int, int], Liveness] = {}  # of the open connections that this replica has dialled
        self._doubts: defaultdict[int, asyncio.Event] = defaultdict(asyncio.Event)  # by peer: inquire at once
        self._tasks: set[asyncio.Task[None]] = set()
        self._greetings: list[Greeting] = []  # the oldest first
        self._warned: set[tuple[str, str]] = set()
        self._since: dict[tuple[int, int], float] = {}  # when the last connection of a channel began
        self._on_death: Callable[[int, int], None] = lambda peer, wait_us: None
        self._on_endpoints: Callable[[int, list[Endpoint]], None] | None = None
        self.listener = Listener(loop, listen or addresses[own], self._on_socket, ACCEPTS_MAX)

    def use_tokens(
        self, on_death: Callable[[int, int], None], on_endpoints: Callable[[int, list[Endpoint]], None] | None
    ) -> None:
        """Report the deaths that tokens prove, and where each peer would take this process's token, if it may lead."""
        self._on_death, self._on_endpoints = on_death, on_endpoints

    def start(self) -> None:
        """Accept connections, and dial the other replicas."""
        self.listener.start()
        if self._roster is not None:  # later, since the roster may change within a turn of the edge
            self._roster.subscribe(lambda: self._loop.call_soon(self._follow))
        self._follow()

    def _follow(self) -> None:
        if self._is_closed:
            return
        if (roster := self._roster) is not None:
            self._addresses, self._spares = {}, {}
            for peer, seat in roster.calls().items():
                try:
                    first, *spares = map(parse_address, roster.addresses(peer))
                    self._addresses[peer], self._spares[peer] = first, [*spares]
                except InputError as error:
                    self._warn_once(seat.peer, str(error))
            # The end of channel 0 makes a removed replica ask why. Channel 1 still owes its clients their replies.
            for (peer, channel), name in list(self._open.items()):
                if not roster.keeps(peer, name):
                    self._loop.call_later(LEAVING_S if channel else 0, self._drop_if_removed, roster, peer, channel)
        self._resolvers = {
            address: self._resolvers.get(address) or Resolver(self._loop, address)
            for address in chain(self._addresses.values(), *self._spares.values())}
        for peer in self._callers.keys() - self._addresses.keys():
            for task in self._callers.pop(peer):
                task.cancel()
        for peer in sorted(self._addresses.keys() - self._callers.keys()):
            if peer > self._own:
                self._callers[peer] = [self._spawn(self._stay_connected(peer, channel)) for channel in range(CHANNELS)]
            else:
                self._callers[peer] = [self._spawn(self._inquire(peer))]

    def _drop_if_removed(self, roster: Roster, peer: int, channel: int) -> None:
        name = self._open.get((peer, channel))
        if name is not None and not self._is_closed and not roster.keeps(peer, name):
            self._drop(peer, channel)

    def lost(self, peer: int, channel: int, refused: bool) -> None:
        """Note that the edge lost this connection; `refused`: it ended it because of invalid data from the peer."""
        self._open.pop((peer, channel), None)
        self._liveness.pop((peer, channel), None)
        place = self._address_of(peer)
        if self._loop.time() - self._since.get((peer, channel), 0) > STEADY_S:
            self._warned.discard((place, BAD_FRAMES))  # it worked for a while: log the next failure, but not each one
        if refused:
            self._warn_once(place, BAD_FRAMES)
        if (event := self._lost.get((peer, channel))) is not None:
            event.set()

    def _address_of(self, peer: int) -> str:
        return address_text(self._addresses[peer]) if peer in self._addresses else f"replica {peer}"

    def _connected(self, peer: int, channel: int, hello: Hello) -> None:
        if not channel:
            self._meet_token(peer, hello)
        # Problems from now on are logged again.
        self._open[peer, channel] = hello.name
        self._since[peer, channel] = self._loop.time()
        place = self._address_of(peer)
        self._warned = {each for each in self._warned if each[0] != place or each[1] == BAD_FRAMES}
        self._warned.add((place, os.strerror(errno.ECONNREFUSED)))  # "peer lost" says that

    def _meet_token(self, peer: int, hello: Hello) -> None:
        knows_tokens = self._greeter.tokens.meet(peer, hello.settings)
        if self._on_endpoints is not None:
            self._on_endpoints(peer, [])
            if knows_tokens and peer in self._addresses:
                self._spawn(self._report_endpoints(peer, self._resolvers[self._addresses[peer]], self._on_endpoints))

    async def _report_endpoints(
        self, peer: int, resolver: Resolver, report: Callable[[int, list[Endpoint]], None]
    ) -> None:
        with suppress(OSError):  # another peer will pass the news on
            report(peer, await resolver.endpoints())

    async def endpoints_of(self, peer: int) -> list[Endpoint]:
        """Return where a peer takes calls; nothing if it is no member. Raises OSError."""
        return await self._resolvers[self._addresses[peer]].endpoints() if peer in self._addresses else []

    def _take_token(self, token: bytes) -> None:
        if (death := self._greeter.tokens.take(token)) is not None:
            self._on_death(*death)
            log.info("peer has died", peer=death.peer)

    async def close(self) -> None:
        """Stop accepting and dialling. Connections that the edge owns stay open."""
        self._is_closed = True
        self.listener.close()
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _stay_connected(self, peer: int, channel: int) -> None:
        # Dials until there is a connection, waits until it is lost or suspected, and starts over.
        link, delay, doublings = (peer, channel), REDIAL_MIN_S, 0
        while True:
            began = self._loop.time()
            place = self._address_of(peer)
            try:
                stream, hello = await self._dial(peer, channel)
            except (Inquiry, _Revived):
                pass  # after an inquiry, one of the two is no member any more, and the roster follows
            except OSError as error:
                self._warn_once(place, error_text(error))
            except Forgotten as error:
                self._forgotten(str(error))
                return
            except Exception as error:  # such as a lack of threads or memory: keep trying
                self._warn_once(place, repr(error))
            else:
                doublings = min(doublings + 1, DOUBLINGS_MAX) if self._is_futile(link) else 0
                if link in self._liveness:
                    log.info("replaced a silent connection to a peer", peer=peer, channel=channel)
                self._connected(peer, channel, hello)
                self._liveness[link] = Liveness(stream.sock.fileno(), (self._timeout_ms << doublings) / 1000)
                self._hand_on(stream, peer, channel)
            if not self._is_suspect(link):
                await self._watch(link)
            if self._loop.time() - began > STEADY_S:
                delay = REDIAL_MIN_S
            await asyncio.sleep(delay * (0.5 + random() / 2))
            delay = min(delay * 2, REDIAL_MAX_S)

    def _is_futile(self, link: tuple[int, int]) -> bool:
        # Whether the connection that is being replaced went silent soon after it began, as if the peer were just slow.
        return link in self._liveness and self._loop.time() - self._since[link] < self._timeout_ms * 20 / 1000

    def _is_suspect(self, link: tuple[int, int]) -> bool:
        return link in self._liveness and self._liveness[link].silent_s() >= SUSPECT_S

    def _suspect(self, peer: int) -> None:
        # An idle channel shows nothing, and has probably gone the same way as the other one.
        for link in ((peer, channel) for channel in range(CHANNELS)):
            if self._is_suspect(link) and link in self._lost:
                self._lost[link].set()

    async def _watch(self, link: tuple[int, int]) -> None:
        # Returns when there is no connection, or it should be replaced.
        event = self._lost[link] = asyncio.Event()
        while (liveness := self._liveness.get(link)) is not None and not event.is_set():
            if liveness.is_unanswered(self._loop.time()):
                self._suspect(link[0])
            with suppress(TimeoutError):
                async with asyncio.timeout(LIVENESS_POLL_S):
                    await event.wait()

    def _hand_on(self, stream: Stream, peer: int, channel: int) -> None:
        self._adopt(stream.sock, peer, channel, *filter(None, [stream.session]))

    async def _inquire(self, peer: int) -> None:
        # Calls a lower id for as long as it does not call.
        delay = INQUIRE_MIN_S
        while True:
            if (peer, 0) in self._open:
                event = self._lost[peer, 0] = asyncio.Event()
                await event.wait()
                delay = INQUIRE_MIN_S
            with suppress(TimeoutError):
                async with asyncio.timeout(delay):
                    await self._doubts[peer].wait()
            self._doubts[peer].clear()
            delay = min(delay * 2, INQUIRE_MAX_S)
            if (peer, 0) in self._open or not self._greeter.inquires():
                continue
            try:
                await self._dial(peer, 0)
            except Inquiry:
                pass
            except Forgotten as error:
                self._forgotten(str(error))
                return
            except Exception as error:
                if self._roster is not None and self._roster.is_managed:  # else that replica's log says why
                    self._warn_once(self._address_of(peer), _reason(error))

    async def _dial(self, peer: int, channel: int) -> tuple[Stream, Hello]:
        # A spare address that has answered is tried first from then on, until the members change.
        try:
            return await self._dial_at(peer, channel, self._addresses[peer])
        except OSError:
            for spare in self._spares.get(peer, []):
                with suppress(OSError):
                    called = await self._dial_at(peer, channel, spare)
                    if spare in self._spares.get(peer, []):
                        self._addresses[peer], self._spares[peer] = spare, [self._addresses[peer]]
                    return called
            raise

    async def _dial_at(self, peer: int, channel: int, address: tuple[str, int]) -> tuple[Stream, Hello]:
        # Calls one endpoint of the address after the other.
        resolver = self._resolvers[address]
        reasons = {}
        for endpoint in await resolver.endpoints():
            try:
                async with asyncio.timeout(HANDSHAKE_S):
                    called = await self._call(peer, channel, endpoint, address_text(address))
            except Inquiry:
                raise
            except (OSError, Refused) as error:
                reasons[endpoint[1][0]] = _reason(error)
            else:
                resolver.prefer(endpoint)
                return called
        if len(alike := set(reasons.values())) == 1:
            raise OSError(alike.pop())
        raise OSError("; ".join(f"at {host}: {reason}" for host, reason in sorted(reasons.items())))

    async def _call(self, peer: int, channel: int, endpoint: Endpoint, place: str) -> tuple[Stream, Hello]:
        try:
            return await self._call_with(self._tls, peer, channel, endpoint, place)
        except Unanswered:
            if self._tls is None or not self._tls.is_optional:
                raise
        return await self._call_with(None, peer, channel, endpoint, place)

    async def _call_with(
        self, tls: PeerHandshakes | None, peer: int, channel: int, endpoint: Endpoint, place: str
    ) -> tuple[Stream, Hello]:
        family, address = endpoint
        sock = socket.socket(family, socket.SOCK_STREAM)
        stream = Stream(self._loop, sock)
        try:
            _tune_peer(sock, self._timeout_ms)
            await self._loop.sock_connect(sock, address)
            if tls is not None:
                await tls.call(stream)
            self._counter += 1
            handshake = self._greeter.call(peer, channel, self._counter, token_bytes(NONCE_BYTES))
            await stream.sendall(handshake.begin())
            hello = await self._handshake(stream, handshake, place, (peer, channel))
            self._greeter.accept(hello, peer, place)
            if channel == 0:
                self._meet(peer, hello.disk_id, hello.begun)
        except BaseException as error:
            if type(error) is TlsError:
                self._greeter.refusals.add("", 0, place, str(error))
            sock.close()
            raise
        return stream, hello

    def _on_socket(self, sock: socket.socket, address: tuple) -> None:
        if len(self._greetings) >= GREETINGS_MAX:
            self._evict_one()
        host = address_text(address).rpartition(":")[0]
        greeting = Greeting(sock, host, self._greeter.answer(token_bytes(NONCE_BYTES)))
        self._greetings.append(greeting)
        greeting.task = self._spawn(self._greet(sock, greeting))
        greeting.task.add_done_callback(lambda _: self._greeted(greeting))

    def _evict_one(self) -> None:
        # Ends one greeting: the oldest from the address with the most of them. If any are unproved, only those count.
        unproved = [greeting for greeting in self._greetings if not greeting.handshake.proved] or self._greetings
        counts = Counter(greeting.host for greeting in unproved)
        most = max(counts.values())
        oldest = next(greeting for greeting in unproved if counts[greeting.host] == most)
        self._warn_once(oldest.host, "it opens many connections without authenticating")
        self._greetings.remove(oldest)
        assert oldest.task is not None
        oldest.task.cancel()

    async def _greet(self, sock: socket.socket, greeting: Greeting) -> None:
        stream = Stream(self._loop, sock)
        try:
            async with asyncio.timeout(HANDSHAKE_S):
                if (token := token_in(await stream.peek(MESSAGE_BYTES))) is not None:
                    self._take_token(token)
                    return
                _tune_peer(sock, self._timeout_ms)
                if self._tls is not None:
                    await self._tls.answer(stream)
                hello = await self._handshake(stream, greeting.handshake, greeting.host)
            self._greeter.accept(hello, address=greeting.host)
        except TlsError as error:
            self._greeter.refusals.add("", 0, greeting.host, str(error))
            self._warn_once(greeting.host, str(error))
            return
        except Inquiry:
            if (caller := greeting.handshake.peer) is not None:
                self._suspect(caller.replica)  # only a peer without a connection inquires
            return
        except OSError:
            return
        except Refused as error:
            self._warn_once(greeting.host, str(error))
            if (caller := greeting.handshake.peer) is not None and self._greeter.doubts(caller.replica):
                self._doubts[caller.replica].set()
            return
        except Forgotten as error:
            self._forgotten(str(error))
            return
        greeting.sock = None
        self._connected(hello.replica, hello.channel, hello)
        if hello.channel == 0:
            self._meet(hello.replica, hello.disk_id, hello.begun)
        self._hand_on(stream, hello.replica, hello.channel)

    def _greeted(self, greeting: Greeting) -> None:
        # Runs after `_greet`, also if that was cancelled before it began.
        if greeting in self._greetings:
            self._greetings.remove(greeting)
        if greeting.sock is not None:
            greeting.sock.close()

    async def _handshake(
        self, stream: Stream, handshake: Handshake, place: str, dialled: tuple[int, int] | None = None
    ) -> Hello:
        while handshake.wanted:
            try:
                data = await stream.recv(handshake.wanted)
            except ConnectionError:  # the peer closed the connection with unread data
                data = b""
            if not data:
                if handshake.is_proof_refused:
                    self._greeter.refusals.add("", 0, place, handshake.end_text())
                raise OSError(handshake.end_text())
            try:
                said = handshake.feed(data)
            except Refused as error:
                self._greeter.refusals.add("", 0, place, str(error))
                raise
            if said and dialled in self._liveness and not self._is_suspect(dialled):
                raise _Revived  # in time, since the peer lets the old connection go only after this replica's HELLO
            if said:
                await stream.sendall(said)
        assert handshake.peer is not None
        check_name(stream.session, handshake.peer.name)
        return handshake.peer

    def _warn_once(self, place: str, reason: str) -> None:
        # Logs each reason once until there is a connection, whatever numbers it contains: a peer that is down for an
        # hour causes one line, not thousands.
        warning = place, re.sub(r"\b\d+\b", "#", reason)
        if warning not in self._warned:
            if len(self._warned) >= WARNINGS_MAX:
                self._warned.clear()
            self._warned.add(warning)
            ids = {address_text(address): id for id, address in self._addresses.items()}
            peer = {"peer": ids[place]} if place in ids else {}
            log.warning("no connection to a peer", **peer, address=place, reason=reason)


def _reason(error: Exception) -> str:
    if isinstance(error, TimeoutError):
        return "no answer"
    return error_text(error) if isinstance(error, OSError) else str(error)


def _tune_peer(sock: socket.socket, timeout_ms: int) -> None:
    tune(sock, KEEPALIVE_S)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, timeout_ms)
