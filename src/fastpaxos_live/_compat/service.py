"""The classes and functions that `server/commands/` had in earlier releases, as adapters around `service/`.

Only a program that uses one of them imports this module; `aliases.py` gives them their paths. The adapters are made
for a bare replica: they take a function `later` in place of a runtime, and poll where the service is told.
"""

import secrets
import time
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Container, Generator, Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from inspect import iscoroutine
from math import inf
from types import SimpleNamespace
from typing import Any, NamedTuple, cast

import structlog

from .._api import Levels, ReplicaDriver, Waiting
from ..config.cell import CellConfig, ReplicaConfig
from ..config.fsync import APPENDFSYNC as FSYNC  # noqa: F401
from ..config.logged import OBEYS, OF_CELL, Row
from ..config.memory import memory_bytes
from ..config.redis_only import WITHOUT_EFFECT as INERT
from ..config.settings import BY_NAME, RedisTable
from ..config.values import text_of
from ..disk.transfer import Part
from ..host.context import Context as HostContext
from ..host.limits import HostLimits
from ..host.pushes.hub import NO_PUSHES, Hub
from ..host.pushes.outlets import Listener
from ..host.runtime import Task, sleep
from ..host.settings import FSYNC_POLICY
from ..scripts import catalog
from ..server.dumps import Converter
from ..server.system import OsSystem
from ..service import arguments, counters, limits, settings, transactions
from ..service.arguments import Args
from ..service.client_lists import RemoteLists
from ..service.clients import Client as Connection
from ..service.commands import client as client_commands
from ..service.commands import pubsub
from ..service.commands import tools as tool_commands
from ..service.commands.config import ConfigCommands
from ..service.commands.introspection import fill_caches, help_lines
from ..service.commands.sync import EOF, ONLY_DUMP, ONLY_FUNCTIONS
from ..service.dispatch import handler_name
from ..service.info import view
from ..service.lookup import HintLog
from ..service.peers import Peers
from ..service.rate_limit import LogLimit
from ..service.reply import LATER, CommandError
from ..service.request import Request, Scheduler
from ..service.service import Service
from ..service.tools import monitor, pause, slowlog, spikes, tools
from ..service.users import acl_log, gate
from ..service.users.book import Book
from ..service.users.table import Send, UserTable
from ..service.wait import CopyCounter
from ..service.waiting import Condition, Conditions, Future
from ..spec.commands import COMMANDS, Command
from ..spec.levels import LEVEL_MESSAGES
from ..spec.rights import LOGIN_ANONYMOUS

POLL_S = 0.01
VERSION_OF_REDIS = RedisTable().version
FIRST_LEVELS = Levels(1, 1, 1, [])
NO_WAITING = Waiting(0, 0, 0)

Later = Callable[[float, Callable[[], None]], Any]
Touch = Callable[[], None]
Replies = tuple[object, object]
Steps = Generator[None, None, object]


# --- a runtime, a system and a host around a bare replica


@dataclass
class _Timer:
    call: Callable[[], None] | None
    own: Any = None  # what `later` has returned

    def cancel(self) -> None:
        self.call = None
        if self.own is not None:
            self.own.cancel()


class _Runtime:
    """The clocks of the process, with the timers of `later`. Those may run in a virtual time, which is faster."""

    log = structlog.get_logger()

    def __init__(self, later: Later | None) -> None:
        self.later = later
        self._ahead_s = 0.0

    def now(self) -> float:
        return time.monotonic() + self._ahead_s

    def boot_us(self) -> int:
        return time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1000

    def wall_ms(self) -> int:
        return time.time_ns() // 1_000_000

    def random_id(self) -> int:
        return secrets.randbits(64)

    def call_later(self, delay_s: float, call: Callable[[], None]) -> _Timer:
        timer = _Timer(call)
        due = self.now() + delay_s

        def fire() -> None:
            if timer.call is not None:
                self._ahead_s += max(0.0, due - self.now())
                timer.call()

        assert self.later is not None
        timer.own = self.later(delay_s, fire)
        return timer


def _runtime(later: Later | None = None) -> Any:
    return _Runtime(later)


def _polled(conditions: Conditions, runtime: Any) -> Conditions:
    # The former drivers report no turns.
    async def until(condition: Condition, timeout_s: float, *given: Hashable) -> bool:
        deadline = runtime.now() + timeout_s
        while not condition(*given) and runtime.now() < deadline:
            await sleep(POLL_S)
        return bool(condition(*given))

    vars(conditions)["until"] = until
    return conditions


def _lacking(*_: object) -> Any:
    raise RuntimeError("this needs a serving process")


def _system() -> OsSystem:
    return OsSystem(
        secret=None,
        certificates=None,
        profile=dict,
        watch_turns=lambda is_on: None,
        stop=_lacking,
        send_own=_lacking,
        send_to_cell=_lacking,
        send_dump=_lacking,
    )


def _host(replica: ReplicaDriver, cell: CellConfig, name: str, touch: Touch, runtime: Any) -> Any:
    meta = SimpleNamespace(
        cell=cell.name, cell_id=cell.id, replica=name, replica_id=cell.replica(name).id, generation=0
    )
    data_dir: Any = SimpleNamespace(meta=meta)
    context = HostContext(runtime, HostLimits(), replica, data_dir, cast(Any, None), (), touch, _lacking)
    roster: Any = SimpleNamespace(
        seats={each.id: each.seat() for each in cell.replicas},
        is_managed=cell.is_managed,
        known=None,
        generation=0,
        poll=lambda: None,
        subscribe=lambda on_change: None,
    )
    context.roster = roster
    return SimpleNamespace(
        context=context,
        runtime=runtime,
        limits=context.limits,
        data_dir=data_dir,
        roster=roster,
        tuning=None,
        faults=SimpleNamespace(known=0),
        health=SimpleNamespace(has_sentinels=False, awaited=list, assessment=None, peer_facts=None, lost_files=""),
    )


def _started(runtime: Any, work: Awaitable[object], then: Callable[[Any], None]) -> Task:
    return Scheduler(runtime, cast(Conditions, None)).start("", work, then)


# --- records


class Client(Connection):
    """One connection."""

    def __init__(
        self,
        conn: int,
        id: int,
        address: str,
        local: str,
        since: float | None = None,
        last: str = "",
        name: str = "",
        lib_name: str = "",
        lib_version: str = "",
        resp: int = 2,
        redirect: bool = False,
        readonly: bool = False,
        container: str = "",
        sleep: Any = None,
        muted: bool = False,
        ends: bool = False,
        head: str = "",
        flags: str = "",
        tail: str = "",
        login: int = LOGIN_ANONYMOUS,
        user: str = "default",
        switches: str = "",
        *,
        takes_reply: Callable[[bytes], None] | None = None,
    ) -> None:
        since = time.monotonic() if since is None else since
        super().__init__(conn, id, address, local, since, last, container, name, lib_name, lib_version, resp)
        self.redirect = redirect
        self.readonly = readonly
        self.muted = muted
        self.ends = ends
        self.login = login
        self.user = user
        self.switches = switches
        self.sleep = sleep
        self.head = head
        self.flags = flags
        self.tail = tail
        self.takes_reply = takes_reply

    def rename(self) -> None:
        """Do nothing: `line` always shows the present fields."""


@dataclass(slots=True)
class Counters(counters.Counters):
    """The counters outside of the core."""

    started: float = field(default_factory=time.monotonic)
    run_id: str = field(default_factory=lambda: secrets.token_hex(20))


@dataclass(slots=True)
class Refusal(acl_log.Refusal):
    """An entry of ACL LOG."""

    at: float = field(default_factory=time.monotonic, compare=False)


class Begun(NamedTuple):
    """A request that Python has begun to answer."""

    command: str
    args: list[bytes]
    at_ns: int


class View(view.View):
    """The readings from which one reply to INFO is made."""

    def __init__(
        self,
        status: Any,
        counts: Any,
        drops: dict[str, int],
        cell: CellConfig,
        me: ReplicaConfig,
        counters: counters.Counters,
        saving: Any,
        checks: Any,
        memory: Any,
        not_ready_reason: str = "",
        levels: Levels = FIRST_LEVELS,
        failover: tuple[str, str] = ("no-failover", ""),
        assess: Any = None,
        certificate_days: int | None = None,
        pushes: Any = NO_PUSHES,
        stored: Any = catalog.NOTHING,
        secret_step: str | None = None,
        tools: Any = None,
        waiting: Waiting = NO_WAITING,
        blocked: int = 0,
        generation: int = 0,
        is_certificate_due: bool = False,
        *,
        callers: tuple[Any, ...] = (),
        needs_map: bool = False,
        fsync: str = "",
        settings: tuple[Row, ...] = (),
        **newer: Any,
    ) -> None:
        given = {name: value for name, value in locals().items() if name in view.View.__dataclass_fields__}
        defaults: dict[str, Any] = {"cluster": None}
        defaults |= {"system": _system(), "uptime_s": int(time.monotonic() - counters.started), "denied": Counter()}
        defaults |= {"is_copying": False, "silent_cells": {}, "is_moving": False}
        defaults["values"] = {name: text_of(cell.value_of(setting)) for name, setting in BY_NAME.items()}
        given["fsync"] = fsync or str(cell.fsync)
        super().__init__(**defaults | given | newer)


# --- parts that took callbacks, or had clocks of their own


class Gate(gate.Gate):
    """The users of one replica, and its ACL LOG."""

    def __init__(self, replica: ReplicaDriver, password: bytes | None) -> None:
        super().__init__(replica, password, _Runtime.log.warning)
        self._acl_log = acl_log.AclLog(_runtime())
        self.refusals = self._acl_log.entries

    def note(self, refusal: acl_log.Refusal, most: int) -> None:
        """Add a refusal to ACL LOG, which has at most that many entries."""
        self._acl_log.add(refusal, most)


class Hints(HintLog):
    """Logs the alternatives to unsupported commands."""

    def __init__(self) -> None:
        super().__init__(_runtime())


class Monitors(monitor.Monitors):
    """The monitoring connections of one replica."""

    def __init__(self, push: Callable[[int, bytes], object]) -> None:
        super().__init__(push, time.time_ns)


class SlowLog(slowlog.SlowLog):
    """The slow log of one replica."""

    def __init__(self) -> None:
        super().__init__(_runtime().wall_ms)


class Spikes(spikes.Spikes):
    """The latency monitor of one replica."""

    def __init__(self, replica: ReplicaDriver, later: Later) -> None:
        super().__init__(replica, _runtime(later), dict)


class ClientPause(pause.ClientPause):
    """The pause of one replica's clients."""

    def __init__(self, replica: ReplicaDriver, touch: Touch, later: Later) -> None:
        super().__init__(replica, _runtime(later), touch)


class Tools(tools.Tools):
    """The tools of one replica."""

    def __init__(
        self,
        replica: ReplicaDriver,
        clients: Mapping[int, Any],
        address_of: Callable[[int], str],
        push: Callable[[int, bytes], object],
        touch: Touch,
        later: Later,
    ) -> None:
        super().__init__(replica, _runtime(later), _system(), touch, clients, address_of, push)


class Change(NamedTuple):
    """A request to change users."""

    login: int
    flags: int
    edit: Callable[[Book], None]
    end: Callable[[Book | str], None]  # gets the new users, or an error with its code


class UserChanges:
    """The changes that the clients of one replica have asked for."""

    def __init__(self, gate: gate.Gate, send: Send, later: Later) -> None:
        self._runtime = _runtime(later)
        self._send = send
        conditions = _polled(Conditions(self._runtime, lambda is_on: None), self._runtime)
        self._table = UserTable(gate._replica, gate, conditions, send)

    def add(self, change: Change) -> None:
        """Queue a change. Its `end` is called once, and never before this returns."""

        async def store() -> Book:
            await sleep(0)
            return await self._table.store(change.login, change.flags, change.edit)

        _started(self._runtime, store(), lambda result: change.end(result if isinstance(result, Book) else str(result)))


@dataclass(slots=True)
class Waiter:
    """One WAIT."""

    wanted: int
    until: float
    answer: Callable[[int], None] | None  # None: the request has ended
    question: int
    count: int
    instance: int = 0

    def cancel(self) -> None:
        self.answer = None

    def end(self) -> None:
        answer = self.answer
        self.answer = None
        if answer is not None:
            answer(self.count)


class Copies:
    """The clients that wait for copies at one replica."""

    def __init__(self, replica: ReplicaDriver, touch: Touch, later: Later, is_stopping: Callable[[], bool]) -> None:
        readiness = type("Readiness", (), {"is_stopping": property(lambda _: is_stopping())})()
        self._runtime = _runtime(later)
        self._peers = Peers(replica, self._runtime, touch)
        self._counter = CopyCounter(replica, self._runtime, self._peers, readiness)

    def wait(self, wanted: int, timeout_s: float, answer: Callable[[int], None]) -> Waiter:
        """Answer with the count once it is high enough, or after that time; 0: there is no limit."""
        waiter = Waiter(wanted, time.monotonic() + (timeout_s or inf), answer, 0, 0)

        def end(count: int) -> None:
            waiter.count = count
            waiter.end()

        _started(self._runtime, self._counter.count(wanted, timeout_s or inf), end)
        return waiter

    def on_frame(self, peer: int, frame: Part) -> None:
        """Take a question or an answer."""
        self._peers.on_frame(peer, frame)


class ClientLists:
    """Asks the peers of one replica for their connections, and answers them."""

    describe: Callable[[Iterable[Any]], Iterator[str]]

    def __init__(self, replica: ReplicaDriver, id: int, clients: Mapping[int, Any], touch: Touch, later: Later) -> None:
        self._runtime = _runtime(later)
        self._peers = Peers(replica, self._runtime, touch)
        self._lists = RemoteLists(replica, self._runtime, self._peers, id, clients, lambda some: self.describe(some))

    def peers(self) -> list[int]:
        """Return the replicas that can be asked."""
        return self._lists.peers()

    def fetch(self, then: Callable[[list[str]], None]) -> None:
        """Call `then` with the lines of the peers."""
        _started(self._runtime, self._lists.fetch(), lambda lines: then([*lines]))

    def on_frame(self, peer: int, frame: Part) -> None:
        """Take a question or a page."""
        self._peers.on_frame(peer, frame)


# --- settings


class Setting(NamedTuple):
    """A setting that can be changed while the replica runs."""

    initial: str
    read: Callable[[str], str]


_ROWS = {name: Setting(text_of(row.field.default), row.parse) for name, row in BY_NAME.items() if not row.use.is_fixed}
OF_OPERATOR = {name: row for name, row in _ROWS.items() if BY_NAME[name].use.is_for_operators}
EFFECTIVE = {name: row for name, row in _ROWS.items() if name not in OF_OPERATOR}
WITHOUT_EFFECT = {name: Setting(*inert) for name, inert in INERT.items()} | {"acllog-max-len": _ROWS["acllog-max-len"]}
ENCODINGS = {name: (of_core, _ROWS[name]) for name, of_core in limits.ENCODING_FIELDS.items()}
IN_FILE = {BY_NAME[name].key: name for name in OF_CELL if BY_NAME[name].table != "redis"}
NEVER_LOCAL = {name for name in OF_CELL if not BY_NAME[name].use.may_stay_local}
UNITS = {"": 1, "b": 1, "k": 1000, "kb": 1 << 10, "m": 1000**2, "mb": 1 << 20, "g": 1000**3, "gb": 1 << 30}


class Settings:
    """The settings that CONFIG GET shows."""

    tuning: Any = None

    def __init__(self, cell: CellConfig, me: ReplicaConfig, replica: ReplicaDriver, hub: Hub | None = None) -> None:
        self._settings = settings.Settings(cell, me, replica.memory()["limit"], _Runtime.log)
        clients_bytes = partial(cell.computed, BY_NAME["maxmemory-clients"], me.name, memory_bytes())
        limits.subscribe_core(self._settings, replica, time.time_ns, clients_bytes)
        if hub is not None:
            limits.subscribe_hub(self._settings, hub)

    @property
    def values(self) -> dict[str, str]:
        return self._settings.values

    @property
    def of_operator(self) -> dict[str, str]:
        return {name: self._settings[name] for name in (FSYNC_POLICY, OBEYS)}

    def fsync_in_force(self) -> str:
        return str(self.tuning.in_force if self.tuning else self._settings[FSYNC_POLICY])

    def generation(self) -> int:
        return int(self.tuning.generation if self.tuning else 0)

    def rows(self) -> list[Row]:
        return self._settings.rows()

    def read(self, name: str, value: str) -> str:
        return self._settings.parse(name, value)

    def set(self, pairs: list[tuple[str, str]]) -> None:
        self._settings.change(self._settings.parse_all(pairs))


# --- the context of the handlers


def _part(path: str) -> Any:
    # Returns a property for the attribute of the service at that path.
    *owners, name = path.split(".")

    def owner(context: "Context") -> Any:
        found = context._service
        for each in owners:
            found = getattr(found, each)
        return found

    return property(lambda self: getattr(owner(self), name), lambda self, value: setattr(owner(self), name, value))


def _around(kind: type, **parts: object) -> Any:
    # Returns an adapter around parts that the service has built.
    adapter: Any = object.__new__(kind)
    vars(adapter).update(parts)
    return adapter


class _UnloggedCell:
    """Hides the level from CONFIG SET until the program has given the context a way to log changes."""

    def __init__(self, context: "Context") -> None:
        self._context = context

    def __getattr__(self, name: str) -> Any:
        return getattr(self._context._service.cell, name)

    @property
    def level(self) -> int:
        return self._context._service.cell.level if "user_changes" in vars(self._context) else 0

    async def await_level_for_settings(self, request: Request, level: int) -> None:
        if self.level:
            await self._context._service.cell.await_level_for_settings(request, level)


class Context:
    """A replica, its cell, its clients and its counters."""

    user_changes: UserChanges

    cell = _part("cell.config")
    me = _part("cell.me")
    readiness = _part("cell.readiness")
    clients = _part("clients.by_conn")
    numbered = _part("clients.by_id")
    gate = _part("access.gate")
    counters = _part("counters")
    failover = _part("failover")
    hub = _part("hub")
    saving = _part("saving")
    tools = _part("tools")
    host = _part("_host.context")
    has_sentinels = _part("_host.health.has_sentinels")
    later = _part("_host.runtime.later")
    stop = _part("_system.stop")
    certificates = _part("_system.certificates")
    secret_step = _part("viewer._secret_step")

    def __init__(self, replica: ReplicaDriver, cell: CellConfig, name: str, touch: Touch, later: Later) -> None:
        runtime = self._runtime = _runtime(later)
        system = _system()
        system.send_own = lambda *request: self.user_changes._send(*request)
        service = self._service = Service(_host(replica, cell, name, touch, runtime), cell, system)
        _polled(service.conditions, runtime)
        self._config = next(group for group in service.dispatcher._groups if isinstance(group, ConfigCommands))
        vars(self._config)["_cell"] = _UnloggedCell(self)
        vars(self.gate).update(refusals=service.access.log.entries, note=service.access.log.add)
        self.replica = replica
        self.touch = touch
        self.roster = None
        self.settings = _around(Settings, _settings=service.settings)
        self.copies = _around(Copies, _runtime=runtime, _peers=service.peers, _counter=service.copies)
        self.client_lists = _around(ClientLists, _runtime=runtime, _peers=service.peers, _lists=service.lists)
        self.messages = LogLimit("suppressed DEBUG LOG messages", runtime.now, runtime.log)
        self.failures = service.dispatcher._scheduler._failures
        self.stepping: deque[tuple[Client, Steps]] = deque()
        self.shutdowns: dict[int, Client] = {}
        self.shortcuts = service.shortcuts

    def _request(self, client: Connection, args: Args | None = None) -> Request:
        request = self._service.dispatcher.request(client, client.last, args or [])
        request._deliver = lambda _, value: None if value is LATER else self.answer(client, value)
        return request

    def _run(self, client: Connection, work: Any) -> object:
        # Returns or raises what a former handler did: the reply if there is no wait, and otherwise LATER.
        if not iscoroutine(work):
            return work
        results: list[object] = []
        take: Callable[[object], None] = results.append
        task = self._service.dispatcher._scheduler.start(client.last, work, lambda result: take(result))
        if not results:
            take = self._request(client).answer
            client.task = task
            return LATER
        if isinstance(results[0], CommandError):
            raise results[0]
        return results[0]

    def _after(self, client: Connection, wait: Callable[[Request], Any], make: Callable[[], object]) -> object:
        async def work() -> object:
            await wait(self._request(client))
            return make()

        return self._run(client, work())

    def answer(self, client: Connection, value: object) -> None:
        request = Request(client, client.last, [], False, cast(Scheduler, None), _lacking)
        if (takes_reply := getattr(client, "takes_reply", None)) is not None:
            takes_reply(self._service.dispatcher._encode(request, value))
        else:
            self._service.dispatcher._deliver(request, value)

    def ask_redirects(self, client: Connection) -> None:
        self._service.clients.ask_redirects(client)

    def current(self, client: Connection, make: Callable[[], object]) -> object:
        return self._after(client, self._service.cell.catch_up, make)

    def cut(self, client: Connection) -> None:
        self._service.clients.cut(client)

    def failed(self, client: Connection) -> CommandError:
        return self._service.dispatcher._scheduler.failed(client.last)

    def follow(self, cell: CellConfig) -> None:
        self._service.cell.follow(cell)

    def is_in_transaction(self, client: Connection) -> bool:
        return self._request(client).in_transaction

    def level_error(self, level: int) -> str:
        return self._service.cell.level_error(level)

    def needs_map(self) -> bool:
        return bool(self.cell.cluster or self._service.agent.is_claimed)

    def set_monitor(self, client: Connection, on: bool) -> None:
        tool_commands.set_monitor(self.hub, self.tools, client, is_on=on)

    def update_core(self, client: Connection) -> None:
        self._service.clients.update_core(client)


class Commands:
    """Answers the requests that the core passes to Python."""

    def __init__(self, replica: ReplicaDriver, cell: CellConfig, name: str, touch: Touch, later: Later) -> None:
        self.context = Context(replica, cell, name, touch, later)
        self._service = self.context._service
        fill_caches()

    def on_open(self, conn: int, address: str) -> None:
        self._service.on_open(conn, address)
        new = self.context.clients[conn]
        client = Client(conn, new.id, address, new.local, new.since, switches=new.switches)
        self.context.clients[conn] = self.context.numbered[client.id] = client

    def own_newest(self, login: int) -> None:
        self._service.own_newest(login)

    def on_close(self, conn: int) -> None:
        if timer := getattr(self.context.clients.get(conn), "sleep", None):
            timer.cancel()
        self._service.on_close(conn)

    def handle(self, conn: int, args: Args) -> tuple[bytes, bool, bool] | None:
        return self._service.handle(conn, args)


class Execution:
    """Runs the notes of one transaction in order."""

    def __init__(self, context: Context, client: Client, run: Callable[[Args], bytes | None]) -> None:
        self._context = context
        self._client = client
        self._run = run

    def proceed(self) -> None:
        """Begin."""
        work = transactions.execute_notes(self._context.replica, self._client, self._reply_to)
        _started(self._context._runtime, work, lambda _: self._context.touch())

    async def _reply_to(self, args: Args) -> bytes:
        later: Future[bytes] = Future()
        self._client.takes_reply = later.set
        if (reply := self._run(args)) is None:
            reply = await later.get()
        self._client.takes_reply = None
        return reply or b""


class Dumps:
    """The dump that a replica is sending."""

    def __init__(self, context: Context, pin: Callable[[int, int], None]) -> None:
        self._context = context
        vars(context._service._system)["send_dump"] = Converter(context.me.data, pin)

    def begin(self, client: Client, with_keys: bool) -> None:
        """Begin to answer a client's SYNC. Raises CommandError."""
        client.sync_options = frozenset((EOF, ONLY_DUMP) if with_keys else (EOF, ONLY_DUMP, ONLY_FUNCTIONS))
        handler(COMMANDS["sync"])(self._context, client, [b"SYNC"])


# --- functions that took the context

Handler = Callable[[Any, Any, Args], object]


def handler(command: Command) -> Handler:
    """Return the function that answers this command or subcommand."""

    def answer(context: Context, client: Client, args: Args) -> object:
        container, _, sub = command.name.partition("|")
        if sub == "help":
            return help_lines(COMMANDS[container])
        request = context._request(client, args)
        return context._run(client, context._service.dispatcher.handler(command)(request))

    return answer


HANDLERS = {
    handler_name(command.name): handler(command)
    for container in COMMANDS.values()
    for command in (container, *container.subcommands)
    if not command.name.endswith("|help") and (not command.subcommands or command.name == "command")
}


def parse_timeout_ms(argument: bytes) -> int:
    return arguments.parse_timeout_ms(argument, time.time_ns() // 1_000_000)


def is_stranger(context: Context, client: Client) -> bool:
    return not context._service.access.is_authenticated(client)


def refusal(context: Context, client: Client, command: Command, args: Args) -> str | None:
    return context._service.access.refusal(client, command, args)


def authenticate(context: Context, client: Client, name: bytes, password: bytes, command: bytes) -> None:
    context._service.access.authenticate(context._request(client, [command]), name, password)


def with_users_for(
    context: Context, client: Client, name: bytes, password: bytes, make: Callable[[], object]
) -> object:
    return context._after(client, partial(context._service.access.await_password, name=name, password=password), make)


def log_in(context: Context, client: Client, login: int = LOGIN_ANONYMOUS, name: bytes = b"default") -> None:
    context._service.access.log_in(client, login, name)


def collect_denials(context: Context) -> None:
    context._service.access.collect_denials()


def note_admin_guess(context: Context, address: str, user: bytes) -> None:
    context._service.access.note_admin_guess(address, user)


def set_checked(context: Context, client: Client, changed: dict[str, str]) -> object:
    return context._run(client, context._config.set_parsed(context._request(client), changed))


def clients_to_kill(context: Context, client: Client, options: Args) -> list[Connection]:
    service = context._service
    return client_commands.clients_to_kill(service.clients, context.gate, client, options, context._runtime.now())


def lines_of(context: Context, clients: Iterable[Client]) -> Iterator[str]:
    return context._service.lines.of(clients)


def with_state(context: Context, client: Client, line: str, blocked: Container[int]) -> str:
    return context._service.lines.with_state(client, line, blocked)


def described(context: Context, client: Client, line: str) -> str:
    return context._service.lines.with_pushes(client, line)


def note_of(context: Context, client: Client, command: Command, args: Args) -> bytes | None:
    request = context._service.dispatcher.request(client, command.name, args)
    is_own_end = client_commands.kills_itself(context._service.clients, context.gate, request, context._runtime.now())
    return transactions.note_for(args) if transactions.can_wait_for_exec(command, args) and not is_own_end else None


def view_of(context: Context) -> view.View:
    return context._service.viewer.view()


def is_subscriber(context: Context, client: Client) -> bool:
    return context._service.clients.is_subscriber(client)


def context_error(context: Context, client: Client, command: Command) -> str | None:
    return pubsub.subscriber_error(command) if client.resp == 2 and is_subscriber(context, client) else None


def listener_of(context: Context, client: Client) -> Listener:
    return pubsub.listener_of(context.hub, client)


def at_level(context: Context, client: Client, make: Callable[[], object]) -> object:
    return context._after(client, partial(context._service.cell.require_level, level=LEVEL_MESSAGES), make)


def close_revoked(context: Context) -> None:
    context._service.pubsub.close_revoked()


def is_elsewhere(context: Context, id: int) -> bool:
    return context._service.control.is_elsewhere(id)


def control_client(context: Context, client: Client, id: int, what: int, replies: Replies = (0, 1)) -> object:
    async def work() -> object:
        return replies[await context._service.control.apply(what, id)]

    return context._run(client, work())


def on_client_control(context: Context, peer: int, frame: Part) -> None:
    context._service.peers.on_frame(peer, frame)


def poll_master(context: Context) -> ReplicaConfig | None:
    return context._service.sentinel.poll()


def in_steps(context: Context, client: Client, steps: Steps) -> object:
    return context._run(client, context._request(client).in_steps(steps))


def enqueue(context: Context, client: Client, steps: Steps) -> None:
    def later() -> Steps:
        yield
        return (yield from steps)

    in_steps(context, client, later())
