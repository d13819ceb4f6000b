"""Users' text in messages and on terminals."""

import re
from collections.abc import Sequence
from difflib import get_close_matches

HIDDEN = "***"
QUOTED_MAX = 100  # characters of a value in a message


class InputError(ValueError):
    """Something that a user typed or saved can't be used; the text is one line that names the cause."""

    def __init__(self, text: str) -> None:
        super().__init__(escape(text))


def escape(text: str | bytes, keep: str = "") -> str:
    """Escape, as Python does, all unprintable characters but those in `keep`, and all bytes that are not UTF-8.

    The result can't control a terminal. It is one line unless `keep` has a line end.
    """
    if isinstance(text, bytes):
        text = text.decode(errors="backslashreplace")
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() or c in keep else repr(c)[1:-1] for c in text)


def hide_passwords(text: str) -> str:
    """Return a URL or an address with *** for its password, before the host or in the query.

    People leave `?`, `/`, `@` and spaces in passwords unescaped. So this hides all that any reading of the text takes
    for a password, also where the URL is malformed.
    """
    query = re.search(r"[?&;,]\w*(?:pass|pwd|secret|token|auth)\w*=", text, re.IGNORECASE)
    end = query.end() if query else len(text)
    at = text.rfind("@")
    scheme = re.search(r":/+", text[: max(at, 0)])
    start = scheme.end() if scheme and re.search(r"(\A|[\s'\"=,])[A-Za-z][\w+.-]*\Z", text[: scheme.start()]) else 0
    colon = text.find(":", start, max(at, 0))
    if colon >= 0 or start:
        first = colon + 1 if colon >= 0 else start  # redis-cli takes redis://WORD@HOST for a password
        if at >= end:
            return text[: min(first, end)] + HIDDEN
        return f"{text[:first]}{HIDDEN}{text[at:end]}{HIDDEN if query else ''}"
    return text[:end] + HIDDEN if query else text


def quoted(text: str) -> str:
    """Return a value for a message: in quotes, and shortened if it is long."""
    return repr(text if len(text) <= QUOTED_MAX else f"{text[:QUOTED_MAX]}...")


def did_you_mean(word: str, known: Sequence[str]) -> str:
    """Return the end of an error line: "; did you mean 'x'?", or the list of known words."""
    by_lower = {each.lower(): each for each in known}
    close = get_close_matches(word[:QUOTED_MAX].lower(), by_lower, 1)
    return f"; did you mean {by_lower[close[0]]!r}?" if close else f" (there are: {', '.join(known)})"
