"""The operations of blocking commands, which never block themselves (docs/internals/blocking.md)."""

from ...spec.types.blocking import TRY_FIRST, TRY_WOKEN
from .call import Call


def is_woken(call: Call) -> bool:
    """Return whether the client has waited already, so that a key of another type counts as empty."""
    return call.arg < -1 - TRY_FIRST


def nothing(call: Call, null: bytes) -> bytes:
    """Return the reply if there is nothing to take: `null`, unless the client goes on waiting."""
    return b"?\r\n" if -1 - TRY_WOKEN <= call.arg < 0 else null
