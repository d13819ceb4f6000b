"""The user of a connection: logging in, and the rights to the commands that Python answers."""

from collections.abc import Iterable
from contextlib import suppress
from hmac import compare_digest

from ...codec.users import Grant, command_of, demand_of
from ...config.logins import hash_of, login_of
from ...host.cluster.agent import Agent
from ...host.pushes.channels import SENTINEL_CHANNELS
from ...host.runtime import Runtime
from ...interfaces import ReplicaDriver
from ...spec import rights as spec
from ...spec.commands import Command
from ...spec.errors import ERR_CHANNEL_DENIED, ERR_COMMAND_DENIED, ERR_KEY_DENIED, ERR_NO_AUTH
from ...spec.limits import SCRIPTED
from ..arguments import Args, text
from ..cell import Cell
from ..clients import Client, Clients
from ..reply import CommandError, encode_text
from ..request import Request
from ..settings import Settings
from .acl_log import AclLog, Refusal
from .book import DEFAULT
from .gate import Gate, denial_of

NO_AUTH = ERR_NO_AUTH[1:-2].decode()
WRONG_PASSWORD = "WRONGPASS invalid username-password pair or user is disabled."
KEY_DENIED = text(ERR_KEY_DENIED[1:-2])
# The words of ACL LOG for the core's reasons.
REASONS = {
    spec.DENIED_COMMAND: "command",
    spec.DENIED_KEY: "key",
    spec.DENIED_COST: "key",
    spec.DENIED_CHANNEL: "channel",
}
_ASKS_FOR_MASTER = [b"SENTINEL", b"GET-MASTER-ADDR-BY-NAME", b""]


def cluster_key(agent: Agent) -> str:
    """Return the password with which the cells of this cell's cluster log in, or "" outside a cluster."""
    state = agent.applied.state()
    return state.map.key if state else ""


def _shown(name: bytes) -> str:
    return text(name).replace(" ", "-")


def _is_allowed(grant: Grant, name: str) -> bool:
    # A rule may allow or deny some arguments of a command, such as channels, but none of those of CLIENT.
    words = name.encode().split(b"|")
    command = command_of(words)
    assert command is not None
    if "no_auth" in command.flags:
        return True
    is_whole = command.arity == len(words) or name.startswith("client|")
    return is_whole and denial_of(grant, [demand_of(command, words)]) is None


class Access:
    """Logs connections in, checks their requests, and records each refusal."""

    def __init__(
        self, replica: ReplicaDriver, runtime: Runtime, cell: Cell, clients: Clients, settings: Settings, agent: Agent
    ) -> None:
        config = cell.config
        assert config.password_file is None or config.password, "a replica must have read its password"
        self.gate = Gate(replica, config.password, runtime.log.warning)
        self.log = AclLog(runtime)
        self._replica = replica
        self._runtime = runtime
        self._cell = cell
        self._clients = clients
        self._settings = settings
        self._agent = agent

    def grant_of(self, client: Client) -> Grant | None:
        """Return the rights of a connection. As in the core, its logins change places if only the other is valid."""
        users = self.gate.users()
        grant = users.grant_of(client.login)
        if grant is None and client.other_login and (grant := users.grant_of(client.other_login)):
            client.login, client.other_login = client.other_login, client.login
        return grant

    def is_authenticated(self, client: Client) -> bool:
        """Return whether a connection has a user."""
        return self.grant_of(client) is not None

    def refusal(self, client: Client, command: Command, args: Args) -> str | None:
        """Return the error if the client's user may not make this request."""
        grant = self.grant_of(client)
        if grant is not None and grant.is_free or self._needs_no_rights(client, command):
            return None
        if grant is None:
            return NO_AUTH
        if (denial := denial_of(grant, [demand_of(command, args)])) is None:
            return None
        reason, name, key = denial
        if reason == spec.DENIED_COMMAND:
            self._note(client, "command", name.encode(), encode_text(client.user))
            return text(ERR_COMMAND_DENIED[1:-2]) % (f"User {client.user}", name)
        self._note(client, REASONS[reason], key, encode_text(client.user))
        return text(ERR_CHANNEL_DENIED[1:-2]) if reason == spec.DENIED_CHANNEL else KEY_DENIED

    def _needs_no_rights(self, client: Client, command: Command) -> bool:
        if "no_auth" in command.flags or command.group == "sentinel" and self._cell.config.sentinel_public:
            return True
        return client.login == spec.LOGIN_CELL and command.name == "fpl.cluster|call"

    def may_ask_for_master(self, client: Client) -> bool:
        """Return whether a connection may ask this replica as a Sentinel."""
        return self._cell.config.sentinel_public or self._has_rights(client, _ASKS_FOR_MASTER)

    def is_for_announcements(self, client: Client, command: Command, args: Args) -> bool:
        """Return whether a request is allowed only since whoever may ask for the master may also hear of a new one."""
        if command.name in ("ping", "unsubscribe", "punsubscribe"):
            return self._clients.is_overhearing(client)
        if command.name not in ("subscribe", "psubscribe") or len(args) > 1 + len(SENTINEL_CHANNELS):
            return False
        is_listed = SENTINEL_CHANNELS.issuperset(args[1:])
        has_messages = self._has_rights(client, args) and not self._cell.me.witness
        if not is_listed or has_messages or not self.may_ask_for_master(client):
            return False
        has_place = 2 * self._clients.overhearing() < self._settings.number("maxclients")  # the rest is for users
        return has_place or self.grant_of(client) is not None or self._clients.is_overhearing(client)

    def _has_rights(self, client: Client, args: Args) -> bool:
        grant, command = self.grant_of(client), command_of(args)
        assert command is not None
        return grant is not None and (grant.is_free or denial_of(grant, [demand_of(command, args)]) is None)

    def allowed(self, login: int, names: Iterable[str]) -> frozenset[str]:
        """Return those of these commands that a login may send with any arguments, under the table in force."""
        if (grant := self.gate.users().grant_of(login)) is None:
            return frozenset()
        return frozenset(name for name in names if grant.is_free or _is_allowed(grant, name))

    # --- logging in
    def logins_for(self, name: bytes | None, password: bytes) -> tuple[int, int, str] | None:
        """Return the two logins and the user that `authenticate` would give a connection, under the table in force.

        A `name` of None stands for an AUTH without one. Return None if that would do anything else, such as refuse.
        """
        if name == spec.CELL_USER or name is None and not self.gate.has_password():
            return None
        name = DEFAULT if name is None else name
        login = self.gate.login(name, password)
        return None if login is None else (login, self._other_login(name, password), _shown(name))

    async def await_password(self, request: Request, name: bytes, password: bytes) -> None:
        """Catch up with the master if a password is wrong at this replica, since it may have been set just now."""
        if name != spec.CELL_USER and self.gate.login(name, password) is None and not request.in_transaction:
            await self._cell.catch_up(request)

    def authenticate(self, request: Request, name: bytes, password: bytes) -> None:
        """Give the connection of a request that user. Raises CommandError."""
        client = request.client
        login = self.gate.login(name, password)
        if name == spec.CELL_USER:
            key = cluster_key(self._agent)
            if key and compare_digest(key.encode(), password):
                login = spec.LOGIN_CELL
                client.cluster_key = key
            else:
                self._agent.claim(password)
        if login is None:
            self._note(client, "auth", request.args[0], name)
            raise CommandError(WRONG_PASSWORD)
        if login != client.login:
            request.refuse_in_transaction()
        self.log_in(client, login, name, self._other_login(name, password))

    def _other_login(self, name: bytes, password: bytes) -> int:
        user = self.gate.user(name)
        return login_of(user.id, hash_of(password) if user.nopass else b"") if user else 0

    def log_in(self, client: Client, login: int = spec.LOGIN_ANONYMOUS, name: bytes = DEFAULT, other: int = 0) -> None:
        """Give a connection a login, and perhaps a second one, without any check."""
        client.login, client.other_login = login, other
        client.user = _shown(name)
        with suppress(KeyError):  # the edge has closed the connection, and not yet reported that
            self._replica.set_login(client.conn, login, other=other)

    # --- refusals
    def collect_denials(self) -> None:
        """Move the core's refusals to ACL LOG. Call this before a connection is forgotten, since they name it."""
        for denial in self._replica.drain_denials():
            now = self._runtime.now()
            client = self._clients.by_conn.get(denial.conn)
            self._add(
                Refusal(
                    reason=REASONS[denial.reason],
                    context="lua" if denial.in_script else "multi" if denial.in_multi else "toplevel",
                    subject=denial.command.encode() if denial.reason == spec.DENIED_COMMAND else denial.key,
                    user=self.gate.name_of(denial.user),
                    client=client.line(now, (denial.command, 0, denial.database, -1)).rstrip() if client else "",
                    at=now - denial.age_us / 1e6,
                )
            )

    def note_admin_guess(self, address: str, user: bytes) -> None:
        """Record a wrong password at the admin port like one at the client port, with the command `http`."""
        self.collect_denials()
        now = self._runtime.now()
        line = Client(0, 0, address, str(self._cell.me.admin), now).line(now, ("http", 0, 0, -1))
        self._add(Refusal("auth", "toplevel", b"HTTP", user[: spec.DENIAL_BYTES_MAX], line.rstrip(), now))

    def _note(self, client: Client, reason: str, subject: bytes, user: bytes) -> None:
        self.collect_denials()
        now = self._runtime.now()
        refusal = Refusal(reason, "lua", subject[: spec.DENIAL_BYTES_MAX], user[: spec.DENIAL_BYTES_MAX], "", now)
        with suppress(KeyError):  # the edge has closed the connection, and not yet reported that
            if client.conn != SCRIPTED:
                seen = self._replica.client_seen(client.conn)
                refusal.context = "multi" if seen.queued >= 0 else "toplevel"
                refusal.client = client.line(now, seen).rstrip()
            self._add(refusal)

    def _add(self, refusal: Refusal) -> None:
        self.log.add(refusal, self._settings.number("acllog-max-len"))
