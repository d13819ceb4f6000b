"""The process of one replica: it opens the data directory, serves on the sockets, and shuts down cleanly."""

import asyncio
import logging
import os
import secrets
import signal
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from threading import Lock
from typing import Any

import structlog
import uvloop
from msgspec import structs

from .._api import Replica
from .._select import load_core
from ..disk.datadir import DataDir, Identity, NoRoomToStart, open_data_dir
from ..disk.files import LACKS, PASSES, LostState
from ..disk.retention import Retention
from ..disk.snapshots import load_snapshot
from ..disk.startup import REFUSALS, start_up
from ..disk.storage import Storage
from ..peers.handshake import COUNTER_SHIFT, Greeter
from ..spec.limits import REPLAY_WORK_MAX
from ..text import escape
from .access.secret import cell_secret
from .admin.http import Admin
from .again import AGAIN
from .commands.dispatch import Commands
from .config import CellConfig, ReplicaConfig, cell_terms, replica_config
from .edge.interface import EdgeFailed, Hooks, boot_us, load_edge, wall_ms
from .faults import Faults
from .files import OsDirectory, kernel_boot_id
from .full_memory import FullMemory
from .headroom import Headroom
from .histories import TwoHistories
from .links import Links
from .logging import DisconnectLog, RowLog, drain_stderr, queue_stderr
from .memory import give_back, settle
from .noting import Noting, notes_of
from .read_pace import ReadPace
from .rebuild import Rebuild, tell_if_lost
from .signals import survive_signals
from .slow_disk import SlowDisk
from .snapshot_files import SnapshotFiles
from .snapshots import Snapshots
from .sockets import Listener, address_text, raise_file_limit
from .transfers import Transfers
from .turns import Turns

log = structlog.get_logger()

STOP_S = 10.0  # how long the last write and sync may take
PROGRESS_S = 2.0  # a longer replay logs its progress at this interval
CLIENTS_FULL = b"-ERR max number of clients reached\r\n"


class ServeError(Exception):
    """The replica can't start; the text is one line."""


class Disowned(EdgeFailed):
    """The disk has lost something, so the process ends. The next one begins anew."""

    exit_code = AGAIN


class Stopped(Exception):
    """A signal asked the replica to stop before it began to serve."""


class StopRequest:
    """Handler of SIGINT and SIGTERM. It works as soon as it exists, so also while the log is replayed."""

    def __init__(self) -> None:
        self._asked = False
        self._then: Callable[[], object] | None = None
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, self._on_signal)

    def _on_signal(self, number: int, frame: object) -> None:
        first, self._asked = not self._asked, True
        if first and self._then is not None:
            self._then()

    def check(self) -> None:
        """Raise Stopped if a signal has arrived."""
        if self._asked:
            raise Stopped

    def on_request(self, then: Callable[[], object]) -> None:
        """Call `then` once, from the signal handler; at once if a signal has already arrived."""
        self._then = then
        if self._asked:
            then()


def run(config: CellConfig, name: str, *, new: bool, core: str, log_level: str = "info") -> int:
    """Serve until SIGINT or SIGTERM, and end the process. If it never served, return the exit code.

    `new` formats the data directory first.
    """
    survive_signals()
    queue_stderr(name)
    configure_logging(log_level)
    give_back()
    structlog.contextvars.bind_contextvars(replica=name)
    stop = StopRequest()
    try:
        uvloop.run(serve(config, name, stop, new=new, core=core))
    except Stopped:
        log.info("stopped before it served")
    except (ServeError, *REFUSALS) as error:
        advice = "; `fastpaxos-live recover` shows how much is left" if isinstance(error, LostState) else ""
        print(f"fastpaxos-live: {escape(str(error))}{advice}", file=sys.stderr)
        return AGAIN if isinstance(error, NoRoomToStart) else 1
    return 0


def configure_logging(level: str = "info") -> None:
    """Log events of at least this level to stderr, one line each."""
    logging.raiseExceptions = False
    logging.basicConfig(stream=sys.stderr, level=level.upper(), format="%(message)s")
    structlog.configure(
        processors=[
            structlog.contextvars.merge_contextvars,
            structlog.stdlib.add_log_level,
            structlog.processors.TimeStamper(fmt="iso"),
            structlog.processors.format_exc_info,
            structlog.processors.KeyValueRenderer(
                key_order=["timestamp", "level", "replica", "event"], drop_missing=True
            ),
        ],
        logger_factory=structlog.stdlib.LoggerFactory(),
        cache_logger_on_first_use=True,
    )


async def serve(
    config: CellConfig, name: str, stop: StopRequest, *, new: bool, core: str
) -> None:
    """Run one replica until it is asked to stop or must not go on, and end the process.

    Raises Stopped, and ServeError, ConfigError or one of REFUSALS when it can't start.
    """
    me = config.replica(name)
    secret = cell_secret(config, new=new)
    identity = Identity(config.id, config.name, me.id, me.name)
    data_dir = open_data_dir(
        OsDirectory(me.data), identity, new=new, replicas=len(config.replicas), fsync=str(config.fsync),
        disk_id=secrets.randbits(64), segment_bytes=config.limits.segment_bytes, saving=Lock(),
    )
    code = 0
    try:
        await _serve(config, me, secret, data_dir, stop, core)
    except EdgeFailed as error:
        code = error.exit_code
        if error.expected:
            log.info(str(error))
        else:
            log.critical(f"FATAL {error}")
    except BaseException:
        data_dir.close()
        raise
    drain_stderr()
    # At once: a normal exit would wait for a thread that hangs on a broken disk, as in the sync of a snapshot.
    os._exit(code)


async def _serve(
    config: CellConfig, me: ReplicaConfig, secret: bytes | None, data_dir: DataDir, stop: StopRequest, core: str
) -> None:
    boot_id = kernel_boot_id()
    replica_class = load_core(core).Replica

    def make_replica(incarnation: int) -> Replica:
        settings = replica_config(config, me.name, secrets.randbits(64), incarnation, secret)
        settings["silence_us"] = data_dir.meta.lease_us
        settings["disk_id"] = data_dir.meta.disk_id
        settings["segment_bytes"] = data_dir.meta.segment_bytes
        settings["replay_work_max"] = REPLAY_WORK_MAX
        replica: Replica = replica_class(settings)
        return replica

    began = time.monotonic()
    try:
        storage, replica, found, snapshot, unused = start_up(
            data_dir, boot_id, make_replica, Lock(), replay_progress(stop), load_snapshot)
    except OSError as error:
        kind = NoRoomToStart if error.errno in LACKS | PASSES else ServeError
        raise kind(f"the log can't be opened: {error}") from None
    tell_if_lost(data_dir)
    for reason in unused:
        log.warning("a snapshot can't be used", reason=reason)
    if found.tail != "clean":
        log.warning("the end of the log was cut", tail=found.tail, position=found.position)
    log.info("log replayed", position=found.position, snapshot=snapshot, seconds=round(time.monotonic() - began, 3))
    highest = replica.highest()
    process = Process(config, me, secret, data_dir, storage, replica, found.position, core)
    process.open_admin()
    settle()
    with _marking(data_dir):
        data_dir.begin(str(config.fsync), boot_id, config.lease.replica_ms * 1000, highest)
    await process.run(stop)
    with _marking(data_dir):
        async with _limited():
            await process.loop.run_in_executor(None, data_dir.end)
    log.info("stopped")


@contextmanager
def _marking(data_dir: DataDir) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise EdgeFailed(f"data directory {data_dir.directory.path}: {error}") from None


@asynccontextmanager
async def _limited() -> AsyncIterator[None]:
    try:
        async with asyncio.timeout(STOP_S):
            yield
    except TimeoutError:
        raise EdgeFailed(f"the disk did not finish within {STOP_S:.0f} s") from None


def replay_progress(stop: StopRequest) -> Callable[[int, int], None]:
    """Return the callback for a replay: it raises Stopped after a signal, and logs the progress now and then."""
    told = time.monotonic()

    def progress(position: int, end: int) -> None:
        nonlocal told
        stop.check()
        if time.monotonic() - told >= PROGRESS_S:
            told = time.monotonic()
            log.info("replaying the log", position=position, end=end)

    return progress


class Process:
    """Everything that runs while a replica serves."""

    def __init__(
        self, config: CellConfig, me: ReplicaConfig, secret: bytes | None, data_dir: DataDir, storage: Storage,
        replica: Replica, position: int, core: str,
    ) -> None:
        """Bind the addresses for clients and peers. Raises ServeError."""
        self.loop = asyncio.get_running_loop()
        self.me = me
        self.replica = replica
        self.storage = storage
        self.ended: asyncio.Future[None] = self.loop.create_future()
        self.failed: EdgeFailed | None = None  # the first failure, also one during the shutdown
        self.clients_max = raise_file_limit(config.limits.clients_max)
        config = replace(config, limits=structs.replace(config.limits, clients_max=self.clients_max))
        self.commands = Commands(replica, config, me.name, lambda: self.edge.touch(), self.loop.call_later)
        self.admin = Admin(replica, config, me.name, lambda: self.edge.profile(), data_dir.directory)
        self.rows = RowLog(self.loop, replica)
        self.slow_disk = SlowDisk(self.loop, replica, config.lease.replica_ms)
        self.full_memory = FullMemory(self.loop, replica)
        self.data_dir = data_dir
        self.rebuild = Rebuild(self.loop, replica, data_dir)
        self.faults = Faults(self.loop, replica, data_dir, self._fail)
        self.commands.context.counters.memory_faults = self.faults.known
        others = [member.id for member in config.replicas if member.id != me.id]
        self.transfers = Transfers(self.loop, replica, data_dir, others, lambda: self.edge.touch(), self._fail)
        retention = Retention(config.limits.past_s * 1000, config.limits.past_log_bytes)
        files = SnapshotFiles(self.loop, replica, data_dir, storage, self.transfers.pinned, retention)
        self.turns = Turns(self.loop, replica, others, lambda: self.edge.touch())
        headroom = Headroom(replica, storage, files.written, lambda size: self.edge.keep_free(size))
        self.snapshots = Snapshots(
            self.loop, replica, data_dir, files, config.limits.snapshot_log_bytes, self.turns,
            self.commands.context.saving, headroom, config.limits.snapshot_s)
        notes = notes_of(data_dir, replica)
        self.noting = Noting(self.loop, data_dir, notes)
        greeter = Greeter(cell_terms(config, secret), me.id, data_dir.meta.incarnation, notes)
        self.complaints = DisconnectLog(self._address)
        counter = (data_dir.meta.boots + 1) << COUNTER_SHIFT
        peers: list[tuple[str, int]] = [member.peer for member in config.replicas]
        try:
            self.listener = Listener(self.loop, me.client, self._on_client)
            self.links = Links(
                self.loop, greeter, me.id, peers, counter, replica.meet_peer, self._on_peer, self._forgotten)
        except OSError as error:
            raise ServeError(error.strerror or str(error)) from None
        hooks = Hooks(
            self.commands.handle, self.commands.on_open, self.commands.on_close, self.links.lost, self._fail,
            lambda master, instance: self._fail(TwoHistories(config, me, master, instance)), self.faults.found,
            self._on_room, self.complaints.tell, self._on_parts, data_dir.keep_span,
            ReadPace(config.lease.beat_ms / 1000).begins_at,
        )
        self.edge = load_edge(core)(
            self.loop, replica, len(peers), me.id, storage, position, config.fsync, hooks
        )

    def open_admin(self) -> None:
        """Bind the admin address. Raises ServeError."""
        try:
            self.admin.start()
        except EdgeFailed as error:
            raise ServeError(str(error)) from None

    async def run(self, stop: StopRequest) -> None:
        """Serve until a stop is requested, then shut down cleanly. Raises EdgeFailed."""
        self.loop.set_exception_handler(self._on_exception)
        stop.on_request(lambda: self.loop.call_soon_threadsafe(self._end))
        self.rows.start()
        self.slow_disk.start()
        self.full_memory.start()
        self.rebuild.start()
        self.faults.start()
        self.noting.start()
        self.snapshots.start()
        self.transfers.start()
        self.replica.start(boot_us(), wall_ms())
        self.edge.start()
        self.links.start()
        self.listener.start()
        log.info("serving", client=str(self.me.client), peer=str(self.me.peer), pid=os.getpid())
        await self.ended
        log.info("stopping")
        self.listener.close()
        await self.links.close()
        await self.admin.stop()
        async with _limited():
            await self.edge.stop()
            await self.rebuild.stop()
            await self.noting.stop()
        await self.snapshots.stop()
        await self.transfers.stop()
        self.faults.stop()
        self.rows.stop()
        self.slow_disk.stop()
        self.full_memory.stop()
        if self.failed is not None:
            raise self.failed  # during the shutdown
        self.storage.close()

    def _on_parts(self, parts: list[tuple[int, int, int, int, int, bytes]]) -> None:
        self.transfers.hear(parts)
        self.turns.hear(parts)

    def _on_client(self, sock: Any, address: tuple) -> None:
        if self.edge.clients < self.clients_max:
            self.edge.adopt_client(sock, address_text(address))
            return
        self.commands.context.counters.rejected += 1
        try:
            sock.send(CLIENTS_FULL)
        except OSError:
            pass  # the client is gone already
        sock.close()

    def _on_peer(self, sock: Any, peer: int, channel: int) -> None:
        self.edge.adopt_peer(sock, peer, channel)

    def _forgotten(self, lost: str) -> None:
        with _marking(self.data_dir):
            self.data_dir.disown()
        self._fail(Disowned(lost))

    def _address(self, conn: int) -> str:
        client = self.commands.context.clients.get(conn)
        return client.address if client is not None else "at another replica"

    def _on_room(self, reason: str) -> None:
        self.transfers.limit(bool(reason))
        if reason:
            log.error("no new log file can be made, writes will be refused", reason=reason)
            self.snapshots.make_room()
        else:
            log.info("there is room for the log again")

    def _end(self) -> None:
        if not self.ended.done():
            self.ended.set_result(None)

    def _fail(self, error: EdgeFailed) -> None:
        self.failed = self.failed or error
        if not self.ended.done():
            self.ended.set_exception(error)

    def _on_exception(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        # An unexpected exception in a callback. The edge marks its own exceptions as fatal: they end the process, since
        # the replica's state can't be trusted any more. All others are only logged.
        error = context.get("exception")
        if isinstance(error, OSError) and ("transport" in context or "protocol" in context):
            return  # a broken connection is nothing unexpected
        log.error(context["message"], exc_info=error)
        if context.get("fatal"):
            self._fail(EdgeFailed(f"unexpected error: {error!r}"))
