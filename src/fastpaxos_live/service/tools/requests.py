"""Requests as tools may see them: without those that were refused, and without secrets."""

from ...codec.refusals import head_of
from ...spec import errors
from ...spec.commands import COMMANDS
from ...spec.limits import TAPPED_ERROR_BYTES

REDACTED = b"(redacted)"
SECRET_SETTINGS = frozenset(b"requirepass masterauth masteruser tls-key-file-pass tls-client-key-file-pass".split())
_REJECTIONS = (
    errors.ERR_ALONE, errors.ERR_CALL, errors.ERR_SUBSCRIBE, errors.ERR_ARGUMENTS, errors.ERR_RULES, errors.ERR_INSIDE,
    errors.ERR_NOT_IN_SESSION)  # fmt: skip
REFUSALS = (
    b"-NOAUTH",
    b"-NOPERM",
    b"-OOM",
    b"-MOVED",
    b"-TRYAGAIN",
    b"-CLUSTERDOWN",
    b"-ERR wrong number of arguments",
    b"-ERR unknown command",  # inside a session or a MultiOp; nobody knows which of its arguments are secret
    *(head_of(error)[:TAPPED_ERROR_BYTES] for error in _REJECTIONS),
)
FLAGS = {one.name: frozenset(one.flags.split()) for each in COMMANDS.values() for one in (each, *each.subcommands)}


def is_refusal(error: bytes) -> bool:
    """Return whether a request with this error was not executed at all."""
    return error.startswith(REFUSALS)


def session_words(args: list[bytes]) -> int:
    """Return how many words of a request only put its command into a session."""
    return 3 * (args[0].lower() == b"fpl.session" and len(args) > 3 and args[1][:1].isdigit())


def unwrapped(args: list[bytes]) -> list[list[bytes]]:
    """Return a request that was accepted as the requests that a client of Redis would have sent for it."""
    args = args[session_words(args) :]
    if args[0].lower() != b"fpl.multiop":
        return [args]
    found, at = [], 1
    while at + 2 < len(args) and args[at].upper() == b"THEN" and args[at + 1].isdigit():
        found.append(args[at + 2 : (at := at + 2 + int(args[at + 1]))])
    rest = [word.upper() for word in args[at:]]
    if not found or not all(found) or rest not in ([], [b"PIPELINED"]):  # Redis has no such tests
        return [args]
    return found if rest else [[b"MULTI"], *found, [b"EXEC"]]


def redacted(name: str, args: list[bytes]) -> list[bytes]:
    """Return a request of that command or subcommand without its passwords, and without the users that they are for."""
    secret: range | set[int]
    match name:
        case "auth":
            secret = range(1, len(args))
        case "acl|setuser":
            secret = range(2, len(args))
        case "hello":
            secret = {at + 1 + more for at, word in enumerate(args) if word.upper() == b"AUTH" for more in (0, 1)}
        case "fpl.proxy|bind" | "fpl.proxy|settle":  # the id is the right to a connection's replies
            secret = {2}
        case "fpl.proxy|share":
            secret = {5, 6}
        case "config|set":
            secret = {at + 1 for at in range(2, len(args)) if args[at].lower() in SECRET_SETTINGS}
        case _:
            return args
    return [REDACTED if at in secret else arg for at, arg in enumerate(args)]
