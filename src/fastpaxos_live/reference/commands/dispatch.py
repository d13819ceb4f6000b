"""Look up the command of a request, check its arity, and call its encoder."""

from collections.abc import Sequence

from ...codec.ops import op_place
from ...codec.reply import unknown
from ...spec import commands
from ...spec.absent import lacked_by
from ...spec.limits import VALUE_BYTES_MAX
from . import groups
from .request import ALIEN, CALL, READ, REPLY, WATCH, WRITE, Command, Encoded, Refused, Request, encode_call, may_call

ABSENT = frozenset(" ".join(commands.HINTS).encode().split())  # Python answers these, and logs a hint


def _refuse(request: Request) -> Encoded:
    raise Refused(b"only the compiled core has the '%b' command" % request.args[0].lower())


def _command(command: commands.Command) -> Command:
    arity, core = command.dispatched()
    encoder = core.opcode not in groups.LACKED and groups.function("encode", core.encoder) or _refuse
    return Command(arity, encoder, core.opcode, core.flags, core.arg, command.keys[:2])


COMMANDS = {name.upper().encode(): _command(command) for name, command in commands.COMMANDS.items()}
LACKED = {name for name, row in COMMANDS.items() if row.encode is _refuse}
_OWN = Command(-1, encode_call)  # any other command that begins with FPL.


def encode(args: list[bytes], resp: int, value_bytes_max: int, database: int = 0) -> Encoded:
    """Encode a request with at least one argument. `resp` and `database` are those of the connection."""
    name = args[0].upper()
    row = COMMANDS.get(name) or (_OWN if name.startswith(b"FPL.") else None)
    try:
        if row is None:
            return _missing(name, args)
        request = Request(args, row, resp, value_bytes_max, database, encode)
        if not row.fits(len(args)):
            raise request.bad_arity()
        encoded = row.encode(request)
    except Refused as error:
        return Encoded(REPLY, error.reply)
    if database and encoded.kind in (READ, WRITE, WATCH):
        return Encoded(encoded.kind, op_place(encoded.data, database))
    return encoded


def operation_of(args: Sequence[bytes]) -> bytes:
    """Return the operation of a request, or nothing if it has none."""
    kind, data = encode(list(args), 2, VALUE_BYTES_MAX)
    return data if kind in (READ, WRITE) else b""


def _missing(name: bytes, args: list[bytes]) -> Encoded:
    if name in (b"POST", b"HOST:"):
        return Encoded(ALIEN)
    if (name in ABSENT or lacked_by(name.decode("ascii", "replace"))) and may_call(args):
        return Encoded(CALL)
    raise Refused(unknown(args).removeprefix(b"ERR "))
