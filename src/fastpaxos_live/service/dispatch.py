"""Dispatch of the requests that the core passes to Python (`Replica.drain_calls`).

The core answers most commands itself. No handler may block the event loop for long: requests have a maximum length
(long_requests.py), expensive replies are built once and cached, and long lists take steps (`Request.in_steps`).
"""

from collections.abc import Callable, Iterable
from functools import partial
from types import CoroutineType

from ..codec.reply import unknown
from ..host.runtime import Runtime, Task
from ..interfaces import TAPPED, ReplicaDriver
from ..spec.commands import COMMANDS, Command
from ..spec.errors import ERR_ALONE, ERR_SCRIPT_ARITY, ERR_SCRIPT_BARRED, ERR_SCRIPT_DENIED, ERR_SCRIPT_UNKNOWN
from ..spec.limits import SCRIPTED
from .arguments import Args, text
from .audit import Audit
from .cell import Cell
from .clients import Client, Clients
from .commands.client import kills_itself
from .commands.introspection import help_lines
from .commands.pubsub import checked_at_once, subscriber_error
from .counters import Counters
from .lookup import HINTED, HintLog, NoCommand, TooLong, find, hint_of
from .reply import LATER, CommandError, Encoded, NotQueued, encode, encode_error
from .request import Request, Scheduler
from .tools.tools import Tools
from .transactions import bears_on_data, can_wait_for_exec, note_for, run_early_notes, run_late_notes, when_to_run
from .users.access import Access
from .witness import refusal_at_witness

Handler = Callable[[Request], object]
"""Returns the reply as a value of reply.py, or raises CommandError. A handler that may wait is a coroutine function."""

Reply = tuple[bytes, bool, bool]
"""What `Replica.answer` takes: the bytes, whether the connection ends, and whether an open transaction fails."""

NOT_WITH_WATCH = ERR_ALONE[1:-2].decode() + " with watched keys: send it before MULTI"
_ON_CONNECTIONS = ("readonly", "readwrite")  # a script has no connection
_ATTRIBUTES = str.maketrans("|-.", "___")


def handler_name(command: str) -> str:
    """Return the name of the function or method that answers a command, or a "container|subcommand"."""
    return command.translate(_ATTRIBUTES)


class Dispatcher:
    """Checks each request, runs its handler, and counts and times it."""

    def __init__(
        self,
        replica: ReplicaDriver,
        runtime: Runtime,
        touch: Callable[[], None],
        *,
        groups: Iterable[object],
        scheduler: Scheduler,
        cell: Cell,
        clients: Clients,
        access: Access,
        audit: Audit,
        tools: Tools,
        counters: Counters,
    ) -> None:
        """Take the objects and modules that have the handlers as `groups`."""
        self._replica = replica
        self._runtime = runtime
        self._touch = touch
        self._groups = tuple(groups)
        self._scheduler = scheduler
        self._cell = cell
        self._clients = clients
        self._access = access
        self._audit = audit
        self._tools = tools
        self._counters = counters
        self._hints = HintLog(runtime)
        self._handlers: dict[str, Handler] = {}  # by command, from its first request on

    def handler(self, command: Command) -> Handler:
        """Return the handler of a command or subcommand. Raises LookupError if no group has one."""
        container, _, sub = command.name.partition("|")
        if sub == "help":
            return lambda request: help_lines(COMMANDS[container])
        for group in self._groups:
            if callable(found := getattr(group, handler_name(command.name), None)):
                return found
        raise LookupError(command.name)

    def request(self, client: Client, name: str, args: Args) -> Request:
        """Return a request of a client for the command `name`."""
        in_transaction = client.conn != SCRIPTED and self._replica.client_seen(client.conn).queued >= 0
        return Request(client, name, args, in_transaction, self._scheduler, self._deliver)

    # --- requests of connections
    def handle(self, conn: int, args: Args) -> Reply | None:
        """Return the reply to a request, or None if it comes later. Raises nothing."""
        self._tools.drain()
        self._audit.drain()
        if conn == TAPPED:
            return None
        client = self._clients.by_conn[conn]
        try:
            if len(args) == 1 and (withheld := self._replica.withheld(conn)):  # it is executed, whatever the rights are
                return self._begin(self.request(client, "exec", args), self._end_transaction(client, withheld))
            command, request = self._admit(client, args)
            return self._queue(command, request) if request.in_transaction else self._execute(command, request)
        except NoCommand as error:
            return self._rejected(error), False, True
        except Exception:
            return encode_error(str(self._scheduler.failed(client.last))), False, False

    def _admit(self, client: Client, args: Args) -> tuple[Command, Request]:
        # Raises NoCommand for a request that is not even executed.
        if args[0].upper() in HINTED:
            self._hints.tell(client.address, text(args[0]), hint_of(text(args[0])))
        if client.is_proxied and args[0].upper() == b"SENTINEL":
            raise NoCommand(text(unknown(args)))
        command = find(args)
        client.last = command.name
        client.container = command.name.partition("|")[0]
        denied = None
        if not self._access.is_for_announcements(client, command, args):
            denied = self._access.refusal(client, command, checked_at_once(command, args))
            denied = denied or refusal_at_witness(self._cell, self._replica, command)
        if denied is None and client.resp == 2 and self._clients.is_subscriber(client):
            denied = subscriber_error(command)
        if denied is not None:
            raise NoCommand(denied, command.name)
        return command, self.request(client, command.name, args)

    def _rejected(self, error: NoCommand) -> bytes:
        if error.command:
            self._counters.rejected_calls[error.command] += 1
        return encode_error(str(error))

    def _execute(self, command: Command, request: Request) -> Reply | None:
        client = request.client
        self._tools.begin(client, command.name, request.args)
        try:
            reply = self._begin(request, self._call(command, request))
        finally:
            self._counters.calls[command.name] += 1  # afterwards, as in Redis, so that CONFIG RESETSTAT counts
            self._tools.show(client, command.name, request.args)
        if "blocking" in command.flags or command.name == "fpl.cluster|call":  # to wait for others is not slow
            self._tools.end(client)
        return reply

    def _call(self, command: Command, request: Request) -> object:
        # Returns what the handler returns, or a CommandError.
        if command.group == "cluster" and self._cell.is_standalone_for(request.client):
            return CommandError("ERR This instance has cluster support disabled")
        try:
            handler = self._handlers.get(command.name) or self._handlers.setdefault(command.name, self.handler(command))
            self._audit.note_request(request.client, command.name, request.args)
            return handler(request)
        except CommandError as error:
            return error
        except Exception:
            return self._scheduler.failed(command.name)

    def _begin(self, request: Request, value: object) -> Reply | None:
        # Returns the reply if `value` is one, or a coroutine that ends without a wait.
        if isinstance(value, CoroutineType):
            value = self._scheduler.begin(request.name, value, request.answer)
            if isinstance(value, Task):
                request.client.task = value
                return None
        if value is LATER:
            return None
        is_error = isinstance(value, CommandError)
        return self._encode(request, value), request.client.ends and not is_error, isinstance(value, NotQueued)

    def _deliver(self, request: Request, value: object) -> None:
        client = request.client
        if value is LATER or not client.is_open:
            return
        try:
            reply = self._encode(request, value)
        except Exception:
            reply = encode_error(str(self._scheduler.failed(request.name)))
        client.task = None
        self._replica.answer(client.conn, reply, client.ends)
        self._touch()

    def _encode(self, request: Request, value: object) -> bytes:
        self._tools.end(request.client)
        if isinstance(value, CommandError):
            self._counters.failed_calls[request.name] += 1
            return encode_error(str(value))
        return encode(value, request.client.resp)

    # --- transactions
    def _queue(self, command: Command, request: Request) -> Reply | None:
        client, args = request.client, request.args
        if command.name == "exec":
            return self._begin(request, self._begin_transaction(client))
        is_watching = self._replica.is_watching(client.conn)
        if is_watching and bears_on_data(command, args):
            raise NoCommand(NOT_WITH_WATCH, command.name)
        is_own_end = kills_itself(self._clients, self._access.gate, request, self._runtime.now())
        if is_own_end or not can_wait_for_exec(command, args):
            return self._execute(command, request)
        self._tools.show(client, command.name, args)
        is_first = not self._replica.client_seen(client.conn).queued
        return note_for(args, when_to_run(command, args, is_watching, is_first)), False, False

    async def _begin_transaction(self, client: Client) -> object:
        run, most = partial(self._execute_note, client), self._cell.config.limits.value_bytes_max
        await run_early_notes(self._replica, client, run, self._runtime.random_id(), most)
        self._touch()
        return LATER

    async def _end_transaction(self, client: Client, withheld: bytes) -> object:
        return Encoded(await run_late_notes(self._replica, withheld, partial(self._execute_note, client)))

    async def _execute_note(self, client: Client, args: Args) -> bytes:
        # The monitors have seen the request when it was queued.
        try:
            command, request = self._admit(client, args)
        except NoCommand as error:
            return self._rejected(error)
        request.in_transaction = True  # also for a late note, when the core has left it
        self._tools.begin(client, command.name, args)
        value = self._call(command, request)
        if isinstance(value, CoroutineType):
            try:
                value = await value
            except CommandError as error:
                value = error
            except Exception:
                value = self._scheduler.failed(command.name)
        self._counters.calls[command.name] += 1
        return self._encode(request, value)

    # --- scripts
    def answer_script(self, args: Args, resp: int, login: int) -> bytes:
        """Return the reply to a request of a script, as `ReplicaDriver.answer_scripts` describes."""
        gate = self._access.gate
        grant = gate.users().grant_of(login)
        user = text(gate.name_of(grant.user)) if grant else ""
        client = Client(SCRIPTED, 0, "", self._clients.local, self._runtime.now(), resp=resp, login=login, user=user)
        try:
            command = find(args)
        except TooLong as error:
            return encode_error(str(error))
        except NoCommand as error:
            return ERR_SCRIPT_ARITY if error.command else ERR_SCRIPT_UNKNOWN
        client.last = command.name
        if "noscript" in command.flags or command.name in _ON_CONNECTIONS:
            return ERR_SCRIPT_BARRED
        if denied := self._access.refusal(client, command, args):
            return self._rejected(NoCommand(denied, command.name)).replace(b"-NOPERM ", ERR_SCRIPT_DENIED, 1)
        request = self.request(client, command.name, args)
        try:
            reply = self._begin(request, self._call(command, request))
            assert reply is not None, "a handler that scripts may call must not wait"
            return reply[0]
        except Exception:
            client.is_open = False
            return encode_error(str(self._scheduler.failed(command.name)))
        finally:
            self._counters.calls[command.name] += 1
