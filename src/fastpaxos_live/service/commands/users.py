"""ACL: the commands that show and change users."""

from collections.abc import Callable

from ...codec.reply import bulks
from ...codec.users import demands_in
from ...config.logins import login_of
from ...host.runtime import Runtime
from ...spec import rights as spec
from ...spec.commands import COMMANDS
from ..arguments import BAD_INTEGER, Args, c_text, option, parse_integer, text
from ..cell import Cell
from ..clients import Client
from ..lookup import lookup
from ..reply import OK, CommandError, Encoded, Members, encode_text
from ..request import Request
from ..system import System
from ..users.access import Access
from ..users.book import BLANKS, DEFAULT, BadRule, Book, Selector
from ..users.gate import denial_of
from ..users.table import UserTable
from .introspection import operation_of

PASSWORD_BITS = 256  # of ACL GENPASS, by default
PASSWORD_BITS_MAX = 4096
ENTRIES_SHOWN = 10  # by a plain ACL LOG
NO_SECRET = "a password needs a secret, or the peer port lets anyone past it: add one, or set [cell] insecure = true"
NO_FILE = "ERR there is no ACL file: users are replicated, and ACL SETUSER stores each change at once"


class UserCommands:
    """The subcommands of ACL."""

    def __init__(self, runtime: Runtime, system: System, cell: Cell, access: Access, table: UserTable) -> None:
        self._runtime = runtime
        self._system = system
        self._cell = cell
        self._access = access
        self._gate = access.gate
        self._table = table

    async def acl_setuser(self, request: Request) -> object:
        name = request.args[2]
        if BLANKS.search(name):
            raise CommandError("ERR Usernames can't contain spaces or null characters")

        def edit(book: Book) -> None:
            book.change(name, request.args[3:], self._gate.configured)
            is_closed = name == DEFAULT and not (book[name].nopass and book[name].is_on)
            if is_closed and self._system.secret is None and not self._cell.config.insecure:
                raise BadRule(NO_SECRET)

        def log(book: Book, by: dict[str, str]) -> None:
            user = book[name]
            rights = " | ".join(text(selector.text()) for selector in user.selectors)
            self._runtime.log.info("set a user", user=text(name), on=user.is_on, rights=rights, **by)

        await request.shield(self._change(request, 0, edit, log))
        return OK

    async def acl_deluser(self, request: Request) -> object:
        if DEFAULT in request.args[2:]:
            raise CommandError("ERR The 'default' user cannot be removed")
        deleted: list[bytes] = []

        def edit(book: Book) -> None:
            deleted[:] = filter(book.remove, request.args[2:])

        def log(book: Book, by: dict[str, str]) -> None:
            for name in deleted:
                self._runtime.log.info("deleted a user", user=text(name), **by)

        await request.shield(self._change(request, spec.USERS_DELETE, edit, log))
        return len(deleted)

    async def _change(
        self, request: Request, flags: int, edit: Callable[[Book], None], log: Callable[[Book, dict[str, str]], None]
    ) -> None:
        client = request.client
        request.refuse_in_transaction()
        try:
            if self._table.is_busy():
                edit(Book(self._gate.users()))  # so that a mistake waits for no other change
        except BadRule as error:
            raise CommandError(f"ERR {error}") from None
        book = await self._table.store(client.login, flags, edit, client)
        if client.is_open:
            self._renew_login(client, book)
        log(book, {"by": client.user, "client": client.address})

    def _renew_login(self, client: Client, book: Book) -> None:
        # A client that has replaced its own password goes on with the new one, since it could have set any.
        name = encode_text(client.user)
        user = book.user(name, self._gate.configured)
        if user is None or not (logins := user.logins()):
            client.ends = True
        elif client.login not in logins and client.other_login not in logins:
            self._access.log_in(client, logins[-1], name, login_of(user.id, b""))

    async def acl_getuser(self, request: Request) -> object:
        await self._cell.catch_up(request)
        if (user := self._gate.user(request.args[2])) is None:
            return None
        own, *others = map(_fields_of, user.selectors)
        return {"flags": Members(user.flags()), "passwords": user.hashes, **own, "selectors": others}

    async def acl_list(self, request: Request) -> object:
        await self._cell.catch_up(request)
        lines = self._gate.lines()
        return Encoded(b"*%d\r\n" % len(lines) + bulks(lines))

    async def acl_users(self, request: Request) -> object:
        await self._cell.catch_up(request)
        return self._gate.names()

    def acl_whoami(self, request: Request) -> object:
        return request.client.user

    def acl_cat(self, request: Request) -> object:
        args = _at_most_one(request.args)
        if len(args) == 2:
            return list(spec.CATEGORIES)
        category = c_text(args[2]).lower()
        if category not in spec.CATEGORIES:
            raise CommandError(f"ERR Unknown category '{c_text(args[2][:128])}'")
        every = (sub for command in COMMANDS.values() for sub in (command, *command.subcommands))
        return [command.name for command in every if f"@{category}" in command.categories()]

    def acl_genpass(self, request: Request) -> object:
        args = _at_most_one(request.args)
        bits = PASSWORD_BITS if len(args) == 2 else parse_integer(args[2])
        if bits is None:
            raise CommandError(BAD_INTEGER)
        if not 0 < bits <= PASSWORD_BITS_MAX:
            raise CommandError(
                "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to "
                f"{PASSWORD_BITS_MAX}"
            )
        return self._system.random_hex((bits + 3) // 4)

    def acl_log(self, request: Request) -> object:
        args = _at_most_one(request.args)
        self._access.collect_denials()
        if len(args) == 3 and option(args[2]) == b"RESET":
            self._access.log.entries.clear()
            return OK
        count = ENTRIES_SHOWN if len(args) == 2 else parse_integer(args[2])
        if count is None:
            raise CommandError(BAD_INTEGER)
        now = self._runtime.now()
        wall_ahead_s = self._system.wall_ns() / 1e9 - now
        return [
            {
                "count": entry.count,
                "reason": entry.reason,
                "context": entry.context,
                "object": entry.subject,
                "username": entry.user,
                "age-seconds": _double(now - entry.at, request.client.resp),
                "client-info": entry.client,
                "entry-id": entry.id,
                "timestamp-created": int(1000 * (entry.first_at + wall_ahead_s)),
                "timestamp-last-updated": int(1000 * (entry.at + wall_ahead_s)),
            }
            for entry in self._access.log.entries[: max(count, 0)]
        ]

    async def acl_dryrun(self, request: Request) -> object:
        await self._cell.catch_up(request)
        name = request.args[2]
        words = request.args[3:]
        if (user := self._gate.user(name)) is None:
            raise CommandError(f"ERR User '{c_text(name)}' not found")
        command = lookup(words[0]) if b"|" not in words[0] else None
        if command is not None and command.subcommands and len(words) > 1:
            command = lookup(b"%b|%b" % (words[0], words[1]))
        if command is None:
            raise CommandError(f"ERR Command '{c_text(words[0])}' not found")
        if not command.fits(len(words)):
            raise CommandError(f"ERR wrong number of arguments for '{command.name}' command")
        if "no_auth" in command.flags or (denial := denial_of(user.grant(), demands_in(words, operation_of))) is None:
            return OK
        reason, denied, key = denial
        thing = "channel" if reason == spec.DENIED_CHANNEL else "key"
        what = f"run the '{denied}' command" if reason == spec.DENIED_COMMAND else f"access the '{text(key)}' {thing}"
        return f"User {text(name)} has no permissions to {what}"

    def acl_load(self, request: Request) -> object:
        raise CommandError(NO_FILE)

    acl_save = acl_load


def _fields_of(selector: Selector) -> dict[str, bytes]:
    return {
        "commands": b" ".join(selector.commands),
        "keys": selector.keys_text(),
        "channels": selector.channels_text(),
    }


def _double(number: float, resp: int) -> object:
    return Encoded(b",%.3f\r\n" % number) if resp == 3 else f"{number:.3f}"


def _at_most_one(args: Args) -> Args:
    if len(args) > 3:
        raise CommandError(
            f"ERR unknown subcommand or wrong number of arguments for '{c_text(args[1])}'. Try ACL HELP."
        )
    return args
