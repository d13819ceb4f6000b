"""Translate FPL.SESSION: `OPEN`, `CLOSE session`, or `session number command...`."""

from ...codec.integer import parse_integer
from ...codec.ops import op_encode
from ...codec.reply import ERR_NO_SESSION
from ...spec.limits import SESSION_ID_BYTES_MAX
from ...spec.operations import OP_SESSION, OP_SESSION_CLOSE, OP_SESSION_OPEN, SESSION_RESP3
from .check import is_repeatable
from .resp_multiop import Refused
from .resp_values import ERR_SYNTAX, option_of

ERR_WITHIN = b"ERR this command is not allowed in FPL.SESSION"
ERR_VARIES = b"ERR TTL, PTTL, OBJECT, MEMORY, SCAN, KEYS and RANDOMKEY are not allowed in a write of FPL.SESSION"
ERR_NUMBER = b"ERR the number of a request must be an integer above 0"


def managed(args: list[bytes]) -> bytes | None:
    """Return the operation that opens or closes a session; None: the request belongs to one.

    Raises Refused, as `once` does.
    """
    what = option_of(args[1])
    if len(args) == 2 and what == b"OPEN":
        return op_encode(OP_SESSION_OPEN, 0, 0, [])
    if len(args) == 3 and what == b"CLOSE":
        return op_encode(OP_SESSION_CLOSE, 0, 0, [(args[2], b"")])
    if len(args) < 4:
        raise Refused(ERR_SYNTAX)
    if (parse_integer(args[2]) or 0) <= 0:
        raise Refused(ERR_NUMBER)
    if len(args[1]) > SESSION_ID_BYTES_MAX:  # no session has such a one
        raise Refused(ERR_NO_SESSION[1:-2])
    return None


def once(args: list[bytes], operation: bytes, resp: int) -> bytes:
    """Return the operation that executes this write, unless the session has had a request with this number."""
    if not is_repeatable(operation):
        raise Refused(ERR_VARIES)
    flags = SESSION_RESP3 if resp == 3 else 0
    return op_encode(OP_SESSION, flags, parse_integer(args[2]) or 0, [(args[1], operation)])
