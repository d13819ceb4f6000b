"""Admin HTTP of one replica: the page, /metrics, /status and /profile for tools, the health checks, and /snapshot.

A connection carries one request, which must arrive within REQUEST_S. At most CONNECTIONS_MAX connections are open at a
time; one more closes the oldest, answered ones first and downloads last. So a client that opens connections and sends
nothing can't block others for long, nor use up descriptors.
"""

import asyncio
import json
import os
import re
import socket
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing
from functools import partial
from http import HTTPStatus
from typing import Any, NamedTuple
from urllib.parse import unquote, urlsplit

import h11
import structlog

from ... import __version__
from ...config.cell import CellConfig
from ...disk.files import Directory, File
from ...disk.snapshots import snapshot_name, snapshots
from ...host.host import Host
from ...host.saving import Saving
from ...interfaces import ReplicaDriver
from ...service.audit import Audit
from ...service.info.sections.cell import STANDINGS
from ...service.info.view import View, assessment_of, state_checksum
from ...service.readers import Readers
from ...service.readiness import Readiness
from ...service.users.gate import Gate
from ..edge.interface import EdgeFailed
from ..listening import binding
from ..logging import lines_dropped
from ..sockets import Binding, Listener, address_text, is_ip_address
from ..tls.certificates import Certificates
from ..tls.stream import Stream
from . import metrics, page, undo
from .cluster import cluster_status
from .live import live_snapshot
from .rights import CHALLENGE, PUBLIC, refusal, user_of

log = structlog.get_logger()

HEAD_BYTES_MAX = 8 << 10  # of a request with its headers

_END = re.compile(rb"[^\r\n]\r?\n\r?\n")  # an empty line, but not one before the request

PART_BYTES = 256 << 10
PART_S = 30.0  # for the client to take one
NONE = b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"

CONNECTIONS_MAX = 32
REQUEST_S = 5.0  # from the connection to the end of the reply, and again for the client to close it
DOWNLOAD = "/snapshot"
FROM_MEMORY = "/snapshot/new"
LIVE = "/livez"
METRICS = "/metrics"
PAGE = "/page"
PATHS = "/page, /page.json, /metrics, /targets, /status, /profile, /livez, /readyz, /healthz, /undo and /snapshot"
# Browsers list this type when they open an address. Some libraries accept text/html by default, also in health checks.
OF_BROWSERS = b"application/xhtml+xml"
METHODS = ("GET", "HEAD", "OPTIONS")  # HAProxy checks with OPTIONS, so that has the status of GET

Answer = tuple[int, str]  # status and text; JSON if it begins with a brace or a bracket
ALIVE: Answer = 200, "ok\n"  # always: a replica ends by itself whenever a restart helps, and a hung one can't answer
FAILED: Answer = 500, "internal error\n"
_NAMES_OF_INFO = {  # for keys of the core's status
    "state_sum": "state_checksum", "state_doubted": "state_diverged_instance", "log_begins": "instance_compacted",
    "clock_refused_ms": "clock_skew_ms", "snapshot_kept_percent": "snapshot_cow_percent",
}  # fmt: skip


class BadRequest(Exception):
    """The request is answered with this status and text."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


class Request(NamedTuple):
    """The parts of a request that its answer depends on."""

    method: str
    path: str  # decoded, without the query; a browser's `/` is PAGE
    authorities: list[str]  # "host:port" or "host", from the Host header and from an absolute target
    authorization: bytes | None = None  # that header
    client: str = ""  # its address
    agent: str = ""  # the header User-Agent
    is_poll: bool = False  # page.js has sent it


class Download(NamedTuple):
    """The newest snapshot of a directory, up to an instance."""

    directory: Directory
    instance_max: int  # that of the users which allowed it: a snapshot from a peer is ahead of them until the restart


_Reply = bytes | Awaitable[bytes] | Download | AsyncGenerator[bytes]


async def read_request(loop: asyncio.AbstractEventLoop, sock: socket.socket | Stream) -> Request:
    """Read up to the end of the headers. Raises BadRequest, OSError."""
    stream, head = _stream(loop, sock), b""
    while not _END.search(head, 0, HEAD_BYTES_MAX):
        if len(head) > HEAD_BYTES_MAX:
            raise BadRequest(431, f"the request is longer than {HEAD_BYTES_MAX} bytes")
        if not (part := await stream.recv(HEAD_BYTES_MAX)):
            break
        head += part
    return parse_request(head)


def _stream(loop: asyncio.AbstractEventLoop, sock: socket.socket | Stream) -> Stream:
    return sock if isinstance(sock, Stream) else Stream(loop, sock)


def parse_request(head: bytes) -> Request:
    """Parse a request line and its headers. Raises BadRequest."""
    # RFC 9112, 2.2 lets empty lines come first. Health checks often say HTTP/1.1 and send no Host, which h11 allows
    # only in HTTP/1.0; the versions differ in nothing else for one request on a connection.
    parser = h11.Connection(h11.SERVER)
    parser.receive_data(head.lstrip(b"\r\n").replace(b" HTTP/1.1", b" HTTP/1.0", 1))
    try:
        event = parser.next_event()
        if isinstance(event, h11.Request) and event.http_version.startswith(b"1."):
            authorities = [value.decode("latin-1") for name, value in event.headers if name == b"host"]
            path = event.target.decode().partition("?")[0]
            if not path.startswith("/"):
                url = urlsplit(path)
                path, authorities = url.path or "/", [*authorities, url.netloc]
            headers = dict(event.headers)
            if path == "/" and OF_BROWSERS in headers.get(b"accept", b""):
                path = PAGE
            authorization, agent = headers.get(b"authorization"), headers.get(b"user-agent", b"").decode("latin-1")
            authorities = [each for each in authorities if each]
            is_poll = b"x-requested-with" in headers
            return Request(event.method.decode(), unquote(path), authorities, authorization, "", agent, is_poll)
    except (h11.RemoteProtocolError, ValueError):
        pass
    raise BadRequest(400, "not a valid HTTP/1.1 request")


async def send_snapshot(
    loop: asyncio.AbstractEventLoop, sock: socket.socket | Stream, directory: Directory, instance_max: int = 1 << 64
) -> bool:
    """Send the whole reply, and return whether it had a snapshot. Raises OSError, TimeoutError.

    This keeps the disk busy at most half of the time. The file may be removed meanwhile: it lasts while it is open.
    """
    stream = _stream(loop, sock)
    opened = await asyncio.to_thread(_open_newest, directory, instance_max)
    if opened is None:
        await stream.sendall(NONE)
        return False
    file, size = opened
    try:
        head = f"HTTP/1.1 200 OK\r\nContent-Type: application/octet-stream\r\nContent-Length: {size}\r\n"
        await stream.sendall(f"{head}Connection: close\r\n\r\n".encode())
        for offset in range(0, size, PART_BYTES):
            began = time.monotonic()
            part = await asyncio.to_thread(file.pread, PART_BYTES, offset)
            took = time.monotonic() - began
            async with asyncio.timeout(PART_S):
                await stream.sendall(part)
            await asyncio.sleep(took)
    finally:
        await asyncio.to_thread(file.close)
    return True


async def _send_parts(stream: Stream, parts: AsyncGenerator[bytes]) -> None:
    async with aclosing(parts):
        await stream.sendall(b"HTTP/1.1 200 OK\r\nContent-Type: application/octet-stream\r\nConnection: close\r\n\r\n")
        async for part in parts:
            async with asyncio.timeout(PART_S):
                await stream.sendall(part)


def _open_newest(directory: Directory, instance_max: int) -> tuple[File, int] | None:
    for instance in snapshots(directory):
        if instance <= instance_max:
            name = snapshot_name(instance)
            return directory.open(name), directory.size(name)
    return None


class HttpServer(ABC):
    """The connections of an admin port. A subclass has the answers."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, address: tuple[str, int] | Binding,
        certificates: Certificates | None = None,
    ) -> None:
        self._certificates = certificates
        self._thread = ThreadPoolExecutor(1, "tls-admin")  # starts with the first handshake
        self._loop = loop
        self._address = address
        self._listener: Listener | None = None
        self._tasks: dict[asyncio.Task[None], socket.socket] = {}  # of the connections, oldest first
        self._downloads: set[socket.socket] = set()
        self._answered: set[socket.socket] = set()
        self.on_backup: Callable[[], None] = lambda: None  # called when a client has got a whole snapshot

    def start(self) -> None:
        """Start to listen. Raises EdgeFailed if the address can't be used."""
        try:
            self._listener = Listener(self._loop, self._address, self._on_socket)
        except OSError as error:
            raise EdgeFailed(error.strerror or str(error)) from None
        self._listener.start()

    async def stop(self) -> None:
        """Stop listening, and close the connections."""
        if self._listener is not None:
            self._listener.close()
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _on_socket(self, sock: socket.socket, address: tuple) -> None:
        if len(self._tasks) >= CONNECTIONS_MAX:
            oldest = min(self._tasks, key=lambda task: self._worth(self._tasks[task]))
            del self._tasks[oldest]
            oldest.cancel()
        stream = Stream(self._loop, sock)
        task = self._loop.create_task(self._serve(stream, address_text(address)))
        self._tasks[task] = sock
        task.add_done_callback(lambda done: self._forget(done, stream))

    def _worth(self, sock: socket.socket) -> tuple[bool, bool]:
        return sock not in self._answered, sock in self._downloads

    def _forget(self, task: asyncio.Task[None], stream: Stream) -> None:
        self._tasks.pop(task, None)
        self._downloads.discard(stream.sock)
        self._answered.discard(stream.sock)
        stream.close()

    async def _serve(self, stream: Stream, client: str) -> None:
        try:
            await self._respond(stream, client)
        except (OSError, TimeoutError):
            return  # the client is gone, or sent nothing in time
        self._answered.add(stream.sock)
        await stream.linger(REQUEST_S)  # a body, or a second request, may still come

    async def _respond(self, stream: Stream, client: str) -> None:
        async with asyncio.timeout(REQUEST_S):
            try:
                reply = self._reply((await self._request(stream))._replace(client=client))
            except BadRequest as error:
                reply = response((error.status, f"{error}\n"))
            if isinstance(reply, Awaitable):
                reply = await reply
            if isinstance(reply, bytes):
                await stream.sendall(reply)
                return
        self._downloads.add(stream.sock)
        if not isinstance(reply, Download):
            await _send_parts(stream, reply)
        elif await send_snapshot(self._loop, stream, *reply):
            self.on_backup()

    async def _request(self, stream: Stream) -> Request:
        # Health checks need no TLS: they have no password, and many probes can't show a certificate.
        tls = self._certificates
        if tls is not None and await stream.begins_with_tls():
            await stream.secure_client(tls.contexts, self._thread)
        request = await read_request(self._loop, stream)
        if tls is not None and stream.session is None and not tls.is_optional and request.path not in PUBLIC:
            raise BadRequest(403, "this needs TLS: use https://")
        return request

    @abstractmethod
    def _reply(self, request: Request) -> _Reply:
        """Return the whole response, or the snapshot that the client gets."""


class Admin(HttpServer):
    """The HTTP server on the replica's admin address."""

    def __init__(
        self, replica: ReplicaDriver, cell: CellConfig, name: str, counters: Callable[[], dict[str, Any]],
        directory: Directory, readiness: Readiness | None = None, listen: Binding | None = None,
        gate: Gate | None = None, certificates: Certificates | None = None, view: Callable[[], View] | None = None,
    ) -> None:
        """Without `view`, which takes the readings for INFO, there are no metrics and no page."""
        self._view = view
        self.gate = gate or Gate(replica, cell.password)
        self.replica = replica
        self.saving = Saving()  # the process sets its own
        self.found_snapshot_s: int | None = None  # likewise: when the snapshot with which it has started was written
        self.host: Host | None = None  # the process sets it, for /undo
        self.on_guess: Callable[[str, bytes], None] = lambda client, user: None  # likewise, for wrong passwords
        self.audit: Audit | None = None  # likewise
        self.readers: Readers | None = None  # likewise
        self.counters = counters
        self.directory = directory
        self.cell = cell
        self.me = cell.replica(name)
        super().__init__(asyncio.get_running_loop(), listen or binding(cell, self.me, "admin"), certificates)
        self.readiness = readiness or Readiness(replica, cell)
        self._routes: dict[str, Callable[[], Answer]] = {
            "/status": lambda: (200, json.dumps(self.status())),
            "/profile": lambda: (200, json.dumps(self.profile())),
            "/targets": lambda: (200, json.dumps(self._targets())),
            LIVE: lambda: ALIVE,
            "/readyz": self.ready,
            "/healthz": self.health,
            "/": self.health,  # load balancers ask for it by default
        }
        if view is not None:
            self._routes["/page.json"] = lambda: (
                200, page.readings(view(), self.status(), self.profile(), self.readiness))
        self._began = time.monotonic()

    def _reply(self, request: Request) -> _Reply:
        path = request.path
        if is_from_memory := path == FROM_MEMORY:  # it needs the same rights
            request = request._replace(path=DOWNLOAD)
        elif path.startswith(f"{undo.PATH}/"):
            request = request._replace(path=undo.PATH)
        has_keys = request.path in (DOWNLOAD, undo.PATH)
        allowed = ("GET",) if has_keys else METHODS
        if request.method not in allowed:
            answer = 405, f"expected {' or '.join(allowed)}\n"
        elif refused := refusal(self.gate, request.path, request.authorization, partial(self.on_guess, request.client)):
            # A browser would hold the page's poll for its dialog, and the page would take the replica for dead.
            asks = refused[0] == 401 and not request.is_poll
            return response(refused, allowed, request.method != "HEAD", headers=[CHALLENGE] * asks)
        elif request.path == METRICS and self._view is not None:
            return self._metrics(self._view, with_body=request.method != "HEAD")
        elif request.path == PAGE and self._view is not None:
            return response((200, page.HTML), allowed, request.method != "HEAD", "text/html", page.HEADERS)
        elif not has_keys:
            answer = self._answer(request.path)
        elif is_from_memory and self.me.witness:
            answer = 404, f"a witness has no keys in memory: use {DOWNLOAD}, or a full replica\n"
        elif is_from_memory and not (self.saving.failed and self.saving.is_disk_error):  # it holds up the others
            answer = 404, f"the disk has refused no snapshot: use BGSAVE and {DOWNLOAD}\n"
        elif all(map(self._is_own, request.authorities)):
            user = user_of(self.gate, request.authorization)
            if self.readers:
                self.readers.note(request.client, user, request.path, request.agent)
            if self.audit is not None:
                note = self.audit.note_tool if request.path == undo.PATH else self.audit.note
                note(f"GET {request.path}", user, request.client)
            if request.path == undo.PATH:
                return self.host and undo.body_of(self.host.context, path) or NONE
            if is_from_memory:
                return self._from_memory()
            return Download(self.directory, self.replica.status()["instance_applied"])
        else:
            answer = 403, f"the Host header names another host: use http://{self.me.admin}, or an IP address\n"
        return response(answer, allowed, with_body=request.method != "HEAD")

    async def _from_memory(self) -> AsyncGenerator[bytes]:
        async with aclosing(live_snapshot(self.replica, self.saving, self.cell.id)) as parts:
            async for part in parts:
                yield part
        self.on_backup()

    def _is_own(self, authority: str) -> bool:
        # Any web page can point its own name at this address, and may then read the reply in a browser that reaches it
        # (DNS rebinding). It can't do that with an IP address, or with a name that the operator controls. The port does
        # not matter: tunnels change it.
        host = re.sub(r":[0-9]*\Z", "", authority).removeprefix("[").removesuffix("]")
        names = ("localhost", self.me.admin.host, self.me.client.host, self.me.peer.host)
        sent = {name.encode("idna").decode().lower().removesuffix(".") for name in names}
        return is_ip_address(host) or host.lower().removesuffix(".") in sent

    def _answer(self, path: str) -> Answer:
        route = self._routes.get(path)
        if route is None:
            return 404, f"not found; the paths are {PATHS}\n"
        try:
            return route()
        except Exception:  # only this request fails
            log.exception("an admin request failed")
            return FAILED

    async def _metrics(self, view: Callable[[], View], *, with_body: bool) -> bytes:
        try:
            text = await metrics.scrape(view, self.counters)
        except Exception:  # only this request fails
            log.exception("an admin request failed")
            return response(FAILED, with_body=with_body)
        return response((200, text), with_body=with_body, kind=metrics.CONTENT_TYPE)

    def _targets(self) -> list[dict[str, Any]]:
        # For Prometheus's `http_sd_configs`. It drops labels with `__meta`, so the lists of several replicas merge.
        return [
            {"targets": [str(each.admin)],
             "labels": {"__meta_fastpaxos_replica": each.name, "__meta_fastpaxos_standing": STANDINGS[each.standing]}}
            for each in self.cell.replicas
        ]  # fmt: skip

    def profile(self) -> dict[str, Any]:
        """Return the edge's counters, the time at which they were read, and the number of operations until then."""
        status = self.replica.status()
        return {
            "replica": self.me.name,
            "time_ns": time.monotonic_ns(),
            "operations": status["operations"] + status["reads"],
            "requests": self.replica.counts()["calls"],
            "snapshots_ns": int(self.saving.loop_s * 1e9),
            **self.counters(),
        }

    def health(self) -> Answer:
        """Answer 200 while this replica votes and knows a master, else 503 with the reason."""
        status = self.replica.status()
        if not status["voting"]:
            return 503, "does not vote\n"
        if not status["master"]:
            return 503, "no master\n"
        return 200, "ok\n"

    def ready(self) -> Answer:
        """Answer 200 while the cell can count on this replica, else 503 with the reason."""
        status = self.replica.status()
        if not (reason := self.readiness.why_not(status)):
            return 200, "ok\n"
        outage = assessment_of(status, self.cell, self.readiness.assess).outage
        return 503, f"{reason}: {outage}\n".replace(f"{reason}: {reason}", reason) if outage else f"{reason}\n"

    def status(self) -> dict[str, Any]:
        """Return the replica's status, with names instead of ids."""
        status = self.replica.status()
        name_of, verdict = self.cell.name_of, assessment_of(status, self.cell, self.readiness.assess)
        replicas, reason, levels = self.cell.replicas, self.readiness.why_not(status), self.replica.levels()
        fields: dict[str, Any] = {
            **{_NAMES_OF_INFO.get(name, name): value for name, value in status.items()},
            "state_checksum": state_checksum(status),
            "cell": self.cell.name,
            "replica": self.me.name,
            "master": name_of(status["master"]) if status["master"] else None,
            "last_master": name_of(status["last_master"]) if status["last_master"] else None,
            # `status` of 0.8.0 reads the second name, also during an upgrade.
            **dict.fromkeys(("active_replicas", "heard"), [name_of(member) for member in status["heard"]]),
            "followers": {name_of(id): what for id, what in status["followers"].items()},
            "linked": [name_of(id) for id in status["linked"]],
            "ready": not reason,
            "not_ready_reason": reason,
            "version": __version__,
            "level": levels.current,
            "level_needed": levels.needed,
            "level_supported": levels.supported,
            "fsync": self.host.data_dir.meta.fsync if self.host else str(self.cell.fsync),
            "failures_configured": verdict.configured,
            "failures_tolerated": verdict.tolerated,
            "host_failures_tolerated": verdict.hosts_tolerated,
            "causes": [cause._asdict() for cause in verdict.causes],
            "cell_id": f"{self.cell.id:#018x}",
            "members": [
                {"name": each.name, "client": str(each.client), "peer": str(each.peer), "admin": str(each.admin),
                 "standing": STANDINGS[each.standing], **({"witness": True} if each.witness else {})}
                for each in replicas
            ],
            "process_id": os.getpid(),
            "uptime_in_seconds": int(time.monotonic() - self._began),
            "log_lines_dropped": lines_dropped(),
        }
        if self.me.witness:  # it has no state to compare, and no map of a cluster
            del fields["state_checksum"]
            fields |= {"witness": True, "copied_at": self.saving.last if self.saving.taken else self.found_snapshot_s}
        elif self._view is not None and (self.cell.cluster or self.replica.cluster_map()):
            fields["cluster"] = cluster_status(self._view())
        return fields


def response(
    answer: Answer, allowed: tuple[str, ...] = METHODS, with_body: bool = True, kind: str = "",
    headers: Sequence[str] = (),
) -> bytes:
    status, text = answer
    body = text.encode("utf-8", "surrogateescape")
    kind = kind or ("application/json" if text.startswith(("{", "[")) else "text/plain")
    lines = (
        f"HTTP/1.1 {status} {HTTPStatus(status).phrase}", f"Content-Type: {kind}; charset=utf-8",
        f"Content-Length: {len(body)}", f"Allow: {', '.join(allowed)}",
        *headers, "Connection: close", "\r\n",
    )  # fmt: skip
    return "\r\n".join(lines).encode() + (body if with_body else b"")
