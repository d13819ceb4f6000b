"""A request while it is encoded, and the helpers that the command groups share for that.

`encode_x` encodes the requests of each command whose row in spec/commands.py names the encoder "x". It returns an
operation or a reply, or raises Refused.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from ...codec.integer import INTEGER_MAX, parse_integer
from ...codec.ops import Items, op_encode
from ...codec.score import parse_score
from ...codec.words import pack_words
from ...spec.errors import (
    ERR_CALL,
    ERR_INTEGER,
    ERR_TIMEOUT_INTEGER,
    ERR_TIMEOUT_NEGATIVE,
    ERR_TIMEOUT_RANGE,
    ERR_TIMEOUT_REAL,
)
from ...spec.formats import RangeRecord, packing
from ...spec.limits import CALL_ARGUMENTS_MAX, CALL_BYTES_MAX
from ...spec.operations import FLAG_BLOCKS, FLAG_RELATIVE, READS

READ, WRITE, REPLY = range(3)
SELECT = 3  # the connection's next requests are for another database
CALL = 4
ALIEN = 5  # HTTP: no Redis client sends this
MULTI, EXEC, DISCARD, UNWATCH, WATCH = range(6, 11)  # their effect depends on earlier requests of the connection
NOTHING = -1  # there is no request

TTL_MS_MAX = INTEGER_MAX - (1 << 45)  # so that adding the log time can't overflow
RANGE = packing(RangeRecord)


class Encoded(NamedTuple):
    """The result of encoding a request."""

    kind: int  # READ, WRITE and so on
    data: bytes = b""  # READ, WRITE: an operation; WATCH: a read of the keys; REPLY: a reply; SELECT: the number


class Refused(Exception):
    """An error in a request. An encoder raises it, or the function that runs an operation before its first change."""

    def __init__(self, error: bytes) -> None:
        """Take a complete error reply, or the text that follows "-ERR "."""
        is_complete = error.startswith(b"-")
        self.reply = error if is_complete else b"-ERR %b\r\n" % error.replace(b"\r", b" ").replace(b"\n", b" ")


class Command(NamedTuple):
    """A row of the core's command table; `Core` in spec/commands.py explains opcode, flags and arg."""

    arity: int  # number of arguments with the name; negative: at least that many
    encode: Callable[[Request], Encoded]
    opcode: int = 0
    flags: int = 0
    arg: int = 0
    keys: tuple[int, int] = (0, 0)  # the positions of the first key and of the last; a negative one counts from the end

    def fits(self, count: int) -> bool:
        """Check the number of arguments, the name included."""
        return count == self.arity if self.arity > 0 else count >= -self.arity


@dataclass(slots=True)
class Request:
    """A request, and what its encoding depends on."""

    args: list[bytes]
    row: Command
    resp: int  # of the connection
    value_bytes_max: int
    database: int  # of the connection
    dispatch: Callable[[list[bytes], int, int, int], Encoded]

    def nested(self, args: list[bytes]) -> Encoded:
        """Encode a request that this one contains."""
        return self.dispatch(args, self.resp, self.value_bytes_max, self.database)

    def single(self, opcode: int, flags: int = 0, arg: int = 0, value: bytes = b"") -> Encoded:
        """Return an operation with one item: the first argument and `value`."""
        return operation(opcode, flags, arg, [(self.args[1], value)])

    def keyed(self, opcode: int, flags: int, arg: int, first: int, count: int, other: int = 0) -> Encoded:
        """Return an operation of WORDS. The keys are `count` arguments from `first` on, and `other` unless it is 0."""
        keys: list[bytes] = []
        words: list[bytes] = []
        for at, text in enumerate(self.args[1:], 1):
            (keys if first <= at < first + count or at == other else words).append(text)
        return operation(opcode, flags, arg, [(keys[0], pack_words(words)), *((key, b"") for key in keys[1:])])

    def by_syntax(self, flags: int, arg: int) -> Encoded:
        """Return the same with the keys where the syntax of the command has them."""
        first, last = self.row.keys
        return self.keyed(self.row.opcode, flags, arg, first, last % len(self.args) - first + 1)

    def timeout(self, at: int, unit: int) -> int:
        """Return a time-out in ms that is given in ms (`unit` 1), or in seconds with a fraction. Raises Refused."""
        number = parse_integer(self.args[at]) if unit == 1 else parse_score(self.args[at])
        if number is None:
            raise Refused(ERR_TIMEOUT_INTEGER if unit == 1 else ERR_TIMEOUT_REAL)
        ms = math.ceil(max(-1, min(number * unit, INTEGER_MAX)))
        if not 0 <= ms <= TTL_MS_MAX:
            raise Refused(ERR_TIMEOUT_NEGATIVE if ms < 0 else ERR_TIMEOUT_RANGE)
        return ms

    def integer(self, at: int) -> int:
        """Return an argument as an integer. Raises Refused."""
        number = parse_integer(self.args[at])
        if number is None:
            raise Refused(ERR_INTEGER)
        return number

    def time_ms(self, at: int, unit: int, flag: int, least: int) -> int:
        """Return an argument as a time; `flag` is FLAG_RELATIVE or FLAG_ABSOLUTE. Raises Refused."""
        number = self.integer(at)
        if number < least or number * unit > (TTL_MS_MAX if flag == FLAG_RELATIVE else INTEGER_MAX):
            raise Refused(b"invalid expire time in '%b' command" % self.args[0].lower())
        return number * unit

    def bad_arity(self) -> Refused:
        """Return the error for a wrong number of arguments."""
        return Refused(b"wrong number of arguments for '%b' command" % self.args[0].lower())


def option_of(arg: bytes) -> bytes:
    """Return an option in upper case. Redis compares options as C strings, which end at a NUL."""
    return arg.partition(b"\0")[0].upper()


def pack_range(first: int, last: int) -> bytes:
    """Return the record of a range. It is empty if both ends count from the end of the value, the last one first."""
    return RANGE.pack(1, 0) if last < first < 0 else RANGE.pack(first, last)


def plain_kind(opcode: int) -> int:
    """Return READ or WRITE."""
    return READ if opcode in READS else WRITE


def operation(opcode: int, flags: int, arg: int, items: Items) -> Encoded:
    """Return a read or a write with these items."""
    return Encoded(plain_kind(opcode), op_encode(opcode, flags, arg, items))


def on_keys(opcode: int, flags: int, arg: int, keys: list[bytes]) -> Encoded:
    """Return the same for items that have only keys."""
    return operation(opcode, flags, arg, [(key, b"") for key in keys])


def may_call(args: list[bytes]) -> bool:
    """Return whether a request is short enough for Python to answer it."""
    return len(args) <= CALL_ARGUMENTS_MAX and sum(map(len, args)) <= CALL_BYTES_MAX


def encode_call(request: Request) -> Encoded:
    if not may_call(request.args):
        raise Refused(ERR_CALL)
    return Encoded(CALL)


def encode_keys(request: Request) -> Encoded:
    return on_keys(request.row.opcode, request.row.flags, request.row.arg, request.args[1:])


def encode_words(request: Request) -> Encoded:
    return request.by_syntax(request.row.flags, request.row.arg)


def encode_blocking(request: Request) -> Encoded:
    return request.by_syntax(request.row.flags | FLAG_BLOCKS, request.timeout(len(request.args) - 1, 1000))


def encode_pairs(request: Request) -> Encoded:
    args, row = request.args, request.row
    if len(args) % 2 == 0:
        raise request.bad_arity()
    return operation(row.opcode, row.flags, row.arg, list(zip(args[1::2], args[2::2], strict=True)))
