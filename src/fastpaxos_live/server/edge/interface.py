"""The interface of both edges, their hooks and clocks, and the choice between them."""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from socket import IPPROTO_TCP, socket
from typing import Any, NamedTuple, Protocol

from ...disk.files import PASSING
from ...host.exits import Fatal
from ...host.settings import LogWriter
from ...interfaces import MemoryFault, ReplicaDriver, SnapshotFrame
from ...service.system import IoThreads
from ...spec.limits import BULK_WAITING_BYTES
from ..linger import Linger
from ..tls.session import Session
from ..workers import Workers

# The module that drives each core. The plain edge can drive both, but that has no advantage.
EDGES = {"cython": "._edge", "python": ".plain"}
RETRY_S = 1.0  # before retrying what failed for lack of disk space
# A half-closed client must read something within each period of this length, so that a dead one is removed within a
# second. That also holds while it waits for a reply: only sending one would tell it from a dead client. Redis does not
# wait for half-closed clients at all. A reply that CLIENT REPLY discards counts as read.
GONE_S = 0.7
# A client that has closed its socket after its requests takes no reply. Those requests still run, until their replies
# have this size.
UNHEARD_BYTES_MAX = 1 << 20
TCP_NOTSENT_LOWAT = 25  # of linux/tcp.h; a Python that was built with old headers, as conda's, lacks the name

EdgeFailed = Fatal


def report(loop: asyncio.AbstractEventLoop, error: BaseException) -> None:
    """Report an unexpected exception in an edge or its replica, which ends the process."""
    loop.call_exception_handler({"message": "the edge failed", "exception": error, "fatal": True})


def _no_directory(level: int) -> None:
    raise ValueError("a replica with `level_stored` needs the hook `store_level`")


class Hooks(NamedTuple):
    """Functions that an edge calls, on the loop's thread unless noted."""

    # Answer a request in Python: (connection, arguments) -> (reply,), (reply, close after it), or None: later.
    handle_call: Callable[[int, list[bytes]], tuple[Any, ...] | None]
    on_open: Callable[[int, str], None]  # a client connected: (connection, "host:port")
    on_close: Callable[[int], None]  # the client is gone
    on_peer_lost: Callable[[int, int, bool], None]  # (replica, channel, whether it was closed for an invalid frame)
    on_failed: Callable[[EdgeFailed], None]  # at most once; the edge does nothing afterwards
    on_divergence: Callable[[int, int], None]  # instead of on_failed: see `interfaces.ReplicaDriver.log_divergence`
    on_fault: Callable[[MemoryFault], None]  # instead of on_failed: see `interfaces.ReplicaDriver.fault`
    on_disk_full: Callable[[str], None]  # why the log can't grow; "": it can again
    on_complaint: Callable[[int, int], None]  # a client is closed for its own fault: (connection, index in COMPLAINTS)
    on_parts: Callable[[list[SnapshotFrame]], None]  # see `interfaces.ReplicaDriver.drain_parts`
    store_lease_duration: Callable[[int], None]  # make it durable; runs in a thread, one call at a time
    read_at: Callable[[float, int, int], float]  # see `CatchUpThrottle`; the times are those of `time.monotonic`
    store_level: Callable[[int], None] = _no_directory  # like `store_lease_duration`
    on_notices: Callable[[], None] = lambda: None  # see `interfaces.ReplicaDriver.drain_notices`
    context: Any = None  # the `Service` of `handle_call`: the compiled edge answers the usual calls itself
    # Called after each turn that `watch_turns` has asked for, and after each that may have changed the replica's place
    # in its cell; the argument says whether this one may have. Returns whether the event loop has got work.
    on_turn: Callable[[bool], bool] = lambda has_changed: False
    # A part of the log can't be read as it was written: (position, size). Returns False if that must end the replica.
    heals: Callable[[int, int], bool] = lambda position, size: False
    # Only for an embedded log, whose `replica` has the attribute `member`. Gets the wall time after each turn that
    # follows `touch`, or has brought values, messages or another master. Returns whether it wants the next turn, too.
    after_member_turn: Callable[[int], bool] | None = None


class Edge(LogWriter, Protocol):
    """Connects a replica to sockets, disk and clock."""

    clients: int  # open connections
    linger: Linger  # has the sockets of former clients

    def start(self) -> None:
        """Take the first turn. The replica must have been started."""

    def keep_free(self, size: int) -> None:
        """Count the disk as full if the next log file would leave less than `size` bytes free."""

    def sync_marks(self, is_on: bool) -> None:
        """Begin or cease to sync the log's mark before a group is reported. The host must have been started."""

    def use_threads(self, count: int) -> None:
        """Let that many threads make the calls on clients' sockets, with the loop's. The plain edge has no others."""

    def use_ring(self, is_wanted: bool) -> None:
        """Make many of the loop's own calls at once, if the kernel allows. The plain edge does not."""

    def threads(self) -> IoThreads:
        """Return how those calls are made, and what the other threads and the ring have done."""

    def yield_to(self, file: int) -> None:
        """Return to the event loop at once whenever this descriptor becomes readable, until it is closed."""

    def adopt_client(self, sock: socket, address: str, session: Session | None = None) -> None:
        """Serve this connection; the edge owns the socket, and its TLS session, from now on."""

    def adopt_peer(self, sock: socket, peer: int, channel: int, session: Session | None = None) -> None:
        """Serve a peer after the handshake; close an older connection of the same channel without notice."""

    def drop_peer(self, peer: int, channel: int) -> None:
        """Close a peer's connection, if there is one, and report it as lost."""

    def touch(self) -> None:
        """Take a turn soon: the replica was given something to send."""

    def watch_turns(self, is_on: bool) -> None:
        """Begin or cease to call the hook `on_turn` after each turn."""

    def profile(self) -> dict[str, Any]:
        """Return the counters since the start, as GET /profile shows them; empty if the edge has none."""

    async def release(self) -> list[int]:
        """Stop feeding, and give the descriptors of all connections to the caller, for a gentle close before `stop`."""

    async def stop(self) -> None:
        """Stop feeding, finish and sync the disk writes, close everything. Raises EdgeFailed."""


class MetaWriter:
    """Makes a lease duration or a level durable when a replica asks for it, without blocking the loop."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, replica: ReplicaDriver, hooks: Hooks, fed: Callable[[], None],
        failed: Callable[[str], None],
    ) -> None:
        """Call `fed` before the result is fed to the replica, and `failed` if the disk write fails."""
        self._loop = loop
        self._replica = replica
        self._hooks = hooks
        self._fed = fed
        self._failed = failed
        self._thread = Workers("meta-writer")
        self._writing: asyncio.Task[None] | None = None

    def poll(self) -> None:
        """Check after a turn whether the replica asks for anything."""
        replica, hooks = self._replica, self._hooks
        if self._writing is not None:
            return
        if level := replica.level_wanted():
            self._writing = self._loop.create_task(self._write("level", level, hooks.store_level, replica.level_stored))
        elif duration_us := replica.lease_duration_wanted():
            self._writing = self._loop.create_task(self._write(
                "lease duration", duration_us, hooks.store_lease_duration, replica.lease_duration_stored))

    async def _write(self, what: str, value: int, store: Callable[[int], None], stored: Callable[[int], None]) -> None:
        try:
            await self._loop.run_in_executor(self._thread, store, value)
        except Exception as error:
            # The replica does without it meanwhile. A shortage may be temporary.
            if isinstance(error, OSError) and error.errno in PASSING:
                self._writing = self._loop.create_task(self._retry())
                return
            self._failed(f"the {what} can't be written: {getattr(error, 'strerror', None) or error!r}")
            return
        self._writing = None
        self._fed()
        stored(value)

    async def _retry(self) -> None:
        await asyncio.sleep(RETRY_S)
        self._writing = None
        self._fed()

    async def stop(self) -> None:
        """Wait for the current write."""
        while self._writing is not None and not self._writing.done():
            await self._writing
        self._thread.shutdown()


def vacancies(hooks: Hooks, clients: int) -> int:
    """Return how many more clients a replica takes that has so many."""
    return 0 if hooks.context is None else int(hooks.context.settings.number("maxclients")) - clients


def limit_unsent(sock: socket, channel: int) -> None:
    """Keep the kernel from queueing megabytes of bulk on channel 1, which short replies could not overtake.

    The limit is for bytes that were not sent yet, so it does not slow a long link.
    """
    if channel:
        with suppress(OSError):  # then they only wait longer
            sock.setsockopt(IPPROTO_TCP, TCP_NOTSENT_LOWAT, BULK_WAITING_BYTES)


def load_edge(core: str) -> Callable[..., Edge]:
    """Return the class of the edge for the core with this name ("cython" or "python")."""
    edge: Callable[..., Edge] = import_module(EDGES[core], __package__).Edge
    return edge


def boot_us() -> int:
    """Return CLOCK_BOOTTIME, which never jumps, and advances while the machine sleeps."""
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1000


def wall_ms() -> int:
    """Return wall-clock time, which may jump."""
    return time.time_ns() // 1_000_000
