"""What the proxy must know of requests and replies to decide whether it may send a request again."""

import re

from ..codec.reply import array, bulk
from ..codec.users import command_of
from ..request_kinds import UNFLAGGED_WRITES, is_write
from ..spec import phrases
from ..spec.commands import COMMANDS, Command

Words = list[bytes]

# The relay takes the first four itself. A read or a write can be a part of a group.
READ, WRITE, MULTI, EXEC, RARE, TOO_LARGE, BROKEN = range(7)
ONCE = 7  # it changes something, but no session takes it

_WRITES = UNFLAGGED_WRITES | {"publish", "spublish"}
_ONCE = {"fpl.session", "script flush", "function flush", "fpl.stopchanges"}  # besides those for administrators
_LOOKS = {"get", "list", "len", "latest", "history", "users", "getuser", "help"}  # subcommands that change nothing

_TRANSIENT = re.compile(
    rf"-(TRYAGAIN|UNKNOWN) .*({phrases.NOTHING_DONE}|{phrases.IN_DOUBT})|-TRYAGAIN [Tt]his replica "
    r"|-CLUSTERDOWN The cell has no master|-MOVED \d+ \S+\r\n".encode()
)
_REFUSED = re.compile(rf"-(NOSESSION|NOPERM|NOAUTH|OOM|ERR disk) |-.*{phrases.NOTHING_DONE}".encode())


def _kind(command: Command) -> int:
    name = command.name.replace("|", " ")
    if name in _ONCE or "admin" in command.flags.split() and name.partition(" ")[2] not in _LOOKS:
        return ONCE
    return WRITE if name in _WRITES or is_write(name) or "write" in command.flags.split() else READ


def kind_of(words: Words) -> int:
    """Return READ for a request that may be repeated, WRITE for one that needs a session, or ONCE."""
    return READ if (command := command_of(words)) is None else _kind(command)


def is_about_data(words: Words) -> bool:
    """Return whether a transaction with this request can be in a session."""
    command = command_of(words)
    return command is not None and command.name != "select" and command.core is not None and _kind(command) != ONCE


def _is_usual(command: Command) -> bool:
    flags = command.flags.split()
    is_data = command.name in (*_WRITES, "ping", "echo") or "write" in flags or "readonly" in flags
    return is_data and command.core is not None and "blocking" not in flags and _kind(command) != ONCE


OF_RELAY = {name.encode(): _kind(command) for name, command in COMMANDS.items() if _is_usual(command)}
OF_RELAY |= {b"multi": MULTI, b"exec": EXEC}


def is_transient(reply: bytes) -> bool:
    """Return whether this is the cell's word that it has no outcome now, and no error of a script's own."""
    return _TRANSIENT.match(reply) is not None


def may_refuse_settling(reply: bytes) -> bool:
    """Return whether this reply to SETTLE may be about SETTLE itself, and so says nothing of the request."""
    return _REFUSED.match(reply) is not None


def denies(reply: bytes, command: bytes) -> bool:
    """Return whether this reply says that the user has no right to that command."""
    return reply.startswith(b"-NOPERM ") and b"'%b' command" % command in reply


def encode(*words: bytes) -> bytes:
    """Return a request."""
    return array([*map(bulk, words)])


def text_of(value: bytes) -> bytes:
    """Return the content of a bulk string, or of a line."""
    return value[value.index(b"\n") + 1 : -2] if value[:1] == b"$" else value[1:-2]
