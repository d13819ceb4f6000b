"""Runs a proxy on real sockets, until a signal."""

import asyncio
import os
import signal
import socket
import ssl
from collections.abc import Coroutine, Iterator, Sequence
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Any, NamedTuple

from ..client.login import Login
from ..proxy._relay import End
from ..proxy.kinds import Words
from ..proxy.proxy import Options, Proxy
from ..server.edge._proxy import ProxyEdge
from ..server.runtime import AsyncioRuntime
from ..server.sockets import Listener, error_text, raise_file_limit, tune
from ..server.systemd import Notifier
from ..server.unix_socket import UnixSocket
from ..text import Address

if TYPE_CHECKING:
    from prometheus_client.core import Metric

CLIENTS_MAX = 10_000
CONNECT_S = 5.0  # also for a handshake
STOP_S = 10.0  # for the requests that have come
TELL_S = 5.0  # without a master, between two lines about the reasons
_LOOK_S = 0.05


class Doors(NamedTuple):
    """Where the clients of a proxy connect."""

    address: Address | None
    path: str | None = None  # of a Unix socket
    tls: ssl.SSLContext | None = None  # for `address`


class Refused(Exception):
    """The cell does not serve this proxy. The text is one line."""


class ProxyServer:
    """A proxy, its sockets and its metrics."""

    def __init__(self, addresses: Sequence[Address], login: Login, options: Options) -> None:
        self._loop, self._runtime = asyncio.get_running_loop(), AsyncioRuntime("")
        self._addresses, self._login, self._log = addresses, login, self._runtime.log
        self._tasks: set[asyncio.Task[None]] = set()
        self.proxy = Proxy(
            self._runtime,
            addresses,
            options,
            connect=lambda address, end: self._spawn(self._connect(address, end)),
            on_touch=lambda: self._loop.call_soon(self._edge.flush),
            login=self._greeting,
        )
        self._edge: ProxyEdge = ProxyEdge(self.proxy.relay)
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
        self._log.info("stopped", unfinished_clients=len(self.proxy.clients))

    def _listen(self, doors: Doors, stack: ExitStack) -> None:
        clients_max = raise_file_limit(2 * CLIENTS_MAX, warns=False) // 2
        places: list[tuple[Address | socket.socket, ssl.SSLContext | None]] = []
        if doors.address is not None:
            places.append((doors.address, doors.tls))
        if doors.path is not None:
            stack.callback((unix := UnixSocket(doors.path, 0o660)).remove)
            places.append((unix.sock, None))
        for place, tls in places:
            listener = Listener(
                self._loop,
                place,
                lambda sock, _, tls=tls: self._accept(sock, tls),  # type: ignore[misc]
                has_room=lambda: len(self.proxy.clients) + len(self._tasks) < clients_max,
            )
            stack.callback(listener.close)
            listener.start()
        self._log.info("listening", on=" ".join(str(door) for door in (doors.address, doors.path) if door))

    async def _watch(self, stop: asyncio.Event, notifier: Notifier) -> None:
        master, told_at, has_warned = self.proxy.master, self._loop.time(), False
        while not stop.is_set():
            notifier.alive()
            if master.address is None and master.refusals and master.problems.keys() >= {*self._addresses}:
                address, error = next(iter(master.refusals.items()))
                if error.startswith("ERR unknown command"):
                    error = "it is no cell of release 0.8.0 or later"
                raise Refused(f"{address} refuses the proxy: {error.removeprefix('ERR ')}")
            if master.silent_s() > TELL_S and self._loop.time() > told_at + TELL_S:
                told_at, problems = self._loop.time(), (f"{at}: {why}" for at, why in master.problems.items())
                self._log.warning("no master", seconds=round(master.silent_s()), problems="; ".join(problems))
            if not master.is_standalone and not has_warned:
                has_warned = True
                self._log.warning("INFO and HELLO show a cluster to clients", hint='set [cell] redirect = "standalone"')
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

    def _accept(self, sock: socket.socket, tls: ssl.SSLContext | None) -> None:
        if sock.family != socket.AF_UNIX:
            tune(sock)
        if tls is None:
            self._edge.add(sock, self.proxy.accept())
        else:
            self._spawn(self._welcome(tls.wrap_socket(sock, server_side=True, do_handshake_on_connect=False)))

    async def _welcome(self, sock: ssl.SSLSocket) -> None:
        try:
            await asyncio.wait_for(self._shake(sock), CONNECT_S)
        except OSError:
            sock.close()
        else:
            self._edge.add(sock, self.proxy.accept())

    async def _connect(self, address: Address, end: End) -> None:
        try:
            async with asyncio.timeout(CONNECT_S):
                *others, last = await self._loop.getaddrinfo(*address, type=socket.SOCK_STREAM)
                for found in others:
                    with suppress(OSError):
                        return self._edge.add(await self._open(address, found[0], found[4]), end)
                return self._edge.add(await self._open(address, last[0], last[4]), end)
        except OSError as error:
            end.reason = error_text(error) or "it does not answer"
            end.abort()

    async def _open(self, address: Address, family: int, place: Any) -> socket.socket:
        with ExitStack() as undo:
            sock = undo.enter_context(socket.socket(family))
            sock.setblocking(False)
            tune(sock)
            await self._loop.sock_connect(sock, place)
            if (trust := self._login.trust) is not None:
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
        yield CounterMetricFamily(name("sessions"), "Sessions that were opened.", counts["sessions"])
        yield CounterMetricFamily(name("closed_clients"), "Clients that the proxy had to close.", counts["closed"])
        settled = CounterMetricFamily(name("settled"), "Interrupted writes, by their outcome.", labels=["outcome"])
        for outcome in "done", "not_done", "unknown":
            settled.add_metric([outcome], counts[outcome])
        yield settled
