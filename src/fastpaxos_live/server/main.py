"""The server of one replica: it connects a `Host` to signals, sockets and an edge."""

import asyncio
import os
import secrets
import signal
import socket
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from dataclasses import replace
from functools import partial
from typing import Any

import structlog
import uvloop
from msgspec import structs

from ..codec.reply import ERR_CLIENTS_FULL
from ..config.cell import CellConfig, ReplicaConfig, cell_terms, replica_config
from ..config.environment import TRUSTS_CLOCK, misspelled_variables
from ..config.logged import MAXMEMORY, evicts
from ..config.memory import memory_bytes
from ..config.password import with_password
from ..config.secret import cell_secret
from ..cores import load_core
from ..disk.compaction import Retention
from ..disk.datadir import Identity, LevelTooHigh, NoSpaceToStart
from ..disk.files import EXHAUSTED, TRANSIENT, LostState
from ..disk.log_mark import has_room
from ..disk.names import snapshot_name, snapshots
from ..disk.segments import relief_bytes
from ..disk.snapshots import load_snapshot
from ..disk.startup import REFUSALS, Started
from ..host.drain import Drain
from ..host.exits import AGAIN, STAY_DOWN, Fatal, LevelUnsupported, LogDiverged, Moved, NoSpaceToBegin, Removed
from ..host.host import Host
from ..host.limits import HostLimits
from ..interfaces import Config, Replica
from ..peers.handshake import handshake_key
from ..peers.seats import Membership, Seat
from ..peers.tokens import TOKEN_BYTES
from ..service.commands.introspection import fill_caches
from ..service.service import Service
from ..spec.limits import REPLAY_WORK_MAX, REPLICAS_MAX, REQUEST_SLACK, VALUE_BYTES_DEFAULT
from ..text import escape
from .admin.http import Admin
from .admin.starting import answering_probes
from .cells import Lines
from .changes import Changes
from .disk_use import DiskGauge
from .edge.interface import Hooks, load_edge
from .files import OsDirectory, warn_of_copy_on_write
from .footprint import Footprint
from .json_lines import stderr_as_json
from .linger import REFUSAL_S, close_gently
from .listening import when_routed
from .logging import DisconnectLog, RowLog, configure_logging, drain_stderr, queue_stderr
from .loopback import Loopback
from .members import Listening, at_start, log_differences, prepare_start
from .memory import choose_pages, give_back, request_bytes, restore_pages, settle
from .monitors import FullMemory, SlowDisk
from .peers import losses
from .peers.blockages import Blockages
from .peers.links import Links
from .peers.roll_call import call_roll, level_to_raise
from .peers.silence import Prober
from .peers.watcher import Watcher, reap_earlier
from .processors import ThreadUse
from .rdb.converter import Converter
from .restart import STOPS, Restart
from .runtime import AsyncioRuntime
from .scripts import interpreter_options
from .shortage import shortage_of, try_files
from .signals import Stopped, StopRequest, on_hangup, survive_signals
from .site import site_of
from .sockets import KEEPALIVE_S, Binding, Listener, address_text, keep_alive
from .system import OsSystem
from .systemd import Notifier
from .tls.certificates import DAY_S, Certificates, certificates_of
from .tls.clients import ClientHandshakes
from .tls.session import Session
from .unix_socket import UnixSocket
from .wall_clock import is_unsynchronised

log = structlog.get_logger()

PROGRESS_S = 2.0  # a longer replay logs its progress at this interval
TICK_S = 0.05  # between two polls for changes in the cell, while there are any
_IDLE_TICK_S = 0.5  # while the edge reports none, and no signal arrives
_FILES_POLL_S = 1.0  # between two looks at the certificates
NAMES: list[object] = list(range(1, REPLICAS_MAX + 1))  # for the log, by id - 1
_LOST_ADVICE = (
    "; if the cell has other replicas, list them in the file, and this one rebuilds; "
    "if not, `fastpaxos-live recover` shows how much is left")


class ServeError(Exception):
    """The replica can't start; the text is one line."""


def run(
    config: CellConfig, name: str, *, new: bool, core: str, log_level: str = "info", log_format: str = "text",
    restart: Restart | None = None, known: Membership | None = None,
    founders: Callable[[], tuple[str, ...]] | None = None,
) -> int:
    """Serve until SIGINT or SIGTERM, and end the process. If it never served, return the exit code.

    `new` formats the data directory first. Where the next start helps, `restart` makes it; without one the exit code
    is AGAIN. A replica that has joined got `known` from the cell. One that starts as a founder
    (`host/founding.py`) has `founders`, which reads its configuration again.
    """
    blocked = signal.pthread_sigmask(signal.SIG_BLOCK, STOPS)  # before the first thread: see StopRequest
    stop = StopRequest()
    survive_signals()
    if log_format == "json":
        stderr_as_json()
    try:
        try_files()
        queue_stderr(name)
        configure_logging(log_level, log_format, NAMES)
        give_back()
        structlog.contextvars.bind_contextvars(replica=name)
        for text in misspelled_variables():
            log.warning(text)
        # libuv opens an io_uring for each loop, and from 1.50 on nothing turns that off.
        run_loop = uvloop.run if config.limits.io_uring else asyncio.run
        run_loop(serve(
            config, name, stop, new=new, core=core, restart=restart, known=known, founders=founders))
    except Stopped:
        log.info("stopped before it served")
    except (ServeError, LevelUnsupported, *REFUSALS) as error:
        if isinstance(error, NoSpaceToStart) and restart is not None:
            return go_on(restart, stop, error)
        advice = _LOST_ADVICE if isinstance(error, LostState) else ""
        print(f"fastpaxos-live: {escape(str(error))}{advice}", file=sys.stderr)
        is_final = isinstance(error, LevelTooHigh | LevelUnsupported)
        return AGAIN if isinstance(error, NoSpaceToStart) else STAY_DOWN if is_final else 1
    except (OSError, MemoryError, RuntimeError) as error:
        if not (shortage := shortage_of(error)):
            raise
        print(f"fastpaxos-live: {shortage}", file=sys.stderr)
        return 1
    finally:
        if restart is None:
            signal.pthread_sigmask(signal.SIG_SETMASK, blocked)
    return 0


def go_on(restart: Restart, stop: StopRequest, reason: Exception) -> int:
    """Begin the next run in this process. Return the exit code if a signal has asked for the end, or that fails."""
    tell = log.info if isinstance(reason, Fatal) and reason.expected else log.error
    if stop.poll():
        tell("stopped", reason=str(reason))
        return 0
    tell("restarting", reason=str(reason), pause_s=restart.next_pause_s())
    Notifier().status(f"restarting: {reason}")
    drain_stderr()
    restore_pages()
    try:
        restart.execute()
    except OSError as error:
        log.critical(f"FATAL {sys.executable} can't be executed: {error.strerror}")
    return AGAIN


async def serve(
    config: CellConfig, name: str, stop: StopRequest, *, new: bool, core: str, restart: Restart | None = None,
    known: Membership | None = None, founders: Callable[[], tuple[str, ...]] | None = None,
) -> None:
    """Run one replica until it is asked to stop or must not go on; then end the process, or restart it.

    Raises Stopped, and ServeError, ConfigError or one of REFUSALS when it can't start.
    """
    config = with_password(config)
    config.replica(name)  # a wrong name must not make a secret
    secret = cell_secret(config, new=new)
    known = prepare_start(config, name, handshake_key(config.id, secret), core) or known
    cell = at_start(config, name, known)
    me, limits, lease = cell.replica(name), config.limits, config.lease
    if (certificates := certificates_of(cell, name)) is not None:
        _keep_fresh(certificates)
    _name_in_log(cell)
    try:  # first, or another machine's --name would claim this one's data directory
        listening = when_routed(partial(Listening, cell, me, config.replica(name), stop.check), stop.check)
    except OSError as error:
        raise ServeError(error.strerror or str(error)) from None
    if level := level_to_raise(cell, name):
        await _call_roll(cell, name, level, secret, listening, stop, certificates)
    stop.check()
    runtime = AsyncioRuntime(str(me.data))
    runtime.start_threads()
    host_limits = HostLimits(
        limits.snapshot_log_bytes, limits.snapshot_s, Retention(limits.retention_s * 1000, limits.retention_log_bytes),
        undo_s=limits.undo_s, undo_bytes=limits.undo_bytes, wait_master_s=limits.outage_ms / 1000,
        move_value_bytes=limits.value_bytes_max if limits.value_bytes_max > VALUE_BYTES_DEFAULT else 0,
        step_down_s=(2 * max(lease.election_timeout_ms, lease.replica_ms) - lease.replica_ms) / 1000)
    host = Host(
        runtime, host_limits, OsDirectory(me.data), Identity(config.id, config.name, me.id, me.name), new=new,
        replicas=len(config.replicas), fsync=str(config.fsync), segment_bytes=limits.segment_bytes,
        seats=[replica.seat() for replica in config.replicas], known=known, begins_with_all=config.bootstrap == "all",
        witnesses=[replica.name for replica in config.replicas if replica.witness])
    if new and config.bootstrap != "all" and not host.data_dir.is_new:
        log.warning('--new is safe on every start only with [cell] bootstrap = "all"')
    if restart is not None:
        restart.has_opened = True
        if restart.count:
            reap_earlier()
    code = 0
    try:
        process = Process(config, me, secret, runtime, host, stop, core, listening, certificates)
        if founders is not None:
            host.run_as_founder(founders)
        if not os.environ.get(TRUSTS_CLOCK):
            host.health.timekeeper.await_clock(is_unsynchronised)
        await process.run(stop)
        log.info("stopped")
    except Fatal as error:
        code = error.exit_code
        if code == AGAIN and restart is not None:
            code = go_on(restart, stop, error)
        elif isinstance(error, Removed):
            log.error(str(error))
        elif error.expected:
            log.info(str(error))
        else:
            log.critical(f"FATAL {error}")
    except BaseException:
        runtime.close()
        host.data_dir.close()
        raise
    drain_stderr()
    # At once: a normal exit would wait for a thread that hangs on a broken disk, as in the sync of a snapshot.
    os._exit(code)


async def _call_roll(
    cell: CellConfig, name: str, level: int, secret: bytes | None, listening: Listening, stop: StopRequest,
    certificates: Certificates | None,
) -> None:
    # Raises LevelUnsupported and ServeError.
    notifier = Notifier()
    notifier.ready()  # or `systemctl start` would block a script that starts one machine after the other

    def on_wait(reason: str) -> bool:
        notifier.status(reason)
        notifier.alive()
        return not stop.poll()

    reason = "waiting for a majority to run this release"
    with answering_probes(listening.bindings["admin"]._replace(role=""), reason, certificates):
        try:
            peer = listening.bindings["peer"]._replace(role="")
            await call_roll(cell, name, level, secret, peer, on_wait, certificates)
        except OSError as error:
            raise ServeError(error.strerror or str(error)) from None


def _keep_fresh(certificates: Certificates) -> None:
    # Reloads after a change or SIGHUP, in one thread so that the last reading wins, and repeats the warnings daily.
    loop, thread, variables = asyncio.get_running_loop(), ThreadPoolExecutor(1, "tls-files"), copy_context()

    def warn() -> None:
        certificates.warn()
        loop.call_later(DAY_S, warn)

    def poll() -> None:
        done = loop.run_in_executor(thread, variables.run, certificates.poll)
        done.add_done_callback(lambda _: loop.call_later(_FILES_POLL_S, poll))

    on_hangup(loop, lambda: thread.submit(variables.run, certificates.reload))
    loop.call_later(_FILES_POLL_S, poll)
    warn()


def _name_in_log(cell: CellConfig) -> None:
    for replica in cell.replicas:
        NAMES[replica.id - 1] = replica.name


def replay_progress(stop: StopRequest, on_step: Callable[[], None] = lambda: None) -> Callable[[int, int], None]:
    """Return the callback for a replay: it raises Stopped after a signal, and logs the progress now and then."""
    logged_at = time.monotonic()

    def progress(position: int, end: int) -> None:
        nonlocal logged_at
        stop.check()
        on_step()
        if time.monotonic() - logged_at >= PROGRESS_S:
            logged_at = time.monotonic()
            log.info("replaying the log", position=position, end=end)

    return progress


class Process:
    """Everything that runs while a replica serves."""

    def __init__(
        self, config: CellConfig, me: ReplicaConfig, secret: bytes | None, runtime: AsyncioRuntime, host: Host,
        stop: StopRequest, core: str, listening: Listening, certificates: Certificates | None = None,
    ) -> None:
        """Recover the replica, and bind the addresses for clients and peers. Raises as `serve` does."""
        self.loop = asyncio.get_running_loop()
        self.me = me
        self._listening = listening
        self._certificates = certificates
        self._handshakes = self._handshakes_with(certificates) if certificates else None
        self.runtime = runtime
        self.host = host
        self.lease_us = config.lease.replica_ms * 1000
        self.ended = asyncio.Event()
        self.notifier = Notifier()
        self.notifier.status("loading its data")
        self._drain: Drain | None = None  # once it stops
        storage, replica, found, *_ = self._recover(config, secret, stop, core)
        self._stop_request = stop
        self._tick_timer: asyncio.TimerHandle | None = None  # once it runs
        self._hears_signals = False  # without polling
        self._is_idle = False  # the next tick comes after _IDLE_TICK_S
        self._has_changed = True  # the edge has reported a change since the last tick
        self._disk = DiskGauge(host, me.data)
        system = self._system(config, secret)
        clients_max = system.allow_clients(config.limits.clients_max, warns=True)
        config = replace(config, limits=structs.replace(config.limits, clients_max=clients_max))
        service = self.service = Service(host, config, system)
        fill_caches()
        self.readiness = service.cell.readiness
        self.readiness.is_blocked = host.health.is_blocked
        self.admin = self._admin(replica, config)
        self.monitors = self._monitors(replica, config)
        self._losses, self._blockages = losses.Losses(), Blockages(lambda peer: self.links.endpoints_of(peer))
        greeter = host.greeter(cell_terms(config, secret))
        token = secrets.token_bytes(TOKEN_BYTES)
        greeter.tokens.announce(token, replica.sub_lease_wait())
        self._watcher = Watcher(self.loop, token)
        host.health.site, host.health.tells_lags = site_of(me), True
        self.changes = Changes(replica, self.readiness, me.id)
        self._config, self._replica = config, replica
        host.roster.subscribe(self._follow)
        host.following.watch_own(self._on_own_seat)
        self._follow()
        log_differences(config, service.cell.config)
        try:
            self.listener = self._listen(listening.bindings["client"])
            self.links = Links(
                self.loop, greeter, me.id, {}, host.first_call, replica.meet_peer, self._on_peer, host.on_state_lost,
                listen=listening.bindings["peer"], roster=host.roster, drop=lambda *link: self.edge.drop_peer(*link),
                certificates=certificates, busy_ms=config.limits.busy_ms)
        except OSError as error:
            raise ServeError(error.strerror or str(error)) from None
        self.links.use_tokens(self._on_death, None if host.is_witness else self._watcher.set_endpoints)

        def on_divergence(master: int, instance: int) -> None:
            host.fail(LogDiverged(me.name, service.cell.config.name_of(master), instance, str(me.data)))

        hooks = Hooks(
            service.handle, service.on_open, service.on_close, self._on_peer_lost, host.fail,
            on_divergence, host.faults.found, host.on_disk_full, DisconnectLog(self._address).tell, host.on_parts,
            host.data_dir.record_lease, host.catch_up.begins_at, host.data_dir.record_level,
            service.hub.poll, service, self._on_turn, host.heals,
        )
        self.edge = load_edge(core)(
            self.loop, replica, len(config.replicas), me.id, storage, found.position, config.fsync, hooks)
        host.tune(self.edge, config.limits.batch_bytes, config.limits.window, config.limits.batch_requests)
        self._threads = ThreadUse(self.edge)
        host.health.processor_s = self._threads.processor_s
        self._prober = Prober(self.loop, replica, config.lease, self.edge.touch, self.edge.drop_peer)

    def _monitors(
        self, replica: Replica, config: CellConfig
    ) -> tuple[RowLog, SlowDisk, FullMemory, Footprint, DiskGauge]:
        settings = self.service.settings
        return (
            RowLog(self.loop, replica),
            SlowDisk(self.loop, replica, config.lease.replica_ms),
            FullMemory(self.loop, replica, lambda: evicts(settings.values)),
            Footprint(
                self.loop, replica, self.host.health, lambda: settings.number(MAXMEMORY), self._drop_pages,
                self.service.note_memory),
            self._disk,
        )

    def _system(self, config: CellConfig, secret: bytes | None) -> OsSystem:
        return OsSystem(
            event_loop="uvloop" if isinstance(self.loop, uvloop.Loop) else "asyncio",
            secret=secret, certificates=self._certificates, profile=lambda: self.edge.profile(),
            watch_turns=lambda is_on: self.edge.watch_turns(is_on), stop=self._stop_request.ask,
            send_own=Loopback(self._on_own), send_to_cell=Lines(self._certificates, config.tls_optional),
            send_dump=Converter(self.me.data, self.host.transfers.pin), io_threads=lambda: self._threads.state(),
            disk_use=lambda: self._disk.reading)

    def _admin(self, replica: Replica, config: CellConfig) -> Admin:
        service = self.service
        admin = Admin(
            replica, config, self.me.name, lambda: self.edge.profile(), self.host.data_dir.directory, self.readiness,
            self._listening.bindings["admin"], service.access.gate, self._certificates, service.viewer.view)
        admin.saving = service.saving
        if self.me.witness and (found := snapshots(self.host.data_dir.directory)):  # now, since later the disk may hang
            admin.found_snapshot_s = int(os.stat(f"{self.me.data}/{snapshot_name(found[0])}").st_mtime)
        admin.host = self.host
        admin.audit = service.audit
        admin.readers = service.readers
        admin.on_backup = service.saving.note_copy
        admin.on_guess = service.access.note_admin_guess
        return admin

    def _handshakes_with(self, certificates: Certificates) -> ClientHandshakes:
        def vacancies() -> int:
            return self.service.settings.number("maxclients") - self.edge.clients - len(self.edge.linger)

        def on_drop() -> None:
            self.service.counters.dropped_handshakes += 1

        return ClientHandshakes(self.loop, certificates, self._on_client, vacancies, on_drop)

    def _listen(self, binding: Binding) -> Listener:
        if self._handshakes is None:
            return Listener(self.loop, binding, self._on_client)
        return Listener(self.loop, binding, self._handshakes.add, has_room=self._handshakes.has_room)

    def _listen_locally(self) -> None:
        self._listeners = [self.listener]
        self._unix: UnixSocket | None = None
        if path := self._config.socket_of(self.me):
            try:
                self._unix = unix = UnixSocket(path, self._config.unixsocketperm, self.me.data)
            except OSError as error:
                raise ServeError(error.strerror) from None
            self._listeners.append(Listener(self.loop, unix.sock, lambda sock, _: self._on_client(sock, unix.address)))
            log.info("listening", role="client", on=path)

    def _follow(self) -> None:
        # The service has subscribed to the roster first, so its configuration has the new members.
        self.admin.cell = self.service.cell.config
        _name_in_log(self.service.cell.config)

    def _on_own_seat(self, seat: Seat) -> None:
        if self._listening.is_outdated(seat):
            self.host.fail(Moved(f"this replica has new addresses: {seat.client} for clients, {seat.peer} for peers"))

    def _recover(self, config: CellConfig, secret: bytes | None, stop: StopRequest, core: str) -> Started[Replica]:
        def make_replica(own: Config) -> Replica:
            settings = replica_config(config, self.me.name, secrets.randbits(64), secret=secret)
            spare = request_bytes(memory_bytes())
            settings["interpreter"] = interpreter_options() | {"memory_max": spare}
            settings["meanwhile_bytes"], settings["relief_bytes"] = spare, relief_bytes(own["segment_bytes"])
            replica: Replica = load_core(core).Replica(settings | own | {"replay_work_max": REPLAY_WORK_MAX})
            return replica

        def on_chunk() -> None:
            stop.check()
            self.notifier.progress()

        self._core = load_core(core)
        self._drop_pages = choose_pages(self._core, memory_bytes(), wants_huge=config.limits.huge_pages)
        with answering_probes(self._listening.bindings["admin"]._replace(role=""), certificates=self._certificates):
            try:
                started = self.host.recover(
                    make_replica, partial(load_snapshot, step=on_chunk), beat_us=config.lease.heartbeat_ms * 1000,
                    touch=lambda: self.edge.touch(), on_end=self._on_verdict,
                    progress=replay_progress(stop, self.notifier.progress))
            except OSError as error:
                kind = NoSpaceToStart if error.errno in EXHAUSTED | TRANSIENT else ServeError
                raise kind(f"the log can't be opened: {error}") from None
        if (limits := config.limits).takes_large:  # a new master may have to write the largest entry once more
            started.storage.ahead = 2 * max(limits.request_bytes_max, limits.value_bytes_max + REQUEST_SLACK)
        return started

    async def run(self, stop: StopRequest) -> None:
        """Serve until a stop is requested, then shut down cleanly. Raises ServeError, and the host's verdict."""
        self._start()
        stop.on_request(lambda: self.loop.call_soon_threadsafe(self.ended.set))
        log.info("serving", client=str(self._listening.me.client), peer=str(self._listening.me.peer), pid=os.getpid())
        self.notifier.ready()
        self._hears_signals = stop.on_pending(self.loop, self._tick)
        self._tick()
        await self.ended.wait()
        if self.host.verdict is None:
            await self._stop()
        elif self.host.verdict.expected:
            await self._end_service()
        if self.host.verdict is not None:  # also one during the shutdown
            raise self.host.verdict

    def _start(self) -> None:
        try:
            self.admin.start()
        except Fatal as error:
            raise ServeError(str(error)) from None
        self._listen_locally()
        settle(self._core)
        self.loop.set_exception_handler(self._on_exception)
        warn_of_copy_on_write(str(self.me.data))
        for monitor in self.monitors:
            monitor.start()
        store = self.host.store(self.service.saving, self.edge.keep_free)
        try:
            self.host.start(store, self.lease_us)
        except OSError as error:
            verdict = self.host.disk_failed(error)
            raise (NoSpaceToBegin(str(verdict)) if error.errno in EXHAUSTED else verdict) from None
        self.service.start()
        settings = self.service.settings
        settings.restrict("sync-mark", self._check_sync_mark)
        settings.subscribe(lambda: self.edge.sync_marks(settings["sync-mark"] == "yes"), "sync-mark")
        self.edge.start()
        settings.subscribe(lambda: self._threads.choose(settings.number("io-threads")), "io-threads")
        settings.subscribe(lambda: self.edge.use_ring(settings["io-uring"] == "yes"), "io-uring")
        self.links.start()
        if self._config.lease.probe:
            self._prober.poll()
        self._poll_losses()
        for listener in self._listeners:
            listener.start()
            for file in listener.files():
                self.edge.yield_to(file)

    def _check_sync_mark(self, value: str) -> None:
        if value == "yes" and not has_room(self.host.data_dir.directory):
            raise ValueError("the disk has had no space for the mark of the log")

    def _poll_losses(self) -> None:
        if self._drain is None:
            self.loop.call_later(losses.POLL_S, self._poll_losses)
            health, lossy = self.host.health, self._losses.poll()
            health.blocked = self._blockages.poll()
            health.lossy = tuple(sorted({*lossy, *health.blocked}))

    def _tick(self) -> None:
        # The edge reports changes, but a part of what follows from one shows only in the next moments.
        may_idle = self._hears_signals and not self._has_changed and self.changes.is_steady and self._drain is None
        self._has_changed = False
        self._plan_tick(is_idle=may_idle)
        signals = self._stop_request.poll()
        self.service.poll()
        self.service.tell_refusals()
        self._threads.poll()
        self.notifier.alive()
        if self._drain is None:
            self.changes.poll()
            self.notifier.status(self.changes.summary)
        elif signals > 1:
            self._drain.cut_short()

    def _plan_tick(self, *, is_idle: bool) -> None:
        if self._tick_timer is not None:
            self._tick_timer.cancel()
        self._is_idle = is_idle
        idle_s = max(TICK_S, min(_IDLE_TICK_S, self.notifier.ping_s / 4))
        self._tick_timer = self.loop.call_later(idle_s if is_idle else TICK_S, self._tick)

    def _on_turn(self, has_changed: bool) -> bool:
        self._has_changed |= has_changed
        if has_changed and self._is_idle:
            self._is_idle = False
            self.loop.call_soon(self._tick)
        return self.service.on_turn()

    def _on_verdict(self, verdict: Fatal) -> None:
        self.ended.set()
        if self._drain is not None and not verdict.expected:
            self._drain.cut_short()

    async def _end_service(self) -> None:
        # Answers the clients and closes all connections, unless something is wrong with the replica.
        self.host.health.is_stopping = True
        self.service.stop()
        self._prober.files.clear()
        self._drain = Drain(self.host.context, self.lease_us)
        self._plan_tick(is_idle=False)
        if self._unix is not None:
            self._unix.remove()
        for listener in self._listeners:
            listener.accept_waiting()
            listener.close()
        if self._handshakes is not None:
            self._handshakes.close()
        await self.links.close()
        await self.runtime.complete(self._drain.run)
        if self.host.verdict is None or self.host.verdict.expected:
            await asyncio.gather(close_gently(await self.edge.release()), self.edge.linger.finish())

    async def _stop(self) -> None:
        log.info("stopping")
        self.notifier.stopping()
        await self.runtime.complete(partial(self.host.heal_before_stop, lambda: self._stop_request.poll() > 1))
        await self._end_service()
        if self.host.verdict is not None:
            return
        await self.admin.stop()
        try:
            async with asyncio.timeout(self.host.limits.stop_s):
                await self.edge.stop()
        except TimeoutError:
            raise self.host.disk_hangs() from None
        await self.runtime.complete(self.host.stop)
        for monitor in self.monitors:
            monitor.stop()

    def _on_client(self, sock: Any, address: tuple, session: Session | None = None) -> None:
        if self.edge.clients < self.service.settings.number("maxclients"):
            seconds = self.service.settings.number("tcp-keepalive")
            if seconds != KEEPALIVE_S and sock.family != socket.AF_UNIX:  # it has inherited the default
                keep_alive(sock, seconds)
            self.edge.adopt_client(sock, address_text(address), session)
            return
        self.service.counters.rejected += 1
        self.service.counters.refusals.add("clients", self.host.runtime.now())
        try:
            sock.send(ERR_CLIENTS_FULL if session is None else session.encrypt(ERR_CLIENTS_FULL) + session.goodbye())
        except OSError:
            pass  # the client is gone already
        self.edge.linger.add(sock.detach(), REFUSAL_S)

    def _on_own(self, sock: Any, login: int) -> None:
        if self.readiness.is_stopping:
            raise OSError("this replica is stopping")
        self.edge.adopt_client(sock, str(self.me.client))
        self.service.own_newest(login)

    def _on_peer(self, sock: Any, peer: int, channel: int, session: Session | None = None) -> None:
        file = sock.fileno()
        self.edge.adopt_peer(sock, peer, channel, session)
        self._losses.add(peer, channel, file)
        self._blockages.add(peer, channel, file)
        if channel:
            self._prober.files[peer] = file
            self.host.health.on_channel(peer)

    def _on_peer_lost(self, peer: int, channel: int, refused: bool) -> None:
        if channel:
            self._prober.files.pop(peer, None)
        self._losses.remove(peer, channel)
        self._blockages.remove(peer, channel)
        self.links.lost(peer, channel, refused)

    def _on_death(self, peer: int, wait_us: int) -> None:
        self._replica.note_death(peer, wait_us)
        self.service.hub.audience.forget(peer)  # or the subscribers that move here would count twice
        self.edge.touch()

    def _address(self, conn: int) -> str:
        client = self.service.clients.by_conn.get(conn)
        return client.address if client is not None else "at another replica"

    def _on_exception(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        # An unexpected exception in a callback. The edge marks its own exceptions as fatal: they end the process, since
        # the replica's state can't be trusted any more. All others are only logged.
        error = context.get("exception")
        if isinstance(error, OSError) and ("transport" in context or "protocol" in context):
            return  # a broken connection is nothing unexpected
        log.error(context["message"], exc_info=error)
        if context.get("fatal"):
            self.host.fail(Fatal(f"unexpected error: {error!r}"))
