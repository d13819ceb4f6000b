"""Translate requests: commands on data become operations, and some others have a reply that is known at once."""

from collections.abc import Callable
from typing import NamedTuple

from ...codec.integer import INTEGER_MAX, INTEGER_MIN, parse_integer
from ...codec.ops import is_read, op_code, op_decode, op_encode, op_place
from ...codec.reply import OK
from ...spec import commands
from ...spec.commands import HINTS
from ...spec.limits import CALL_ARGUMENTS_MAX, CALL_BYTES_MAX
from ...spec.operations import (
    FLAG_ABSOLUTE,
    FLAG_GET,
    FLAG_GT,
    FLAG_KEEP,
    FLAG_LT,
    FLAG_NX,
    FLAG_RELATIVE,
    FLAG_XX,
    MISTAKE_INTEGER,
    MISTAKE_TIME,
    OBJECT_ALL,
    OBJECT_ENCODING,
    OBJECT_FREQ,
    OBJECT_IDLETIME,
    OBJECT_LENGTHS,
    OBJECT_MEMORY,
    OBJECT_REFCOUNT,
    OP_DIGEST,
    OP_EXISTS,
    OP_EXPIRE,
    OP_FLUSH,
    OP_GET,
    OP_GETEX,
    OP_LITERAL,
    OP_MISTAKE,
    OP_OBJECT,
    OP_SET,
)
from . import resp_bits, resp_databases, resp_dump, resp_scan, resp_values
from .call import mistake
from .resp_databases import database_of
from .resp_debug import populate
from .resp_multiop import ERR_INSIDE, Refused, multiop
from .resp_session import ERR_WITHIN, managed, once
from .resp_values import ERR_INTEGER, ERR_SYNTAX, Made, option_of

READ, WRITE, REPLY = range(3)
SELECT = 3  # the connection's next requests are for another database
CALL = 4
ALIEN = 5  # no Redis client sends this
MULTI, EXEC, DISCARD, UNWATCH, WATCH = range(6, 11)  # their effect depends on earlier requests of the connection
DEPART = 11  # a transaction that ends in another database than it began in
NOTHING = -1  # there is no request

NAME_BYTES_MAX = 16  # no command has a longer name, except for those that begin with FPL.
SHOWN_BYTES_MAX = 128  # of a request, in an error about it
TTL_MS_MAX = INTEGER_MAX - (1 << 45)  # so that adding the time in force can't overflow

ABSENT = frozenset(" ".join(HINTS).encode().split())  # Python answers these, to name a command to use instead

ERR_DECREMENT = b"ERR decrement would overflow"
ERR_NX = b"ERR NX and XX, GT or LT options at the same time are not compatible"
ERR_CALL = b"ERR this command takes at most %d arguments of %d bytes in all" % (CALL_ARGUMENTS_MAX, CALL_BYTES_MAX)
ERR_GT = b"ERR GT and LT options at the same time are not compatible"

Encoded = tuple[int, bytes]


class Session(NamedTuple):
    """What the encoding of a request depends on, besides the request."""

    resp: int
    value_bytes_max: int
    database: int


class Command(NamedTuple):
    """One row of the table below."""

    arity: int  # number of arguments with the name; negative: at least that many
    encode: Callable[["Command", list[bytes], Session], Encoded]
    opcode: int = 0
    flags: int = 0
    arg: int = (
        0  # of the operation; for commands with a time: its unit in ms; with a number: its sign
    )

    def fits(self, count: int) -> bool:
        """Check the number of arguments, the name included."""
        return count == self.arity if self.arity > 0 else count >= -self.arity


def encode(args: list[bytes], resp: int, value_bytes_max: int, database: int = 0) -> Encoded:
    """Return the kind of a request with at least one argument, and its encoding.

    The encoding is an operation for READ and WRITE, a read of the keys for WATCH, the reply for REPLY, and a byte with
    the number of a database for SELECT. For CALL, which Python answers, and all other kinds, it is empty. `resp` and
    `database` are those of the connection.
    """
    name = args[0].upper()
    row = COMMANDS.get(name)
    if row is None and name in (b"POST", b"HOST:"):
        return ALIEN, b""
    if row is None:
        if name.startswith(b"FPL."):
            return (CALL, b"") if _may_call(args) else _error(ERR_CALL)
        return (CALL, b"") if name in ABSENT and _may_call(args) else _error(unknown(args))
    if not row.fits(len(args)):
        return _arity(args)
    kind, data = row.encode(row, args, Session(resp, value_bytes_max, database))
    return kind, op_place(data, database) if database and kind in (READ, WRITE, WATCH) else data


def _error(text: bytes) -> Encoded:
    return REPLY, b"-%b\r\n" % text.translate(bytes.maketrans(b"\r\n", b"  "))


def unknown(args: list[bytes]) -> bytes:
    """Return the error for an unknown command."""
    shown = b""
    for arg in args[1:]:
        if len(shown) >= SHOWN_BYTES_MAX:
            break
        shown += b"'%b' " % arg.partition(b"\0")[0][: SHOWN_BYTES_MAX - len(shown)]
    name = args[0].partition(b"\0")[0][:SHOWN_BYTES_MAX]
    return b"ERR unknown command '%b', with args beginning with: %b" % (name, shown)


def _arity(args: list[bytes]) -> Encoded:
    return _error(b"ERR wrong number of arguments for '%b' command" % args[0].lower())


def _bad_time(args: list[bytes]) -> Encoded:
    return _error(b"ERR invalid expire time in '%b' command" % args[0].lower())


def _operation(opcode: int, flags: int, arg: int, items: list[tuple[bytes, bytes]]) -> Encoded:
    return READ if is_read(opcode) else WRITE, op_encode(opcode, flags, arg, items)


def _keys(row: Command, args: list[bytes], _: Session) -> Encoded:
    return _operation(row.opcode, row.flags, row.arg, [(key, b"") for key in args[1:]])


def _pairs(row: Command, args: list[bytes], _: Session) -> Encoded:
    if len(args) % 2 == 0:
        return _arity(args)
    return _operation(
        row.opcode, row.flags, row.arg, list(zip(args[1::2], args[2::2], strict=True))
    )


def _append(row: Command, args: list[bytes], session: Session) -> Encoded:
    # The operation carries the maximum length of the value in `arg`, so that replicas with different settings agree.
    return _pairs(row._replace(arg=session.value_bytes_max), args, session)


def _number(row: Command, args: list[bytes], _: Session) -> Encoded:
    number = parse_integer(args[2])
    if number is None:
        return _error(ERR_INTEGER)
    if row.arg < 0 and number == INTEGER_MIN:
        return _error(ERR_DECREMENT)
    return _operation(row.opcode, row.flags, number * row.arg, [(args[1], b"")])


def _time(text: bytes, unit: int, flag: int, least: int) -> tuple[int, int]:
    # Returns the time in ms, and the mistake in it or 0. `flag` is FLAG_RELATIVE or FLAG_ABSOLUTE.
    number = parse_integer(text)
    if number is None:
        return 0, MISTAKE_INTEGER
    if number < least or number * unit > (TTL_MS_MAX if flag == FLAG_RELATIVE else INTEGER_MAX):
        return 0, MISTAKE_TIME
    return number * unit, 0


def _lifetime(args: list[bytes], text: bytes, unit: int, flag: int, least: int) -> int | Encoded:
    # Returns the time in ms, or the error.
    ms, mistake = _time(text, unit, flag, least)
    if mistake:
        return _error(ERR_INTEGER) if mistake == MISTAKE_INTEGER else _bad_time(args)
    return ms


def _setex(row: Command, args: list[bytes], _: Session) -> Encoded:
    time = _lifetime(args, args[2], row.arg, FLAG_RELATIVE, 1)
    return (
        time
        if isinstance(time, tuple)
        else _operation(OP_SET, FLAG_RELATIVE, time, [(args[1], args[3])])
    )


_TIMES = {
    b"EX": (FLAG_RELATIVE, 1000),
    b"PX": (FLAG_RELATIVE, 1),
    b"EXAT": (FLAG_ABSOLUTE, 1000),
    b"PXAT": (FLAG_ABSOLUTE, 1),
}


def _set(row: Command, args: list[bytes], _: Session) -> Encoded:
    return _options(OP_SET, args, 3, (args[1], args[2]))


def _getex(row: Command, args: list[bytes], _: Session) -> Encoded:
    if len(args) == 2:
        return _operation(OP_GET, 0, 0, [(args[1], b"")])
    return _options(OP_GETEX, args, 2, (args[1], b""))


def _options(opcode: int, args: list[bytes], at: int, item: tuple[bytes, bytes]) -> Encoded:
    # The options of SET and GETEX. An option with a time may be repeated, and the last one counts. Any other
    # combination of options about the deadline is an error.
    flags = arg = 0
    said = text = b""  # the option about the deadline, and its time
    while at < len(args):
        option = option_of(args[at])
        at += 1
        if option in _TIMES and said in (b"", option) and at < len(args):
            said, text = option, args[at]
            at += 1
        elif opcode == OP_GETEX and option == b"PERSIST" and said in (b"", option):
            said = option
        elif opcode == OP_SET and option == b"KEEPTTL" and said in (b"", option):
            said = option
            flags |= FLAG_KEEP
        elif opcode == OP_SET and option == b"NX" and not flags & FLAG_XX:
            flags |= FLAG_NX
        elif opcode == OP_SET and option == b"XX" and not flags & FLAG_NX:
            flags |= FLAG_XX
        elif opcode == OP_SET and option == b"GET":
            flags |= FLAG_GET
        else:
            return _error(ERR_SYNTAX)
    if said in _TIMES:
        flag, unit = _TIMES[said]
        if opcode == OP_GETEX:
            arg, mistake = _time(text, unit, flag, 1)
            if mistake:  # but a missing key takes precedence
                return _operation(OP_GET, 0, mistake, [item])
            return _operation(opcode, flag, arg, [item])
        time = _lifetime(args, text, unit, flag, 1)
        if isinstance(time, tuple):
            return time
        flags, arg = flags | flag, time
    return _operation(opcode, flags, arg, [item])


_CONDITIONS = {b"NX": FLAG_NX, b"XX": FLAG_XX, b"GT": FLAG_GT, b"LT": FLAG_LT}


def _expire(row: Command, args: list[bytes], _: Session) -> Encoded:
    conditions = 0
    for arg in args[3:]:
        if option_of(arg) not in _CONDITIONS:
            return _error(b"ERR Unsupported option " + arg.partition(b"\0")[0].rstrip(b"\r\n"))
        conditions |= _CONDITIONS[option_of(arg)]
    if conditions & FLAG_NX and conditions != FLAG_NX:
        return _error(ERR_NX)
    if conditions & FLAG_GT and conditions & FLAG_LT:
        return _error(ERR_GT)
    time = _lifetime(args, args[2], row.arg, row.flags, -(-INTEGER_MIN // row.arg))
    if isinstance(time, tuple):
        return time
    return _operation(OP_EXPIRE, row.flags | conditions, time, [(args[1], b"")])


def _select(_row: Command, args: list[bytes], _: Session) -> Encoded:
    number = database_of(args[1])
    return _error(number) if isinstance(number, bytes) else (SELECT, bytes([number]))


def _flush(row: Command, args: list[bytes], _: Session) -> Encoded:
    if len(args) > 2 or (len(args) == 2 and option_of(args[1]) not in (b"ASYNC", b"SYNC")):
        return _error(ERR_SYNTAX)
    return _operation(OP_FLUSH, row.flags, 0, [])


_OBJECT = {
    b"ENCODING": OBJECT_ENCODING, b"REFCOUNT": OBJECT_REFCOUNT, b"IDLETIME": OBJECT_IDLETIME, b"FREQ": OBJECT_FREQ,
}  # fmt: skip


def _object(row: Command, args: list[bytes], session: Session) -> Encoded:
    if len(args) != 3 or args[1].upper() not in _OBJECT:
        return _call(row, args, session)  # Python knows HELP, and all errors
    return _operation(OP_OBJECT, _OBJECT[args[1].upper()], 0, [(args[2], b"")])


def _memory(row: Command, args: list[bytes], session: Session) -> Encoded:
    if len(args) < 3 or args[1].upper() != b"USAGE":
        return _call(row, args, session)  # as above
    for at in range(3, len(args), 2):  # a string has no parts of which samples could be taken
        if option_of(args[at]) != b"SAMPLES" or at + 1 == len(args):
            return _error(ERR_SYNTAX)
        count = parse_integer(args[at + 1])
        if count is None or count < 0:
            return _error(ERR_INTEGER if count is None else ERR_SYNTAX)
    return _operation(OP_OBJECT, OBJECT_MEMORY, 0, [(args[2], b"")])


def _debug(row: Command, args: list[bytes], session: Session) -> Encoded:
    word = option_of(args[1])
    if len(args) == 3 and word in (b"OBJECT", b"SDSLEN"):
        return _operation(OP_OBJECT, OBJECT_ALL if word == b"OBJECT" else OBJECT_LENGTHS, 0, [(args[2], b"")])
    if len(args) >= 3 and word == b"DIGEST-VALUE":
        return _operation(OP_DIGEST, 0, 0, [(key, b"") for key in args[2:]])
    if 3 <= len(args) <= 5 and word == b"POPULATE":
        made = populate(args, session.value_bytes_max)
        return (REPLY, OK) if made is None else _made(made)
    return _call(row, args, session)  # Python knows all others


def _ping(row: Command, args: list[bytes], session: Session) -> Encoded:
    if len(args) > 2:
        return _arity(args)
    return (REPLY, b"+PONG\r\n") if len(args) == 1 else _echo(row, args, session)


def _echo(row: Command, args: list[bytes], _: Session) -> Encoded:
    return REPLY, b"$%d\r\n%b\r\n" % (len(args[1]), args[1])


def _may_call(args: list[bytes]) -> bool:
    return len(args) <= CALL_ARGUMENTS_MAX and sum(map(len, args)) <= CALL_BYTES_MAX


def _call(_row: Command, args: list[bytes], _: Session) -> Encoded:
    return (CALL, b"") if _may_call(args) else _error(ERR_CALL)


def _multi(_row: Command, _args: list[bytes], _: Session) -> Encoded:
    return MULTI, b""


def _exec(_row: Command, _args: list[bytes], _: Session) -> Encoded:
    return EXEC, b""


def _discard(_row: Command, _args: list[bytes], _: Session) -> Encoded:
    return DISCARD, b""


def _unwatch(_row: Command, _args: list[bytes], _: Session) -> Encoded:
    return UNWATCH, b""


def _watch(_row: Command, args: list[bytes], _: Session) -> Encoded:
    return WATCH, op_encode(OP_EXISTS, 0, 0, [(key, b"") for key in args[1:]])


def _multiop(_row: Command, args: list[bytes], session: Session) -> Encoded:
    def operation_of(command: list[bytes]) -> bytes:
        if command[0].upper() in _AROUND_OTHERS:
            raise Refused(ERR_INSIDE)
        kind, data = encode(command, *session)
        if kind in (READ, WRITE):
            if op_code(data, 0) == OP_MISTAKE:  # the command fails, whatever the data is
                raise Refused(mistake(op_decode(data, 0)[2])[1:-2])
            return data
        if kind != REPLY:
            raise Refused(ERR_INSIDE)
        if data.startswith(b"-"):
            raise Refused(data[1:-2])
        return op_encode(OP_LITERAL, 0, 0, [(b"", data)])

    try:
        operation = multiop(args, session.database, operation_of)
    except Refused as error:
        return _error(*error.args)
    return READ if is_read(op_code(operation, 0)) else WRITE, operation


def _session(_row: Command, args: list[bytes], session: Session) -> Encoded:
    try:
        operation = managed(args)
        if operation is not None:
            return WRITE, operation
        kind, data = (CALL, b"") if args[3].upper() == args[0].upper() else encode(args[3:], *session)
        if kind > REPLY:
            raise Refused(ERR_WITHIN)
        return (kind, data) if kind != WRITE else (WRITE, once(args, data, session.resp))
    except Refused as error:
        return _error(*error.args)


def _within(make: Callable[[int, list[bytes], int], Made]) -> Callable[[Command, list[bytes], Session], Encoded]:
    # Adapts a function of one of the `resp_*` that needs the length of the longest value allowed.
    return lambda row, args, session: _made(make(row.opcode, args, session.value_bytes_max))


def _from(make: Callable[[int, list[bytes], int], Made]) -> Callable[[Command, list[bytes], Session], Encoded]:
    # The same for one that needs the connection's database.
    return lambda row, args, session: _made(make(row.opcode, args, session.database))


def _made(made: Made) -> Encoded:
    return _error(made) if isinstance(made, bytes) else _operation(*made)


_BOUNDED = vars(resp_values) | vars(resp_bits) | vars(resp_scan) | vars(resp_dump)
_PLACED = vars(resp_databases)
_AROUND_OTHERS = (b"FPL.MULTIOP", b"FPL.SESSION")


def _command(arity: int, encode: str, opcode: int = 0, flags: int = 0, arg: int = 0) -> Command:
    if encode in _BOUNDED:
        return Command(arity, _within(_BOUNDED[encode]), opcode)
    if encode in _PLACED:
        return Command(arity, _from(_PLACED[encode]), opcode)
    return Command(arity, globals()[f"_{encode}"], opcode, flags, arg)


COMMANDS: dict[bytes, Command] = {
    name.upper().encode(): _command(row.arity, *row.core) if row.core
    else Command(row.arity, _call, flags=commands.ALONE) if "no_multi" in row.flags.split()
    else Command(-1, _call)  # Python checks the number of arguments as well
    for name, row in commands.COMMANDS.items()
}
COMMANDS[b"EXEC"] = COMMANDS[b"EXEC"]._replace(arity=-1)  # it ends a transaction whatever its arguments are
