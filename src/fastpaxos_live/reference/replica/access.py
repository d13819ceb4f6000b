"""Access: which user a connection has, and whether that user may make its request.

A request is checked when it is parsed, and again before it is executed if the users have changed meanwhile. A
transaction is checked again as a whole. The master checks what other replicas forward, since they may lag. Applying a
log entry checks nothing. Requests that the driver answers are checked there.

A login is a number for one user with one of its passwords. A connection that has given a password has two logins: that
of the password, and that of its user's `nopass`, which any password fits. Whichever is valid counts. A frame names
both, since the master's table may be newer than the follower's.

The check covers the commands and keys inside FPL.MULTIOP and FPL.SESSION. At EXEC it goes by the number of each queued
command. The arguments are gone by then, so a rule for a first argument allows the whole command.
"""

from collections import deque
from collections.abc import Iterable, Iterator

from ...codec.ops import is_read, op_code, op_counts, op_decode, op_parts, op_request, op_size
from ...codec.users import Check, Demand, Grant, Users, command_of, demand_of, demands_in, keys_in
from ...interfaces import FORWARDED, Denial
from ...spec import rights as spec
from ...spec.commands import COMMANDS, Command
from ...spec.errors import (
    ERR_CHANNEL_DENIED,
    ERR_COMMAND_DENIED,
    ERR_COST,
    ERR_DISCARDED,
    ERR_KEY_DENIED,
    ERR_NO_AUTH,
    ERR_NO_SESSION,
    ERR_NOT_DONE,
    ERR_SCRIPT_DENIED,
    ERR_SCRIPT_KEY,
    ERR_USERS_UNKNOWN,
)
from ...spec.limits import INSTANCE_MAX, NUMBER_BYTES, PATTERN_WORK_MAX
from ...spec.operations import FLAG_GET, OP_DEL, OP_LITERAL, OP_SCRIPT, OP_SET, OP_USERS
from ...spec.pushes import MARK_WELCOME
from ...spec.types.sort import ERR_SORT_BY_DENIED, ERR_SORT_GET_DENIED
from ..commands.dispatch import operation_of
from ..commands.parse import BROKEN, REQUEST, TOO_LARGE
from ..commands.request import CALL, EXEC, READ, REPLY, UNWATCH, WATCH, WRITE, option_of
from ..commands.users import stored_users
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from . import connection as machine
from .admission import ClientLimits
from .client import Client, Clients, Scheduler, is_exec, is_malformed
from .clock import Clock
from .counts import NAMES
from .replies import MASTER_CHANGED

ABOUT_DATA = (READ, WRITE, WATCH)
_IN_SCRIPTS = {ERR_SORT_BY_DENIED: ERR_SCRIPT_KEY, ERR_SORT_GET_DENIED: ERR_SCRIPT_KEY}


class Access:
    """The users of one replica's connections."""

    def __init__(
        self, config: dict, clock: Clock, log: PaxosLog, dbs: Databases, clients: Clients, scheduler: Scheduler,
        limits: ClientLimits,
    ) -> None:
        self.clock, self.log, self.dbs, self.clients = clock, log, dbs, clients
        self.scheduler, self.limits = scheduler, limits
        self.users = Users(b"", config.get("login", spec.LOGIN_ANONYMOUS))
        self.denials: deque[Denial] = deque(maxlen=spec.DENIALS_MAX)  # with their times in place of their ages
        self.strangers_at = INSTANCE_MAX  # when to look for strangers whose time is up
        self._followed = INSTANCE_MAX  # the last revision under which the log may be written
        clients.log_in = self.log_in

    # --- logins
    def load(self) -> None:
        """Take the table from the store, and give each connection its new rights."""
        self.dbs.has_new_users = False
        self.users = Users(stored_users(self.dbs), self.users.configured)
        self.hold_log_after(self._followed)
        for table in (self.clients.local, *self.clients.forwarded):
            for client in table.values():
                self.log_in(client, client.login, patience_us=0)

    def hold_log_after(self, revision: int) -> None:
        """See `interfaces.ReplicaDriver.hold_log_after`."""
        self._followed = revision
        self.log.await_policy(self.users.revision > revision)

    def log_in(self, client: Client, login: int, patience_us: int = spec.STRANGER_US) -> None:
        """Give a connection a login, or its other one. If it is a stranger then, it has `patience_us` to log in."""
        if client.other_login and not self.users.grant_of(login) and self.users.grant_of(client.other_login):
            login, client.other_login = client.other_login, login
        client.login, client.grant = login, self.users.grant_of(login)
        client.is_guarded = client.grant is None or not client.grant.is_free
        client.is_unchecked = True
        self.clients.limit_sizes(client)
        if client.grant is not None or client.peer:
            client.ends_at = 0
            return
        client.ends_at = client.ends_at or max(self.clock.now + patience_us, 1)
        self.strangers_at = min(self.strangers_at, client.ends_at)

    def end_strangers(self) -> None:
        """End the connections whose time without a user is up. One that waits for a reply gets that first."""
        now = self.clock.now
        if now < self.strangers_at:
            return
        self.strangers_at = INSTANCE_MAX
        for client in self.clients.by_id():
            if not client.ends_at:
                continue
            if client.marks & MARK_WELCOME:
                client.ends_at = now + spec.STRANGER_US
            self.strangers_at = min(self.strangers_at, max(client.ends_at, now + spec.STRANGERS_US))
            if now < client.ends_at:
                continue
            if machine.connection_finish(client):
                self.clients.touch(client)
            elif now >= client.ends_at + spec.STRANGER_US:
                self.limits.cut(client)

    # --- requests of guarded connections
    def limit(self, client: Client, status: int) -> int:
        """Return the parser's status, or BROKEN if a stranger has exceeded its limits."""
        client.is_unchecked = True
        if not client.ends_at or status == BROKEN:
            return status
        parser = client.parser
        if status == TOO_LARGE or parser.is_skipping():
            parser.error = b"Protocol error: unauthenticated bulk length"
        elif (len(parser.args) if status == REQUEST else parser.announced()) > spec.STRANGER_ARGUMENTS_MAX:
            parser.error = b"Protocol error: unauthenticated multibulk length"
        elif len(client.output) > spec.STRANGER_OUTPUT_BYTES_MAX:
            parser.error = b"Protocol error: unauthenticated client does not read"
        else:
            return status
        return BROKEN

    def admit(self, client: Client) -> bool:
        """Check a request that was just encoded. Return False if it is rejected, and replaced by its error."""
        client.is_unchecked = client.kind == EXEC  # then its parts come next
        if client.ends_at and client.ignores_replies:  # only the end of its connection tells it that writes are refused
            self.strangers_at = min(self.strangers_at, client.ends_at)
        if client.kind == CALL or is_malformed(client):
            return True
        return self._check_request(client)

    def check_again(self, client: Client) -> None:
        """Check a request that is about to be executed, and was not checked against the present users."""
        client.is_unchecked = False
        if not client.is_guarded or client.kind not in ABOUT_DATA or client.transaction != machine.TRANSACTION_OUTSIDE:
            return
        if not is_exec(client):
            self._check_request(client)
        elif error := self._error(client, _demands_of_parts(client.data), in_multi=True):
            _abort(client, error)

    def check_call(self, client: Client, args: list[bytes], notes: bool) -> bytes:
        """Return the error if the user may not give this command to a script, else nothing. `notes`: for ACL LOG."""
        denials, self.denials = self.denials, deque()
        error = self._error(client, demands_in(args, operation_of, nested=False), in_multi=False)
        denials += (denial._replace(in_script=True) for denial in self.denials if notes)
        self.denials = denials
        return _IN_SCRIPTS.get(error, error.replace(b"-NOPERM ", ERR_SCRIPT_DENIED, 1))

    def _check_request(self, client: Client) -> bool:
        # A request with an error executes none of the commands in it.
        demands = demands_in(client.parser.args, operation_of, nested=client.kind != REPLY)
        error = self._error(client, demands, client.transaction != machine.TRANSACTION_OUTSIDE)
        if not error and client.parser.args[0].upper() == b"FPL.SESSION" and client.kind != REPLY:
            error = _bind_session(client)
        if not error:
            return True
        self.scheduler.charge(len(client.data) if client.kind == WRITE else 0)  # it may be longer than the request
        if client.kind == EXEC:
            _abort(client, error)
        else:
            client.listing = None
            client.reject(error)
        return False

    def _error(self, client: Client, demands: Iterable[Demand], in_multi: bool) -> bytes:
        # Returns the reply if the user may not do all of this, else nothing.
        reason, demand, key = spec.DENIED_LOGIN, None, b""
        if client.grant is not None:
            check = Check(client.grant)
            reason, demand = next(((why, one) for one in demands if (why := check.denial(one))), (0, None))
            key = check.key
            self.scheduler.charge(PATTERN_WORK_MAX - check.work)
        if not reason:
            return b""
        if client.peer and not self.log.serving():
            return ERR_NOT_DONE[MASTER_CHANGED]  # its users may be older than those of the other replica
        if client.grant is None or demand is None:
            return ERR_USERS_UNKNOWN if client.login == spec.LOGIN_UNNAMED else ERR_NO_AUTH
        if reason == spec.DENIED_COST:
            return ERR_COST
        name = demand.command.name
        self.denials.append(Denial(
            FORWARDED if client.peer else client.id, client.grant.user, reason, name,
            key[: spec.DENIAL_BYTES_MAX] if reason != spec.DENIED_COMMAND else b"", client.database, in_multi,
            self.clock.now))
        if reason == spec.DENIED_KEY and check.uses & spec.KEYS_ALL:
            return ERR_SORT_GET_DENIED if key.startswith(b"G") else ERR_SORT_BY_DENIED
        if reason != spec.DENIED_COMMAND:
            return ERR_KEY_DENIED if reason == spec.DENIED_KEY else ERR_CHANNEL_DENIED
        return ERR_COMMAND_DENIED % (_user_of(client.grant), name.encode())


def _user_of(grant: Grant) -> bytes:
    # A table from before LEVEL_USER_NAMES has no names.
    is_named = grant.rules and grant.rules[0].kind == spec.RULE_NAME
    return b"User " + grant.rules[0].text[: spec.DENIAL_BYTES_MAX].partition(b"\0")[0] if is_named else b"this user"


def _abort(client: Client, error: bytes) -> None:
    # Refuses EXEC, which ends the transaction.
    if client.transaction != machine.TRANSACTION_OUTSIDE:
        machine.connection_done(client)
        client.database = client.queue.home
        client.queue.drop()
    is_transient = error.startswith(b"-TRYAGAIN")
    client.answer(error if is_transient else ERR_DISCARDED + error[1:], UNWATCH)


def _bind_session(client: Client) -> bytes:
    # A session repeats its last reply to whoever names it, and ids can be guessed. So the ids of a restricted user end
    # with that of the user, and it can name no others. Returns the error, or nothing.
    assert client.grant is not None
    args, user = client.parser.args, client.grant.user
    if len(args) == 2:  # OPEN
        client.data = client.data[:8] + user.to_bytes(8, "little") + client.data[16:]
        return b""
    id = args[2 if len(args) == 3 or len(args) == 5 and option_of(args[1]) == b"SETTLE" else 1]
    return b"" if id.endswith(b"u%d" % user) else ERR_NO_SESSION


def _demands_of_parts(data: bytes) -> Iterator[Demand]:
    # Yields what a transaction needs, whose requests are operations by now. Its tests were checked as WATCH.
    numbers, parts = data[op_size(data, 0) :], list(op_parts(data))
    parts = parts[op_counts(op_decode(data, op_request(data)).arg)[0] :]
    if len(parts) != 1 or op_code(parts[0], 0) != OP_USERS:
        yield Demand(COMMANDS["exec"])
    for index, part in enumerate(parts):
        number = numbers[NUMBER_BYTES * index : NUMBER_BYTES * (index + 1)]
        name = NAMES.get(int.from_bytes(number, "little")) if number else None
        if op_code(part, 0) == OP_USERS and part[17] & spec.USERS_SETTINGS:
            yield Demand(command_of([b"CONFIG", b"SET"]) or COMMANDS["config"], b"SET")
        elif op_code(part, 0) == OP_USERS:
            word = b"DELUSER" if part[17] & spec.USERS_DELETE else b"SETUSER"
            yield Demand(command_of([b"ACL", word]) or COMMANDS["acl"], word)
        elif op_code(part, 0) == OP_SCRIPT and name is not None:
            words = [key for key, _ in op_decode(part, 0).items]
            yield demand_of(command_of(words) or COMMANDS[name], words)
        elif name is not None:
            yield _demand_of_part(COMMANDS[name].in_core(), part)
        elif op_code(part, 0) != OP_LITERAL:  # the driver has checked the request whose reply that is
            uses = spec.KEY_READ | spec.KEY_WRITE  # its command is unknown, and so is its use of the keys
            yield Demand(COMMANDS["debug"], b"", keys_in(part, uses, uses))


def _demand_of_part(command: Command, part: bytes) -> Demand:
    op, (first, rest) = op_decode(part, 0), command.key_uses()
    if first & spec.KEY_VARIES:
        is_blind = op.opcode == OP_DEL or op.opcode == OP_SET and not op.flags & FLAG_GET
        first = spec.KEY_READ * (not is_blind) | spec.KEY_WRITE * (not is_read(op.opcode))
    has_keys = command.guarded().keys[0] or command.has_movable_keys()
    return Demand(command, None, keys_in(part, first, rest) if has_keys else [])
