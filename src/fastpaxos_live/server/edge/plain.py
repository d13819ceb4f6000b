"""The plain edge: asyncio protocols and two worker threads drive a replica through `interfaces.ReplicaDriver`.

Everything that arrives in one iteration of the loop is fed to the replica at once. The next iteration takes the turn
and starts its outputs, the disk first, because the others must wait for it.
"""

import asyncio
import os
import select
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from functools import partial, wraps
from heapq import heappop, heappush
from socket import socket
from typing import Any

from ...config.fsync import FsyncPolicy, parse_fsync
from ...disk.storage import NoSpace, Storage, StorageError, log_damaged
from ...host.lingering import LINGER_S
from ...interfaces import DiskWrite, ReplicaDriver
from ...peers.handshake import CHANNELS
from ...service.system import IoThreads
from ...spec.limits import BULK_WAITING_BYTES, UNSYNCED_BYTES
from ...spec.types.blocking import UNBLOCK_HUNG_UP
from ..files import allocates_safely
from ..linger import CLOSE_S, POLL_S, Linger, unacknowledged_bytes
from ..sockets import error_text
from ..tls.session import Session
from ..workers import Workers
from . import interface
from .interface import GONE_S, RETRY_S, EdgeFailed, Hooks, boot_us, limit_unsent, report, wall_ms

CLIENT_BUFFER_BYTES = 1 << 20  # in a transport, not yet sent; above it no more replies are drained
PEER_BUFFER_BYTES = 4 << 20, BULK_WAITING_BYTES  # in a peer's transport, not yet sent, by channel
WATCH_S = 0.2  # between two checks of the connections that are not read from


def guarded(work: Callable[..., Any]) -> Callable[..., Any]:
    """Make an exception end the process, in a method of the edge or its parts that the loop calls."""

    @wraps(work)
    def call(self: Any, *arguments: Any) -> Any:
        try:
            return work(self, *arguments)
        except BaseException as error:  # also the SystemExit of a program that embeds the log
            edge: Edge = self if isinstance(self, Edge) else self.edge
            edge.halted = True
            report(edge.loop, error)
            return None

    return call


class Edge:
    """One replica's sockets, disk and clock; see `interface.Edge`."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, replica: ReplicaDriver, replicas: int, own: int,
        storage: Storage, position: int, fsync: FsyncPolicy, hooks: Hooks,
    ) -> None:
        """Connect the replica `own` of `replicas`; its log ends at `position`."""
        self.loop = loop
        self.replica = replica
        self.hooks = hooks
        self.clients = 0
        self.halted = False
        self._storage, self._begins = storage, position
        storage.open_last(position)
        self.disk = Disk(self, storage, fsync)
        self.watch = Watch(loop)
        self.linger = Linger(loop, lambda: interface.vacancies(hooks, self.clients))
        self.meta_writer = interface.MetaWriter(loop, replica, hooks, self.touch, self.fail)
        self._connections: dict[int, Client] = {}
        self._free: list[int] = []
        self._links: dict[tuple[int, int], Peer] = {}
        self._turning = False
        self._timer: asyncio.TimerHandle | None = None
        self._timer_us = 0

    def start(self) -> None:
        self.disk.prepare_ahead(self._begins)
        self.touch()

    def keep_free(self, size: int) -> None:
        self._storage.headroom = size

    def choose_fsync(self, policy: str) -> None:
        self.disk.choose_fsync(parse_fsync(policy))

    def sync_marks(self, is_on: bool) -> None:
        if self._storage.mark is not None:
            self._storage.mark.syncs_each = is_on

    def has_fsync(self) -> bool:
        return not self.disk.new_policies

    def synced_position(self) -> int:
        return self.disk.synced

    def use_threads(self, count: int) -> None:
        pass

    def use_ring(self, is_wanted: bool) -> None:
        pass

    def threads(self) -> IoThreads:
        return IoThreads()

    def yield_to(self, file: int) -> None:
        """Do nothing: this edge runs in the event loop."""

    def watch_turns(self, is_on: bool) -> None:
        """Do nothing: this edge calls `on_turn` after each turn anyway."""

    def adopt_client(self, sock: socket, address: str, session: Session | None = None) -> None:
        conn = heappop(self._free) if self._free else self.clients
        self.clients += 1
        self.linger.trim()
        client = self._connections[conn] = Client(self, conn)
        self.touch()
        self.replica.open_client(conn)
        self.hooks.on_open(conn, address)
        self._connect(client, sock, session)

    def adopt_peer(self, sock: socket, peer: int, channel: int, session: Session | None = None) -> None:
        old = self._links.pop((peer, channel), None)
        self.touch()
        if old is not None:
            self.replica.close_peer(peer, channel)
            old.abort()
        link = self._links[peer, channel] = Peer(self, peer, channel)
        self.replica.open_peer(peer, channel)
        limit_unsent(sock, channel)
        self._connect(link, sock, session)

    def drop_peer(self, peer: int, channel: int) -> None:
        if (link := self._links.get((peer, channel))) is not None:
            self.forget_peer(link)
            link.abort()

    def profile(self) -> dict[str, Any]:
        """Return nothing: a clock read in Python would cost more than the work that it measures."""
        return {}

    async def release(self) -> list[int]:
        self.halted = True
        every = [*self._connections.values(), *self._links.values()]
        transports = [each.transport for each in every if each.transport and not each.transport.is_closing()]
        deadline = self.loop.time() + CLOSE_S
        while self.loop.time() < deadline and any(transport.get_write_buffer_size() for transport in transports):
            await asyncio.sleep(POLL_S)
        descriptors = []
        for transport in transports:
            if not transport.is_closing():
                with suppress(OSError):  # no descriptor is left
                    descriptors.append(os.dup(transport.get_extra_info("socket").fileno()))
                transport.abort()
        return descriptors

    async def stop(self) -> None:
        self.halted = True
        if self._timer is not None:
            self._timer.cancel()
        try:
            await self.meta_writer.stop()
            await self.disk.finish()
        finally:
            for connection in [*self._connections.values(), *self._links.values()]:
                connection.abort()
            self.linger.close()

    def fail(self, reason: str) -> None:
        """Stop after a failure that must never be retried."""
        if not self.halted:
            self.halted = True
            self.hooks.on_failed(EdgeFailed(reason))

    def _is_healthy(self) -> bool:
        # Whether the replica's memory is intact, and its log agrees with the master's.
        master, instance = self.replica.log_divergence()
        if (fault := self.replica.fault()) is not None:
            self.halted = True
            self.hooks.on_fault(fault)
        elif master:
            self.halted = True
            self.hooks.on_divergence(master, instance)
        return not self.halted

    def touch(self) -> None:
        """Update the clock before the replica is fed, and schedule a turn."""
        if not self._turning and not self.halted:
            self._turning = True
            self.replica.clock(boot_us(), wall_ms())
            self.loop.call_soon(self._turn)

    def forget_client(self, conn: int) -> None:
        """Handle the end of a client's connection."""
        del self._connections[conn]
        heappush(self._free, conn)
        self.clients -= 1
        self.touch()
        self.replica.close_client(conn)
        self.hooks.on_close(conn)

    def forget_peer(self, link: Peer) -> None:
        """Handle the end of a peer's connection, unless a newer one has replaced it."""
        if self._links.get((link.peer, link.channel)) is link:
            del self._links[link.peer, link.channel]
            self.touch()
            self.replica.close_peer(link.peer, link.channel)
            self.hooks.on_peer_lost(link.peer, link.channel, link.refused)

    def _connect(self, protocol: Connection, sock: socket, session: Session | None) -> None:
        protocol.session = session

        async def connect() -> None:
            try:
                await self.loop.connect_accepted_socket(lambda: protocol, sock)
            except OSError as error:
                sock.close()
                protocol.connection_lost(error)
            except BaseException:
                sock.close()
                raise

        protocol.task = self.loop.create_task(connect())

    @guarded
    def _turn(self) -> None:
        if self.halted:
            return
        self.watch.look()
        self._turning = False
        self._answer_calls()
        self.replica.turn(boot_us(), wall_ms())
        if not self._is_healthy():
            return
        if self.hooks.after_member_turn is not None:
            self.hooks.after_member_turn(wall_ms())
        for conn, what in self.replica.drain_complaints():
            self.hooks.on_complaint(conn, what)
        self.disk.start_write()
        for link in self._links.values():
            link.drain()
        if self.replica.has_notices():
            self.hooks.on_notices()
        self.hooks.on_turn(True)
        for conn in self.replica.drain_clients():
            if (client := self._connections.get(conn)) is not None:
                client.drain()
        self.disk.start_reads()
        self.meta_writer.poll()
        if self._answer_calls() or self.replica.has_notices():
            self.touch()
        self._arm()

    def _answer_calls(self) -> bool:
        # An answer resumes the parsing of its connection, so more calls may follow. Those are for the next turn.
        answered = False
        while calls := self.replica.drain_calls():
            answered = True
            for conn, arguments in calls:
                if (reply := self.hooks.handle_call(conn, arguments)) is not None:
                    self.replica.answer(conn, *reply)
        return answered

    def _arm(self) -> None:
        at = self.replica.wakeup()
        delay_us = at - boot_us()
        if delay_us <= 0:
            self.touch()
        elif self._timer is None or at < self._timer_us:
            if self._timer is not None:
                self._timer.cancel()
            self._timer = self.loop.call_later(delay_us / 1e6, self._on_timer)
            self._timer_us = at

    def _on_timer(self) -> None:
        self._timer = None
        self.touch()


class Connection(asyncio.Protocol, ABC):
    """The common part of clients and peers: a transport that may be full."""

    limit: int

    def __init__(self, edge: Edge) -> None:
        self.edge = edge
        self.task: asyncio.Task[None] | None = None
        self.transport: Any = None
        self.session: Session | None = None
        self.is_fresh = True  # the session may have data that came with the end of the handshake
        self.blocked = True

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport
        self.transport.set_write_buffer_limits(high=self.limit)
        self.resume_writing()
        if self.session is not None:
            self.edge.loop.call_soon(self.data_received, b"")

    @guarded
    def data_received(self, data: bytes) -> None:
        if self.session is None:
            self.take(data)
            return
        if not self._takes_input():
            return
        parts, part, self.is_fresh = [], None, False
        try:
            self.session.feed(data)
            while part := self.session.read():
                parts.append(part)
        except OSError:
            self.abort()
            return
        if parts:
            self.take(b"".join(parts))
        if part is not None and not self.eof_received():
            self.abort()

    def _takes_input(self) -> bool:
        return not self.transport.is_closing()

    @abstractmethod
    def take(self, data: bytes) -> None:
        """Feed received data to the replica."""

    def write(self, data: bytes) -> int:
        """Send data, and return its size on the wire."""
        try:
            data = data if self.session is None else self.session.encrypt(data)
        except OSError:
            self.transport.abort()
            return 0
        self.transport.write(data)
        return len(data)

    def pause_writing(self) -> None:
        self.blocked = True

    @guarded
    def resume_writing(self) -> None:
        self.blocked = False
        if not self.edge.halted:
            self.edge.touch()
            self.drain()

    @abstractmethod
    def drain(self) -> None:
        """Write the replica's output for this connection, unless the transport is full."""

    def abort(self) -> None:
        """Close at once."""
        if self.transport is not None:
            self.transport.abort()
        elif self.task is not None:
            self.task.cancel()


def _has_fin(file: int) -> bool:
    poll = select.poll()
    poll.register(file, select.POLLRDHUP)
    return bool(poll.poll(0))


class Client(Connection):
    """A connection of a client."""

    limit = CLIENT_BUFFER_BYTES

    def __init__(self, edge: Edge, conn: int) -> None:
        super().__init__(edge)
        self.conn = conn
        self.file = -1
        self.reading = True
        self.closing = False
        self._hung_up = self._lost = False
        self._has_ended = False  # it has been read up to the end
        self._is_answered = False  # the kernel has its last replies
        self._is_deaf = False  # it has closed its socket, and the transport is gone, but its requests still run
        self._written = self._unheard = 0
        self._patience_s = LINGER_S  # see `Linger.add`
        self._timer: asyncio.TimerHandle | None = None  # limits the time for its last replies

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.file = transport.get_extra_info("socket").fileno()
        super().connection_made(transport)

    def _takes_input(self) -> bool:
        return not self.closing and (self._is_deaf or super()._takes_input())

    def take(self, data: bytes) -> None:
        if not self.edge.halted and not self.closing and not self._lost:
            self.edge.touch()
            if _has_fin(self.file):  # the transport would report it only after these requests have begun
                self.hung_up()
            self.edge.replica.feed_client(self.conn, data)
            self._apply_backpressure()

    @guarded
    def eof_received(self) -> bool:
        if self.session is not None and self.is_fresh:
            self.data_received(b"")
        self._has_ended = True
        if not self.edge.halted and not self.closing and not self._lost:
            self.edge.touch()
            self.edge.replica.end_client(self.conn)
            self._apply_backpressure()
        self.hung_up()
        return True  # replies may follow

    def hung_up(self) -> None:
        """End the waits of a client that sends no more, and limit the time between two of its reads."""
        if not self._hung_up and not self._lost and not self.edge.halted:
            self._hung_up = True
            self.edge.touch()
            self.edge.replica.unblock_client(self.conn, UNBLOCK_HUNG_UP)
            self._keep_watch()

    def _keep_watch(self) -> None:
        self.edge.loop.call_later(GONE_S, self._end_watch, self._read_bytes())

    def _read_bytes(self) -> int:
        # Bytes in the system's buffer do not count as read: they may be megabytes.
        unsent = 0 if self._is_deaf else int(self.transport.get_write_buffer_size()) + unacknowledged_bytes(self.file)
        return self._written - unsent + self.edge.replica.omitted_bytes(self.conn)

    def _end_watch(self, before: int) -> None:
        if self._lost or self.edge.halted:
            return
        if before == self._read_bytes():
            if self.closing:  # it does not take even its last replies
                self.abort()
                return
            self.edge.touch()
            self.edge.replica.cut_client(self.conn)  # the core tells the client of writes that may still take effect
        self._keep_watch()

    @guarded
    def connection_lost(self, exc: Exception | None) -> None:
        # The transport closes its descriptor after this call.
        self.edge.watch.discard(self)
        is_reset = isinstance(exc, BrokenPipeError | ConnectionResetError)  # as by any close with unread replies
        if is_reset and self.transport is not None and not (self.closing or self.edge.halted):
            self._take_rest()
            return
        self._forget()
        if self._is_answered and not self._has_ended:
            with suppress(OSError):  # no descriptor is left
                self.edge.linger.add(os.dup(self.file), self._patience_s)

    def _take_rest(self) -> None:
        self._is_deaf, self.blocked = True, False
        with suppress(OSError):
            while not self._lost and (data := os.read(self.file, CLIENT_BUFFER_BYTES)):
                self.data_received(data)
        self.eof_received()
        self.drain()

    def _forget(self) -> None:
        was_lost, self._lost = self._lost, True
        if self._timer is not None:
            self._timer.cancel()
        if not was_lost and not self.edge.halted:
            self.edge.forget_client(self.conn)

    def abort(self) -> None:
        if self._is_deaf:
            self._forget()
        else:
            super().abort()

    def resume_writing(self) -> None:
        if self.closing:
            self._finish()
        else:
            super().resume_writing()

    def drain(self) -> None:
        if self.transport is None or self.closing or self._lost:
            return
        replica = self.edge.replica
        if self._is_deaf:
            size = len(replica.drain_client(self.conn))
            self._written, self._unheard = self._written + size, self._unheard + size
            if replica.is_closing(self.conn) or self._unheard > interface.UNHEARD_BYTES_MAX:
                self._forget()
            return
        if self.transport.is_closing():  # `connection_lost` follows
            return
        ends = replica.is_closing(self.conn)
        # Even a full transport takes the last output, whose time limit starts now. All other output is taken in parts,
        # since the replica counts only the bytes that it still has.
        while (ends or not self.blocked) and (data := replica.drain_client(self.conn, CLIENT_BUFFER_BYTES)):
            self._written += self.write(data)
        if ends:
            self._close()
        else:
            self._apply_backpressure()

    def _close(self) -> None:
        self.closing = True
        if self.edge.replica.ignores_replies(self.conn):
            self._patience_s = 0.0
        if self.session is not None and not self.transport.is_closing():
            self.transport.write(self.session.goodbye())
        if not self.transport.get_write_buffer_size():
            self._finish()
            return
        self.transport.set_write_buffer_limits(high=0)  # `resume_writing` follows when all is sent
        self._timer = self.edge.loop.call_later(LINGER_S, self.abort)
        self._read_on(not self._has_ended)  # a client may read only when it has sent all its requests

    def _finish(self) -> None:
        self._is_answered = True
        self.transport.close()

    def _apply_backpressure(self) -> None:
        # Read on, or pause until the replica wants more. It does not matter whether the client reads its replies.
        self._read_on(self.edge.replica.wants_client(self.conn))

    def _read_on(self, wants: bool) -> None:
        if wants != self.reading and not self._is_deaf and not self.transport.is_closing():
            self.reading = wants
            if wants:
                self.edge.watch.discard(self)
                self.transport.resume_reading()
            else:
                self.transport.pause_reading()
                self.edge.watch.add(self)


class Watch:
    """Detects the end of clients that are not read from, since their transports do not."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._poll = select.poll()
        self._clients: dict[int, Client] = {}  # by descriptor
        self._timer: asyncio.TimerHandle | None = None

    def add(self, client: Client) -> None:
        """Watch a client that is no longer read from."""
        self._clients[client.file] = client
        self._poll.register(client.file, select.POLLRDHUP)
        if self._timer is None:
            self._timer = self._loop.call_later(WATCH_S, self._poll_clients)

    def discard(self, client: Client) -> None:
        """Stop watching a client that is read from again, or gone."""
        if self._clients.pop(client.file, None) is not None:
            self._poll.unregister(client.file)

    def look(self) -> None:
        """Tell the clients whose connections have ended."""
        for file, events in self._poll.poll(0) if self._clients else ():
            client = self._clients[file]
            if events & (select.POLLERR | select.POLLHUP | select.POLLNVAL):  # the connection is gone
                self.discard(client)
            else:
                self._poll.modify(file, 0)
            if events & select.POLLNVAL:
                client.abort()
            else:
                client.hung_up()

    def _poll_clients(self) -> None:
        self.look()
        self._timer = self._loop.call_later(WATCH_S, self._poll_clients) if self._clients else None


class Peer(Connection):
    """One channel of another replica."""

    def __init__(self, edge: Edge, peer: int, channel: int) -> None:
        super().__init__(edge)
        assert channel < CHANNELS
        self.peer = peer
        self.channel = channel
        self.limit = PEER_BUFFER_BYTES[channel]
        self.refused = False

    def take(self, data: bytes) -> None:
        if self.edge.halted or self.edge._links.get((self.peer, self.channel)) is not self:
            return
        self.edge.touch()
        # Sample the clock after the bytes arrived: a grant must never seem older than its frame.
        self.edge.replica.clock(boot_us(), wall_ms())
        if not self.edge.replica.feed_peer(self.peer, self.channel, data):
            self.refused = True
            self.transport.abort()
        if parts := self.edge.replica.drain_parts():  # the log keeps only a few, and many may come before a turn
            self.edge.hooks.on_parts(parts)

    @guarded
    def connection_lost(self, exc: Exception | None) -> None:
        if not self.edge.halted:
            self.edge.forget_peer(self)

    def drain(self) -> None:
        if not self.blocked and (data := self.edge.replica.drain_peer(self.peer, self.channel)):
            self.write(data)


class Disk:
    """Writes in one thread; reads and prepares files in another. All errors except for NoSpace are fatal."""

    def __init__(self, edge: Edge, storage: Storage, fsync: FsyncPolicy) -> None:
        self.edge = edge
        self._storage = storage
        self._allocates = allocates_safely(storage.directory.path)
        self._use(fsync)
        self.new_policies = 0  # that are not in force yet
        self._writer, self._reader = Workers("log-writer"), Workers("log-reader")
        self._writing: asyncio.Future[Any] | None = None
        self._syncing: asyncio.TimerHandle | None = None
        self._position = 0  # of the last group
        self._end = 0  # of the last group that is written; only the writer's thread uses it
        self._unsynced_bytes = 0  # likewise
        self.synced = 0  # a finished sync covers the log up to this position
        self._prepared = 0
        self._preparing = False
        self._disk_full = False  # the next file can't be prepared for now
        self._retries: set[asyncio.TimerHandle] = set()

    def _use(self, fsync: FsyncPolicy) -> None:
        self._fsync = fsync
        self._storage.zeroes_ahead = fsync.kind == "always" and self._allocates

    def choose_fsync(self, fsync: FsyncPolicy) -> None:
        """Sync all that the old policy has left, and go on with this one."""
        def change() -> None:
            self._sync_now()
            self._use(fsync)

        def changed(_: None) -> None:
            self.new_policies -= not self.edge.halted  # a sync that has failed before proves this one worthless
            if self._syncing is not None:
                self._syncing.cancel()
                self._syncing = None

        self.new_policies += 1
        if not self.edge.halted:
            self._run(self._writer, change, changed)

    def start_write(self) -> None:
        """Hand the next group to the writer, unless it is busy."""
        if self._writing is None and (group := self.edge.replica.drain_disk()) is not None:
            self._submit(group)

    def _submit(self, group: DiskWrite) -> None:
        self._position = group.position
        self.prepare_ahead(group.position + len(group.data))
        self._writing = self._run(self._writer, partial(self._write, group), self._written, lambda: self._submit(group))

    def _write(self, group: DiskWrite) -> int:
        self._storage.write(group.position, group.data)
        self._end = group.position + len(group.data)
        self._unsynced_bytes += len(group.data)
        if group.must_sync or self._fsync.kind == "always" or self._unsynced_bytes >= UNSYNCED_BYTES:
            self._sync_now()
        return self._end

    def _sync_now(self) -> None:
        self._storage.sync()
        self.synced, self._unsynced_bytes = self._end, 0

    def _written(self, end: int) -> None:
        self._writing = None
        self.edge.touch()
        self.edge.replica.durable(end)
        if self.edge.halted:
            return
        if not self._preparing:
            self._report_space(None)
        if self._fsync.kind == "interval" and self._syncing is None:
            self._syncing = self.edge.loop.call_later(self._fsync.interval_ms / 1e3, self._sync)
        number, inside = divmod(end, self._storage.segment_bytes)
        if inside > self._storage.segment_bytes // 2 and self._prepared <= number:
            self._prepared = number + 1
            self._prepare(number + 1)

    def prepare_ahead(self, end: int) -> None:
        """Make the files for `Storage.ahead`, behind a log that ends there."""
        number = (end + self._storage.ahead) // self._storage.segment_bytes
        if self._storage.ahead and number > self._prepared:
            self._prepared = number
            self._prepare(number)

    def _prepare(self, number: int) -> None:
        self._preparing = True
        self._run(
            self._reader, lambda: self._storage.prepare(number), lambda _: self._on_prepared(),
            lambda: self._prepare(number),
        )

    def _on_prepared(self) -> None:
        self._preparing = False
        self._report_space(None)

    def _report_space(self, error: NoSpace | None) -> None:
        # Report the result of an attempt to prepare the next file.
        if self.edge.halted or (error is None and not self._disk_full):
            return
        self.edge.touch()
        self.edge.replica.limit_log(0 if error is None else self._storage.limit, self._storage.end)
        if self._disk_full != (error is not None):
            self._disk_full = error is not None
            self.edge.hooks.on_disk_full("" if error is None else error_text(error))

    def _sync(self) -> None:
        self._syncing = None
        self._run(self._writer, self._sync_now, lambda _: None)

    def start_reads(self) -> None:
        """Hand the reads that the replica wants to the reader, in order."""
        for position, size in self.edge.replica.drain_reads():
            then = partial(self._read_done, position, size)
            begins_at = self.edge.hooks.read_at(time.monotonic(), size, self._position)
            self._run(self._reader, partial(self._read, position, size, begins_at), then)

    def _read(self, position: int, size: int, begins_at: float) -> bytes | StorageError:
        time.sleep(max(0, begins_at - time.monotonic()))
        try:
            return self._storage.read(position, size)
        except StorageError as error:
            return error
        except OSError:
            return b""

    def _read_done(self, position: int, size: int, found: bytes | StorageError) -> None:
        if self.edge.halted:
            return
        self.edge.touch()
        if damaged := self.edge.replica.read_done(position, found if isinstance(found, bytes) else b""):
            found = log_damaged(damaged)
        if isinstance(found, StorageError) and not self.edge.hooks.heals(position, size):
            self.edge.fail(str(found))

    def _run(
        self, executor: Workers, work: Callable[[], Any], then: Callable[[Any], None],
        again: Callable[[], None] | None = None,
    ) -> asyncio.Future[Any]:
        # `again` is called some time after a lack of space.
        future = self.edge.loop.run_in_executor(executor, work)
        future.add_done_callback(lambda finished: self._finished(finished, then, again))
        return future

    @guarded
    def _finished(
        self, finished: asyncio.Future[Any], then: Callable[[Any], None], again: Callable[[], None] | None
    ) -> None:
        if finished.cancelled():
            return
        if (error := finished.exception()) is None:
            then(finished.result())
        elif isinstance(error, NoSpace) and again is not None:
            self._report_space(error)
            if not self.edge.halted:
                self._retries = {retry for retry in self._retries if retry.when() > self.edge.loop.time()}
                self._retries.add(self.edge.loop.call_later(RETRY_S, again))
        elif isinstance(error, StorageError):
            self.edge.fail(str(error))
        else:
            self.edge.fail(f"the log can't be written: {_reason(error)}")

    async def finish(self) -> None:
        """Finish all writes, and sync everything. Raises EdgeFailed."""
        for later in (*self._retries, self._syncing):
            if later is not None:
                later.cancel()
        loop = self.edge.loop
        try:
            with suppress(NoSpace):  # drop a group without disk space: no client or peer was notified of it
                if self._writing is not None:
                    await self._writing
                while (group := self.edge.replica.drain_disk()) is not None:
                    await loop.run_in_executor(self._writer, self._storage.write, group.position, group.data)
                    self.edge.replica.durable(group.position + len(group.data))
            await loop.run_in_executor(self._writer, self._storage.sync)
            await loop.run_in_executor(self._reader, int)  # waits for the end of its file operations
        except OSError as error:
            for pool in (self._writer, self._reader):  # the caller may close the files next
                await loop.run_in_executor(pool, int)
            raise EdgeFailed(f"the log can't be written: {_reason(error)}") from None
        finally:
            self._writer.shutdown()
            self._reader.shutdown()


def _reason(error: BaseException) -> str:
    return error_text(error) if isinstance(error, OSError) else repr(error)
