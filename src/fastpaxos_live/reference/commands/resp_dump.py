"""Translate RESTORE; see `resp_values` for the arguments and the result."""

from ...codec.integer import parse_integer
from ...codec.rdb import unpack
from ...spec.limits import REQUEST_SLACK
from ...spec.operations import (
    FLAG_ABSOLUTE,
    FLAG_NX,
    FLAG_RELATIVE,
    MISTAKE_INTEGER,
    MISTAKE_LENGTH,
    MISTAKE_TTL,
    OP_MISTAKE,
    OP_SET,
)
from .resp_values import ERR_INTEGER, ERR_SYNTAX, Made, option_of


def _options(args: list[bytes]) -> tuple[bool, bool] | bytes:
    """Return whether REPLACE and ABSTTL are among the options, or an error.

    The others, IDLETIME and FREQ, have no effect: accesses are not recorded.
    """
    found: set[bytes] = set()
    at = 4
    while at < len(args):
        option = option_of(args[at])
        at += 1
        if option in (b"IDLETIME", b"FREQ") and at < len(args) and not found & {b"IDLETIME", b"FREQ"} - {option}:
            number = parse_integer(args[at])
            if number is None:
                return ERR_INTEGER
            if option == b"IDLETIME" and number < 0:
                return b"ERR Invalid IDLETIME value, must be >= 0"
            if option == b"FREQ" and not 0 <= number <= 255:
                return b"ERR Invalid FREQ value, must be >= 0 and <= 255"
            at += 1
        elif option not in (b"REPLACE", b"ABSTTL"):
            return ERR_SYNTAX
        found.add(option)
    return b"REPLACE" in found, b"ABSTTL" in found


def restore(opcode: int, args: list[bytes], value_bytes_max: int) -> Made:
    options = _options(args)
    if isinstance(options, bytes):
        return options
    replace, absolute = options
    ttl, value = parse_integer(args[2]), b""
    if ttl is None:
        mistake = MISTAKE_INTEGER
    elif ttl < 0:
        mistake = MISTAKE_TTL
    else:
        # Key and value have no more bytes than in a request that is not packed.
        mistake, value = unpack(args[3], min(value_bytes_max, value_bytes_max + REQUEST_SLACK - len(args[1])))
        if len(value) > value_bytes_max:  # the parser allows a payload to be longer
            mistake = MISTAKE_LENGTH
    if ttl is None or mistake:
        return OP_MISTAKE, 0 if replace else FLAG_NX, mistake, [(args[1], b"")]
    flags = 0 if not ttl else FLAG_ABSOLUTE if absolute else FLAG_RELATIVE
    return OP_SET if replace else opcode, flags, ttl, [(args[1], value)]
