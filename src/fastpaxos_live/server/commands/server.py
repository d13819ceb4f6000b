"""CONFIG, DEBUG, INFO, ROLE, TIME and WAIT: the settings and the state of the server."""

from time import time_ns

import structlog

from .arguments import BAD_INTEGER, SYNTAX, c_text, matcher, option, parse_integer, text
from .client import Client
from .context import Args, Context
from .info import View, info_text, shown_sum
from .reply import LATER, OK, CommandError, Simple, Verbatim
from .samples import sample

log = structlog.get_logger()

PATTERNS_MAX = 16  # in one request
SLEEP_S_MAX = 3600.0  # of a client that wants its reply later
GLOB_BYTES = frozenset(b"*?[")  # a name of CONFIG GET with one of these is a pattern
RELOADS = (b"MERGE", b"NOFLUSH", b"NOSAVE")  # options of DEBUG RELOAD
LOGGED_BYTES_MAX = 1024  # of a text for the log
DEBUG_HELP = (
    "DEBUG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "DIGEST",
    "    Returns a number that is another one after each change of the data, in 40 digits.",
    "DIGEST-VALUE <key> [<key> ...]",
    "    Returns a checksum of each value.",
    "ERROR <string>",
    "    Returns that error.",
    "LOADAOF",
    "    Has no effect: every write is in the log.",
    "LOG <message>",
    "    Writes the message to the replica's log.",
    "OBJECT <key>",
    "    Describes a value. Its address stays the same while the key exists.",
    "PAUSE-CRON <0|1>",
    "    Has no effect: work that is due is not put off.",
    "POPULATE <count> [<prefix>] [<size>]",
    "    Creates the keys key:0, key:1 and so on, unless they exist.",
    "PROTOCOL <type>",
    "    Returns a reply of that type, to test the parser of a client.",
    "RELOAD [option ...]",
    "    Has no effect, as LOADAOF.",
    "SDSLEN <key>",
    "    Returns the lengths of a key and its value.",
    "SET-ACTIVE-EXPIRE <0|1>",
    "    Has no effect: keys expire at the same moment on all replicas.",
    "SLEEP <seconds>",
    "    Replies after that time. All other clients are served.",
    "HELP",
    "    Lists the subcommands.",
)


def config_get(context: Context, client: Client, args: Args) -> object:
    if len(args) - 2 > PATTERNS_MAX:
        raise CommandError(f"ERR at most {PATTERNS_MAX} patterns in a request")
    # A plain name comes back in the client's spelling.
    plain = {text(name.lower()): text(name) for name in args[2:] if not GLOB_BYTES.intersection(name)}
    patterns = [matcher(pattern) for pattern in args[2:] if GLOB_BYTES.intersection(pattern)]
    return {
        plain.get(name, name): value
        for name, value in context.settings.values.items()
        if name in plain or any(match(name.encode()) for match in patterns)
    }


def config_set(context: Context, client: Client, args: Args) -> object:
    if len(args) % 2:
        raise CommandError(SYNTAX)
    context.settings.set([(text(name), text(value)) for name, value in zip(args[2::2], args[3::2], strict=True)])
    return OK


def config_resetstat(context: Context, client: Client, args: Args) -> object:
    context.counters.reset(context.replica.counts())
    return OK


def config_rewrite(context: Context, client: Client, args: Args) -> object:
    raise CommandError("ERR The server is running without a config file")


def info(context: Context, client: Client, args: Args) -> object:
    sections = [text(section.lower()) for section in args[1:]]

    def made() -> object:
        counts = context.counters.since(context.replica.counts())
        view = View(
            context.replica.status(), counts, context.replica.drops(), context.cell, context.me, context.counters,
            context.saving, context.replica.checks(), context.replica.memory(),
        )  # fmt: skip
        return Verbatim(info_text(view, sections))

    return context.current(client, made)


def time(context: Context, client: Client, args: Args) -> object:
    seconds, microseconds = divmod(time_ns() // 1000, 1_000_000)
    return [str(seconds), str(microseconds)]


def debug(context: Context, client: Client, args: Args) -> object:
    """Reply as a redis-server does if what the client wants does no harm, or is so anyway.

    The core answers DIGEST-VALUE, OBJECT, POPULATE and SDSLEN. RELOAD and LOADAOF show that no write is lost in a
    restart: each one is in the log before its reply. SET-ACTIVE-EXPIRE has no effect, since keys expire at the same
    moment on all replicas.
    """
    match option(args[1]), len(args):
        case (b"SLEEP", 3):  # only this client waits
            client.sleep = context.later(_sleep_s(args[2]), lambda: context.answer(client, OK))
            return LATER
        case (b"RELOAD", _):
            if not all(option(word) in RELOADS for word in args[2:]):
                raise CommandError("ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.")
            return OK
        case (b"PROTOCOL", 3):
            return sample(args[2], client.resp)
        case (b"LOADAOF", _) | (b"SET-ACTIVE-EXPIRE" | b"PAUSE-CRON", 3):
            return OK
        case (b"DIGEST", 2):
            return context.current(client, lambda: Simple(f"{shown_sum(context.replica.status()):040x}"))
        case (b"DIGEST-VALUE", 2):
            return []
        case (b"LOG", 3):
            if context.messages.may_tell():
                log.info("a client's message", client=client.address, text=text(args[2][:LOGGED_BYTES_MAX]))
            return OK
        case (b"ERROR", 3):
            raise CommandError(text(args[2]))
        case (b"HELP", 2):
            return [Simple(line) for line in DEBUG_HELP]
    name = c_text(args[1][:128])
    raise CommandError(f"ERR unknown subcommand or wrong number of arguments for '{name}'. Try DEBUG HELP.")


def _sleep_s(argument: bytes) -> float:
    try:
        seconds = float(argument)
    except ValueError:
        return 0.0  # as in Redis
    return min(seconds, SLEEP_S_MAX) if seconds > 0 else 0.0


def bgsave(context: Context, client: Client, args: Args) -> object:
    options = [arg.upper() for arg in args[1:]]
    if options == [b"CANCEL"]:
        return _cancel_bgsave(context)
    if options not in ([], [b"SCHEDULE"]):
        raise CommandError(SYNTAX)
    if context.saving.busy and not options:
        raise CommandError("ERR Background save already in progress")
    return Simple(f"Background saving {_ask(context, client)}")


def _ask(context: Context, client: Client) -> str:
    # Asks for a snapshot, and returns Redis's word for what happens.
    is_later = context.saving.busy or context.is_in_transaction(client)
    context.saving.ask()
    return "scheduled" if is_later else "started"


def _cancel_bgsave(context: Context) -> object:
    # Redis has no such option; the texts are those of Valkey.
    if not context.saving.busy:
        raise CommandError("ERR Background saving is currently not in progress or scheduled")
    context.saving.cancel()
    cancelled = context.saving.cancelled
    return Simple("Background saving cancelled" if cancelled else "Scheduled background saving cancelled")


def bgrewriteaof(context: Context, client: Client, args: Args) -> object:
    # After a snapshot, the log begins later.
    return Simple(f"Background append only file rewriting {_ask(context, client)}")


def save(context: Context, client: Client, args: Args) -> object:
    # Only this client waits: the replica serves all others meanwhile.
    if context.saving.busy:
        raise CommandError("ERR Background save already in progress")

    def end(failed: bool) -> None:
        context.answer(client, CommandError(f"ERR no snapshot was taken: {context.saving.refusal}") if failed else OK)

    context.saving.waiting.append(end)
    context.saving.ask()
    return LATER


def lastsave(context: Context, client: Client, args: Args) -> object:
    return context.saving.last


def role(context: Context, client: Client, args: Args) -> object:
    status = context.replica.status()
    offset = status["instance_applied"]
    if status["role"] == "master":
        return [
            "master",
            offset,
            [
                [other.client.host, str(other.client.port), str(min(status["followers"][other.id][0], offset))]
                for other in context.cell.replicas
                if other.id != context.me.id and other.id in status["heard"]
            ],
        ]
    master = context.cluster.master(status)
    state = "connected" if status["master"] else "connect"
    return ["slave", master.client.host, master.client.port, state, offset]


def wait(context: Context, client: Client, args: Args) -> object:
    # This reply follows the replies to all earlier writes, and a majority has each of those writes.
    replicas, timeout_ms = parse_integer(args[1]), parse_integer(args[2])
    if replicas is None:
        raise CommandError(BAD_INTEGER)
    if timeout_ms is None:
        raise CommandError("ERR timeout is not an integer or out of range")
    if timeout_ms < 0:
        raise CommandError("ERR timeout is negative")
    return context.replica.status()["quorum"] - 1
