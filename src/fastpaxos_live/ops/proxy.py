"""Runs a proxy on real sockets, until a signal."""

import asyncio
import os
import signal
import socket
import ssl
from collections.abc import Coroutine, Iterator, Sequence
from contextlib import ExitStack, suppress
from functools import lru_cache, partial
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from ..client.login import ADVICE, Login, Reloading, Trust
from ..codec.reply import ERR_CLIENTS_FULL
from ..host.lingering import LINGER_S
from ..proxy._relay import End
from ..proxy.kinds import Words
from ..proxy.proxy import Options, Proxy
from ..proxy.sharing import CARRIERS_MAX
from ..server.edge._proxy import ProxyEdge
from ..server.linger import REFUSAL_S, Linger, close_gently
from ..server.peers.resolver import Resolver
from ..server.runtime import AsyncioRuntime
from ..server.sockets import Binding, Endpoint, Listener, address_text, error_text, raise_file_limit, tune
from ..server.systemd import Notifier
from ..server.tls.certificates import new_context
from ..server.unix_socket import UnixSocket
from ..text import Address, InputError
from ..text.hosts import is_loopback

if TYPE_CHECKING:
    from prometheus_client.core import Metric

CLIENTS_MAX = 10_000
CONNECT_S = 5.0  # to one IP address, with the handshake
NAMES_MAX = 256  # of replicas, whose IP addresses are kept
STOP_S = 10.0  # for the requests that have come
TELL_S = 5.0  # without a master, between two lines about the reasons
_LOOK_S = 0.05
_FINISH = "upgrade it, and run `fastpaxos-live upgrade finish`"


class DoorTls:
    """The proxy's side of the handshakes with its clients."""

    def __init__(self, certificate: Path, key: Path | None) -> None:
        """Read the files. Raises InputError."""
        self._certificate, self._key = certificate, key
        self._by_ca: dict[Path | None, Reloading] = {}
        self.context(None)

    def context(self, trust: Trust | None) -> ssl.SSLContext:
        """Return the context of the present files. With `trust` it asks for a certificate. Raises InputError."""
        if (ca := None if trust is None else trust.ca) not in self._by_ca:
            self._by_ca[ca] = Reloading(partial(self._read, ca), self._certificate, self._key, ca)
        return self._by_ca[ca].context()

    def _read(self, ca: Path | None) -> ssl.SSLContext:
        context = new_context(ssl.PROTOCOL_TLS_SERVER, ssl.CERT_NONE if ca is None else ssl.CERT_OPTIONAL)
        file = self._key if self._key and self._certificate.is_file() else self._certificate
        try:
            context.load_cert_chain(self._certificate, self._key, password="")
            if ca is not None:
                context.load_verify_locations(file := ca)
        except ssl.SSLError:
            expected = "a CA" if file is ca else "a certificate and its key without a password"
            raise InputError(f"{ca if file is ca else self._certificate}: expected {expected}, in PEM") from None
        except OSError as error:
            raise InputError(f"{file}: {error.strerror}") from None
        return context


class Doors(NamedTuple):
    """Where the clients of a proxy connect."""

    binding: Binding | None
    path: str | None = None  # of a Unix socket
    tls: DoorTls | None = None  # for `binding`
    insecure: bool = False  # clients on other machines count as local ones


class Refused(Exception):
    """The cell does not serve this proxy. The text is one line."""


class ProxyServer:
    """A proxy, its sockets and its metrics."""

    def __init__(self, addresses: Sequence[Address], login: Login, options: Options) -> None:
        self._loop, self._runtime = asyncio.get_running_loop(), AsyncioRuntime("")
        self._addresses, self._login, self._log = addresses, login, self._runtime.log
        self._anonymous = login.trust and Trust(login.trust.ca)  # it shows no certificate
        self._tasks: set[asyncio.Task[None]] = set()
        self._resolver_of = lru_cache(NAMES_MAX)(partial(Resolver, self._loop))
        self.proxy = Proxy(
            self._runtime,
            addresses,
            options,
            connect=partial(self._dial, login.trust),
            on_touch=lambda: self._loop.call_soon(self._edge.flush),
            login=self._greeting,
        )
        self._clients_max = CLIENTS_MAX
        self._linger = Linger(self._loop, lambda: self._clients_max - len(self.proxy.clients) - len(self._tasks))
        self._last_clients: list[int] = []  # the descriptors of those that a stop has closed
        self._edge: ProxyEdge = ProxyEdge(self.proxy.relay, self._let_linger)
        self._loop.add_reader(self._edge.epoll, self._edge.turn)

    async def run(self, doors: Doors) -> None:
        """Serve until SIGTERM or SIGINT. Raises OSError, Refused."""
        stop, notifier = asyncio.Event(), Notifier()
        for number in signal.SIGTERM, signal.SIGINT:
            self._loop.add_signal_handler(number, stop.set)
        with ExitStack() as stack:
            self._listen(doors, stack)
            notifier.ready()
            await self._watch(stop, notifier)
        notifier.stopping()
        stop.clear()
        self.proxy.stop()
        until = self._loop.time() + STOP_S
        while self.proxy.clients and self._loop.time() < until and not stop.is_set():
            await asyncio.sleep(_LOOK_S)
        self._edge.flush()
        await asyncio.gather(close_gently(self._last_clients), self._linger.finish())
        self._log.info("stopped", unfinished_clients=len(self.proxy.clients))

    def _listen(self, doors: Doors, stack: ExitStack) -> None:
        files = raise_file_limit(wanted := 2 * CLIENTS_MAX + CARRIERS_MAX, warns=False)
        self.proxy.sharing.connections_max = shared_max = CARRIERS_MAX * files // wanted
        clients, clients_max = self.proxy.clients, (files - shared_max) // 2
        self._clients_max = clients_max
        places: dict[Binding | socket.socket, list[str]] = {}  # with their names
        if doors.binding is not None:
            places[doors.binding] = [address_text(place) for _, place in doors.binding.endpoints()]
        if doors.path is not None:
            stack.callback((unix := UnixSocket(doors.path, 0o660)).remove)
            places[unix.sock] = [doors.path]
        for place in places:
            listener = Listener(
                self._loop,
                place,
                partial(self._accept, doors),
                # Only handshakes are waited for: a full proxy refuses at once.
                has_room=lambda: len(clients) + len(self._tasks) < clients_max or len(clients) >= clients_max,
            )
            stack.callback(listener.close)
            listener.start()
        self._log.info("listening", on=" ".join(chain(*places.values())))
        if clients_max < CLIENTS_MAX:
            hint = f"{CLIENTS_MAX} clients need a higher `ulimit -Hn`"
            self._log.warning("the limit of open files restricts the clients", clients_max=clients_max, hint=hint)

    async def _watch(self, stop: asyncio.Event, notifier: Notifier) -> None:
        master, told_at, has_warned = self.proxy.master, self._loop.time(), False
        while not stop.is_set():
            notifier.alive()
            if master.conflict:
                raise Refused(f"{master.conflict}: give the addresses of only one")
            if master.address is None and master.refusals and master.problems.keys() >= {*self._addresses}:
                address, error = next(iter(master.refusals.items()))
                if error.startswith("ERR unknown command"):
                    error = "it is no cell of release 0.8.0 or later"
                elif error.startswith(("NOAUTH", "WRONGPASS")):
                    error = f"{error.rstrip('.')} ({ADVICE})"
                raise Refused(f"{address} refuses the proxy: {error.removeprefix('ERR ')}")
            if master.silent_s() > TELL_S and self._loop.time() > told_at + TELL_S:
                told_at, problems = self._loop.time(), (f"{at}: {why}" for at, why in master.problems.items())
                self._log.warning("no master", seconds=round(master.silent_s()), problems="; ".join(problems))
            if master.is_there.is_set and not master.term()[0] and not has_warned:
                has_warned = True
                self._log.warning("the cell is below level 9, so a failover leaves writes in doubt", hint=_FINISH)
            with suppress(TimeoutError):
                await asyncio.wait_for(stop.wait(), _LOOK_S if master.address is None else min(1, notifier.ping_s))

    def _greeting(self) -> list[Words]:
        password = self._login.present_password
        if any(error.startswith("WRONGPASS") for error in self.proxy.master.refusals.values()):
            password = self._login.present_password if self._login.renew(password) else password
        return [] if password is None else [[b"AUTH", os.fsencode(self._login.user), password]]

    # --- connections
    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        self._tasks.add(task := self._loop.create_task(work))
        task.add_done_callback(self._tasks.discard)

    def _let_linger(self, descriptor: int, reads: bool) -> None:
        if reads and self.proxy.shared.is_stopping:  # an idle client of a pool must not delay a restart
            sock = socket.socket(fileno=descriptor)
            with suppress(OSError):
                sock.shutdown(socket.SHUT_WR)
            self._last_clients.append(sock.detach())
        else:
            self._linger.add(descriptor, LINGER_S if reads else 0.0)

    def _accept(self, doors: Doors, sock: socket.socket, address: tuple) -> None:
        if len(self.proxy.clients) >= self._clients_max:
            with suppress(OSError):
                sock.send(ERR_CLIENTS_FULL)
            return self._linger.add(sock.detach(), REFUSAL_S)
        self._linger.trim()
        if sock.family != socket.AF_UNIX:
            tune(sock)
        if sock.family == socket.AF_UNIX or doors.tls is None:
            return self._edge.add(sock, self.proxy.accept())
        is_remote, trust = not doors.insecure and not is_loopback(address[0]), self._login.trust
        try:
            context = doors.tls.context(trust if is_remote and trust and trust.certificate else None)
        except InputError as error:
            raise OSError(str(error)) from None
        secured = context.wrap_socket(sock, server_side=True, do_handshake_on_connect=False)
        self._spawn(self._welcome(secured, is_remote))

    async def _welcome(self, sock: ssl.SSLSocket, is_remote: bool) -> None:
        try:
            await asyncio.wait_for(self._shake(sock), CONNECT_S)
            # The proxy's certificate stands only for a client's own. Without one, the cell decides whether it needs it.
            trust = self._login.trust if sock.getpeercert() else self._anonymous
        except OSError:
            sock.close()
        else:
            self._edge.add(sock, self.proxy.accept(partial(self._dial, trust) if is_remote else None))

    def _dial(self, trust: Trust | None, address: Address, end: End) -> None:
        self._spawn(self._connect(trust, address, end))

    async def _connect(self, trust: Trust | None, address: Address, end: End) -> None:
        # This goes on if the end is given up meanwhile, so that the next one begins with what it has found.
        resolver = self._resolver_of(address)

        async def connect(endpoint: Endpoint) -> None:
            self._edge.add(await asyncio.wait_for(self._open(trust, address, *endpoint), CONNECT_S), end)
            resolver.prefer(endpoint)

        try:
            *others, last = await resolver.endpoints()
            for endpoint in others:
                with suppress(OSError):
                    return await connect(endpoint)
            await connect(last)
        except OSError as error:
            end.reason = error_text(error) or "it does not answer"
            end.abort()

    async def _open(self, trust: Trust | None, address: Address, family: int, place: Any) -> socket.socket:
        with ExitStack() as undo:
            sock = undo.enter_context(socket.socket(family))
            sock.setblocking(False)
            tune(sock)
            await self._loop.sock_connect(sock, place)
            if trust is not None:
                secured = trust.context.wrap_socket(sock, server_hostname=address.host, do_handshake_on_connect=False)
                await self._shake(sock := undo.enter_context(secured))
            undo.pop_all()
            return sock

    async def _shake(self, sock: ssl.SSLSocket) -> None:
        loop, file = self._loop, sock.fileno()
        while True:
            try:
                return sock.do_handshake()
            except ssl.SSLWantReadError:
                add, remove = loop.add_reader, loop.remove_reader
            except ssl.SSLWantWriteError:
                add, remove = loop.add_writer, loop.remove_writer
            add(file, (ready := asyncio.Event()).set)
            try:
                await ready.wait()
            finally:
                remove(file)

    def collect(self) -> Iterator[Metric]:
        """Yield the metrics, in any thread."""
        from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

        proxy, counts, name = self.proxy, self.proxy.shared.counts, "fastpaxos_proxy_{}".format
        yield GaugeMetricFamily(name("clients"), "Connections of clients.", len(proxy.clients))
        yield GaugeMetricFamily(name("buffered_bytes"), "Requests and replies, of --memory.", proxy.relay.bytes)
        yield GaugeMetricFamily(name("master_silent_seconds"), "Since a master answered.", proxy.master.silent_s())
        yield CounterMetricFamily(name("requests"), "Requests that were answered.", proxy.relay.requests)
        yield CounterMetricFamily(name("moves"), "Changes of the master.", proxy.master.moves)
        yield CounterMetricFamily(name("closed_clients"), "Clients that the proxy had to close.", counts["closed"])
        settled = CounterMetricFamily(name("settled"), "Interrupted steps with writes.", labels=["outcome"])
        for outcome in "done", "not_done", "unknown":
            settled.add_metric([outcome], counts[outcome])
        yield settled
