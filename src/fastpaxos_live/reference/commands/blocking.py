"""The operations of blocking commands, which never block themselves (docs/internals/blocking.md).

The operation has the kind of its try in place of the timeout; STREAM_DATA has it in its flags. A key of another type is
an error for the first try, and counts as empty for a woken one and for a session's last one. If they find nothing, the
first and a woken try reply `?`, and the last one null. In a MultiOp or script there are no tries: a key of another type
is an error, and the reply to finding nothing is null.
"""

from ...spec.types.blocking import TRY_FIRST, TRY_WOKEN
from .call import Call


def is_woken(call: Call) -> bool:
    """Return whether the client has waited already, so that a key of another type counts as empty."""
    return call.arg < -1 - TRY_FIRST


def nothing(call: Call, null: bytes) -> bytes:
    """Return the reply if there is nothing to take: `null`, unless the client goes on waiting."""
    return b"?\r\n" if -1 - TRY_WOKEN <= call.arg < 0 else null
