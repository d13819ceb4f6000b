"""Which limit an error reply stands for."""

import re

from ..spec import errors, types  # noqa: F401 -- they declare the errors
from ..spec.refusals import TEMPLATES

_ABORTED = b"-EXECABORT Transaction discarded because of: "
_PATTERNS = [
    (re.compile(re.escape(template[1:]).replace(b"%d", b"[0-9]*").replace(b"%b", b"[^ ]*")), number)
    for template, number in TEMPLATES.items()
]


def limit_of(reply: bytes) -> int:
    """Return the number of the limit that has caused this reply, or 0."""
    if reply[:1] != b"-":
        return 0
    at = len(_ABORTED) if reply.startswith(_ABORTED) else 1
    return next((number for pattern, number in _PATTERNS if pattern.match(reply, at)), 0)
