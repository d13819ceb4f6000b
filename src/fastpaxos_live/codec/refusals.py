"""Which limit an error reply stands for."""

from ..spec.refusals import BEGINNINGS

_ABORTED = b"EXECABORT Transaction discarded because of: "


def limit_of(reply: bytes) -> int:
    """Return the number of the limit that has caused this reply, or 0."""
    if reply[:1] != b"-":
        return 0
    text = reply[1:].partition(b"\r")[0].removeprefix(_ABORTED).translate(None, b"0123456789")
    return next((number for beginning, number in BEGINNINGS if text.startswith(beginning)), 0)
