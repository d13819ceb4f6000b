"""A program's interface to its member of a log."""

import signal
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from threading import Lock, Thread, get_ident, main_thread
from typing import Any, BinaryIO, Literal

from ..config.cell import parse_address
from ..disk.datadir import DataDirError, Identity
from ..host.member_changes import Request
from ..host.roster import recall
from ..peers.seats import Seat
from ..server.files import ReadOnlyDirectory
from ..text.hosts import is_loopback
from ._values import Result
from .arguments import (
    LEASE,
    UNPROTECTED,
    Options,
    cell_of,
    check_arguments,
    check_callbacks,
    lease_of,
    member_texts,
    names_of,
)
from .member import Member
from .program import Batch, Call, Callbacks
from .session import Reign
from .snapshots import Snapshot
from .standings import View


@dataclass(frozen=True, slots=True)
class Status:
    """What a member knows. Another master may have been elected meanwhile. Two are equal if their masterships are."""

    master: str | None  # its name; None: this member can't reach any
    is_master: bool  # it is this member
    epoch: int  # of that master, or else of the last one: a fencing token, which grows with each mastership
    lag: int = field(default=0, compare=False)  # instances that another member has, and this program has not applied
    peers: Mapping[str, int | None] = field(default_factory=dict, compare=False)  # their lags; None: unknown
    is_catching_up: bool = field(default=True, compare=False)


@contextmanager
def _between_callbacks(end: Callable[[], None]) -> Iterator[None]:
    # The first Ctrl-C calls `end`, and is raised afterwards: within a callback it would leave half of a change.
    usual = signal.default_int_handler
    if get_ident() != main_thread().ident or signal.getsignal(signal.SIGINT) is not usual:
        yield
        return
    interrupts = []

    def note(*_: object) -> None:
        interrupts.append(signal.signal(signal.SIGINT, usual))
        end()

    signal.signal(signal.SIGINT, note)
    try:
        yield
    finally:
        if signal.getsignal(signal.SIGINT) is note:
            signal.signal(signal.SIGINT, usual)
    if interrupts:
        raise KeyboardInterrupt


class Log:
    """A log with the same values in the same order on every member.

    `run` occupies its thread until `stop`. In that thread it calls `on_value` with the instance and the bytes of every
    value, first for those that are in the log already. If a snapshot has the first values, it calls `on_snapshot`
    instead of them, with the last instance in it and a file to read. Other threads serve the peers and the files.

    Any thread may call the other methods, also before `run`. The futures of `submit`, `execute` and `barrier` can be
    awaited, too.
    """

    def __init__(
        self, members: Mapping[str, str], name: str, data: str | Path,
        on_value: Callable[[int, bytes], object] | None = None, *,
        on_batch: Callable[[Batch], Sequence[object] | None] | None = None,
        on_sync: Callable[[], bytes] | None = None, on_save: Callable[[], Generator[bytes]] | None = None,
        on_snapshot: Callable[[int, BinaryIO], None] | None = None, on_master: Callable[[Status], object] | None = None,
        cell: int, secret: bytes | None = None, new: bool | Literal["auto"] = False, fsync: str = "always",
        core: str | None = None, finish_upgrade: bool = False, join: bool = False, bootstrap: str = "all",
        insecure: bool = False, sync_mark: bool = False, election_timeout_ms: int = LEASE.election_timeout_ms,
        heartbeat_ms: int = LEASE.heartbeat_ms, listen: str | None = None, tls_dir: str | Path | None = None,
    ) -> None:
        """Configure the member. Raises ValueError for invalid settings.

        `members` maps the name of each member to its address ("host:port"), and is the same on all of them. `name` is
        this member's name, and `data` its directory. `cell` is a number that no other cell has. `secret` is 32 bytes
        that all members share. Addresses beyond loopback need it, or else `insecure`: then any host that reaches them
        may speak as a member. `fsync`, `sync_mark`, `tls_dir` and the two times are the settings of a cell. `listen`
        is where this member takes calls, if not at its address. `on_master` gets the `status` of each new mastership.

        `on_batch` takes the place of `on_value`: it gets a list of instances and values, and returns None or a result
        for each. A program with its state in its own files stores `position()` with each batch and each snapshot. Its
        `on_sync` makes them durable and returns that position, and its `on_save` yields a snapshot for a peer.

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
        callbacks = Callbacks(on_value, on_batch, on_snapshot, on_sync, on_save)
        check_callbacks(callbacks)
        check_arguments(members, cell, secret, core := core or "cython")
        lease = lease_of(election_timeout_ms, heartbeat_ms)
        self._options = Options(
            cell_of(members, data, cell, fsync, bootstrap, lease, tls_dir), name, core, secret,
            new=len(members) > 1 if new == "auto" else bool(new),  # nobody could tell one member that it had data
            reuses=new == "auto", joins=join, may_be_public=insecure or secret is not None, syncs_marks=sync_mark,
            finishes_upgrade=finish_upgrade, listen=None if listen is None else parse_address(listen))
        self._check_private({**members, **({} if listen is None else {"listen": listen})})
        self._member = Member(self._options, callbacks, self._on_reign)
        self._session, self._program = self._member.session, self._member.program
        self._on_master = on_master
        self._reign = Reign(0, 0)  # that the program has got to
        self._told = Status(None, False, 0)  # to `on_master`
        self._thread = 0  # of `run`
        self._running = Lock()

    def _check_private(self, members: Mapping[str, str]) -> None:
        for name, address in members.items():
            if not self._options.may_be_public and not is_loopback(parse_address(address).host):
                raise ValueError(f"{name!r}: {address} {UNPROTECTED}")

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
        """Return what this member knows of the master, and of how far the members are."""
        member, reign = self._member, self._reign
        master = reign.master if reign == self._session.reign else 0  # a loss does not wait for the backlog
        view = View() if member.standings is None or self._thread < 0 else member.standings.view
        applied = self._program.applied
        return Status(
            (member.name_of(master) or f"#{master}") if master else None, master == member.me.id, reign.epoch,
            lag=max(view.head, self._session.delivery.head, applied) - applied,
            peers={name: view.lags.get(seat.id) for name, seat in member.seats.items() if name != member.me.name},
            is_catching_up=view.goal is None or applied < view.goal)

    def _on_reign(self, reign: Reign) -> None:
        self._program.add(Call(partial(self._tell, reign)))

    def _tell(self, reign: Reign) -> None:
        self._reign = reign
        if (status := self.status()) != self._told and (on_master := self._on_master) is not None:
            self._told, self._on_master = status, None  # if it raises, a last call must not replace that error
            on_master(status)
            self._on_master = on_master

    def hand_over(self, to: str | None = None) -> Future[str]:
        """At the master, pass the mastership to that member, or to the best one; the result is the new master.

        The future's exception is Refused, whose text says why, or Ended.
        """
        return self._member.hand_over(to)

    def members(self) -> dict[str, Seat]:
        """Return the members by name, as far as this one knows; `peer` is the address. Any thread may call this."""
        return dict(self._member.seats)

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
        return self._member.change_members(request)

    def position(self) -> bytes:
        """Return what a program stores with the state that `on_batch` or `on_snapshot` is making.

        Raises RuntimeError outside the thread of `run`.
        """
        self._check_thread("a position is known")
        return self._program.position()

    def snapshot(self) -> Snapshot:
        """Return a snapshot for the program to take, of its state after the last value that it has got.

        Call this in the thread of `run`: in `on_value` or `on_batch`, whose values then belong to it, or when a
        future ends. Raises RuntimeError elsewhere, and without `on_snapshot`, which a later start would need.
        """
        if self._program.callbacks.on_snapshot is None:
            raise RuntimeError("a Log that takes snapshots needs on_snapshot")
        if self._program.callbacks.on_save is not None:
            raise RuntimeError("a Log with on_save asks for a snapshot when it needs one")
        self._check_thread("a snapshot begins")
        return Snapshot(self._program.moment(), self._member.report)

    def _check_thread(self, what: str) -> None:
        if get_ident() != self._thread:
            raise RuntimeError(f"{what} in the thread of `run`, such as in a callback")

    def recover(self, *, yes: bool = False, log: str | None = None) -> dict[str, Any]:
        """Describe this stopped member's best log, or the named one, as `fastpaxos-live recover --json` does.

        With `yes`, all members go on from that log, for when a majority has lost its data: values that only other logs
        have are lost. Raises DataDirError if the directory is in use, is another member's, or has no usable log;
        and with `yes`, if the log is trimmed, and does not fit the position that `on_sync` returns.
        """
        from ..ops.backup.recover import recover_directory  # late: few programs need the tools
        from ..ops.errors import CommandFailed

        config, me = self._options.config, self._member.me
        with closing(ReadOnlyDirectory(me.data)) as directory:
            recalled = recall(directory, config.id, me.name)  # after changes of members, the id is not its place
        identity = Identity(config.id, config.name, recalled.own if recalled else me.id, me.name)
        position = self._program.stored() if self._program.callbacks.on_sync else None
        try:
            return recover_directory(me.data, yes=yes, log=log, identity=identity, position=position)[1]
        except CommandFailed as error:
            raise DataDirError(str(error)) from None

    def stop(self) -> None:
        """End `run`; a master hands over first. May be called from any thread."""
        self._member.stop()

    def run(self) -> None:
        """Be a member until `stop`. Raises RuntimeError at a second call, or if the system refuses its threads.

        Raises the error that ended the member, with a text of one line: DataDirError, LostState, OSError, or Fatal,
        such as Removed, MustRebuild, Outnumbered or LevelUnsupported. Also raises the exceptions of the callbacks.
        """
        if not self._running.acquire(blocking=False):
            raise RuntimeError("this member runs already, or has ended; another Log can take its place")
        member, session = self._member, self._session
        self._thread = session.values.thread = session.waiting_barriers.thread = get_ident()
        thread = Thread(target=member.run, name="member", daemon=True)
        cause = None
        try:
            session.open()
            thread.start()
            with _between_callbacks(member.leave):
                self._program.serve(member.loan.wait)
        except BaseException as error:  # Ctrl-C, or the program's error
            cause = error
            raise
        finally:
            member.leave()
            if thread.ident is not None:
                thread.join()
            member.close(member.error if cause is None else cause)
            self._thread = -1
            self._tell(session.reign)
        if member.error is not None:
            raise member.error
