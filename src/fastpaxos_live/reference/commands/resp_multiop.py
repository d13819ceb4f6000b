"""Translate FPL.MULTIOP (PML 5.6): `[IF test]... [THEN count command...]... [ELSE count command...]...`.

`count` is the number of words of the command that follows, its name included.
"""

from collections.abc import Callable

from ...codec.integer import parse_integer
from ...codec.ops import op_encode, op_multiop
from ...spec.operations import (
    OP_TEST,
    PARTS_BYTES_MAX,
    PARTS_MAX,
    TEST_EPOCH,
    TEST_EQUAL,
    TEST_GREATER,
    TEST_LESS,
    TEST_VERSION,
)
from .resp_values import ERR_INTEGER, ERR_SYNTAX, option_of

ERR_INSIDE = b"ERR this command is not allowed in FPL.MULTIOP"
ERR_PARTS = b"ERR FPL.MULTIOP takes at most %d tests and commands of %d bytes in all" % (PARTS_MAX, PARTS_BYTES_MAX)

Part = tuple[bytes, int]
"""A part as an operation, and the index of the word after it."""

_RELATIONS = {
    b"=": TEST_EQUAL, b"!=": TEST_LESS | TEST_GREATER, b"<": TEST_LESS, b"<=": TEST_LESS | TEST_EQUAL,
    b">": TEST_GREATER, b">=": TEST_GREATER | TEST_EQUAL,
}  # fmt: skip


class Refused(Exception):
    """The text of an error."""


def multiop(args: list[bytes], database: int, operation_of: Callable[[list[bytes]], bytes]) -> bytes:
    """Return the operation for a request. `operation_of` returns that of a command, or raises Refused, as this does."""
    at, room = 1, PARTS_BYTES_MAX
    tests: list[bytes] = []
    then: list[bytes] = []
    otherwise: list[bytes] = []
    for word, parts in ((b"IF", tests), (b"THEN", then), (b"ELSE", otherwise)):
        while at < len(args) and option_of(args[at]) == word:
            part, at = _test(args, at + 1, database) if word == b"IF" else _command(args, at + 1, operation_of)
            parts.append(part)
            room -= len(part)
            if len(tests) + len(then) + len(otherwise) > PARTS_MAX or room < 0:
                raise Refused(ERR_PARTS)
    if at < len(args):
        raise Refused(ERR_SYNTAX)
    return op_multiop(tests, then, otherwise)


def _command(args: list[bytes], at: int, operation_of: Callable[[list[bytes]], bytes]) -> Part:
    count = parse_integer(args[at]) if at < len(args) else None
    if count is None or not 0 < count < len(args) - at:
        raise Refused(ERR_SYNTAX)
    end = at + 1 + count
    return operation_of(args[at + 1 : end]), end


def _test(args: list[bytes], at: int, database: int) -> Part:
    subject = option_of(args[at]) if at < len(args) else b""
    key = b"" if subject == b"EPOCH" else b"".join(args[at + 1 : at + 2])
    end = at + {b"ABSENT": 2, b"PRESENT": 2, b"VALUE": 4, b"VERSION": 4, b"EPOCH": 3}.get(subject, len(args))
    if end > len(args):
        raise Refused(ERR_SYNTAX)
    if subject in (b"ABSENT", b"PRESENT"):
        flags = TEST_VERSION | (TEST_EQUAL if subject == b"ABSENT" else TEST_GREATER)
        return op_encode(OP_TEST, flags, 0, [(key, b"")], database), end
    relation, wanted = args[end - 2 : end]
    if relation not in _RELATIONS:
        raise Refused(ERR_SYNTAX)
    if subject == b"VALUE":
        return op_encode(OP_TEST, _RELATIONS[relation], 0, [(key, wanted)], database), end
    number = parse_integer(wanted)
    if number is None:
        raise Refused(ERR_INTEGER)
    flags = TEST_EPOCH if subject == b"EPOCH" else TEST_VERSION
    return op_encode(OP_TEST, flags | _RELATIONS[relation], number, [(key, b"")], database), end
