"""ACL: the commands that show and change users."""

import secrets
import time
from collections.abc import Callable

import structlog

from ...codec.users import demands_in
from ...spec import rights as spec
from ...spec.commands import COMMANDS
from ...spec.errors import ERR_LEVEL
from ...spec.levels import LEVEL_REDIS_7_4
from ..access.changes import Change
from ..access.gate import denial_of
from ..access.users import BLANKS, DEFAULT, BadRule, Book, Selector
from .access import collect_denials, log_in
from .arguments import BAD_INTEGER, c_text, option, parse_integer, text
from .context import Args, Client, Context
from .introspection import lookup, operation_of
from .reply import LATER, OK, CommandError, Encoded, Members, NotQueued, encode_text

log = structlog.get_logger()

PASSWORD_BITS, PASSWORD_BITS_MAX = 256, 4096
ENTRIES_SHOWN = 10
NO_FILE = "ERR there is no ACL file: users are replicated, and ACL SETUSER stores each change at once"


def acl_setuser(context: Context, client: Client, args: Args) -> object:
    name = args[2]
    if BLANKS.search(name):
        raise CommandError("ERR Usernames can't contain spaces or null characters")

    def edit(book: Book) -> None:
        book.change(name, args[3:], context.gate.configured)
        if context.replica.levels().current < LEVEL_REDIS_7_4 and book.users[name]._names_absent_category():
            raise BadRule(text(ERR_LEVEL[len(b"-ERR ") : -2]))

    def result(book: Book) -> object:
        rights = " | ".join(text(selector.text()) for selector in book.users[name].selectors)
        log.info("set a user", user=text(name), on=book.users[name].is_on, rights=rights, **_by(client))
        return OK

    return _change(context, client, 0, edit, result)


def acl_deluser(context: Context, client: Client, args: Args) -> object:
    if DEFAULT in args[2:]:
        raise CommandError("ERR The 'default' user cannot be removed")
    deleted: list[bytes] = []

    def edit(book: Book) -> None:
        deleted[:] = [name for name in args[2:] if book.users.pop(name, None) is not None]

    def result(book: Book) -> object:
        for name in deleted:
            log.info("deleted a user", user=text(name), **_by(client))
        return len(deleted)

    return _change(context, client, spec.USERS_DELETE, edit, result)


def _by(client: Client) -> dict[str, str]:
    return {"by": client.user, "client": client.address}


def _change(
    context: Context, client: Client, flags: int, edit: Callable[[Book], None], result: Callable[[Book], object]
) -> object:
    if context.is_in_transaction(client):  # it would take effect now, not at EXEC
        raise NotQueued("ERR Command not allowed inside a transaction")

    def end(outcome: Book | str) -> None:
        if isinstance(outcome, str):
            context.answer(client, CommandError(outcome))
            return
        if context.clients.get(client.conn) is client:
            _stay(context, client, outcome)
        context.answer(client, result(outcome))

    try:
        edit(Book.of(context.gate.users().rest))  # so that a mistake needs no master
    except BadRule as error:
        raise CommandError(f"ERR {error}") from None
    context.user_changes.add(Change(client.login, flags, edit, end))
    return LATER


def _stay(context: Context, client: Client, book: Book) -> None:
    # A client that has replaced its own password goes on with the new one; it could have set any.
    name = encode_text(client.user)
    user = book.user(name, context.gate.configured)
    if user is None or not (logins := user.logins()):
        client.ends = True
    elif client.login not in logins:
        log_in(context, client, logins[-1], name)


def acl_getuser(context: Context, client: Client, args: Args) -> object:
    def made() -> object:
        if (user := context.gate.user(args[2])) is None:
            return None
        own, *others = map(_fields_of, user.selectors)
        return {"flags": Members(user.flags()), "passwords": user.hashes, **own, "selectors": others}

    return context.current(client, made)


def _fields_of(selector: Selector) -> dict[str, bytes]:
    return {
        "commands": b" ".join(selector.commands), "keys": selector.keys_text(), "channels": selector.channels_text()}


def acl_list(context: Context, client: Client, args: Args) -> object:
    def made() -> object:
        users = ((name, context.gate.user(name)) for name in context.gate.names())
        return [b"user %b %b" % (name, user.text()) for name, user in users if user is not None]

    return context.current(client, made)


def acl_users(context: Context, client: Client, args: Args) -> object:
    return context.current(client, context.gate.names)


def acl_whoami(context: Context, client: Client, args: Args) -> object:
    return client.user


def acl_cat(context: Context, client: Client, args: Args) -> object:
    _at_most_one(args)
    if len(args) == 2:
        return list(spec.CATEGORIES)
    category = c_text(args[2]).lower()
    if category not in spec.CATEGORIES:
        raise CommandError(f"ERR Unknown category '{c_text(args[2][:128])}'")
    every = (sub for command in COMMANDS.values() for sub in (command, *command.subcommands))
    return [command.name for command in every if f"@{category}" in command.categories()]


def acl_genpass(context: Context, client: Client, args: Args) -> object:
    _at_most_one(args)
    bits = PASSWORD_BITS if len(args) == 2 else parse_integer(args[2])
    if bits is None:
        raise CommandError(BAD_INTEGER)
    if not 0 < bits <= PASSWORD_BITS_MAX:
        raise CommandError(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to "
            f"{PASSWORD_BITS_MAX}")
    digits = (bits + 3) // 4
    return secrets.token_hex(digits)[:digits]


def acl_log(context: Context, client: Client, args: Args) -> object:
    _at_most_one(args)
    collect_denials(context)
    if len(args) == 3 and option(args[2]) == b"RESET":
        context.gate.refusals.clear()
        return OK
    count = ENTRIES_SHOWN if len(args) == 2 else parse_integer(args[2])
    if count is None:
        raise CommandError(BAD_INTEGER)
    now = time.monotonic()
    ahead = time.time() - now
    return [
        {
            "count": entry.count, "reason": entry.reason, "context": entry.context, "object": entry.subject,
            "username": entry.user, "age-seconds": _double(now - entry.at, client.resp), "client-info": entry.client,
            "entry-id": entry._id, "timestamp-created": int(1000 * (entry._first_at + ahead)),
            "timestamp-last-updated": int(1000 * (entry.at + ahead)),
        }
        for entry in context.gate.refusals[: max(count, 0)]
    ]  # fmt: skip


def _double(number: float, resp: int) -> object:
    return Encoded(b",%.3f\r\n" % number) if resp == 3 else f"{number:.3f}"


def acl_dryrun(context: Context, client: Client, args: Args) -> object:
    def made() -> object:
        user, request = context.gate.user(args[2]), args[3:]
        if user is None:
            raise CommandError(f"ERR User '{c_text(args[2])}' not found")
        command = lookup(request[0]) if b"|" not in request[0] else None
        if command is not None and command.subcommands and len(request) > 1:
            command = lookup(b"%b|%b" % (request[0], request[1]))
        if command is None:
            raise CommandError(f"ERR Command '{c_text(request[0])}' not found")
        if not command.fits(len(request)):
            raise CommandError(f"ERR wrong number of arguments for '{command.name}' command")
        if "no_auth" in command.flags or (denial := denial_of(user.grant(), demands_in(request, operation_of))) is None:
            return OK
        reason, name, key = denial
        thing = "channel" if reason == spec.DENIED_CHANNEL else "key"
        what = f"run the '{name}' command" if reason == spec.DENIED_COMMAND else f"access the '{text(key)}' {thing}"
        return f"User {text(args[2])} has no permissions to {what}"

    return context.current(client, made)


def acl_load(context: Context, client: Client, args: Args) -> object:
    raise CommandError(NO_FILE)


acl_save = acl_load


def _at_most_one(args: Args) -> None:
    if len(args) > 3:
        raise CommandError(
            f"ERR unknown subcommand or wrong number of arguments for '{c_text(args[1])}'. Try ACL HELP.")
