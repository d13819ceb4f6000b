"""One member of a cell whose log holds a program's values: its files, its peers, and its interface to the program."""

import asyncio
import secrets
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future
from contextlib import AsyncExitStack, closing, suppress
from contextvars import copy_context
from errno import EACCES
from functools import partial
from math import inf
from pathlib import Path
from socket import socket
from threading import RLock, get_ident
from typing import Any, BinaryIO, Literal, NamedTuple

import uvloop

from ..config.cell import cell_terms, parse_address, replica_config
from ..cores import load_core
from ..disk.datadir import DataDirError, Identity
from ..disk.files import Directory
from ..disk.progress import SESSION_BITS, Moment, read_moment
from ..disk.startup import Started
from ..host.exits import Fatal, Installed, LogDiverged, Moved, MustRebuild
from ..host.handover import hand_over_before_stop
from ..host.host import Host
from ..host.limits import HostLimits
from ..host.member_changes import Refused, Request
from ..host.roster import Roster, recall
from ..interfaces import Config
from ..peers.handshake import handshake_key
from ..peers.seats import Membership, Seat
from ..peers.wording import is_library
from ..server.edge.interface import Hooks, load_edge
from ..server.files import ReadOnlyDirectory, warn_of_copy_on_write
from ..server.loggers import own_logger
from ..server.members import at_start
from ..server.peers.links import Links
from ..server.peers.roll_call import call_roll, level_to_raise
from ..server.runtime import AsyncioRuntime
from ..server.sockets import local_endpoints
from ..text.hosts import is_loopback
from ._values import Result
from .arguments import LEASE, cell_of, check_arguments, lease_of, member_texts, names_of
from .driven import Driven
from .errors import Ended
from .forks import Connections, KeptDirectory, unshared
from .logs import member_logger
from .members import Changes, await_seat
from .session import Reign, Session
from .snapshots import Report, Reports, Saver, Snapshot, open_data

SEGMENT_BYTES = 16 << 20  # of each file of the log
LIMITS = HostLimits(stop_s=inf, abandon_s=inf)  # the process goes on, so no file operation may outlive its member
_UNPROTECTED = "is open to other machines and there is no authentication: pass a `secret`, or insecure=True"


def _ignore(*_: object) -> None:
    """Do nothing, since there are no clients."""


class Status(NamedTuple):
    """What a member knows of the master. Another one may have been elected meanwhile."""

    master: str | None  # its name; None: this member can't reach any
    is_master: bool  # it is this member
    epoch: int  # of that master, or else of the last one: a fencing token, which grows with each mastership


class Log:
    """A log with the same values in the same order on every member.

    `run` occupies its thread until `stop`. In that thread it calls `on_value` with the instance and the bytes of every
    value, first for those that are in the log already. If a snapshot has the first values, it calls `on_snapshot`
    instead of them, with the last instance in it and a file to read. More threads write and read the files.

    Any thread may call the other methods, also before `run`. The futures of `submit`, `execute` and `barrier` can be
    awaited, too.
    """

    def __init__(
        self, members: Mapping[str, str], name: str, data: str | Path, on_value: Callable[[int, bytes], object], *,
        on_snapshot: Callable[[int, BinaryIO], None] | None = None, on_master: Callable[[Status], object] | None = None,
        cell: int, secret: bytes | None = None, new: bool | Literal["auto"] = False, fsync: str = "always",
        core: str | None = None, finish_upgrade: bool = False, join: bool = False, bootstrap: str = "all",
        insecure: bool = False, sync_mark: bool = False, election_timeout_ms: int = LEASE.election_timeout_ms,
        heartbeat_ms: int = LEASE.heartbeat_ms,
    ) -> None:
        """Configure the member. Raises ValueError for invalid settings.

        `members` maps the name of each member to its address ("host:port"), and is the same on all of them. `name` is
        this member's name, and `data` its directory. `cell` is a number that no other cell has. `secret` is 32 bytes
        that all members share. Addresses beyond loopback need it, or else `insecure`: then any host that reaches them
        may speak as a member. `fsync`, `sync_mark` and the two times are the settings of a cell. `on_master` gets each
        new `status`, in the thread of `run`.

        `new="auto"` is for every start: a log begins once all members run with empty directories, but never with a
        list of one. `new=True` is only for the first start. With that and `bootstrap="majority"` a majority is enough,
        even if a member that is down has data. Once `change_members` was used, the log decides who the members are. A
        member that it adds is started with `join`, and with `members` that name itself and any running member.

        With `finish_upgrade`, this member raises the log to the highest level of this release as soon as it is the
        master and all members support that; no earlier release can then be a member.
        """
        if isinstance(new, str) and new != "auto":
            raise ValueError(f'new is True, False or "auto", not {new!r}')
        if new == "auto" and bootstrap == "majority":
            raise ValueError('new="auto" needs bootstrap="all": a majority may have lost its directories')
        if join and (new or len(members) < 2):
            raise ValueError("a member that joins is not `new`, and needs the address of another one")
        self._joins = join
        self._core = core or "cython"
        check_arguments(members, cell, secret, self._core)
        self._may_be_public = insecure or secret is not None
        self._check_private(members)
        self._syncs_marks = sync_mark
        self._secret = secret
        self._reuses = new == "auto"
        self._new = len(members) > 1 if self._reuses else bool(new)  # nobody could tell one member that it had data
        self._on_snapshot = on_snapshot
        self._on_master = on_master
        self._generation = 0  # of the log that the program got values from
        self._config = cell_of(members, data, cell, fsync, bootstrap, lease_of(election_timeout_ms, heartbeat_ms))
        self._me = self._config.replica(name)  # as the log has it, once the member runs
        self._seats = {replica.name: replica.seat() for replica in self._config.replicas}
        self._logger = member_logger(name, self._name_of)
        self._status = Status(None, False, 0)
        self._session = Session(
            cell, secrets.randbits(SESSION_BITS), on_value, wake=partial(self._wake, self._touch),
            on_reign=self._on_reign, check=self._check_generation, finishes_upgrade=finish_upgrade)
        self._requests: dict[Future[dict[str, Seat]], Request] = {}  # changes of members without an outcome
        self._begun: set[Future[dict[str, Seat]]] = set()  # of them, those that the present host pursues
        self._reports = Reports()
        self._connections = Connections()
        self._thread = 0  # of `run`, once it has a member
        self._loop: asyncio.AbstractEventLoop | None = None
        self._ended = asyncio.Event()
        self._error: BaseException | None = None  # why the member ends; None: it was stopped
        self._stopping = False
        self._running = False
        self._over = False  # requests from now on fail
        self._lock = RLock()  # a signal handler may call `stop` within `submit`

    def _check_private(self, members: Mapping[str, str]) -> None:
        for name, address in members.items():
            if not self._may_be_public and not is_loopback(parse_address(address).host):
                raise ValueError(f"{name!r}: {address} {_UNPROTECTED}")

    def submit(self, value: bytes) -> Result[int]:
        """Submit a value, which enters the log once if this member runs that long; the result is then its instance.

        The future's exception is Busy if too much waits already, ValueError if the value is too long, or Ended. Raises
        TypeError unless the value is bytes.
        """
        return self._session.values.add(value)

    def execute(self, value: bytes, *, epoch: int | None = None) -> Result[Any]:
        """Submit a value; the result is what `on_value` returns for it at this member.

        With `epoch`, the members apply it only if the log has that epoch at its place; else the future's exception is
        Fenced. That is Skipped if a snapshot replaces the value here. Otherwise this is like `submit`.
        """
        return self._session.values.add(value, True, epoch)

    def barrier(self) -> Result[int]:
        """Return a future that ends once this member has applied all that any member had applied before the call.

        Its result is the instance that this member has reached. Its exception is Busy or Ended.
        """
        return self._session.waiting_barriers.add(b"")

    def status(self) -> Status:
        """Return what this member knows of the master."""
        return self._status

    def members(self) -> dict[str, Seat]:
        """Return the members by name, as far as this one knows; `peer` is the address. Any thread may call this."""
        return dict(self._seats)

    def change_members(
        self, *, add: Mapping[str, str] | None = None, promote: Iterable[str] = (), remove: Iterable[str] = (),
        move: Mapping[str, str] | None = None, force: bool = False,
    ) -> Future[dict[str, Seat]]:
        """Change the members in one step; the result is `members` after it. Any member and any thread may call this.

        `add` names learners, which get all values but don't vote, and `move` gives members new addresses. `force`
        allows an even number of voters. The future's exception is Refused, whose text says why, or Ended; a change may
        be repeated. Raises ValueError for an invalid name or address.
        """
        request = Request(member_texts(add), member_texts(move), names_of(promote), names_of(remove), force)
        self._check_private({**(add or {}), **(move or {})})
        result: Future[dict[str, Seat]] = Future()
        result.set_running_or_notify_cancel()
        with self._lock:
            if not (is_over := self._over):
                self._requests[result] = request
                self._wake(self._begin_changes)
        if is_over:
            result.set_exception(Ended())
        return result

    def _begin_changes(self) -> None:
        with self._lock:
            requests = [(result, request) for result, request in self._requests.items() if result not in self._begun]
        for result, request in requests:
            self._begun.add(result)
            self._changes.begin(request, partial(self._end_change, result))

    def _end_change(self, result: Future[dict[str, Seat]], error: Refused | None) -> None:
        self._begun.discard(result)
        with self._lock:
            if self._requests.pop(result, None) is None:
                return
        if error is None:
            result.set_result(self.members())
        else:
            result.set_exception(error)

    def snapshot(self) -> Snapshot:
        """Return a snapshot for the program to take, of its state after the last value that `on_value` got.

        Call this in the thread of `run`: in `on_value`, whose value then belongs to it, or when a future ends. Raises
        RuntimeError elsewhere, and without `on_snapshot`, which a later start would need.
        """
        if self._on_snapshot is None:
            raise RuntimeError("a Log that takes snapshots needs on_snapshot")
        if get_ident() != self._thread:
            raise RuntimeError("a snapshot begins in the thread of `run`, such as in on_value")
        return Snapshot(self._session.delivery.moment(), self._report)

    def _report(self, report: Report) -> None:
        with self._lock:
            over = self._over
            if not over:
                self._reports.add(report)
                self._wake(lambda: self._saver.wake())
        if over:
            report.done[0].set_exception(Ended())

    def recover(self, *, yes: bool = False, log: str | None = None) -> dict[str, Any]:
        """Describe this stopped member's best log, or the named one, as `fastpaxos-live recover --json` does.

        With `yes`, all members go on from that log, for when a majority has lost its data: values that only other logs
        have are lost. Raises DataDirError if the directory is in use, is another member's, or has no usable log.
        """
        from ..ops.backup.recover import recover_directory  # late: few programs need the tools
        from ..ops.errors import CommandFailed

        config, me = self._config, self._me
        with closing(ReadOnlyDirectory(me.data)) as directory:
            recalled = recall(directory, config.id, me.name)  # after changes of members, the id is not its place
        identity = Identity(config.id, config.name, recalled.own if recalled else me.id, me.name)
        try:
            return recover_directory(me.data, yes=yes, log=log, identity=identity)[1]
        except CommandFailed as error:
            raise DataDirError(str(error)) from None

    def stop(self) -> None:
        """End `run`; a master hands over first. May be called from any thread."""
        self._stopping = True
        self._wake(self._ended.set)

    def run(self) -> None:
        """Be a member until `stop`. Raises RuntimeError at a second call, or if the system refuses its threads.

        Raises the error that ended the member, with a text of one line: DataDirError, LostState, OSError, or Fatal,
        such as Removed, MustRebuild, Outnumbered or LevelUnsupported. Also raises the exceptions of the callbacks.
        """
        with self._lock:
            if self._running:
                raise RuntimeError("this member runs already, or has ended; another Log can take its place")
            self._running = True
        self._session.values.thread = self._session.waiting_barriers.thread = get_ident()
        try:
            uvloop.run(self._run())
        finally:
            with self._lock:
                self._over = True
            while self._reports.first() is not None:
                for result in self._reports.end():
                    if result.set_running_or_notify_cancel():
                        result.set_exception(Ended())
            while self._requests:
                self._requests.popitem()[0].set_exception(Ended())
            self._session.close()

    def _wake(self, work: Callable[[], None]) -> None:
        # Lets the loop do that soon, if there is one.
        with self._lock:
            if self._loop is not None:
                self._loop.call_soon_threadsafe(work, context=self._variables)

    def _touch(self) -> None:
        self._edge.touch()

    async def _run(self) -> None:
        me, config, new = self._me, self._config, self._new
        own_logger.set(self._logger)
        is_library.set(True)
        self._variables = copy_context()
        directory, runtime = KeptDirectory(me.data), AsyncioRuntime(str(me.data))
        try:
            runtime.start_threads()
            known = None
            if self._joins and recall(directory, config.id, me.name) is None and not (known := await self._join()):
                return
            while True:
                cell = at_start(config, me.name, known)
                me = self._me = cell.replica(me.name)
                if level := level_to_raise(cell, me.name):
                    address = self._own_address()
                    await call_roll(cell, me.name, level, self._secret, address, lambda _: not self._stopping)
                    if self._stopping:
                        return
                host = Host(
                    runtime, LIMITS, directory, Identity(config.id, config.name, me.id, me.name), new=new,
                    replicas=len(config.replicas), fsync=str(config.fsync), segment_bytes=SEGMENT_BYTES,
                    reuse=self._reuses, seats=[replica.seat() for replica in config.replicas], known=known,
                    begins_with_all=config.bootstrap == "all")
                try:
                    with unshared(directory.descriptors):
                        return await self._serve(runtime, host)
                except (Installed, Moved) as reason:  # the member restarts from that snapshot, or at that address
                    self._logger.info(str(reason))
                    new, self._error = False, None
                    self._ended.clear()
                finally:
                    self._connections.end_all()
        finally:
            runtime.close()
            directory.release()

    async def _join(self) -> Membership | None:
        config, me = self._config, self._me
        me.data.mkdir(mode=0o700, parents=True, exist_ok=True)
        others = [replica.peer for replica in config.replicas if replica.name != me.name]
        return await await_seat(me.name, others, handshake_key(config.id, self._secret), lambda: self._stopping)

    def _make(self, own: Config) -> Driven:
        config = self._config
        settings = replica_config(config, self._me.name, secrets.randbits(64), secret=self._secret)
        self._session.restart(load_core(self._core).LogMember(settings | own), self._me.id)
        self._thread = get_ident()
        return Driven(self._session)

    def _load(self, driven: Driven, directory: Directory, cell_id: int, instance: int) -> Callable[[], bool]:
        moment = read_moment(directory, cell_id, instance)
        return driven.begin_after(moment, partial(self._deliver_snapshot, directory, cell_id, moment))

    async def _serve(self, runtime: AsyncioRuntime, host: Host) -> None:
        self._data_dir = host.data_dir
        started = host.recover(
            self._make, self._load, beat_us=self._config.lease.heartbeat_ms * 1000, touch=self._touch,
            on_end=self._end, smaller="name all members again")
        async with AsyncExitStack() as on_error:
            on_error.callback(started.storage.close)
            links = self._start(host, started, on_error)
            self._edge.start()
            on_error.pop_all()
        links.start()
        with self._lock:
            self._loop = asyncio.get_running_loop()
        self._begun.clear()
        self._begin_changes()
        try:
            if not self._stopping:
                with unshared(links.listener.descriptors):
                    await self._ended.wait()
            if self._error is None and host.verdict is None:
                await runtime.complete(partial(host.heal_before_stop, lambda: False))
                if isinstance(host.verdict, MustRebuild):  # the program may have the only copy of its last values
                    self._error = host.verdict
            if self._error is None and host.verdict is None:
                await runtime.complete(partial(hand_over_before_stop, host.context))
        finally:  # also after Ctrl-C or the program's error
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
        if self._error is not None:
            raise self._error

    async def _abandon_edge(self) -> None:
        with suppress(Fatal):  # the error of the start says more
            await self._edge.stop()

    def _start(self, host: Host, started: Started[Driven], on_error: AsyncExitStack) -> Links:
        # Binds the address, makes the edge, and starts the host.
        config, me, loop = self._config, self._me, asyncio.get_running_loop()
        storage, driven, found, *_ = started
        terms = cell_terms(config, self._secret)
        # Keeps this member from being mistaken for a replica of a database.
        terms = terms._replace(settings={**terms.settings, "operations": "own"})
        address = self._own_address()
        links = Links(
            loop, host.greeter(terms), me.id, {me.id: address}, host.first_call, driven.member.meet_peer, self._adopt,
            host.on_state_lost, roster=host.roster, drop=lambda *link: self._edge.drop_peer(*link))
        on_error.push_async_callback(links.close)

        def on_own_seat(seat: Seat) -> None:
            if seat.peer not in (str(me.peer), str(address)):
                host.fail(Moved(f"this member has the new address {seat.peer}"))

        def on_divergence(master: int, instance: int) -> None:
            host.fail(LogDiverged(me.name, self._name_of(master) or f"#{master}", instance, str(me.data)))

        def after_turn(wall_ms: int) -> bool:
            host.roster.poll()
            return self._session.go_on(wall_ms)

        host.following.watch_own(on_own_seat)
        host.roster.subscribe(partial(self._follow, host.roster))
        self._follow(host.roster)
        self._changes = Changes(host.context, host.first_call)
        self._session.on_members = self._changes.on_message

        hooks = Hooks(
            lambda *_: (b"",), _ignore, _ignore, partial(self._lost, links), host.fail, on_divergence, _ignore,
            partial(host.on_disk_full, effect="values wait"), _ignore, host.on_parts, host.data_dir.record_lease,
            host.catch_up.begins_at, host.data_dir.record_level, after_member_turn=after_turn,
        )
        self._edge = load_edge(self._core)(
            loop, driven, len(config.replicas), me.id, storage, found.position, config.fsync, hooks)
        on_error.push_async_callback(self._abandon_edge)
        loop.set_exception_handler(partial(self._on_exception, host))
        self._saver = Saver(host.context, host.files, self._reports)
        warn_of_copy_on_write(str(me.data))
        host.start(self._saver, config.lease.replica_ms * 1000)
        self._edge.sync_marks(self._syncs_marks)
        if self._new:
            host.run_as_founder(lambda: config.founders)
        return links

    def _follow(self, roster: Roster) -> None:
        self._seats = {seat.name: seat for seat in roster.seats.values()}

    def _name_of(self, id: int) -> str | None:
        return next((seat.name for seat in self._seats.values() if seat.id == id), None)

    def _on_reign(self, reign: Reign) -> None:
        before, name = self._status, (self._name_of(reign.master) or f"#{reign.master}") if reign.master else None
        self._status = Status(name, reign.master == self._me.id, reign.epoch)
        if name is not None:
            event = "master back" if reign.epoch == before.epoch else "master elected"
            self._logger.info(event, master=name, epoch=reign.epoch)
        elif not self._over:
            self._logger.info("master lost", master=before.master)
        if (on_master := self._on_master) is not None:
            self._on_master = None  # if it raises, a last call must not replace that error
            on_master(self._status)
            self._on_master = on_master

    def _own_address(self) -> tuple[str, int]:
        # The log's, unless it is another machine's: a member that was moved while it was down knows only the old one.
        given = self._config.replica(self._me.name).peer
        address = given
        with suppress(OSError):
            address = self._me.peer if self._me.peer != given and local_endpoints(self._me.peer) else given
        if not self._may_be_public and not all(is_loopback(place[0]) for _, place in local_endpoints(address)):
            raise OSError(EACCES, f"can't listen on {address}: it {_UNPROTECTED}")  # the log has moved this member
        return address

    def _adopt(self, sock: socket, peer: int, channel: int) -> None:
        self._connections.add(sock, peer, channel)
        self._edge.adopt_peer(sock, peer, channel)
        if not channel:
            self._logger.info("peer connected", peer=peer)

    def _lost(self, links: Links, peer: int, channel: int, refused: bool) -> None:
        self._connections.end(peer, channel)
        links.lost(peer, channel, refused)
        if not channel:
            self._logger.info("peer lost", peer=peer)

    def _check_generation(self) -> None:
        # A member that rebuilds within one run may find a recovered log, which has other values at the same instances.
        generation = self._data_dir.meta.generation
        if self._generation not in (0, generation):
            raise MustRebuild(
                "the log was recovered, and may lack values that this program has got: start it with an empty state")
        self._generation = generation

    def _deliver_snapshot(self, directory: Directory, cell_id: int, moment: Moment) -> None:
        if self._on_snapshot is None:
            raise RuntimeError(
                f"only a snapshot has the values up to instance {moment.number}: this Log needs on_snapshot")
        with open_data(directory, cell_id, moment) as data:
            self._on_snapshot(moment.number, data)

    def _end(self, error: BaseException) -> None:
        if not self._ended.is_set():
            self._error = error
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
