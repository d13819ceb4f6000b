"""Recognises an error reply that has crossed the wire, by its declaration in spec/errors.py or spec/types/."""

import re
from functools import cache

from ..spec import errors, types  # noqa: F401 -- they declare the errors
from ..spec.outcomes import OUTCOMES, Outcome
from ..spec.refusals import TEMPLATES

_PLACES = {b"%d": b"[0-9]*", b"%b": b"[^ ]*", b"%s": b".*"}


def head_of(error: bytes) -> bytes:
    """Return how each reply with this declared error begins."""
    return error.removesuffix(b"\r\n").partition(b"%")[0]


def text_of(error: bytes) -> str:
    """Return a declared error without its code and its line end."""
    return error.removesuffix(b"\r\n").partition(b" ")[2].decode()


@cache
def _pattern(template: bytes) -> re.Pattern[bytes]:
    return re.compile(re.sub(b"%[dbs]", lambda place: _PLACES[place[0]], re.escape(template)))


def _fitting[T](reply: bytes, declared: list[tuple[bytes, bytes, T]]) -> list[T]:
    return [value for head, template, value in declared if reply.startswith(head) and _pattern(template).match(reply)]


_LIMITS = [(head_of(template), template, number) for template, number in TEMPLATES.items()]
_OUTCOMES = [(head_of(template), template, outcome) for template, outcome in OUTCOMES.items()]


def limit_of(reply: bytes) -> int:
    """Return the number of the limit that has caused this reply, or 0."""
    if reply.startswith(errors.ERR_DISCARDED):
        reply = b"-" + reply.removeprefix(errors.ERR_DISCARDED)
    return next(iter(_fitting(reply, _LIMITS)), 0) if reply[:1] == b"-" else 0


def reply_means(reply: bytes, any_of: Outcome) -> bool:
    """Return whether a reply is an error with one of these outcomes."""
    return reply[:1] == b"-" and any(outcome & any_of for outcome in _fitting(reply, _OUTCOMES))


def says(trouble: object, *any_of: bytes) -> bool:
    """Return whether the text of an exception, or a string, quotes one of these declared errors."""
    text = str(trouble).encode(errors="replace")
    return any(_pattern(text_of(error).encode()).search(text) for error in any_of)


_UNDONE = {head for head, _, outcome in _OUTCOMES if outcome & Outcome.UNDONE and head.startswith(b"-ERR ")}
REFUSALS_BY_LIMITS = (
    errors.ERR_NOTHING_DONE,
    *(head for head in _UNDONE if not head.startswith(errors.ERR_NOTHING_DONE)),
    *map(head_of, (errors.ERR_VALUE, errors.ERR_SCRIPT_ARGUMENT, errors.ERR_REPLY, errors.ERR_BITOP, errors.ERR_LCS)),
)
"""How the errors begin with which a cell refuses a command that Redis would run."""
NO_MEMORY = head_of(errors.ERR_OVERSHOOT), head_of(errors.ERR_HUGE)
"""How those begin after which a request of a session runs again with the same number."""
