"""What the proxy must know of a request: whether it may write or wait, and what its reply can tell."""

from ..codec.refusals import reply_means
from ..codec.users import command_of
from ..spec.commands import COMMANDS, Command
from ..spec.operations import FLAG_GET, GIVES_VALUE, KEYLESS, OP_SET, PUBLISHES, WRITES
from ..spec.outcomes import Outcome
from ..spec.rights import STRANGER_ARGUMENTS_MAX, STRANGER_BULK_BYTES_MAX

Words = list[bytes]

READ, WRITE = 0, 1
WAIT, POP = 2, 3  # likewise, but it may block, so it is a step alone
ONCE = 4  # it changes something outside of the marks, and is a step alone
MULTI, EXEC, DISCARD, WATCH, UNWATCH = range(5, 10)
STATE, RESET = 10, 11  # Python learns from its reply
OWN, TOO_LARGE, BROKEN = range(12, 15)  # the master does not get it as it is
BY_WORDS = 15  # in BY_NAME: `kind_of` decides
BY_BLOCK = 16  # likewise, plus READ or WRITE: it is that, unless it has the option BLOCK
WORDS_SEEN = 5  # by `kind_of`
RIDES, RIDES_WITHOUT_GET = 1, 2  # in RIDING

MOVED = "the proxy has moved"  # as `End.reason`
STRANGER_BYTES_MAX = STRANGER_ARGUMENTS_MAX * (STRANGER_BULK_BYTES_MAX + 16)  # of its longest request
SUBSCRIBING = b"subscribe", b"psubscribe", b"ssubscribe"
UNSUBSCRIBING = b"unsubscribe", b"punsubscribe", b"sunsubscribe"
RAW = b"monitor", b"sync", b"psync"
LOGINS = b"auth", b"hello"
HTTP = b"post", b"host:"

_OF_STATE = "auth hello select quit client|setname client|setinfo client|no-evict client|no-touch client|tracking"
_SPECIAL = {
    "multi": MULTI, "exec": EXEC, "discard": DISCARD, "watch": WATCH, "unwatch": UNWATCH, "reset": RESET,
    "xread": BY_BLOCK + READ, "xreadgroup": BY_BLOCK + WRITE, "fpl.changes": WAIT, "client|reply": OWN,
    **dict.fromkeys([*_OF_STATE.split(), "client|caching"], STATE),
    **dict.fromkeys(map(bytes.decode, [*SUBSCRIBING, *UNSUBSCRIBING, *RAW, *HTTP, b"fpl.proxy"]), OWN),
}  # fmt: skip
_LOOKS = {"get", "list", "len", "latest", "history", "users", "getuser", "help"}  # subcommands that change nothing
_WRITING = {"fpl.session", "fpl.multiop"}  # by what they contain


def _kind(command: Command, container: Command | None = None) -> int:
    flags, core = command.flags.split(), command.core or container and container.core
    if command.name in _SPECIAL:
        return _SPECIAL[command.name]
    if "admin" in flags and command.name.partition("|")[2] not in _LOOKS:
        return ONCE
    is_write = "write" in flags or command.name in _WRITING or core is not None and core.opcode in WRITES | PUBLISHES
    return is_write + (WAIT if core and "blocking" in flags else READ)


def kind_of(words: Words) -> int:
    """Return the kind of a request whose name does not tell, from its first words."""
    if words[0].lower() == b"fpl.session":
        inner = BY_NAME.get(words[3].lower()) if len(words) > 3 else None
        return EXEC if inner == EXEC and len(words) == 4 else POP if inner in (POP, BY_BLOCK + WRITE) else WRITE
    command = command_of(words)
    return READ if command is None else _kind(command, COMMANDS.get(command.name.partition("|")[0]))


BY_NAME = {
    **{name.encode(): BY_WORDS if one.subcommands else _kind(one) for name, one in COMMANDS.items()},
    **{name.encode(): kind for name, kind in _SPECIAL.items() if "|" not in name},
    b"fpl.session": BY_WORDS,
}


def _rides(command: Command) -> int:
    # A read can be repeated alone if its reply is long; a write can't. A cursor belongs to one replica.
    core, kind, flags = command.core, BY_NAME[command.name.encode()], command.flags.split()
    if core is None or not command.keys[0] or core.opcode in KEYLESS or command.name.endswith("scan"):
        return 0
    if kind == READ and "readonly" in flags:
        return RIDES
    if kind != WRITE or "write" not in flags or core.opcode in GIVES_VALUE:
        return 0
    return RIDES if core.opcode != OP_SET else 0 if core.flags & FLAG_GET else RIDES_WITHOUT_GET


RIDING = {name.encode(): _rides(command) for name, command in COMMANDS.items()}  # on shared connections


def is_transient(reply: bytes) -> bool:
    """Return whether a request of the proxy's own may get another reply later."""
    return reply_means(reply, Outcome.LATER | Outcome.UNKNOWN)


def text_of(value: bytes) -> bytes:
    """Return the content of a bulk string, or of a line."""
    return value[value.index(b"\n") + 1 : -2] if value[:1] == b"$" else value[1:-2]
