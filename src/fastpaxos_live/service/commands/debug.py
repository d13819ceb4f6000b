"""DEBUG: the subcommands that the core does not answer."""

from ...host.runtime import Runtime, sleep
from ...interfaces import ReplicaDriver
from ..arguments import c_text, option, text
from ..cell import Cell
from ..info.view import state_checksum
from ..rate_limit import LogLimit
from ..reply import OK, CommandError, Encoded, Simple, Verbatim, encode
from ..request import Request
from ..witness import witness_error

SLEEP_S_MAX = 3600.0  # of DEBUG SLEEP
RELOADS = (b"MERGE", b"NOFLUSH", b"NOSAVE")  # options of DEBUG RELOAD
LOGGED_BYTES_MAX = 1024  # of a text for the log
DEBUG_HELP = (
    "DEBUG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "DIGEST",
    "    Returns a checksum of the whole state, in 40 hexadecimal digits.",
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
    "    Has no effect: background work is never paused.",
    "POPULATE <count> [<prefix>] [<size>]",
    "    Creates the keys key:0, key:1 and so on, unless they exist.",
    "PROTOCOL <type>",
    "    Returns a reply of that type, to test the parser of a client.",
    "QUICKLIST-PACKED-THRESHOLD <size>",
    "    Has no effect: lists are stored in another way.",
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
TEXT = "Some real reply following the "
NUMBER = b"1234567999999999999999999999999999999"
ERR_TYPE = (
    "ERR Wrong protocol type name. Please use one of the following: "
    "string|integer|double|bignum|null|array|set|map|attrib|push|verbatim|true|false"
)


class DebugCommands:
    """The command DEBUG."""

    def __init__(self, replica: ReplicaDriver, runtime: Runtime, cell: Cell, messages: LogLimit) -> None:
        self._replica = replica
        self._log = runtime.log
        self._cell = cell
        self._messages = messages

    async def debug(self, request: Request) -> object:
        """Reply as a redis-server does if the subcommand is harmless, or its effect holds anyway.

        The core answers DIGEST-VALUE, OBJECT, POPULATE and SDSLEN. RELOAD and LOADAOF show that no write is lost in a
        restart: each one is in the log before its reply. SET-ACTIVE-EXPIRE has no effect, since keys expire at the same
        moment on all replicas.
        """
        match option(request.args[1]), len(request.args):
            case (b"SLEEP", 3):  # only this client waits
                await sleep(_sleep_s(request.args[2]))
                return OK
            case (b"RELOAD", _):
                if not all(option(word) in RELOADS for word in request.args[2:]):
                    raise CommandError("ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.")
                return OK
            case (b"PROTOCOL", 3):
                return sample(request.args[2], request.client.resp)
            case (b"LOADAOF", _) | (b"SET-ACTIVE-EXPIRE" | b"PAUSE-CRON" | b"QUICKLIST-PACKED-THRESHOLD", 3):
                return OK
            case (b"DIGEST", 2):
                if self._cell.me.witness:
                    raise CommandError(witness_error(self._cell, self._replica))
                await self._cell.catch_up(request)
                return Simple(f"{state_checksum(self._replica.status()):040x}")
            case (b"DIGEST-VALUE", 2):
                return []
            case (b"LOG", 3):
                if self._messages.allows():
                    self._log.info(
                        "DEBUG LOG", client=request.client.address, text=text(request.args[2][:LOGGED_BYTES_MAX])
                    )
                return OK
            case (b"ERROR", 3):
                raise CommandError(text(request.args[2]))
            case (b"HELP", 2):
                return [Simple(line) for line in DEBUG_HELP]
        name = c_text(request.args[1][:128])
        raise CommandError(f"ERR unknown subcommand or wrong number of arguments for '{name}'. Try DEBUG HELP.")


def _sleep_s(argument: bytes) -> float:
    try:
        seconds = float(argument)
    except ValueError:
        return 0.0  # as in Redis
    return min(seconds, SLEEP_S_MAX) if seconds > 0 else 0.0


def sample(name: bytes, resp: int) -> object:
    """Return the reply to DEBUG PROTOCOL for a type, or what RESP2 has in its place. Raises CommandError."""
    new = resp == 3
    match name.lower():
        case b"string":
            return "Hello World"
        case b"integer":
            return 12345
        case b"double":
            return Encoded(b",3.141\r\n") if new else "3.141"
        case b"bignum":
            return Encoded(b"(%b\r\n" % NUMBER) if new else NUMBER
        case b"null":
            return None
        case b"array":
            return [0, 1, 2]
        case b"set":
            return frozenset((0, 1, 2))
        case b"map":
            return {0: False, 1: True, 2: False}
        case b"attrib":
            said = f"{TEXT}attribute"
            return _after(b"|1\r\n", "key-popularity", ["key:123", 90], said) if new else said
        case b"push" if new:
            return _after(encode(f"{TEXT}push reply", 3) + b">2\r\n", "server-cpu-usage", 42)
        case b"push":
            raise CommandError("ERR RESP2 is not supported by this command")
        case b"verbatim":
            return Verbatim("This is a verbatim\nstring")
        case b"true" | b"false":
            return name.lower() == b"true"
    raise CommandError(ERR_TYPE)


def _after(head: bytes, *parts: object) -> Encoded:
    return Encoded(head + b"".join(encode(part, 3) for part in parts))
