"""One member of a cell whose log holds a program's values: its files and its peers, in a thread of its own."""

import asyncio
import secrets
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from contextlib import AsyncExitStack, suppress
from contextvars import copy_context
from errno import EACCES
from functools import partial
from math import inf
from socket import socket
from threading import RLock
from typing import Any

from ..config.cell import cell_terms, replica_config
from ..cores import load_core
from ..disk.datadir import Identity
from ..disk.names import META
from ..disk.progress import SESSION_BITS
from ..disk.startup import Started
from ..host.exits import Fatal, Installed, LogDiverged, Moved, MustRebuild
from ..host.handover import HandOverFailed, hand_over, hand_over_before_stop
from ..host.host import Host
from ..host.limits import HostLimits
from ..host.member_changes import Refused, Request
from ..host.roster import Roster, recall
from ..interfaces import Config
from ..peers.handshake import handshake_key
from ..peers.seats import Membership, Seat
from ..peers.wording import is_library
from ..server.edge.interface import Hooks, load_edge
from ..server.files import warn_of_copy_on_write
from ..server.loggers import own_logger
from ..server.members import at_start
from ..server.peers.links import Links
from ..server.peers.roll_call import call_roll, level_to_raise
from ..server.runtime import AsyncioRuntime
from ..server.sockets import local_endpoints
from ..server.tls.certificates import Certificates
from ..server.tls.session import Session as TlsSession
from ..text.hosts import is_loopback
from .arguments import UNPROTECTED, Options
from .driven import Driven
from .errors import Ended
from .forks import Connections, KeptDirectory, unshared
from .loan import Bell, Loan
from .logs import member_logger
from .members import Changes, await_seat
from .program import Callbacks, Program, ignore
from .session import Reign, Session
from .snapshots import Report, Reports
from .standings import Standings

SEGMENT_BYTES = 16 << 20  # of each file of the log
LIMITS = HostLimits(stop_s=inf, abandon_s=inf)  # the process goes on, so no file operation may outlive its member
CERTIFICATES_S = 1.0  # between two looks at their files

type Work = Callable[[], Coroutine[Any, Any, Any]]
"""A request to the host. Its result, or its exception Refused, is that of a future."""


class Member:
    """`run` is for the member's thread, and the other public methods are for any."""

    def __init__(self, options: Options, callbacks: Callbacks, on_reign: Callable[[Reign], None]) -> None:
        """Read the certificates. `on_reign` is called on the loop. Raises ValueError."""
        config = self._config = options.config
        self._options = options
        self.me = config.replica(options.name)  # as the log has it, once the member runs
        self.seats = {replica.name: replica.seat() for replica in config.replicas}
        self.standings: Standings | None = None
        self.error: BaseException | None = None  # why the member ends; None: it was stopped
        self.loan = Loan()
        self.program = Program(config.id, callbacks, self._on_room, self.loan.wake)
        self.session = Session(
            config.id, secrets.randbits(SESSION_BITS), self.program, wake=partial(self._wake, self._touch),
            on_reign=self._note_reign, check=self._check_generation, finishes_upgrade=options.finishes_upgrade,
        )  # fmt: skip
        self._on_reign = on_reign
        self._reign = Reign(0, 0)  # that was logged last
        self._logger = member_logger(options.name, self.name_of)
        self._variables = copy_context()
        self._variables.run(own_logger.set, self._logger)
        self._variables.run(is_library.set, True)
        self._certificates = self._variables.run(Certificates, config, options.name) if config.tls_dir else None
        self._generation = 0  # of the log that the program got values from
        self._requests: dict[Future[Any], Work] = {}  # without an outcome
        self._begun: set[Future[Any]] = set()  # of them, those that the present host pursues
        self._reports = Reports()
        self._connections = Connections()
        self._room = Bell()  # in the backlog, for a replay
        self._loop: asyncio.AbstractEventLoop | None = None
        self._ended = asyncio.Event()
        self._stopping = False
        self._has_served = self._has_ended = False
        self._is_left = False  # the program takes nothing any more
        self._over = False  # requests from now on fail
        self._cause: BaseException | None = None  # of each Ended
        self._lock = RLock()  # a signal handler may call `stop` within `submit`

    def name_of(self, id: int) -> str | None:
        return next((seat.name for seat in self.seats.values() if seat.id == id), None)

    def change_members(self, request: Request) -> Future[dict[str, Seat]]:
        async def work() -> dict[str, Seat]:
            await self._changes.pursue(request)
            return dict(self.seats)

        return self._request(work)

    def hand_over(self, to: str | None) -> Future[str]:
        async def work() -> str:
            if to is not None and to not in self.seats:
                raise Refused(f"no member is called {to!r}")
            try:
                master = await hand_over(self._host.context, 0 if to is None else self.seats[to].id)
            except HandOverFailed as error:
                raise Refused(str(error)) from None
            return self.name_of(master) or f"#{master}"

        return self._request(work)

    def _request(self, work: Work) -> Future[Any]:
        result: Future[Any] = Future()
        result.set_running_or_notify_cancel()
        with self._lock:
            if not (is_over := self._over):
                self._requests[result] = work
                self._wake(self._begin_requests)
        if is_over:
            result.set_exception(Ended.after(self._cause))
        return result

    def _begin_requests(self) -> None:
        with self._lock:
            requests = [(result, work) for result, work in self._requests.items() if result not in self._begun]
        for result, work in requests:
            self._begun.add(result)
            self._host.context.spawn(self._pursue, self._host, result, work)

    async def _pursue(self, host: Host, result: Future[Any], work: Work) -> None:
        try:
            end = partial(result.set_result, await work())
        except Refused as error:
            if host.context.stopping.is_set:  # the next host takes it up, if there is one
                return
            end = partial(result.set_exception, error)
        self._begun.discard(result)
        with self._lock:
            is_open = self._requests.pop(result, None) is not None
        if is_open:
            self.program.post(end)

    def report(self, report: Report) -> None:
        """Have a snapshot written."""
        with self._lock:
            over = self._over
            if not over:
                self._reports.add(report)
                self._wake(lambda: self._saver.wake())
        if over:
            report.done[0].set_exception(Ended.after(self._cause))

    def stop(self) -> None:
        self._stopping = True
        self._wake(self._ended.set)
        if self._has_ended:
            self.program.hurry()

    def leave(self) -> None:
        """Stop, also within a replay, since the program takes nothing any more."""
        self._is_left = True
        self._room.ring()
        self.program.hurry()
        self.stop()

    def run(self) -> None:
        """Be a member until `stop` or an `error`; then let the program's thread return."""
        try:
            self._variables.copy().run(self.loan.own, self._run())
        except BaseException as error:
            self.error = error
        self._has_ended = True
        if self.error is None and self._has_served:  # a replay is finished, and after a fault the log may lack values
            self.program.hurry()
        self.program.end()

    def close(self, cause: BaseException | None) -> None:
        """End all futures, and all later ones, with that cause. `run` must have returned, or never begin."""
        with self._lock:
            self._over, self._cause = True, cause
        while self._reports.first() is not None:
            for result in self._reports.end():
                if result.set_running_or_notify_cancel():
                    result.set_exception(Ended.after(self._cause))
        while self._requests:
            self._requests.popitem()[0].set_exception(Ended.after(self._cause))
        self.session.close(cause)

    def _on_room(self) -> None:
        self._room.ring()
        self._wake(self._touch)

    def _wait_for_room(self) -> None:
        while self.program.is_full() and not self._is_left:
            self._room.wait()
        if self._is_left:
            raise Ended

    def _wake(self, work: Callable[[], None]) -> None:
        # Lets the loop do that soon, if there is one.
        with self._lock:
            if self._loop is not None:
                self._loop.call_soon_threadsafe(work, context=self._variables)

    def _touch(self) -> None:
        self._edge.touch()

    async def _run(self) -> None:
        me, config, new = self.me, self._config, self._options.new
        if new and self.session.delivery.ahead is not None:
            new = False
            me.data.mkdir(mode=0o700, parents=True, exist_ok=True)  # for a rebuild
            if not (me.data / META).exists():
                self._logger.warning("the program's files have a position, so no log is founded: waiting for its peers")
        directory, runtime = KeptDirectory(me.data), AsyncioRuntime(str(me.data))
        try:
            runtime.start_threads()
            known = None
            joins = self._options.joins and recall(directory, config.id, me.name) is None
            if joins and not (known := await self._join()):
                return
            while True:
                cell = at_start(config, me.name, known)
                me = self.me = cell.replica(me.name)
                if level := level_to_raise(cell, me.name):
                    address = self._own_address()
                    await call_roll(
                        cell, me.name, level, self._options.secret, address, lambda _: not self._stopping,
                        self._certificates,
                    )  # fmt: skip
                    if self._stopping:
                        return
                host = Host(
                    runtime, LIMITS, directory, Identity(config.id, config.name, me.id, me.name), new=new,
                    replicas=len(config.replicas), fsync=str(config.fsync), segment_bytes=SEGMENT_BYTES,
                    reuse=self._options.reuses, seats=[replica.seat() for replica in config.replicas], known=known,
                    begins_with_all=config.bootstrap == "all",
                )  # fmt: skip
                try:
                    with unshared(directory.descriptors):
                        return await self._serve(runtime, host)
                except (Installed, Moved) as reason:  # the member restarts from that snapshot, or at that address
                    self._logger.info(str(reason))
                    new, self.error = False, None
                    self._ended.clear()
                finally:
                    self._connections.end_all()
        finally:
            runtime.close()
            directory.release()

    async def _join(self) -> Membership | None:
        config, me = self._config, self.me
        me.data.mkdir(mode=0o700, parents=True, exist_ok=True)
        others = [replica.peer for replica in config.replicas if replica.name != me.name]
        key = handshake_key(config.id, self._options.secret)
        return await await_seat(me.name, others, key, self._certificates, lambda: self._stopping)

    def _make(self, own: Config) -> Driven:
        config = self._config
        settings = replica_config(config, self.me.name, secrets.randbits(64), secret=self._options.secret)
        self.session.restart(load_core(self._options.core).LogMember(settings | own), self.me.id)
        return Driven(self.session, self._wait_for_room)

    async def _serve(self, runtime: AsyncioRuntime, host: Host) -> None:
        self._host = host
        started = host.recover(
            self._make, Driven.load, beat_us=self._config.lease.heartbeat_ms * 1000, touch=self._touch,
            on_end=self._end, smaller="name all members again",
        )  # fmt: skip
        async with AsyncExitStack() as on_error:
            on_error.callback(started.storage.close)
            if not started.replica.commit_to_position():
                raise Installed("the last entries of the log are not those that the program has got")
            links = self._start(host, started, on_error)
            self._edge.start()
            on_error.pop_all()
        links.start()
        with self._lock:
            self._loop = asyncio.get_running_loop()
        self._begun.clear()
        self._begin_requests()
        try:
            if not self._stopping:
                self._has_served = True
                with unshared(links.listener.descriptors):
                    async with self.loan.offered():
                        await self._ended.wait()
            if self.error is None and host.verdict is None:
                await runtime.complete(partial(host.heal_before_stop, lambda: False))
                if isinstance(host.verdict, MustRebuild):  # the program may have the only copy of its last values
                    self.error = host.verdict
            if self.error is None and host.verdict is None:
                await runtime.complete(partial(hand_over_before_stop, host.context))
        finally:
            with self._lock:
                self._loop = None
            await links.close()
            try:
                await self._edge.stop()
            except Fatal as error:  # the stop is not clean, but the host's threads must leave the directory
                host.fail(error)
                await runtime.complete(host.stop)
                raise
            await runtime.complete(host.stop)
        if self.error is not None:
            raise self.error

    async def _abandon_edge(self) -> None:
        with suppress(Fatal):  # the error of the start says more
            await self._edge.stop()

    def _start(self, host: Host, started: Started[Driven], on_error: AsyncExitStack) -> Links:
        # Binds the address, makes the edge, and starts the host.
        config, me, loop = self._config, self.me, asyncio.get_running_loop()
        storage, driven, found, *_ = started
        terms = cell_terms(config, self._options.secret)
        # Keeps this member from being mistaken for a replica of a database.
        terms = terms._replace(settings={**terms.settings, "operations": "own"})
        address = self._own_address()
        links = Links(
            loop, host.greeter(terms), me.id, {me.id: address}, host.first_call, driven.member.meet_peer, self._adopt,
            host.on_state_lost, roster=host.roster, drop=lambda *link: self._edge.drop_peer(*link),
            certificates=self._certificates,
        )  # fmt: skip
        on_error.push_async_callback(links.close)

        def on_own_seat(seat: Seat) -> None:
            if self._options.listen is None and seat.peer not in (str(me.peer), str(address)):
                host.fail(Moved(f"this member has the new address {seat.peer}"))

        def on_divergence(master: int, instance: int) -> None:
            host.fail(LogDiverged(me.name, self.name_of(master) or f"#{master}", instance, str(me.data)))

        def after_turn(wall_ms: int) -> bool:
            host.roster.poll()
            return self.session.go_on(wall_ms)

        host.following.watch_own(on_own_seat)
        host.roster.subscribe(partial(self._follow, host.roster))
        self._follow(host.roster)
        self._changes = Changes(host.context, host.first_call)
        self.session.on_members = self._changes.on_message

        hooks = Hooks(
            lambda *_: (b"",), ignore, ignore, partial(self._lost, links), host.fail, on_divergence, ignore,
            partial(host.on_disk_full, effect="values wait"), ignore, host.on_parts, host.data_dir.record_lease,
            host.catch_up.begins_at, host.data_dir.record_level, after_member_turn=after_turn,
        )  # fmt: skip
        self._edge = load_edge(self._options.core)(
            loop, driven, len(config.replicas), me.id, storage, found.position, config.fsync, hooks
        )
        on_error.push_async_callback(self._abandon_edge)
        loop.set_exception_handler(partial(self._on_exception, host))
        self._saver, self.standings = driven.attach(host, self._reports)
        warn_of_copy_on_write(str(me.data))
        host.start(self._saver, config.lease.replica_ms * 1000)
        self._edge.sync_marks(self._options.syncs_marks)
        if self._options.new:
            host.run_as_founder(lambda: config.founders)
        if self._certificates is not None:
            host.context.spawn(self._keep_fresh, host, self._certificates)
        return links

    async def _keep_fresh(self, host: Host, certificates: Certificates) -> None:
        certificates.warn()
        while not await host.context.stopping.wait(CERTIFICATES_S):
            await host.context.run(self._variables.copy().run, certificates.poll)

    def _follow(self, roster: Roster) -> None:
        self.seats = {seat.name: seat for seat in roster.seats.values()}

    def _note_reign(self, reign: Reign) -> None:
        before, self._reign = self._reign, reign
        if reign.master:
            event = "master back" if reign.epoch == before.epoch else "master elected"
            self._logger.info(event, master=reign.master, epoch=reign.epoch)
        elif not self._over:
            self._logger.info("master lost", master=before.master)
        self._on_reign(reign)

    def _own_address(self) -> tuple[str, int]:
        # The log's, unless it is another machine's: a member that was moved while it was down knows only the old one.
        address = self._options.listen or self._config.replica(self.me.name).peer
        if self._options.listen is None and self.me.peer != address:
            with suppress(OSError):
                address = self.me.peer if local_endpoints(self.me.peer) else address
        if not self._options.may_be_public and not all(is_loopback(place[0]) for _, place in local_endpoints(address)):
            raise OSError(EACCES, f"can't listen on {address}: it {UNPROTECTED}")  # the log has moved this member
        return address

    def _adopt(self, sock: socket, peer: int, channel: int, tls: TlsSession | None = None) -> None:
        self._connections.add(sock, peer, channel)
        self._edge.adopt_peer(sock, peer, channel, tls)
        if not channel:
            self._logger.info("peer connected", peer=peer)

    def _lost(self, links: Links, peer: int, channel: int, refused: bool) -> None:
        self._connections.end(peer, channel)
        links.lost(peer, channel, refused)
        if not channel:
            self._logger.info("peer lost", peer=peer)

    def _check_generation(self) -> None:
        # A member that rebuilds within one run may find a recovered log, which has other values at the same instances.
        generation = self._host.data_dir.meta.generation
        if self._generation not in (0, generation):
            raise MustRebuild(
                "the log was recovered, and may lack values that this program has got: start it with an empty state"
            )
        self._generation = generation

    def _end(self, error: BaseException) -> None:
        if not self._ended.is_set():
            self.error = error
            self._ended.set()

    def _on_exception(self, host: Host, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        if not context.get("fatal"):
            if "handle" in context:  # of a callback, such as a task of the host; a broken connection is not logged
                self._logger.error(context["message"], exc_info=error)
        elif error:
            self._end(error)
        else:
            host.fail(Fatal(context["message"]))
