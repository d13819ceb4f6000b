"""The arguments of FPL.CHANGES. The core answers the call (`ReplicaDriver.watch_changes`)."""

import re
from collections.abc import Sequence

from ..codec.integer import parse_integer
from ..interfaces import ChangesQuery
from ..spec.errors import ERR_INTEGER, ERR_PATTERN, ERR_SYNTAX
from ..spec.limits import CHANGES_COUNT, PATTERN_BYTES_MAX

_CURSOR = re.compile(rb"([1-9][0-9]{0,17})-([0-9]{1,18})-([0-9]{1,18})")
_FOREVER_US = 1 << 60


class BadQuery(ValueError):
    """The text is the error reply, with its code."""

    def __init__(self, reply: bytes) -> None:
        super().__init__(reply.decode().removeprefix("-").rstrip())


def parse_query(args: Sequence[bytes]) -> ChangesQuery:
    """Parse `cursor [MATCH pattern] [BLOCK milliseconds] [COUNT count]`. Raises BadQuery."""
    cursor = _CURSOR.fullmatch(args[0])
    if cursor is None:
        raise BadQuery(b"ERR invalid cursor: FPL.CURSOR returns the first one")
    if len(args) % 2 == 0:
        raise BadQuery(ERR_SYNTAX)
    pattern, most, block_us = None, CHANGES_COUNT, 0
    for option, value in zip(map(bytes.upper, args[1::2]), args[2::2], strict=True):
        if option == b"MATCH":
            if len(value) > PATTERN_BYTES_MAX:
                raise BadQuery(ERR_PATTERN)
            pattern = None if value == b"*" else value  # as in SCAN, that one also matches the empty key
        elif option == b"COUNT":
            most = _number(value, 1, b"ERR COUNT must be above 0")
        elif option == b"BLOCK":
            block_us = min(1000 * _number(value, 0, b"ERR timeout is negative"), _FOREVER_US) or _FOREVER_US
        else:
            raise BadQuery(ERR_SYNTAX)
    return ChangesQuery(int(cursor[1]), int(cursor[2]), int(cursor[3]), pattern, most, block_us)


def _number(text: bytes, least: int, too_low: bytes) -> int:
    number = parse_integer(text)
    if number is None or number < least:
        raise BadQuery(ERR_INTEGER if number is None else too_low)
    return number
