"""Translate requests that name a database.

Each function takes the opcode of its command, the arguments and the connection's database. It returns an operation, or
the text of an error.
"""

from ...codec.integer import parse_integer
from ...spec.limits import DATABASES_MAX
from ...spec.operations import FLAG_NX
from .resp_values import ERR_INTEGER, ERR_SYNTAX, Made, option_of

ERR_INDEX = b"ERR DB index is out of range"
ERR_SAME = b"ERR source and destination objects are the same"

INT_MAX = (1 << 31) - 1


def database_of(text: bytes) -> int | bytes:
    """Return the number of a database, or an error."""
    number = parse_integer(text)
    if number is None:
        return ERR_INTEGER
    if not ~INT_MAX <= number <= INT_MAX:
        return b"ERR value is out of range, value must between %d and %d" % (~INT_MAX, INT_MAX)
    return number if 0 <= number < DATABASES_MAX else ERR_INDEX


def copy(opcode: int, args: list[bytes], database: int) -> Made:
    flags, target, at = FLAG_NX, database, 3
    while at < len(args):
        option = option_of(args[at])
        at += 1
        if option == b"REPLACE":
            flags = 0
        elif option == b"DB" and at < len(args):
            number = database_of(args[at])
            if isinstance(number, bytes):
                return number
            target = number
            at += 1
        else:
            return ERR_SYNTAX
    if target == database and args[1] == args[2]:
        return ERR_SAME
    return opcode, flags, target, [(args[1], b""), (args[2], b"")]


def move(opcode: int, args: list[bytes], database: int) -> Made:
    target = database_of(args[2])
    if isinstance(target, bytes):
        return target
    return ERR_SAME if target == database else (opcode, FLAG_NX, target, [(args[1], b"")])


def swapdb(opcode: int, args: list[bytes], _: int) -> Made:
    found = []
    for text, which in zip(args[1:], (b"first", b"second"), strict=True):
        number = parse_integer(text)
        if number is None or not ~INT_MAX <= number <= INT_MAX:
            return b"ERR invalid %b DB index" % which
        found.append(number)
    one, other = found
    if not all(0 <= number < DATABASES_MAX for number in found):
        return ERR_INDEX
    return opcode, one, other, []
