"""Listening sockets that survive a lack of descriptors, and the socket options of connections."""

import asyncio
import errno
import os
import resource
import socket
from collections.abc import Callable
from contextlib import ExitStack, suppress
from ipaddress import ip_address
from typing import NamedTuple

from ..text.hosts import ANY
from .loggers import log

ACCEPTS_MAX = 64  # connections accepted in one go, so that a flood can't starve the open ones
BACKLOG = 1024
FILES_RESERVED = 128  # descriptors kept for peers, the log and administration
PAUSE_S = 0.5  # how long to accept nothing after the process or the machine has run out of resources
ROOM_S = 0.01  # between two looks for room
KEEPALIVE_S = 300  # silence after which the kernel probes whether the other side still exists
PROBES = 3  # without an answer; for peers, TCP_USER_TIMEOUT decides instead
# A name may have addresses of other machines, or of a family that this one lacks, as `localhost` without IPv6. A
# link-local one from /etc/hosts or a name server has no zone, and is invalid.
NOT_HERE = {errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT, errno.EINVAL}

Endpoint = tuple[int, tuple]
"""A family, and an address for sockets of that family."""


class Binding(NamedTuple):
    """The addresses of this machine on which one of a replica's ports listens."""

    role: str  # "client", "peer" or "admin"; "": only for a moment, which is not logged
    endpoints: Callable[[], list[Endpoint]]  # may query a name server; raises OSError, whose text is one line


def is_ip_address(host: str) -> bool:
    """Return whether a host is an IP address, which needs no name server."""
    try:
        ip_address(host)
    except ValueError:
        return False
    return True


def resolve(host: str, port: int) -> list[Endpoint]:
    """Return each address of `host` once, in the order of getaddrinfo(3). May query a name server. Raises OSError."""
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    return list(dict.fromkeys((family, address) for family, _, _, _, address in found))


def is_in_use(place: tuple) -> bool:
    """Return whether another socket listens at this host and port."""
    try:
        socket.create_server(tuple(place), family=socket.AF_INET6 if ":" in place[0] else socket.AF_INET).close()
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False


def error_text(error: OSError) -> str:
    """Return the system's message, without the library's additions."""
    if isinstance(error, socket.gaierror) or not error.errno:
        return error.strerror or str(error)
    return os.strerror(error.errno)


def address_text(address: tuple) -> str:
    """Return "host:port" as Redis shows it."""
    host, port = address[:2]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def tune(sock: socket.socket, keepalive_s: int = KEEPALIVE_S) -> None:
    """Set the options of every connection: non-blocking, no delay of small packets, keepalive."""
    sock.setblocking(False)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    keep_alive(sock, keepalive_s)


def keep_alive(sock: socket.socket, seconds: int) -> None:
    """Have the kernel probe after that much silence, and give up after twice as much, as Redis does. 0: never."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, seconds > 0)
    if seconds:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, seconds)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, max(1, seconds // PROBES))
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, PROBES)


def raise_file_limit(clients_max: int, others: int = 0, *, warns: bool = True, spare: int = 0) -> int:
    """Raise the limit of open files for that many clients and others; return for how many clients it suffices.

    It is raised by `spare` more if that is allowed, but no client is refused for these.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = clients_max + others + FILES_RESERVED
    if soft != resource.RLIM_INFINITY and soft < wanted + spare:
        soft = wanted + spare if hard == resource.RLIM_INFINITY else min(wanted + spare, hard)
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    if soft == resource.RLIM_INFINITY or soft >= wanted:
        return clients_max
    allowed = max(1, soft - others - FILES_RESERVED)
    if warns:
        log.warning("clients_max lowered: the process may not open more files", clients_max=allowed)
    return allowed


class Listener:
    """Accepts connections, and passes on each as a non-blocking socket with its address."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, address: tuple[str, int] | Binding | socket.socket,
        on_socket: Callable[[socket.socket, tuple], None], accepts_max: int = ACCEPTS_MAX,
        has_room: Callable[[], bool] = lambda: True,
    ) -> None:
        """Listen on a binding, or on each address of a host that this machine has; or take a socket that listens.

        Connections wait in the kernel's queue unless `has_room`. Raises OSError, whose text names the address.
        """
        self._loop = loop
        self._has_room = has_room
        self._accepts_max = accepts_max
        self._on_socket = on_socket
        self._retry: asyncio.TimerHandle | None = None
        self._is_failing = False  # the last accept failed
        if isinstance(address, socket.socket):
            self._sockets = [address]
        elif isinstance(address, Binding):
            self._sockets = _listen_on_all([(endpoint, endpoint[1]) for endpoint in address.endpoints()])
            bound = " ".join(address_text(sock.getsockname()) for sock in self._sockets)
            if address.role:
                log.info("listening", role=address.role, on=bound)
        else:
            self._sockets = _listen_on_all([(endpoint, address) for endpoint in local_endpoints(address)])

    def descriptors(self) -> list[int]:
        """Return those of its sockets."""
        return [sock.fileno() for sock in self._sockets]

    def start(self) -> None:
        """Start or resume accepting."""
        self._retry = None
        for listening in self._sockets:
            self._loop.add_reader(listening.fileno(), self._accept, listening)

    def files(self) -> list[int]:
        return [listening.fileno() for listening in self._sockets]

    def accept_waiting(self) -> None:
        """Accept the connections in the kernel's queue, which `close` would reset."""
        for listening in self._sockets * (BACKLOG // self._accepts_max + 1):
            self._accept(listening)

    def _accept(self, listening: socket.socket) -> None:
        for _ in range(self._accepts_max):
            if not self._has_room():
                self._stop()
                self._retry = self._loop.call_later(ROOM_S, self.start)
                return
            try:
                sock, address = listening.accept()
            except (BlockingIOError, ConnectionAbortedError):
                return
            except OSError as error:
                self._pause(error)
                return
            self._is_failing = False
            try:
                sock.setblocking(False)
                self._on_socket(sock, address)
            except OSError as error:  # the client is gone already, or resources are short
                log.warning("could not accept a connection", reason=error_text(error))
                sock.close()

    def _pause(self, error: OSError) -> None:
        # Out of descriptors or memory, or a failure of the network: try again later.
        if not self._is_failing:
            log.warning("accept failed, retrying", reason=error_text(error))
        self._is_failing = True
        self._stop()
        self._retry = self._loop.call_later(PAUSE_S, self.start)

    def _stop(self) -> None:
        if self._retry is not None:
            self._retry.cancel()
        for listening in self._sockets:
            self._loop.remove_reader(listening.fileno())

    def close(self) -> None:
        """Stop accepting, and free the address, also if a forked process still has the sockets."""
        self._stop()
        while self._sockets:
            with self._sockets.pop() as listening, suppress(OSError):
                listening.shutdown(socket.SHUT_RDWR)


def local_endpoints(address: tuple[str, int]) -> list[Endpoint]:
    """Return the addresses of a host that this machine has: any of them may be the first one that a client gets.

    Raises OSError, whose text names the address, if there is none.
    """
    try:
        hosts = ("0.0.0.0", "::") if address[0] == ANY else address[:1]
        found, errors = [], []
        for family, place in (endpoint for host in hosts for endpoint in resolve(host, address[1])):
            try:
                with socket.socket(family, socket.SOCK_STREAM) as probe:
                    probe.bind((place[0], 0, *place[2:]))
                found.append((family, place))
            except OSError as error:
                if error.errno not in NOT_HERE:
                    raise
                errors.append(error)
        if not found:
            raise errors[0]
    except OSError as error:
        raise _refusal(address, error) from None
    return found


def _refusal(address: tuple, error: OSError) -> OSError:
    return OSError(error.errno, f"can't listen on {address_text(address)}: {error_text(error)}")


def _listen_on_all(places: list[tuple[Endpoint, tuple]]) -> list[socket.socket]:
    # Each endpoint comes with the address that an error names.
    sockets = []
    with ExitStack() as opened:
        for endpoint, named in places:
            try:
                sockets.append(opened.enter_context(_listen(endpoint)))
            except OSError as error:
                raise _refusal(named, error) from None
        opened.pop_all()
    return sockets


def _listen(endpoint: Endpoint) -> socket.socket:
    family, place = endpoint
    sock = socket.socket(family, socket.SOCK_STREAM)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if place[0] == "::":  # IPv4 has its own socket, so its clients' addresses show as such
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        tune(sock)  # each accepted socket is a clone of this one, with all but O_NONBLOCK
        sock.bind(place)
        sock.listen(BACKLOG)
    except BaseException:
        sock.close()
        raise
    return sock
